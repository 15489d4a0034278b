//! Converts between `proto_model` types and protobuf messages.
//!
//! Decoding is strict and never fills in defaults: a missing digest, an unknown enum value or an unknown field inside a
//! blob is an error that names the field. `Hello` is not a blob, so its unknown fields are skipped; that is how a newer
//! spoke announces its features.

mod comparison;
mod delta;
mod dry_run;
mod enums;
mod hello;
mod live_diff;
pub mod live_fields;
pub mod logs;
mod object_list;
mod object_tree;
mod prepull;
mod profile;
pub mod query;
mod receipt;
mod recount;
mod report;
mod resume;
mod suspend;
mod verdict;

use bytes::Bytes;
use prost::Message;
use proto_model::name::InvalidName;
use proto_model::{Digest, Fence, GroupKind, RuleVersions};

use crate::chunk::ChunkError;
use crate::sync as msg;

pub(crate) use hello::{read_holding, write_holding};
pub(crate) use receipt::{read_receipts, write_receipts};
pub(crate) use resume::{read_resume, write_resume};
pub(crate) use suspend::{read_suspensions, write_suspensions};

/// Why a message is invalid. Errors name fields and never include their content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("{0} is not a SHA-256 digest")]
    Digest(&'static str),
    /// An enum value that this version does not know.
    #[error("{field} has the unknown value {number}; the peer may be running a newer version")]
    UnknownValue { field: &'static str, number: i32 },
    /// A message type or a field that this version does not know.
    #[error("{0} has a field that this version does not know; upgrade the receiving side first")]
    UnknownField(&'static str),
    #[error("cannot decode {name} as protobuf: {source}")]
    Malformed { name: &'static str, source: prost::DecodeError },
    #[error("{field} exceeds the maximum length of {max}")]
    TooLong {
        field: &'static str,
        /// In bytes, or in items for a list.
        max: usize,
    },
    #[error("{field} contains a duplicate: {name}")]
    Duplicate { field: &'static str, name: String },
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(transparent)]
    Chunk(#[from] ChunkError),
    #[error("peer uses sync protocol {theirs}, but this side uses {ours}; upgrade the older", ours = crate::PROTOCOL)]
    Protocol { theirs: u32 },
}

/// Decodes a message and rejects unknown fields. prost skips them silently, so they are detected by comparing the
/// re-encoded length with the input's.
pub(crate) fn decode_strict<M: Message + Default>(name: &'static str, bytes: Bytes) -> Result<M, WireError> {
    let length = bytes.len();
    let message = M::decode(bytes).map_err(|source| WireError::Malformed { name, source })?;
    if message.encoded_len() == length { Ok(message) } else { Err(WireError::UnknownField(name)) }
}

pub(crate) fn required<T>(field: &'static str, value: Option<T>) -> Result<T, WireError> {
    value.ok_or(WireError::Missing(field))
}

pub(crate) fn digest(field: &'static str, bytes: &[u8]) -> Result<Digest, WireError> {
    if bytes.is_empty() {
        return Err(WireError::Missing(field));
    }
    Digest::try_from(bytes).map_err(|_| WireError::Digest(field))
}

pub(crate) fn optional_digest(field: &'static str, bytes: &[u8]) -> Result<Option<Digest>, WireError> {
    if bytes.is_empty() { Ok(None) } else { digest(field, bytes).map(Some) }
}

pub(crate) fn digest_bytes(digest: &Digest) -> Bytes {
    Bytes::copy_from_slice(&digest.0)
}

pub(crate) fn optional_bytes(digest: Option<&Digest>) -> Bytes {
    digest.map(digest_bytes).unwrap_or_default()
}

pub(crate) fn at_most(field: &'static str, length: usize, max: usize) -> Result<(), WireError> {
    if length > max { Err(WireError::TooLong { field, max }) } else { Ok(()) }
}

pub(crate) fn required_text(field: &'static str, text: String, max: usize) -> Result<String, WireError> {
    if text.is_empty() {
        return Err(WireError::Missing(field));
    }
    at_most(field, text.len(), max)?;
    Ok(text)
}

impl From<&Fence> for msg::Fence {
    fn from(fence: &Fence) -> Self {
        Self {
            hub_id: fence.hub_id.clone(),
            epoch: fence.epoch,
            incarnation: fence.incarnation,
            generation: fence.generation,
        }
    }
}

impl TryFrom<msg::Fence> for Fence {
    type Error = WireError;

    fn try_from(fence: msg::Fence) -> Result<Self, WireError> {
        at_most("fence.hub_id", fence.hub_id.len(), crate::limits::HUB_ID_BYTES_MAX)?;
        Ok(Self {
            hub_id: fence.hub_id,
            epoch: fence.epoch,
            incarnation: fence.incarnation,
            generation: fence.generation,
        })
    }
}

impl From<RuleVersions> for msg::RuleVersions {
    fn from(rules: RuleVersions) -> Self {
        Self { binding: rules.binding, ordering: rules.ordering, health: rules.health }
    }
}

impl TryFrom<msg::RuleVersions> for RuleVersions {
    type Error = WireError;

    fn try_from(rules: msg::RuleVersions) -> Result<Self, WireError> {
        if rules.binding == 0 || rules.ordering == 0 || rules.health == 0 {
            return Err(WireError::Missing("rules"));
        }
        Ok(Self { binding: rules.binding, ordering: rules.ordering, health: rules.health })
    }
}

impl From<&GroupKind> for msg::GroupKind {
    fn from(kind: &GroupKind) -> Self {
        Self { group: kind.group.clone(), kind: kind.kind.clone() }
    }
}

impl TryFrom<msg::GroupKind> for GroupKind {
    type Error = WireError;

    fn try_from(kind: msg::GroupKind) -> Result<Self, WireError> {
        if kind.kind.is_empty() {
            return Err(WireError::Missing("kind"));
        }
        Ok(Self { group: kind.group, kind: kind.kind })
    }
}
