//! Predicts the canaries that `cover` chooses for a change, if all clusters are connected.

use std::collections::BTreeSet;

use hub_desired::desired::changed_overrides;
use hub_desired::source::catalog::Defect;
use hub_desired::waves::{Candidate, assign_groups_after, cover};

use super::{Change, Worktree};

pub(super) fn notes(before: &Worktree, after: &Worktree, bundle: &str, changes: &[Change]) -> Vec<Defect> {
    let goal = after.goals.bundles.get(bundle).filter(|goal| goal.policy.has_cover());
    let Some((goal, item)) = goal.zip(after.catalog.bundles.get(bundle)) else { return Vec::new() };
    let old = before.goals.bundles.get(bundle);
    let targeted = goal.clusters();
    let mut changed: BTreeSet<&String> =
        changes.iter().filter(|change| change.bundle == bundle).flat_map(|change| &change.clusters).collect();
    // New clusters alone get what their peers run, which needs no canary.
    let old_targets = old.map(|old| old.clusters()).unwrap_or_default();
    let mut deployed = before.clusters.iter().filter(|cluster| old_targets.contains(cluster.number));
    if !old_targets.is_empty() && !deployed.any(|cluster| changed.contains(&cluster.name)) {
        changed.clear();
    }
    let clusters: Vec<Candidate<'_>> = after
        .clusters
        .iter()
        .filter(|cluster| targeted.contains(cluster.number) && changed.contains(&cluster.name))
        .map(|cluster| Candidate {
            number: cluster.number,
            name: &cluster.name,
            labels: &cluster.labels,
            is_deferred: false,
        })
        .collect();
    let overrides = Vec::from_iter(changed_overrides(old.map_or(&[], |old| &old.overrides), &goal.overrides));
    let groups = assign_groups_after(&goal.policy, &clusters, &overrides);
    let named = |number: u32| {
        after.clusters.get(number as usize).map(|cluster| (cluster.name.as_str(), cluster.labels.clone()))
    };
    let choice = cover::describe_choice(&goal.policy, &groups, &overrides, named);
    let gaps = cover::gaps(&goal.policy, &groups, &overrides, &clusters).into_iter().map(|(_, message)| message);
    let note = |message: String| item.defect("spec.rollout", format!("bundle {}: {message}", item.name)).as_note();
    choice.into_iter().chain(gaps).map(note).collect()
}
