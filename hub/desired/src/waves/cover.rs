//! Adds a canary for each *kind* of cluster that a wave lacks: a value of a label, its absence, or a changed override.
//!
//! A kind's canary is its cluster that was declared first, so a new cluster replaces
//! none. With `{take: 1, cover: [hardware, cloud]}`:
//!
//! | Cluster, in order | Labels | In the wave |
//! |---|---|---|
//! | `a` | `hardware=x86, cloud=aws` | by `take` |
//! | `b` | `hardware=x86, cloud=aws` | no |
//! | `c` | `hardware=arm, cloud=gcp` | for both values |
//! | `d` | `hardware=arm, cloud=aws` | no |

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use roaring::{MultiOps as _, RoaringBitmap};

use super::{Candidate, GroupMembers, WaveGroup, by_wave, wave_label};
use crate::limits::COVER_CLUSTERS_MAX;
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::source::selector::{Index, Selector};

type Labels = BTreeMap<String, String>;

/// The clusters of `available` that complete `taken`.
pub(super) fn covering(
    labels: &Index,
    keys: &[String],
    overrides: &[Selector],
    available: &RoaringBitmap,
    taken: &RoaringBitmap,
) -> RoaringBitmap {
    let mut kinds = Vec::from_iter(overrides.iter().map(|selector| labels.select(selector) & available));
    for key in keys {
        let values = || labels.values_of(key).map(|(_, members)| members);
        kinds.extend(values().map(|members| members & available));
        kinds.push(available - values().union());
    }
    kinds.retain(|members| members.is_disjoint(taken));

    let mut added = RoaringBitmap::new();
    while added.len() < COVER_CLUSTERS_MAX as u64
        && let Some(next) = kinds.iter().filter_map(RoaringBitmap::min).min()
    {
        kinds.retain(|members| !members.contains(next));
        added.insert(next);
    }
    added
}

/// The names of a cluster's kinds, such as `hardware=arm`.
#[must_use]
pub fn kinds_of(labels: &Labels, keys: &[String], overrides: &[Selector]) -> Vec<String> {
    let by_label =
        |key: &String| labels.get(key).map_or_else(|| format!("no {key} label"), |value| format!("{key}={value}"));
    let matching = overrides.iter().filter(|selector| selector.matches(labels));
    keys.iter().map(by_label).chain(matching.map(|selector| format!("the changed override for {selector}"))).collect()
}

/// A sentence for each wave with `cover`, which names the canary of each kind. `cluster` gives a cluster's name and labels,
/// or `None` to leave it out.
pub fn describe_choice<'a>(
    policy: &RolloutPolicySpec,
    groups: &GroupMembers,
    overrides: &[Selector],
    cluster: impl Fn(u32) -> Option<(&'a str, Labels)>,
) -> Vec<String> {
    let describe = |(wave, members): (u32, RoaringBitmap)| {
        let keys = policy.waves.get(wave as usize)?.cover.as_ref()?;
        let members: BTreeMap<&str, Labels> = members.iter().filter_map(&cluster).collect();
        let names_all = members.len() <= COVER_CLUSTERS_MAX + 1;
        let mut seen = BTreeSet::new();
        let mut named = Vec::new();
        for (name, labels) in &members {
            let kinds = kinds_of(labels, keys, overrides);
            let adds_kind = kinds.iter().any(|kind| !seen.contains(kind));
            if names_all || adds_kind && named.len() <= COVER_CLUSTERS_MAX {
                named.push(if kinds.is_empty() {
                    (*name).to_owned()
                } else {
                    format!("{name} ({})", kinds.join(", "))
                });
                seen.extend(kinds);
            }
        }
        let more = members.len() - named.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let wave = wave_label(policy, &WaveGroup { wave, group: String::new() });
        (!named.is_empty()).then(|| format!("{wave} takes {}{more}", named.join(", ")))
    };
    by_wave(groups).into_iter().filter_map(describe).collect()
}

/// The notes, by wave index, on labels that no cluster has and on kinds that get no canary.
#[must_use]
pub fn gaps(
    policy: &RolloutPolicySpec,
    groups: &GroupMembers,
    overrides: &[Selector],
    clusters: &[Candidate<'_>],
) -> Vec<(u32, String)> {
    let mut found = Vec::new();
    let mut reached = RoaringBitmap::new();
    for (index, members) in by_wave(groups) {
        reached |= &members;
        let Some(wave) = policy.waves.get(index as usize) else { continue };
        let Some(keys) = &wave.cover else { continue };
        for key in keys.iter().filter(|key| clusters.iter().all(|cluster| !cluster.labels.contains_key(*key))) {
            found.push((
                index,
                format!("cover lists the label {key}, which none of the clusters has; check its spelling"),
            ));
        }
        if policy.failure_budget.of(members.len()) > 0 {
            let message = "failureBudget tolerates the failure of a kind's only canary; use a percentage that rounds down to 0 in this wave";
            found.push((index, message.to_owned()));
        }
        let kinds = |cluster: &Candidate<'_>| kinds_of(cluster.labels, keys, overrides);
        let mut reported: BTreeSet<String> =
            clusters.iter().filter(|cluster| reached.contains(cluster.number)).flat_map(kinds).collect();
        let limit = format!("cover adds at most {COVER_CLUSTERS_MAX} clusters; cover labels with fewer values");
        for (is_selected, cause) in [(true, &*limit), (false, "its selector matches no such cluster")] {
            let candidates = clusters.iter().filter(|cluster| wave.selector.matches(cluster.labels) == is_selected);
            let lacking: Vec<String> =
                candidates.flat_map(kinds).filter(|kind| reported.insert(kind.clone())).collect();
            if !lacking.is_empty() {
                let name = wave_label(policy, &WaveGroup { wave: index, group: String::new() });
                let listed = super::lint::listed(&Vec::from_iter(lacking.iter().map(String::as_str)));
                found.push((index, format!("{name} has no canary for {listed}, because {cause}")));
            }
        }
    }
    found
}
