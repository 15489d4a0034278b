//! Simulates backing up the hub, restoring it, and resynchronizing it with the spokes.

use hub_core::state::command::Command;
use hub_core::state::{Cluster, Fleet};
use hub_core::sync::resync::{Spoke, compare};
use proto_model::delta::Recount;
use proto_model::suspend::Suspensions;

use super::World;
use crate::bug::Bug;
use crate::counts::{Event, Fault};
use crate::invariants::Occurrence;

impl World {
    pub(super) fn take_backup(&mut self) {
        // Do not back up a hub that is still in recovery.
        if self.hub.committed.recovery().is_none() && !self.hub.committed.sources().is_empty() {
            self.hub.backup = Some(self.hub.committed.clone());
            self.check_invariants(&Occurrence::BackedUp);
        }
    }

    /// Destroys the hub and restores the last backup. Skipped if clusters joined, left or were replaced since the
    /// backup, because they would need to be enrolled again, which is not simulated.
    pub(super) fn restore_hub(&mut self) {
        let agreed = &self.hub.committed;
        let Some(backup) = self.hub.backup.take_if(|backup| is_same_fleet(backup, agreed)) else { return };
        let behind = agreed.revision().saturating_sub(backup.revision());
        self.counts.fault(Fault::HubRestored);
        self.kill_hub();
        self.log(|| format!("hub: restored from a backup that is {behind} revisions old"));
        let before = backup.epoch();
        let mut fleet = backup.recovered(self.hub_unix_millis(0));
        if self.bug == Some(Bug::EpochKept) {
            fleet.edit_for_test().epoch = before;
        }
        if self.bug == Some(Bug::RecountSkipped) {
            let counted = |known: &Cluster| Cluster { resynced_in: fleet.epoch(), ..known.clone() };
            fleet.edit_for_test().clusters =
                fleet.clusters().iter().map(|(name, known)| (name.clone(), counted(known))).collect();
        }
        self.hub.restore(fleet);
        self.forget_answers();
        self.check_invariants(&Occurrence::Recovered);
        // A restored hub starts with one replica, which is its own majority.
        self.check_invariants(&Occurrence::TimeConfirmed { unix_millis: self.hub_unix_millis(0) });
    }

    /// Receives a spoke's assignment of one bundle.
    pub(super) fn receive_recount(&mut self, stream: u64, recount: Recount) {
        let replica = self.replica_of(stream);
        let served = self.hub.node_mut(replica).and_then(|node| node.streams.get_mut(&stream));
        if let Some(served) = served {
            served.recounts.push(recount);
        }
    }

    /// Compares a spoke's complete list of assignments with Fleet, and proposes the differences.
    pub(super) fn finish_recount(&mut self, stream: u64, suspensions: Suspensions) {
        let Some(node) = self.hub.node_mut(self.replica_of(stream)) else { return };
        let Some(served) = node.streams.get_mut(&stream) else { return };
        let recounts = std::mem::take(&mut served.recounts);
        let cluster = served.cluster.clone();
        let spoke = Spoke { cluster: &cluster, session: served.session.number, generation: served.hello_generation };
        let has_variant = |digest: &_| self.bodies.library().variant(digest).is_some();
        let difference = compare(&node.fleet, spoke, recounts, suspensions, has_variant);
        difference.bodies.into_values().for_each(|(_, body)| _ = self.bodies.add(body));
        self.counts.event(Event::Recounted);
        served.pending_recounts = difference.commands.len();
        difference
            .commands
            .into_iter()
            .for_each(|command| self.submit_command(stream, Command::Recount(command), true));
    }
}

fn is_same_fleet(backup: &Fleet, now: &Fleet) -> bool {
    let is_same = |a: &Cluster, b: &Cluster| {
        let of =
            |cluster: &Cluster| (cluster.number, cluster.incarnation, cluster.key, cluster.revoked, cluster.quarantine);
        of(a) == of(b) && a.leaving.is_none() && b.leaving.is_none()
    };
    let mut clusters = now.clusters().iter();
    backup.clusters().len() == now.clusters().len()
        && clusters.all(|(name, now)| backup.clusters().get(name).is_some_and(|backed_up| is_same(backed_up, now)))
}
