//! All facts about one application, and the questions about content that every rule asks.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::clusters::{Clusters, Union};
use super::column::Column;
use super::content::{Cells, ContentId, Contents};
use super::deployments::{AppId, Deployments};
use super::proof::Proof;
use super::release::{Number, Release, Stop};
use crate::policy::{Declaration, Stage};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Application {
    pub id: AppId,
    pub header: Arc<Header>,
    pub releases: Vec<Arc<Release>>,
    pub deployments: Deployments,
    pub(crate) contents: Contents,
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
        &self.releases[self.header.first_release..]
    }

    /// Whether a defect in Git holds it.
    #[must_use]
    pub fn has_defect(&self) -> bool {
        self.header.unannounced_rename.is_some()
    }

    /// The newest release that has finished the stage, and is not withdrawn from it.
    #[must_use]
    pub fn last_finished(&self, stage: Stage) -> Option<Number> {
        self.releases.iter().rposition(|release| release.has_finished(stage) && release.is_open(stage))
    }

    pub(crate) fn header_mut(&mut self) -> &mut Header {
        Arc::make_mut(&mut self.header)
    }

    pub(crate) fn release_mut(&mut self, number: Number) -> &mut Release {
        Arc::make_mut(&mut self.releases[number])
    }

    /// See [`Contents::derive`].
    pub(crate) fn add_content(&mut self, base: ContentId, scope: &Clusters, cells: &Cells) -> ContentId {
        self.proof.introduce(&self.contents, scope, cells);
        self.contents.derive(base, scope, cells)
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
