//! The selectors and groupings that a release stores, and their meaning under Git's head.

use std::collections::BTreeSet;

use hub_desired::source::selector::{Index, Selector};
use hub_releases::facts::{Branch, Clusters, Commit, Union, places};
use hub_releases::policy::{self, Grouping};
use hub_releases::rules::commits;
use serde::{Deserialize, Serialize};

use crate::facts::{BundleId, Delivery};

/// The JSON of both enums is a stored format.
#[derive(Serialize, Deserialize)]
pub(super) enum Choice {
    Labels(Selector),
    /// The places of a bundle that the selector of one of its dependencies matches.
    Dependents {
        bundle: BundleId,
        selector: Selector,
    },
}

#[derive(Serialize, Deserialize)]
pub(super) enum Kinds {
    /// Each value of these labels, their absence, and each changed override.
    Cover(Vec<String>, BTreeSet<Selector>),
    /// Each value of this label.
    Sites(String),
}

impl Choice {
    pub(super) fn encode(&self) -> policy::Selector {
        policy::Selector(serde_json::to_string(self).unwrap_or_default())
    }
}

impl Kinds {
    pub(super) fn encode(&self) -> Grouping {
        Grouping(serde_json::to_string(self).unwrap_or_default())
    }
}

pub(super) struct Labels<'a> {
    delivery: &'a Delivery,
    index: &'a Index,
    removed: BTreeSet<Commit>,
    /// The places of all applications that are not the first of their cluster.
    extra: Clusters,
}

impl<'a> Labels<'a> {
    /// `removed` are the commits that a force-push has just removed.
    pub(super) fn new(delivery: &'a Delivery, index: &'a Index, mut removed: BTreeSet<Commit>) -> Self {
        let apps = delivery.rules.applications.iter();
        let releases = apps.clone().flat_map(|app| app.releases.iter());
        removed
            .extend(releases.filter(|release| release.marks.branch == Branch::Removed).map(|release| release.commit));
        let extra = apps.flat_map(|app| app.deployments.stage.iter()).flat_map(|(_, own)| places::extra(own)).collect();
        Self { delivery, index, removed, extra }
    }

    fn with_places(&self, clusters: Clusters) -> Clusters {
        places::within(&self.extra, &clusters) | clusters
    }

    fn dependents(&self, bundle: BundleId, selector: &Selector) -> Option<Clusters> {
        let bundle = self.delivery.bundles.get(&bundle)?;
        let home = bundle.spec.home?;
        let stage = self.delivery.app(home.app).deployments.stage.get(&home.stage);
        Some(places::within(stage, &(self.index.select(selector) & bundle.wanted.clusters())))
    }
}

impl commits::Head for Labels<'_> {
    fn includes(&self, commit: Commit) -> bool {
        !self.removed.contains(&commit)
    }

    fn select(&self, selector: &policy::Selector) -> Clusters {
        match serde_json::from_str(&selector.0) {
            Ok(Choice::Labels(labels)) => self.with_places(self.index.select(&labels)),
            Ok(Choice::Dependents { bundle, selector }) => self.dependents(bundle, &selector).unwrap_or_default(),
            Err(_) => Clusters::new(),
        }
    }

    fn group(&self, grouping: &Grouping) -> Vec<Clusters> {
        let values = |key: &str| Vec::from_iter(self.index.values(key).map(|(_, clusters)| clusters.clone()));
        let groups = match serde_json::from_str(&grouping.0) {
            Ok(Kinds::Sites(key)) => values(&key),
            Ok(Kinds::Cover(keys, overrides)) => {
                let mut kinds = Vec::from_iter(overrides.iter().map(|selector| self.index.select(selector)));
                for own in keys.iter().map(|key| values(key)) {
                    let unlabelled = self.index.all() - own.iter().union();
                    kinds.extend(own.into_iter().chain([unlabelled]));
                }
                kinds
            }
            Err(_) => Vec::new(),
        };
        groups.into_iter().map(|clusters| self.with_places(clusters)).collect()
    }
}
