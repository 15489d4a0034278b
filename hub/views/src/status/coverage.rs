//! Tells an approver which canaries `cover` chose, and which kinds of cluster have not run the release yet.
//!
//! It visits every cluster, so it serves single requests and is no part of the status index.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hub_core::planner::wave_groups;
use hub_core::state::rollout::Rollout;
use hub_core::state::{Bundle, Fleet};
use hub_desired::source::selector::{Index, with_facts};
use hub_desired::waves::cover;
use proto_model::profile::{ARCH, DISTRIBUTION, FACT_PREFIX, KUBERNETES};
use roaring::RoaringBitmap;

use super::review::is_tested_upstream;
use super::words::count_clusters;

/// Further kinds are only counted.
const NAMED_MAX: usize = 5;
/// A label with more values names sites rather than kinds, unless `cover` lists it.
const LABEL_VALUES_MAX: usize = 8;

#[derive(Clone, Copy)]
pub struct Review<'a> {
    pub fleet: &'a Fleet,
    pub name: &'a str,
    pub bundle: &'a Bundle,
    /// The clusters that may be named and counted; `None` for all.
    pub scope: Option<&'a RoaringBitmap>,
}

/// In the order in which kinds are named.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    Cover,
    Fact,
    Label,
}

struct Kind {
    origin: Origin,
    name: String,
    clusters: RoaringBitmap,
}

