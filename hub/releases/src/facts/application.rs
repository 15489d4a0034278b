//! All facts about one application, and the questions about content that every rule asks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::clusters::{Clusters, Union};
use super::column::Column;
use super::content::{Cell, Cells, ContentId, Contents};
use super::deployments::{AppId, Deployments, Version};
use super::proof::Proof;
use super::release::{Number, Release, Stop};
use super::releases::Releases;
use crate::policy::{Declaration, Stage};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Application {
    pub id: AppId,
    pub header: Arc<Header>,
    pub releases: Releases,
    pub deployments: Deployments,
    pub(crate) contents: Arc<Contents>,
    pub(crate) proof: Proof,
}

/// The facts that are about no single release or cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// From Git's head. An application that has left Git keeps its policy, and has no objects.
    pub declaration: Arc<Declaration>,
    /// Its direct and indirect dependencies in the same cluster.
    pub needs: BTreeSet<AppId>,
    /// Git's head has its objects under this new name, without `replaces`.
    pub unannounced_rename: Option<Arc<Declaration>>,
    /// The releases before this one come from a backup. They are only history.
    pub first_release: Number,
    pub stops: Vec<Stop>,
    pub paused: BTreeSet<Stage>,
}

impl Application {
    /// The releases that can still move, oldest first.
    #[must_use]
    pub fn live(&self) -> &[Arc<Release>] {
        self.releases.since(self.header.first_release)
    }

    /// Whether a defect in Git holds it.
    #[must_use]
    pub fn has_defect(&self) -> bool {
        self.header.unannounced_rename.is_some()
    }

    /// The newest release that has finished the stage, and is not withdrawn from it.
    #[must_use]
    pub fn last_finished(&self, stage: Stage) -> Option<Number> {
        let finished = self.releases.iter().rfind(|release| release.has_finished(stage) && release.is_open(stage));
        finished.map(|release| release.number)
    }

    pub(crate) fn header_mut(&mut self) -> &mut Header {
        Arc::make_mut(&mut self.header)
    }

    /// A new content that has `cells` for the clusters in `scope`, and is like the newest release elsewhere. Also returns
    /// the cells in which the two differ.
    pub(crate) fn add_content(&mut self, scope: &Clusters, cells: &Cells) -> (ContentId, Vec<Cell>) {
        self.proof.note_absences(&self.contents, scope, cells);
        let contents = Arc::make_mut(&mut self.contents);
        let id = contents.copy(self.releases.last().map(|release| release.content).unwrap_or_default());
        (id, contents.rewrite(id, scope, cells))
    }

    /// Gives the clusters other cells in all releases. They start afresh, with the content that they run. Returns the cells
    /// whose holders have changed.
    pub(crate) fn rerender(&mut self, clusters: &Clusters, render: impl Fn(&Release) -> Cells) -> Vec<Cell> {
        let mut renderings =
            BTreeMap::from_iter(self.releases.iter().map(|release| (release.content, render(release))));
        renderings.values().for_each(|cells| self.proof.note_absences(&self.contents, clusters, cells));
        let contents = Arc::make_mut(&mut self.contents);
        self.deployments.forget_history(clusters);
        for (version, own) in Vec::from_iter(self.deployments.versions_of(clusters)) {
            let content = contents.copy(version.content);
            renderings.insert(content, contents.extract(content, clusters));
            self.deployments.start_trials(Version { release: None, content }, &own);
        }
        contents.rewrite_all(clusters, &renderings)
    }

    /// Those of the cells that no release had `before` are untried.
    pub(crate) fn note_values(&mut self, before: &Self, cells: Vec<Cell>) {
        for cell in BTreeSet::from_iter(cells) {
            let was_private = self.proof.take_private(before.contents.sole_holder(&cell), cell);
            if was_private || !is_released(&before.releases, &before.contents, &cell) {
                self.proof.add_untried(self.contents.sole_holder(&cell), cell);
            }
        }
    }

    /// Drops the contents that no fact names, and the untried values that no release has.
    pub(crate) fn drop_unused_content(&mut self) {
        let released = self.releases.iter().map(|release| release.content);
        Arc::make_mut(&mut self.contents).retain(&released.chain(self.deployments.contents()).collect());
        self.proof.retain(|cell| is_released(&self.releases, &self.contents, cell));
    }

    /// Those of the clusters that run this content. A cluster without a trial runs the empty one.
    pub(crate) fn running(&self, content: ContentId, among: &Clusters) -> Clusters {
        let versions = self.deployments.versions_of(among).map(|(version, clusters)| (version.content, clusters));
        let empty = (ContentId::default(), among - self.deployments.runs.all());
        versions.chain([empty]).map(|(own, clusters)| self.contents.alike(own, content, clusters)).union()
    }

    /// Those of the clusters in which this content has worked.
    pub(crate) fn worked_with(&self, content: ContentId, among: &Clusters) -> Clusters {
        let worked = self.deployments.worked.iter();
        worked.map(|((_, version), clusters)| self.contents.alike(version.content, content, clusters & among)).union()
    }

    /// Those of the clusters for which the column lists this content.
    pub(crate) fn listed_in(&self, column: &Column<ContentId>, content: ContentId, among: &Clusters) -> Clusters {
        column.iter().map(|(own, clusters)| self.contents.alike(*own, content, clusters & among)).union()
    }

    /// Those of the clusters in which this content has failed.
    pub(crate) fn failed_with(&self, content: ContentId, among: &Clusters) -> Clusters {
        self.listed_in(&self.deployments.failed, content, among)
    }
}

fn is_released(releases: &Releases, contents: &Contents, cell: &Cell) -> bool {
    releases.iter().rev().any(|release| contents.has_cell(release.content, cell))
}
