//! The Kubernetes backend: brings the cluster's objects to the state that the ledger assigns.
//!
//! Every response leads either to a different next step or to a wait, never to the same request again at once.

mod admission;
mod bundle;
mod bundle_state;
mod cross_checks;
mod dependencies;
mod discovery;
mod drift;
mod exposure;
mod failed_logs;
mod foreign_services;
mod hook_effects;
mod inspect;
mod inventories;
mod job_events;
mod job_runs;
mod leftovers;
mod live_diff;
mod live_fields;
mod manifest;
mod monitor;
mod neighbours;
mod nodes;
mod object_list;
mod object_state;
mod operations;
mod outages;
mod owned;
mod owner_scan;
mod ownership;
mod permit;
mod pod_monitor;
mod port_checks;
mod queue;
mod recovery;
mod recreations;
mod release;
mod removed_fields;
mod report;
mod request;
mod scheduler;
mod strays;
mod untried;
mod verdict;
mod watches;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::annotations::Prune;
use proto_model::assign::Entry;
use proto_model::live_fields::{FieldRequest, Reading};
use proto_model::logs::LogQuery;
use proto_model::object_list::{ObjectPage, ObjectQuery};
use proto_model::verdict::RolloutNotice;
use proto_model::{Identity, Report, ansible};

use crate::backend::{Answers, Backend, DiffPolicy, Env, Loaded, StrayLists};
use crate::context::Context;
use crate::effect::{Effect, Now};
use crate::ledger::inventory::PermitUsage;
use crate::ledger::release::ReleaseRecord;
use crate::ledger::removed_fields::RemovedFieldsRecord;
use crate::ledger::suspension::CLUSTER;
use crate::ledger::{Ledger, UnreadableRecord};
use crate::ledger_store::{Commit, LedgerStore};
use crate::limits;
use crate::logs::{KeptLog, LogJob, Origin};
use crate::object::diff::LiveState;
use crate::object::encrypted::has_encrypted;
use crate::port::{Failure, Marked, Observation, Outcome, Write};
use crate::status::local::{self, Explanation, Owned};
use crate::tree::Scope;
use bundle::BundleReconciler;
use bundle_state::{Bundle, Bundles};
use discovery::Discovery;
use inspect::Inspector;
use inventories::InventoryWriter;
use live_diff::LiveDiff;
use live_fields::LiveFields;
use nodes::NodeMonitor;
use ownership::Owners;
use queue::WorkQueue;
use recovery::InventoryRecovery;
use request::Request;
use scheduler::RequestScheduler;
use strays::StrayFinder;
use watches::Watches;

#[derive(Default)]
pub(crate) struct Reconciler {
    bundles: Bundles,
    queue: WorkQueue,
    requests: RequestScheduler,
    discovery: Discovery,
    watches: Watches,
    recovery: InventoryRecovery,
    strays: StrayFinder,
    inventories: InventoryWriter,
    live_diff: LiveDiff,
    /// By bundle. A request can arrive before its bundle, and outlasts its stream so that a reconnect restarts no watch.
    live_fields: BTreeMap<String, LiveFields>,
    /// By bundle. A notice arrives before the assignment that it is about.
    notices: BTreeMap<String, RolloutNotice>,
    nodes: NodeMonitor,
    changed_reports: BTreeSet<String>,
}

impl Backend for Reconciler {
    fn kind(&self) -> ansible::Backend {
        ansible::Backend::Kubernetes
    }

    /// Starts over from the stored inventories. Only the diff policy is kept; responses to earlier requests will be ignored.
    fn on_ledger_loaded(
        &mut self,
        Loaded { store, inventories, records, .. }: Loaded<'_>,
    ) -> Result<(), UnreadableRecord> {
        let (ledger, mut bundles) = (store.ledger(), Bundles::default());
        bundles.extend(inventories.into_iter().map(|(name, inventory)| (name, Bundle::from_inventory(inventory))));
        for name in ledger.entries.keys() {
            bundles.entry(name.clone()).or_default().generation = ledger.fence.generation;
        }
        for (name, bundle) in bundles.iter_mut() {
            if let Some(bytes) = records.get(&ReleaseRecord::key(name)) {
                bundle.load_release(bytes);
            }
            if let Some(bytes) = records.get(&RemovedFieldsRecord::key(name)) {
                bundle.load_removed_fields(bytes);
            }
        }
        let (discovery, live_diff) = (Discovery::from_inventories(&bundles), LiveDiff::new(self.live_diff.policy()));
        *self = Self { bundles, discovery, live_diff, ..Self::default() };
        self.watches.invalidate();
        self.enqueue_all();
        Ok(())
    }

