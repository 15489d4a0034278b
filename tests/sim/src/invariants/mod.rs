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
//! | – | [`pacing`] | rollouts respect soak times and pauses; every waiting cluster has a hold |
//! | – | [`slots`] | no more clusters update at once than `maxConcurrent` allows |
//! | – | [`budget`] | too many failures stop a rollout |
//! | – | [`frozen`] | nothing but a rollback or an admin's order changes a frozen cluster |
//! | – | [`windows`] | nothing is assigned outside a window |
//! | – | [`reverts`] | a revert deletes only what its change created, and lasts until a retry or other content |
//! | – | [`planner`] | incremental planning equals full planning |

pub mod applied_reports;
pub mod bounds;
pub mod budget;
pub mod deletes;
pub mod frozen;
pub mod guard;
pub mod hello;
pub mod hub_loss;
mod last_read;
pub mod lease;
pub mod ledger_first;
pub mod liveness;
pub mod no_content;
pub mod object_policy;
pub mod one_content;
pub mod one_owner;
pub mod pacing;
pub mod planner;
pub mod recovery;
pub mod replay;
pub mod reverts;
pub mod slots;
pub mod stale_health;
pub mod suspended;
pub mod windows;

use std::collections::BTreeMap;

use hub_core::planner::{Connectivity, Moves};
use hub_core::state::Fleet;
use hub_core::state::command::Entry;
use hub_desired::goal::Pair;
use hub_desired::source::catalog::{Catalog, Guard};
use proto_model::Identity;
use proto_model::delta::{Delta, ToHub, ToSpoke};
use serde_json::Value as Json;
use spoke_core::port::{Op, Outcome};
use spoke_core::status::local::Suspended;

use crate::bodies::Bodies;
use crate::exemptions::Exemptions;
use crate::history::History;

/// An occurrence in the simulation that invariants can check.
#[derive(Debug)]
pub enum Occurrence<'a> {
    /// A log entry was committed and applied for the first time.
    Applied { entry: &'a Entry, before: &'a Fleet, after: &'a Fleet },
    /// The leader has nothing to propose.
    Idle {
        /// The result of planning all bundles from scratch.
        everything: &'a Moves,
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
    /// A head is about to be published with these guards.
    Published {
        commit: &'a str,
        /// By full name of the bundle.
        guards: &'a BTreeMap<String, Guard>,
        /// A bundle that failed to render, and its intended goal.
        unrendered: Option<&'a (String, hub_core::publish::DesiredBundle)>,
    },
    /// An operator approved a deletion.
    Approved {
        /// Full name of the bundle.
        bundle: &'a str,
        cluster: u32,
        /// The goal that was shown; `None` is a removal.
        goal: Option<Pair>,
    },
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
    /// As the leader sees it, if there is one.
    pub connectivity: Option<&'a Connectivity>,
    pub exemptions: &'a Exemptions,
}

impl Context<'_> {
    pub fn ledger(&self, cluster: &str) -> Result<&History, String> {
        self.ledgers.get(cluster).ok_or_else(|| format!("{cluster} has no ledger yet"))
    }

    /// Whether a delta sets a bundle to anything but the entry in the cluster's ledger.
    fn sets_new_entry(&self, cluster: &str, delta: &Delta, bundle: &str) -> bool {
        let ledger = self.ledgers.get(cluster);
        delta.set.get(bundle).is_some_and(|entry| ledger.is_none_or(|ledger| !ledger.has_entry(bundle, entry)))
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
        Box::<planner::Planner>::default(),
        Box::<pacing::Pacing>::default(),
        Box::<slots::Slots>::default(),
        Box::<budget::Budget>::default(),
        Box::<windows::WindowsKept>::default(),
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

/// Whether an entry replaces a cluster, or enrolls its replacement. That has been sent no assignment yet.
fn is_being_replaced(before: &Fleet, after: &Fleet, cluster: u32) -> bool {
    before.by_number(cluster).zip(after.by_number(cluster)).is_some_and(|((_, was), (_, is))| {
        was.incarnation != is.incarnation || was.incarnation > 1 && was.key.is_none() && is.key.is_some()
    })
}
