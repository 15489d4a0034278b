//! Feeds connectivity and time to the leader's planner, and reads the holds that explain why clusters are waiting.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::leader::liveness::ConnectionState;
use hub_core::planner::facts::InMemoryFacts;
use hub_core::planner::guard::{self, Facts};
use hub_core::planner::{Maintenance, PlannerInputs};
use hub_core::state::Fleet;
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use hub_desired::source::catalog::Catalog;
use hub_views::status::{self, BundleView, Connection, StatusSource};
use proto_model::Digest;
use proto_model::variant::Dependency;

use super::World;
use crate::bug::Bug;
use crate::repo;

/// The windows that a team's catalog declares. Without one, odd-numbered clusters have a window every second minute, and the
/// others every minute.
pub(crate) fn maintenance(fleet: &Fleet, catalog: Option<&Catalog>) -> Maintenance {
    if let Some(catalog) = catalog {
        return hub_core::planner::maintenance(fleet, [catalog]);
    }
    let (odd, even) = fleet.clusters().values().map(|known| known.number).partition(|number| number % 2 == 1);
    vec![(vec![repo::window("*/2 * * * *")], odd), (vec![repo::window("* * * * *")], even)]
}

impl World {
    /// Clusters connected to a replica that the leader can reach.
    fn connected_clusters(&self, leader: usize) -> BTreeSet<String> {
        let reachable = self.hub.running().into_iter().filter(|number| self.hub.leader_of(*number) == Some(leader));
        let streams = reachable.filter_map(|number| self.hub.node(number)).flat_map(|node| node.streams.values());
        streams.map(|served| served.cluster.clone()).collect()
    }

    /// Updates the planner with the connected clusters and the current minute.
    pub(super) fn update_planner_inputs(&mut self, replica: usize) {
        let (now, minute) = (self.now, self.hub_unix_millis(replica) / 60_000);
        // Windows are open every second minute, so this inverts them.
        let minute = if self.bug == Some(Bug::WindowsInverted) { minute + 1 } else { minute };
        let head = self.script.is_active.then(|| self.script.source.parsed_head());
        let connected = self.connected_clusters(replica);
        let running =
            self.hub.running().into_iter().filter(|number| self.hub.leader_of(*number) == Some(replica)).count();
        let Some(node) = self.hub.node_mut(replica) else { return };
        let (fleet, Some(lead)) = (&node.fleet, &mut node.leader_state) else { return };
        let contacts = fleet.clusters().iter().map(|(name, known)| {
            let contact = match known.key {
                None => ConnectionState::NeverEnrolled,
                Some(_) if connected.contains(name) => ConnectionState::Connected,
                Some(_) => ConnectionState::Disconnected(None),
            };
            (known.number, contact)
        });
        let rollouts = fleet.bundles().values().filter_map(|bundle| bundle.rollout.as_ref());
        let explained: Vec<u32> = rollouts.flat_map(|rollout| rollout.unhealthy.keys().copied()).collect();
        let reachable = lead.liveness.sample(contacts, explained, running < super::hub::REPLICAS, now);
        let windows = maintenance(fleet, head.as_ref().map(|head| &head.catalog));
        lead.queue.update_inputs(fleet, reachable, Arc::new(windows), Some(minute));
    }

