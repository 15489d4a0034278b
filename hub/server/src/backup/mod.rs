//! A hub in one file, and hubs that come back: from such a file, or with what one replica had.
//!
//! The file is a tar archive packed with zstd, so that common tools can look into it:
//!
//! ```text
//! about.json           what it is, and of when
//! ca.pem ca.key        the CA
//! mac.key              the key of the MACs over fences and session tokens
//! fleet                Fleet, as a snapshot of the log has it
//! bodies/KIND/DIGEST   what Fleet names; Secrets are not sealed
//! end                  how many bodies there were
//! ```

mod file;
mod recover;
mod restore;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::identity;

pub use file::{send, write};
pub use recover::recover;
pub use restore::restore;

/// The version of the file that this build writes.
const VERSION: u32 = 1;
const ABOUT: &str = "about.json";
const AUTHORITY: &str = "ca.pem";
const AUTHORITY_KEY: &str = "ca.key";
const MAC_KEY: &str = "mac.key";
const FLEET: &str = "fleet";
const BODIES: &str = "bodies";
const END: &str = "end";

/// What a backup says of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct About {
    /// Version of the file.
    pub version: u32,
    /// Which hub: 32 hexadecimal digits.
    pub hub_id: String,
    /// Version of the hub that wrote it.
    pub written_by: String,
    /// The last entry of the log that it contains.
    pub applied_index: u64,
    /// The wall time of that entry, milliseconds since 1970.
    pub at_unix_millis: u64,
    /// The replicas that there were, in hexadecimal digits.
    pub replicas: Vec<String>,
}

/// Why there is no backup, or no hub from it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The stream broke, or a file could not be read or written.
    #[error("{what}: {source}")]
    Io {
        /// What was done.
        what: String,
        /// Why not.
        source: std::io::Error,
    },
    /// The replica lacks what the log names.
    #[error("this replica lacks {0} bodies that the log names, and fetches them; try again, or ask another")]
    Lacks(usize),
    /// Bodies could not be read or written.
    #[error(transparent)]
    Store(#[from] hub_store::StoreError),
    /// The replica has nothing to go on with.
    #[error("the replica in {} never learnt anything from the others: recover with another one, or restore a backup", .0.display())]
    Empty(PathBuf),
    /// It is no backup, or not a whole one.
    #[error("{0}: this is no whole backup; take another one")]
    Broken(String),
    /// Written by a later version.
    #[error("the backup was written by a later version (format {0}, this version reads {VERSION}): upgrade drover-hub")]
    TooNew(u32),
    /// The state in it cannot be read.
    #[error(transparent)]
    Fleet(#[from] hub_core::state::BadFleet),
    /// The directory or the keys.
    #[error(transparent)]
    Identity(#[from] identity::Error),
    /// The log could not be made.
    #[error(transparent)]
    Log(#[from] hub_raft::InitError),
    /// The log that is there could not be read.
    #[error(transparent)]
    Left(#[from] hub_raft::OpenError),
}

/// A hub that came back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Back {
    /// Which hub.
    pub hub_id: String,
    /// The first administrator's new context; absent where the old ones do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<PathBuf>,
    /// The wall time of the state that it has, milliseconds since 1970.
    pub state_unix_millis: u64,
    /// Clusters in it.
    pub clusters: usize,
}

fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> Error {
    let what = what.into();
    move |source| Error::Io { what, source }
}
