//! What is worth knowing of a policy before anything moves by it: notes, which hold nothing.

use roaring::RoaringBitmap;

use super::{Candidate, places};
use crate::source::catalog::Amount;
use crate::source::catalog::spec::{RolloutPolicySpec, Window, Windows};
use crate::state::rollout::{Place, title};

/// Clusters that are named in one note; the rest are counted.
const NAMED_MAX: usize = 5;

/// Notes on a policy for the clusters of one bundle, each with the field that it is about. `maintenance` gives the windows of a
/// cluster.
#[must_use]
pub fn notes<'a>(
    policy: &RolloutPolicySpec,
    clusters: &[Candidate<'_>],
    maintenance: impl Fn(&str) -> &'a [Window],
) -> Vec<(String, String)> {
    let places = places(policy, clusters);
    let named = |members: &RoaringBitmap| {
        let names = clusters.iter().filter(|one| members.contains(one.number)).map(|one| one.name);
        let names: Vec<&str> = names.collect();
        let more = names.len().saturating_sub(NAMED_MAX);
        let shown = names.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
        if more > 0 { format!("{shown} and {more} more") } else { shown }
    };
    let mut found = Vec::new();
    let behind = u32::try_from(policy.waves.len()).unwrap_or(u32::MAX);
    if let Some((_, members)) = places.iter().find(|(place, _)| place.wave == behind) {
        let message = format!("matches no wave, and comes last, a quarter at a time: {}", named(members));
        found.push(("spec.waves".to_owned(), message));
    }
    if let Amount::Percent(percent @ 1..) = policy.failure_budget {
        let none = places.iter().filter(|(_, members)| policy.failure_budget.of(members.len()) == 0);
        let none: Vec<String> = none.map(|(place, _)| title(policy, place)).collect();
        if !none.is_empty() {
            let message = format!(
                "failureBudget: {percent}% is no cluster in {}, where one failure is too many",
                none.join("; ")
            );
            found.push(("spec.failureBudget".to_owned(), message));
        }
    }
    for (at, wave) in (0..).zip(&policy.waves) {
        let path = |field: &str| format!("spec.waves.{at}{field}");
        let name = title(policy, &Place { wave: at, group: String::new() });
        let members: RoaringBitmap =
            places.iter().filter(|(place, _)| place.wave == at).flat_map(|(_, members)| members).collect();
        if members.is_empty() {
            found.push((path(""), format!("{name} has no clusters: it matches none that no wave before it has taken")));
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
                "{name} has windows that are shorter than the deadline: what begins late in one is ended outside of it"
            );
            found.push((path(".windows"), message));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeMap;

    use super::*;

    fn of(policy: &str) -> Vec<String> {
        let policy: RolloutPolicySpec = serde_json::from_str(policy).unwrap();
        let labels = |tier: &str| BTreeMap::from([("tier".to_owned(), tier.to_owned())]);
        let labels = [labels("canary"), labels("edge"), labels("edge")];
        let clusters = labels.iter().zip(0_u32..).zip(["a", "b", "c"]);
        let clusters = clusters.map(|((labels, number), name)| Candidate { number, name, labels, is_aside: false });
        let short = [serde_json::from_str(r#"{"schedule": "0 2 * * *", "duration": "10m"}"#).unwrap()];
        let maintenance = |name: &str| if name == "b" { &short[..] } else { &[] };
        let found = notes(&policy, &clusters.collect::<Vec<_>>(), maintenance);
        found.into_iter().map(|(path, message)| format!("{path} {message}")).collect()
    }

    #[test]
    fn a_sound_policy_gives_no_notes() {
        assert_eq!(of(r#"{"waves": [{"take": 1}, {}], "failureBudget": 0}"#), [""; 0]);
        assert_eq!(of(r#"{"waves": [{"windows": "cluster"}], "deadline": "5m"}"#), [""; 0]);
    }

    #[test]
    fn what_will_surprise_somebody_is_said() {
        assert_eq!(
            of(r#"{"waves": [{"selector": {"matchLabels": {"tier": "canary"}}}]}"#),
            ["spec.waves matches no wave, and comes last, a quarter at a time: b, c"]
        );
        assert_eq!(
            of(r#"{"waves": [{"name": "all"}, {"name": "rest"}], "failureBudget": "10%"}"#),
            [
                "spec.failureBudget failureBudget: 10% is no cluster in all, where one failure is too many",
                "spec.waves.1 rest has no clusters: it matches none that no wave before it has taken",
            ]
        );
        assert_eq!(
            of(r#"{"waves": [{"windows": "cluster"}]}"#),
            [
                "spec.waves.0.windows wave 1 has windows that are shorter than the deadline: what begins late in one is ended \
              outside of it"
            ]
        );
    }
}
