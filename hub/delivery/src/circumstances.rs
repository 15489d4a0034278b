//! A plan's input about the clusters and the time. Other parts of the hub own it.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_releases::facts::{Cluster, Clusters, Column, Secs, Union};
use proto_model::ansible::Backend;
use proto_model::suspend::CLUSTER;

/// Plan again when any of it changes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Circumstances {
    /// Fleet time, which stops while the hub cannot judge anything.
    pub now_secs: Secs,
    /// Whether `now_secs` is rounded down.
    pub is_within_second: bool,
    /// `None` while the replicas' clocks disagree, which closes all windows.
    pub unix_millis: Option<u64>,
    pub guard_window: GuardWindow,
    /// The hub's own guard, which limits the deletions of the whole fleet.
    pub guard: Guard,
    /// The hub has been restored, and nobody has run `hub resume`.
    pub awaits_resume: bool,
    /// Declared and joined, and neither observing nor leaving.
    pub managed: Clusters,
    /// Their spokes run with `--observe`.
    pub observing: Clusters,
    /// Has a stream and, after a restore, has reported what it runs. Only these get entries.
    pub connected: Clusters,
    /// Connected, or disconnected so briefly that its wave still waits for it.
    pub online: Clusters,
    /// `drover cluster remove` takes all bundles from these.
    pub leaving: Clusters,
    /// Those of `leaving` whose objects stay.
    pub orphaning: Clusters,
    /// By the full name of a bundle, or [`CLUSTER`].
    pub suspended: BTreeMap<String, Clusters>,
    /// The clusters of each active freeze, and the bundles that it exempts.
    pub freezes: Vec<(Clusters, BTreeSet<String>)>,
    /// The clusters whose own maintenance window is open.
    pub in_window: Clusters,
    /// The clusters with a host spoke.
    pub hosts: Clusters,
    /// The newest apply rules of each spoke. One that is not listed can run anything.
    pub apply_rules: Column<u32>,
    /// The generation that each spoke has been told last. A missing one is 0.
    pub generations: imbl::OrdMap<Cluster, u64>,
    /// The policies in the `may.rollouts` of each source that has the field.
    pub permitted_policies: BTreeMap<String, Vec<RolloutPolicySpec>>,
}

/// The time in which the deletion guard adds up deletions, in hours since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GuardWindow {
    /// The last hour that no longer counts.
    pub after: u64,
    /// The date of a deletion that happens now.
    pub current: u64,
}

impl Circumstances {
    #[must_use]
    pub fn suspended(&self, bundle: &str) -> Clusters {
        [bundle, CLUSTER].into_iter().filter_map(|scope| self.suspended.get(scope)).union()
    }

    #[must_use]
    pub fn frozen(&self, bundle: &str) -> Clusters {
        self.freezes.iter().filter(|(_, exempt)| !exempt.contains(bundle)).map(|(clusters, _)| clusters).union()
    }

    /// Those of the clusters whose spoke is of another kind, or too old.
    #[must_use]
    pub fn unable(&self, backend: Backend, apply_rules: u32, among: &Clusters) -> Clusters {
        let other_kind = if backend == Backend::Ansible { among - &self.hosts } else { among & &self.hosts };
        other_kind | (self.apply_rules.select(|supported| *supported < apply_rules) & among)
    }

    /// The generation of the cluster's next delta.
    #[must_use]
    pub fn next_generation(&self, cluster: Cluster) -> u64 {
        self.generations.get(&cluster).copied().unwrap_or(0) + 1
    }

    #[must_use]
    pub fn permits(&self, source: &str, policy: &RolloutPolicySpec) -> bool {
        let is_like = |permitted: &RolloutPolicySpec| policy.has_same_approvals(permitted);
        self.permitted_policies.get(source).is_none_or(|all| all.iter().any(is_like))
    }
}
