//! Finds the changes of a plan that wait for promotion.

use hub_core::limits;
use hub_desired::goal::StageRole;
use hub_render::worktree::Worktree;

use crate::output::plan::{Plan, Promotion};

/// `after` is the planned tree.
pub(super) fn add(plan: Plan, after: &Worktree) -> Plan {
    let bundles = &after.goals().bundles;
    let upstream = |name: &String| match bundles.get(name)?.stage.as_ref()? {
        StageRole::After(upstream) => Some(upstream.clone()),
        StageRole::First => None,
    };
    let is_changed = |name: &String| {
        plan.changes.iter().any(|change| change.bundle == *name)
            || plan.encrypted_values.iter().any(|value| value.bundle == *name)
    };
    let promotion = |name: &String| {
        let mut earlier = std::iter::successors(upstream(name), upstream).take(limits::STAGES_MAX);
        let changes_earlier_stage = earlier.any(|stage| is_changed(&stage));
        Some(Promotion { bundle: name.clone(), promoted_from: upstream(name)?, changes_earlier_stage })
    };
    let promotions = bundles.keys().filter(|name| is_changed(name)).filter_map(promotion).collect();
    Plan { promotions, ..plan }
}

pub(super) fn describe(Promotion { bundle, promoted_from, changes_earlier_stage }: &Promotion) -> String {
    match changes_earlier_stage {
        true => format!("{bundle} gets this content after {promoted_from} has proven it"),
        false => format!(
            "no earlier stage tests this change to {bundle}; it is eligible once {promoted_from} has proven the \
             commits before it"
        ),
    }
}
