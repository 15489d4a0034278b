//! The planner's incremental index of each bundle's clusters.
//!
//! One report changes one cluster of one bundle, and must not cost a scan of ten thousand others. `Fleet`'s maps share
//! unchanged nodes, so diffing two revisions costs only as much as the change.
//!
//! **Invariant:** a plan made with this index equals one made with an empty index. The simulation checks this whenever
//! nothing is left to plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::ansible::Backend;
use proto_model::variant::{Dependency, Until};
use proto_model::{Digest, Health};
use roaring::RoaringBitmap;

use super::cluster_index::{ClusterIndex, set_membership};
use super::rollout::{GroupMembers, WaveMembers, by_wave};
use super::rollout_gate::group_clusters;
use crate::planner::guard::{Facts, QueuedTransfers, RemovalCache};
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::state::{Bundle, Column, Fleet, pending, withheld};

#[derive(Debug, Default)]
pub struct PlannerIndex {
    pub(super) clusters: ClusterIndex,
    pub(super) queued_transfers: QueuedTransfers,
    bundles: BTreeMap<String, Arc<BundleIndex>>,
    /// Whether the last update saw lost pairs, whose objects are known only from spokes.
    had_lost_pairs: bool,
}

/// The clusters of one bundle, as sets of cluster numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct BundleIndex {
    goal: Column<u32>,
    assigned: Column<u32>,
    pub(super) targeted: RoaringBitmap,
    pub(super) deployed: RoaringBitmap,
    pub(super) off_goal: RoaringBitmap,
    /// Clusters whose goal is not rendered yet.
    pub(super) pending: RoaringBitmap,
    /// Off-goal clusters whose move removes objects from the bundle, transfers included.
    pub(super) with_removals: RoaringBitmap,
    /// Off-goal clusters whose removals are unknown because a body is missing.
    pub(super) unknown_removals: RoaringBitmap,
    /// Clusters whose dependencies are unknown because a body is missing.
    unknown_dependencies: RoaringBitmap,
    /// The goal's dependencies, and the clusters in which each applies.
    dependencies: Vec<(Dependency, RoaringBitmap)>,
    /// Clusters by the apply rules that their goal needs.
    required_rules: BTreeMap<u32, RoaringBitmap>,
    /// Clusters by the backend that their goal needs.
    backends: BTreeMap<Backend, RoaringBitmap>,
    grouping: Grouping,
}

/// Cached wave groups, with the inputs that they were computed from.
#[derive(Clone, Debug, Default)]
struct Grouping {
    policy: Option<RolloutPolicySpec>,
    labels_version: u64,
    clusters: RoaringBitmap,
    deferred: RoaringBitmap,
    groups: Arc<GroupMembers>,
    waves: WaveMembers,
}

impl PlannerIndex {
    /// Applies changes to clusters and queued goals, and drops removed bundles.
    pub(super) fn update(&mut self, fleet: &Fleet, facts: &impl Facts) {
        self.clusters.update(fleet);
        // The objects of a lost pair can change at any time, through another report or a restored body, so cache
        // nothing.
        let has_lost_pairs = !fleet.lost.is_empty();
        if std::mem::replace(&mut self.had_lost_pairs, has_lost_pairs) || has_lost_pairs {
            self.bundles.clear();
            self.queued_transfers = QueuedTransfers::default();
        }
        self.queued_transfers.update(fleet, facts);
        if self.bundles.len() > fleet.bundles.len() {
            self.bundles.retain(|name, _| fleet.bundles.contains_key(name));
        }
    }

    /// Updates and returns the index of one bundle.
    pub(super) fn members<F: Facts>(
        &mut self,
        name: &str,
        bundle: &Bundle,
        cache: &mut RemovalCache<'_, F>,
    ) -> Arc<BundleIndex> {
        let fleet = cache.fleet();
        let known = self.bundles.entry(name.to_owned()).or_default();
        let members = Arc::make_mut(known);
        members.update(bundle, cache);
        if let Some(rollout) = &bundle.rollout {
            members.regroup(fleet, &rollout.policy, self.clusters.labels_version, &rollout.deferred.0);
        }
        Arc::clone(known)
    }

    /// Clusters in which a bundle waits for a dependency. A dependency that Git does not target at the cluster does not
    /// count: a newer, still queued commit may have removed it, and the wait would never end.
    pub(super) fn blocked<F: Facts>(
        &mut self,
        members: &BundleIndex,
        cache: &mut RemovalCache<'_, F>,
    ) -> RoaringBitmap {
        let fleet = cache.fleet();
        let mut blocked = RoaringBitmap::new();
        for (Dependency { bundle, until }, clusters) in &members.dependencies {
            let Some(other) = fleet.bundles.get(bundle) else { continue };
            let other_index = self.members(bundle, other, cache);
            let met = match until {
                Until::Installed => other.installed.0.clone(),
                Until::Healthy => &other.installed.0 & &*other.with_health(Health::Healthy),
                Until::Current => other.settled(),
            };
            let wanted = match &other.queued {
                Some(next) => next.goal.keys().copied().collect(),
                None => other_index.targeted.clone(),
            };
            blocked |= clusters & (wanted - (met & &other_index.deployed));
        }
        blocked
    }

