//! Compares a goal with the one in Fleet, so that a publish lists only the clusters for which it differs.

use hub_desired::goal::{Pair, StageRole};
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::DesiredBundle;
use crate::state::{Bundle, Fleet};

pub(super) struct Amendment {
    pub(super) changed: Vec<(u32, Pair)>,
    pub(super) removed: RoaringBitmap,
    /// Set if it amends the goal of a recovered hub instead of a published one.
    pub(super) recovered_goal: Option<Digest>,
}

impl Amendment {
    /// `None` if the bundle has no goal to amend. `listed` are the clusters of `desired`.
    pub(super) fn of(fleet: &Fleet, bundle: &Bundle, desired: &DesiredBundle, listed: &RoaringBitmap) -> Option<Self> {
        if bundle.goals.promoted_from() != desired.stage.as_ref().and_then(StageRole::upstream) {
            return None;
        }
        let (goal, recovered_goal) = match bundle.published_goal() {
            Some(goal) => (goal, None),
            None if desired.scope.is_none() => {
                let (goal, digest) = bundle.goals.recovered(fleet.pairs())?;
                (goal, Some(digest))
            }
            None => return None,
        };
        let is_new = |(cluster, pair): &(u32, Pair)| fleet.pair_of(goal.get(cluster).copied()) != Some(*pair);
        let removed = match &desired.scope {
            Some(scope) => (scope - listed).iter().filter(|cluster| goal.contains_key(cluster)).collect(),
            None => goal.keys().copied().filter(|cluster| !listed.contains(*cluster)).collect(),
        };
        Some(Self { changed: desired.listed().filter(is_new).collect(), removed, recovered_goal })
    }

    /// A recovered goal needs a publish even if it is right, because nothing moves until then.
    pub(super) fn is_empty(&self) -> bool {
        self.changed.is_empty() && self.removed.is_empty() && self.recovered_goal.is_none()
    }
}
