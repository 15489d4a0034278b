//! What one commit changed in each cluster's desired state.
//!
//! A commit that was only queued, or that a stage left out, keeps no revision. This is then the only way to tell whether
//! a later commit still has its change.

use std::collections::BTreeSet;

use hub_desired::goal::Pair;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use crate::state::{ClusterId, Grouped};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangedContent {
    before: Side,
    after: Side,
}

/// Has only the digests that differ, because a commit seldom changes both, and variables often differ per cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Side {
    variants: Grouped<Digest>,
    variables: Grouped<Digest>,
}

pub(super) struct ClusterChange {
    pub(super) cluster: ClusterId,
    pub(super) before: Pair,
    pub(super) after: Pair,
}

impl Side {
    fn of(changes: &[ClusterChange], side: fn(&ClusterChange) -> &Pair) -> Self {
        let differing = |field: fn(&Pair) -> &Digest| {
            // The two digests of a withheld goal mean something only together.
            let differs = |change: &&ClusterChange| {
                field(&change.before) != field(&change.after)
                    || change.before.is_withheld()
                    || change.after.is_withheld()
            };
            Grouped::of(changes.iter().filter(differs).map(|change| (change.cluster, field(side(change)))))
        };
        Self { variants: differing(|pair| &pair.variant), variables: differing(|pair| &pair.variables) }
    }

    fn merge(&mut self, winner: Self) {
        self.variants.merge(winner.variants);
        self.variables.merge(winner.variables);
    }

    fn pair(&self, cluster: ClusterId, unchanged: Pair) -> Pair {
        Pair {
            variant: self.variants.get(cluster).copied().unwrap_or(unchanged.variant),
            variables: self.variables.get(cluster).copied().unwrap_or(unchanged.variables),
        }
    }
}

impl ChangedContent {
    pub(super) fn of(changes: &[ClusterChange]) -> Self {
        Self { before: Side::of(changes, |change| &change.before), after: Side::of(changes, |change| &change.after) }
    }

    /// Joins two steps of one commit, whose renderings arrive one after another.
    pub(super) fn followed_by(mut self, mut later: Self) -> Self {
        later.before.merge(self.before);
        self.after.merge(later.after);
        Self { before: later.before, after: self.after }
    }

    /// A cluster's goal before the commit and with it. `unchanged` stands in for what the commit left alone.
    #[must_use]
    pub fn pairs(&self, cluster: ClusterId, unchanged: Pair) -> [Pair; 2] {
        [&self.before, &self.after].map(|side| side.pair(cluster, unchanged))
    }

    pub(in crate::state::delivery) fn variants(&self) -> impl Iterator<Item = Digest> {
        self.before.variants.values().chain(self.after.variants.values()).copied()
    }

    pub(in crate::state::delivery) fn variables(&self) -> impl Iterator<Item = Digest> {
        self.before.variables.values().chain(self.after.variables.values()).copied()
    }

    pub(super) fn needs_any(&self, bodies: &BTreeSet<Digest>) -> bool {
        self.variants().chain(self.variables()).any(|digest| bodies.contains(&digest))
    }
}
