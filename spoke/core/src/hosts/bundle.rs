//! The state of one Ansible bundle, and the next run that each result leads to.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::ansible::Playbooks;
use proto_model::assign::Entry;
use proto_model::report::truncate_message;
use proto_model::variant::Drift;
use proto_model::{Assignment, Report, Settings, backoff};

use super::outcome::Outcome;
use super::run_logs::RunLogs;
use super::{convergence, retries};
use crate::effect::Now;
use crate::ledger::host_progress::HostProgress;
use crate::ledger::hosts::{Deadline, FailureCause, HostResult, RunFailure, RunRecord, RunResult};
use crate::ledger::pack::Content;
use crate::limits;
use crate::port::playbook::{OmittedHosts, Purpose};

/// The name of the spoke's own host when there is no inventory.
const OWN_HOST: &str = "localhost";

/// The settings that decide what follows a run. They are copied when it starts, because the assignment may change meanwhile.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Policy {
    check_millis: Option<u64>,
    has_health: bool,
    corrects_drift: bool,
}

impl Policy {
    pub(super) fn of(settings: &Settings) -> Self {
        let playbooks = settings.ansible.as_deref();
        Self {
            check_millis: playbooks.and_then(Playbooks::check_interval_secs).map(|secs| secs * 1_000),
            has_health: playbooks.is_some_and(|playbooks| playbooks.health.is_some()),
            corrects_drift: settings.drift != Drift::Report,
        }
    }

    fn retry_millis_max(self) -> u64 {
        self.check_millis.unwrap_or(limits::ANSIBLE_CHECK_INTERVAL_SECS * 1_000)
    }
}

#[derive(Default)]
pub(super) struct HostBundle {
    /// The generation in which it received its entry.
    pub(super) generation: u64,
    pub(super) record: RunRecord,
    pub(super) progress: HostProgress,
    pub(super) logs: RunLogs,
    /// For a check or health playbook that unreachable hosts ended early: those hosts, with their results unless they were
    /// skipped. It is repeated without them.
    pub(super) set_aside: BTreeMap<Purpose, BTreeMap<String, Option<HostResult>>>,
    /// The content that was started last, if it has a removal playbook.
    pub(super) removal: Option<Content>,
    pub(super) is_record_dirty: bool,
    pub(super) is_removal_dirty: bool,
    pub(super) is_writing: bool,
    /// A suspension changed, so [`Self::resume`] is due once none is left.
    pub(super) is_resuming: bool,
    pub(super) report: Option<Report>,
}

impl HostBundle {
    pub(super) fn is_saved(&self) -> bool {
        !self.is_record_dirty && !self.is_writing
    }

    /// Whether the record is about this entry. A new permit alone changes nothing.
    pub(super) fn has_started(&self, entry: &Entry) -> bool {
        let record = &self.record;
        match entry {
            Entry::Run(Assignment { variant, variables, .. }) => {
                !record.is_removal && record.variant == Some(*variant) && record.variables == *variables
            }
            Entry::Remove(_) => record.is_removal,
        }
    }

    pub(super) fn needs_removal(&self, entry: &Entry) -> bool {
        let is_done = self.record.is_removal && self.record.has_succeeded;
        matches!(entry, Entry::Remove(permit) if !permit.orphan) && self.removal.is_some() && !is_done
    }

    pub(super) fn has_pending_hosts(&self) -> bool {
        !self.progress.pending.is_empty()
    }

    fn has_hosts_to_check(&self) -> bool {
        self.record.has_succeeded || !self.progress.configured.is_empty()
    }

    /// See [`HostProgress::next_side_run`].
    fn side_purpose(&self) -> Purpose {
        if self.record.has_succeeded { Purpose::Apply } else { Purpose::Correct }
    }

    /// The deadline of a run that changes hosts.
    fn deadline_of(&mut self, purpose: Purpose) -> &mut Option<Deadline> {
        if purpose == self.side_purpose() { &mut self.progress.next_side_run } else { &mut self.record.next_run }
    }

    /// Retries are for the pending hosts, and checks and corrections for the others.
    pub(super) fn omitted_hosts(&self, purpose: Purpose) -> OmittedHosts {
        match purpose {
            Purpose::Diff => OmittedHosts::default(),
            Purpose::Apply | Purpose::Remove => {
                OmittedHosts { skipped: retries::settled_hosts(&self.progress), excluded: BTreeSet::new() }
            }
            Purpose::Correct | Purpose::Check | Purpose::Health => {
                let is_dark = |name: &&String| {
                    let result = self.record.run.as_ref().and_then(|run| run.hosts.get(*name));
                    result.is_some_and(HostResult::is_unreachable) || self.progress.unreached.contains_key(*name)
                };
                let set_aside = self.set_aside.get(&purpose).into_iter().flat_map(BTreeMap::keys);
                OmittedHosts {
                    skipped: self.progress.pending.keys().cloned().collect(),
                    excluded: self.progress.pending.keys().filter(is_dark).chain(set_aside).cloned().collect(),
                }
            }
        }
    }

