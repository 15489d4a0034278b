//! The planner's incremental index of each bundle's clusters.
//!
//! One report changes one cluster of one bundle, and must not cost a scan of ten thousand others. `Fleet`'s maps share
//! unchanged nodes, so diffing two revisions costs only as much as the change.
//!
//! **Invariant:** a plan made with this index equals one made with an empty index. The simulation checks this whenever
//! nothing is left to plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use proto_model::variant::{Dependency, Until};
use proto_model::{Digest, Health};
use roaring::RoaringBitmap;

use super::cluster_index::{Standing, put};
use super::rollout::{Places, Waves, by_wave};
use super::rollout_gate::place;
use crate::planner::guard::{Facts, Losses, Queued, differences};
use crate::source::catalog::spec::RolloutPolicySpec;
use crate::state::{Bundle, Fleet};

#[derive(Debug, Default)]
pub struct Survey {
    pub(super) standing: Standing,
    pub(super) queued: Queued,
    bundles: BTreeMap<String, Arc<Members>>,
    /// Whether the last update saw lost pairs, whose objects are known only from spokes.
    was_told: bool,
}

/// The clusters of one bundle, as sets of cluster numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    goal: OrdMap<u32, u32>,
    assigned: OrdMap<u32, u32>,
    pub(super) wanted: RoaringBitmap,
    pub(super) given: RoaringBitmap,
    pub(super) off: RoaringBitmap,
    /// Off-goal clusters whose move removes objects from the bundle, transfers included.
    pub(super) losing: RoaringBitmap,
    /// Off-goal clusters whose removals are unknown because a body is missing.
    pub(super) blind: RoaringBitmap,
    /// Clusters whose dependencies are unknown because a body is missing.
    unread: RoaringBitmap,
    /// The goal's dependencies, and the clusters in which each applies.
    depends: Vec<(Dependency, RoaringBitmap)>,
    /// Clusters by the apply rules that their goal needs.
    required_rules: BTreeMap<u32, RoaringBitmap>,
    placed: Placed,
}

/// Cached wave groups, with the inputs that they were computed from.
#[derive(Clone, Debug, Default)]
struct Placed {
    policy: Option<RolloutPolicySpec>,
    labels: u64,
    clusters: RoaringBitmap,
    aside: RoaringBitmap,
    places: Arc<Places>,
    waves: Waves,
}

impl Survey {
    /// Applies changes to clusters and queued goals, and drops removed bundles.
    pub(super) fn follow(&mut self, fleet: &Fleet, facts: &impl Facts) {
        self.standing.follow(fleet);
        // The objects of a lost pair can change at any time, through another report or a restored body, so cache
        // nothing.
        let has_lost_pairs = !fleet.lost.is_empty();
        if std::mem::replace(&mut self.was_told, has_lost_pairs) || has_lost_pairs {
            self.bundles.clear();
            self.queued = Queued::default();
        }
        self.queued.follow(fleet, facts);
        if self.bundles.len() > fleet.bundles.len() {
            self.bundles.retain(|name, _| fleet.bundles.contains_key(name));
        }
    }

    /// Updates and returns the index of one bundle.
    pub(super) fn members<F: Facts>(&mut self, name: &str, bundle: &Bundle, cache: &mut Losses<'_, F>) -> Arc<Members> {
        let fleet = cache.fleet();
        let known = self.bundles.entry(name.to_owned()).or_default();
        let members = Arc::make_mut(known);
        members.follow(bundle, cache);
        if let Some(rollout) = &bundle.rollout {
            members.place(fleet, &rollout.policy, self.standing.labels, &rollout.aside.0);
        }
        Arc::clone(known)
    }

    /// Clusters in which a bundle waits for a dependency. A dependency that Git does not target at the cluster does not
    /// count: a newer, still queued commit may have removed it, and the wait would never end.
    pub(super) fn blocked<F: Facts>(&mut self, members: &Members, cache: &mut Losses<'_, F>) -> RoaringBitmap {
        let fleet = cache.fleet();
        let mut blocked = RoaringBitmap::new();
        for (Dependency { bundle, until }, clusters) in &members.depends {
            let Some(other) = fleet.bundles.get(bundle) else { continue };
            let other_index = self.members(bundle, other, cache);
            let met = match until {
                Until::Installed => other.installed.0.clone(),
                Until::Healthy => &other.installed.0 & &*other.with_health(Health::Healthy),
                Until::Current => other.settled(),
            };
            let wanted = match &other.next {
                Some(next) => next.goal.keys().copied().collect(),
                None => other_index.wanted.clone(),
            };
            blocked |= clusters & (wanted - (met & &other_index.given));
        }
        blocked
    }

