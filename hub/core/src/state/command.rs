//! Log entries and the commands in them, which change the replicated [`Fleet`](crate::state::Fleet).
//!
//! An entry is a format byte followed by CBOR with field names. Unknown fields and commands fail to decode, so a
//! replica that cannot read an entry stops instead of skipping part of it.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::spec::{RoleBindingSpec, RolloutPolicySpec};
use proto_model::Digest;
use proto_model::ansible::Backend;
use proto_model::stored::is_default;
use serde::{Deserialize, Serialize};

mod access;
mod ca;
mod freeze;
mod measurements;
mod operator;
mod provision;
mod publish;
mod push;
mod restore;
mod rows;

pub use access::{AccessAction, Subject, SubjectKind};
pub use ca::{CaAction, CaEvent, CaKeys, CaStage, MovedOperator, PreviousCa, SealedCa};
pub use freeze::*;
pub use measurements::*;
pub use operator::*;
pub use provision::{ProvisionToken, TokenOrigin};
pub use publish::*;
pub use push::*;
pub use restore::*;
pub use rows::Rows;

pub const FORMAT: u8 = 2;

/// Commands that take effect together or not at all.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The `Fleet` revision that the commands were built from. The entry is refused at any other revision.
    pub parent: u64,
    /// The leader's wall clock. Only [`Command::SetClock`] takes `Fleet` back in time.
    pub at_unix_millis: u64,
    pub commands: Vec<Command>,
}

#[derive(Debug, thiserror::Error)]
pub enum EntryDecodeError {
    #[error("log entry has format {0}, but this version reads format {FORMAT}; upgrade this replica")]
    Format(u8),
    #[error("cannot decode log entry: {0}")]
    Decode(String),
}