    fn on_commit(&mut self, ledger: &Ledger, commit: &Commit, now: u64) {
        for name in &commit.forgotten {
            match self.bundles.get_mut(name) {
                // The hub never knew about these objects: the cluster left the fleet and rejoined.
                Some(bundle) if !bundle.objects.is_empty() || !bundle.strays.is_empty() => bundle.unassign(),
                _ => drop(self.bundles.remove(name)),
            }
            self.requests.forget_bundle(name);
            self.notices.remove(name);
        }
        self.discovery.forget_unused_scopes(&self.bundles);
        dependencies::record_for_removal(&mut self.bundles, &mut self.queue, ledger, commit, now);
        let (old, new) = (&commit.previous.fence, &ledger.fence);
        let owner_changed = old.hub_id != new.hub_id || old.incarnation != new.incarnation;
        let is_consecutive = commit.session.is_none()
            || old.generation + 1 == new.generation && old.epoch == new.epoch && !owner_changed;
        for name in ledger.entries.keys() {
            let is_changed = commit.changed.contains(name);
            let bundle = self.bundles.entry(name.clone()).or_default();
            // After skipped generations an entry may have changed and changed back, so the hub needs a new report for each bundle.
            if is_changed || !is_consecutive {
                bundle.generation = new.generation;
                self.queue.push(name);
            }
            if is_changed || owner_changed {
                bundle.invalidate_plan();
            }
            if is_changed {
                bundle.objects.values_mut().for_each(|object| object.requests.retry = None);
            }
            // Resending a lost entry does not renew its permit.
            if is_changed && !commit.previous.lost.contains_key(name) {
                bundle.permit_usage = PermitUsage::default();
            }
        }
        if !self.watches.former().is_empty() {
            self.strays.schedule_former_kinds(now + limits::STRAY_SCAN_DELAY_MILLIS);
        }
        self.queue.push_all(commit.previous.trials.keys());
        self.queue.release_commit_waiters();
    }

    /// Plans the bundles with encrypted or fingerprinted Secrets, or secret variables, again.
    fn on_age_keys_changed(&mut self, store: &LedgerStore, _now: Now) {
        for (name, content) in store.contents() {
            let Some(Entry::Run(assignment)) = store.ledger().entries.get(name) else { continue };
            let has_secrets = assignment.variables.secret_names().next().is_some()
                || assignment.variables.0.keys().any(|name| proto_model::shared_config::is_secret(name));
            let uses_keys = || content.variant().settings.restarts_on_any_change || has_encrypted(content);
            if let Some(bundle) = self.bundles.get_mut(name).filter(|_| has_secrets || uses_keys()) {
                bundle.invalidate_plan();
                self.queue.push(name);
            }
        }
    }

    fn on_change_rejected(&mut self) {
        self.queue.release_commit_waiters();
    }

    fn on_suspension_changed(&mut self, scope: &str, now: u64) {
        // A suspended bundle does not hand its objects over.
        ownership::invalidate_transfers(&mut self.bundles, &mut self.queue, now);
        for (_, bundle) in self.bundles.iter_mut().filter(|(name, _)| scope == CLUSTER || *name == scope) {
            // An operator may have recreated missing objects by hand.
            bundle
                .objects
                .values_mut()
                .for_each(|object| object.requests.request_get_if(object.observed == LiveState::Absent));
        }
        if scope == CLUSTER { self.enqueue_all() } else { self.queue.push(scope) }
    }

    fn enqueue_all(&mut self) {
        self.queue.push_all(self.bundles.keys());
    }

    /// Reconciles all bundles that are due, until each is finished, waiting or throttled.
    fn reconcile(&mut self, env: &mut Env<'_>) {
        while let Some((id, outcome)) = self.requests.next_withheld() {
            self.on_response(env, id, outcome);
        }
        if !self.strays.is_scanning() {
            self.recovery.poll(env);
        }
        self.strays.poll(env, &self.bundles);
        self.strays.poll_former_kinds(env, &self.bundles, self.watches.former());
        for (name, bundle) in self.bundles.iter_mut() {
            if bundle.timer.fire(env.cx.now()) {
                self.queue.push(name);
            }
        }
        for name in self.queue.take_continuations() {
            if !self.bundle(env, &name).continue_queued_steps() {
                self.queue.push(&name);
            }
        }
        while self.queue.has_work() || self.resume_throttled(env) {
            self.plan_queued(env);
            for name in self.queue.take() {
                self.reconcile_bundle(env, &name);
            }
        }
    }

