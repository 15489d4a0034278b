//! Converts the bundles when the fleet level rises.

use std::sync::Arc;

use crate::feature::Feature;
use hub_desired::goal::Bits;
use imbl::Vector;

use crate::state::delivery::assignments::applied::record_applied;
use crate::state::delivery::assignments::track_record::record_failures;
use crate::state::delivery::legacy::backfill::update_exemptions;
use crate::state::delivery::legacy::endings::seed_endings;
use crate::state::delivery::releases::revisions::legacy::seed_revisions;
use crate::state::delivery::rollouts::withdrawal::record_wanted_withdrawal;
use crate::state::delivery::{Delivery, DeliveryHandler};
use crate::state::rollout::State;
use crate::state::{ApprovalScope, Audit, Bundle, Since};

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
    pub(in crate::state) fn upgrade_bundles(&mut self, previous: u32, audit: &Vector<Audit>) {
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
                seed_endings(self, audit, &name, Arc::make_mut(&mut bundle));
            }
            self.delivery.bundles.insert(name, bundle);
        }
    }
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
