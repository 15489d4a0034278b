//! Backs up a hub to one file, and rebuilds a hub from a backup or from a single surviving replica.
//!
//! The file is a zstd-compressed tar archive, so standard tools can inspect it:
//!
//! ```text
//! about.json           format version, hub id and time
//! ca.pem ca.key        the current CA; a rotation is part of `fleet`
//! mac.key              the MAC key for fences and session tokens
//! fleet                Fleet, encoded as in a Raft snapshot
//! bodies/KIND/DIGEST   every body that Fleet references; Secrets are not encrypted
//! end                  the number of bodies
//! ```
//!
//! `drover hub backup` can encrypt that file with age.

mod decrypt;
mod file;
mod recover;
mod restore;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::identity;

pub use decrypt::decrypt;
pub(crate) use file::BackupWriter;
pub use recover::recover;
pub use restore::restore;

/// The archive format that this build writes.
const VERSION: u32 = 1;
const ABOUT: &str = "about.json";
const AUTHORITY: &str = "ca.pem";
const AUTHORITY_KEY: &str = "ca.key";
const MAC_KEY: &str = "mac.key";
const FLEET: &str = "fleet";
const BODIES: &str = "bodies";
const END: &str = "end";

/// The content of `about.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct About {
    pub version: u32,
    pub hub_id: String,
    /// The drover-hub version that wrote the backup.
    pub written_by: String,
    /// Index of the last log entry in the backup.
    pub applied_index: u64,
    /// Time of that entry.
    pub at_unix_millis: u64,
    /// Replica ids, in hexadecimal.
    pub replicas: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what}: {source}")]
    Io { what: String, source: std::io::Error },
    #[error("this replica is still fetching {0} bodies that the backup needs; try again, or use another replica")]
    MissingBodies(usize),
    #[error("this replica is switching to a new CA; try again")]
    CaChanged,
    #[error(transparent)]
    Store(#[from] hub_store::StoreError),
    #[error("the replica in {} has an empty log; recover from another replica, or restore a backup", .0.display())]
    Empty(PathBuf),
    #[error("incomplete or corrupt backup: {0}; copy the file again, or restore an earlier backup")]
    Corrupt(String),
    #[error("the backup is encrypted with age; pass a recipient's private key with --age-key-file FILE")]
    NoKey,
    #[error("cannot use the key file {path}: {1}", path = .0.display())]
    KeyFile(PathBuf, proto_sops::KeyError),
    #[error("the backup is not encrypted for any key in {}; use the key of one of its recipients", .0.display())]
    WrongKey(PathBuf),
    #[error("the backup was written by a newer version (format {0}, this version reads {VERSION}); upgrade drover-hub")]
    TooNew(u32),
    #[error(transparent)]
    State(#[from] crate::storage::StateError),
    #[error(transparent)]
    Conversion(#[from] hub_migrate::Error),
    #[error(transparent)]
    Identity(#[from] identity::Error),
    #[error(transparent)]
    Log(#[from] hub_raft::InitError),
    #[error(transparent)]
    OpenLog(#[from] hub_raft::OpenError),
}

/// The result of `restore` or `recover`, printed as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RestoreSummary {
    pub hub_id: String,
    /// The first administrator's new context file; `None` if the existing ones stay valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<PathBuf>,
    /// Time of the restored state.
    pub state_unix_millis: u64,
    pub clusters: usize,
}

fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Error {
    let what = what.into();
    move |source| Error::Io { what, source }
}
