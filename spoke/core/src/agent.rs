//! The spoke's state machine: routes each event to its component, then runs the components in a fixed order.
//!
//! | Component | Owns |
//! |---|---|
//! | `Lifecycle` | the Lease and load state, and with them the permission to write |
//! | `HubSession` | the stream to the hub |
//! | `LedgerStore` | the ledger and its writes |
//! | `Confirmations` | the timers and probes of `revertIfCutOff` |
//! | `SuspensionManager` | suspension deadlines and unconfirmed requests |
//! | `Reconciler` or `HostReconciler` | the Kubernetes objects or the playbook runs of all bundles |
//! | or `Observer` | nothing: it stands in for `Reconciler` under `--observe` |
//! | `EventRecorder`, `StatusPublisher` | Kubernetes Events and the status ConfigMap |
//!
//! Only this module knows the backends. [`Event`] and [`Effect`] define the contract with the runtime.

use std::collections::BTreeMap;

use proto_model::delta::{Refusal, ToSpoke};
use proto_model::suspend;

use crate::age_keys::AgeKeys;
pub use crate::backend::DiffPolicy;
use crate::backend::{Backend, Env, Loaded, start_query};
use crate::confirmation::Confirmations;
use crate::context::Context;
pub use crate::effect::{Effect, Event, Now};
use crate::hosts::HostReconciler;
use crate::ledger::suspension::{CLUSTER, SuspensionRequest};
use crate::ledger_store::{Commit, LedgerStore, WriteKind, WriteResult};
use crate::lifecycle::Lifecycle;
use crate::limits;
use crate::observer::Observer;
use crate::port::event::EventSubject;
use crate::port::{Failure, Write};
use crate::reconcile::Reconciler;
use crate::session::HubSession;
use crate::status::local::{Explanation, Owned, Status};
pub use crate::status::overview::RuntimeErrors;
use crate::status::overview::{self, resolve_bundle_name};
use crate::status::publisher::StatusPublisher;
use crate::status::recorder::{EventReason, EventRecorder};
use crate::status::statistics::Statistics;
use crate::status::trial;
use crate::suspension::{self, SuspensionChange, SuspensionManager};
pub use crate::trace::TraceLine;

#[derive(Default)]
pub struct Agent {
    version: String,
    cluster_name: String,
    /// The timer that the runtime was last asked to set.
    wake_at: Option<u64>,
    cx: Context,
    lifecycle: Lifecycle,
    session: HubSession,
    store: LedgerStore,
    confirmations: Confirmations,
    suspensions: SuspensionManager,
    reconciler: Box<dyn Backend>,
    recorder: EventRecorder,
    publisher: StatusPublisher,
}

impl Default for Box<dyn Backend> {
    fn default() -> Self {
        Box::new(Reconciler::default())
    }
}

impl std::fmt::Debug for Agent {
    // Omits bundle content, which may include Secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let fence = &self.store.ledger().fence;
        f.debug_struct("Agent").field("lifecycle", &self.lifecycle).field("fence", fence).finish_non_exhaustive()
    }
}

impl Agent {
    /// `version` is the program version shown in status output and sent to the hub.
    #[must_use]
    pub fn new(version: impl Into<String>) -> Self {
        Self { version: version.into(), ..Self::default() }
    }

    /// Like [`Agent::new`], for a spoke that manages hosts with Ansible.
    #[must_use]
    pub fn for_hosts(version: impl Into<String>) -> Self {
        Self { reconciler: Box::new(HostReconciler::default()), ..Self::new(version) }
    }

    /// Like [`Agent::new`], for a spoke that stores its assignments and answers comparisons, but applies nothing.
    #[must_use]
    pub fn for_observing(version: impl Into<String>) -> Self {
        Self { reconciler: Box::new(Observer::default()), ..Self::new(version) }
    }

    /// Sets the cluster name shown in status output.
    pub fn set_cluster_name(&mut self, cluster: impl Into<String>) {
        self.cluster_name = cluster.into();
    }

    /// Starts to collect lines for the debug log. Call [`Self::take_trace`] after each step from then on.
    pub fn enable_trace(&mut self) {
        self.cx.trace.enable();
    }

    pub fn take_trace(&mut self) -> Vec<TraceLine> {
        self.cx.trace.take()
    }

