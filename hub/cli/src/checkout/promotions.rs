//! Finds the changes of a plan that wait for promotion, and the changes of the stages themselves.

use hub_core::limits;
use hub_desired::goal::StageRole;
use hub_desired::source::catalog::Defect;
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

/// Notes on the bundles that get another stage before them, or another application. That changes no object.
pub(super) fn regroupings(before: &Worktree, after: &Worktree) -> Vec<Defect> {
    let mut notes = Vec::new();
    for (name, item) in &after.catalog().bundles {
        let Some(old) = before.catalog().bundles.get(name).map(|old| &old.spec) else { continue };
        if let Some(former) = &old.promoted_from
            && old.promoted_from != item.spec.promoted_from
        {
            let message = format!("{name} is no longer promoted from {former}, so releases do not wait for that stage");
            notes.push(item.defect("spec", message).as_note());
        }
        if old.application != item.spec.application {
            let message = format!(
                "{name} gets another `application`, so it starts afresh from what the clusters run; a rollout that is \
                 under way then waits for `drover rollout resume`"
            );
            notes.push(item.defect("spec", message).as_note());
        }
    }
    notes
}
