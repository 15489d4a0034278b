//! Finds the label, fact or other bundle's release that best separates the clusters with one error from the healthy
//! clusters on the same revision.
//!
//! Example: 3 of 30 clusters fail, and they are the only ones with `arch=arm64`. Given the first of them, random failures
//! would hit the other two once in 406 times. That is rare enough, unless the first has many attributes that are as rare.
//!
//! **Invariant:** a hint depends on no cluster or deployment outside the caller's scope.

use std::collections::BTreeMap;

use hub_core::access::{Scope, Visible};
use hub_releases::facts::{Verdict, places};
use roaring::RoaringBitmap;

use super::hint_evidence::{FAILURES_MIN, covers_enough, ln_chance};
use super::tables::{BundleTable, Facet};
use super::{Attribute, ClusterRow, ConnectionState, ErrorCount, Filter, Hint, StatusIndex, Tally};
use crate::status::bundle_stage::BundleStage;

/// The limit for an upper estimate of the chance of a coincidence. About 1 in 200 random cases passes it.
const COINCIDENCE_MAX: f64 = 0.02;
/// The failing clusters that propose labels. Trying every value would cost a pass over the fleet for each unique label.
const SAMPLED_CLUSTERS_MAX: u64 = 9;

/// Finds hints for the errors of one selection.
pub struct HintSearch<'a> {
    index: &'a StatusIndex,
    clusters: RoaringBitmap,
    visible: Option<Visible>,
}

/// The clusters that are compared for one error.
struct Comparison<'a> {
    bundle: &'a str,
    failing: RoaringBitmap,
    /// The failing and the healthy ones.
    clusters: RoaringBitmap,
    waiting: RoaringBitmap,
}

#[derive(Clone, Copy)]
struct Candidate<'a> {
    attribute: Attribute<'a>,
    /// In the whole fleet.
    members: &'a RoaringBitmap,
}

struct Rated<'a> {
    candidate: Candidate<'a>,
    matching: Tally,
    ln_chance: f64,
}

impl StatusIndex {
    /// Ignores the filter's conditions on state, because they could remove the healthy clusters.
    #[must_use]
    pub fn hint_search(&self, filter: &Filter) -> HintSearch<'_> {
        let evaluate = |scope: &Scope| scope.evaluate_with(|selector| self.clusters.trusted_labels.select(selector));
        HintSearch { index: self, clusters: self.select_clusters(filter), visible: filter.scope.as_ref().map(evaluate) }
    }
}

impl<'a> HintSearch<'a> {
    /// `None` if too few clusters fail, or nothing separates them better than chance would.
    #[must_use]
    pub fn find(&self, error: &ErrorCount<'a>) -> Option<Hint<'a>> {
        if error.clusters < FAILURES_MIN {
            return None;
        }
        let comparison = self.compare(error)?;
        let releases = self.other_releases(&comparison);
        let candidates = self.frequent_labels(&comparison.failing).into_iter().chain(releases.iter().copied());
        let rated = candidates.filter_map(|candidate| comparison.rate(candidate));
        let best = rated.min_by(|one, other| one.ln_chance.total_cmp(&other.ln_chance))?;
        if !self.is_significant(&best, &comparison, &releases) {
            return None;
        }
        let Candidate { attribute, members } = best.candidate;
        let mut waiting = &comparison.waiting & members;
        if let Attribute::Release { bundle, .. } = attribute {
            waiting = self.in_scope(bundle, waiting);
        }
        let others = comparison.tally().without(best.matching);
        Some(Hint { attribute, matching: best.matching, others, waiting: waiting.len() })
    }

    fn in_scope(&self, bundle: &str, clusters: RoaringBitmap) -> RoaringBitmap {
        match &self.visible {
            Some(visible) => clusters & visible.clusters_of(bundle),
            None => clusters,
        }
    }

    fn compare(&self, error: &ErrorCount<'a>) -> Option<Comparison<'a>> {
        let table = &self.index.bundles.get(error.bundle)?.table;
        let deployed = self.in_scope(error.bundle, &table.all & &self.clusters);
        let mut failing = self.failing(error, table) & &deployed;
        let revision = main_revision(table, &deployed, &failing)?;
        failing &= &revision;
        let waiting = (deployed & table.facets.get(&Facet::Outdated)) - &revision;
        let clusters = (revision - table.facets.get(&Facet::Unhealthy)) | &failing;
        (failing.len() >= FAILURES_MIN).then_some(Comparison { bundle: error.bundle, failing, clusters, waiting })
    }

    /// Clusters that are only updating also report a problem, and share the label of their wave.
    fn failing(&self, error: &ErrorCount<'_>, table: &BundleTable) -> RoaringBitmap {
        let reporting = table.errors.get(error.folded);
        let mut failing = reporting & table.facets.get(&Facet::Failing);
        // A cluster that has missed its deadline may still be Progressing.
        if let Some(stage) = BundleStage::of(self.index.fleet().delivery(), error.bundle) {
            let own = &stage.app.deployments;
            failing |= reporting & places::clusters_of(&(own.verdict.get(&Verdict::Failing) & stage.places()));
        }
        failing & self.index.clusters.by_connection.get(&ConnectionState::Connected)
    }

    /// The labels and facts that recur in an evenly spaced sample, sorted.
    fn frequent_labels(&self, failing: &RoaringBitmap) -> Vec<Candidate<'a>> {
        let index = self.index;
        let sampled = failing.len().min(SAMPLED_CLUSTERS_MAX);
        let numbers = (0..sampled).filter_map(|step| failing.select((step * failing.len() / sampled) as u32));
        let mut counts = BTreeMap::<(&str, &str), u64>::new();
        for label in numbers.filter_map(|number| index.clusters.rows.get(number)).flat_map(labels_and_facts) {
            *counts.entry(label).or_default() += 1;
        }
        let frequent = counts.into_iter().filter(|(_, count)| *count >= FAILURES_MIN);
        frequent.filter_map(|((key, value), _)| self.label(key, value)).collect()
    }

    fn label(&self, key: &'a str, value: &'a str) -> Option<Candidate<'a>> {
        let members = self.index.clusters.labels.members(key, value)?;
        self.candidate(Attribute::Label { key, value }, members)
    }

