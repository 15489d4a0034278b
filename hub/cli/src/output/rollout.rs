//! JSON documents for `drover rollout`, `wait`, `history` and `simulate`. The compatibility rules of [`super::document`] apply.

use proto_wire::{millis, status};
use schemars::JsonSchema;
use serde::Serialize;

use super::assessment::{Headline, RolloutAssessment};
use super::failing::Failing;
use super::non_empty;
use super::preview::Commit;
use super::summary::ErrorCount;
use super::time::rfc3339;

/// Output of `drover rollout list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Rollouts {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// One rollout per bundle, sorted by bundle name.
    pub rollouts: Vec<Rollout>,
}

/// Output of `drover rollout describe` and `drover rollout watch`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Rollout {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Increases by one with each rollout of the bundle; 0 before the first.
    pub number: u64,
    /// SHA-256 of the release being rolled out, in hexadecimal.
    pub release: String,
    /// Full id of the commit that introduced the release; null if not recorded.
    pub commit: Option<String>,
    /// How far the waves are. One of: running, failed, paused, aborted, done. "done" does not imply success; see
    /// `status`.
    pub state: String,
    /// One of, worst first: failed, rolling_back, rolled_back, aborted, blocked, paused, awaiting_approval, incomplete, running,
    /// succeeded. Null if a newer hub reports another.
    pub status: Option<String>,
    /// The cause of `status`; null if there is none.
    pub message: Option<String>,
    /// The hub's judgement.
    #[serde(flatten)]
    pub assessment: RolloutAssessment,
    /// Present while updated clusters are failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing: Option<Failing>,
    /// The commit of the release that is failing, has failed or was rolled back after a failure. Not in `rollout list`;
    /// omitted if there is none, or the hub no longer knows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_commit: Option<Commit>,
    /// The frequent errors whose clusters have something in common. Only in `rollout describe`; omitted if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors_with_hints: Vec<ErrorCount>,
    /// Who paused or aborted the rollout, and why; otherwise null.
    pub stopped_by: Option<Attribution>,
    /// The wave that exceeded its failure budget; otherwise null.
    pub failed_wave: Option<String>,
    /// Whether this rollout is a rollback.
    pub is_rollback: bool,
    /// Whether a release waits for an older one to finish its wave, or for an abort or a rollback to end.
    pub has_queued: bool,
    /// The release that the bundle is pinned to; null if it follows Git.
    pub pinned: Option<String>,
    /// Who pinned the bundle, and why; otherwise null.
    pub pinned_by: Option<Attribution>,
    /// Who expedited the rollout (no soak times, maintenance windows or budgets), and why; otherwise null.
    pub expedited: Option<Attribution>,
    /// Whether the policy continues the rollout despite failures (onFailure: continue).
    pub continues_on_failure: bool,
    /// Whether the hub has stopped starting updates because it may itself be the reason that many clusters are not
    /// reporting.
    pub impaired: bool,
    /// Number of clusters that should run the release.
    pub clusters: u64,
    /// Number of clusters that are Applied and Healthy on the release.
    pub healthy: u64,
    /// Number of clusters that are failed now. The waves also count those that have recovered.
    pub failed: u64,
    /// Waves and their groups, in rollout order.
    pub waves: Vec<Wave>,
    /// Up to 50 clusters that the last rollback has not restored, worst first.
    pub not_rolled_back: Vec<NotRolledBack>,
    /// Number of such clusters that are not listed.
    pub not_rolled_back_more: u64,
    /// Identifies the rollout's goal. Commands send it back so that they cannot affect a newer rollout.
    #[serde(skip)]
    pub goal: Vec<u8>,
    /// Whether `message` describes an error in Git.
    #[serde(skip)]
    pub blocked_by_defect: bool,
    /// Whether it is aborted, and the hub would refuse a retry.
    #[serde(skip)]
    pub cannot_retry: bool,
    /// Number of clusters that it has assigned the release to.
    #[serde(skip)]
    pub updated: u64,
    /// Up to 20 clusters that are offline, suspended or not joined, if the current wave waits only for such clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited_clusters: Vec<String>,
    /// What the clusters' verdicts do not cover, and what a rollback has left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The number of clusters whose generated values are not rendered yet; absent if there are none.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub unrendered_clusters: u64,
    /// Older releases that are still in later waves, or have failed there, newest first; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierRollout>,
}

