//! The boundary between the agent and its backend: `reconcile` or `observer` for Kubernetes, or `hosts` for Ansible.

mod answers;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::annotations::Prune;
use proto_model::live_fields::{FieldRequest, Reading};
use proto_model::verdict::RolloutNotice;
use proto_model::{Identity, Report, ansible};

use crate::context::Context;
use crate::effect::Now;
use crate::ledger::inventory::Inventory;
use crate::ledger::{Ledger, UnreadableRecord};
use crate::ledger_store::{Commit, LedgerStore};
use crate::lifecycle::Lifecycle;
use crate::port::event::EventSubject;
use crate::port::playbook::PlaybookOutput;
use crate::port::{Failure, Marked, Observation, Outcome, Write};
use crate::status::publisher::StatusPublisher;
use crate::status::recorder::{EventReason, EventRecorder};
pub(crate) use answers::{Answers, start_query};

/// Objects that no assignment accounts for, with their prune policies, by bundle.
pub(crate) type StrayLists = BTreeMap<String, BTreeMap<Identity, Prune>>;

/// The on-demand requests from the hub that the spoke answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiffPolicy {
    None,
    /// Live diffs and object lists.
    #[default]
    Diff,
    /// Also logs, which can hold secrets.
    Logs,
}

/// A ledger that has just been read.
pub(crate) struct Loaded<'a> {
    pub(crate) store: &'a LedgerStore,
    pub(crate) inventories: BTreeMap<String, Inventory>,
    /// All records, including those that only one backend knows.
    pub(crate) records: &'a BTreeMap<String, Vec<u8>>,
    pub(crate) now: Now,
}

/// Brings a cluster or hosts to the state that the ledger assigns. A method with a default serves only some backends.
///
/// "Inventories" are the backend's own ledger records, which it hands to the agent to write.
pub(crate) trait Backend: Answers + Send + Sync {
    fn kind(&self) -> ansible::Backend;
    fn is_observing(&self) -> bool {
        false
    }

    // Changes of the desired state.
    fn on_ledger_loaded(&mut self, loaded: Loaded<'_>) -> Result<(), UnreadableRecord>;
    /// `ledger` is the state after the commit.
    fn on_commit(&mut self, ledger: &Ledger, commit: &Commit, now: u64);
    fn on_change_rejected(&mut self) {}
    /// `scope` is a full bundle name or [`CLUSTER`](crate::ledger::suspension::CLUSTER).
    fn on_suspension_changed(&mut self, scope: &str, now: u64);
    fn on_age_keys_changed(&mut self, store: &LedgerStore, now: Now);
    fn enqueue_all(&mut self) {}

    // Reconciliation, and responses from the runtime.
    fn reconcile(&mut self, env: &mut Env<'_>);
    fn on_response(&mut self, _env: &mut Env<'_>, _id: u64, _outcome: Outcome) {}
    fn on_watch_event(&mut self, _env: &mut Env<'_>, _event: Observation) {}
    /// Returns whether the inventories are now known to be complete.
    fn on_scan_result(&mut self, _env: &mut Env<'_>, _result: Result<Marked, Failure>) -> bool {
        false
    }
    fn on_playbook_ended(&mut self, _env: &mut Env<'_>, _output: &PlaybookOutput) {}
    fn update_watches(&mut self, _cx: &mut Context) {}
    fn stop_watches(&mut self, _cx: &mut Context) {}
    fn next_wake(&self, ledger: &Ledger) -> Option<u64>;

    // Persistence of inventories.
    /// Whether a change may be written now.
    fn allows_commit(&self) -> bool {
        true
    }
    fn owns_objects(&self, _name: &str) -> bool {
        false
    }
    /// `None` if no write is being delayed.
    fn inventories_due_at(&self) -> Option<u64> {
        None
    }
    fn take_due_inventories(&mut self, ledger: &Ledger, now: u64) -> Write;
    /// The records that must be durable before the pending change is.
    fn take_records_for_change(&mut self, _store: &LedgerStore, _cx: &Context) -> Write {
        Write::default()
    }
    fn take_all_inventories(&mut self) -> Write;
    fn on_inventories_written(&mut self, is_durable: bool, now: u64);

    // Reports.
    fn report(&self, name: &str) -> Option<&Report>;
    fn reports(&self) -> Vec<&Report>;
    /// The bundles whose report or live fields changed.
    fn take_changed_reports(&mut self) -> BTreeSet<String>;
    fn on_rollout_notice(&mut self, _notice: RolloutNotice, _now: u64) {}
    fn on_log_kept(&mut self, _name: &str, _log: crate::logs::KeptLog) {}
    /// The hub repeats its notices on each stream.
    fn end_soaks(&mut self) {}
    fn define_fields(&mut self, _request: &FieldRequest) {}
    /// A bundle's live fields, once they are known.
    fn readings(&self, _name: &str, _now: u64) -> Option<Vec<Reading>> {
        None
    }

    /// The number of entries in the Kubernetes backend's collections, for leak checks.
    #[cfg(test)]
    fn size(&self) -> usize {
        0
    }
    #[cfg(test)]
    fn insert_object(&mut self, _name: &str, _identity: Identity) {}
}

/// Borrowed for one call. A backend can emit effects and status, but cannot change the ledger or the lifecycle.
pub(crate) struct Env<'a> {
    pub(crate) cx: &'a mut Context,
    pub(crate) lifecycle: &'a Lifecycle,
    pub(crate) store: &'a LedgerStore,
    pub(crate) recorder: &'a mut EventRecorder,
    pub(crate) publisher: &'a mut StatusPublisher,
}

impl Env<'_> {
    pub(crate) fn reborrow(&mut self) -> Env<'_> {
        let Self { cx, lifecycle, store, recorder, publisher } = self;
        Env { cx, lifecycle, store, recorder, publisher }
    }

    /// Adds a line to the debug log. `reason` is fixed text, or a message that a report may have.
    pub(crate) fn trace(&mut self, bundle: &str, object: Option<&Identity>, step: &'static str, reason: &str) {
        self.cx.trace.record(self.store.ledger(), bundle, object, step, reason);
    }

    pub(crate) fn record_event(&mut self, about: EventSubject, bundle: &str, reason: EventReason, message: &str) {
        self.recorder.record(self.cx, self.lifecycle, about, bundle, reason, message);
    }
}