    /// `None` if every cluster has the attribute, which is true of most releases.
    fn candidate(&self, attribute: Attribute<'a>, members: &'a RoaringBitmap) -> Option<Candidate<'a>> {
        (members.len() < self.index.clusters.labels.all().len()).then_some(Candidate { attribute, members })
    }

    /// The releases of the other bundles that the caller may see in every compared cluster.
    fn other_releases(&self, comparison: &Comparison<'_>) -> Vec<Candidate<'a>> {
        let index = self.index;
        let mut releases = Vec::new();
        for (name, other) in &index.bundles {
            let bundle: &str = name;
            let hides_bundle = |visible: &Visible| !comparison.clusters.is_subset(&visible.clusters_of(bundle));
            if bundle == comparison.bundle || self.visible.as_ref().is_some_and(hides_bundle) {
                continue;
            }
            for (commit, members) in other.table.commits() {
                releases.extend(self.candidate(Attribute::Release { bundle, commit }, members));
            }
        }
        releases
    }

    /// Multiplies the chance by the number of a failing cluster's attributes that could have done as well (Tarone's
    /// correction). Attributes of the same clusters count once.
    fn is_significant(&self, best: &Rated<'_>, comparison: &Comparison<'_>, releases: &[Candidate<'a>]) -> bool {
        let index = self.index;
        let holds_among = |attributes: usize| best.ln_chance.exp() * attributes as f64 <= COINCIDENCE_MAX;
        let Some(number) = comparison.failing.iter().find(|number| best.candidate.members.contains(*number)) else {
            return false;
        };
        let labels = || index.clusters.rows.get(number).into_iter().flat_map(labels_and_facts);
        // Clear evidence needs no exact count.
        if holds_among(labels().count() + releases.len()) {
            return true;
        }
        let all = comparison.tally();
        let candidates = labels().filter_map(|(key, value)| self.label(key, value)).chain(releases.iter().copied());
        let mut rivals = Vec::new();
        for candidate in candidates.filter(|candidate| candidate.members.contains(number)) {
            let members = candidate.members & &comparison.clusters;
            let at_best = Tally { failing: all.failing.min(members.len()), clusters: members.len() };
            if ln_chance(at_best, all).is_some_and(|chance| chance <= best.ln_chance) && !rivals.contains(&members) {
                rivals.push(members);
            }
        }
        holds_among(rivals.len().max(1))
    }
}

impl Comparison<'_> {
    fn tally(&self) -> Tally {
        Tally { failing: self.failing.len(), clusters: self.clusters.len() }
    }

    fn rate<'a>(&self, candidate: Candidate<'a>) -> Option<Rated<'a>> {
        let failing = candidate.members.intersection_len(&self.failing);
        if !covers_enough(failing, self.failing.len()) {
            return None;
        }
        let matching = Tally { failing, clusters: candidate.members.intersection_len(&self.clusters) };
        Some(Rated { candidate, matching, ln_chance: ln_chance(matching, self.tally())? })
    }
}

/// The clusters of the revision with the most failures. Those that are up to date form one revision, even if different
/// commits last changed them, as after a change to one override.
fn main_revision(table: &BundleTable, deployed: &RoaringBitmap, failing: &RoaringBitmap) -> Option<RoaringBitmap> {
    let up_to_date = deployed - table.facets.get(&Facet::Outdated);
    let commits = table.commits().filter(|(_, members)| !members.is_disjoint(failing));
    let revisions = commits.map(|(_, members)| members & deployed).chain([up_to_date]);
    revisions.max_by_key(|members| (members.intersection_len(failing), members.len()))
}

/// A label can pin a fact.
fn labels_and_facts(row: &ClusterRow) -> impl Iterator<Item = (&str, &str)> {
    let facts = row.facts().iter().filter(|(key, _)| !row.labels.contains_key(*key));
    row.labels.iter().chain(facts).map(|(key, value)| (key.as_str(), value.as_str()))
}
