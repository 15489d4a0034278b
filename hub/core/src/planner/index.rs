//! The planner's incremental index of each bundle's clusters.
//!
//! One report changes one cluster of one bundle, and must not cost a scan of ten thousand others. `Fleet`'s maps share
//! unchanged nodes, so diffing two revisions costs only as much as the change.
//!
//! **Invariant:** a plan made with this index equals one made with an empty index. The simulation checks this whenever
//! nothing is left to plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::Goal;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::waves::{GroupMembers, WaveMembers, by_wave};
use proto_model::ansible::Backend;
use proto_model::variant::{Dependency, Until};
use proto_model::{Digest, Health};
use roaring::RoaringBitmap;

use super::cluster_index::{ClusterIndex, set_membership};
use super::succession::RevertFinder;
use super::wave_index::TakeChoice;
use crate::planner::guard::{Facts, QueuedTransfers, RemovalCache};
use crate::state::rollout::Rollout;
use crate::state::{Bundle, Column, Fleet, PairId};

#[derive(Debug, Default)]
pub struct PlannerIndex {
    pub(super) clusters: ClusterIndex,
    pub(super) queued_transfers: QueuedTransfers,
    bundles: BTreeMap<String, Arc<BundleIndex>>,
    /// The lost pairs at the last update. Their objects are known only from spokes.
    lost: imbl::OrdMap<hub_desired::goal::Pair, Option<Digest>>,
}

/// The clusters of one bundle, as sets of cluster numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct BundleIndex {
    goal: Column<PairId>,
    assigned: Column<PairId>,
    pub(super) targeted: RoaringBitmap,
    pub(super) deployed: RoaringBitmap,
    pub(super) off_goal: RoaringBitmap,
    /// The goal at the head, and the clusters for which it differs from the goal in force.
    latest: Column<PairId>,
    pub(super) outdated: RoaringBitmap,
    /// Those of them for which it undoes a change that they have yet to get.
    pub(super) taken_back: RoaringBitmap,
    /// Clusters whose goal is not rendered yet.
    pub(super) pending: RoaringBitmap,
    /// Those of them that await only the check of their late values.
    pub(super) unchecked: RoaringBitmap,
    /// Clusters that lack a value of their own.
    pub(super) withheld: RoaringBitmap,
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
    choice: TakeChoice,
    groups: Arc<GroupMembers>,
    waves: WaveMembers,
}

impl PlannerIndex {
    /// Applies changes to clusters and queued goals, and drops removed bundles.
    pub(super) fn update(&mut self, fleet: &Fleet, facts: &dyn Facts) {
        self.clusters.update(fleet);
        // The objects of a lost pair change through another report or a restored body.
        if std::mem::replace(&mut self.lost, fleet.lost().clone()) != self.lost || fleet.runs_lost_content() {
            self.bundles.clear();
            self.queued_transfers = QueuedTransfers::default();
        }
        self.queued_transfers.update(fleet, facts);
        if self.bundles.len() > fleet.bundles().len() {
            self.bundles.retain(|name, _| fleet.bundles().contains_key(name));
        }
    }

    /// Updates and returns the index of one bundle.
    pub(super) fn members(&mut self, name: &str, bundle: &Bundle, cache: &mut RemovalCache<'_>) -> Arc<BundleIndex> {
        let known = self.bundles.entry(name.to_owned()).or_default();
        let members = Arc::make_mut(known);
        members.update(bundle, cache);
        if let Some(rollout) = &bundle.rollout {
            members.regroup(&self.clusters, bundle, rollout);
        }
        Arc::clone(known)
    }

    /// Whether a move to the bundle's goal may remove objects from it in some cluster.
    pub(super) fn may_remove(&mut self, name: &str, bundle: &Bundle, cache: &mut RemovalCache<'_>) -> bool {
        let members = self.members(name, bundle, cache);
        !members.with_removals.is_empty() || !members.unknown_removals.is_empty()
    }

