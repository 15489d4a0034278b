//! What a bundle asks of one cluster.
//!
//! The log stores every goal as a [`Pair`], with fixed variants for the cases that have no content. This is the only
//! place that reads those variants.

use proto_model::Digest;

use super::command::Pair;
use super::{Column, Fleet, pending, withheld};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Run(Pair),
    /// The bundle does not target the cluster.
    Remove,
    /// A value of the cluster is missing or invalid. `reason` is the digest of a [`withheld::table`].
    Withheld {
        reason: Digest,
    },
    /// The cluster's generated values are not rendered yet. `promise` is the digest of a [`pending::table`].
    Pending {
        promise: Digest,
    },
    /// Likewise pending, until the cluster's late values are checked.
    Unchecked {
        promise: Digest,
    },
}

impl From<Pair> for Goal {
    fn from(pair: Pair) -> Self {
        if pair.variant == withheld::digest() {
            Self::Withheld { reason: pair.variables }
        } else if pair.variant == pending::digest() {
            Self::Pending { promise: pair.variables }
        } else if pair.variant == pending::unchecked_digest() {
            Self::Unchecked { promise: pair.variables }
        } else {
            Self::Run(pair)
        }
    }
}

impl Pair {
    /// Whether it stands for a withheld or pending goal instead of content.
    #[must_use]
    pub fn is_withheld(&self) -> bool {
        !matches!(Goal::from(*self), Goal::Run(_))
    }

    #[must_use]
    pub fn is_pending(&self) -> bool {
        matches!(Goal::from(*self), Goal::Pending { .. } | Goal::Unchecked { .. })
    }
}

impl Fleet {
    /// A cluster's entry in one of a bundle's goals, such as [`Bundle::latest_goal`](super::Bundle::latest_goal).
    #[must_use]
    pub fn goal_in(&self, goals: &Column<u32>, cluster: u32) -> Goal {
        self.pair_of(goals.get(&cluster).copied()).map_or(Goal::Remove, Goal::from)
    }
}