impl<'a> Review<'a> {
    fn rollout(self) -> Option<&'a Rollout> {
        self.bundle.rollout.as_deref().filter(|rollout| rollout.is_in_progress() && !rollout.is_rollback)
    }

    fn is_in_scope(self, cluster: u32) -> bool {
        self.scope.is_none_or(|scope| scope.contains(cluster))
    }

    #[must_use]
    pub fn notes(self, offline: &RoaringBitmap) -> Vec<String> {
        self.untested(offline).into_iter().chain(self.canaries()).collect()
    }

    /// A sentence for each wave with `cover`.
    #[must_use]
    pub fn canaries(self) -> Vec<String> {
        let Some(rollout) = self.rollout().filter(|rollout| rollout.policy.has_cover()) else { return Vec::new() };
        let cluster = |number: u32| {
            let (name, known) = self.fleet.by_number(number).filter(|_| self.is_in_scope(number))?;
            Some((name, known.labels()))
        };
        let groups = wave_groups(self.fleet, self.bundle, &rollout.policy);
        cover::describe_choice(&rollout.policy, &groups, &rollout.changed_overrides, cluster)
    }

    /// Until the release has worked somewhere, this names only the covered kinds that are offline.
    pub(crate) fn untested(self, offline: &RoaringBitmap) -> Option<String> {
        let bundle = self.bundle;
        let rollout = self.rollout()?;
        let changing = bundle.goal().changed_keys(bundle.assigned()).chain(&rollout.moved.0);
        let changing = changing.filter(|cluster| bundle.goal().contains_key(cluster)).collect();
        let mut tried = rollout.without_exempt(&rollout.moved.0) & bundle.passing();
        tried |= &rollout.turns.ahead.0;
        let waiting = rollout.without_exempt(&changing) - &tried - &rollout.skipped.0;
        tried |= self.tried_in_earlier_stages();

        let mut kinds = self.kinds(rollout, &(&waiting | &tried));
        kinds.retain(|kind| kind.clusters.is_disjoint(&tried));
        kinds.retain(|kind| !tried.is_empty() || kind.origin == Origin::Cover && kind.clusters.is_subset(offline));
        for kind in &mut kinds {
            kind.clusters = kind.clusters.iter().filter(|cluster| self.is_in_scope(*cluster)).collect();
        }
        kinds.retain(|kind| !kind.clusters.is_empty());
        kinds.sort_by_key(|kind| (kind.origin, Reverse(kind.clusters.len())));

        let troubled = (bundle.failing() | bundle.without_evidence() | &rollout.failed.0) & &rollout.moved.0;
        let describe = |Kind { name, clusters, .. }: &Kind| {
            let state = if clusters.is_subset(offline) {
                " (offline)"
            } else if !clusters.is_disjoint(&troubled) {
                " (tried, but not passed)"
            } else if !clusters.is_disjoint(&rollout.moved.0) {
                " (updating)"
            } else {
                ""
            };
            format!("{name}, {}{state}", count_clusters(clusters.len()))
        };
        let mut parts = Vec::from_iter(kinds.iter().take(NAMED_MAX).map(describe));
        parts.extend((kinds.len() > NAMED_MAX).then(|| format!("and {} more", kinds.len() - NAMED_MAX)));
        (!parts.is_empty()).then(|| format!("not yet run on {}", parts.join("; ")))
    }

    /// The clusters there that have changed since this stage's last completed commit, and work.
    fn tried_in_earlier_stages(self) -> RoaringBitmap {
        let Self { fleet, name, bundle, .. } = self;
        if !bundle.current_candidate().is_some_and(|candidate| is_tested_upstream(fleet, name, bundle, candidate)) {
            return RoaringBitmap::new();
        }
        let completed = bundle.past.revisions().completed().next();
        let is_newer =
            |commit: &str| completed.is_none_or(|last| fleet.commit_order(name, commit, &last.commit).is_gt());
        let mut tried = RoaringBitmap::new();
        for earlier in fleet.delivery().earlier_stages(bundle).filter_map(|earlier| fleet.bundles().get(earlier)) {
            let has_run = |cluster: &u32| {
                let is_current = earlier.has_goal(*cluster)
                    || earlier.proofs.proven().get(cluster) == earlier.assigned().get(cluster);
                is_current && fleet.delivery().assigned_commit(earlier, *cluster).is_some_and(is_newer)
            };
            tried.extend(earlier.passing().iter().filter(has_run));
        }
        tried
    }

    fn kinds(self, rollout: &Rollout, clusters: &RoaringBitmap) -> Vec<Kind> {
        let waves = &rollout.policy.waves;
        let covered_keys = Vec::from_iter(waves.iter().flat_map(|wave| wave.cover.iter().flatten()).cloned());
        let targets: RoaringBitmap = self.bundle.goal().key_set();
        let mut covered: BTreeMap<String, RoaringBitmap> = BTreeMap::new();
        let mut keys = BTreeSet::new();
        let mut index = Index::default();
        for (_, known) in clusters.iter().filter_map(|number| self.fleet.by_number(number)) {
            let labels = known.labels();
            // An earlier stage has overrides of its own.
            let overrides = if targets.contains(known.number) { &rollout.changed_overrides[..] } else { &[] };
            for kind in cover::kinds_of(&labels, &covered_keys, overrides) {
                covered.entry(kind).or_default().insert(known.number);
            }
            let labels = with_facts(&labels, known.facts());
            index.insert(known.number, &labels);
            keys.extend(labels.into_keys());
        }
        let mut kinds =
            Vec::from_iter(covered.into_iter().map(|(name, clusters)| Kind { origin: Origin::Cover, name, clusters }));

        // The labels that define the waves and the stage tell an approver nothing new.
        let own = clusters & targets;
        let is_telling = |key: &String| {
            let values = || index.values(key).map(|(_, members)| members);
            let defines_wave = waves.iter().any(|wave| wave.selector.keys().any(|used| used == key));
            !defines_wave
                && !key.contains("drover.dev/")
                && values().count() <= LABEL_VALUES_MAX
                && values().any(|members| members.len() > 1)
                && values().all(|members| !own.is_subset(members))
        };
        for key in keys.iter().filter(|key| !covered_keys.contains(key)) {
            let origin = match key.as_str() {
                ARCH | DISTRIBUTION | KUBERNETES => Origin::Fact,
                _ if is_telling(key) => Origin::Label,
                _ => continue,
            };
            for (value, members) in index.values(key) {
                let name = format!("{}={value}", key.trim_start_matches(FACT_PREFIX));
                kinds.push(Kind { origin, name, clusters: members.clone() });
            }
        }
        kinds
    }
}
