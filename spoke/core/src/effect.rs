//! Inputs and outputs of the agent, and the contract with the runtime that drives it.
//!
//! The runtime makes no decisions. It acquires the Lease, passes events to the agent and executes the returned effects in order:
//!
//! 1. `Lease(true)` produces [`Effect::Load`]. The runtime reads the ledger and sends [`Event::LedgerLoaded`].
//! 2. It sends `Connected` when a stream to the hub opens, and `Disconnected` when either side closes it. The agent sends Hello
//!    once it has both a stream and a ledger.
//! 3. It answers each [`Effect::Execute`] with one `Done` and each [`Effect::Store`] with one `Stored`. In flight are at most
//!    `limits::API_REQUESTS_MAX` requests, a few spare ones for bundles that have none, one for a live diff, and one ledger write.
//! 4. [`Effect::Wake`] replaces the agent's only timer, which fires as `Tick`. Early or extra ticks are harmless.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::delta::{ToHub, ToSpoke};
use proto_model::query::QueryResult;

use crate::age_keys::AgeKeys;
use crate::compare::Comparison;
use crate::dry_run::DryRun;
use crate::ledger::suspension::{Suspended, SuspensionRequest};
use crate::logs::{KeptLog, LogJob};
pub use crate::now::Now;
use crate::port::playbook::{PlaybookOutput, PlaybookRun};
use crate::port::{Depth, Failure, Kind, KubeEvent, Marked, Observation, Op, Outcome, Write};
use crate::prepull::Prepull;
use crate::tree::TreeRead;

#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// Response to [`Effect::Load`]. The runtime retries failed reads itself.
    LedgerLoaded {
        /// Responses to any but the latest load are ignored.
        id: u64,
        /// All ledger records; empty in a new cluster.
        records: BTreeMap<String, Vec<u8>>,
        /// UID of the `kube-system` namespace.
        cluster_uid: String,
    },
    /// The keys for SOPS files: before the ledger is loaded, and after each change.
    AgeKeys(AgeKeys),
    /// The API server's version, such as `1.34.2`.
    ServerVersion(String),
    Connected,
    Disconnected,
    /// A message from the hub. `Certificate` is handled by the runtime and ignored here.
    Hub(ToSpoke),
    /// Chunks of a large message from the hub are arriving.
    Receiving,
    /// Response to [`Effect::Store`]. `Ok` means that the whole write is durable.
    Stored {
        token: u64,
        result: Result<(), Failure>,
    },
    /// Response to [`Effect::Execute`].
    Done {
        id: u64,
        outcome: Outcome,
    },
    /// Response to [`Effect::RunPlaybook`], once no process of the run is left.
    PlaybookEnded(PlaybookOutput),
    /// Response to [`Effect::ReadTree`], [`Effect::Compare`], [`Effect::DryRun`] or [`Effect::Prepull`].
    Answered {
        token: u64,
        result: QueryResult,
    },
    /// Response to [`Effect::Probe`], with the cause of a failure.
    Probed {
        id: u64,
        result: Result<(), String>,
    },
    /// Response to [`Effect::KeepLog`].
    LogKept {
        bundle: String,
        log: Option<KeptLog>,
    },
    /// A watch event.
    Observed(Observation),
    /// A local operator asks to suspend or resume reconciliation.
    SuspensionRequest {
        id: u64,
        request: SuspensionRequest,
    },
    /// Response to [`Effect::Publish`].
    Published(Result<(), Failure>),
    /// Whether this spoke holds the cluster's Lease. Repeating a value is harmless.
    Lease(bool),
    /// Response to [`Effect::Recover`].
    Recovered(Result<Marked, Failure>),
    Tick,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Read all ledger records, abandoning any earlier read. Watches have already been stopped.
    Load { id: u64 },
    /// Send a message to the hub, or drop it if there is no stream. Reports for one bundle may be coalesced to the newest; all
    /// other messages keep their order.
    Send(ToHub),
    /// Resolve the hub's name, open a new connection to it and close that again. The stream stays open.
    Probe { id: u64 },
    /// Write durably to the ledger.
    Store { token: u64, write: Write },
    /// Send a request to the API server.
    Execute { id: u64, op: Op },
    /// Answer the query with this id, and send the log to the hub on a stream of its own.
    SendLog { id: u64, job: Box<LogJob> },
    /// Run [`KeptLog::read`].
    KeepLog { bundle: String, job: Box<LogJob> },
    /// Run `ansible-playbook`. At most one run is in flight.
    RunPlaybook(Box<PlaybookRun>),
    /// Stop the run in flight. It still ends with [`Event::PlaybookEnded`].
    CancelPlaybook,
    /// Response to [`Event::SuspensionRequest`]: all suspensions once the change is durable, or the reason it was rejected.
    SuspensionResponse { id: u64, result: Result<Vec<Suspended>, String> },
    /// Create a Kubernetes Event. Best effort, with no response.
    RecordEvent(KubeEvent),
    /// Write the status ConfigMap. Best effort, one write at a time.
    Publish { data: BTreeMap<String, String> },
    /// List the objects that carry an owner label, in these kinds or, if `only` is empty, in all kinds.
    Recover { only: BTreeSet<Kind> },
    /// Run [`TreeRead::run`]. The hub asks for one tree at a time.
    ReadTree { token: u64, read: TreeRead },
    /// Run [`Comparison::run`]. The hub asks for one page at a time.
    Compare { token: u64, comparison: Box<Comparison> },
    /// Run [`DryRun::run`]. The hub asks for one object at a time.
    DryRun { token: u64, dry_run: Box<DryRun> },
    /// Run [`Prepull::run`]. The hub asks about one bundle at a time.
    Prepull { token: u64, prepull: Box<Prepull> },
    /// Replace the set of watched kinds.
    Watch(BTreeMap<Kind, Depth>),
    /// The ledger is unreadable. The agent does nothing more until the process restarts.
    Halt { reason: String },
    /// Close the stream to the hub, send [`Event::Disconnected`] and reconnect after a delay.
    EndSession { reason: String },
    /// Replace the timer; `None` cancels it.
    Wake { at_mono_millis: Option<u64> },
}

impl Effect {
    /// An API request or a ledger write, for tests that compare two builds. It can have a Secret's values.
    #[doc(hidden)]
    #[must_use]
    pub fn request_line(&self) -> Option<String> {
        match self {
            Self::Execute { id, op } => Some(format!("request {id}: {op:?}")),
            Self::Store { write, .. } => {
                let puts = write.puts.iter().map(|(key, bytes)| format!("{key}={}", proto_model::Digest::of(bytes)));
                Some(format!("store {:?}, delete {:?}", Vec::from_iter(puts), write.deletes))
            }
            _ => None,
        }
    }
}