/// A rollout that a newer one of the same bundle has not replaced in all waves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EarlierRollout {
    /// As in `drover history`.
    pub number: u64,
    /// Full id of its commit.
    pub commit: String,
    /// Like the `status` of the newest rollout.
    pub status: Option<String>,
    /// The cause of `status`; null if there is none.
    pub message: Option<String>,
    /// The wave that it has reached.
    pub wave: String,
    /// Number of clusters that are Applied and Healthy on its release.
    pub healthy: u64,
    /// Number of clusters in which it has failed.
    pub failed: u64,
}

/// Who took an action, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Attribution {
    /// The name in the operator's certificate.
    pub actor: String,
    /// The reason given; null if there is none.
    pub reason: Option<String>,
}

/// A wave, or one group within a wave.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Wave {
    /// Name of the wave and its group.
    pub title: String,
    /// Position of the wave in the policy, starting at 1.
    pub wave: u32,
    /// One of: pending, awaiting_approval, running, soaking, paused, failed, aborted, done.
    pub status: String,
    /// Remaining soak time in seconds; 0 if the wave is not soaking.
    pub soak_remaining_secs: u64,
    /// Number of clusters that may update at the same time.
    pub slots: u64,
    /// Number of clusters in the wave.
    pub clusters: u64,
    /// Number of clusters that are Applied and Healthy on the release.
    pub healthy: u64,
    /// Number of clusters that have the release but are not Applied and Healthy yet.
    pub updating: u64,
    /// Number of the updating clusters that report a failure; absent if there are none.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub failing: u64,
    /// Number of clusters that failed or missed the deadline.
    pub failed: u64,
    /// Number of the failed clusters in which the release works again; absent if there are none.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub recovered: u64,
    /// Number of clusters that are not reporting.
    pub offline: u64,
    /// Number of clusters that are waiting for a maintenance window.
    pub awaiting_window: u64,
    /// Number of clusters that are blocked by the deletion guard.
    pub held: u64,
    /// When the wave started; null if it has not.
    pub began: Option<String>,
    /// Who approved the wave, and why; otherwise null.
    pub approved: Option<Attribution>,
    /// Whether the wave lacks an approval that its policy asks for, also before its turn.
    pub needs_approval: bool,
    /// Number of signed-in people who must approve the wave; absent if its policy asks for none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approvals_required: Option<u32>,
    /// Those who have approved it so far; absent if nobody has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvers: Vec<Attribution>,
    /// Up to 20 clusters that have failed, are updating or are blocking the wave.
    pub issues: Vec<ClusterIssue>,
    /// Number of such clusters that are not listed.
    pub issues_more: u64,
    /// Why a metric gate holds or failed the wave; absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metric_gate: Option<String>,
}

/// A cluster that has failed or is not healthy on the release yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ClusterIssue {
    /// Cluster name.
    pub cluster: String,
    /// True if the cluster has failed; false if its deadline has not passed yet.
    pub failed: bool,
    /// True if the release works again in a cluster that has failed; absent otherwise.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub recovered: bool,
    /// True if the cluster does not have the release, is not reporting and is blocking its wave.
    pub awaited: bool,
    /// Present and true if the cluster is pulling the release's images, or cannot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pulling: bool,
    /// Present and true if the cluster's wave has come but cannot update it now, as when it is suspended or offline.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
    /// Present and true if the cluster reports a failure, and still has time to recover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failing: bool,
    /// The spoke's last report, or a note that it is not reporting.
    pub message: String,
}

/// Output of `drover history`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct History {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Rollouts, newest first. The first is the current one.
    pub rollouts: Vec<PastRollout>,
}

