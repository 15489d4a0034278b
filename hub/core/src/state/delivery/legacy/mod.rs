//! The code that applies commands below fleet level 12, and the conversion of their bundles. A hub needs it to replay its log,
//! and while its replicas are being upgraded.
//!
//! `operations` chooses between this folder and the current code, once for each command. A function here is the frozen form
//! of the current one with the same name, with the branches of all older levels. Those that no level changes are shared.
//! `releases::revisions::legacy` belongs here too, but needs the private fields of revisions.
//!
//! **Invariant:** what this code stores never changes, because every replica must reach the state that older ones did. To
//! change what a shared function stores, first copy it here.

pub(super) mod actions;
pub(super) mod backfill;
pub(super) mod endings;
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
use crate::state::{Bundle, ClusterId, PairId, Revision, RollbackTarget};

/// The rules by which every replica decides for itself, below level 12.
pub(super) struct OldRules;

impl Rules for OldRules {
    fn succession(&self, view: &DeliveryView<'_>, before: &Bundle, now: &Bundle) -> Succession {
        succession::for_new_goal(view, before, now)
    }

    fn starts_queued_goal(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> bool {
        succession::starts_queued_goal(view.delivery, bundle)
    }

    fn promotion(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<u64> {
        let next = view.delivery.next_candidate(bundle)?;
        succession::accepts_promotion(view.delivery, bundle, next).then_some(next.number)
    }

    fn automatic_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<RollbackPlan> {
        rollback_targets::automatic(view, bundle)
    }

    fn default_rollback<'a>(&self, view: &DeliveryView<'a>, bundle: &'a Bundle) -> Option<&'a Revision> {
        rollback_targets::default_target(view, bundle)
    }

    fn manual_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle, to: &Digest) -> Option<RollbackTarget> {
        rollback_targets::manual(view, bundle, to)
    }

    fn dependent_rollback(
        &self,
        view: &DeliveryView<'_>,
        bundle: &Bundle,
        dependency: &Bundle,
    ) -> Option<RollbackPlan> {
        rollback_targets::dependent(view, bundle, dependency)
    }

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