    /// Allows dry-runs of unmerged objects. A host spoke has none.
    pub fn set_answers_plans(&mut self, answers_plans: bool) {
        self.cx.set_answers_plans(answers_plans && self.reconciler.kind() == proto_model::ansible::Backend::Kubernetes);
    }

    pub fn set_diff_policy(&mut self, policy: DiffPolicy) {
        self.reconciler.set_diff_policy(policy);
    }

    /// Handles one event and returns the effects to execute, in order.
    #[must_use]
    pub fn step(&mut self, event: Event, now: Now) -> Vec<Effect> {
        self.step_batch([event], now)
    }

    /// Handles several events and reconciles once after the last. This is cheaper than separate steps, because reconciling a bundle
    /// visits all its objects.
    #[must_use]
    pub fn step_batch(&mut self, events: impl IntoIterator<Item = Event>, now: Now) -> Vec<Effect> {
        self.cx.set_time(now);
        if self.lifecycle.is_halted() {
            return Vec::new();
        }
        for event in events {
            self.dispatch(event);
        }
        if self.lifecycle.is_ready() {
            self.settle();
        }
        self.update_timer();
        self.cx.take_effects()
    }

    #[must_use]
    pub fn status(&self, runtime: &RuntimeErrors, now: Now) -> Status {
        let mut status = self.stable_status();
        status.now_unix_millis = now.unix_millis;
        status.idle_because = self.lifecycle.idle_reason(&runtime.lease_error, &runtime.ledger_error);
        status.hub.is_attached = self.session.is_established();
        status.hub.since_unix_millis = self.publisher.connection_changed_unix_millis();
        status.hub.trouble = if status.hub.is_attached { String::new() } else { runtime.hub_error.clone() };
        status.ledger_trouble = overview::ledger_error(&self.lifecycle, &self.store, runtime, now.mono_millis);
        status
    }

