//! The part of the fleet that a set of grants covers.
//!
//! A scope is a union of areas, each being some sources on some clusters. Areas do not mix: source A in Europe and
//! source B in Asia do not cover source A in Asia.

use std::collections::BTreeSet;

use hub_delivery::facts::Bundle;
use hub_desired::source::selector::Selector;
use proto_model::protocol_text::WAITS_FOR_BUNDLE;
use roaring::RoaringBitmap;

use crate::state::{Fleet, stored_text};

/// Sources and a cluster selector for each area; `None` means all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope(BTreeSet<(Option<Vec<String>>, Option<Selector>)>);

/// A scope, evaluated for the clusters of one state.
#[derive(Clone, Debug)]
pub struct Visible(Vec<Area>);

#[derive(Clone, Debug)]
struct Area {
    sources: Option<Vec<String>>,
    clusters: RoaringBitmap,
    /// Without a selector, it also covers removed clusters and bundles that have no cluster.
    has_selector: bool,
}

/// How much of a bundle is within a scope.
#[derive(Clone, Debug, PartialEq)]
pub enum Coverage {
    None,
    /// Only in these clusters.
    Part(RoaringBitmap),
    Full,
}

impl FromIterator<(Option<Vec<String>>, Option<Selector>)> for Scope {
    fn from_iter<I: IntoIterator<Item = (Option<Vec<String>>, Option<Selector>)>>(areas: I) -> Self {
        Self(areas.into_iter().collect())
    }
}

impl Scope {
    /// Costs a pass over the clusters for each selector.
    #[must_use]
    pub fn evaluate(&self, fleet: &Fleet) -> Visible {
        self.evaluate_with(|selector| {
            let is_all = *selector == Selector::default();
            let selected = fleet.clusters().values().filter(|cluster| is_all || selector.matches(&cluster.labels()));
            selected.map(|cluster| cluster.number).collect()
        })
    }

    /// Like [`Self::evaluate`], for callers that have an index of labels.
    pub fn evaluate_with(&self, select: impl Fn(&Selector) -> RoaringBitmap) -> Visible {
        let area = |(sources, selector): &(Option<Vec<String>>, Option<Selector>)| Area {
            sources: sources.clone(),
            clusters: select(selector.as_ref().unwrap_or(&Selector::default())),
            has_selector: selector.is_some(),
        };
        Visible(self.0.iter().map(area).collect())
    }
}

/// Methods that take a `name` accept a source's name or a bundle's full name.
impl Visible {
    fn areas_of(&self, name: &str) -> impl Iterator<Item = &Area> {
        let source = name.split('/').next().unwrap_or_default();
        self.0.iter().filter(move |area| area.sources.as_ref().is_none_or(|all| all.iter().any(|one| one == source)))
    }

    /// The clusters in which any source is covered.
    #[must_use]
    pub fn clusters(&self) -> RoaringBitmap {
        union(self.0.iter())
    }

    /// The clusters in which every source is covered.
    #[must_use]
    pub fn whole_clusters(&self) -> RoaringBitmap {
        union(self.0.iter().filter(|area| area.sources.is_none()))
    }

    #[must_use]
    pub fn clusters_of(&self, name: &str) -> RoaringBitmap {
        union(self.areas_of(name))
    }

    /// Whether the source is covered in any cluster, present or future.
    #[must_use]
    pub fn has_source(&self, name: &str) -> bool {
        self.areas_of(name).next().is_some()
    }

    /// Whether the source is covered in every cluster, present or future.
    #[must_use]
    pub fn has_whole_source(&self, name: &str) -> bool {
        self.areas_of(name).any(|area| !area.has_selector)
    }

    /// A removed cluster has no labels, so only an area without a selector covers it.
    #[must_use]
    pub fn has_cluster(&self, fleet: &Fleet, cluster: &str) -> bool {
        includes(self.0.iter(), fleet, cluster)
    }

    #[must_use]
    pub fn has_deployment(&self, fleet: &Fleet, cluster: &str, name: &str) -> bool {
        includes(self.areas_of(name), fleet, cluster)
    }

    /// `Full` means that nothing in the bundle's status or kept rollouts concerns a cluster outside the scope.
    #[must_use]
    pub fn coverage(&self, fleet: &Fleet, name: &str) -> Coverage {
        self.coverage_of(fleet, name, affected_clusters)
    }

    /// Like [`Self::coverage`], for callers that know the bundle's clusters already.
    pub fn coverage_of(&self, fleet: &Fleet, name: &str, clusters: impl FnOnce(&Bundle) -> RoaringBitmap) -> Coverage {
        if self.has_whole_source(name) {
            return Coverage::Full;
        }
        let Some(bundle) = fleet.bundle(name).filter(|_| self.has_source(name)) else { return Coverage::None };
        let (covered, affected) = (self.clusters_of(name), clusters(bundle));
        if affected.is_disjoint(&covered) {
            Coverage::None
        } else if affected.is_subset(&covered) && released_to(fleet, bundle).is_subset(&covered) {
            Coverage::Full
        } else {
            Coverage::Part(covered)
        }
    }

