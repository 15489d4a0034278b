//! JSON documents for `drover get tokens`, `drover get audit` and `drover hub`. The compatibility rules of
//! [`super::document`] apply.

use proto_wire::{millis, status as wire};
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;
use super::time::rfc3339;

/// Output of `drover get tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Tokens {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// Join tokens, sorted by id.
    pub tokens: Vec<Token>,
}

/// A join token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Token {
    /// Token id.
    pub id: String,
    /// Globs of the cluster names that may join with the token.
    pub names: Vec<String>,
    /// Labels for the clusters that join with the token.
    pub labels: std::collections::BTreeMap<String, String>,
    /// Number of clusters that have joined with the token.
    pub used: u32,
    /// Number of clusters that can still join.
    pub uses_left: u32,
    /// Whether the token was revoked.
    pub revoked: bool,
    /// When the token expires; null if never.
    pub expires: Option<String>,
    /// `expires`, for relative times in the table.
    #[serde(skip)]
    pub expires_unix_millis: u64,
}

/// Output of `drover get audit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AuditLog {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// Audit log entries, oldest first.
    pub audit: Vec<Audit>,
}

/// An audit log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Audit {
    /// When the action happened.
    pub at: Option<String>,
    /// The name in the operator's certificate, cluster:NAME for a management cluster, or drover-hub for the hub's own
    /// actions.
    pub actor: String,
    /// Description of the action.
    pub action: String,
    /// The operator's `--reason`; null if none was given.
    pub reason: Option<String>,
    /// `at`, for relative times in the table.
    #[serde(skip)]
    pub unix_millis: u64,
}

/// Output of `drover hub status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Replicas {
    /// Index of the last hub log entry that this output reflects.
    pub applied_index: u64,
    /// Replicas, sorted by id.
    pub replicas: Vec<Replica>,
    /// When a backup was last stored, in RFC 3339; null if the hub has recorded none.
    pub last_backup: Option<String>,
    /// What keeps the hub from deploying, apart from the state of each replica.
    pub blockers: Vec<Blocker>,
}

/// A condition that keeps the hub from deploying, or endangers its majority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Blocker {
    /// One of: OldDirectory, AwaitingResume, SourceUnavailable, ReplicaCopied, AddressUnannounced, ReplicaLost,
    /// ReplicaSlow, LinkBroken. Releases may add codes.
    pub reason: String,
    /// The cause and the next step.
    pub message: String,
    /// Whether it makes the command exit 1; false for the pause after a restore, and for a team's source.
    pub fault: bool,
}

impl From<proto_wire::status::Blocker> for Blocker {
    fn from(blocker: proto_wire::status::Blocker) -> Self {
        Self { reason: blocker.reason, message: blocker.message, fault: blocker.fault }
    }
}

/// A hub replica, as seen by the replica that served the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Replica {
    /// Replica id, 16 hexadecimal digits.
    pub replica: String,
    /// Address at which other replicas reach it; null if it has not announced one yet.
    pub address: Option<String>,
    /// One of: leader, voter, learner (still catching up, does not vote yet).
    pub role: String,
    /// Whether it is reachable from the replica that served the request.
    pub reachable: bool,
    /// Index of the last log entry that it has applied; null if unknown.
    pub applied_index: Option<u64>,
    /// Number of spokes connected to it.
    pub clusters: u64,
    /// Why a learner cannot become a voter, and the next step; otherwise null.
    pub not_voting_reason: Option<String>,
    /// The highest fleet level that its program supports; null if it is unreachable, or if a hub before 0.3.0 answered.
    pub level: Option<u32>,
    /// Whether it answers `/readyz` with 200; null if it is unreachable, or older than 0.4.0.
    pub ready: Option<bool>,
    /// Why it is not ready, and the next step; otherwise null.
    pub not_ready_reason: Option<String>,
    /// How far its clock is ahead of the majority's, or behind if negative; null if unknown.
    pub clock_skew_secs: Option<i64>,
    /// Whether it is stalled or has no leader, or its clock is off by more than 30 seconds.
    pub faulty: bool,
}

impl From<wire::Replica> for Replica {
    fn from(replica: wire::Replica) -> Self {
        let applied_index = replica.reachable.then_some(replica.applied_index);
        let role = match (replica.leader, replica.voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        Self {
            replica: format!("{:016x}", replica.id),
            address: non_empty(&replica.peer_address).or_else(|| non_empty(&replica.address)),
            role: role.to_owned(),
            reachable: replica.reachable,
            applied_index,
            clusters: replica.clusters.into(),
            not_voting_reason: non_empty(&replica.not_voting_reason),
            level: Some(replica.level).filter(|level| *level > 0),
            ready: replica.ready,
            not_ready_reason: non_empty(&replica.not_ready_reason),
            clock_skew_secs: replica.clock_skew_millis.map(|millis| (millis + 500).div_euclid(1_000)),
            faulty: replica.faulty,
        }
    }
}

impl From<wire::JoinToken> for Token {
    fn from(token: wire::JoinToken) -> Self {
        Self {
            id: token.id,
            names: token.names,
            labels: token.labels.into_iter().collect(),
            used: token.used,
            uses_left: token.uses_left,
            revoked: token.revoked,
            expires: rfc3339(millis(token.expire_time)),
            expires_unix_millis: millis(token.expire_time),
        }
    }
}

impl From<wire::AuditRecord> for Audit {
    fn from(entry: wire::AuditRecord) -> Self {
        Self {
            at: rfc3339(millis(entry.time)),
            actor: entry.actor,
            action: entry.message,
            reason: non_empty(&entry.reason),
            unix_millis: millis(entry.time),
        }
    }
}

/// Recovery mode: the hub started from an older state and deploys nothing until `drover hub resume`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Recovery {
    /// When recovery mode began.
    pub since: Option<String>,
    /// Time of the state that the hub started from.
    pub state: Option<String>,
    /// Number of joined clusters that have not reported their current state yet.
    pub unreported_clusters: u64,
}

impl From<wire::Recovery> for Recovery {
    fn from(recovery: wire::Recovery) -> Self {
        let (since, state) = (rfc3339(millis(recovery.start_time)), rfc3339(millis(recovery.state_time)));
        let unreported_clusters = recovery.unreported_clusters.into();
        Self { since, state, unreported_clusters }
    }
}

/// Output of `drover hub restore`.
#[derive(Debug, Serialize, JsonSchema)]
pub struct HubRestored {
    /// Hub id, 32 hexadecimal digits.
    pub hub_id: String,
    /// Path of a context file for the restored hub: the existing one if it fits, otherwise a new admin context.
    pub context: String,
    /// Time of the restored state.
    pub state: Option<String>,
    /// Number of clusters in the restored state.
    pub clusters: u64,
}
