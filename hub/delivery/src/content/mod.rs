//! Tells the rules what each release contains, also where that becomes known only later.
//!
//! A release is older than a cluster that joins, and a chart's generated values take time. The rules regard such content
//! as unknown, and move nobody to it. It is filled in from two sides:
//!
//! | The bundle's inputs since that release | Its content for the cluster comes from |
//! |---|---|
//! | are the same | Git's head, at the next publish |
//! | were edited | a [`Backfill`], once the cluster needs that release |

pub(crate) mod fields;
mod rendering;

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_releases::facts::{AppId, Clusters, Number, Union, places};
use hub_releases::rules::commits;
pub(crate) use rendering::Renderer;

use crate::facts::{BundleId, Delivery, Pairs, unrendered};
use crate::library::Library;

/// Asks for an earlier commit of one bundle, for clusters with their labels of today.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backfill {
    /// The full name that it had at that commit.
    pub bundle: String,
    pub commit: String,
    pub clusters: Clusters,
    pub id: BundleId,
    pub release: (AppId, Number),
}

/// The goals of a stage's places, from those of their clusters. As a copy, it shares the variable tables.
pub(crate) fn at_places(by_cluster: &Pairs, own: &Clusters) -> Pairs {
    let mut pairs = by_cluster.clone();
    pairs.set(&(by_cluster.clusters() - own), None);
    pairs.copy_by_cluster(by_cluster, &places::extra(own).collect());
    pairs
}

impl Delivery {
    /// Answers a request of [`Plan::backfills`](crate::Plan), or a part of it. `None` is for clusters that the commit did
    /// not target. If it cannot be rendered, pass a withheld goal. Then publish the bundle's source again, because its head
    /// may now turn out to be a change.
    pub fn backfill<'a>(
        &mut self,
        id: BundleId,
        (app, number): (AppId, Number),
        pairs: impl IntoIterator<Item = (Option<Pair>, &'a Clusters)>,
    ) {
        let Some(app) = self.rules.applications.find(app) else { return };
        let Some((release, bundle)) = app.releases.find(number).zip(self.bundles.get(&id)) else { return };
        let (content, stage) = (release.content, app.deployments.stage.get(&bundle.spec.stage()).clone());
        self.bundle_mut(id).edit_goal(content, |goal| {
            for (pair, clusters) in pairs {
                goal.set(&goal.without_content(&places::within(&stage, clusters)), pair);
            }
        });
    }

    /// Fills the gaps of a bundle's releases in these places from Git's head. An edited one must be rendered again.
    pub(crate) fn refresh(&mut self, id: BundleId, among: &Clusters) {
        let bundle = Arc::clone(&self.bundles[&id]);
        let Some(home) = bundle.spec.home else { return };
        for release in self.app(home.app).releases.clone().iter() {
            let gaps = bundle.goals.get(&release.content).map(|goal| goal.without_content(among)).unwrap_or_default();
            if gaps.is_empty() {
                continue;
            }
            let is_unedited = self.spec_in(home.app, release.version(), id).edition == bundle.spec.edition;
            self.bundle_mut(id).edit_goal(release.content, |goal| match is_unedited {
                true => goal.copy_by_cluster(&bundle.wanted, &gaps),
                false => goal.set(&gaps, Some(unrendered())),
            });
        }
    }

    /// Gives the rules the fields of all content that has become known.
    pub(crate) fn analyse(&mut self, library: Library<'_>, app: AppId) {
        for content in BTreeSet::from_iter(self.app(app).versions().map(|version| version.content)) {
            let unknown = self.app(app).unknown(content);
            let goals = self.members(app).filter_map(|(_, bundle)| bundle.goals.get(&content));
            let known = unknown - goals.map(|goal| goal.without_content(unknown)).union();
            if known.is_empty() {
                continue;
            }
            let rendering = self.rendering(library, app, content, &known);
            if rendering.unknown != known {
                commits::fill(&mut self.rules.applications[app], content, &known, &rendering);
            }
        }
    }
}