    fn on_response(&mut self, env: &mut Env<'_>, id: u64, mut outcome: Outcome) {
        let Some(request) = self.requests.finish(id, &mut outcome) else { return };
        if let Some(name) = request.bundle().filter(|_| !request.is_diff()) {
            let has_queued_steps = self.bundles.get(name).is_some_and(|bundle| !bundle.queued_steps.is_empty());
            if has_queued_steps && request.is_routine(&outcome) {
                self.queue.push_continuation(name);
            } else {
                self.queue.push(name);
            }
        }
        let Self { bundles, queue, requests, discovery, live_diff, .. } = self;
        match request {
            Request::Discover { kind, previous } => {
                discovery.on_discovered(bundles, queue, &kind, previous, outcome, env.cx.now())
            }
            Request::ListApiServices { kind, .. } => discovery.on_api_services(&kind, outcome),
            Request::Diff(comparison) => live_diff.on_response(env, bundles, requests, discovery, comparison, outcome),
            Request::CreateNamespace { bundle } => self.bundle(env, &bundle).on_namespace_created(outcome),
            Request::Pods { bundle, identity, read, step } => {
                self.bundle(env, &bundle).monitor(|monitor| monitor.on_pod_response(&identity, read, step, outcome))
            }
            Request::Nodes => {
                if let Some((request, op)) = self.nodes.on_page(outcome, env.cx.now()) {
                    requests.send(env, bundles, request, op);
                }
            }
            Request::Endpoints { bundle, identity, release } => {
                self.bundle(env, &bundle).on_service_endpoints(&identity, release, outcome)
            }
            Request::Ports { bundle, identity, release, step } => {
                self.bundle(env, &bundle).on_port_step(identity, release, step, outcome)
            }
            Request::Owned { bundle, scan } => {
                self.bundle(env, &bundle).monitor(|monitor| monitor.on_owner_scan(scan, outcome))
            }
            Request::Users { bundle, search } => {
                self.bundle(env, &bundle).monitor(|monitor| monitor.on_users(search, outcome))
            }
            Request::StorageClass { bundle, identity } => {
                self.bundle(env, &bundle).monitor(|monitor| monitor.on_storage_class(&identity, &outcome))
            }
            Request::ChartJob { bundle, identity, revision } => {
                self.bundle(env, &bundle).monitor(|monitor| monitor.on_chart_job(&identity, revision, outcome))
            }
            Request::Object { bundle, identity, operation, .. } => {
                operation.resume(&mut self.bundle(env, &bundle).handler(&identity), outcome)
            }
        }
    }

    fn on_watch_event(&mut self, env: &mut Env<'_>, event: Observation) {
        if !env.lifecycle.is_ready() {
            return;
        }
        self.strays.on_event(env, &mut self.bundles, &mut self.queue, &event);
        if let Some(healthy) = self.watches.on_event(env, &mut self.bundles, &mut self.queue, event) {
            self.discovery.on_became_healthy(&mut self.bundles, &mut self.queue, &healthy, env.cx.now());
        }
    }

    fn on_scan_result(&mut self, env: &mut Env<'_>, result: Result<Marked, Failure>) -> bool {
        if self.strays.is_scanning() {
            self.strays.on_result(env, &mut self.bundles, &mut self.queue, result);
            return false;
        }
        let Some(is_complete) = self.recovery.on_result(env, &mut self.bundles, &mut self.queue, result) else {
            return false;
        };
        self.watches.invalidate();
        is_complete
    }

    fn update_watches(&mut self, cx: &mut Context) {
        self.watches.update(cx, &self.bundles);
        if !self.watches.former().is_empty() {
            self.strays.schedule_former_kinds(cx.now() + limits::STRAY_KINDS_SCAN_MILLIS);
        }
    }

    fn stop_watches(&mut self, cx: &mut Context) {
        self.watches.stop(cx);
    }

    fn next_wake(&self, ledger: &Ledger) -> Option<u64> {
        let bundles = self.bundles.values().filter_map(|bundle| bundle.timer.deadline());
        bundles
            .chain(self.live_diff.deadline())
            .chain(self.recovery.next_wake(ledger))
            .chain(self.strays.next_wake())
            .min()
    }

    /// Whether a change may be written now. It may assign an object again that a request in flight deletes or takes from its bundle.
    fn allows_commit(&self) -> bool {
        !self.requests.deletes_in_flight() && !self.requests.transfers_in_flight(&self.bundles)
    }