    /// Whether the bundle's goal has any dependencies; `None` if the goal is not fully indexed.
    pub(crate) fn depends(&self, name: &str, bundle: &Bundle) -> Option<bool> {
        let members = self.bundles.get(name).filter(|members| members.goal.ptr_eq(&bundle.goal))?;
        members.unread.is_empty().then_some(!members.depends.is_empty())
    }
}

impl Members {
    fn follow<F: Facts>(&mut self, bundle: &Bundle, cache: &mut Losses<'_, F>) {
        let mut changed = std::mem::take(&mut self.blind) | std::mem::take(&mut self.unread);
        changed.extend(differences(&self.goal, &bundle.goal));
        changed.extend(differences(&self.assigned, &bundle.assigned));
        (self.goal, self.assigned) = (bundle.goal.clone(), bundle.assigned.clone());
        for (_, clusters) in &mut self.depends {
            *clusters -= &changed;
        }
        self.required_rules.values_mut().for_each(|clusters| *clusters -= &changed);
        let mut known: BTreeMap<Digest, Option<(Vec<Dependency>, u32)>> = BTreeMap::new();
        for cluster in changed {
            self.look_at(cluster, bundle, cache);
            let goal = cache.fleet().goal(bundle, cluster).map(|pair| pair.variant);
            let Some(goal) = goal else { continue };
            match known
                .entry(goal)
                .or_insert_with(|| cache.facts().depends_on(&goal).zip(cache.facts().required_rules(&goal)))
            {
                Some((all, rules)) => {
                    all.iter().for_each(|one| self.depend(one, cluster));
                    self.required_rules.entry(*rules).or_default().insert(cluster);
                }
                None => put(&mut self.unread, cluster, true),
            }
        }
        self.depends.retain(|(_, clusters)| !clusters.is_empty());
    }

    fn look_at<F: Facts>(&mut self, cluster: u32, bundle: &Bundle, cache: &mut Losses<'_, F>) {
        put(&mut self.wanted, cluster, bundle.goal.contains_key(&cluster));
        put(&mut self.given, cluster, bundle.assigned.contains_key(&cluster));
        let is_off = !bundle.has_goal(cluster);
        let removes = if is_off { cache.takes_away(bundle, cluster) } else { Some(false) };
        put(&mut self.off, cluster, is_off);
        put(&mut self.losing, cluster, removes == Some(true));
        put(&mut self.blind, cluster, removes.is_none());
    }

    fn depend(&mut self, on: &Dependency, cluster: u32) {
        match self.depends.iter_mut().find(|(known, _)| known == on) {
            Some((_, clusters)) => put(clusters, cluster, true),
            None => self.depends.push((on.clone(), [cluster].into_iter().collect())),
        }
    }

    fn place(&mut self, fleet: &Fleet, policy: &RolloutPolicySpec, labels: u64, deferred: &RoaringBitmap) {
        let clusters = &self.wanted | &self.given;
        // Deferred clusters affect the grouping only in waves with `take`.
        let has_take = policy.waves.iter().any(|wave| wave.take.is_some());
        let deferred = if has_take { deferred.clone() } else { RoaringBitmap::new() };
        let cached = &self.placed;
        let is_same = cached.labels == labels && cached.clusters == clusters && cached.aside == deferred;
        if is_same && cached.policy.as_ref() == Some(policy) {
            return;
        }
        let groups = Arc::new(place(fleet, &clusters, policy, &deferred));
        self.placed = Placed {
            policy: Some(policy.clone()),
            labels,
            clusters,
            aside: deferred,
            waves: by_wave(&groups),
            places: groups,
        };
    }

    /// Clusters whose spokes are too old for their goal.
    pub(super) fn unsupported(&self, cluster_index: &Standing) -> RoaringBitmap {
        let too_old = self.required_rules.iter().map(|(rules, clusters)| cluster_index.older_than(*rules) & clusters);
        too_old.fold(RoaringBitmap::new(), |all, clusters| all | clusters)
    }

    pub(super) fn places(&self) -> &Places {
        &self.placed.places
    }

    pub(super) fn waves(&self) -> &Waves {
        &self.placed.waves
    }
}
