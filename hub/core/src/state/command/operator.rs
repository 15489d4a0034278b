//! Operator requests, as stored in the log.

use hub_desired::goal::Bits;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::{AccessAction, CaAction, Token};

/// An audited request from an operator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OperatorRequest {
    /// The client's request id: a repetition returns the first result.
    pub request: String,
    /// See [`Subject::actor`](super::Subject::actor).
    #[serde(rename = "who")]
    pub actor: String,
    #[serde(rename = "why")]
    pub reason: String,
    /// For an approval, the groups of a signed-in user.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    #[serde(rename = "deed")]
    pub action: OperatorAction,
    /// The leader's result or refusal, for an action that concerns delivery. A client leaves it `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<Result<String, String>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum OperatorAction {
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
        /// The [goal](hub_delivery::Delivery::goal) that the operator reviewed. An approval is for that release, and any
        /// other action is refused once the stage has a newer one. `None` accepts any.
        goal: Option<Digest>,
        #[serde(rename = "order")]
        action: RolloutAction,
    },
    ApproveDeletions {
        bundle: String,
        /// The [`held_digest`](hub_delivery::held_digest) of the deletions that the operator reviewed.
        shown: Digest,
    },
    Access(AccessAction),
    Ca(CaAction),
    Freeze(super::FreezeAction),
    /// Records that a log was opened.
    ReadLog {
        cluster: String,
        bundle: String,
        /// Empty for the output of a playbook, whose kind of run is in `container`.
        pod: String,
        container: String,
    },
    BulkSuspension(BulkSuspension),
    /// Revokes the join token with this id.
    RevokeToken(String),
}

/// Starts or ends the same suspension in many clusters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BulkSuspension {
    /// Only for the audit log; `clusters` also depends on the operator's scope.
    pub selector: String,
    pub clusters: Bits,
    /// Full name of the bundle; `None`: the whole clusters.
    pub bundle: Option<String>,
    /// `None` ends the suspension.
    pub duration_millis: Option<u64>,
}

/// A [`hub_delivery::Verb`] with the names of clusters. A commit can be abbreviated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum RolloutAction {
    Pause,
    Resume,
    /// By default, the first waiting wave of the newest release that has one.
    Approve {
        commit: Option<String>,
        /// Index in the policy.
        wave: Option<u32>,
    },
    Retry {
        cluster: Option<String>,
    },
    Skip {
        cluster: String,
    },
    Abort,
    Supersede,
    Expedite,
    RollBack {
        /// A rollout's number, a commit, a release or a goal. By default, the release before the one that clusters run.
        to: Option<String>,
    },
    Unpin,
    Hotfix {
        commit: String,
    },
}