    fn owns_objects(&self, name: &str) -> bool {
        self.bundles.get(name).is_some_and(|bundle| !bundle.objects.is_empty())
    }

    fn inventories_due_at(&self) -> Option<u64> {
        self.bundles.values().filter_map(inventories::deadline).min()
    }

    fn take_due_inventories(&mut self, ledger: &Ledger, now: u64) -> Write {
        self.inventories.take_due(&mut self.bundles, &self.requests, ledger, now)
    }

    fn take_records_for_change(&mut self, store: &LedgerStore, cx: &Context) -> Write {
        removed_fields::before_commit(&mut self.bundles, store, cx, self.discovery.scopes())
    }

    fn take_all_inventories(&mut self) -> Write {
        self.inventories.take_all(&mut self.bundles)
    }

    fn on_inventories_written(&mut self, is_durable: bool, now: u64) {
        self.inventories.on_written(&mut self.bundles, &mut self.queue, is_durable, now);
    }

    fn report(&self, name: &str) -> Option<&Report> {
        self.bundles.get(name)?.report.as_ref()
    }

    fn reports(&self) -> Vec<&Report> {
        self.bundles.values().filter_map(|bundle| bundle.report.as_ref()).collect()
    }

    fn take_changed_reports(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.changed_reports)
    }

    fn on_rollout_notice(&mut self, notice: RolloutNotice, now: u64) {
        if let Some(bundle) =
            self.bundles.get_mut(&notice.bundle).filter(|bundle| bundle.release.state.id == notice.release)
        {
            bundle.resume_rollback(&notice, now);
            self.queue.push(&notice.bundle);
        }
        self.notices.insert(notice.bundle.clone(), notice);
    }

    fn on_log_kept(&mut self, name: &str, log: KeptLog) {
        if let Some(failed) = self.bundles.get_mut(name).and_then(|bundle| bundle.release.failed_log.as_mut()) {
            failed.kept = Some(log);
            self.queue.push(name);
        }
    }

    fn end_soaks(&mut self) {
        self.notices.values_mut().for_each(|notice| notice.is_soaking = false);
    }

    fn define_fields(&mut self, request: &FieldRequest) {
        self.live_fields.entry(request.bundle.clone()).or_default().define(&request.fields);
        self.queue.push(&request.bundle);
    }

    fn readings(&self, name: &str, now: u64) -> Option<Vec<Reading>> {
        self.live_fields.get(name).filter(|_| self.bundles.contains_key(name))?.readings(now)
    }

    #[cfg(test)]
    fn size(&self) -> usize {
        let objects: usize = self.bundles.values().map(|bundle| bundle.objects.len()).sum();
        let components = [self.queue.size(), self.requests.size(), self.discovery.size(), self.watches.size()];
        objects + self.changed_reports.len() + components.iter().sum::<usize>()
    }

    #[cfg(test)]
    fn insert_object(&mut self, name: &str, identity: Identity) {
        self.bundles.entry(name.to_owned()).or_default().objects.insert(identity, Default::default());
    }
}

impl Answers for Reconciler {
    fn prune_policies(&self, name: &str) -> BTreeMap<Identity, Prune> {
        let objects = self.bundles.get(name).into_iter().flat_map(|bundle| &bundle.objects);
        objects.map(|(identity, object)| (identity.clone(), object.policy().prune)).collect()
    }

    fn strays(&self, ledger: &Ledger) -> StrayLists {
        if self.recovery.is_first_scan_pending(ledger) {
            StrayLists::new()
        } else {
            strays::lists(&self.bundles, ledger)
        }
    }

    fn bundle_names(&self, ledger: &Ledger) -> Vec<String> {
        self.inspect(ledger).bundle_names()
    }

    fn bundle_status(&self, ledger: &Ledger, name: &str) -> local::Bundle {
        self.inspect(ledger).bundle_status(name)
    }

    fn explain(&self, store: &LedgerStore, names: &[String], show_all: bool, now: u64) -> Vec<Explanation> {
        self.inspect(store.ledger()).explain(names, show_all, now)
    }

    fn inventories(&self, ledger: &Ledger, names: Vec<String>) -> Vec<Owned> {
        self.inspect(ledger).inventories(names)
    }

    fn recovery_error(&self) -> String {
        self.recovery.error()
    }

    fn diff_policy(&self) -> DiffPolicy {
        self.live_diff.policy()
    }

    fn set_diff_policy(&mut self, policy: DiffPolicy) {
        self.live_diff.set_policy(policy);
    }

    fn poll_diff(&mut self, env: &mut Env<'_>, request: Option<(u64, String)>) {
        self.live_diff.poll(env, &self.bundles, &mut self.requests, request);
    }

