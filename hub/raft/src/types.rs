//! openraft's type configuration. Private: no other crate sees an openraft type.

use std::fmt;

use openraft::alias;
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    /// Entries and responses are opaque bytes.
    pub(crate) Types:
        D = Payload,
        R = Response,
        NodeId = u64,
        Node = openraft::BasicNode,
        ErrorSource = Cause,
);

/// The text of an error. openraft's default puts the name of its Rust type first.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Cause(String);

impl openraft::errors::ErrorSource for Cause {
    fn from_error<E: std::error::Error + 'static>(error: &E) -> Self {
        Self(error.to_string())
    }

    fn from_string(message: impl ToString) -> Self {
        Self(message.to_string())
    }
}

/// A proposed entry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Payload(pub(crate) Vec<u8>);

/// Shows only the size, because openraft logs entries.
impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The machine's response; `None` for Raft's own entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Response(pub(crate) Option<Vec<u8>>);

pub(crate) type Entry = alias::EntryOf<Types>;
pub(crate) type Fatal = openraft::errors::Fatal<Types>;
pub(crate) type Instant = alias::InstantOf<Types>;
pub(crate) type LogId = alias::LogIdOf<Types>;
pub(crate) type Vote = alias::VoteOf<Types>;
pub(crate) type Membership = openraft::Membership<u64, openraft::BasicNode>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<Types>;
pub(crate) type Snapshot = alias::SnapshotOf<Types, crate::snapshot_transfer::SnapshotFile>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<Types>;
pub(crate) type Metrics = openraft::RaftMetrics<Types>;
pub(crate) type MetricsWatch = alias::WatchReceiverOf<Types, Metrics>;