impl Entry {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        // Serializing plain data to memory cannot fail, and a truncated entry would not decode.
        let _ = ciborium::into_writer(self, &mut out);
        out
    }

    /// On an error the replica must stop: the entry is damaged or from a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, EntryDecodeError> {
        match bytes.split_first() {
            Some((&FORMAT, rest)) => {
                ciborium::from_reader(rest).map_err(|error| EntryDecodeError::Decode(error.to_string()))
            }
            Some((&other, _)) => Err(EntryDecodeError::Format(other)),
            None => Err(EntryDecodeError::Decode("no data".into())),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Command {
    /// Adds or updates a source. A changed URL, ref or path discards its accepted head.
    Source {
        source: String,
        url: String,
        /// The branch, tag or commit to follow.
        reference: String,
        /// Folder within the repository; empty for its root.
        path: String,
        /// Whether commits must be signed. Stored so that a restart without keys cannot silently disable verification.
        #[serde(default)]
        verified: bool,
    },
    /// Drops a source that is no longer declared and has no bundles left.
    Forget {
        source: String,
    },
    /// Holds a commit that does not descend from the accepted head until it is approved. Passing the accepted head
    /// clears the hold.
    Rewind {
        source: String,
        commit: String,
    },
    /// Updates cluster declarations. Must precede goals, which refer to clusters by number.
    Declare {
        source: String,
        /// The labels of new or relabelled clusters.
        declared: BTreeMap<String, BTreeMap<String, String>>,
        /// Clusters whose declaration was removed.
        undeclared: BTreeSet<String>,
    },
    /// Adds render results to the cache.
    Rendered {
        /// (input digest, variant digest).
        renderings: Vec<(Digest, Digest)>,
    },
    /// Drops unused render results, by input digest.
    Collect {
        renderings: Vec<Digest>,
    },
    /// Accepts a source's head. Its goals are in the entry's rows.
    Publish(Publish),
    Token(Token),
    /// A cluster enrolls with a token, or repeats its enrollment with the same key.
    Enrol {
        cluster: String,
        token: String,
        /// SHA-256 of the cluster's public key.
        key: Digest,
    },
    /// Opens a session for a spoke's stream.
    Attach {
        cluster: String,
        /// The session number, higher than the previous one.
        session: u64,
        /// The session whose token the spoke presented, or 0. From now on an older token indicates a clone.
        presented: u64,
        /// The UID of the cluster's kube-system namespace.
        uid: String,
        /// The admitted incarnation.
        #[serde(default, skip_serializing_if = "is_default")]
        incarnation: u64,
        #[serde(default, skip_serializing_if = "is_default")]
        backend: Backend,
        /// The spoke runs with `--observe`. No plan may see the session without this, or it would assign real entries.
        #[serde(default, skip_serializing_if = "is_default")]
        observing: bool,
        /// The spoke has stored no delta, or has lost its ledger.
        #[serde(default, skip_serializing_if = "is_default")]
        is_fresh: bool,
    },
    /// Stops serving a cluster identity until an operator replaces it.
    Quarantine {
        cluster: String,
        reason: Quarantine,
        /// The affected incarnation.
        #[serde(default, skip_serializing_if = "is_default")]
        incarnation: u64,
    },
    /// Adopts the assignments that a spoke reports after a hub recovery.
    Recount(ResyncedCluster),
    /// Stores what the leader has decided, after the entry's other commands. Nothing else changes a bundle.
    Rows(Rows),
    Operator(OperatorRequest),
    /// Ends suspensions that have expired by the leader's clocks.
    Lapse(Vec<ExpiredSuspension>),
    /// Completes a cluster's removal, after its spoke confirmed that it has no bundles left.
    Left {
        cluster: String,
    },
    JoinReplica {
        token: String,
        replica: u64,
    },
    Restore(RestoreFinding),
    /// Advances fleet time by this many milliseconds, measured on the leader's monotonic clock.
    Pass(u64),
    /// Stores the apply rules version of a spoke that connected with a different one.
    SpokeRules {
        cluster: String,
        incarnation: u64,
        /// The spoke's session. The command is refused once a later session exists.
        session: u64,
        /// The newest apply rules that the spoke supports.
        apply_rules: u32,
    },
    /// Stores the age public keys of a spoke that connected with different ones.
    AgeRecipients {
        cluster: String,
        incarnation: u64,
        session: u64,
        recipients: proto_model::encrypted::AgeRecipients,
    },
    /// Records a changed verdict of a wave's metric gates.
    MetricGate(GateResult),
    /// Records the commits between the accepted head and a newly fetched `head`, oldest first.
    Skipped {
        source: String,
        head: String,
        commits: Vec<String>,
    },
    /// Queues notifications, or records their delivery.
    Notify(crate::state::notifications::Notify),
    /// Stores or removes a role binding of the root source.
    RoleBinding {
        name: String,
        spec: Option<RoleBindingSpec>,
    },
    /// Stores the root's policies in a source's `may.rollouts`; `None` lifts the limit.
    PermitPolicies {
        source: String,
        policies: Option<Vec<RolloutPolicySpec>>,
    },
    /// Records the progress of a CA rotation.
    Ca(CaEvent),
    /// Stores a join token that a management cluster requested.
    ProvisionToken(Box<ProvisionToken>),
    Freeze(FreezeCommand),
    /// Records how far clusters have pulled a rollout's images.
    Prepull {
        bundle: String,
        updates: Vec<PrepullUpdate>,
    },
    /// Replaces the definitions of a bundle's live fields.
    LiveFields {
        bundle: String,
        fields: proto_model::live_fields::FieldDefinitions,
    },
    /// Stores the facts and variables that a spoke has reported.
    Profile {
        cluster: String,
        incarnation: u64,
        session: u64,
        profile: proto_model::profile::Profile,
    },

    /// Adds clusters to the goals of earlier commits.
    Backfill(Backfill),
    /// Sets the log's time back to these Unix milliseconds, after a clock was ahead.
    SetClock(u64),
    /// Records when spokes were last connected.
    Departed(Vec<Departure>),
    /// Records that a backup was sent in full.
    BackedUp,
    /// Says that the leader cannot confirm its clock, so the log's time may be wrong.
    DoubtClock {
        /// The log's time before this entry.
        since_unix_millis: u64,
    },
    /// Ends that doubt.
    ConfirmClock,
}

/// The end of a session. It is ignored once the spoke has opened another.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Departure {
    pub cluster: u32,
    pub incarnation: u64,
    pub session: u64,
    pub last_seen: LastSeen,
}

/// All fields are empty if no replica has seen the spoke since the hub started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LastSeen {
    pub at_unix_millis: u64,
    pub version: String,
    pub acked_generation: u64,
}

impl Command {
    /// Whether the leader generates this command itself, so that no caller waits for its result.
    #[must_use]
    pub fn is_leader_generated(&self) -> bool {
        matches!(
            self,
            Self::Freeze(FreezeCommand::Enter { .. })
                | Self::DoubtClock { .. }
                | Self::ConfirmClock
                | Self::Rows(_)
                | Self::Lapse(_)
                | Self::Pass(_)
                | Self::SetClock(_)
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpiredSuspension {
    pub cluster: String,
    /// Full name of the bundle, or `*` for the whole cluster.
    pub scope: String,
    /// Distinguishes it from a newer suspension of the same scope, which stays in force.
    pub id: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Token {
    pub id: String,
    /// SHA-256 of the secret.
    pub secret: Digest,
    /// Globs for the cluster names that may join.
    pub names: Vec<String>,
    /// Labels given to clusters that join with this token.
    pub labels: BTreeMap<String, String>,
    pub uses: u32,
    pub expires_unix_millis: u64,
}

/// The reason why a cluster identity is no longer served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quarantine {
    /// Two spokes use the same identity.
    DuplicateIdentity,
    /// The identity was used from a different Kubernetes cluster.
    OtherCluster,
    /// The spoke presented a fence that this hub never issued.
    ForeignFence,
}