    /// Clusters in which a bundle waits for a dependency. A dependency that Git does not target at the cluster does not
    /// count: a newer, still queued commit may have removed it, and the wait would never end.
    pub(super) fn blocked(&mut self, members: &BundleIndex, cache: &mut RemovalCache<'_>) -> RoaringBitmap {
        let fleet = cache.fleet();
        let mut blocked = RoaringBitmap::new();
        for (Dependency { bundle, until }, clusters) in &members.dependencies {
            let Some(other) = fleet.bundles().get(bundle) else { continue };
            let other_index = self.members(bundle, other, cache);
            let met = match until {
                Until::Installed => other.reports.installed().0.clone(),
                Until::Healthy => &other.reports.installed().0 & &*other.reports.with_health(Health::Healthy),
                Until::Current => other.reports.settled(),
            };
            let latest = other.goals.latest_goal();
            let wanted = if latest.ptr_eq(other.goal()) {
                other_index.targeted.clone()
            } else {
                latest.keys().copied().collect()
            };
            blocked |= clusters & (wanted - (met & &other_index.deployed));
        }
        blocked
    }

    /// Whether a dependency with `until: current` could hold a cluster, as of the bundle's last plan.
    pub(crate) fn awaits_current_dependency(&self, name: &str) -> bool {
        self.bundles
            .get(name)
            .is_some_and(|members| !members.off_goal.is_empty() && members.current_dependencies().next().is_some())
    }

    /// False if the bundle has changed since its last plan. Unlike [`Bundle::is_at_goal`], it visits no cluster.
    pub(crate) fn is_at_goal(&self, name: &str, bundle: &Bundle) -> bool {
        self.bundles.get(name).is_some_and(|members| {
            members.off_goal.is_empty()
                && members.goal.ptr_eq(bundle.goal())
                && members.assigned.ptr_eq(bundle.assigned())
        })
    }

    /// Whether the bundle's goal has any dependencies; `None` if the goal is not fully indexed.
    pub(crate) fn has_dependencies(&self, name: &str, bundle: &Bundle) -> Option<bool> {
        let members = self.bundles.get(name).filter(|members| members.goal.ptr_eq(bundle.goal()))?;
        members.unknown_dependencies.is_empty().then_some(!members.dependencies.is_empty())
    }
}

impl BundleIndex {
    fn update(&mut self, bundle: &Bundle, cache: &mut RemovalCache<'_>) {
        let mut changed = std::mem::take(&mut self.unknown_removals) | std::mem::take(&mut self.unknown_dependencies);
        changed.extend(self.goal.changed_keys(bundle.goal()));
        changed.extend(self.assigned.changed_keys(bundle.assigned()));
        (self.goal, self.assigned) = (bundle.goal().clone(), bundle.assigned().clone());
        self.index_head(bundle, cache, &changed);
        for (_, clusters) in &mut self.dependencies {
            *clusters -= &changed;
        }
        self.required_rules.values_mut().chain(self.backends.values_mut()).for_each(|clusters| *clusters -= &changed);
        self.index_goals(cache.fleet(), cache.facts(), bundle, &changed);
        for cluster in changed {
            let removes =
                if self.off_goal.contains(cluster) { cache.removes_objects(bundle, cluster) } else { Some(false) };
            set_membership(&mut self.with_removals, cluster, removes == Some(true));
            set_membership(&mut self.unknown_removals, cluster, removes.is_none());
        }
    }

    fn index_head(&mut self, bundle: &Bundle, cache: &RemovalCache<'_>, changed: &RoaringBitmap) {
        let latest = bundle.goals.latest_goal();
        let before = std::mem::replace(&mut self.latest, latest.clone());
        if latest.ptr_eq(bundle.goal()) {
            self.outdated.clear();
            self.taken_back.clear();
            return;
        }
        let mut finder = RevertFinder::default();
        for cluster in before.changed_set(latest) | changed {
            let is_outdated = latest.get(&cluster) != bundle.goal().get(&cluster);
            set_membership(&mut self.outdated, cluster, is_outdated);
            let is_taken_back =
                is_outdated && finder.is_taken_back(cache.fleet(), cache.facts(), bundle, bundle.goal(), cluster);
            set_membership(&mut self.taken_back, cluster, is_taken_back);
        }
    }

    /// An index of some clusters, without removals and wave groups.
    pub(super) fn of(fleet: &Fleet, facts: &dyn Facts, bundle: &Bundle, clusters: &RoaringBitmap) -> Self {
        let mut index = Self::default();
        index.index_goals(fleet, facts, bundle, clusters);
        index
    }

