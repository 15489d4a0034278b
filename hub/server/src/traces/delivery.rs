//! Follows one commit's change to one bundle until the affected clusters have acknowledged it.

use std::sync::Arc;

use hub_core::state::Fleet;
use hub_delivery::facts::journal::{Ending, Rollout};
use hub_delivery::facts::{Bundle, Pairs, Status};
use hub_desired::goal::Pair;
use hub_views::status::{Connection, StatusSource};

use super::span::Outcome;
use crate::status::StatusStore;

/// The connections of spokes to any replica.
pub(super) trait Spokes {
    fn connection_of(&self, cluster: &str) -> Option<Connection>;
}

impl Spokes for StatusStore {
    fn connection_of(&self, cluster: &str) -> Option<Connection> {
        self.connection(cluster)
    }
}

pub(super) struct Delivery {
    pub(super) bundle: String,
    /// The number of clusters whose goal the commit changed.
    pub(super) clusters: usize,
    pub(super) acknowledged: usize,
    /// The other clusters, each with its new pair, or `None` if the bundle is removed from it.
    pending: Vec<(u32, Option<Pair>)>,
    /// The bundle's last rollout or rollback before the commit. Those say nothing about it.
    earlier_number: u64,
}

impl Delivery {
    /// `None` if the bundle's goal is unchanged. `before` lacks the commit.
    pub(super) fn between(before: &Fleet, name: &str, bundle: &Bundle) -> Option<Self> {
        let (former, none) = (before.bundle(name), Pairs::default());
        let wanted = former.map_or(&none, |former| &former.wanted);
        let changed =
            wanted.differences(&bundle.wanted).into_iter().map(|cluster| (cluster, bundle.wanted.get(cluster)));
        let pending = Vec::from_iter(changed.filter(|(cluster, pair)| wanted.get(*cluster) != *pair));
        let earlier_number = former.and_then(|former| rollouts(before, former).last()).map_or(0, |last| last.number);
        let clusters = pending.len();
        (clusters > 0).then(|| Self { bundle: name.to_owned(), clusters, acknowledged: 0, pending, earlier_number })
    }

    /// Counts new acknowledgements, and returns the outcome once no more are expected.
    pub(super) fn observe(&mut self, fleet: &Fleet, commit: &str, spokes: &impl Spokes) -> Option<Outcome> {
        // A bundle leaves Fleet once every cluster has removed it.
        let removed = Bundle::default();
        let bundle = fleet.bundle(&self.bundle).unwrap_or(&removed);
        let since = Vec::from_iter(rollouts(fleet, bundle).filter(|rollout| rollout.number > self.earlier_number));
        let own = since.iter().find(|rollout| rollout.commit == commit && !rollout.is_rollback());
        let connection = |cluster: u32| spokes.connection_of(fleet.names().get(&cluster)?);
        self.pending.retain(|(cluster, pair)| {
            if bundle.released(*cluster) != *pair {
                return bundle.wanted.get(*cluster) == *pair || own.is_some_and(|rollout| rollout.is_under_way());
            }
            let is_acknowledged = has_entries(bundle, *cluster, connection(*cluster).map(|own| own.acked_generation));
            self.acknowledged += usize::from(is_acknowledged);
            !is_acknowledged
        });
        let is_stopped = own.is_some_and(|own| matches!(own.ending, Some(Ending::Failed { .. } | Ending::Aborted(_))));
        if self.acknowledged == self.clusters {
            Some(Outcome::Ok)
        } else if is_stopped || since.iter().any(|rollout| rollout.is_rollback()) {
            Some(Outcome::Failed)
        } else if self.pending.is_empty() {
            Some(Outcome::Superseded)
        } else {
            let mut connections = self.pending.iter().filter_map(|(cluster, _)| connection(*cluster));
            (!connections.any(|own| own.connected)).then_some(Outcome::Incomplete)
        }
    }
}

/// Whether the spoke has stored the bundle's entries. A report shows that too.
fn has_entries(bundle: &Bundle, cluster: u32, acked_generation: Option<u64>) -> bool {
    bundle.entries.values().all(|entries| {
        let mut statuses = entries.status.iter();
        entries.generations.get(&cluster).copied() <= acked_generation
            || statuses.any(|(status, clusters)| matches!(status, Status::Sync(_)) && clusters.contains(cluster))
    })
}

fn rollouts<'a>(fleet: &'a Fleet, bundle: &Bundle) -> impl Iterator<Item = &'a Arc<Rollout>> + use<'a> {
    let stage = bundle.spec.home.and_then(|home| Some((fleet.delivery().records.get(&home.app)?, home.stage)));
    stage.into_iter().flat_map(|(record, stage)| record.rollouts_of(stage))
}