/// A cluster that does not run the target of a rollback, or is not Healthy on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct NotRolledBack {
    /// Cluster name.
    pub cluster: String,
    /// One of: unhealthy, nothing_to_return_to, stopped, unsupported, guard, held, frozen, suspended, offline, updating.
    pub reason: String,
    /// The reason in words.
    pub message: String,
}

impl From<status::NotRolledBack> for NotRolledBack {
    fn from(status::NotRolledBack { cluster, reason, message }: status::NotRolledBack) -> Self {
        Self { cluster, reason, message }
    }
}

/// Summary of a current or past rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PastRollout {
    /// Increases by one with each rollout of the bundle; 0 if the bundle updates all clusters at once.
    pub number: u64,
    /// SHA-256 of the release, in hexadecimal.
    pub release: String,
    /// Full id of the commit that introduced the release; null if not recorded.
    pub commit: Option<String>,
    /// Whether the rollout was a rollback.
    pub is_rollback: bool,
    /// One of: running, superseded, failed, paused, aborted, done.
    pub state: String,
    /// Who paused or aborted the rollout, and why; otherwise null.
    pub stopped_by: Option<Attribution>,
    /// Whether a rollback undid this rollout in all clusters.
    pub rolled_back: bool,
    /// Who requested this rollback, or the one that undid this rollout, and why; null if it was automatic or is not
    /// recorded.
    pub rolled_back_by: Option<Attribution>,
    /// When the rollout finished or was replaced; null while it is in progress.
    pub ended: Option<String>,
    /// Number of clusters that it updated.
    pub updated: u64,
    /// The waves that started.
    pub waves: Vec<PastWave>,
    /// Up to 50 clusters that failed.
    pub failed: Vec<ClusterIssue>,
    /// Number of failed clusters that are not listed.
    pub failed_more: u64,
    /// Number of clusters that this rollback, or the one that followed this rollout, has not restored.
    pub not_rolled_back: u64,
    /// Start of the first wave, for relative times in the table.
    #[serde(skip)]
    pub began_unix_millis: u64,
    /// For the current rollout, its [`Rollout::status`], which the table shows.
    #[serde(skip)]
    pub status: Option<String>,
}

/// A wave that started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PastWave {
    /// Name of the wave and its group.
    pub title: String,
    /// When the wave started.
    pub began: Option<String>,
    /// When the next wave became due or the rollout ended; null while the wave is running.
    pub ended: Option<String>,
    /// Who approved the wave, and why; null if it needed no approval.
    pub approved: Option<Attribution>,
    /// The signed-in people who approved it; absent unless its policy asked for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub approvers: Vec<Attribution>,
}

/// Output of `drover wait`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CommitStatus {
    /// Full commit id, or the requested prefix if the hub does not know the commit.
    pub commit: String,
    /// The source that has the commit; null if none has.
    pub source: Option<String>,
    /// One of: succeeded, failed, in_progress, unknown (the hub has not seen the commit). The last two mean that the
    /// wait timed out.
    pub state: String,
    /// The cause of a failure, or what the commit is waiting for.
    pub message: String,
    /// The same with its parts.
    pub headline: Option<Headline>,
    /// Number of selected deployments. A deployment is one bundle in one cluster.
    pub deployments: u32,
    /// Number of those that run the commit or a later one, and are Applied and Healthy.
    pub deployments_ready: u32,
    /// Number of selected clusters that are offline or have not joined.
    pub offline: u32,
    /// The names of up to 20 of them.
    pub offline_clusters: Vec<String>,
    /// Present while the commit is in progress and selected clusters are failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing: Option<Failing>,
}

/// Output of `drover simulate`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Simulation {
    /// Simulated events, in order.
    pub events: Vec<Event>,
    /// Total simulated time, in seconds.
    pub ended_secs: u64,
    /// Why the rollout would not finish; null if it would.
    pub stopped: Option<String>,
    /// Number of clusters to update, summed over all bundles.
    pub wanted: u64,
    /// Number of those clusters that were updated.
    pub reached: u64,
}

