//! JSON documents for `drover get events` and `drover get assignments`. The compatibility rules of [`super::document`]
//! apply.

use proto_wire::{millis, status as wire};
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;
use super::time::rfc3339;

/// Output of `drover get events`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Events {
    /// The history is complete from this time on; null if it is empty.
    pub history_start: Option<String>,
    /// The time of the oldest apply or health event that is kept; null if there is none or none were requested.
    pub cluster_history_start: Option<String>,
    /// Whether `--limit` left older events out.
    pub has_more: bool,
    /// Events, newest first.
    pub events: Vec<Event>,
}

/// An entry of the fleet's history, and one line of `-o jsonl`. Fields that do not apply are null.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Event {
    /// Unique, and the same on every replica.
    pub id: String,
    /// When it happened.
    pub at: Option<String>,
    /// One of: commit, rollout, operator (a record of the audit log); with `--kind`, also apply and health.
    pub kind: String,
    /// Description of the event.
    pub message: String,
    /// Name of the Git source.
    pub source: Option<String>,
    /// Full commit id.
    pub commit: Option<String>,
    /// Full name of the bundle, if the event concerns exactly one.
    pub bundle: Option<String>,
    /// Name of the cluster.
    pub cluster: Option<String>,
    /// The name in the operator's certificate, drover-hub or drover-spoke.
    pub actor: String,
    /// The operator's `--reason`.
    pub reason: Option<String>,
    /// For a new head: the commits of the push that match the filters, newest first.
    pub commits: Vec<EventCommit>,
    /// Whether the push may have had further commits: it was very large, or rewrote the branch.
    pub commits_incomplete: bool,
    /// For apply and health: the selected clusters that reported it together. `cluster` is set if there is one.
    pub clusters: Vec<String>,
    /// For apply: Applied, Failed or Removed. For health: Healthy, Progressing, Degraded or Unknown.
    pub state: Option<String>,
    /// Those of `clusters` that entered this state more often in this hour. Only the first and the last time are kept.
    pub flapping_clusters: Vec<String>,
    /// For rollout: its number.
    pub rollout: Option<u64>,
    /// For rollout: whether it is a rollback.
    pub is_rollback: bool,
    /// For rollout, one of: started, awaiting_approval, approved, wave_started, held, paused, resumed, cluster_failed, ended.
    #[serde(rename = "type")]
    pub step: Option<String>,
    /// For the type ended, one of: succeeded, partial, failed, aborted, rolled_back, superseded, withdrawn, interrupted.
    pub result: Option<String>,
    /// `at`, for the table.
    #[serde(skip)]
    pub unix_millis: u64,
}

/// A commit of a push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EventCommit {
    /// Full commit id.
    pub id: String,
    /// The author's name, as Git has it.
    pub author: String,
    /// The first line of its message.
    pub subject: String,
    /// Its page on the Git host; null for a local source.
    pub url: Option<String>,
}

impl From<wire::Commit> for EventCommit {
    fn from(commit: wire::Commit) -> Self {
        Self { id: commit.id, author: commit.author, subject: commit.subject, url: non_empty(&commit.url) }
    }
}

/// Output of `drover get assignments`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Assignments {
    /// Name of the cluster.
    pub cluster: String,
    /// The time given with `--at`; null for the present.
    pub at: Option<String>,
    /// Assignments, sorted by bundle.
    pub assignments: Vec<Assignment>,
}

/// A bundle that was assigned to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Assignment {
    /// Full name of the bundle.
    pub bundle: String,
    /// The commit that introduced the assigned content; null if unknown.
    pub commit: Option<String>,
    /// When it was assigned; null if that was before the history began.
    pub assigned: Option<String>,
    /// `assigned`, for the table.
    #[serde(skip)]
    pub assigned_unix_millis: u64,
}

impl From<wire::Event> for Event {
    fn from(event: wire::Event) -> Self {
        let kind = event.kind().name();
        Self {
            id: event.id,
            at: rfc3339(millis(event.time)),
            kind: kind.into(),
            message: event.message,
            source: non_empty(&event.source),
            commit: non_empty(&event.commit),
            bundle: non_empty(&event.bundle),
            cluster: non_empty(&event.cluster),
            actor: event.actor,
            reason: non_empty(&event.reason),
            commits: event.commits.into_iter().map(EventCommit::from).collect(),
            commits_incomplete: event.commits_incomplete,
            clusters: event.clusters,
            state: non_empty(&event.state),
            flapping_clusters: event.flapping_clusters,
            rollout: (event.rollout > 0).then_some(event.rollout),
            is_rollback: event.is_rollback,
            step: non_empty(&event.r#type),
            result: non_empty(&event.result),
            unix_millis: millis(event.time),
        }
    }
}

impl From<wire::Assignment> for Assignment {
    fn from(assignment: wire::Assignment) -> Self {
        let assigned_unix_millis = millis(assignment.assign_time);
        let (commit, assigned) = (non_empty(&assignment.commit), rfc3339(assigned_unix_millis));
        Self { bundle: assignment.bundle, commit, assigned, assigned_unix_millis }
    }
}
