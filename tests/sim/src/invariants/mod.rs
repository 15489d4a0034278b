//! The invariants that the simulation checks, one per file. The numbers refer to the rules in the design document.
//!
//! | rule | invariant | check |
//! |---|---|---|
//! | 3 | [`replay`] | replaying the log produces the same Fleet |
//! | 5 | [`one_content`] | a fence always identifies the same content, at the hub and in ledgers |
//! | 5, 9 | [`hello`] | a Hello carries the fence and root of the durable ledger |
//! | 6 | [`stale_health`] | a cluster counts as settled only after a report on its current assignment |
//! | 6 | [`applied_reports`] | a spoke reports Applied only after applying the assignment |
//! | 9 | [`ledger_first`] | only durable assignments are applied, and fences never regress |
//! | 10 | [`hub_loss`] | clusters keep reconciling without the hub |
//! | 11 | [`one_owner`] | an object has one owner, which changes only by a transfer or an adoption |
//! | 12 | [`deletes`] | every deletion meets its five conditions |
//! | 13 | [`guard`] | deletions stay within the guard or are approved |
//! | 15 | [`lease`] | a spoke sends requests only while it holds the Lease |
//! | 16, 17 | [`bounds`] | sizes and in-flight work stay within their limits |
//! | 18 | [`no_content`] | no message contains object content |
//! | 19 | [`liveness`] | once faults stop, the fleet settles and writes stop |
//! | – | [`recovery`] | a restored hub changes nothing until it is resumed |
//! | – | [`suspended`] | suspended bundles are neither reassigned nor written |
//! | – | [`object_policy`] | object annotations and ignore rules are honored |
//! | – | [`gates`] | updates respect waves, approvals, pauses, windows, slots and soaks |
//! | – | [`frozen`] | no update starts in a frozen cluster without an admin's order |
//! | – | [`reverts`] | a revert deletes only what its change created, and lasts until a retry or other content |
//! | – | [`idle`] | an idle leader has missed no decision, and every waiting cluster has a hold |

pub mod applied_reports;
pub mod bounds;
pub(crate) mod changes;
pub mod deletes;
pub mod frozen;
pub mod gates;
pub mod guard;
pub mod hello;
pub mod hub_loss;
pub mod idle;
mod last_read;
pub mod lease;
pub mod ledger_first;
pub mod liveness;
pub mod no_content;
pub mod object_policy;
pub mod one_content;
pub mod one_owner;
pub mod recovery;
pub mod replay;
pub mod reverts;
pub mod stale_health;
pub mod suspended;

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry};
use hub_delivery::facts::Pairs;
use hub_delivery::{HeldDeletion, Row};
use hub_desired::source::catalog::Catalog;
use proto_model::Identity;
use proto_model::delta::{ToHub, ToSpoke};
use serde_json::Value as Json;
use spoke_core::port::{Op, Outcome};
use spoke_core::status::local::Suspended;

use crate::bodies::Bodies;
use crate::history::History;

