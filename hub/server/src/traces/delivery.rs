//! Follows one commit's change to one bundle until the affected clusters have acknowledged it.

use hub_core::state::rollout::State;
use hub_core::state::{Bundle, ClusterId, Column, Fleet, PairId};
use hub_views::status::{Connection, StatusSource};
use imbl::ordmap::DiffItem;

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
    pending: Vec<(u32, Option<PairId>)>,
    /// A rollback from before the commit, which says nothing about it.
    earlier_rollback: Option<u64>,
}

impl Delivery {
    /// `None` if the bundle's goal is unchanged.
    pub(super) fn between(name: &str, before: Option<&Bundle>, after: &Bundle) -> Option<Self> {
        let empty = Column::new();
        let changes = before.map_or(&empty, goal_from_git).diff(goal_from_git(after));
        let pending: Vec<_> = changes
            .map(|change| match change {
                DiffItem::Add(cluster, pair) | DiffItem::Update { new: (cluster, pair), .. } => (*cluster, Some(*pair)),
                DiffItem::Remove(cluster, _) => (*cluster, None),
            })
            .collect();
        let (clusters, earlier_rollback) = (pending.len(), before.and_then(rollback_number));
        (clusters > 0).then(|| Self { bundle: name.to_owned(), clusters, acknowledged: 0, pending, earlier_rollback })
    }

    /// Counts new acknowledgements, and returns the outcome once no more are expected.
    pub(super) fn observe(&mut self, fleet: &Fleet, commit: &str, spokes: &impl Spokes) -> Option<Outcome> {
        // A bundle leaves Fleet once every cluster has removed it.
        let removed = Bundle::default();
        let bundle = fleet.bundles().get(&self.bundle).map_or(&removed, |bundle| &**bundle);
        let connection = |cluster: u32| spokes.connection_of(fleet.names().get(&cluster)?);
        self.pending.retain(|(cluster, pair)| {
            if bundle.assigned().get(cluster) != pair.as_ref() {
                return bundle.goal().get(cluster) == pair.as_ref()
                    || goal_from_git(bundle).get(cluster) == pair.as_ref();
            }
            let is_stored =
                |generation: &u64| connection(*cluster).is_some_and(|one| one.acked_generation >= *generation);
            // An assignment is confirmed by a report, which comes after the acknowledgement.
            let is_acknowledged = bundle.reports.unconfirmed().get(cluster).is_none_or(is_stored);
            self.acknowledged += usize::from(is_acknowledged);
            !is_acknowledged
        });
        if self.acknowledged == self.clusters {
            Some(Outcome::Ok)
        } else if self.has_failed(bundle, commit) {
            Some(Outcome::Failed)
        } else if self.pending.is_empty() {
            Some(Outcome::Superseded)
        } else {
            let is_connected =
                |(cluster, _): &(ClusterId, Option<PairId>)| connection(*cluster).is_some_and(|one| one.connected);
            (!self.pending.iter().any(is_connected)).then_some(Outcome::Incomplete)
        }
    }

    fn has_failed(&self, bundle: &Bundle, commit: &str) -> bool {
        let own = bundle.rollout.as_ref().filter(|rollout| rollout.commit == commit);
        own.is_some_and(|rollout| matches!(rollout.state, State::Failed(_) | State::Aborted(_)))
            || rollback_number(bundle).is_some_and(|number| Some(number) != self.earlier_rollback)
    }
}

fn goal_from_git(bundle: &Bundle) -> &Column<PairId> {
    bundle.goals.queued().as_ref().map_or(bundle.goal(), |queued| &queued.goal)
}

fn rollback_number(bundle: &Bundle) -> Option<u64> {
    bundle.rollout.as_ref().filter(|rollout| rollout.is_rollback).map(|rollout| rollout.number)
}
