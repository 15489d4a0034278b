//! Opens what 0.5.0 and earlier releases have stored.
//!
//! Their hub directory is a snapshot and a log of commands, which only their own rules can replay. `state` and `history`
//! are those rules as 0.5.0 had them, without whatever a replay does not reach. [`OldFleet::convert`] ends the replay.
//!
//! **Invariant:** nothing here changes its result. Each replica converts for itself, at the first entry of a later release,
//! and may do so again whenever it replays its log. `tests/compat` compares the replay with the digests of each release.

mod facts;
mod feature;
mod history;
mod limits;
pub mod old_text;
mod state;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use hub_core::history::Record;
use hub_core::state::Fleet;
use hub_delivery::Delivery;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::state::command::Entry;

/// The first byte of every old snapshot and log entry.
pub const FORMAT: u8 = state::FORMAT;

/// The replicated state of an earlier release.
#[derive(Clone, Debug)]
pub struct OldFleet(state::Fleet);

/// The effect of an old log entry.
#[derive(Debug)]
pub enum Replayed {
    /// With its history, if it has any.
    Applied(Option<Box<Record>>),
    /// The release that wrote it refused it too.
    Refused,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read the data of an earlier release: {0}")]
    Unreadable(String),
    #[error("cannot convert the data of an earlier release: {0}")]
    Inconvertible(String),
}

impl OldFleet {
    /// The state before the first log entry.
    #[must_use]
    pub fn new(hub_id: &str) -> Self {
        Self(state::Fleet::new(hub_id))
    }

    /// Reads a snapshot.
    pub fn read(from: &mut dyn Read) -> Result<Self, Error> {
        state::Fleet::read(from).map(Self).map_err(|error| Error::Unreadable(error.to_string()))
    }

    /// Writes a snapshot in the old format, because further old entries can follow it.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        self.0.write(out)
    }

    /// The number of entries that it has applied.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.0.revision()
    }

    /// Applies an encoded entry.
    pub fn replay(&mut self, entry: &[u8]) -> Result<Replayed, Error> {
        let entry = Entry::decode(entry).map_err(|error| Error::Unreadable(error.to_string()))?;
        let before = self.0.clone();
        if self.0.apply(&entry).is_err() {
            return Ok(Replayed::Refused);
        }
        history::derive(&before, &entry, &self.0).map(|record| transcode(&record)).transpose().map(Replayed::Applied)
    }

    /// The bundles of this state, for the new release engine. It depends on nothing else, and changes no entry.
    #[must_use]
    pub fn delivery(&self) -> Delivery {
        let mut last = self.0.clone();
        last.raise_to_last_level();
        last.decode_failures();
        facts::convert(&last)
    }

    /// The same state for this release, at the same revision.
    pub fn convert(&self) -> Result<Fleet, Error> {
        let mut last = self.0.clone();
        last.raise_to_last_level();
        last.decode_failures();
        let mut fields: BTreeMap<String, ciborium::Value> = transcode(&last.without_bundles())?;
        fields.retain(|name, _| !["bundles", "pairs", "staged"].contains(&name.as_str()));
        let lost = last.delivery().lost().keys().flat_map(|pair| [pair.variant, pair.variables]).collect();
        Ok(transcode::<Fleet>(&fields)?.with_lost_bodies(&lost).with_converted(facts::convert(&last)))
    }
}

/// Converts between two types that have the same stored form.
fn transcode<T: DeserializeOwned>(value: &impl Serialize) -> Result<T, Error> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes).map_err(|error| Error::Inconvertible(error.to_string()))?;
    ciborium::from_reader(&*bytes).map_err(|error| Error::Inconvertible(error.to_string()))
}