    /// The runs that the entry calls for, each with the time from which it is due.
    pub(super) fn scheduled_runs(&self, entry: &Entry) -> Vec<(Purpose, u64)> {
        let record = &self.record;
        let purpose = match entry {
            Entry::Remove(_) if self.needs_removal(entry) => Purpose::Remove,
            Entry::Remove(_) => return Vec::new(),
            Entry::Run(_) if record.has_succeeded && self.has_started(entry) => Purpose::Correct,
            Entry::Run(_) => Purpose::Apply,
        };
        if !self.has_started(entry) {
            return vec![(purpose, 0)];
        }
        // Once a run is recorded as running, the other one must not start in its place.
        let may_run = |is_side_run| !record.is_running || self.progress.is_side_run == is_side_run;
        [
            (purpose, record.next_run.filter(|_| may_run(false))),
            (self.side_purpose(), self.progress.next_side_run.filter(|_| may_run(true))),
            (Purpose::Health, record.next_health.filter(|_| self.has_hosts_to_check())),
            (Purpose::Check, record.next_check.filter(|_| self.has_hosts_to_check())),
        ]
        .into_iter()
        .filter_map(|(purpose, deadline)| Some((purpose, deadline?.mono_millis())))
        .collect()
    }

    /// Records that a run which changes hosts is about to start. `content` is `None` for a removal.
    pub(super) fn begin(&mut self, purpose: Purpose, entry: &Entry, content: Option<&Content>, now: Now) {
        if !self.has_started(entry) {
            self.progress = HostProgress::default();
            self.set_aside.clear();
            let old = std::mem::take(&mut self.record);
            self.record = RunRecord { installed: old.installed && !old.is_removal, ..RunRecord::default() };
            let record = &mut self.record;
            if let (Entry::Run(assignment), Some(content)) = (entry, content) {
                let settings = &content.variant().settings;
                (record.variant, record.variables) = (Some(assignment.variant), assignment.variables.clone());
                record.depends_on = settings.depends_on.iter().map(|on| on.bundle.clone()).collect();
                let has_removal = settings.ansible.as_ref().is_some_and(|playbooks| playbooks.removal.is_some());
                self.removal = has_removal.then(|| content.clone());
                self.is_removal_dirty = true;
            } else {
                (record.variant, record.variables, record.depends_on) = (old.variant, old.variables, old.depends_on);
                record.is_removal = true;
            }
        }
        self.record.is_running = true;
        self.progress.is_side_run = purpose == self.side_purpose();
        self.record.attempts = self.record.attempts.saturating_add(u32::from(!self.progress.is_side_run));
        *self.deadline_of(purpose) = Some(Deadline::after(0, now));
        self.is_record_dirty = true;
    }

    pub(super) fn finish(&mut self, purpose: Purpose, mut outcome: Outcome, policy: Policy, now: Now) {
        if purpose.changes_hosts() {
            (self.record.is_running, self.progress.is_side_run) = (false, false);
            *self.deadline_of(purpose) = None;
        } else if self.set_unreachable_aside(purpose, &mut outcome) {
            return;
        }
        match purpose {
            Purpose::Remove | Purpose::Apply => self.finish_attempt(outcome, policy, now),
            Purpose::Correct => self.finish_correction(outcome, policy, now),
            Purpose::Check => self.finish_check(outcome, policy, now),
            Purpose::Health => self.finish_health(outcome, policy, now),
            Purpose::Diff => return,
        }
        self.record.installed |= self.is_healthy();
        self.is_record_dirty = true;
    }

    /// Ansible stops when all hosts of a play or batch are unreachable. Returns `true` if the run stays due, to be repeated
    /// without them. Otherwise adds the hosts that were set aside to `outcome`.
    fn set_unreachable_aside(&mut self, purpose: Purpose, outcome: &mut Outcome) -> bool {
        let (mut aside, hosts) = (self.set_aside.remove(&purpose).unwrap_or_default(), &mut outcome.result.hosts);
        let has_more = outcome.unreachable.iter().any(|name| !aside.contains_key(name));
        if has_more && hosts.values().any(HostResult::is_unfinished) {
            aside.extend(outcome.unreachable.iter().map(|name| (name.clone(), hosts.remove(name))));
            self.set_aside.insert(purpose, aside);
            return true;
        }
        hosts.extend(aside.into_iter().filter_map(|(name, result)| Some((name, result?))));
        false
    }

