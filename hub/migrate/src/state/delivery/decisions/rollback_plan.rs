//! The targets of a rollback, as the rules give them and as the log stores them.
//!
//! Each cluster can have variables of its own, so the log names the revision that a group of clusters returns to.

use std::collections::BTreeMap;

use hub_desired::goal::{Bits, Pair};
use proto_model::Digest;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, RollbackTarget};

/// The clusters that get something else than their assignment; `None` removes the bundle.
pub(in crate::state::delivery) type Changes = BTreeMap<ClusterId, Option<Pair>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::state::delivery) struct RollbackPlan {
    pub changes: Changes,
    /// The clusters that have nothing to return to.
    pub stranded: RoaringBitmap,
    /// The clusters that get newer content than they have.
    pub updated: RoaringBitmap,
    /// The revision that the rollback is shown as.
    pub revision: Option<Digest>,
    /// For an operator's rollback: whether that revision has run in every cluster, or has passed its wave.
    pub is_cleared_everywhere: bool,
    /// For a dependent: the commit whose part it gives up.
    pub shared_commit: Option<String>,
}

/// A [`RollbackPlan`] in the log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rollback {
    /// The clusters that get their content of each revision.
    revisions: Vec<(Digest, Bits)>,
    /// Clusters whose target no retained revision has, each with the number of its pair.
    known_pairs: Vec<(ClusterId, PairId)>,
    /// The same for pairs without a number.
    new_pairs: Vec<(ClusterId, Pair)>,
    removed: Bits,
    stranded: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    updated: Bits,
    revision: Option<Digest>,
    is_cleared_everywhere: bool,
    shared_commit: Option<String>,
}

/// The changes that give the bundle this goal.
pub(in crate::state::delivery) fn changes_to(delivery: &Delivery, bundle: &Bundle, goal: &Column<PairId>) -> Changes {
    let changed = goal.changed_keys(&bundle.assignments.pairs);
    changed.map(|cluster| (cluster, delivery.pair_of(goal.get(&cluster).copied()))).collect()
}

impl RollbackPlan {
    pub(in crate::state::delivery) fn for_target(delivery: &Delivery, bundle: &Bundle, target: RollbackTarget) -> Self {
        let kept: RoaringBitmap = target.pairs.iter().map(|(cluster, _)| *cluster).collect();
        let mut changes: Changes =
            (bundle.assignments.pairs.key_set() - kept).iter().map(|cluster| (cluster, None)).collect();
        for (cluster, pair) in target.pairs {
            if delivery.assigned(bundle, cluster) != Some(pair) {
                changes.insert(cluster, Some(pair));
            }
        }
        Self {
            changes,
            stranded: target.stranded,
            updated: target.updated,
            revision: Some(target.id),
            is_cleared_everywhere: target.is_cleared_everywhere,
            shared_commit: None,
        }
    }

    /// The bundle's assignments with the changes.
    pub(in crate::state::delivery) fn goal(&self, delivery: &mut Delivery, bundle: &Bundle) -> Column<PairId> {
        let mut goal = bundle.assignments.pairs.clone();
        for (cluster, pair) in &self.changes {
            match pair {
                Some(pair) => goal.insert(*cluster, delivery.pairs.intern(*pair)),
                None => goal.remove(cluster),
            };
        }
        goal
    }

    pub(super) fn to_stored(&self, delivery: &Delivery, bundle: &Bundle) -> Rollback {
        let mut stored = Rollback {
            stranded: Bits(self.stranded.clone()),
            updated: Bits(self.updated.clone()),
            revision: self.revision,
            is_cleared_everywhere: self.is_cleared_everywhere,
            shared_commit: self.shared_commit.clone(),
            ..Rollback::default()
        };
        let mut open = Vec::new();
        for (cluster, pair) in &self.changes {
            match pair {
                Some(pair) => open.push((*cluster, *pair)),
                None => drop(stored.removed.0.insert(*cluster)),
            }
        }
        let mut revisions = delivery.walk_revisions(bundle);
        while !open.is_empty()
            && let Some(revision) = revisions.step_back()
        {
            let found = open.extract_if(.., |(cluster, pair)| revisions.pair(*cluster) == Some(*pair));
            let clusters = Bits(found.map(|(cluster, _)| cluster).collect());
            if !clusters.is_empty() {
                stored.revisions.push((revision.id, clusters));
            }
        }
        for (cluster, pair) in open {
            match delivery.pairs.number(&pair) {
                Some(number) => stored.known_pairs.push((cluster, number)),
                None => stored.new_pairs.push((cluster, pair)),
            }
        }
        stored
    }
}

impl Rollback {
    /// `None` if it names content that the state does not have.
    pub(super) fn to_plan(&self, delivery: &Delivery, bundle: &Bundle) -> Option<RollbackPlan> {
        let mut changes: Changes = self.removed.0.iter().map(|cluster| (cluster, None)).collect();
        let mut revisions = delivery.walk_revisions(bundle);
        for (id, clusters) in &self.revisions {
            revisions.step_back_to(id)?;
            for cluster in &clusters.0 {
                changes.insert(cluster, Some(revisions.pair(cluster)?));
            }
        }
        for (cluster, number) in &self.known_pairs {
            changes.insert(*cluster, Some(delivery.pairs.pair(*number)?));
        }
        changes.extend(self.new_pairs.iter().map(|(cluster, pair)| (*cluster, Some(*pair))));
        Some(RollbackPlan {
            changes,
            stranded: self.stranded.0.clone(),
            updated: self.updated.0.clone(),
            revision: self.revision,
            is_cleared_everywhere: self.is_cleared_everywhere,
            shared_commit: self.shared_commit.clone(),
        })
    }
}
