//! Logs that must replay to known state digests.
//!
//! Replicas compare these digests and stop the minority, so a log must give the same bytes in every release.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use hub_core::state::Fleet;
use hub_core::state::command::Entry;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

const FILE: &str = "logs.cbor.zst";

/// A snapshot and the entries that follow it.
#[derive(Debug, Serialize, Deserialize)]
pub struct Log {
    pub(crate) snapshot: Vec<u8>,
    /// Each entry with the short digest of the state after it.
    pub(crate) entries: Vec<(Vec<u8>, String)>,
}

impl Log {
    pub(crate) fn new(start: &Fleet) -> Self {
        Self { snapshot: start.encode(), entries: Vec::new() }
    }

    pub(crate) fn push(&mut self, entry: &Entry, after: &Fleet) {
        self.entries.push((entry.encode(), Digest::of(&after.encode()).short()));
    }

    fn replay(&self) -> Result<()> {
        if self.snapshot.starts_with(&[hub_migrate::FORMAT]) {
            return crate::migration::check(self);
        }
        let mut fleet = Fleet::decode(&self.snapshot)?;
        ensure!(fleet.encode() == self.snapshot, "the snapshot is written differently now");
        for (bytes, digest) in &self.entries {
            let entry = Entry::decode(bytes)?;
            ensure!(entry.encode() == *bytes, "this entry is written differently now: {entry:?}");
            fleet.apply(&entry).with_context(|| format!("this entry is refused now: {entry:?}"))?;
            let state = fleet.encode();
            ensure!(Digest::of(&state).short() == *digest, "this entry gives a different state now: {entry:?}");
            // The digest matches, so these are the released bytes, and they must be readable as a snapshot too.
            fleet = Fleet::decode(&state)?;
        }
        Ok(())
    }
}

pub fn record(folder: &Path, logs: Vec<Log>) -> Result<()> {
    crate::save(&folder.join(FILE), &logs)
}

/// Replays every log of the fixture.
///
/// # Errors
/// An entry or snapshot cannot be read, or gives other bytes.
pub fn check(folder: &Path) -> Result<()> {
    let logs: Vec<Log> = crate::load(&folder.join(FILE))?;
    ensure!(!logs.is_empty(), "{FILE} is empty");
    logs.iter().enumerate().try_for_each(|(index, log)| log.replay().with_context(|| format!("log {index} of {FILE}")))
}
