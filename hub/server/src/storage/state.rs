//! The replicated state, in the form of the release that wrote the last log entry.
//!
//! Every log begins in the old form. The first entry of this release converts it, so all replicas do that at the same log
//! position, and a crash before or after leaves a log that replays to the same state.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::sync::{Arc, OnceLock};

use hub_core::state::{Fleet, FleetDecodeError};
use hub_migrate::OldFleet;

#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "the large variant is the usual one, and a replica has few values")]
pub(crate) enum State {
    Old(Arc<Unconverted>),
    Current(Fleet),
}

pub(crate) struct Unconverted {
    pub(super) old: OldFleet,
    /// Computed when it is first read, because a replay passes thousands of states that nobody reads.
    converted: OnceLock<Result<Fleet, hub_migrate::Error>>,
}

#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error(transparent)]
    Old(#[from] hub_migrate::Error),
    #[error(transparent)]
    Current(#[from] FleetDecodeError),
}

impl From<OldFleet> for State {
    fn from(old: OldFleet) -> Self {
        Self::Old(Arc::new(Unconverted { old, converted: OnceLock::new() }))
    }
}

impl State {
    /// Reads a snapshot of any release.
    pub(crate) fn read(from: &mut dyn Read) -> Result<Self, StateError> {
        let mut from = BufReader::new(from);
        let start = from.fill_buf().map_err(|error| FleetDecodeError::Decode(error.to_string()))?;
        if start.starts_with(&[hub_migrate::FORMAT]) {
            Ok(OldFleet::read(&mut from)?.into())
        } else {
            Ok(Self::Current(Fleet::read(&mut from)?))
        }
    }

    pub(super) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        match self {
            Self::Old(unconverted) => unconverted.old.write(out),
            Self::Current(fleet) => fleet.write(out),
        }
    }

    pub(super) fn revision(&self) -> u64 {
        match self {
            Self::Old(unconverted) => unconverted.old.revision(),
            Self::Current(fleet) => fleet.revision(),
        }
    }

    pub(crate) fn converted(&self) -> Result<&Fleet, hub_migrate::Error> {
        match self {
            Self::Old(state) => state.converted.get_or_init(|| state.old.convert()).as_ref().map_err(Clone::clone),
            Self::Current(fleet) => Ok(fleet),
        }
    }

    /// A replica refuses to start unless [`Self::converted`] succeeds.
    #[expect(clippy::panic, reason = "serving another state would act on a guess, and the log is still unchanged")]
    pub(super) fn fleet(&self) -> &Fleet {
        self.converted().unwrap_or_else(|error| panic!("{error}"))
    }
}
