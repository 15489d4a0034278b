//! The host backend: brings hosts to the state that the ledger assigns, by running Ansible playbooks.
//!
//! A run that changes hosts is written to the ledger before it starts and again before its result is reported. Checks, diffs and
//! health playbooks give way to it, unless it only retries some hosts.

mod bundle;
mod convergence;
mod dependencies;
mod inspect;
mod live_diff;
mod mask;
mod outcome;
mod plan;
mod report;
mod retries;
mod run_logs;
mod runs;
mod schedule;

use std::collections::{BTreeMap, BTreeSet};

use proto_model::logs::LogQuery;
use proto_model::object_list::{ObjectPage, ObjectQuery};
use proto_model::{Report, ansible};

use crate::backend::{Answers, Backend, DiffPolicy, Env, Loaded};
use crate::effect::Now;
use crate::ledger::host_progress::HostProgress;
use crate::ledger::hosts::RunRecord;
use crate::ledger::pack::Content;
use crate::ledger::suspension::CLUSTER;
use crate::ledger::{Ledger, UnreadableRecord};
use crate::ledger_store::{Commit, LedgerStore};
use crate::limits;
use crate::logs::Origin;
use crate::port::Write;
use crate::port::playbook::PlaybookOutput;
use crate::status::local::{self, Explanation, Owned, State};
use crate::status::overview::{self, take_within};
use crate::status::report::describe;
use bundle::{HostBundle, Policy};
use live_diff::LiveDiffs;
use runs::Runs;

type Bundles = BTreeMap<String, HostBundle>;

#[derive(Default)]
pub(crate) struct HostReconciler {
    is_loaded: bool,
    bundles: Bundles,
    runs: Runs,
    diffs: LiveDiffs,
    diff_policy: DiffPolicy,
    /// Bundles whose records are to be deleted, and those in the write in flight.
    dropped: BTreeSet<String>,
    dropping: BTreeSet<String>,
    changed_reports: BTreeSet<String>,
}

impl HostReconciler {
    /// Drops the bundles that the hub has forgotten. A ledger without a hub is new, and the hub may assign them again.
    fn drop_forgotten(&mut self, ledger: &Ledger) {
        let is_known = |name: &str| ledger.entries.contains_key(name) || ledger.lost.contains_key(name);
        if !ledger.fence.hub_id.is_empty() {
            let forgotten = self.bundles.extract_if(.., |name, _| !is_known(name) && !self.runs.is_running(name));
            self.dropped.extend(forgotten.map(|(name, _)| name));
        }
    }

    fn check_query(&self, ledger: &Ledger, name: &str) -> Result<&HostBundle, String> {
        if self.diff_policy == DiffPolicy::None {
            return Err("live queries are disabled on this spoke; start it without `--ask none`".into());
        }
        let bundle = self.bundles.get(name).filter(|_| ledger.entries.contains_key(name));
        bundle.ok_or_else(|| format!("the spoke has not received an assignment for bundle {name} yet"))
    }
}

impl Backend for HostReconciler {
    fn kind(&self) -> ansible::Backend {
        ansible::Backend::Ansible
    }

    fn on_ledger_loaded(&mut self, Loaded { store, records, now, .. }: Loaded<'_>) -> Result<(), UnreadableRecord> {
        // No other process writes the state folder, so after a pause the state in memory is still the newest.
        let is_first = !std::mem::replace(&mut self.is_loaded, true);
        for (key, bytes) in records.iter().filter(|_| is_first) {
            let Some(name) = RunRecord::bundle_of(key) else { continue };
            let removal =
                records.get(&RunRecord::removal_key(name)).map(|pack| Content::decode(pack, name)).transpose()?;
            // The assigned content usually is the same, and sharing its bodies halves the memory.
            let assigned = store.contents().get(name);
            let removal =
                removal.map(|own| assigned.filter(|one| one.digest() == own.digest()).cloned().unwrap_or(own));
            let record = RunRecord::decode(bytes, name, now)?;
            let progress =
                records.get(&HostProgress::key(name)).and_then(|own| HostProgress::decode(own, &record, now));
            let mut bundle =
                HostBundle { record, progress: progress.unwrap_or_default(), removal, ..HostBundle::default() };
            bundle.on_restart(store.settings(name).map(Policy::of).unwrap_or_default(), now);
            self.bundles.insert(name.to_owned(), bundle);
        }
        for name in store.ledger().entries.keys() {
            self.bundles.entry(name.clone()).or_default().generation = store.ledger().fence.generation;
        }
        Ok(())
    }

