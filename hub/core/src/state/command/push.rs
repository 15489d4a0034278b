//! The commits that came with a new head. They are in the log so that every replica derives the same history, which outlives
//! the head's stored notes. `Fleet` does not keep them.

use serde::{Deserialize, Serialize};

use super::Publish;
use crate::limits;

/// Room for the fields of the entry around a command.
const ENTRY_RESERVE_BYTES: usize = 2_048;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    /// Newest first, starting with the head.
    pub commits: Vec<PushedCommit>,
    /// Whether some did not fit, or the hub could not read back to the previous head.
    pub is_incomplete: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushedCommit {
    pub id: String,
    pub author: String,
    pub subject: String,
    pub unix_secs: i64,
}

impl Publish {
    /// Adds as many commits, newest first, as leave the command small enough for a log entry.
    pub fn add_commits(&mut self, commits: impl Iterator<Item = PushedCommit>) {
        let mut bytes = encode(&*self).len() + ENTRY_RESERVE_BYTES;
        for commit in commits {
            bytes += encode(&commit).len();
            if bytes <= limits::ENTRY_BYTES_MAX {
                self.push.commits.push(commit);
            } else {
                self.push.is_incomplete = true;
            }
        }
    }
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut out = Vec::new();
    // Serializing plain data to memory cannot fail.
    let _ = ciborium::into_writer(value, &mut out);
    out
}
