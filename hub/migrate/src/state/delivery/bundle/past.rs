//! A bundle's earlier releases, revisions and rollouts.

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use proto_model::Digest;

use crate::state::{
    ClusterId, Column, CommitResults, GoalChanges, Grouped, PairId, PastTransfer, Release, RevertedChange, Revisions,
    RolloutRecord,
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Past {
    /// Earlier rollouts, newest last.
    pub(in crate::state::delivery) rollouts: Vector<RolloutRecord>,
    /// The latest release in Git.
    pub(in crate::state::delivery) release: Digest,
    /// Recent releases, newest last.
    pub(in crate::state::delivery) releases: Vector<Release>,
    pub(in crate::state::delivery) revisions: Arc<Revisions>,
    /// The name and version of the chart that each variant was rendered from.
    pub(crate) charts: OrdMap<Digest, String>,
    /// The commit with which Git last began to differ from each cluster's assignment.
    pub(in crate::state::delivery) behind_since: Arc<Grouped<String>>,
    /// Newest last.
    pub(in crate::state::delivery) reverted_changes: Vector<RevertedChange>,
    pub(in crate::state::delivery) changes: Arc<GoalChanges>,
    pub(in crate::state::delivery) results: Arc<CommitResults>,
    /// Oldest first.
    pub(crate) transfers: Vector<PastTransfer>,
    /// After a folder's rename, until a revision completes: the former bundle's last completed commit, as rendered for the
    /// clusters that have joined since. From level 12.
    pub(in crate::state::delivery) before_rename: Column<PairId>,
}

impl Past {
    pub(crate) fn rollouts(&self) -> &Vector<RolloutRecord> {
        &self.rollouts
    }

    pub(crate) fn release(&self) -> Digest {
        self.release
    }

    pub(crate) fn releases(&self) -> &Vector<Release> {
        &self.releases
    }

    pub(crate) fn revisions(&self) -> &Arc<Revisions> {
        &self.revisions
    }

    /// The last commit that changed the goal from Git.
    pub(crate) fn last_commit(&self) -> Option<&str> {
        let by_release = || self.releases.back().map(|release| &*release.commit);
        self.revisions.newest().map(|newest| &*newest.commit).or_else(by_release)
    }

    /// Finds a release that the bundle can roll back to. If it is retained several times, for different clusters, the
    /// newest wins.
    pub(crate) fn retained_release(&self, release: &Digest) -> Option<&Release> {
        self.releases.iter().rev().find(|one| one.release == *release && !one.variants.is_empty())
    }

    /// Records that the bundle takes, or may have taken, objects over from another bundle in a cluster.
    pub(in crate::state::delivery) fn record_takeover(&mut self, variant: Digest, cluster: ClusterId) {
        if let Some(newest) = self.releases.back_mut() {
            newest.took_over.entry(variant).or_default().0.insert(cluster);
        }
    }

    /// The first commit of the newest release that has this variant.
    pub(in crate::state::delivery) fn introducing_commit(&self, variant: &Digest) -> Option<&str> {
        Some(&self.releases.iter().rev().find(|release| release.variants.contains(variant))?.commit)
    }

    /// Identifies the target of a rollback, which is a revision or a release.
    pub(crate) fn release_and_commit(&self, to: &Digest) -> Option<(Digest, &str)> {
        let revision = self.revisions.get(to).map(|revision| (revision.release, revision.commit.as_str()));
        revision.or_else(|| Some((*to, self.retained_release(to)?.commit.as_str())))
    }
}