    fn cancel_diff(&mut self) {
        self.live_diff.cancel();
    }

    fn list_objects(&self, _ledger: &Ledger, name: &str, query: &ObjectQuery) -> Result<ObjectPage, String> {
        object_list::list(&self.bundles, &self.watches, self.live_diff.policy(), name, query)
    }

    fn scope(&self, store: &LedgerStore, name: &str) -> Result<Scope, String> {
        object_list::scope(&self.bundles, &self.watches, store, name)
    }

    fn log_origin(&self, store: &LedgerStore, name: &str, _: &LogQuery) -> Result<Origin, String> {
        let kept = self.bundles.get(name).and_then(|bundle| bundle.release.failed_log.as_ref()?.kept.clone());
        Ok(Origin::Pods(self.scope(store, name)?, kept))
    }
}

impl Reconciler {
    fn inspect<'a>(&'a self, ledger: &'a Ledger) -> Inspector<'a> {
        Inspector::new(&self.bundles, &self.watches, ledger)
    }

    fn bundle<'a>(&'a mut self, env: &'a mut Env<'_>, name: &'a str) -> BundleReconciler<'a> {
        BundleReconciler::new(name, env.reborrow(), self)
    }

    /// Plans all queued bundles before any of them acts, because bundles that share an object must know of each other.
    fn plan_queued(&mut self, env: &mut Env<'_>) {
        for name in self.queue.snapshot() {
            self.bundle(env, &name).plan();
        }
        for identity in self.queue.take_changed_claims() {
            // All claimants of a shared object apply the same owner annotation.
            let claimants: Vec<String> =
                Owners::new(&self.bundles, env.store).claimants(&identity).map(str::to_owned).collect();
            let mut copies = ownership::CrdCopies::new();
            for name in claimants {
                let mut bundle = self.bundle(env, &name);
                bundle.update_desired_digest(&identity);
                if let Some(copy) = operations::shared_crds::contested_copy(&mut bundle.handler(&identity)) {
                    copies.insert(name, copy);
                }
            }
            ownership::choose_writer(&mut self.bundles, &mut self.queue, env.store, &identity, &copies, env.cx.now());
        }
    }

    fn reconcile_bundle(&mut self, env: &mut Env<'_>, name: &str) {
        if strays::admit(&mut self.bundles, env.store.ledger(), name, env.cx.now()) {
            self.watches.invalidate();
        }
        if let Some((fields, bundle)) = self.live_fields.get_mut(name).zip(self.bundles.get_mut(name)) {
            fields.select(bundle, &mut self.watches, self.live_diff.policy());
        }
        if self.live_fields.get(name).is_some_and(LiveFields::is_empty) {
            self.live_fields.remove(name);
        }
        self.bundle(env, name).reconcile();
        self.keep_failed_log(env, name);
        if let Some((fields, bundle)) = self.live_fields.get_mut(name).zip(self.bundles.get_mut(name))
            && fields.refresh(bundle, &self.watches, env.store.contents().get(name), env.cx.now())
        {
            self.changed_reports.insert(name.to_owned());
        }
        let is_scan_pending = self.recovery.is_first_scan_pending(env.store.ledger());
        if report::refresh(env, &mut self.bundles, &mut self.queue, &self.watches, &self.nodes, name, is_scan_pending) {
            self.changed_reports.insert(name.to_owned());
        }
        if let Some(bundle) = self.bundles.get_mut(name)
            && neighbours::update_refusals(bundle)
        {
            self.queue.push_all(bundle.release.neighbours.watchers());
        }
    }

    fn keep_failed_log(&mut self, env: &mut Env<'_>, name: &str) {
        if self.diff_policy() == DiffPolicy::Logs
            && let Some(pod) = self.bundles.get_mut(name).and_then(failed_logs::next_read)
            && let Ok(scope) = self.scope(env.store, name)
        {
            let job = Box::new(LogJob { query: KeptLog::query(pod), origin: Origin::Pods(scope, None) });
            env.cx.emit(Effect::KeepLog { bundle: name.to_owned(), job });
        }
    }

    /// Offers free capacity to one throttled bundle. Returns `false` if there is no capacity or no such bundle.
    fn resume_throttled(&mut self, env: &mut Env<'_>) -> bool {
        let Some(name) = self.requests.begin_turn(env.lifecycle) else { return false };
        if !self.bundle(env, &name).continue_queued_steps() {
            self.reconcile_bundle(env, &name);
        }
        self.requests.end_turn();
        true
    }
}
