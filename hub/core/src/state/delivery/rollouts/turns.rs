//! The planner's findings about a rollout and the commits behind it.
//!
//! `planner::succession` decides, and this only stores its steps. With the waves `lab` and `stores`, and commits by day:
//!
//! | event | result |
//! |---|---|
//! | 2 has passed the lab, and the stores wait for their windows. 3 is pushed | 2 makes way, and 3 is *postponed* |
//! | the first store gets 3, and 4 is pushed | 3 goes on, and the lab is *ahead* with 4 |
//! | Git reverts 3 | the remaining stores are *reverted*, and 3 makes way |

use std::sync::Arc;

use hub_desired::goal::Bits;
use serde::{Deserialize, Serialize};

use crate::state::rollout::Rollout;
use crate::state::{Bundle, ClusterId};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Turns {
    /// The clusters for which the head has taken a change of the goal back.
    pub reverted: Bits,
    /// Whether someone has approved the rollout since the head last changed the bundle.
    pub is_approved_at_head: bool,
    /// Whether the next commit replaces the rollout.
    pub makes_way: bool,
    /// Whether it follows a rollout that made way while clusters waited for their windows.
    pub is_postponed: bool,
    /// Whether such a cluster's window has opened since. It must not lose another one.
    pub has_used_window: bool,
    /// The clusters of the first wave that run a queued commit.
    pub ahead: Bits,
    /// The clusters that have left the current group.
    pub departed: Bits,
    /// The name of one of them, if it has left the fleet too.
    pub removed_name: String,
    /// The clusters that the goal drops before any release has relied on them. No wave waits for their evidence.
    pub dropped: Bits,
    /// The absent clusters without which the current group has no evidence.
    pub awaited: Bits,
    /// For a rollback: whether its dependents, and the bundles that it exchanged objects with, have yet to be told.
    pub is_unlinked: bool,
    /// For a rollback: the bundle whose rollback this one follows.
    pub follows: Option<String>,
    /// The commit that changed both, if it follows as a dependent.
    pub shared_commit: Option<String>,
    /// The wave from which on the ended groups have updated no cluster; `None` until one ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_idle_wave: Option<u32>,
}

impl Rollout {
    /// Whether someone has approved the rollout after the head took its change back.
    #[must_use]
    pub fn ignores_revert(&self) -> bool {
        self.approval_scope.ignores_revert || self.turns.is_approved_at_head
    }

    #[must_use]
    pub fn is_ahead(&self, cluster: ClusterId) -> bool {
        self.turns.ahead.contains(cluster)
    }

    #[must_use]
    pub fn has_clusters_ahead(&self) -> bool {
        !self.turns.ahead.is_empty()
    }
}

impl Bundle {
    /// `None` without a rollout.
    #[must_use]
    pub fn turns(&self) -> Option<&Turns> {
        Some(&self.rollout.as_ref()?.turns)
    }

    pub(in crate::state::delivery) fn edit_turns(&mut self, edit: impl FnOnce(&mut Turns)) {
        if let Some(rollout) = self.rollout.as_mut() {
            Arc::make_mut(rollout).turns.edit(edit);
        }
    }
}

/// Whether the planner has found that the rollout must not keep a newer commit waiting.
pub(in crate::state::delivery) fn makes_way(bundle: &Bundle) -> bool {
    bundle.turns().is_some_and(|turns| turns.makes_way || !turns.awaited.is_empty())
}

/// The value of [`Turns::dropped`] for the rollout that follows the current one.
pub(in crate::state::delivery) fn dropped_clusters(bundle: &Bundle) -> Bits {
    let changed = bundle.goals.in_force.changed_keys(&bundle.assignments.pairs);
    let mut dropped = Bits(changed.filter(|cluster| !bundle.goals.in_force.contains_key(cluster)).collect());
    if let Some(last) = bundle.rollout.as_ref().filter(|last| last.is_in_progress() && !last.is_rollback) {
        dropped.0 -= (&last.members.0 | &last.turns.departed.0) - &last.turns.dropped.0;
    }
    dropped
}

/// The cluster no longer counts in this rollout. The next one waits for it.
pub(in crate::state::delivery) fn record_head_start(bundle: &mut Bundle, cluster: ClusterId) {
    bundle.proofs.unproven.0.insert(cluster);
    let is_ahead = !bundle.has_goal(cluster);
    if let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) {
        rollout.forget_assignment(cluster);
        rollout.turns.edit(|turns| {
            turns.ahead.0.remove(cluster);
            turns.ahead.0.extend(is_ahead.then_some(cluster));
        });
    }
}

/// `drover rollout skip` needs a name for the cluster, also after its removal from the fleet.
pub(in crate::state::delivery) fn name_removed_member(bundle: &mut Bundle, cluster: ClusterId, name: &str) {
    let is_member = bundle.rollout.as_ref().is_some_and(|rollout| rollout.members.contains(cluster));
    if is_member || bundle.turns().is_some_and(|turns| turns.departed.contains(cluster)) {
        bundle.edit_turns(|turns| name.clone_into(&mut turns.removed_name));
    }
}

/// Call it when the head changes the bundle. An approval covers only the reverts before it.
pub(in crate::state::delivery) fn expire_approval_at_head(bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.turns.is_approved_at_head) else {
        return;
    };
    let rollout = Arc::make_mut(rollout);
    rollout.approval_scope.edit(|scope| scope.ignores_revert |= !rollout.turns.reverted.is_empty());
    rollout.turns.edit(|turns| turns.is_approved_at_head = false);
}
