//! Assigns each cluster to the first wave that it matches, and within that wave to the group for its label value.
//!
//! It foresees the choice of the release engine, for `drover lint` and for the order of renderings. With the waves
//! `{take: 1}` and `{selector: env=prod, groupBy: region}`:
//!
//! | Cluster | Labels | Group |
//! |---|---|---|
//! | `a`, which was declared first | `env=prod, region=eu` | wave 0 |
//! | `b` | `env=prod, region=eu` | wave 1, `eu` |
//! | `c` | `env=prod, region=us` | wave 1, `us` |
//! | `d` | `env=test` | wave 2, which holds the clusters that match no wave |

pub mod cover;
mod lint;

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

pub use lint::{lint_policy, missing_windows};

use crate::source::catalog::Amount;
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::source::selector::{Index, Selector};

/// One group of a wave. A wave without `groupBy` has a single, unnamed group. Groups roll out in the order of `Ord`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaveGroup {
    /// Index in the policy. The index after the last wave holds the clusters that match no wave.
    pub wave: u32,
    /// Value of the wave's `groupBy` label; empty for clusters without that label.
    pub group: String,
}

/// The attributes of a cluster that decide its wave.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub number: u32,
    pub name: &'a str,
    pub labels: &'a BTreeMap<String, String>,
    /// Whether it was offline during its wave, or was skipped. A wave with `take` prefers other clusters.
    pub is_deferred: bool,
}

/// The clusters of each non-empty group.
pub type GroupMembers = BTreeMap<WaveGroup, RoaringBitmap>;

/// The clusters of each non-empty wave, by wave index.
pub type WaveMembers = BTreeMap<u32, RoaringBitmap>;

#[must_use]
pub fn by_wave(groups: &GroupMembers) -> WaveMembers {
    let mut waves = WaveMembers::new();
    for (group, members) in groups {
        *waves.entry(group.wave).or_default() |= members;
    }
    waves
}

/// Puts every cluster into the first wave that it matches.
#[must_use]
pub fn assign_groups(policy: &RolloutPolicySpec, clusters: &[Candidate<'_>]) -> GroupMembers {
    assign_groups_after(policy, clusters, &[])
}

/// Like [`assign_groups`], for a commit that changes the overrides with these selectors.
#[must_use]
pub fn assign_groups_after(
    policy: &RolloutPolicySpec,
    clusters: &[Candidate<'_>],
    changed_overrides: &[Selector],
) -> GroupMembers {
    let labels: Index = clusters.iter().map(|cluster| (cluster.number, cluster.labels)).collect();
    let deferred = RoaringBitmap::from_iter(clusters.iter().filter(|one| one.is_deferred).map(|one| one.number));
    let (mut groups, mut remaining) = (GroupMembers::new(), labels.all().clone());
    for (index, wave) in (0..).zip(&policy.waves) {
        let mut matching = labels.select(&wave.selector) & &remaining;
        if let Some(take) = wave.take {
            let count = usize::try_from(at_least_one(take, matching.len())).unwrap_or(usize::MAX);
            let available = &matching - &deferred;
            matching = available.iter().chain(&matching & &deferred).take(count).collect();
            if let Some(keys) = &wave.cover {
                matching |= cover::covering(&labels, keys, changed_overrides, &available, &(&matching - &deferred));
            }
        }
        remaining -= &matching;
        let values = wave.group_by.iter().filter(|_| wave.take.is_none()).flat_map(|label| labels.values_of(label));
        for (value, members) in values.filter(|(value, _)| !value.is_empty()) {
            groups.insert(WaveGroup { wave: index, group: value.clone() }, members & &matching);
            matching -= members;
        }
        groups.insert(WaveGroup { wave: index, group: String::new() }, matching);
    }
    let unmatched = WaveGroup { wave: u32::try_from(policy.waves.len()).unwrap_or(u32::MAX), group: String::new() };
    groups.insert(unmatched, remaining);
    groups.retain(|_, members| !members.is_empty());
    groups
}

/// The name of a wave and its group, as history and status show it.
///
/// **Do not reword it.** It is stored in the replicated state, whose digest replicas compare.
#[must_use]
pub fn title(policy: &RolloutPolicySpec, group: &WaveGroup) -> String {
    let wave = policy.waves.get(group.wave as usize);
    let name = match wave.and_then(|wave| wave.name.as_ref()) {
        Some(name) => name.clone(),
        None if wave.is_none() => "the clusters that match no wave".into(),
        None => format!("wave {}", group.wave + 1),
    };
    if group.group.is_empty() { name } else { format!("{name}, {}", group.group) }
}

/// Names a group in a message: `wave "canary"`, or `wave 2` if the wave has no name.
#[must_use]
pub fn wave_label(policy: &RolloutPolicySpec, group: &WaveGroup) -> String {
    let is_named = policy.waves.get(group.wave as usize).is_some_and(|wave| wave.name.is_some());
    if is_named { format!("wave \"{}\"", title(policy, group)) } else { title(policy, group) }
}

/// Resolves a count or percentage to at least 1, because 0 would stall the rollout.
#[must_use]
pub fn at_least_one(amount: Amount, total: u64) -> u64 {
    amount.of(total).max(1)
}
