//! Feeds connectivity and time to the leader's planner, and reads the holds that explain why clusters are waiting.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::leader::liveness::Contact;
use hub_core::planner::facts::Shelf;
use hub_core::planner::guard::{self, Facts, Identities};
use hub_core::planner::{Around, Maintenance};
use hub_core::state::Fleet;
use hub_core::state::command::Pair;
use hub_core::status::{self, BundleView, Connection, Memory};
use proto_model::Digest;
use proto_model::variant::Dependency;

use super::World;
use crate::bug::Bug;
use crate::repo;

/// Odd-numbered clusters have a maintenance window every second minute.
pub(crate) fn maintenance(fleet: &Fleet) -> Maintenance {
    let clusters = fleet.clusters.values().map(|known| known.number).filter(|number| number % 2 == 1);
    vec![(vec![repo::window("*/2 * * * *")], clusters.collect())]
}

impl World {
    /// Clusters connected to a replica that the leader can reach.
    fn heard_by(&self, leader: usize) -> BTreeSet<String> {
        let reachable = self.hub.running().into_iter().filter(|number| self.hub.leader_of(*number) == Some(leader));
        let streams = reachable.filter_map(|number| self.hub.node(number)).flat_map(|node| node.streams.values());
        streams.map(|served| served.cluster.clone()).collect()
    }

    /// Updates the planner with the connected clusters and the current minute.
    pub(super) fn looks_around(&mut self, replica: usize) {
        let (now, minute) = (self.now, self.hub_unix_millis(replica) / 60_000);
        // Windows are open every second minute, so this inverts them.
        let minute = if self.bug == Some(Bug::WindowsTurned) { minute + 1 } else { minute };
        let connected = self.heard_by(replica);
        let running =
            self.hub.running().into_iter().filter(|number| self.hub.leader_of(*number) == Some(replica)).count();
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (fleet, Some(lead)) = (&node.fleet, &mut node.lead) else { return };
        let contacts = fleet.clusters.iter().map(|(name, known)| {
            let contact = match known.key {
                None => Contact::Never,
                Some(_) if connected.contains(name) => Contact::Here,
                Some(_) => Contact::Lost(None),
            };
            (known.number, contact)
        });
        let rollouts = fleet.bundles.values().filter_map(|bundle| bundle.rollout.as_ref());
        let explained: Vec<u32> = rollouts.flat_map(|rollout| rollout.late.keys().copied()).collect();
        let reachable = lead.hearing.listen(contacts, explained, running < super::hub::REPLICAS, now);
        lead.waiting.look_around(fleet, reachable, Arc::new(maintenance(fleet)), Some(minute));
    }

    /// The leader's inputs for status output.
    fn desk(&self, leader: usize) -> Option<Desk<'_>> {
        let node = self.hub.node(leader)?;
        let around = node.lead.as_ref()?.waiting.around();
        Some(Desk { fleet: &node.fleet, shelf: &self.bodies.shelf, here: self.heard_by(leader), around })
    }

    /// The hold of each cluster in which a bundle is not at its goal, as shown in the status.
    #[must_use]
    pub fn holds(&self, bundle: &str) -> Vec<String> {
        let Some(inputs) = self.hub.leader().and_then(|leader| self.desk(leader)) else { return Vec::new() };
        let clusters = status::clusters(inputs.fleet, &inputs, &[], &[]);
        let off = clusters.iter().flat_map(|cluster| cluster.bundles.iter().map(move |view| (&cluster.cluster, view)));
        let off = off.filter(|(_, view)| view.bundle == bundle && !view.is_at_goal);
        off.map(|(cluster, view)| format!("{cluster}: {:?}", view.hold)).collect()
    }

    /// The wave of a bundle that the status suggests approving early, because another bundle is waiting for it.
    pub(super) fn asked_early(&self, bundle: &str) -> Option<u32> {
        self.advice(&format!("`drover rollout approve {bundle} --wave "))?
            .split_once('`')?
            .0
            .parse::<u32>()
            .ok()?
            .checked_sub(1)
    }

    /// Whether the status says that another bundle is waiting for this bundle's rollout to end.
    pub(super) fn is_in_the_way(&self, bundle: &str) -> bool {
        self.advice(&format!("`drover rollout supersede {bundle}`")).is_some()
    }

    /// The text after `prefix` in the hold of a bundle that is waiting for another bundle.
    fn advice(&self, prefix: &str) -> Option<String> {
        let inputs = self.hub.leader().and_then(|leader| self.desk(leader))?;
        let clusters = status::clusters(inputs.fleet, &inputs, &[], &[]);
        let holds = clusters.iter().flat_map(|view| &view.bundles).filter_map(|view| view.hold.as_ref());
        holds.filter(|hold| hold.bundle.is_some()).find_map(|hold| Some(hold.message.split_once(prefix)?.1.to_owned()))
    }

    /// Clusters that are not at their goal and have no hold in the status.
    pub(super) fn unexplained(&self, replica: usize) -> Vec<String> {
        let Some(inputs) = self.desk(replica) else { return Vec::new() };
        let mut found = Vec::new();
        for cluster in status::clusters(inputs.fleet, &inputs, &[], &[]) {
            // The hub has nothing left to do for a bundle that is being removed.
            let is_removing = |view: &&BundleView| view.variant.is_none() && view.goal_variant.is_none();
            let off = cluster.bundles.iter().filter(|view| !view.is_at_goal && !is_removing(view));
            let waits = off.filter(|view| view.hold.is_none());
            found.extend(waits.map(|bundle| {
                let known = inputs.fleet.bundles.get(&bundle.bundle);
                let rollout = known.and_then(|stored| stored.rollout.as_ref());
                let rollout = rollout.map(|rollout| (&rollout.state, &rollout.at, &rollout.late, &rollout.aside));
                let number = inputs.fleet.clusters.get(&cluster.cluster).map_or(0, |record| record.number);
                let loss =
                    known.and_then(|stored| guard::loss(inputs.fleet, (&bundle.bundle, stored), number, &inputs));
                format!("{} in {}, rollout {rollout:?}, deletions {loss:?}", bundle.bundle, cluster.cluster)
            }));
        }
        found
    }
}

/// The leader state that is needed to compute holds.
struct Desk<'a> {
    fleet: &'a Fleet,
    shelf: &'a Shelf,
    here: BTreeSet<String>,
    around: &'a Around,
}

impl Facts for Desk<'_> {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.shelf.identities(pair)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.shelf.depends_on(variant)
    }
}

impl Memory for Desk<'_> {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: self.here.contains(cluster), seen_unix_millis: 1, ..Connection::default() })
    }

    fn around(&self) -> Around {
        self.around.clone()
    }
}
