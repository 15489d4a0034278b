//! Lint warnings about a rollout policy. They never block a rollout.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use super::{Candidate, WaveGroup, assign_groups, wave_label};
use crate::source::catalog::spec::{Approval, BundleSpec, OnFailure, RolloutPolicySpec, Wave, Window, Windows};
use crate::source::catalog::{Amount, Catalog, Declared, Defect};

/// The maximum number of clusters named in one warning; the rest are only counted.
const NAMED_MAX: usize = 5;

/// Checks a policy against the clusters of one bundle and returns (field path, message) pairs. `maintenance` looks up a
/// cluster's windows.
#[must_use]
pub fn lint_policy<'a>(
    policy: &RolloutPolicySpec,
    clusters: &[Candidate<'_>],
    maintenance: impl Fn(&str) -> &'a [Window],
) -> Vec<(String, String)> {
    let groups = assign_groups(policy, clusters);
    let named = |members: &RoaringBitmap| {
        let names = clusters.iter().filter(|one| members.contains(one.number)).map(|one| one.name);
        listed(&Vec::from_iter(names))
    };
    let mut found = Vec::new();
    let unmatched_wave = u32::try_from(policy.waves.len()).unwrap_or(u32::MAX);
    if let Some((_, members)) = groups.iter().find(|(group, _)| group.wave == unmatched_wave) {
        let message = format!("these clusters match no wave and are updated last, 25% at a time: {}", named(members));
        found.push(("spec.waves".to_owned(), message));
    }
    if let Amount::Percent(percent @ 1..) = policy.failure_budget {
        let zero_budget = groups.iter().filter(|(_, members)| policy.failure_budget.of(members.len()) == 0);
        let zero_budget: Vec<String> = zero_budget.map(|(group, _)| wave_label(policy, group)).collect();
        if !zero_budget.is_empty() {
            let message = format!(
                "failureBudget {percent}% rounds down to 0 clusters in {}, so a single failure there exceeds \
                     the budget",
                zero_budget.join(" and ")
            );
            found.push(("spec.failureBudget".to_owned(), message));
        }
    }
    let gaps = super::cover::gaps(policy, &groups, &[], clusters);
    found.extend(gaps.into_iter().map(|(wave, message)| (format!("spec.waves.{wave}.cover"), message)));
    found.extend(rollback_without_soak(policy).map(|message| ("spec.onFailure".to_owned(), message.to_owned())));
    for (at, wave) in (0..).zip(&policy.waves) {
        let path = |field: &str| format!("spec.waves.{at}{field}");
        let name = wave_label(policy, &WaveGroup { wave: at, group: String::new() });
        let members: RoaringBitmap =
            groups.iter().filter(|(group, _)| group.wave == at).flat_map(|(_, members)| members).collect();
        if members.is_empty() {
            let has_later = groups.iter().any(|(group, members)| group.wave > at && !members.is_empty());
            found.push((path(""), empty_wave(&name, wave, has_later)));
            continue;
        }
        let own: Vec<&[Window]> = match &wave.windows {
            None => continue,
            Some(Windows::Own(windows)) => vec![windows],
            Some(Windows::Cluster) => {
                let inside = clusters.iter().filter(|one| members.contains(one.number));
                inside.map(|one| maintenance(one.name)).filter(|windows| !windows.is_empty()).collect()
            }
        };
        let is_short = |window: &Window| window.duration < policy.deadline;
        if own.iter().any(|windows| windows.iter().all(is_short)) {
            let message = format!(
                "the maintenance windows of {name} are shorter than the deadline, so an update that starts \
                     in a window may finish outside it"
            );
            found.push((path(".windows"), message));
        }
    }
    found
}

/// The approval of an empty wave still gates the later ones.
fn empty_wave(name: &str, wave: &Wave, has_later_clusters: bool) -> String {
    let gates_nobody = wave.approval != Approval::None && !has_later_clusters;
    let effect = if gates_nobody { ", so its approval gates no cluster" } else { "" };
    let cause = match (wave.selector.keys().next(), gates_nobody) {
        (Some(_), _) => {
            "its selector matches none of the bundle's clusters that earlier waves leave; check the bundle's targets and \
             the wave's selector"
        }
        (None, true) => "earlier waves take all of the bundle's clusters; move `approval` into the wave that must wait",
        (None, false) => "earlier waves take all of the bundle's clusters; narrow them, or remove this wave",
    };
    format!("{name} is empty{effect}: {cause}")
}

/// Notes the clusters of a bundle that `windows: cluster` never lets the hub update, because they have no `maintenance`.
/// `catalog` declares the bundle, and `root` the clusters, which are given by name and labels.
#[must_use]
pub fn missing_windows<'a>(
    catalog: &Catalog,
    root: &Catalog,
    bundle: &Declared<BundleSpec>,
    clusters: impl IntoIterator<Item = (&'a str, &'a BTreeMap<String, String>)>,
) -> Vec<Defect> {
    let uses_windows = |policy: &&Declared<RolloutPolicySpec>| policy.spec.has_cluster_windows();
    let Some(policy) = catalog.policy_with(root, bundle).filter(uses_windows) else { return Vec::new() };
    let mut by_wave: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
    for (name, labels) in clusters {
        if root.clusters.get(name).is_none_or(|cluster| cluster.spec.maintenance.is_empty())
            && let Some(wave) = wave_with_cluster_windows(&policy.spec, labels)
        {
            by_wave.entry(wave).or_default().push(name);
        }
    }
    let note = |(wave, names): (u32, Vec<&str>)| {
        let message = format!(
            "bundle {}: {} has `windows: cluster`, but these clusters have no maintenance window and are never \
             updated: {}; add `maintenance` to their Cluster declarations",
            bundle.name,
            wave_label(&policy.spec, &WaveGroup { wave, group: String::new() }),
            listed(&names)
        );
        // A note cannot point at a file of another source.
        if policy.source == bundle.source {
            policy.defect(&format!("spec.waves.{wave}.windows"), message).as_note()
        } else {
            bundle.defect("spec.rollout", message).as_note()
        }
    };
    by_wave.into_iter().map(note).collect()
}

