//! What operators do.

use proto_model::Digest;
use serde::{Deserialize, Serialize};

use super::Token;

/// What an operator did, recorded with who and why.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Act {
    /// The client's request id: a repetition returns the first result.
    pub request: String,
    /// Who: the name in the operator's certificate.
    pub who: String,
    /// Why, in the operator's words.
    pub why: String,
    /// What.
    pub deed: Deed,
}

/// What operators can do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Deed {
    /// A join token was made.
    CreateToken(Token),
    /// A token for a new replica of the hub was made.
    CreateReplicaToken {
        /// Public name of the token.
        id: String,
        /// SHA-256 of its secret.
        secret: Digest,
        /// End of its life, milliseconds since 1970.
        expires_unix_millis: u64,
    },
    /// A replica of the hub was removed.
    RemoveReplica(u64),
    /// A cluster is forgotten at once; what runs there stays, with our marks on it.
    RemoveCluster(String),
    /// A cluster leaves the fleet: it lets go of what it runs, and then it is forgotten.
    Leave {
        /// Name of the cluster.
        cluster: String,
        /// Whether its objects are deleted, as far as the guard lets them go; else they stay without our marks.
        deletes_objects: bool,
    },
    /// A bundle in a cluster, or the whole cluster, is left alone for a while.
    Suspend {
        /// Name of the cluster.
        cluster: String,
        /// Full name of the bundle; `None`: the whole cluster.
        bundle: Option<String>,
        /// For how long, in milliseconds.
        span_millis: u64,
    },
    /// The hub was written into a backup, its keys with it.
    Backup,
    /// A hub that was recovered decides again.
    ResumeHub,
    /// A suspension ends before its time.
    Resume {
        /// Name of the cluster.
        cluster: String,
        /// Full name of the bundle; `None`: the whole cluster.
        bundle: Option<String>,
    },
    /// The cluster behind a name is another one from now on.
    ReplaceCluster(String),
    /// The certificate of a cluster is worth nothing any more.
    RevokeCluster(String),
    /// A rewind of a source is meant.
    ApproveRewind {
        /// Name of the source.
        source: String,
        /// The commit that may become its head.
        commit: String,
    },
    /// Somebody steers a rollout.
    Rollout {
        /// Full name of the bundle.
        bundle: String,
        /// Names the goal of the rollout that was shown; another one is left alone.
        goal: Digest,
        /// What is wanted of it.
        order: Order,
    },
    /// Deletions that the guard holds may go.
    ApproveDeletions {
        /// Full name of the bundle.
        bundle: String,
        /// Names what was shown, `check::held_digest`; anything else is not approved.
        shown: Digest,
    },
}

/// What somebody wants of a rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Order {
    /// Nobody else is given the goal for now.
    Pause,
    /// It goes on, whatever failed so far.
    Resume,
    /// A wave may begin.
    Approve {
        /// The wave, by its place in the policy.
        wave: u32,
    },
    /// A cluster that failed, or all of them, are waited for anew; or what was aborted begins again.
    Retry {
        /// Name of the cluster.
        cluster: Option<String>,
    },
    /// A cluster is left out.
    Skip {
        /// Name of the cluster.
        cluster: String,
    },
    /// It ends where it is, and what it brought is not tried again by itself.
    Abort,
    /// It gives way to what waits for its end.
    Supersede,
    /// Soak, windows and budgets do not count.
    Expedite,
    /// All clusters go back to an older release, and stay there whatever Git wants.
    RollBack {
        /// Its address.
        to: Digest,
    },
    /// They follow Git again.
    Unpin,
}
