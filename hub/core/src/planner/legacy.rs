//! Takes out of a plan the moves that a replica of an older fleet level could not read.

use hub_desired::feature::Feature;

use super::bundle_plan::BundlePlan;
use crate::state::Fleet;

pub(super) fn restrict_to_level(fleet: &Fleet, plan: &mut BundlePlan<'_>) {
    if !fleet.supports(Feature::Decisions) {
        plan.taken_back.clear();
    }
}