/// The first such wave that a cluster can be in. A wave with `take` may leave it to a later one in any rollout.
fn wave_with_cluster_windows(policy: &RolloutPolicySpec, labels: &BTreeMap<String, String>) -> Option<u32> {
    let mut matching = (0_u32..).zip(&policy.waves).filter(|(_, wave)| wave.selector.matches(labels));
    let (index, wave) = matching.find(|(_, wave)| wave.take.is_none() || wave.windows == Some(Windows::Cluster))?;
    (wave.windows == Some(Windows::Cluster)).then_some(index)
}

pub(super) fn listed(names: &[&str]) -> String {
    let more = names.len().saturating_sub(NAMED_MAX);
    let shown = names.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
    if more > 0 { format!("{shown} and {more} more") } else { shown }
}

fn rollback_without_soak(policy: &RolloutPolicySpec) -> Option<&'static str> {
    let has_default_soak = policy.waves.len() > 1 && policy.waves.first().is_some_and(|first| first.soak.is_none());
    let has_soak = has_default_soak || policy.waves.iter().any(|wave| wave.soak_secs() > 0);
    (policy.on_failure == OnFailure::Rollback && !has_soak).then_some(
        "onFailure: rollback has no soak, so a release that is Healthy for a moment and then crashes is not rolled \
         back; add one to the first wave, such as `soak: 5m`",
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn warnings(policy: &str) -> Vec<String> {
        let policy: RolloutPolicySpec = serde_json::from_str(policy).unwrap();
        let labels = |tier: &str| BTreeMap::from([("tier".to_owned(), tier.to_owned())]);
        let labels = [labels("canary"), labels("edge"), labels("edge")];
        let clusters = labels.iter().zip(0_u32..).zip(["a", "b", "c"]);
        let clusters = clusters.map(|((labels, number), name)| Candidate { number, name, labels, is_deferred: false });
        let short = [serde_json::from_str(r#"{"schedule": "0 2 * * *", "duration": "10m"}"#).unwrap()];
        let maintenance = |name: &str| if name == "b" { &short[..] } else { &[] };
        let found = lint_policy(&policy, &clusters.collect::<Vec<_>>(), maintenance);
        found.into_iter().map(|(path, message)| format!("{path} {message}")).collect()
    }

    #[test]
    fn sound_policy_has_no_warnings() {
        assert_eq!(warnings(r#"{"waves": [{"take": 1}, {}], "failureBudget": 0}"#), [""; 0]);
        assert_eq!(warnings(r#"{"waves": [{"windows": "cluster"}], "deadline": "5m"}"#), [""; 0]);
    }

    #[test]
    fn warns_about_rollback_without_a_soak() {
        let notes = |waves: &str| warnings(&format!(r#"{{"waves": {waves}, "onFailure": "rollback"}}"#)).join("\n");
        assert!(
            notes(r#"[{"take": 1, "soak": "0s"}, {}]"#).starts_with("spec.onFailure onFailure: rollback has no soak")
        );
        assert!(notes("[{}]").starts_with("spec.onFailure onFailure: rollback has no soak"));
        assert_eq!(notes(r#"[{"take": 1}, {}]"#), "", "the first of several waves soaks by default");
        assert_eq!(notes(r#"[{"take": 1, "soak": "1m"}, {}]"#), "");
    }

    #[test]
    fn finds_the_wave_whose_windows_a_cluster_needs() {
        let wave = |waves: &str| {
            let policy: RolloutPolicySpec = serde_json::from_str(&format!(r#"{{"waves": {waves}}}"#)).unwrap();
            wave_with_cluster_windows(&policy, &BTreeMap::new())
        };
        assert_eq!(wave(r#"[{"selector": {"matchLabels": {"tier": "lab"}}}, {"windows": "cluster"}]"#), Some(1));
        assert_eq!(wave(r#"[{"take": 1}, {"windows": "cluster"}]"#), Some(1));
        assert_eq!(wave(r#"[{"name": "all"}, {"windows": "cluster"}]"#), None);
    }

    #[test]
    fn warns_about_surprising_policies() {
        assert_eq!(
            warnings(r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}]}"#),
            ["spec.waves these clusters match no wave and are updated last, 25% at a time: b, c"]
        );
        assert_eq!(
            warnings(r#"{"waves": [{"name": "all"}, {"name": "rest"}], "failureBudget": "10%"}"#),
            [
                "spec.failureBudget failureBudget 10% rounds down to 0 clusters in wave \"all\", so a single \
                     failure there exceeds the budget",
                "spec.waves.1 wave \"rest\" is empty: earlier waves take all of the bundle's clusters; narrow them, or \
                 remove this wave",
            ]
        );
        assert_eq!(
            warnings(r#"{"waves": [{"windows": "cluster"}]}"#),
            ["spec.waves.0.windows the maintenance windows of wave 1 are shorter than the deadline, so an \
                     update that starts in a window may finish outside it"]
        );
    }
}