/// An occurrence in the simulation that invariants can check.
#[derive(Debug)]
pub enum Occurrence<'a> {
    /// A log entry was committed and applied for the first time.
    Applied { entry: &'a Entry, before: &'a Fleet, after: &'a Fleet },
    /// The leader has nothing to propose.
    Idle {
        /// What a new plan would change.
        missed: &'a [Row],
        /// Clusters that are not at their goal and have no hold.
        unexplained: &'a [String],
    },
    /// A replica started and rebuilt Fleet from the log.
    Replayed {
        /// The committed state.
        before: &'a Fleet,
        /// The replayed state.
        after: &'a Fleet,
    },
    /// A majority of the replicas has the time that the leader goes by. It can still be wrong.
    TimeConfirmed { unix_millis: u64 },
    /// A backup of the hub was taken.
    BackedUp,
    /// The hub was restored from the last backup.
    Recovered,
    /// A head is about to be published, in which a bundle with these goals has failed to render.
    Unrendered { commit: &'a str, goals: &'a Pairs },
    /// An operator has seen these deletions, and approves them.
    Approved(&'a [HeldDeletion]),
    /// A spoke sent a message to the hub.
    SpokeSent { cluster: &'a str, message: &'a ToHub },
    /// A spoke logged a message.
    Logged { cluster: &'a str, message: &'a str },
    /// The hub sent a message on a stream.
    HubSent { cluster: &'a str, stream: u64, message: &'a ToSpoke },
    /// The hub received an Ack or a Nack on a stream.
    DeltaAnswered { stream: u64 },
    /// A stream closed.
    StreamClosed { stream: u64 },
    /// A spoke sent a request to its API server.
    RequestSent { cluster: &'a str, op: &'a Op },
    /// A request reached the API server and is about to be executed.
    RequestArrived {
        cluster: &'a str,
        op: &'a Op,
        /// The target object before the request.
        live: Option<&'a Json>,
        /// The simulated time at which another client last created, replaced or annotated the object.
        foreign_since: Option<u64>,
    },
    /// A request completed.
    RequestCompleted { cluster: &'a str, op: &'a Op, outcome: &'a Outcome },
    /// A spoke received the response to a request.
    ResponseReceived { cluster: &'a str, outcome: &'a Outcome },
    /// A ledger record was durably written or deleted.
    Durable {
        cluster: &'a str,
        key: &'a str,
        /// `None` for a deletion.
        bytes: Option<&'a [u8]>,
    },
    /// A spoke was notified that its writes are durable.
    WritesAcknowledged { cluster: &'a str },
    /// A cluster's ledger was lost, or the cluster was replaced.
    LedgerLost { cluster: &'a str },
    /// A spoke acquired or lost the Lease.
    Lease { cluster: &'a str, is_held: bool },
    /// An operator ended a local suspension.
    Resumed { cluster: &'a str },
    /// A spoke confirmed that it has stored these suspensions.
    SuspensionsStored { cluster: &'a str, suspended: &'a [Suspended] },
    /// The quiet period started: any write is now a violation.
    QuietStarted,
    /// The quiet period ended.
    QuietEnded,
}

/// The state that all invariants can read.
#[derive(Debug)]
pub struct Context<'a> {
    pub now_millis: u64,
    pub bodies: &'a Bodies,
    /// Ledgers, by cluster.
    pub ledgers: &'a BTreeMap<String, History>,
    /// The declarations at the head, if a team writes them.
    pub catalog: Option<&'a Catalog>,
}

impl Context<'_> {
    pub fn ledger(&self, cluster: &str) -> Result<&History, String> {
        self.ledgers.get(cluster).ok_or_else(|| format!("{cluster} has no ledger yet"))
    }
}

/// A property that must hold at every step. Its name matches its file.
pub trait Invariant {
    fn name(&self) -> &'static str;

    /// Checks one occurrence, and describes the violation if there is one.
    fn see(&mut self, seen: &Occurrence<'_>, context: &Context<'_>) -> Result<(), String>;
}

/// All invariants that are checked at every step.
#[must_use]
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::<replay::Replay>::default(),
        Box::<frozen::FrozenUnchanged>::default(),
        Box::<one_content::OneContent>::default(),
        Box::<hello::Hello>::default(),
        Box::<stale_health::StaleHealth>::default(),
        Box::<applied_reports::AppliedReports>::default(),
        Box::<ledger_first::LedgerFirst>::default(),
        Box::<one_owner::OneOwner>::default(),
        Box::<deletes::Deletes>::default(),
        Box::<reverts::Reverts>::default(),
        Box::<guard::GuardHolds>::default(),
        Box::<lease::Lease>::default(),
        Box::<recovery::Recovery>::default(),
        Box::<suspended::Suspended>::default(),
        Box::<object_policy::ObjectPolicyHonored>::default(),
        Box::<bounds::Bounds>::default(),
        Box::<no_content::NoContent>::default(),
        Box::<liveness::NoWritesWhenSettled>::default(),
        Box::<idle::Idle>::default(),
        Box::<gates::Gates>::default(),
    ]
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub invariant: &'static str,
    pub message: String,
    /// Simulated time.
    pub at_millis: u64,
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "invariant {} violated at {} ms: {}", self.invariant, self.at_millis, self.message)
    }
}

/// The bundles named in an object's owner annotation.
#[must_use]
pub fn owners(object: &Json) -> Vec<String> {
    let entries = proto_model::object::annotation(object, spoke_core::port::OWNER_ANNOTATION);
    let entries: Vec<Json> = entries.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let bundle = |mark: &Json| Some(mark.get("bundle")?.as_str()?.to_owned());
    entries.iter().filter_map(bundle).collect()
}

/// The bundle that a field manager belongs to.
#[must_use]
pub fn bundle_of(manager: &str) -> &str {
    manager.strip_prefix("drover/").unwrap_or(manager)
}

/// The object that a request writes, or would write if it were not a dry run.
#[must_use]
pub fn request_target(op: &Op) -> Option<Identity> {
    match op {
        Op::Apply { manifest, .. } => proto_model::object::identity(manifest).ok(),
        op => written(op),
    }
}

/// The object that a request writes, if any.
#[must_use]
pub fn written(op: &Op) -> Option<Identity> {
    match op {
        Op::Apply { manifest, dry_run: false, .. } => proto_model::object::identity(manifest).ok(),
        Op::Delete { identity, .. } | Op::Patch { identity, .. } => Some(identity.clone()),
        _ => None,
    }
}

/// The clusters that report their assignments in this entry. The resulting changes are not decisions of the hub.
fn recounted(entry: &Entry) -> BTreeSet<&str> {
    let recounts = entry.commands.iter().filter_map(|command| match command {
        Command::Recount(recount) => Some(&*recount.cluster),
        _ => None,
    });
    recounts.collect()
}
