//! Simulates backing up the hub, restoring it, and resynchronizing it with the spokes.

use std::sync::Arc;

use hub_core::planner::facts::Shelf;
use hub_core::planner::guard::Identities;
use hub_core::state::command::Command;
use hub_core::state::{Cluster, Fleet};
use hub_core::sync::resync::{Bodies, Spoke, compare};
use proto_model::delta::Recount;
use proto_model::{Digest, Variables};

use super::World;
use crate::bug::Bug;
use crate::counts::{Event, Fault};
use crate::invariants::Seen;

/// The body store, which survives a restore.
struct Kept<'a>(&'a Shelf);

impl Bodies for Kept<'_> {
    fn variables(&self, digest: &Digest) -> Option<Arc<Variables>> {
        self.0.variables(digest)
    }

    fn has_variant(&self, digest: &Digest) -> bool {
        self.0.variant(digest).is_some()
    }

    fn told(&self, _: &Digest) -> Option<Arc<Identities>> {
        None
    }
}

impl World {
    pub(super) fn take_backup(&mut self) {
        // Do not back up a hub that is still in recovery.
        if self.hub.agreed.recovery.is_none() && !self.hub.agreed.sources.is_empty() {
            self.hub.backup = Some(self.hub.agreed.clone());
            self.see(&Seen::BackedUp);
        }
    }

    /// Destroys the hub and restores the last backup. Skipped if clusters joined, left or were replaced since the
    /// backup, because they would need to be enrolled again, which is not simulated.
    pub(super) fn restore_hub(&mut self) {
        let agreed = &self.hub.agreed;
        let Some(backup) = self.hub.backup.take_if(|backup| is_same_fleet(backup, agreed)) else { return };
        let behind = agreed.revision.saturating_sub(backup.revision);
        self.counts.fault(Fault::HubRestored);
        self.kill_hub();
        self.tell(|| format!("hub: restored from a backup that is {behind} revisions old"));
        let before = backup.epoch;
        let mut fleet = backup.recovered(self.hub_unix_millis(0));
        if self.bug == Some(Bug::EpochKept) {
            fleet.epoch = before;
        }
        if self.bug == Some(Bug::RecountSkipped) {
            let counted = |known: &Cluster| Cluster { counted_in: fleet.epoch, ..known.clone() };
            fleet.clusters = fleet.clusters.iter().map(|(name, known)| (name.clone(), counted(known))).collect();
        }
        self.hub.come_back(fleet);
        self.forget_answers();
        self.see(&Seen::Recovered);
    }

    /// Receives a spoke's assignment of one bundle.
    pub(super) fn hears_part(&mut self, stream: u64, recount: Recount) {
        let replica = self.replica_of(stream);
        let served = self.hub.node_mut(replica).and_then(|node| node.streams.get_mut(&stream));
        if let Some(served) = served {
            served.told.push(recount);
        }
    }

    /// Compares a spoke's complete list of assignments with Fleet, and proposes the differences.
    pub(super) fn hears_all(&mut self, stream: u64) {
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let recounts = std::mem::take(&mut served.told);
        let cluster = served.cluster.clone();
        let spoke = Spoke { cluster: &cluster, session: served.session.number, generation: served.came_with };
        let difference = compare(&node.fleet, spoke, recounts, &Kept(&self.bodies.shelf));
        for table in difference.variables {
            match Variables::decode(&table) {
                Ok(table) => drop(self.bodies.add_variables(table)),
                Err(error) => return self.broken("replay", error.to_string()),
            }
        }
        self.counts.event(Event::Recounted);
        served.recounting = difference.commands.len();
        difference.commands.into_iter().for_each(|command| self.ask(stream, Command::Recount(command), true));
    }
}

fn is_same_fleet(backup: &Fleet, now: &Fleet) -> bool {
    let is_same = |a: &Cluster, b: &Cluster| {
        let of =
            |cluster: &Cluster| (cluster.number, cluster.incarnation, cluster.key, cluster.revoked, cluster.quarantine);
        of(a) == of(b) && a.leaving.is_none() && b.leaving.is_none()
    };
    let mut clusters = now.clusters.iter();
    backup.clusters.len() == now.clusters.len()
        && clusters.all(|(name, now)| backup.clusters.get(name).is_some_and(|backed_up| is_same(backed_up, now)))
}