    /// The leader's inputs for status output.
    fn status_inputs(&self, leader: usize) -> Option<StatusInputs<'_>> {
        let node = self.hub.node(leader)?;
        let around = node.leader_state.as_ref()?.queue.inputs();
        Some(StatusInputs {
            fleet: &node.fleet,
            facts: &self.bodies.facts,
            connected: self.connected_clusters(leader),
            planner_inputs: around,
        })
    }

    /// The hold of each cluster in which a bundle is not at its goal, as shown in the status.
    #[must_use]
    pub fn holds(&self, bundle: &str) -> Vec<String> {
        let Some(inputs) = self.hub.leader().and_then(|leader| self.status_inputs(leader)) else { return Vec::new() };
        let clusters = status::clusters(inputs.fleet, &inputs, &[], &[]);
        let off = clusters.iter().flat_map(|cluster| cluster.bundles.iter().map(move |view| (&cluster.cluster, view)));
        let off = off.filter(|(_, view)| view.bundle == bundle && !view.is_up_to_date);
        off.map(|(cluster, view)| format!("{cluster}: {:?}", view.hold)).collect()
    }

    /// The wave of a bundle that the status suggests approving early, because another bundle is waiting for it.
    pub(super) fn suggested_approval(&self, bundle: &str) -> Option<u32> {
        self.hint_after(&format!("`drover rollout approve {bundle} --wave "))?
            .split_once('`')?
            .0
            .parse::<u32>()
            .ok()?
            .checked_sub(1)
    }

    /// Whether the status says that another bundle is waiting for this bundle's rollout to end.
    pub(super) fn blocks_other_bundle(&self, bundle: &str) -> bool {
        self.hint_after(&format!("`drover rollout supersede {bundle}`")).is_some()
    }

    /// The text after `prefix` in the hold of a bundle that is waiting for another bundle.
    fn hint_after(&self, prefix: &str) -> Option<String> {
        let inputs = self.hub.leader().and_then(|leader| self.status_inputs(leader))?;
        let clusters = status::clusters(inputs.fleet, &inputs, &[], &[]);
        let holds = clusters.iter().flat_map(|view| &view.bundles).filter_map(|view| view.hold.as_ref());
        holds.filter(|hold| hold.bundle.is_some()).find_map(|hold| Some(hold.message.split_once(prefix)?.1.to_owned()))
    }

    /// Clusters that are not at their goal and have no hold in the status.
    pub(super) fn unexplained(&self, replica: usize) -> Vec<String> {
        let Some(inputs) = self.status_inputs(replica) else { return Vec::new() };
        let mut found = Vec::new();
        for cluster in status::clusters(inputs.fleet, &inputs, &[], &[]) {
            // The hub has nothing left to do for a bundle that is being removed.
            let is_removing = |view: &&BundleView| view.variant.is_none() && view.goal_variant.is_none();
            let off = cluster.bundles.iter().filter(|view| !view.is_up_to_date && !is_removing(view));
            // A site that has reverted its goal waits for nothing. It has failed.
            let has_failed =
                |view: &BundleView| view.variant == view.goal_variant && view.sync == proto_model::Sync::Failed;
            let waits = off.filter(|view| view.hold.is_none() && !has_failed(view));
            found.extend(waits.map(|bundle| {
                let known = inputs.fleet.bundles().get(&bundle.bundle);
                let rollout = known.and_then(|stored| stored.rollout.as_ref());
                let rollout =
                    rollout.map(|rollout| (&rollout.state, &rollout.current, &rollout.unhealthy, &rollout.deferred));
                let number = inputs.fleet.clusters().get(&cluster.cluster).map_or(0, |record| record.number);
                let loss = known
                    .and_then(|stored| guard::removals_for(inputs.fleet, (&bundle.bundle, stored), number, &inputs));
                format!("{} in {}, rollout {rollout:?}, deletions {loss:?}", bundle.bundle, cluster.cluster)
            }));
        }
        found
    }
}

/// The leader state that is needed to compute holds.
struct StatusInputs<'a> {
    fleet: &'a Fleet,
    facts: &'a InMemoryFacts,
    connected: BTreeSet<String>,
    planner_inputs: &'a PlannerInputs,
}

impl Facts for StatusInputs<'_> {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.facts.identities(pair)
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        self.facts.depends_on(variant)
    }
}

impl StatusSource for StatusInputs<'_> {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        Some(Connection { connected: self.connected.contains(cluster), seen_unix_millis: 1, ..Connection::default() })
    }

    fn planner_inputs(&self) -> PlannerInputs {
        self.planner_inputs.clone()
    }
}