    /// Whether the bundle's goal has any dependencies; `None` if the goal is not fully indexed.
    pub(crate) fn has_dependencies(&self, name: &str, bundle: &Bundle) -> Option<bool> {
        let members = self.bundles.get(name).filter(|members| members.goal.ptr_eq(&bundle.goal))?;
        members.unknown_dependencies.is_empty().then_some(!members.dependencies.is_empty())
    }
}

impl BundleIndex {
    fn update<F: Facts>(&mut self, bundle: &Bundle, cache: &mut RemovalCache<'_, F>) {
        let mut changed = std::mem::take(&mut self.unknown_removals) | std::mem::take(&mut self.unknown_dependencies);
        changed.extend(self.goal.changed_keys(&bundle.goal));
        changed.extend(self.assigned.changed_keys(&bundle.assigned));
        (self.goal, self.assigned) = (bundle.goal.clone(), bundle.assigned.clone());
        for (_, clusters) in &mut self.dependencies {
            *clusters -= &changed;
        }
        self.required_rules.values_mut().chain(self.backends.values_mut()).for_each(|clusters| *clusters -= &changed);
        let mut backends: BTreeMap<Digest, Option<Backend>> = BTreeMap::new();
        let mut known: BTreeMap<Digest, Option<(Vec<Dependency>, u32)>> = BTreeMap::new();
        for cluster in changed {
            self.index_cluster(cluster, bundle, cache);
            let goal = cache.fleet().goal(bundle, cluster).map(|pair| pair.variant);
            set_membership(&mut self.pending, cluster, goal == Some(pending::digest()));
            let Some(goal) = goal else { continue };
            // Known without its body, which this replica may lack.
            if goal == withheld::digest() || goal == pending::digest() {
                self.required_rules.entry(u32::MAX).or_default().insert(cluster);
                continue;
            }
            match known
                .entry(goal)
                .or_insert_with(|| cache.facts().depends_on(&goal).zip(cache.facts().required_rules(&goal)))
            {
                Some((all, rules)) => {
                    all.iter().for_each(|one| self.add_dependency(one, cluster));
                    self.required_rules.entry(*rules).or_default().insert(cluster);
                    if let Some(backend) = backends.entry(goal).or_insert_with(|| cache.facts().backend(&goal)) {
                        self.backends.entry(*backend).or_default().insert(cluster);
                    }
                }
                None => set_membership(&mut self.unknown_dependencies, cluster, true),
            }
        }
        self.dependencies.retain(|(_, clusters)| !clusters.is_empty());
    }

    fn index_cluster<F: Facts>(&mut self, cluster: u32, bundle: &Bundle, cache: &mut RemovalCache<'_, F>) {
        set_membership(&mut self.targeted, cluster, bundle.goal.contains_key(&cluster));
        set_membership(&mut self.deployed, cluster, bundle.assigned.contains_key(&cluster));
        let is_off = !bundle.has_goal(cluster);
        let removes = if is_off { cache.removes_objects(bundle, cluster) } else { Some(false) };
        set_membership(&mut self.off_goal, cluster, is_off);
        set_membership(&mut self.with_removals, cluster, removes == Some(true));
        set_membership(&mut self.unknown_removals, cluster, removes.is_none());
    }

    fn add_dependency(&mut self, on: &Dependency, cluster: u32) {
        match self.dependencies.iter_mut().find(|(known, _)| known == on) {
            Some((_, clusters)) => set_membership(clusters, cluster, true),
            None => self.dependencies.push((on.clone(), [cluster].into_iter().collect())),
        }
    }

    fn regroup(&mut self, fleet: &Fleet, policy: &RolloutPolicySpec, labels: u64, deferred: &RoaringBitmap) {
        let clusters = &self.targeted | &self.deployed;
        // Deferred clusters affect the grouping only in waves with `take`.
        let has_take = policy.waves.iter().any(|wave| wave.take.is_some());
        let deferred = if has_take { deferred.clone() } else { RoaringBitmap::new() };
        let cached = &self.grouping;
        let is_same = cached.labels_version == labels && cached.clusters == clusters && cached.deferred == deferred;
        if is_same && cached.policy.as_ref() == Some(policy) {
            return;
        }
        let groups = Arc::new(group_clusters(fleet, &clusters, policy, &deferred));
        let (policy, waves) = (Some(policy.clone()), by_wave(&groups));
        self.grouping = Grouping { policy, labels_version: labels, clusters, deferred, waves, groups };
    }

    /// Clusters whose spokes are too old for their goal, or of the wrong kind.
    pub(super) fn unsupported(&self, cluster_index: &ClusterIndex) -> RoaringBitmap {
        let too_old = self.required_rules.iter().map(|(rules, clusters)| cluster_index.older_than(*rules) & clusters);
        let wrong = self.backends.iter().map(|(backend, clusters)| cluster_index.without_backend(*backend, clusters));
        too_old.chain(wrong).fold(RoaringBitmap::new(), |all, clusters| all | clusters)
    }

    pub(super) fn groups(&self) -> &GroupMembers {
        &self.grouping.groups
    }

    pub(super) fn waves(&self) -> &WaveMembers {
        &self.grouping.waves
    }
}
