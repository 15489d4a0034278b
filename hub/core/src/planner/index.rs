//! What the planner has worked out of each bundle's clusters, brought up to date by what changed since.
//!
//! One report changes one cluster of one bundle, and a plan must not ask ten thousand others again. Fleet's maps share
//! what did not change, so that comparing two of them costs what changed between them.
//!
//! **Invariant:** a plan made with what is kept here equals one made with nothing.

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

/// What is known of the clusters of all bundles that were planned.
#[derive(Debug, Default)]
pub struct Survey {
    pub(super) standing: Standing,
    pub(super) queued: Queued,
    bundles: BTreeMap<String, Arc<Members>>,
    /// Whether what some pair gives a cluster was known from what spokes told alone.
    was_told: bool,
}

/// The clusters of one bundle, as sets of their numbers.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    goal: OrdMap<u32, u32>,
    assigned: OrdMap<u32, u32>,
    /// Those that should have it.
    pub(super) wanted: RoaringBitmap,
    /// Those that are assigned it.
    pub(super) given: RoaringBitmap,
    /// Those that are not assigned their goal.
    pub(super) off: RoaringBitmap,
    /// Those of them that would lose something by taking it, whoever else has that.
    pub(super) losing: RoaringBitmap,
    /// Those of them of which that can't be told, since a body is missing.
    pub(super) blind: RoaringBitmap,
    /// Those of which nobody knows what their goal depends on, since a body is missing.
    unread: RoaringBitmap,
    /// The bundles that the goal depends on, and in which clusters.
    depends: Vec<(Dependency, RoaringBitmap)>,
    /// Clusters by the apply rules that their goal needs.
    required_rules: BTreeMap<u32, RoaringBitmap>,
    placed: Placed,
}

/// The places of clusters, and what they were made of.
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
    /// Takes in what changed of the clusters themselves and of goals that wait, and forgets bundles that are gone.
    pub(super) fn follow(&mut self, fleet: &Fleet, facts: &impl Facts) {
        self.standing.follow(fleet);
        // That may be told anew at any time, or its body be found.
        let is_told = !fleet.lost.is_empty();
        if std::mem::replace(&mut self.was_told, is_told) || is_told {
            self.bundles.clear();
            self.queued = Queued::default();
        }
        self.queued.follow(fleet, facts);
        if self.bundles.len() > fleet.bundles.len() {
            self.bundles.retain(|name, _| fleet.bundles.contains_key(name));
        }
    }

    /// The clusters of a bundle as they are now.
    pub(super) fn members<F: Facts>(&mut self, name: &str, bundle: &Bundle, lost: &mut Losses<'_, F>) -> Arc<Members> {
        let fleet = lost.fleet();
        let known = self.bundles.entry(name.to_owned()).or_default();
        let members = Arc::make_mut(known);
        members.follow(bundle, lost);
        if let Some(rollout) = &bundle.rollout {
            members.place(fleet, &rollout.policy, self.standing.labels, &rollout.aside.0);
        }
        Arc::clone(known)
    }

    /// Clusters in which a bundle waits for another one that its goal depends on. One that nobody wants there is not waited
    /// for without end: a newer commit may have taken it away, and wait itself.
    pub(super) fn blocked<F: Facts>(&mut self, members: &Members, lost: &mut Losses<'_, F>) -> RoaringBitmap {
        let fleet = lost.fleet();
        let mut blocked = RoaringBitmap::new();
        for (Dependency { bundle, until }, clusters) in &members.depends {
            let Some(other) = fleet.bundles.get(bundle) else { continue };
            let there = self.members(bundle, other, lost);
            let met = match until {
                Until::Installed => other.installed.0.clone(),
                Until::Healthy => &other.installed.0 & &*other.with_health(Health::Healthy),
                Until::Current => other.settled(),
            };
            let wanted = match &other.next {
                Some(next) => next.goal.keys().copied().collect(),
                None => there.wanted.clone(),
            };
            blocked |= clusters & (wanted - (met & &there.given));
        }
        blocked
    }

    /// Whether the goal of a bundle depends on others anywhere; `None`: that was not looked at.
    pub(crate) fn depends(&self, name: &str, bundle: &Bundle) -> Option<bool> {
        let members = self.bundles.get(name).filter(|members| members.goal.ptr_eq(&bundle.goal))?;
        members.unread.is_empty().then_some(!members.depends.is_empty())
    }
}

impl Members {
    fn follow<F: Facts>(&mut self, bundle: &Bundle, lost: &mut Losses<'_, F>) {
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
            self.look_at(cluster, bundle, lost);
            let goal = lost.fleet().goal(bundle, cluster).map(|pair| pair.variant);
            let Some(goal) = goal else { continue };
            match known
                .entry(goal)
                .or_insert_with(|| lost.facts().depends_on(&goal).zip(lost.facts().required_rules(&goal)))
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

    fn look_at<F: Facts>(&mut self, cluster: u32, bundle: &Bundle, lost: &mut Losses<'_, F>) {
        put(&mut self.wanted, cluster, bundle.goal.contains_key(&cluster));
        put(&mut self.given, cluster, bundle.assigned.contains_key(&cluster));
        let is_off = !bundle.has_goal(cluster);
        let loses = if is_off { lost.takes_away(bundle, cluster) } else { Some(false) };
        put(&mut self.off, cluster, is_off);
        put(&mut self.losing, cluster, loses == Some(true));
        put(&mut self.blind, cluster, loses.is_none());
    }

    fn depend(&mut self, on: &Dependency, cluster: u32) {
        match self.depends.iter_mut().find(|(known, _)| known == on) {
            Some((_, clusters)) => put(clusters, cluster, true),
            None => self.depends.push((on.clone(), [cluster].into_iter().collect())),
        }
    }

    fn place(&mut self, fleet: &Fleet, policy: &RolloutPolicySpec, labels: u64, aside: &RoaringBitmap) {
        let clusters = &self.wanted | &self.given;
        // It matters where a wave takes only some.
        let takes_some = policy.waves.iter().any(|wave| wave.take.is_some());
        let aside = if takes_some { aside.clone() } else { RoaringBitmap::new() };
        let placed = &self.placed;
        let is_same = placed.labels == labels && placed.clusters == clusters && placed.aside == aside;
        if is_same && placed.policy.as_ref() == Some(policy) {
            return;
        }
        let places = Arc::new(place(fleet, &clusters, policy, &aside));
        self.placed = Placed { policy: Some(policy.clone()), labels, clusters, aside, waves: by_wave(&places), places };
    }

    /// Clusters whose spokes are too old for their goal.
    pub(super) fn unsupported(&self, standing: &Standing) -> RoaringBitmap {
        let too_old = self.required_rules.iter().map(|(rules, clusters)| standing.older_than(*rules) & clusters);
        too_old.fold(RoaringBitmap::new(), |all, clusters| all | clusters)
    }

    /// The clusters of each place of its rollout.
    pub(super) fn places(&self) -> &Places {
        &self.placed.places
    }

    /// The same by waves.
    pub(super) fn waves(&self) -> &Waves {
        &self.placed.waves
    }
}