    /// Replaces the last run's result, except for the hosts that this run skipped.
    fn store_run(&mut self, mut result: RunResult, skipped: &BTreeSet<String>) {
        let earlier = self.record.run.take().unwrap_or_default().hosts;
        for (name, host) in earlier.into_iter().filter(|(name, _)| skipped.contains(name)) {
            result.hosts.entry(name).or_insert(host);
        }
        self.record.run = Some(result);
    }

    fn store_unreached(&mut self, outcome: &Outcome, skipped: &BTreeSet<String>) {
        if outcome.result.error.is_none() {
            self.progress.unreached.retain(|name, _| skipped.contains(name));
            self.progress.unreached.extend(outcome.unreached.clone());
        }
    }

    fn finish_attempt(&mut self, outcome: Outcome, policy: Policy, now: Now) {
        let skipped = self.omitted_hosts(Purpose::Apply).skipped;
        self.store_unreached(&outcome, &skipped);
        let (record, progress) = (&mut self.record, &mut self.progress);
        retries::record(progress, &outcome, record.attempts);
        let is_success =
            outcome.result.is_ok() && progress.pending.keys().all(|name| progress.unreached.contains_key(name));
        let is_first_success = is_success && !record.has_succeeded;
        if is_first_success {
            (record.has_succeeded, record.attempts, record.next_run) = (true, 0, progress.next_side_run.take());
        }
        if is_first_success || outcome.result.hosts.keys().any(|name| outcome.has_completed(name)) {
            (record.health, record.next_health) = (None, policy.has_health.then(|| Deadline::after(0, now)));
            record.next_check = record.next_check.or(policy.check_millis.map(|delay| Deadline::after(delay, now)));
        }
        if !is_success || !progress.pending.is_empty() {
            let delay = retries::delay_millis(progress, &outcome.result, record.attempts, policy.retry_millis_max());
            *self.deadline_of(Purpose::Apply) = delay.map(|delay| Deadline::after(delay, now));
        }
        self.store_run(outcome.result, &skipped);
    }

    fn finish_correction(&mut self, outcome: Outcome, policy: Policy, now: Now) {
        let skipped = self.omitted_hosts(Purpose::Correct).skipped;
        self.store_unreached(&outcome, &skipped);
        convergence::on_correction(&mut self.progress.drift, &outcome);
        let record = &mut self.record;
        if outcome.result.is_ok() && record.has_succeeded {
            (record.attempts, record.check) = (0, None);
        } else if let Some(check) = &mut record.check {
            check.hosts.retain(|name, _| !outcome.has_completed(name));
        }
        if outcome.result.hosts.keys().any(|name| outcome.has_completed(name)) {
            record.next_health = policy.has_health.then(|| Deadline::after(0, now));
        }
        // A failed correction is repeated only if the next check still finds drift.
        record.next_check = policy.check_millis.map(|delay| Deadline::after(delay, now));
        self.store_run(outcome.result, &skipped);
    }

    fn finish_check(&mut self, mut outcome: Outcome, policy: Policy, now: Now) {
        let skipped = self.omitted_hosts(Purpose::Check).skipped;
        self.store_unreached(&outcome, &skipped);
        let has_moved = self.has_moved_from_own_host(&outcome);
        if has_moved {
            for drift in outcome.result.hosts.values_mut().filter_map(|host| host.drift.as_mut()) {
                *drift = truncate_message(&format!(
                    "{drift}; the playbook last ran on the spoke's own host instead of the inventory in ansible.cfg; \
                     set render.ansible.inventory to run it"
                ));
            }
        } else if outcome.result.is_ok() && !outcome.result.has_drift() && skipped.is_empty() {
            (self.record.run, self.record.attempts) = (Some(outcome.result.clone()), 0);
        } else if let Some(run) = &mut self.record.run {
            let is_clean = |name: &str| outcome.has_completed(name) && !outcome.changed_tasks.contains_key(name);
            run.hosts.iter_mut().filter(|(name, _)| is_clean(name)).for_each(|(_, host)| host.failure = None);
        }
        let is_due = policy.corrects_drift
            && !has_moved
            && convergence::on_check(&mut self.progress.drift, &outcome, policy.retry_millis_max());
        *self.deadline_of(Purpose::Correct) = is_due.then(|| Deadline::after(0, now));
        let record = &mut self.record;
        record.next_check = policy.check_millis.map(|delay| Deadline::after(delay, now));
        record.next_health = policy.has_health.then(|| Deadline::after(0, now));
        record.check = Some(outcome.result);
    }

