//! One application in all clusters: what each is told to run, and how its trials have gone.

use serde::{Deserialize, Serialize};

use super::clusters::Clusters;
use super::column::Column;
use super::content::ContentId;
use super::release::{Number, Version};
use super::stopwatch::Stopwatch;
use crate::policy::Stage;

/// Names an application. It survives a rename, and is never used again.
pub type AppId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Verdict {
    Starting,
    Passing,
    /// Also for an update that is still starting at its deadline.
    Failing,
    NoEvidence,
    /// The update cut the site off, so its spoke undid it.
    Undone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Metrics {
    Good,
    Bad,
}

/// A property of a cluster's trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Flag {
    /// It is a rollback.
    Returned,
    Passed,
    /// An application that depends on this one was broken before the trial began.
    FoundDamage,
    /// The application has failed here, with this content or the one before, and has not worked since.
    Broken,
    /// Its failure may still be a slow start, so it has until its deadline instead of `crashGrace`. The caller keeps this and the
    /// next two up to date.
    Patient,
    /// Its failure needs no `crashGrace`, because nothing will change it.
    Final,
    /// No other application can be the cause of its failure.
    OwnFault,
    /// A person has retried it while it was failing, so a rejected apply has until the deadline too. The caller sets it.
    Retried,
    /// Its last good measurement began before its soak had ended.
    MeasuredEarly,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Deployments {
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub stage: Column<Stage>,
    /// A cluster with a version has a trial, which the next seven columns describe.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub runs: Column<Version>,
    /// A site that undoes the update goes back to this. Without it, the site is empty then.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub previous: Column<Version>,
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub verdict: Column<Verdict>,
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub metrics: Column<Metrics>,
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub flags: Column<Flag>,
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub soak: Stopwatch,
    /// The part of the soak with good metrics.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub measured: Stopwatch,
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub blame: Stopwatch,
    /// The versions that have worked. The number orders them for each cluster.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub worked: Column<(u64, Version)>,
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub failed: Column<ContentId>,
    /// The contents that were replaced while in doubt, and have not passed since.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub doubted: Column<ContentId>,
    /// The release that last failed or was replaced while in doubt, until a trial passes.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub trouble: Column<Number>,
    /// The applications that have not been seen to work beside the last update.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub unseen_beside: Column<AppId>,
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub skipped_through: Column<Number>,
    /// The clusters that are held after a restore.
    #[serde(skip_serializing_if = "Column::is_empty")]
    pub unconfirmed: Column<()>,
}

impl Deployments {
    pub(crate) fn with_verdict(&self, verdict: Verdict) -> &Clusters {
        self.verdict.get(&verdict)
    }

    pub(crate) fn with_flag(&self, flag: Flag) -> &Clusters {
        self.flags.get(&flag)
    }

    /// The clusters that run this release or a newer one.
    pub(crate) fn at_least(&self, number: Number) -> Clusters {
        self.runs.select(|version| version.release >= Some(number))
    }

    /// Each version that some of the clusters run, with those clusters.
    pub(crate) fn versions_of(&self, clusters: &Clusters) -> impl Iterator<Item = (Version, Clusters)> {
        self.runs.split(clusters).map(|(version, own)| (*version, own))
    }

    /// Each cluster's last accepted version among those that have worked. A cluster without one has the empty content.
    pub(crate) fn last_worked(
        &self,
        mut clusters: Clusters,
        accepts: impl Fn(Version) -> bool,
    ) -> Vec<(Version, Clusters)> {
        let mut found = Vec::new();
        for ((_, version), own) in self.worked.iter().rev().filter(|((_, version), _)| accepts(*version)) {
            found.push((*version, own & &clusters));
            clusters -= own;
        }
        found.push((Version::default(), clusters));
        found.retain(|(_, clusters)| !clusters.is_empty());
        found
    }

    pub(crate) fn end_trials(&mut self, clusters: &Clusters) {
        self.runs.clear(clusters);
        self.previous.clear(clusters);
        self.verdict.clear(clusters);
        self.metrics.clear(clusters);
        self.flags.clear(clusters);
        self.soak.clear(clusters);
        self.measured.clear(clusters);
        self.blame.clear(clusters);
    }

    pub(crate) fn start_trials(&mut self, version: Version, clusters: &Clusters) {
        self.end_trials(clusters);
        self.runs.add(version, clusters);
        self.verdict.add(Verdict::Starting, clusters);
    }

    /// Makes the version the last one that has worked in the clusters.
    pub(crate) fn record_work(&mut self, version: Version, clusters: &Clusters) {
        let last = self.worked.iter().rfind(|((_, other), own)| *other == version || !own.is_disjoint(clusters));
        let order = match last {
            Some(((order, other), _)) if *other == version => *order,
            _ => self.worked.iter().next_back().map_or(0, |((order, _), _)| order + 1),
        };
        self.worked.add((order, version), clusters);
    }

    /// Forgets what stands against the clusters' releases.
    pub(crate) fn forgive(&mut self, clusters: &Clusters) {
        self.failed.clear(clusters);
        self.doubted.clear(clusters);
        self.trouble.clear(clusters);
        self.skipped_through.clear(clusters);
        self.blame.clear(clusters);
    }

    /// Forgets all but the clusters' trials.
    pub(crate) fn forget_history(&mut self, clusters: &Clusters) {
        self.forgive(clusters);
        self.worked.clear(clusters);
        self.unseen_beside.clear(clusters);
    }

    /// Every content that a column names.
    pub(crate) fn contents(&self) -> impl Iterator<Item = ContentId> {
        let running = self.runs.iter().chain(self.previous.iter()).map(|(version, _)| version.content);
        let worked = self.worked.iter().map(|((_, version), _)| version.content);
        running.chain(worked).chain(self.failed.iter().chain(self.doubted.iter()).map(|(content, _)| *content))
    }

    /// See [`Column::toggle`].
    pub(crate) fn toggle(&mut self, other: &Self) {
        self.stage.toggle(&other.stage);
        self.runs.toggle(&other.runs);
        self.previous.toggle(&other.previous);
        self.verdict.toggle(&other.verdict);
        self.metrics.toggle(&other.metrics);
        self.flags.toggle(&other.flags);
        self.soak.toggle(&other.soak);
        self.measured.toggle(&other.measured);
        self.blame.toggle(&other.blame);
        self.worked.toggle(&other.worked);
        self.failed.toggle(&other.failed);
        self.doubted.toggle(&other.doubted);
        self.trouble.toggle(&other.trouble);
        self.unseen_beside.toggle(&other.unseen_beside);
        self.skipped_through.toggle(&other.skipped_through);
        self.unconfirmed.toggle(&other.unconfirmed);
    }
}
