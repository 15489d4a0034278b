//! The state of one Ansible bundle, and the next run that each result leads to.

use proto_model::ansible::Playbooks;
use proto_model::assign::Entry;
use proto_model::variant::Drift;
use proto_model::{Assignment, Report, Settings, backoff, limits};

use crate::effect::Now;
use crate::ledger::hosts::{Deadline, FailureCause, RunFailure, RunRecord, RunResult};
use crate::ledger::pack::Content;
use crate::port::playbook::Purpose;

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
        [(purpose, record.next_run), (Purpose::Health, record.next_health), (Purpose::Check, record.next_check)]
            .into_iter()
            .filter_map(|(purpose, deadline)| Some((purpose, deadline?.mono_millis())))
            .collect()
    }

    /// Records that a run which changes hosts is about to start. `content` is `None` for a removal.
    pub(super) fn begin(&mut self, entry: &Entry, content: Option<&Content>, now: Now) {
        if !self.has_started(entry) {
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
        self.record.attempts = self.record.attempts.saturating_add(1);
        self.record.next_run = Some(Deadline::after(0, now));
        self.is_record_dirty = true;
    }

    pub(super) fn finish(&mut self, purpose: Purpose, result: RunResult, policy: Policy, now: Now) {
        match purpose {
            Purpose::Remove | Purpose::Apply | Purpose::Correct => self.finish_change(result, policy, now),
            Purpose::Check => self.finish_check(result, policy, now),
            Purpose::Health => self.finish_health(result, policy, now),
            Purpose::Diff => return,
        }
        self.record.installed |= self.is_healthy();
        self.is_record_dirty = true;
    }

    fn finish_change(&mut self, result: RunResult, policy: Policy, now: Now) {
        let record = &mut self.record;
        (record.is_running, record.next_run) = (false, None);
        if result.is_ok() {
            (record.has_succeeded, record.attempts, record.check) = (true, 0, None);
            record.next_health = policy.has_health.then(|| Deadline::after(0, now));
        } else if !record.has_succeeded {
            record.next_run = retry_millis(record.attempts, &result, policy).map(|delay| Deadline::after(delay, now));
        }
        // A failed correction is repeated only if the next check still finds drift.
        record.next_check =
            policy.check_millis.filter(|_| record.has_succeeded).map(|delay| Deadline::after(delay, now));
        record.run = Some(result);
    }

    fn finish_check(&mut self, result: RunResult, policy: Policy, now: Now) {
        let record = &mut self.record;
        if result.is_ok() && !result.has_drift() {
            (record.run, record.attempts) = (Some(result.clone()), 0);
        }
        record.next_run = (result.has_drift() && policy.corrects_drift).then(|| Deadline::after(0, now));
        record.next_check = policy.check_millis.map(|delay| Deadline::after(delay, now));
        record.next_health = policy.has_health.then(|| Deadline::after(0, now));
        record.check = Some(result);
    }

    fn finish_health(&mut self, result: RunResult, policy: Policy, now: Now) {
        let record = &mut self.record;
        let delay =
            backoff::exponential(limits::ANSIBLE_RETRY_MILLIS_MIN, record.health_failures, policy.retry_millis_max());
        record.next_health = (!result.is_ok()).then(|| Deadline::after(delay, now));
        record.health_failures = if result.is_ok() { 0 } else { record.health_failures.saturating_add(1) };
        record.health = Some(result);
    }

    /// The first run of the health playbook is still to come.
    pub(super) fn awaits_health(&self) -> bool {
        self.record.health.is_none() && self.record.next_health.is_some()
    }

    /// Whether the content that was started last is Healthy.
    pub(super) fn is_healthy(&self) -> bool {
        let record = &self.record;
        let is_ok = [&record.run, &record.check, &record.health].into_iter().flatten().all(RunResult::is_ok);
        record.has_succeeded && !record.is_removal && is_ok && !self.awaits_health()
    }

    /// Counts a run that the previous process did not see to its end as a failure.
    pub(super) fn on_restart(&mut self, policy: Policy, now: Now) {
        if self.record.is_running {
            let message = "the run was interrupted because the spoke stopped".into();
            let error = Some(RunFailure { cause: FailureCause::Interrupted, message });
            self.finish(Purpose::Apply, RunResult { error, ..RunResult::default() }, policy, now);
        }
        self.on_setup_changed(now);
    }

    /// Retries at once what could not start before the spoke had its present keys or options.
    pub(super) fn on_setup_changed(&mut self, now: Now) {
        let record = &mut self.record;
        for (result, next) in [(&record.run, &mut record.next_run), (&record.check, &mut record.next_check)] {
            let cause = result.as_ref().and_then(|result| result.error.as_ref()).map(|error| error.cause);
            if next.is_some() && matches!(cause, Some(FailureCause::Setup | FailureCause::Decryption)) {
                *next = Some(Deadline::after(0, now));
            }
        }
    }

    /// An operator may have repaired or edited the hosts, so a failed playbook gets new attempts and a finished one a check.
    pub(super) fn resume(&mut self, now: Now) {
        let record = &mut self.record;
        if record.variant.is_none() || record.is_running {
            return;
        }
        if record.has_succeeded {
            record.next_check = record.next_check.map(|_| Deadline::after(0, now));
        } else {
            (record.attempts, record.next_run) = (0, Some(Deadline::after(0, now)));
        }
        self.is_record_dirty = true;
    }
}

/// After the last attempt, only causes outside the playbook are retried, because a host that was switched off must catch up.
fn retry_millis(attempts: u32, result: &RunResult, policy: Policy) -> Option<u64> {
    if attempts < limits::ANSIBLE_ATTEMPTS_MAX {
        return Some(backoff::exponential(limits::ANSIBLE_RETRY_MILLIS_MIN, attempts.saturating_sub(1), u64::MAX));
    }
    let is_external =
        |failure: &RunFailure| !matches!(failure.cause, FailureCause::Playbook | FailureCause::Interrupted);
    result.failures().all(is_external).then(|| policy.retry_millis_max())
}
