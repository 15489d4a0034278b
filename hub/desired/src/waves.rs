//! Assigns each cluster to the first wave that it matches, and within that wave to the group for its label value.
//!
//! The planner and `drover lint` share these rules. With the waves `{take: 1}` and
//! `{selector: env=prod, groupBy: region}`:
//!
//! | Cluster | Labels | Group |
//! |---|---|---|
//! | `a`, whose name has the lowest digest | `env=prod, region=eu` | wave 0 |
//! | `b` | `env=prod, region=eu` | wave 1, `eu` |
//! | `c` | `env=prod, region=us` | wave 1, `us` |
//! | `d` | `env=test` | wave 2, which holds the clusters that match no wave |

pub mod cover;
mod lint;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Digest;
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
    let mut index = WaveIndex::default();
    clusters.iter().for_each(|cluster| index.insert(cluster.number, cluster.name, cluster.labels));
    let deferred = clusters.iter().filter(|cluster| cluster.is_deferred).map(|cluster| cluster.number).collect();
    index.groups(policy, index.labels.all(), &Preferences { deferred, ..Preferences::default() })
}

/// The inputs of one rollout by which `take` and `cover` choose.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Preferences {
    /// The clusters that get a new revision. A wave chooses among them, if it matches any.
    pub changing: RoaringBitmap,
    /// Other clusters stand in for these.
    pub deferred: RoaringBitmap,
    pub changed_overrides: Vec<Selector>,
    /// The clusters that each wave with `cover` has updated. They stay in it, so that a new or returning cluster cannot
    /// take the place of one that is failing.
    pub canaries: WaveMembers,
}

impl Preferences {
    /// The keys of all labels that [`WaveIndex::groups`] reads for a policy.
    #[must_use]
    pub fn label_keys<'a>(&'a self, policy: &'a RolloutPolicySpec) -> BTreeSet<&'a str> {
        let mut keys: BTreeSet<&str> = self.changed_overrides.iter().flat_map(Selector::keys).collect();
        for wave in &policy.waves {
            keys.extend(wave.selector.keys());
            keys.extend(wave.group_by.as_deref());
            keys.extend(wave.cover.iter().flatten().map(String::as_str));
        }
        keys
    }
}

/// The digest of a name, as two numbers that compare like it.
fn rank(name: &str) -> (u128, u128) {
    let digest = Digest::of(name.as_bytes()).0;
    let (halves, _) = digest.as_chunks();
    (u128::from_be_bytes(halves[0]), u128::from_be_bytes(halves[1]))
}

/// Clusters by label and in the order in which `take` chooses them, so that grouping visits few of them.
#[derive(Clone, Debug, Default)]
pub struct WaveIndex {
    labels: Index,
    /// By the digest of the name, so that canaries are not always the first names in the alphabet and a new cluster
    /// displaces at most one.
    order: BTreeMap<(u128, u128), u32>,
}

impl WaveIndex {
    pub fn insert<'a>(
        &mut self,
        number: u32,
        name: &str,
        labels: impl IntoIterator<Item = (impl AsRef<str>, &'a String)>,
    ) {
        self.labels.insert(number, labels);
        self.order.insert(rank(name), number);
    }

    /// Takes the same arguments as the cluster was inserted with.
    pub fn remove(&mut self, number: u32, name: &str, labels: &BTreeMap<String, String>) {
        self.labels.remove(number, labels);
        self.order.remove(&rank(name));
    }

    /// Puts each of `clusters` into the first wave that it matches.
    #[must_use]
    pub fn groups(
        &self,
        policy: &RolloutPolicySpec,
        clusters: &RoaringBitmap,
        preferences: &Preferences,
    ) -> GroupMembers {
        let Preferences { changing, deferred, changed_overrides, canaries } = preferences;
        let (mut groups, mut remaining) = (GroupMembers::new(), clusters & self.labels.all());
        for (index, wave) in (0..).zip(&policy.waves) {
            let mut matching = self.labels.select(&wave.selector) & &remaining;
            if let Some(take) = wave.take {
                if !matching.is_disjoint(changing) {
                    matching &= changing;
                }
                let count = at_least_one(take, matching.len());
                let updated = canaries.get(&index).map(|canaries| canaries & &matching).unwrap_or_default();
                let available = &matching - deferred;
                let preferred = self.first(&available, count);
                matching = self.first(&(matching & deferred), count - preferred.len()) | preferred;
                if let Some(keys) = &wave.cover {
                    matching |= self.covering(keys, changed_overrides, &available, &(&matching - deferred)) | updated;
                }
            }
            remaining -= &matching;
            let values = wave.group_by.iter().flat_map(|label| self.labels.values_of(label));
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

    fn first(&self, clusters: &RoaringBitmap, count: u64) -> RoaringBitmap {
        if clusters.len() <= count {
            return clusters.clone();
        }
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        self.order.values().filter(|number| clusters.contains(**number)).take(count).collect()
    }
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