    /// Hides the names of other sources' bundles in a message, such as one about an object that two bundles claim. A
    /// dependency stays, because the bundle's own declaration names it. Also hides other clusters' names in the labels
    /// that a failed metric gate quotes.
    #[must_use]
    pub fn mask(&self, fleet: &Fleet, text: &str) -> String {
        let (mut masked, mut is_in_labels) = (String::with_capacity(text.len()), false);
        for (word, rest) in words(text) {
            let is_hidden = word.contains('/') && fleet.bundle(word).is_some() && !self.has_source(word)
                || is_in_labels && fleet.clusters().contains_key(word) && !self.has_cluster(fleet, word);
            let word = if is_hidden && !masked.ends_with(WAITS_FOR_BUNDLE) { HIDDEN } else { word };
            masked.extend([word, rest]);
            // A metrics server names the stores that failed by their labels.
            is_in_labels |= stored_text::precedes_metrics_quote(&masked);
        }
        masked
    }

    /// Like [`Self::mask`], for a list of one cluster's suspensions. They can outlive their bundles, and a source can be in
    /// the scope for other clusters only.
    #[must_use]
    pub fn mask_suspensions(&self, fleet: &Fleet, cluster: &str, text: &str) -> String {
        let is_hidden = |word: &str| word.contains('/') && !self.has_deployment(fleet, cluster, word);
        words(text).flat_map(|(word, rest)| [if is_hidden(word) { HIDDEN } else { word }, rest]).collect()
    }

    /// Whether an action on the bundle's rollout stays within the scope. It acts on all bundles of the application's
    /// stage. `release` is the target of a rollback.
    #[must_use]
    pub fn has_rollout(&self, fleet: &Fleet, name: &str, release: Option<&str>) -> bool {
        let is_covered = |bundle: &Bundle| {
            let mut affected = RoaringBitmap::new();
            let fellows = fleet.bundles().map(|(_, other)| other);
            for member in
                fellows.filter(|other| other.spec.home.is_some() && other.spec.home == bundle.spec.home).chain([bundle])
            {
                affected |= affected_clusters(member);
                affected |= release.map(|_| released_to(fleet, member)).unwrap_or_default();
            }
            let outside = &affected - self.clusters_of(name);
            !affected.is_empty() && outside.iter().all(|number| !fleet.names().contains_key(&number))
        };
        self.has_whole_source(name) || fleet.bundle(name).is_some_and(is_covered)
    }

    #[must_use]
    pub fn has_bundle(&self, fleet: &Fleet, name: &str) -> bool {
        self.coverage(fleet, name) != Coverage::None
    }

    /// The names of the covered clusters.
    pub fn cluster_names<'f>(&self, fleet: &'f Fleet) -> impl Iterator<Item = &'f str> + use<'f> {
        self.clusters().into_iter().filter_map(|number| fleet.names().get(&number).map(String::as_str))
    }

    /// The full names of the bundles that are covered at least in part.
    pub fn bundle_names<'f>(&self, fleet: &'f Fleet) -> impl Iterator<Item = &'f str> {
        fleet.bundles().map(|(name, _)| name).filter(move |name| self.has_bundle(fleet, name))
    }
}

fn union<'a>(areas: impl Iterator<Item = &'a Area>) -> RoaringBitmap {
    areas.fold(RoaringBitmap::new(), |all, area| all | &area.clusters)
}

const HIDDEN: &str = "<hidden>";

/// Splits a text into possible names, each with the separator after it.
fn words(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '/';
    text.split_inclusive(is_separator).map(move |part| part.split_at(part.trim_end_matches(is_separator).len()))
}

fn includes<'a>(mut areas: impl Iterator<Item = &'a Area>, fleet: &Fleet, cluster: &str) -> bool {
    let number = fleet.clusters().get(cluster).map(|known| known.number);
    areas.any(|area| !area.has_selector || number.is_some_and(|number| area.clusters.contains(number)))
}

/// The clusters that have the bundle, are removing it, or will get it.
fn affected_clusters(bundle: &Bundle) -> RoaringBitmap {
    let removing = bundle.with_status(hub_delivery::facts::Status::Removing);
    bundle.wanted.clusters() | bundle.assigned() | removing
}

/// The clusters of the fleet that any stored release of the bundle has, so that a rollback or a record can concern them.
fn released_to(fleet: &Fleet, bundle: &Bundle) -> RoaringBitmap {
    let places = bundle.goals.values().fold(RoaringBitmap::new(), |all, goal| all | goal.clusters());
    let stage =
        bundle.spec.home.map(|home| fleet.delivery().rules.applications[home.app].deployments.stage.get(&home.stage));
    hub_releases::facts::places::clusters_of(&(places & stage.cloned().unwrap_or_default()))
}
