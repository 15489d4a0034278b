//! Adapts `Fleet` to the Raft state machine interface, and gives read access to the applied state.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hub_core::history;
use hub_core::state::command::Entry;
use hub_core::state::{CommandOutput, Fleet, Refused};
use hub_migrate::{OldFleet, Replayed};
use hub_raft::{InitError, Machine, Stop};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tonic::Status;

use super::data_dir::DataDir;
use super::history::Journal;
use super::state::State;
use crate::limits;

pub type Raft = hub_raft::Raft<FleetMachine>;
/// The state machine and the index of its last applied entry.
pub type Applied = hub_raft::Applied<FleetMachine>;

#[derive(Clone)]
pub struct FleetMachine {
    state: State,
    /// Fleet at the last revision at which replicas compare state digests, until it is taken. Clones share it.
    checkpoint: Arc<Mutex<Option<Fleet>>>,
    /// An output only: it never affects the state.
    journal: Journal,
}

impl FleetMachine {
    /// The machine before the first entry, which any release may have written.
    pub fn initial(hub_id: &str) -> Self {
        Self::new(OldFleet::new(hub_id).into())
    }

    pub(crate) fn new(state: State) -> Self {
        Self { journal: Journal::new(&state), state, checkpoint: Arc::default() }
    }

    /// The state in the form of this release.
    pub fn converted(&self) -> Result<&Fleet, hub_migrate::Error> {
        self.state.converted()
    }

    /// Applies an entry of an earlier release. Nobody waits for its outcome.
    fn replay(&mut self, mut old: OldFleet, entry: &[u8]) -> Result<Vec<u8>, Stop> {
        if let Replayed::Applied(record) = old.replay(entry).map_err(stop)? {
            self.state = old.into();
            self.journal.record(record.map(|record| *record), &self.state);
        }
        Ok(Vec::new())
    }
}

fn stop(error: impl std::error::Error) -> Stop {
    Stop(error.to_string())
}

/// The result of applying an entry, returned to the leader that proposed it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Applied. Contains the results for operators, by request id.
    Done(Vec<(String, String)>),
    /// Rejected, because the entry was computed from a different revision.
    Stale,
    /// Rejected, with the reason.
    Refused(String),
}

impl Outcome {
    fn of(result: Result<Vec<CommandOutput>, Refused>) -> Self {
        match result {
            Ok(answers) => Self::Done(
                answers
                    .into_iter()
                    .filter_map(|answer| match answer {
                        CommandOutput::Done => None,
                        CommandOutput::Operator { request, message } => Some((request, message)),
                    })
                    .collect(),
            ),
            Err(Refused::StaleParent { .. }) => Self::Stale,
            Err(refused) => Self::Refused(refused.to_string()),
        }
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

impl Machine for FleetMachine {
    fn apply(&mut self, _: u64, entry: &[u8]) -> Result<Vec<u8>, Stop> {
        if let State::Old(state) = &self.state
            && entry.starts_with(&[hub_migrate::FORMAT])
        {
            return self.replay(state.old.clone(), entry);
        }
        let entry = Entry::decode(entry).map_err(stop)?;
        let before = self.state.converted().map_err(stop)?;
        let mut fleet = before.clone();
        let outcome = Outcome::of(fleet.apply(&entry));
        if matches!(outcome, Outcome::Done(_)) {
            self.journal.record(history::derive(before, &entry, &fleet), &State::Current(fleet.clone()));
            if fleet.revision().is_multiple_of(limits::CONSISTENCY_CHECK_REVISIONS) {
                *self.checkpoint.lock() = Some(fleet.clone());
            }
        }
        self.state = State::Current(fleet);
        serde_json::to_vec(&outcome).map_err(stop)
    }

    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()> {
        // A restart does not replay the entries in a snapshot, so their history should be on disk first. Snapshots are
        // built in the background, and this wait is limited.
        self.journal.flush();
        self.state.write(out)
    }

    fn restore(from: &mut dyn Read) -> Result<Self, Stop> {
        State::read(from).map(Self::new).map_err(stop)
    }
}

pub fn fleet(applied: &Applied) -> &Fleet {
    applied.machine.state.fleet()
}

/// An immutable, cheaply cloned view of Fleet at one log index.
#[derive(Clone)]
pub struct FleetState {
    pub index: u64,
    machine: Arc<FleetMachine>,
}

impl FleetState {
    pub fn of(applied: &Applied) -> Self {
        Self { index: applied.index, machine: Arc::clone(&applied.machine) }
    }

    pub fn fleet(&self) -> &Fleet {
        self.machine.state.fleet()
    }

    /// Whether the log has an entry of this release.
    pub(crate) fn is_converted(&self) -> bool {
        matches!(self.machine.state, State::Current(_))
    }

    /// Fleet at the last revision at which replicas compare state digests. It is returned only once, because it can hold
    /// much that the current state no longer has, such as the staged parts of a publish.
    pub fn take_checkpoint(&self) -> Option<Fleet> {
        self.machine.checkpoint.lock().take()
    }

    pub(crate) fn journal(&self) -> Journal {
        self.machine.journal.clone()
    }
}

/// Read access to the state that this replica has applied.
#[derive(Clone)]
pub(crate) struct LogReader(watch::Receiver<Applied>);

impl LogReader {
    pub(crate) fn new(raft: &Raft) -> Self {
        Self(raft.applied())
    }

    pub(crate) fn state(&self) -> FleetState {
        FleetState::of(&self.0.borrow())
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Applied> {
        self.0.clone()
    }

    /// Waits, for a limited time, until this replica has applied `min_applied_index`.
    pub(crate) async fn state_at(&self, min_applied_index: u64) -> Result<FleetState, Status> {
        let mut applied = self.subscribe();
        let wait = Duration::from_secs(limits::MIN_APPLIED_WAIT_SECS_MAX);
        match tokio::time::timeout(wait, applied.wait_for(|now| now.index >= min_applied_index)).await {
            Ok(Ok(now)) => Ok(FleetState::of(&now)),
            Ok(Err(_)) => Err(Status::unavailable("the hub is stopping; try again")),
            Err(_) => Err(Status::unavailable(format!(
                "this replica has not applied log entry {min_applied_index} yet; try again, or use another replica"
            ))),
        }
    }
}

/// Creates the log of a new hub and returns the id of its first replica.
pub async fn create_log(dir: &DataDir) -> Result<u64, InitError> {
    make(dir, hub_raft::bootstrap).await
}

/// Creates the log of a joining replica and returns its id.
pub async fn create_joining_log(dir: &DataDir) -> Result<u64, InitError> {
    make(dir, hub_raft::join).await
}

async fn make(dir: &DataDir, make: fn(&Path) -> Result<u64, InitError>) -> Result<u64, InitError> {
    let path = dir.raft();
    match spawn_blocking(move || make(&path)).await {
        Ok(result) => result,
        // The task is never aborted, so it panicked, which has been printed to stderr.
        Err(_) => Err(InitError::Exists { dir: dir.raft() }),
    }
}