    /// Earlier releases ignored the inventory in `ansible.cfg`. An upgrade alone must not start to configure its hosts.
    fn has_moved_from_own_host(&self, check: &Outcome) -> bool {
        check.is_config_inventory
            && self.record.run.as_ref().is_some_and(|run| run.hosts.keys().eq([OWN_HOST]))
            && check.result.hosts.keys().any(|name| name != OWN_HOST)
    }

    fn finish_health(&mut self, outcome: Outcome, policy: Policy, now: Now) {
        let (record, is_ok) = (&mut self.record, outcome.result.is_ok() && outcome.unreached.is_empty());
        let delay =
            backoff::exponential(limits::ANSIBLE_RETRY_MILLIS_MIN, record.health_failures, policy.retry_millis_max());
        record.next_health = (!is_ok).then(|| Deadline::after(delay, now));
        record.health_failures = if is_ok { 0 } else { record.health_failures.saturating_add(1) };
        (record.health, self.progress.unreached_by_health) = (Some(outcome.result), outcome.unreached);
    }

    /// The message of a host that a playbook passed over by `ignore_unreachable`.
    pub(super) fn unreached(&self, host: &str) -> Option<&str> {
        self.progress.unreached.get(host).or_else(|| self.progress.unreached_by_health.get(host)).map(String::as_str)
    }

    /// Whether the playbook passed over all hosts, so that its success proves nothing. A play on the spoke's own host often only
    /// prepares the others.
    pub(super) fn has_reached_no_host(&self) -> bool {
        let hosts = self.record.run.iter().flat_map(|run| run.hosts.keys());
        let mut others = hosts.filter(|name| *name != OWN_HOST).peekable();
        others.peek().is_some() && others.all(|name| self.unreached(name).is_some())
    }

    /// The first run of the health playbook is still to come.
    pub(super) fn awaits_health(&self) -> bool {
        self.record.health.is_none() && self.record.next_health.is_some()
    }

    /// Whether the content that was started last is Healthy.
    pub(super) fn is_healthy(&self) -> bool {
        let record = &self.record;
        let is_ok = [&record.run, &record.check, &record.health].into_iter().flatten().all(RunResult::is_ok);
        record.has_succeeded && !record.is_removal && is_ok && !self.awaits_health() && !self.has_reached_no_host()
    }

    /// Counts a run that the previous process did not see to its end as a failure.
    pub(super) fn on_restart(&mut self, policy: Policy, now: Now) {
        if self.record.is_running {
            let message = "the run was interrupted because the spoke stopped".into();
            let is_correction = self.record.has_succeeded != self.progress.is_side_run;
            let purpose = if is_correction { Purpose::Correct } else { Purpose::Apply };
            self.finish(
                purpose,
                Outcome::failed(RunFailure { cause: FailureCause::Interrupted, message }),
                policy,
                now,
            );
        }
        self.on_setup_changed(now);
    }

    /// Retries at once what could not start before the spoke had its present keys or options.
    pub(super) fn on_setup_changed(&mut self, now: Now) {
        let record = &mut self.record;
        for (result, next) in [
            (&record.run, &mut record.next_run),
            (&record.run, &mut self.progress.next_side_run),
            (&record.check, &mut record.next_check),
        ] {
            let cause = result.as_ref().and_then(|result| result.error.as_ref()).map(|error| error.cause);
            if next.is_some() && matches!(cause, Some(FailureCause::Setup | FailureCause::Decryption)) {
                *next = Some(Deadline::after(0, now));
            }
        }
    }

    /// An operator may have repaired or edited the hosts, so pending ones get new attempts and the others a check.
    pub(super) fn resume(&mut self, now: Now) {
        let record = &mut self.record;
        if record.variant.is_none() || record.is_running {
            return;
        }
        record.next_check = record.next_check.map(|_| Deadline::after(0, now));
        self.progress.drift.checks_to_wait = 0;
        if !record.has_succeeded || !self.progress.pending.is_empty() {
            record.attempts = 0;
            self.progress.pending.values_mut().for_each(|failures| *failures = 0);
            *self.deadline_of(Purpose::Apply) = Some(Deadline::after(0, now));
        }
        self.is_record_dirty = true;
    }
}
