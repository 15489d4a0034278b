//! Everything that the checker sees. A team could record all of it without access to the hub's state.

use std::rc::Rc;

use super::command::Command;
use super::git::{App, Cluster, Commit, Revision};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub at_millis: u64,
    pub event: Event,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The branch has a new head. A force-push is approved at once.
    Pushed(Rc<Commit>),
    Answered(Exchange),
    Site(Cluster, SiteChange),
    /// A workload was created or changed.
    Deployed(Cluster, Workload),
    Deleted(Cluster, App),
    /// The views were read while no update was in flight.
    Viewed(Rc<Views>),
    /// Whether `may.rollouts` has ceased to offer the team's policies.
    PoliciesForbidden(bool),
    /// Whether Prometheus has stopped answering.
    MetricsDown(bool),
    /// The hub renders the same files differently from now on. The revisions stay the same.
    RenderingChanged,
    BackedUp,
    /// The hub was lost, and restored from the last backup.
    Restored,
    /// The team has repaired what it broke, in the clusters and in Git. It now gives only the commands that it must.
    Repaired,
    /// The team has followed all advice.
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteChange {
    /// An empty cluster joined, under a new name or as a replacement.
    Joined,
    Disconnected,
    Reconnected,
    SuspendedOnSite,
    ResumedOnSite,
    /// The Deployment of `web`, by hand.
    PausedWorkload,
    ResumedWorkload,
    /// The Deployment of `web` failed, whatever its tags.
    CrashedWorkload,
    /// Its metrics went out of bounds.
    SlowedWorkload,
    /// The spoke was started with `--observe`.
    Observing,
    StoppedObserving,
    /// The spoke lost its connection, and opens a new one at once.
    LostConnection,
    /// Its nodes have the image of this revision.
    Pulled(App, Revision),
}

/// An application's Deployment, as stored in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// The bundle in its owner annotation.
    pub owner: String,
    pub revision: Revision,
    pub store_id: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    pub command: Command,
    /// The person who gave it. Number 0 is the one on call.
    pub operator: u64,
    /// The hub's result, or its refusal.
    pub answer: Result<String, String>,
    /// Whether a view had just suggested the command.
    pub is_suggested: bool,
    /// The commit of the release that it acted on, if that is known.
    pub commit: Option<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Views {
    pub deployments: Vec<DeploymentRow>,
    pub rollouts: Vec<RolloutRow>,
    pub waits: Vec<WaitResult>,
    /// The messages of the candidates in `drover get stages`.
    pub candidates: Vec<String>,
    /// The messages about bundles without a workload.
    pub others: Vec<String>,
    /// The deployments as `ListBundleDeployments` and `Watch` give them.
    pub listed: Vec<DeploymentRow>,
    /// Whether the commit status of the head would be a success; `None` while the hub sends none.
    pub is_commit_green: Option<bool>,
}

/// A row of `drover status`, with the hold that `drover explain` shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeploymentRow {
    pub cluster: Cluster,
    pub bundle: String,
    pub is_up_to_date: bool,
    /// The hold's name in JSON output.
    pub hold: Option<&'static str>,
    pub severity: String,

    pub message: String,
}

/// A bundle in `drover rollout list` and `drover rollout describe`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RolloutRow {
    pub bundle: String,
    pub commit: Option<usize>,
    /// The field `status` in JSON output.
    pub status: &'static str,
    /// The field `state`, which describes only the waves.
    pub state: &'static str,
    pub message: String,
    pub is_rollback: bool,
    /// The messages about single clusters.
    pub problems: Vec<String>,
}

/// The answer of `drover wait --commit`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WaitResult {
    pub commit: usize,
    pub has_succeeded: bool,
    pub message: String,
}

impl Views {
    /// All text about the present state. Of `wait`, that is the result for the newest commit.
    pub fn messages(&self) -> impl Iterator<Item = &String> {
        let holds = self.deployments.iter().map(|row| &row.message);
        let rollouts = self.rollouts.iter().flat_map(|row| row.problems.iter().chain([&row.message]));
        holds
            .chain(rollouts)
            .chain(self.waits.last().map(|wait| &wait.message))
            .chain(&self.candidates)
            .chain(&self.others)
    }
}