    fn on_commit(&mut self, ledger: &Ledger, commit: &Commit, _now: u64) {
        let (old, new) = (&commit.previous.fence, &ledger.fence);
        let is_same_owner = (&old.hub_id, old.epoch, old.incarnation) == (&new.hub_id, new.epoch, new.incarnation);
        // After skipped generations an entry may have changed and changed back, so the hub needs a new report for each bundle.
        let is_consecutive = commit.session.is_none() || is_same_owner && old.generation + 1 == new.generation;
        for name in ledger.entries.keys().filter(|name| !is_consecutive || commit.changed.contains(*name)) {
            self.bundles.entry(name.clone()).or_default().generation = new.generation;
            self.diffs.invalidate(name);
        }
    }

    fn on_suspension_changed(&mut self, scope: &str, _now: u64) {
        for (_, bundle) in self.bundles.iter_mut().filter(|(name, _)| scope == CLUSTER || *name == scope) {
            bundle.is_resuming = true;
        }
    }

    fn on_age_keys_changed(&mut self, _store: &LedgerStore, now: Now) {
        self.bundles.values_mut().for_each(|bundle| bundle.on_setup_changed(now));
    }

    fn reconcile(&mut self, env: &mut Env<'_>) {
        let ledger = env.store.ledger();
        self.drop_forgotten(ledger);
        for (name, bundle) in &mut self.bundles {
            if !ledger.is_suspended(name) && std::mem::take(&mut bundle.is_resuming) {
                bundle.resume(env.cx.time());
            }
        }
        self.runs.start_next(env, &mut self.bundles, &mut self.diffs);
        for name in ledger.entries.keys() {
            if report::refresh(env, &mut self.bundles, name, self.runs.is_running(name)) {
                self.changed_reports.insert(name.clone());
            }
        }
    }

    fn on_playbook_ended(&mut self, env: &mut Env<'_>, output: &PlaybookOutput) {
        self.runs.on_ended(env, &mut self.bundles, &mut self.diffs, output, self.diff_policy);
    }

    fn next_wake(&self, _ledger: &Ledger) -> Option<u64> {
        self.runs.wake_at().into_iter().chain(self.diffs.deadline()).min()
    }

    fn take_due_inventories(&mut self, _ledger: &Ledger, _now: u64) -> Write {
        let mut write = Write::default();
        self.dropping = std::mem::take(&mut self.dropped);
        // Deletes follow the puts, so they must spare a bundle that has been started again.
        for name in
            self.dropping.iter().filter(|name| self.bundles.get(*name).is_none_or(|new| new.record.variant.is_none()))
        {
            write.deletes.extend([RunRecord::removal_key(name), HostProgress::key(name), RunRecord::key(name)]);
        }
        for (name, bundle) in self.bundles.iter_mut().filter(|(_, bundle)| bundle.is_record_dirty) {
            match (std::mem::take(&mut bundle.is_removal_dirty), &bundle.removal) {
                (true, Some(content)) => write.puts.push((RunRecord::removal_key(name), content.encode(name))),
                (true, None) => write.deletes.push(RunRecord::removal_key(name)),
                (false, _) => {}
            }
            match bundle.progress.encode(&bundle.record) {
                Some(bytes) => write.puts.push((HostProgress::key(name), bytes)),
                None => write.deletes.push(HostProgress::key(name)),
            }
            write.puts.push((RunRecord::key(name), bundle.record.encode()));
            (bundle.is_record_dirty, bundle.is_writing) = (false, true);
        }
        write
    }

