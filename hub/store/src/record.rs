//! The on-disk record of one body.
//!
//! ```text
//! version  kind  body length (u32)  zstd frame (encrypted for a secret)
//! ```

use std::cell::RefCell;

use proto_model::{Digest, limits};
use zstd::bulk::Decompressor;

use crate::key::SealingKey;

/// Version of the record and of the database.
pub(crate) const VERSION: u8 = 1;
const HEAD_BYTES: usize = 6;
const LEVEL: i32 = 3;

thread_local! {
    /// Creating one takes longer than decompressing a small body.
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// The kind of a body. The numbers are stored on disk and must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Kind {
    /// A Kubernetes object without secrets, canonical JSON.
    Object = 1,
    /// A body that contains secrets: encrypted at rest and never returned by an API.
    Secret = 2,
    /// A variant's object list and settings.
    Variant = 3,
    /// The variables of one or more assignments.
    Variables = 4,
    /// The last good catalog of a source.
    Catalog = 5,
    /// Object identities that a spoke reported for a variant that the hub has lost.
    Identities = 6,
}

impl Kind {
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        let all = [Self::Object, Self::Secret, Self::Variant, Self::Variables, Self::Catalog, Self::Identities];
        all.into_iter().find(|kind| *kind as u8 == byte)
    }
}

pub(crate) fn encode(digest: &Digest, kind: Kind, body: &[u8], key: &SealingKey) -> std::io::Result<Vec<u8>> {
    let length = u32::try_from(body.len()).map_err(std::io::Error::other)?;
    let mut record = Vec::with_capacity(HEAD_BYTES + body.len() / 2);
    record.extend([VERSION, kind as u8]);
    record.extend(length.to_be_bytes());
    let compressed = zstd::bulk::compress(body, LEVEL)?;
    if kind == Kind::Secret {
        let sealed = key.seal(&purpose(digest, &record), &compressed).map_err(std::io::Error::other)?;
        record.extend(sealed);
    } else {
        record.extend(compressed);
    }
    Ok(record)
}

pub(crate) fn kind(record: &[u8]) -> Result<Kind, &'static str> {
    let (head, _) = record.split_at_checked(HEAD_BYTES).ok_or("truncated")?;
    if head.first() != Some(&VERSION) {
        return Err("unknown format version");
    }
    head.get(1).copied().and_then(Kind::from_byte).ok_or("unknown kind")
}

/// Decodes a record and verifies the body's digest.
pub(crate) fn decode(digest: &Digest, record: &[u8], key: &SealingKey) -> Result<Vec<u8>, &'static str> {
    let kind = kind(record)?;
    let (head, compressed) = record.split_at_checked(HEAD_BYTES).ok_or("truncated")?;
    let length = head.last_chunk::<4>().ok_or("truncated")?;
    let length = u32::from_be_bytes(*length) as usize;
    if length > limits::BODY_BYTES_MAX {
        return Err("length exceeds the limit");
    }
    let body = if kind == Kind::Secret {
        let compressed = key.open(&purpose(digest, head), compressed).map_err(|_| "decryption failed")?;
        zstd::bulk::decompress(&compressed, length)
    } else {
        DECOMPRESSOR.with_borrow_mut(|shared| shared.decompress(compressed, length))
    };
    let body = body.map_err(|_| "decompression failed")?;
    if Digest::of(&body) != *digest {
        return Err("digest mismatch");
    }
    Ok(body)
}

/// The associated data, which keeps an encrypted body from being moved to another digest or kind.
fn purpose(digest: &Digest, head: &[u8]) -> Vec<u8> {
    [b"drover body\0", head, &digest.0].concat()
}