/// An event in a simulation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Event {
    /// Seconds since the start of the simulation.
    pub at_secs: u64,
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Description of the event.
    pub message: String,
}

/// The values of [`Rollout::status`], worst first.
pub(crate) const STATUSES: [(status::RolloutState, &str); 10] = [
    (status::RolloutState::Failed, "failed"),
    (status::RolloutState::RollingBack, "rolling_back"),
    (status::RolloutState::RolledBack, "rolled_back"),
    (status::RolloutState::Aborted, "aborted"),
    (status::RolloutState::Blocked, "blocked"),
    (status::RolloutState::Paused, "paused"),
    (status::RolloutState::AwaitingApproval, "awaiting_approval"),
    (status::RolloutState::Incomplete, "incomplete"),
    (status::RolloutState::Running, "running"),
    (status::RolloutState::Succeeded, "succeeded"),
];

impl Rollout {
    /// The finer state if this version knows it, and otherwise the state of the waves.
    pub(crate) fn status_or_state(&self) -> &str {
        self.status.as_deref().unwrap_or(&self.state)
    }

    /// The commit that tables show.
    pub(crate) fn shown_commit(&self) -> Option<&str> {
        self.assessment.change_commit.as_deref().or(self.commit.as_deref())
    }

    /// The state for people. Programs keep seeing `running` while clusters are failing.
    pub(crate) fn shown_state(&self) -> &str {
        match self.status_or_state() {
            "running" if self.failing.is_some() => "failing",
            state => state,
        }
    }
}

impl From<status::GetCommitStatusResponse> for CommitStatus {
    fn from(response: status::GetCommitStatusResponse) -> Self {
        let state = match response.state() {
            status::CommitState::Succeeded => "succeeded",
            status::CommitState::Failed => "failed",
            status::CommitState::InProgress => "in_progress",
            status::CommitState::Unknown | status::CommitState::Unspecified => "unknown",
        };
        Self {
            commit: response.commit,
            source: non_empty(&response.source),
            state: state.into(),
            message: response.message,
            headline: response.headline.as_ref().map(Into::into),
            deployments: response.deployments,
            deployments_ready: response.deployments_ready,
            offline: response.offline,
            offline_clusters: response.offline_clusters,
            failing: response.failing.map(Into::into),
        }
    }
}

impl From<status::Attribution> for Attribution {
    fn from(status::Attribution { actor, reason }: status::Attribution) -> Self {
        Self { actor, reason: non_empty(&reason) }
    }
}

impl From<status::ClusterIssue> for ClusterIssue {
    fn from(issue: status::ClusterIssue) -> Self {
        Self {
            cluster: issue.cluster,
            failed: issue.failed,
            recovered: issue.recovered,
            awaited: issue.awaited,
            pulling: issue.pulling,
            held: issue.held,
            failing: issue.failing,
            message: issue.message,
        }
    }
}

impl From<status::Wave> for Wave {
    fn from(wave: status::Wave) -> Self {
        let (state, soak_remaining_secs) = (wave.state(), wave.soak_remaining_millis.div_ceil(1_000));
        let issues: Vec<ClusterIssue> = wave.issues.into_iter().map(Into::into).collect();
        Self {
            title: wave.title,
            wave: wave.index + 1,
            status: state.name(),
            soak_remaining_secs,
            slots: wave.max_concurrent.into(),
            clusters: wave.clusters.into(),
            healthy: wave.healthy.into(),
            updating: wave.updating.into(),
            failing: wave.failing.into(),
            failed: wave.failed.into(),
            recovered: wave.recovered.into(),
            offline: wave.offline.into(),
            awaiting_window: wave.awaiting_window.into(),
            held: wave.held.into(),
            began: rfc3339(millis(wave.start_time)),
            approved: wave.approved_by.map(Into::into),
            needs_approval: wave.needs_approval,
            approvals_required: Some(wave.approvals_required).filter(|count| *count > 0),
            approvers: wave.approvers.into_iter().map(Into::into).collect(),
            issues,
            issues_more: wave.issues_omitted.into(),
            metric_gate: non_empty(&wave.metric_gate),
        }
    }
}