    fn take_all_inventories(&mut self) -> Write {
        self.bundles.values_mut().for_each(|bundle| (bundle.is_record_dirty, bundle.is_removal_dirty) = (true, true));
        self.take_due_inventories(&Ledger::default(), 0)
    }

    fn on_inventories_written(&mut self, is_durable: bool, _now: u64) {
        self.dropped.extend(std::mem::take(&mut self.dropping).into_iter().filter(|_| !is_durable));
        for bundle in self.bundles.values_mut() {
            if std::mem::take(&mut bundle.is_writing) && !is_durable {
                (bundle.is_record_dirty, bundle.is_removal_dirty) = (true, true);
            }
        }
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
}

impl Answers for HostReconciler {
    fn bundle_names(&self, ledger: &Ledger) -> Vec<String> {
        let names: BTreeSet<_> = ledger.lost.keys().chain(self.bundles.keys()).collect();
        names.into_iter().cloned().collect()
    }

    fn bundle_status(&self, ledger: &Ledger, name: &str) -> local::Bundle {
        let report = self.report(name);
        let (installed, objects) = report.map_or((false, 0), |report| (report.installed, report.objects));
        local::Bundle { installed, objects, ..overview::bundle_status(ledger, name, report) }
    }

    fn explain(&self, store: &LedgerStore, names: &[String], show_all: bool, now: u64) -> Vec<Explanation> {
        let (ledger, mut budget) = (store.ledger(), limits::LOCAL_OBJECTS_MAX);
        let explain = |name: &String| {
            let hosts =
                self.bundles.get(name).into_iter().flat_map(|bundle| inspect::explain(bundle, ledger, name, now));
            let shown = hosts.filter(|host| show_all || host.state != State::Applied || host.health != "Healthy");
            let (objects, objects_more) = take_within(shown, &mut budget);
            let stopped_by = report::problems(&self.bundles, store, name).iter().map(describe).collect();
            Explanation { bundle: self.bundle_status(ledger, name), stopped_by, objects, objects_more }
        };
        names
            .iter()
            .map(explain)
            .filter(|one| show_all || !one.objects.is_empty() || !one.bundle.problem.is_empty())
            .collect()
    }

    fn inventories(&self, ledger: &Ledger, names: Vec<String>) -> Vec<Owned> {
        let mut budget = limits::LOCAL_OBJECTS_MAX;
        let inventory = |name: String| {
            let lines = self.bundles.get(&name).map(|bundle| inspect::inventory(bundle, ledger, &name));
            let (objects, objects_more) = take_within(lines.into_iter().flatten(), &mut budget);
            Owned { bundle: name, objects, objects_more }
        };
        names.into_iter().map(inventory).collect()
    }

    fn set_diff_policy(&mut self, policy: DiffPolicy) {
        self.diff_policy = policy;
    }

    fn diff_policy(&self) -> DiffPolicy {
        self.diff_policy
    }

    fn log_origin(&self, store: &LedgerStore, name: &str, query: &LogQuery) -> Result<Origin, String> {
        Ok(Origin::Playbook(self.check_query(store.ledger(), name)?.logs.read(query)))
    }

    fn poll_diff(&mut self, env: &mut Env<'_>, request: Option<(u64, String)>) {
        if let Some((id, name)) = request {
            match self.check_query(env.store.ledger(), &name) {
                Ok(_) => self.diffs.on_request(id, name, env.cx.now()),
                Err(error) => env.cx.answer(id, Err(error)),
            }
            self.runs.start_next(env, &mut self.bundles, &mut self.diffs);
        }
        self.diffs.respond_if_due(env.cx);
    }

    fn cancel_diff(&mut self) {
        self.diffs.cancel();
    }

    fn list_objects(&self, ledger: &Ledger, name: &str, query: &ObjectQuery) -> Result<ObjectPage, String> {
        Ok(inspect::list(self.check_query(ledger, name)?, ledger, name, query))
    }
}