    /// Bundles are counted only while this spoke reconciles them, because a standby's reports are out of date.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let mut statistics = Statistics {
            is_connected: self.session.is_established(),
            is_ledger_loaded: self.lifecycle.is_ready(),
            generation: self.store.ledger().fence.generation,
            ..Statistics::default()
        };
        if self.lifecycle.owns_ledger() {
            self.reconciler.reports().into_iter().for_each(|report| statistics.count(report));
        }
        statistics
    }

    /// Explains every object of one bundle or, without a name, the objects of all bundles that need attention.
    pub fn explain(&self, bundle: Option<&str>, now: Now) -> Result<Vec<Explanation>, String> {
        let names = self.select_bundles(bundle)?;
        Ok(self.reconciler.explain(&self.store, &names, bundle.is_some(), now.mono_millis))
    }

    /// Lists the objects that one bundle or all bundles own.
    pub fn inventory(&self, bundle: Option<&str>) -> Result<Vec<Owned>, String> {
        Ok(self.reconciler.inventories(self.store.ledger(), self.select_bundles(bundle)?))
    }

    fn select_bundles(&self, bundle: Option<&str>) -> Result<Vec<String>, String> {
        if !self.lifecycle.is_ready() {
            return Err("the ledger has not been loaded yet; run `drover-spoke status` for the cause".into());
        }
        let names = self.reconciler.bundle_names(self.store.ledger());
        match bundle {
            Some(name) => Ok(vec![resolve_bundle_name(&names, name)?]),
            None => Ok(names),
        }
    }

    /// The part of the status that is published in the ConfigMap.
    fn stable_status(&self) -> Status {
        let ledger = self.store.ledger();
        let names = self.reconciler.bundle_names(ledger);
        let shown = names.iter().take(limits::LOCAL_BUNDLES_MAX);
        Status {
            cluster: self.cluster_name.clone(),
            version: self.version.clone(),
            search_trouble: self.reconciler.recovery_error(),
            suspended: suspension::list(ledger),
            bundles: shown.map(|name| self.reconciler.bundle_status(ledger, name)).collect(),
            bundles_more: names.len().saturating_sub(limits::LOCAL_BUNDLES_MAX) as u64,
            ..overview::stable(&self.lifecycle, ledger, &self.publisher)
        }
    }

    fn with_backend<T>(&mut self, call: impl FnOnce(&mut dyn Backend, &mut Env<'_>) -> T) -> T {
        let Self { cx, lifecycle, store, recorder, publisher, reconciler, .. } = self;
        call(reconciler.as_mut(), &mut Env { cx, lifecycle, store, recorder, publisher })
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            _ if self.lifecycle.is_halted() => {}
            Event::Lease(is_held) => self.on_lease(is_held),
            Event::LedgerLoaded { id, records, cluster_uid } => self.on_ledger_loaded(id, &records, cluster_uid),
            Event::AgeKeys(keys) => self.on_age_keys(keys),
            Event::ServerVersion(version) => {
                self.cx.set_server_version(version);
                self.reconciler.enqueue_all();
            }
            Event::Connected => self.session.set_connected(true),
            Event::Disconnected => {
                self.session.set_connected(false);
                self.reconciler.end_soaks();
            }
            Event::Hub(message) => self.on_hub_message(message),
            Event::Receiving => self.session.on_receiving(self.cx.now()),
            Event::Probed { id, result } => {
                self.confirmations.on_probed(id, result, self.session.is_established(), self.cx.now());
            }
            Event::Stored { token, result } => self.on_stored(token, result),
            Event::Done { id, outcome } => self.with_backend(|backend, env| backend.on_response(env, id, outcome)),
            Event::Observed(event) => self.with_backend(|backend, env| backend.on_watch_event(env, event)),
            Event::PlaybookEnded(output) => self.with_backend(|backend, env| backend.on_playbook_ended(env, &output)),
            Event::SuspensionRequest { id, request } => self.on_suspension_request(id, request),
            Event::Published(result) => self.publisher.on_published(result, self.cx.now()),
            Event::Answered { token, result } => self.cx.answer_deferred(token, result),
            Event::Recovered(result) => {
                if self.with_backend(|backend, env| backend.on_scan_result(env, result)) {
                    self.store.mark_inventories_complete();
                }
            }
            Event::LogKept { bundle, log: Some(log) } => self.reconciler.on_log_kept(&bundle, log),
            Event::LogKept { log: None, .. } | Event::Tick => {}
        }
        if !self.session.is_open() {
            self.reconciler.cancel_diff();
            self.cx.cancel_deferred();
        }
    }

    /// Does all work that is possible now. The order of the calls is the order of the effects.
    fn settle(&mut self) {
        let expired = self.suspensions.expire(&mut self.store, self.cx.time());
        self.on_suspensions_changed(expired);
        self.with_backend(|backend, env| backend.reconcile(env));
        self.session.request_missing_parts(&mut self.cx);
        self.poll_confirmations();
        self.write_ledger();
        self.reconciler.update_watches(&mut self.cx);

        self.session.open(&mut self.cx, &self.lifecycle, &self.store, &self.version, self.reconciler.as_ref());
        self.session.queue_reports(self.reconciler.take_changed_reports());
        self.session.send_reports(&mut self.cx, &self.store, |name| self.reconciler.report(name));
        self.session.send_fields(&mut self.cx, &self.store, self.reconciler.as_ref());
        self.session.send_strays(&mut self.cx, &self.store, self.reconciler.as_ref());
        for (id, query) in self.session.take_queries(&self.store) {
            self.with_backend(|backend, env| start_query(backend, env, id, query));
        }
        self.with_backend(|backend, env| backend.poll_diff(env, None));

        let is_connected = self.session.is_established();
        if let Some((reason, message)) =
            self.publisher.track_connection(is_connected, self.store.ledger(), self.cx.time())
        {
            self.record_event(CLUSTER, reason, &message);
        }
        self.recorder.flush_deletions(&mut self.cx, &self.lifecycle);
        if self.publisher.poll(&self.lifecycle, self.store.ledger(), self.cx.now()) {
            let status = self.stable_status();
            self.publisher.publish(&mut self.cx, &status);
        }
    }

    fn update_timer(&mut self) {
        let ledger = self.store.ledger();
        let deadlines = [
            self.reconciler.next_wake(ledger),
            self.store.next_wake(&self.lifecycle, self.reconciler.inventories_due_at()),
            self.session.next_wake(&self.store),
            self.confirmations.next_wake().filter(|_| self.lifecycle.may_act()),
            self.suspensions.next_wake(ledger, self.cx.time()),
            self.recorder.next_wake(&self.lifecycle),
            self.publisher.next_wake(&self.lifecycle, ledger),
        ];
        let wake_at = deadlines.into_iter().flatten().min();
        if wake_at != self.wake_at {
            self.wake_at = wake_at;
            self.cx.emit(Effect::Wake { at_mono_millis: wake_at });
        }
    }

    fn on_lease(&mut self, is_held: bool) {
        self.lifecycle.set_lease(is_held);
        if !is_held {
            // Otherwise the hub would keep showing the cluster as reconciled.
            self.session.end(&mut self.cx, "this spoke no longer holds the cluster's Lease");
            self.suspensions.on_lease_lost(&mut self.cx);
        }
        self.load_ledger_if_needed();
    }

    fn on_age_keys(&mut self, keys: AgeKeys) {
        if keys.recipients() != self.cx.age_keys().recipients() {
            self.session.end(&mut self.cx, "the age keys have changed; reconnecting to report them");
        }
        self.cx.set_age_keys(keys);
        self.reconciler.on_age_keys_changed(&self.store, self.cx.time());
    }

    fn load_ledger_if_needed(&mut self) {
        // A write in flight must finish first, or the load could miss it.
        if self.lifecycle.needs_load() && !self.store.is_writing() {
            self.session.end(&mut self.cx, "the Lease was lost temporarily; reloading the ledger");
            self.reconciler.stop_watches(&mut self.cx);
            self.cx.emit(Effect::Load { id: self.lifecycle.begin_load() });
        }
    }

    /// Rebuilds all state that derives from the ledger. The context, the recorder and the publisher are kept.
    fn on_ledger_loaded(&mut self, id: u64, records: &BTreeMap<String, Vec<u8>>, cluster_uid: String) {
        if !self.lifecycle.expects_load(id) {
            return;
        }
        let loaded = self.store.load(records).and_then(|inventories| {
            self.reconciler.on_ledger_loaded(Loaded { store: &self.store, inventories, records, now: self.cx.time() })
        });
        match loaded {
            Ok(()) => {
                self.lifecycle.finish_load(cluster_uid, &self.store.ledger().cluster_uid);
                self.session.on_ledger_loaded();
                self.confirmations = Confirmations::default();
                self.suspensions = SuspensionManager::default();
            }
            Err(error) => {
                self.lifecycle.halt();
                self.cx.emit(Effect::Halt { reason: error.to_string() });
            }
        }
    }

    fn on_hub_message(&mut self, message: ToSpoke) {
        match message {
            _ if !self.session.is_open() => {}
            ToSpoke::Welcome { session_token, want_holding, want_reports, want_recount, .. } => {
                self.store.record_session(session_token, self.lifecycle.cluster_uid());
                if self.lifecycle.confirm_cluster() {
                    self.reconciler.enqueue_all();
                }
                self.session.on_welcome(want_holding, want_reports, want_recount);
                self.session.queue_reports(self.reconciler.reports().into_iter().map(|report| report.bundle.clone()));
                self.resume_session();
            }
            ToSpoke::Refused(refusal) => {
                if refusal == Refusal::Removed && self.store.forget_hub() {
                    self.publisher.mark_dirty(self.cx.now());
                    self.on_hub_suspensions(suspend::Suspensions::new());
                }
                self.session.end(&mut self.cx, refusal.message());
            }
            ToSpoke::ResumeRequest => {
                self.session.on_resume_request();
                self.resume_session();
            }
            ToSpoke::Suspensions(all) => self.on_hub_suspensions(all),
            ToSpoke::Receipts { receipts, is_complete } => self.store.receipts.store(receipts, is_complete),
            ToSpoke::ReceiptRequest => {
                self.session.on_receipt_request();
                self.resume_session();
            }
            ToSpoke::RolloutNotice(notice) => {
                self.cx.trace.on_notice(&notice);
                self.reconciler.on_rollout_notice(notice, self.cx.now());
            }
            ToSpoke::FieldRequest(request) => {
                self.reconciler.define_fields(&request);
                self.session.on_field_request(request.bundle);
            }
            ToSpoke::Query { id, query } => self.session.on_query(id, Some(query)),
            ToSpoke::UnknownQuery { id } => self.session.on_query(id, None),
            ToSpoke::Delta(_) | ToSpoke::Variant(_) | ToSpoke::Body(_) => {
                self.session.on_change_message(&mut self.cx, &mut self.store, message);
            }
            ToSpoke::Certificate(_) => {}
        }
    }

    fn resume_session(&mut self) {
        self.session.resume(&mut self.cx, &mut self.store, |name| self.reconciler.prune_policies(name));
    }

    fn poll_confirmations(&mut self) {
        if self.lifecycle.may_act() && !self.reconciler.is_observing() {
            let has_session = self.session.is_established();
            self.confirmations.poll(&mut self.cx, &mut self.store, self.reconciler.as_ref(), has_session);
        }
    }

    fn record_reverts(&mut self, commit: &Commit) {
        for name in commit.changed.iter().filter(|_| commit.session.is_none()) {
            if let Some(message) = self.store.ledger().trials.get(name).and_then(trial::failure) {
                self.record_event(name, EventReason::CUT_OFF, &format!("{name}: {message}"));
            }
        }
    }

    fn write_ledger(&mut self) {
        let now = self.cx.now();
        let Some(kind) = self.store.next_write(&self.lifecycle, now, || self.reconciler.allows_commit()) else {
            return;
        };
        let inventories = match kind {
            WriteKind::Everything => self.reconciler.take_all_inventories(),
            WriteKind::Inventories => self.reconciler.take_due_inventories(self.store.ledger(), now),
            WriteKind::Change => self.reconciler.take_records_for_change(&self.store, &self.cx),
            WriteKind::Garbage | WriteKind::Root | WriteKind::Receipts => Write::default(),
        };
        if kind.flushes_root() {
            self.suspensions.on_root_write_started();
        }
        self.store.start_write(&mut self.cx, kind, inventories, |name| self.reconciler.owns_objects(name));
    }

    fn on_stored(&mut self, token: u64, result: Result<(), Failure>) {
        let now = self.cx.now();
        let Some(result) = self.store.finish_write(&mut self.lifecycle, token, result, now) else { return };
        match &result {
            WriteResult::Committed(commit) => {
                self.reconciler.on_commit(self.store.ledger(), commit, now);
                self.confirmations.on_commit(commit);
                self.record_reverts(commit);
                self.session.on_commit(&mut self.cx, &mut self.store, commit);
            }
            WriteResult::Rejected { session, generation, message } => {
                self.reconciler.on_change_rejected();
                self.session.on_change_rejected(&mut self.cx, *session, *generation, message);
            }
            WriteResult::Written(kind) => self.on_write_finished(*kind, true),
            WriteResult::Failed(kind) => self.on_write_finished(*kind, false),
        }
        if !matches!(result, WriteResult::Failed(_)) {
            self.resume_session();
        }
        self.load_ledger_if_needed();
    }

    fn on_write_finished(&mut self, kind: WriteKind, is_durable: bool) {
        if kind.flushes_root() {
            self.suspensions.on_root_write_finished(&mut self.cx, self.store.ledger(), is_durable);
        }
        if kind.has_inventories() {
            self.reconciler.on_inventories_written(is_durable, self.cx.now());
        }
        if kind == WriteKind::Everything && is_durable {
            let message = "the ledger was deleted from the cluster; the spoke restored it from memory";
            self.record_event(CLUSTER, EventReason::LEDGER_REWRITTEN, message);
        }
    }

    fn on_suspension_request(&mut self, id: u64, request: SuspensionRequest) {
        let names = self.reconciler.bundle_names(self.store.ledger());
        let resolve = |name: &str| resolve_bundle_name(&names, name);
        let change =
            self.suspensions.handle_request(&mut self.cx, &self.lifecycle, &mut self.store, id, request, resolve);
        self.on_suspensions_changed(change);
    }

    fn on_hub_suspensions(&mut self, all: suspend::Suspensions) {
        let changes = self.suspensions.sync_from_hub(all, &mut self.store, self.cx.time());
        self.on_suspensions_changed(changes);
    }

    fn on_suspensions_changed(&mut self, changes: impl IntoIterator<Item = SuspensionChange>) {
        for SuspensionChange { scope, reason, message } in changes {
            self.reconciler.on_suspension_changed(&scope, self.cx.now());
            self.record_event(&scope, reason, &message);
            self.publisher.mark_dirty(self.cx.now());
        }
    }

    fn record_event(&mut self, scope: &str, reason: EventReason, message: &str) {
        self.recorder.record(&mut self.cx, &self.lifecycle, EventSubject::Status, scope, reason, message);
    }
}

#[cfg(test)]
mod tests;
