//! Operator requests, as stored in the log.

use hub_desired::goal::Bits;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::{AccessAction, CaAction, Token};

/// An audited request from an operator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OperatorRequest {
    /// The client's request id: a repetition returns the first result.
    pub request: String,
    /// See [`Subject::actor`](super::Subject::actor).
    #[serde(rename = "who")]
    pub actor: String,
    #[serde(rename = "why")]
    pub reason: String,
    /// For an approval, the groups of a signed-in user. From level 10.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(rename = "deed")]
    pub action: OperatorAction,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum OperatorAction {
    CreateToken(Token),
    CreateReplicaToken {
        id: String,
        /// SHA-256 of the secret.
        secret: Digest,
        expires_unix_millis: u64,
    },
    RemoveReplica(u64),
    /// Drops a cluster's record immediately. Its objects stay, with their owner labels.
    RemoveCluster(String),
    /// Removes a cluster gracefully: its spoke releases all bundles before the record is dropped.
    Leave {
        cluster: String,
        /// Whether objects are deleted, subject to the deletion guard. Otherwise they stay and lose their owner labels.
        deletes_objects: bool,
    },
    /// Suspends one bundle in a cluster, or the whole cluster.
    Suspend {
        cluster: String,
        /// Full name of the bundle; `None`: the whole cluster.
        bundle: Option<String>,
        #[serde(rename = "span_millis")]
        duration_millis: u64,
    },
    /// Records that a backup, which includes the hub's keys, was taken.
    Backup,
    /// Lets a recovered hub change assignments again.
    ResumeHub,
    /// Ends a suspension early.
    Resume {
        cluster: String,
        /// Full name of the bundle; `None`: the whole cluster.
        bundle: Option<String>,
    },
    /// Lets a different cluster enroll under this name.
    ReplaceCluster(String),
    RevokeCluster(String),
    /// Accepts a commit that does not descend from the source's accepted head.
    ApproveRewind {
        source: String,
        commit: String,
    },
    Rollout {
        bundle: String,
        /// Digest of the goal that the operator reviewed. The action is refused for any other.
        goal: Digest,
        #[serde(rename = "order")]
        action: RolloutAction,
    },
    ApproveDeletions {
        bundle: String,
        /// The [`held_digest`](crate::state::held_digest) of the deletions that the operator reviewed.
        shown: Digest,
    },
    Access(AccessAction),
    /// From level 6.
    Ca(CaAction),
    /// From level 9.
    Freeze(super::FreezeAction),
    /// Records that a log was opened. From level 9.
    ReadLog {
        cluster: String,
        bundle: String,
        /// Empty for the output of a playbook, whose kind of run is in `container`.
        pod: String,
        container: String,
    },
    /// From level 9.
    BulkSuspension(BulkSuspension),
    /// Revokes the join token with this id. From level 10.
    RevokeToken(String),
}

/// Starts or ends the same suspension in many clusters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BulkSuspension {
    /// Only for the audit log; `clusters` also depends on the operator's scope.
    pub selector: String,
    pub clusters: Bits,
    /// Full name of the bundle; `None`: the whole clusters.
    pub bundle: Option<String>,
    /// `None` ends the suspension.
    pub duration_millis: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum RolloutAction {
    /// Starts no further clusters.
    Pause,
    /// Continues after a pause or despite failures.
    Resume,
    Approve {
        /// Index in the policy.
        wave: u32,
    },
    /// Gives one or all failed clusters a new deadline, or restarts an aborted rollout.
    Retry { cluster: Option<String> },
    /// Excludes a cluster from this rollout.
    Skip { cluster: String },
    /// Stops the rollout. Its content is not retried automatically.
    Abort,
    /// Stops the rollout and starts the queued one.
    Supersede,
    /// Ignores soaks, windows and failure budgets.
    Expedite,
    /// Returns all clusters to an older revision, or a release without one, and pins it, whatever Git says.
    RollBack { to: Digest },
    /// Follows Git again after a rollback.
    Unpin,
    /// Starts an eligible commit in a later stage, and approves a wave: by default the next that needs it. From level 9.
    Promote { commit: String, wave: Option<u32> },
    /// Starts a commit in a later stage although the earlier ones have not proven it. From level 9.
    Hotfix { commit: String },
}