    fn index_goals(&mut self, fleet: &Fleet, facts: &dyn Facts, bundle: &Bundle, clusters: &RoaringBitmap) {
        let mut by_variant: BTreeMap<Digest, RoaringBitmap> = BTreeMap::new();
        for cluster in clusters {
            let goal = fleet.delivery().goal_in(bundle.goal(), cluster);
            set_membership(&mut self.targeted, cluster, goal != Goal::Remove);
            set_membership(&mut self.deployed, cluster, bundle.assigned().contains_key(&cluster));
            set_membership(&mut self.off_goal, cluster, !bundle.has_goal(cluster));
            set_membership(&mut self.pending, cluster, matches!(goal, Goal::Pending { .. } | Goal::Unchecked { .. }));
            set_membership(&mut self.unchecked, cluster, matches!(goal, Goal::Unchecked { .. }));
            set_membership(&mut self.withheld, cluster, matches!(goal, Goal::Withheld { .. }));
            if let Goal::Run(pair) = goal {
                by_variant.entry(pair.variant).or_default().insert(cluster);
            }
        }
        for (variant, clusters) in by_variant {
            let Some((dependencies, rules)) = facts.depends_on(&variant).zip(facts.required_rules(&variant)) else {
                self.unknown_dependencies |= clusters;
                continue;
            };
            dependencies.iter().for_each(|dependency| self.add_dependency(dependency, &clusters));
            *self.required_rules.entry(rules).or_default() |= &clusters;
            if let Some(backend) = facts.backend(&variant) {
                *self.backends.entry(backend).or_default() |= clusters;
            }
        }
        self.dependencies.retain(|(_, clusters)| !clusters.is_empty());
    }

    fn add_dependency(&mut self, on: &Dependency, clusters: &RoaringBitmap) {
        match self.dependencies.iter_mut().find(|(known, _)| known == on) {
            Some((_, known)) => *known |= clusters,
            None => self.dependencies.push((on.clone(), clusters.clone())),
        }
    }

    /// The dependencies with `until: current`, and the clusters in which each applies.
    pub(super) fn current_dependencies(&self) -> impl Iterator<Item = (&str, &RoaringBitmap)> {
        let current = self.dependencies.iter().filter(|(dependency, _)| dependency.until == Until::Current);
        current.map(|(dependency, clusters)| (dependency.bundle.as_str(), clusters))
    }

    fn regroup(&mut self, index: &ClusterIndex, bundle: &Bundle, rollout: &Rollout) {
        let (clusters, labels_version) = (&self.targeted | &self.deployed, index.labels_version);
        let choice = TakeChoice::new(bundle, &self.off_goal, &self.targeted);
        let cached = &self.grouping;
        let is_same = cached.labels_version == labels_version && cached.clusters == clusters && cached.choice == choice;
        if is_same && cached.policy.as_ref() == Some(&rollout.policy) {
            return;
        }
        let groups = Arc::new(index.waves.groups(&clusters, &rollout.policy, &choice));
        let policy = Some(rollout.policy.clone());
        self.grouping = Grouping { policy, labels_version, clusters, choice, waves: by_wave(&groups), groups };
    }

    /// Clusters whose spokes are too old for their goal, or for the apply rules that any assignment needs.
    pub(super) fn with_old_spoke(&self, index: &ClusterIndex, least_rules: u32) -> RoaringBitmap {
        let too_old = self.required_rules.iter().map(|(rules, clusters)| index.older_than(*rules) & clusters);
        too_old.fold((index.older_than(least_rules) & &self.targeted) - &self.pending, |all, clusters| all | clusters)
    }

    pub(super) fn with_wrong_backend(&self, index: &ClusterIndex) -> RoaringBitmap {
        let wrong = self.backends.iter().map(|(backend, clusters)| index.without_backend(*backend, clusters));
        wrong.fold(RoaringBitmap::new(), |all, clusters| all | clusters)
    }

    pub(super) fn groups(&self) -> &GroupMembers {
        &self.grouping.groups
    }

    pub(super) fn take_choice(&self) -> &TakeChoice {
        &self.grouping.choice
    }

    pub(super) fn waves(&self) -> &WaveMembers {
        &self.grouping.waves
    }
}
