//! Rules that only older fleet levels need, and the conversion of their bundles. A hub at the newest level runs them
//! to replay its log, and to roll back to a release from before its upgrade.
//!
//! `releases::revisions::legacy` belongs here too, but needs the private fields of revisions.
//!
//! **Invariant:** what these rules store never changes, because every replica must reach the state that older ones did.

mod rollback;
mod rollback_targets;
mod succession;

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::Pair;
use proto_model::Digest;

use super::decisions::{RollbackPlan, Rules, Succession};
use super::{Delivery, DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State};
use crate::state::{ApprovalScope, Bundle, Relapses, Revision, RollbackTarget, Turns};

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

impl Delivery {
    /// Whether changed clusters whose wave has passed get only variants that the rollout has already. Below level 10,
    /// their variables do not count.
    fn skips_no_wave_by_variant(
        &self,
        before: &Bundle,
        rollout: &Rollout,
        mut changed: impl Iterator<Item = (u32, u32)>,
    ) -> bool {
        let variant = |pair: u32| self.pairs.pair(pair).map(|pair| pair.variant);
        let known: BTreeSet<u32> = before.goal.values().copied().filter(|pair| !self.is_pending(Some(pair))).collect();
        let known: BTreeSet<Digest> = known.into_iter().filter_map(variant).collect();
        let is_known = |pair: u32| variant(pair).is_none_or(|variant| known.contains(&variant));
        !rollout.moved.is_empty() && changed.all(|(cluster, pair)| !rollout.passed.contains(cluster) || is_known(pair))
    }

    /// Starts from the failures of the current rollout, and from the release that is withdrawn now.
    fn seed_track_record(&self, bundle: &mut Bundle) {
        let Some(rollout) = bundle.rollout.as_mut().map(Arc::make_mut) else { return };
        rollout.turns = Some(Turns::default());
        let failed = &rollout.failed.0 | &bundle.reverted.0;
        bundle.record_failures(&failed);
        self.record_wanted_withdrawal(bundle);
    }

    /// Brings an unfinished rollout of an earlier level under the approval rules of level 10.
    fn seed_approval_scope(&self, bundle: &mut Bundle) {
        if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.state != State::Done) {
            Arc::make_mut(rollout).approval_scope = Some(ApprovalScope::default());
            self.update_exemptions(bundle);
        }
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
                bundle = Arc::new(self.seed_revisions(&name, &bundle));
            }
            if adds_applied {
                Arc::make_mut(&mut bundle).seed_applied();
            }
            if adds_relapses && let Some(rollout) = &mut Arc::make_mut(&mut bundle).rollout {
                Arc::make_mut(rollout).relapses = Some(Relapses::default());
            }
            if adds_guarantees {
                self.delivery.seed_approval_scope(Arc::make_mut(&mut bundle));
            }
            if adds_track_records {
                self.delivery.seed_track_record(Arc::make_mut(&mut bundle));
            }
            self.delivery.bundles.insert(name, bundle);
        }
    }

    /// Below level 10, the pair outlives its mark. The leader repairs that with `RestoreFinding::LostBodies`.
    pub(super) fn forget_lost_marks(&mut self) {
        let named = self
            .delivery
            .bundles
            .values()
            .flat_map(|one| one.assigned.values().chain(one.goal.values()).chain(one.applied.pairs()));
        let named: BTreeSet<u32> = named.copied().collect();
        let used: BTreeSet<Pair> = named.into_iter().filter_map(|number| self.delivery.pairs.pair(number)).collect();
        self.delivery.lost =
            self.delivery.lost.iter().filter(|(pair, _)| used.contains(pair)).map(|(a, b)| (*a, *b)).collect();
    }
}

impl Bundle {
    /// Starts from the stored reports. Content from before the current assignments is unknown.
    fn seed_applied(&mut self) {
        for cluster in self.assigned.clone().keys() {
            self.record_applied(*cluster);
        }
    }
}
