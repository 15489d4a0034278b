//! Rules that only older fleet levels need, and the conversion of their bundles. A hub at the newest level runs them
//! to replay its log, and to roll back to a release from before its upgrade.
//!
//! `releases::revisions::legacy` belongs here too, but needs the private fields of revisions.
//!
//! **Invariant:** what these rules store never changes, because every replica must reach the state that older ones did.

pub(super) mod actions;
pub(super) mod backfill;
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

use crate::state::ClusterId;
use crate::state::PairId;
use crate::state::Since;
use crate::state::delivery::assignments::applied::record_applied;
use crate::state::delivery::assignments::track_record::record_failures;
use crate::state::delivery::legacy::backfill::update_exemptions;
use crate::state::delivery::releases::revisions::legacy::seed_revisions;
use crate::state::delivery::rollouts::withdrawal::record_wanted_withdrawal;
use hub_desired::goal::Bits;
use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Pair;
use proto_model::Digest;

use super::decisions::{RollbackPlan, Rules, Succession};
use super::{Delivery, DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State};
use crate::state::{ApprovalScope, Bundle, Revision, RollbackTarget};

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
}

/// Whether changed clusters whose wave has passed get only variants that the rollout has already. Below level 10,
/// their variables do not count.
fn skips_no_wave_by_variant(
    delivery: &Delivery,
    before: &Bundle,
    rollout: &Rollout,
    mut changed: impl Iterator<Item = (ClusterId, PairId)>,
) -> bool {
    let variant = |pair: PairId| delivery.pairs.pair(pair).map(|pair| pair.variant);
    let known: BTreeSet<PairId> =
        before.goals.in_force.values().copied().filter(|pair| !delivery.is_pending(Some(pair))).collect();
    let known: BTreeSet<Digest> = known.into_iter().filter_map(variant).collect();
    let is_known = |pair: PairId| variant(pair).is_none_or(|variant| known.contains(&variant));
    !rollout.moved.is_empty() && changed.all(|(cluster, pair)| !rollout.passed.contains(cluster) || is_known(pair))
}

/// Starts from the failures of the current rollout, and from the release that is withdrawn now.
fn seed_track_record(delivery: &Delivery, bundle: &mut Bundle) {
    let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) else { return };
    rollout.turns = Since::new_if(true);
    let failed = &rollout.failed.0 | &bundle.reports.reverted().0;
    record_failures(bundle, &failed);
    record_wanted_withdrawal(delivery, bundle);
}

/// Brings an unfinished rollout of an earlier level under the approval rules of level 10.
fn seed_approval_scope(delivery: &Delivery, bundle: &mut Bundle) {
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.state != State::Done) {
        Arc::make_mut(rollout).approval_scope = Since::new_if(true);
        update_exemptions(delivery, bundle);
    }
}

impl DeliveryHandler<'_> {
    /// Adds the records of the levels after `previous`. Call it once the header has the new level.
    pub(in crate::state) fn upgrade_bundles(&mut self, previous: u32) {
        let crosses = |feature: Feature| (previous + 1..=self.header.level()).contains(&feature.level());
        let adds_revisions = crosses(Feature::Revisions);
        let adds_relapses = crosses(Feature::Relapses);
        let adds_applied = crosses(Feature::AppliedVersions);
        let adds_guarantees = crosses(Feature::Guarantees);
        let adds_track_records = crosses(Feature::TrackRecords);
        for (name, mut bundle) in self.delivery.bundles.clone() {
            if adds_revisions {
                bundle = Arc::new(seed_revisions(self, &name, &bundle));
            }
            if adds_applied {
                seed_applied(Arc::make_mut(&mut bundle));
            }
            if adds_relapses && let Some(rollout) = &mut Arc::make_mut(&mut bundle).rollout {
                Arc::make_mut(rollout).relapses = Since::new_if(true);
            }
            if adds_guarantees {
                seed_approval_scope(self.delivery, Arc::make_mut(&mut bundle));
            }
            if adds_track_records {
                seed_track_record(self.delivery, Arc::make_mut(&mut bundle));
            }
            if crosses(Feature::Decisions) {
                exempt_from_finished_rollout(Arc::make_mut(&mut bundle));
            }
            self.delivery.bundles.insert(name, bundle);
        }
    }
}

/// Below level 10, the pair outlives its mark. The leader repairs that with `RestoreFinding::LostBodies`.
pub(super) fn forget_lost_marks(handler: &mut DeliveryHandler<'_>) {
    let named = handler.delivery.bundles.values().flat_map(|one| {
        one.assignments.pairs.values().chain(one.goals.in_force.values()).chain(one.assignments.applied.pairs())
    });
    let named: BTreeSet<PairId> = named.copied().collect();
    let used: BTreeSet<Pair> = named.into_iter().filter_map(|number| handler.delivery.pairs.pair(number)).collect();
    handler.delivery.lost =
        handler.delivery.lost.iter().filter(|(pair, _)| used.contains(pair)).map(|(a, b)| (*a, *b)).collect();
}

/// Starts from the stored reports. Content from before the current assignments is unknown.
fn seed_applied(bundle: &mut Bundle) {
    for cluster in bundle.assignments.pairs.clone().keys() {
        record_applied(bundle, *cluster);
    }
}

/// A rollout that finished below level 10 has no approval scope yet. The clusters that have missed it still need no approval.
fn exempt_from_finished_rollout(bundle: &mut Bundle) {
    let exempt = Bits(bundle.goals.in_force.changed_set(&bundle.assignments.pairs));
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| !rollout.approval_scope.is_stored()) {
        Arc::make_mut(rollout).approval_scope = Since::new(ApprovalScope { exempt, ..ApprovalScope::default() });
    }
}
