//! Feeds connectivity and time to the leader, and reads why clusters are waiting.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_core::decisions;
use hub_core::inputs::{Maintenance, PlannerInputs};
use hub_core::leader::liveness::ConnectionState;
use hub_core::state::Fleet;
use hub_delivery::HeldDeletion;
use hub_delivery::facts::Status;
use hub_desired::source::catalog::Catalog;
use hub_releases::Waiting;
use hub_releases::facts::Union;
use hub_views::status::{self, BundleView};

use super::World;
use super::replica::Replica;
use super::streams::Stage;
use crate::bug::Bug;
use crate::invariants::Occurrence;
use crate::repo;

/// The windows that a team's catalog declares. Without one, odd-numbered clusters have a window every second minute, and the
/// others every minute.
pub(crate) fn maintenance(fleet: &Fleet, catalog: Option<&Catalog>) -> Maintenance {
    if let Some(catalog) = catalog {
        return hub_core::inputs::maintenance(fleet, [catalog]);
    }
    let (odd, even) = fleet.clusters().values().map(|known| known.number).partition(|number| number % 2 == 1);
    vec![(vec![repo::window("*/2 * * * *")], odd), (vec![repo::window("* * * * *")], even)]
}

impl World {
    /// Clusters connected to a replica that the leader can reach.
    pub(super) fn connected_clusters(&self, leader: usize) -> BTreeSet<&str> {
        let reachable = self.hub.running().into_iter().filter(|number| self.hub.leader_of(*number) == Some(leader));
        let streams = reachable.filter_map(|number| self.hub.node(number)).flat_map(|node| node.streams.values());
        streams.filter(|served| matches!(served.state, Stage::Open(_))).map(|served| served.cluster.as_str()).collect()
    }

    /// Tells the leader's queue the connected clusters and the current minute.
    pub(super) fn update_planner_inputs(&mut self, replica: usize) {
        let (now, minute) = (self.now, self.hub_unix_millis(replica) / 60_000);
        // Windows are open every second minute, so this inverts them.
        let minute = if self.bug == Some(Bug::WindowsInverted) { minute + 1 } else { minute };
        let Some(fleet) = self.hub.node(replica).map(|node| &node.fleet) else { return };
        let connected = self.connected_clusters(replica);
        let contacts = Vec::from_iter(fleet.clusters().iter().map(|(name, known)| match known.key {
            None => (known.number, ConnectionState::NeverEnrolled),
            Some(_) if connected.contains(name.as_str()) => (known.number, ConnectionState::Connected),
            Some(_) => (known.number, ConnectionState::Disconnected(None)),
        }));
        let explained = fleet.bundles().map(|(_, bundle)| bundle.with_status(Status::Fresh)).union();
        let windows = Arc::new(maintenance(fleet, self.script.source.catalog()));
        let running =
            self.hub.running().into_iter().filter(|number| self.hub.leader_of(*number) == Some(replica)).count();
        let Some(node) = self.hub.node_mut(replica) else { return };
        let Some(lead) = &mut node.leader_state else { return };
        let reachable = lead.liveness.sample(contacts, explained, running < super::hub::REPLICAS, now);
        lead.queue.update_inputs(&node.fleet, reachable, windows, Some(minute));
    }

    pub(super) fn planner_inputs(&self) -> PlannerInputs {
        self.leader_state().map(|lead| lead.queue.inputs().clone()).unwrap_or_default()
    }

    pub(super) fn waiting(&self, fleet: &Fleet, bundle: &str) -> Vec<Waiting> {
        fleet.delivery().explain(self.bodies.library(), &self.planner_inputs().circumstances(fleet), bundle)
    }

    pub(super) fn held_deletions(&self, fleet: &Fleet, bundle: &str) -> Vec<HeldDeletion> {
        fleet.delivery().held_deletions(self.bodies.library(), &self.planner_inputs().circumstances(fleet), bundle)
    }

    /// What the status shows for each bundle that is not up to date in a cluster.
    fn outdated(&self) -> Vec<(String, BundleView)> {
        let clusters = status::clusters(&self.hub.committed, &Replica(self), &[], &[]).into_iter();
        let all =
            clusters.flat_map(|cluster| cluster.bundles.into_iter().map(move |view| (cluster.cluster.clone(), view)));
        all.filter(|(_, view)| !view.is_up_to_date).collect()
    }

    /// The hold of each cluster in which a bundle is not up to date, as shown in the status.
    #[must_use]
    pub fn holds(&self, bundle: &str) -> Vec<String> {
        let own = self.outdated().into_iter().filter(|(_, view)| view.bundle == bundle);
        own.map(|(cluster, view)| format!("{cluster}: {:?}", view.hold.as_ref().map(|hold| hold.message.to_string())))
            .collect()
    }

    /// Plans again although the leader sees no need, and looks for a waiting cluster without a hold.
    pub(super) fn check_idle(&mut self, fleet: &Fleet) {
        let (planned, ()) = decisions::preview(fleet, self.bodies.library(), &self.planner_inputs(), |_| ());
        let missed = planned.delivery().rows_since(fleet.delivery());
        // A cluster that has its goal, or is removing the bundle, waits for nothing at the hub. Nor does one that is reconnecting.
        let connected = self.planner_inputs().circumstances(fleet).connected;
        let is_connected =
            |name: &String| fleet.clusters().get(name).is_some_and(|known| connected.contains(known.number));
        let mut waiting = self.outdated();
        waiting.retain(|(cluster, view)| {
            view.hold.is_none() && view.variant != view.goal_variant && is_connected(cluster)
        });
        let describe = |(cluster, view): &(String, BundleView)| {
            format!("{} in {cluster}, at {:?}, with {:?}", view.bundle, view.variant, self.waiting(fleet, &view.bundle))
        };
        let unexplained = Vec::from_iter(waiting.iter().map(describe));
        self.check_invariants(&Occurrence::Idle { missed: &missed, unexplained: &unexplained });
    }
}
