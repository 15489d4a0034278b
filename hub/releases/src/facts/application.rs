//! All facts about one application, and the questions about content that every rule asks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::clusters::{Clusters, Union};
use super::column::Column;
use super::content::{Cell, ContentId, Contents, Rendering};
use super::deployments::{AppId, Deployments};
use super::places;
use super::proof::Proof;
use super::release::{Number, Release, Stop, Version};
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
    /// From Git's head. An application that has left Git keeps its policy.
    pub declaration: Arc<Declaration>,
    /// Its direct and indirect dependencies in the same cluster.
    pub needs: BTreeSet<AppId>,
    /// Nothing moves, because it is unclear what Git's head means by this application.
    pub has_defect: bool,
    /// The releases before this one come from a backup, or had other members. They are only history.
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
        self.header.has_defect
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

    /// The clusters for which the content is not rendered.
    #[must_use]
    pub fn unknown(&self, content: ContentId) -> &Clusters {
        self.contents.unknown(content)
    }

    /// Those of the clusters for which the two contents are not known to be the same.
    #[must_use]
    pub fn differing(&self, first: ContentId, second: ContentId, among: &Clusters) -> Clusters {
        among - self.contents.alike(first, second, among.clone())
    }

    /// Those of the clusters in which `later` has set a change between the other two contents back.
    #[must_use]
    pub fn undone(&self, [before, changed, later]: [ContentId; 3], among: &Clusters) -> Clusters {
        let kept = self.contents.changes(before, later);
        let own = self.contents.changes(before, changed).into_iter();
        let undone = own.map(|(field, all)| (all & among) - kept.get(&field).cloned().unwrap_or_default());
        undone.union() - self.unknown(later)
    }

    /// Every version that a cluster runs, or can get.
    pub fn versions(&self) -> impl Iterator<Item = Version> {
        let own = &self.deployments;
        let running = own.runs.iter().chain(own.previous.iter()).map(|(version, _)| *version);
        let worked = own.worked.iter().map(|((_, version), _)| *version);
        self.releases.iter().map(|release| release.version()).chain(running).chain(worked)
    }

    /// A new content that is like the newest release.
    pub(crate) fn add_content(&mut self) -> ContentId {
        Arc::make_mut(&mut self.contents).copy(self.releases.last().map(|release| release.content).unwrap_or_default())
    }

    /// Gives the clusters in `scope` other cells in one content. Returns the cells whose holders have changed.
    pub(crate) fn render(&mut self, id: ContentId, scope: &Clusters, rendering: &Rendering) -> Vec<Cell> {
        self.proof.note_absences(&self.contents, scope, rendering);
        Arc::make_mut(&mut self.contents).rewrite(id, scope, rendering)
    }

    /// Gives the clusters other cells in all releases. They start afresh, with the content that they run.
    /// Returns the cells whose holders have changed.
    pub(crate) fn rerender(&mut self, clusters: &Clusters, render: impl Fn(&Release) -> Rendering) -> Vec<Cell> {
        let mut renderings =
            BTreeMap::from_iter(self.releases.iter().map(|release| (release.content, render(release))));
        renderings.values().for_each(|rendering| self.proof.note_absences(&self.contents, clusters, rendering));
        let contents = Arc::make_mut(&mut self.contents);
        self.deployments.forget_history(clusters);
        for (version, own) in Vec::from_iter(self.deployments.versions_of(clusters)) {
            let content = contents.copy(version.content);
            let (cells, unknown) = (contents.extract(content, clusters), contents.unknown(content).clone());
            renderings.insert(content, Rendering { cells, unknown, unchanged: Vec::new() });
            self.deployments.start_trials(Version { release: None, content }, &own);
        }
        contents.rewrite_all(clusters, &renderings)
    }

    /// The other application's places in the same clusters as these. Where both have several, the stages pair up.
    pub(crate) fn beside(&self, own: &Clusters, other: &Self) -> Clusters {
        let has_extra = |app: &Self| app.deployments.stage.iter().any(|(_, all)| places::extra(all).next().is_some());
        if self.id == other.id || !has_extra(self) && !has_extra(other) {
            return own.clone();
        }
        let theirs = other.deployments.stage.all();
        let paired = places::shared(&self.deployments.stage.all()) & places::shared(&theirs);
        let by_stage = self.deployments.stage.split(own).map(|(stage, own)| {
            places::within(other.deployments.stage.get(stage), &(places::clusters_of(&own) & &paired))
        });
        by_stage.union() | places::within(&theirs, &(places::clusters_of(own) - &paired))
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
    #[must_use]
    pub fn running(&self, content: ContentId, among: &Clusters) -> Clusters {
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
    #[must_use]
    pub fn failed_with(&self, content: ContentId, among: &Clusters) -> Clusters {
        self.listed_in(&self.deployments.failed, content, among)
    }
}

fn is_released(releases: &Releases, contents: &Contents, cell: &Cell) -> bool {
    releases.iter().rev().any(|release| contents.has_cell(release.content, cell))
}
