//! The JSON document of `drover get stages`. The compatibility rules of [`super::document`] apply.

use proto_wire::{millis, status as wire};
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;
use super::time::rfc3339;

/// Output of `drover get stages`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Stages {
    /// Sorted by pipeline, each from its first stage.
    pub stages: Vec<Stage>,
}

/// A bundle that has `promotedFrom`, or that another bundle names in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Stage {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The previous stage; null for a first stage.
    pub promoted_from: Option<String>,
    /// The first stage of its chain.
    pub pipeline: String,
    /// The commit that it runs or is rolling out; null before its first release.
    pub commit: Option<String>,
    /// Whether it has proven that commit.
    pub proven: bool,
    /// Set if that commit skipped the earlier stages.
    pub hotfix: Option<Hotfix>,
    /// The status of its rollout, as in `drover rollout list`.
    pub status: Option<String>,
    /// The cause of that status.
    pub message: Option<String>,
    /// The newest eligible candidate.
    pub next_commit: Option<String>,
    /// The commits that have not been promoted to it, newest first.
    pub candidates: Vec<Candidate>,
}

/// The order that started a commit without proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Hotfix {
    /// The operator who started the hotfix.
    pub actor: String,
    /// The reason in the audit log.
    pub reason: String,
}

/// A commit that has not been promoted to a stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Candidate {
    /// Full id.
    pub commit: String,
    /// One of: eligible, waiting, failed, rolled_back, skipped.
    pub eligibility: String,
    /// The cause of its eligibility.
    pub message: String,
    /// When the hub accepted it.
    pub accepted: Option<String>,
    /// The number of clusters that it would change; null if the bundle also runs outside your scope.
    pub changed_clusters: Option<u32>,
}

impl From<wire::Stage> for Stage {
    fn from(stage: wire::Stage) -> Self {
        let status =
            |rollout: &wire::Rollout| rollout.state().as_str_name().trim_start_matches("ROLLOUT_STATE_").to_lowercase();
        Self {
            bundle: stage.bundle,
            promoted_from: non_empty(&stage.promoted_from),
            pipeline: stage.pipeline,
            commit: non_empty(&stage.commit),
            proven: stage.proven,
            hotfix: stage.hotfix.map(|by| Hotfix { actor: by.actor, reason: by.reason }),
            status: stage.rollout.as_ref().map(status),
            message: stage.rollout.and_then(|rollout| non_empty(&rollout.message)),
            next_commit: non_empty(&stage.next_commit),
            candidates: stage.candidates.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<wire::Candidate> for Candidate {
    fn from(candidate: wire::Candidate) -> Self {
        Self {
            eligibility: candidate.eligibility().as_str_name().trim_start_matches("ELIGIBILITY_").to_lowercase(),
            commit: candidate.commit,
            message: candidate.message,
            accepted: rfc3339(millis(candidate.accept_time)),
            changed_clusters: candidate.changed_clusters,
        }
    }
}
