//! Tells an approver which canaries `cover` chose, and which kinds of cluster have not run the release yet.
//!
//! It visits every cluster, so it serves single requests and is no part of the status index.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_delivery::facts::Bundle;
use hub_desired::desired::changed_overrides;
use hub_desired::source::selector::{Index, Selector, with_facts};
use hub_desired::waves::{GroupMembers, cover};
use hub_releases::Moment;
use hub_releases::facts::{Union, Verdict, places};
use hub_releases::obstacles::NoObstacles;
use proto_model::profile::{ARCH, DISTRIBUTION, FACT_PREFIX, KUBERNETES};
use roaring::RoaringBitmap;

use super::rollout_model::Rollout;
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
    fn rollout(self) -> Option<Rollout<'a>> {
        Rollout::current(self.fleet, self.bundle).filter(|rollout| rollout.is_under_way())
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
        let Some(rollout) = self.rollout() else { return Vec::new() };
        let Some(spec) = rollout.notes.of_stage(rollout.stage).filter(|spec| spec.policy.has_cover()) else {
            return Vec::new();
        };
        let cluster = |number: u32| {
            let (name, known) = self.fleet.by_number(number).filter(|_| self.is_in_scope(number))?;
            Some((name, known.labels()))
        };
        let moment = Moment { now: 0, obstacles: &NoObstacles };
        let waves =
            hub_releases::waves(&rollout.delivery.rules, rollout.app, moment, rollout.release.number, rollout.stage);
        let groups = waves.iter().filter_map(|wave| {
            Some((rollout.notes.waves.get(wave.index)?.clone(), places::clusters_of(&wave.members)))
        });
        cover::describe_choice(&spec.policy, &GroupMembers::from_iter(groups), &overrides(rollout), cluster)
    }

    /// Until the release has worked somewhere, this names only the covered kinds that are offline.
    pub(crate) fn untested(self, offline: &RoaringBitmap) -> Option<String> {
        let rollout = self.rollout()?;
        let (app, own) = (rollout.app, &rollout.app.deployments);
        let finished = app.last_finished(rollout.stage);
        let before = finished.map(|number| app.releases[number].content).unwrap_or_default();
        let since = own.runs.select(|version| version.release > finished);
        let moved = app.running(rollout.release.content, &since) & rollout.own.places();
        let upstream = rollout.upstream().map(|earlier| earlier.own.places() & &since).union();
        let tried = places::clusters_of(&((upstream | &moved) & own.verdict.get(&Verdict::Passing)));
        let skipped = own.skipped_through.select(|number| *number >= rollout.release.number);
        let changing = app.differing(before, rollout.release.content, &rollout.own.managed()) - skipped;
        let waiting = (places::clusters_of(&changing) & self.bundle.wanted.clusters()) - &tried;
        let mut kinds = self.kinds(rollout, &(&waiting | &tried));
        kinds.retain(|kind| kind.clusters.is_disjoint(&tried));
        kinds.retain(|kind| !tried.is_empty() || kind.origin == Origin::Cover && kind.clusters.is_subset(offline));
        for kind in &mut kinds {
            kind.clusters = kind.clusters.iter().filter(|cluster| self.is_in_scope(*cluster)).collect();
        }
        kinds.retain(|kind| !kind.clusters.is_empty());
        kinds.sort_by_key(|kind| (kind.origin, Reverse(kind.clusters.len())));

        let troubled = own.verdict.select(|verdict| !matches!(verdict, Verdict::Starting | Verdict::Passing)) & &moved;
        let (troubled, moved) = (places::clusters_of(&troubled), places::clusters_of(&moved));
        let describe = |Kind { name, clusters, .. }: &Kind| {
            let state = if clusters.is_subset(offline) {
                " (offline)"
            } else if !clusters.is_disjoint(&troubled) {
                " (tried, but not passed)"
            } else if !clusters.is_disjoint(&moved) {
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

    fn kinds(self, rollout: Rollout<'_>, clusters: &RoaringBitmap) -> Vec<Kind> {
        let waves = rollout.notes.of_stage(rollout.stage).map_or(&[][..], |spec| &spec.policy.waves);
        let changed_overrides = overrides(rollout);
        let covered_keys = Vec::from_iter(waves.iter().flat_map(|wave| wave.cover.iter().flatten()).cloned());
        let targets = self.bundle.wanted.clusters();
        let mut covered: BTreeMap<String, RoaringBitmap> = BTreeMap::new();
        let mut keys = BTreeSet::new();
        let mut index = Index::default();
        for (_, known) in clusters.iter().filter_map(|number| self.fleet.by_number(number)) {
            let labels = known.labels();
            // An earlier stage has overrides of its own.
            let overrides = if targets.contains(known.number) { &changed_overrides[..] } else { &[] };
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

/// The selectors of the overrides that have changed since the last release that finished the stage.
fn overrides(rollout: Rollout<'_>) -> Vec<Selector> {
    let finished = rollout.app.last_finished(rollout.stage).and_then(|number| rollout.own.notes(number));
    let own = rollout.notes.members.iter().filter(|(_, spec)| spec.stage() == rollout.stage);
    let changed = own.flat_map(|(id, spec)| {
        let before = finished.and_then(|notes| notes.members.get(id));
        changed_overrides(before.map_or(&[], |spec| &spec.overrides), &spec.overrides)
    });
    BTreeSet::from_iter(changed).into_iter().collect()
}
