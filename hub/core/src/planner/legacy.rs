//! Takes out of a plan the moves that a replica of an older fleet level could not read.

use hub_desired::feature::Feature;

use super::bundle_plan::BundlePlan;
use crate::state::Fleet;

pub(super) fn restrict_to_level(fleet: &Fleet, plan: &mut BundlePlan<'_>) {
    if !fleet.supports(Feature::Decisions) {
        plan.taken_back.clear();
    }
}

/// An older replica would take an earlier group for the next one.
pub(super) fn may_reopen_wave(fleet: &Fleet) -> bool {
    fleet.supports(Feature::Decisions)
}
