//! The code that applies commands below fleet level 12, and the conversion of their bundles.
//!
//! `operations` chooses between this folder and the code of level 12, once for each command. A function here has the name of
//! its counterpart there, and the branches of all older levels. `releases::revisions::legacy` belongs here too, but needs the
//! private fields of revisions.

pub(super) mod actions;
pub(super) mod backfill;
pub(super) mod endings;
mod failures;
pub(super) mod moves;
pub(super) mod proofs;
pub(super) mod publish;
pub(super) mod records;
pub(in crate::state::delivery) mod releases;
pub(super) mod restores;
pub(super) mod rollback;
pub(in crate::state::delivery) mod rollback_targets;
pub(super) mod rollouts;
pub(super) mod since;
pub(super) mod stage_actions;
pub(super) mod stages;
mod succession;
mod upgrade;

use proto_model::Digest;

use super::DeliveryView;
use super::decisions::{RollbackPlan, Rules, Succession};
use crate::state::{Bundle, ClusterId, PairId, RollbackTarget};

/// The rules by which every replica decides for itself, below level 12.
pub(super) struct OldRules;

impl OldRules {
    pub(super) fn succession(&self, view: &DeliveryView<'_>, before: &Bundle, now: &Bundle) -> Succession {
        succession::for_new_goal(view, before, now)
    }

    pub(super) fn starts_queued_goal(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> bool {
        succession::starts_queued_goal(view.delivery, bundle)
    }

    pub(super) fn promotion(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<u64> {
        let next = view.delivery.next_candidate(bundle)?;
        succession::accepts_promotion(view.delivery, bundle, next).then_some(next.number)
    }

    pub(super) fn automatic_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<RollbackPlan> {
        rollback_targets::automatic(view, bundle)
    }

    pub(super) fn manual_rollback(
        &self,
        view: &DeliveryView<'_>,
        bundle: &Bundle,
        to: &Digest,
    ) -> Option<RollbackTarget> {
        rollback_targets::manual(view, bundle, to)
    }

    pub(super) fn dependent_rollback(
        &self,
        view: &DeliveryView<'_>,
        bundle: &Bundle,
        dependency: &Bundle,
    ) -> Option<RollbackPlan> {
        rollback_targets::dependent(view, bundle, dependency)
    }
}

impl Rules for OldRules {
    fn fails_with(&self, view: &DeliveryView<'_>, bundles: [&Bundle; 2], cluster: ClusterId) -> bool {
        let [one, other] = bundles.map(|bundle| view.delivery.assigned_commit(bundle, cluster));
        one.is_some() && one == other || view.tried_together([bundles[1], bundles[0]], cluster).is_some()
    }

    fn links_withdrawals(&self) -> bool {
        true
    }

    fn passes_withdrawals_on(&self) -> bool {
        false
    }

    fn index_of_way_back(
        &self,
        view: &DeliveryView<'_>,
        bundle: &Bundle,
        cluster: ClusterId,
        pair: PairId,
    ) -> Option<usize> {
        view.index_of_pair(bundle, cluster, pair)
    }
}