impl From<status::RolloutDetails> for Rollout {
    fn from(rollout: status::RolloutDetails) -> Self {
        Self {
            state: rollout.phase().name().into(),
            status: STATUSES.iter().find(|(state, _)| *state == rollout.state()).map(|(_, name)| (*name).into()),
            message: non_empty(&rollout.message),
            bundle: rollout.bundle,
            assessment: rollout.assessment.unwrap_or_default().into(),
            number: rollout.number,
            release: rollout.release,
            commit: non_empty(&rollout.commit),
            stopped_by: rollout.stopped_by.map(Into::into),
            failed_wave: non_empty(&rollout.failed_wave),
            is_rollback: rollout.is_rollback,
            has_queued: rollout.has_queued,
            pinned: non_empty(&rollout.pinned),
            pinned_by: rollout.pinned_by.map(Into::into),
            expedited: rollout.expedited_by.map(Into::into),
            continues_on_failure: rollout.continues_on_failure,
            impaired: rollout.impaired,
            clusters: rollout.clusters.into(),
            healthy: rollout.healthy_clusters.into(),
            failed: rollout.failed_clusters.into(),
            waves: rollout.waves.into_iter().map(Into::into).collect(),
            not_rolled_back: rollout.not_rolled_back.into_iter().map(Into::into).collect(),
            not_rolled_back_more: rollout.not_rolled_back_omitted.into(),
            goal: rollout.goal.to_vec(),
            blocked_by_defect: rollout.blocked_by_defect,
            cannot_retry: rollout.cannot_retry,
            updated: rollout.updated_clusters.into(),
            unrendered_clusters: rollout.unrendered_clusters.into(),
            awaited_clusters: rollout.awaited_clusters,
            notes: rollout.notes,
            failing: rollout.failing.map(Into::into),
            failed_commit: None,
            errors_with_hints: Vec::new(),
            earlier: rollout.earlier.into_iter().filter(|earlier| !earlier.replaced).map(Into::into).collect(),
        }
    }
}

impl From<status::EarlierRollout> for EarlierRollout {
    fn from(rollout: status::EarlierRollout) -> Self {
        Self {
            status: STATUSES.iter().find(|(state, _)| *state == rollout.state()).map(|(_, name)| (*name).into()),
            message: non_empty(&rollout.message),
            number: rollout.number,
            commit: rollout.commit,
            wave: rollout.wave,
            healthy: rollout.healthy_clusters.into(),
            failed: rollout.failed_clusters.into(),
        }
    }
}

impl From<status::PastRollout> for PastRollout {
    fn from(past: status::PastRollout) -> Self {
        let began_unix_millis = millis(past.start_time.or_else(|| past.waves.first()?.start_time));
        let wave = |wave: status::PastWave| PastWave {
            title: wave.title,
            began: rfc3339(millis(wave.start_time)),
            ended: rfc3339(millis(wave.end_time)),
            approved: wave.approved_by.map(Into::into),
            approvers: wave.approvers.into_iter().map(Into::into).collect(),
        };
        Self {
            state: past.phase().name().into(),
            number: past.number,
            release: past.release,
            commit: non_empty(&past.commit),
            is_rollback: past.is_rollback,
            stopped_by: past.stopped_by.map(Into::into),
            rolled_back: false,
            rolled_back_by: past.requested_by.map(Into::into),
            ended: rfc3339(millis(past.end_time)),
            updated: past.updated_clusters.into(),
            waves: past.waves.into_iter().map(wave).collect(),
            failed: past.failed.into_iter().map(Into::into).collect(),
            failed_more: past.failed_omitted.into(),
            not_rolled_back: past.not_rolled_back.into(),
            began_unix_millis,
            status: None,
        }
    }
}
