//! Decides when a [trial](crate::ledger::trial) is confirmed and when it is reverted.
//!
//! The proof is a probe: a second, new connection to the hub while this process has a session. The stream stays open, because
//! it may be the only way to a site that can open no other. A probe confirms a change that has been applied, pruned and Healthy
//! for the settle time. Until then probes only show that the site is not cut off yet.

use std::collections::BTreeMap;

use proto_model::report::truncate_message;
use proto_model::revert::settle_millis;
use proto_model::{ProblemReason, ansible};

use crate::backend::Backend;
use crate::context::Context;
use crate::effect::Effect;
use crate::ledger::Ledger;
use crate::ledger::trial::Trial;
use crate::ledger_store::{Commit, LedgerStore};
use crate::limits;

#[derive(Debug, Default)]
pub(crate) struct Confirmations {
    timers: BTreeMap<String, Timers>,
    /// The id and start of the probe in flight.
    probe: Option<(u64, u64)>,
    /// When the last probe failed, and why.
    failure: Option<(u64, String)>,
    wake_at: Option<u64>,
}

#[derive(Debug, Default)]
struct Timers {
    /// The last successful probe, or when these timers started.
    reached_at: u64,
    /// A probe that starts from then on ends the trial.
    confirmable_at: Option<u64>,
    /// Since when a probe has been due.
    cut_off_since: Option<u64>,
    /// The time without a connection that was stored before that.
    earlier_millis: u64,
    is_confirmed: bool,
}

impl Timers {
    fn probe_at(&self, trial: &Trial) -> u64 {
        self.confirmable_at.unwrap_or(self.reached_at + trial.terms.after_millis() / 2)
    }

    fn update(&mut self, trial: &Trial, is_ready: bool, has_session: bool, now: u64) {
        let settle = if trial.is_rolled_back() { 0 } else { settle_millis(trial.terms.after_secs) };
        self.confirmable_at = (is_ready || trial.is_rolled_back()).then(|| self.confirmable_at.unwrap_or(now + settle));
        if !self.is_confirmed && (!has_session || self.earlier_millis > 0 || self.probe_at(trial) <= now) {
            self.cut_off_since.get_or_insert(now);
        }
    }

    fn cut_off_millis(&self, trial: &Trial, now: u64) -> u64 {
        let since = self.cut_off_since.filter(|_| trial.reverted.is_none());
        since.map_or(0, |since| self.earlier_millis + now.saturating_sub(since))
    }
}

fn step_millis(trial: &Trial) -> u64 {
    (trial.terms.after_millis() / 10).clamp(limits::CUT_OFF_STEP_MILLIS_MIN, limits::CUT_OFF_STEP_MILLIS_MAX)
}

/// Whether only the confirmation is missing. A host's report can still be about the previous assignment.
fn is_ready(ledger: &Ledger, backend: &dyn Backend, name: &str) -> bool {
    let assignment = ledger.entries.get(name).and_then(|entry| entry.assignment());
    backend.report(name).zip(assignment).is_some_and(|(report, assignment)| {
        report.has_reason(ProblemReason::Unconfirmed)
            && report.is_about(assignment.variant, assignment.variables.digest())
    })
}

impl Confirmations {
    pub(crate) fn poll(&mut self, cx: &mut Context, store: &mut LedgerStore, backend: &dyn Backend, has_session: bool) {
        let (ledger, now) = (store.ledger(), cx.now());
        let (mut previous, mut deadlines) = (std::mem::take(&mut self.timers), Vec::new());
        for (name, trial) in &ledger.trials {
            // Someone who suspends a bundle may be repairing the site by hand.
            if trial.has_failed() || !ledger.is_assigned(name) || ledger.is_suspended(name) {
                continue;
            }
            let new = Timers { reached_at: now, earlier_millis: trial.cut_off_millis, ..Timers::default() };
            let mut timers = previous.remove(name).unwrap_or(new);
            timers.update(trial, is_ready(ledger, backend, name), has_session, now);
            if timers.cut_off_since.is_some() {
                let (step, elapsed) = (step_millis(trial), timers.cut_off_millis(trial, now));
                let retry_at = self.failure.as_ref().map_or(now, |(at, _)| at + step);
                if self.probe.is_none() && retry_at <= now {
                    let id = cx.next_id();
                    self.probe = Some((id, now));
                    cx.emit(Effect::Probe { id });
                }
                deadlines.push(retry_at);
                let left = (step - elapsed % step).min(trial.terms.after_millis().saturating_sub(elapsed));
                deadlines.extend(trial.reverted.is_none().then_some(now + left));
            } else {
                deadlines.push(timers.probe_at(trial));
            }
            self.timers.insert(name.clone(), timers);
        }
        // What is overdue waits for a probe or a ledger write, and each of those ends with an event.
        self.wake_at = deadlines.into_iter().filter(|at| *at > now).min();
        self.failure.take_if(|_| self.timers.is_empty());
        if !store.has_pending_change()
            && let Some(next) = self.next_ledger(ledger, backend.kind(), now)
        {
            store.stage_trials(next);
        }
    }

    /// `None` if no trial has anything to store.
    fn next_ledger(&self, ledger: &Ledger, backend: ansible::Backend, now: u64) -> Option<Ledger> {
        let mut next: Option<Ledger> = None;
        for (name, timers) in &self.timers {
            let Some(trial) = ledger.trials.get(name) else { continue };
            let elapsed = timers.cut_off_millis(trial, now);
            let (rounded, is_over) = (elapsed - elapsed % step_millis(trial), elapsed >= trial.terms.after_millis());
            if !timers.is_confirmed && !is_over && rounded == trial.cut_off_millis {
                continue;
            }
            let next = next.get_or_insert_with(|| ledger.clone());
            if timers.is_confirmed {
                next.end_trial(name);
            } else if is_over {
                let cause = self.failure.as_ref().map_or("no answer", |(_, cause)| cause.as_str());
                // A removal playbook may delete more than the release created.
                next.revert(name, cause, backend == ansible::Backend::Kubernetes);
            } else {
                next.trials.insert(name.clone(), Trial { cut_off_millis: rounded, ..trial.clone() });
            }
        }
        next
    }

    pub(crate) fn on_probed(&mut self, id: u64, result: Result<(), String>, has_session: bool, now: u64) {
        let Some((_, started_at)) = self.probe.take_if(|(expected, _)| *expected == id) else { return };
        let error = result.err().or_else(|| (!has_session).then(|| "the hub has accepted no session".to_owned()));
        self.failure = error.map(|error| (now, truncate_message(&error)));
        if self.failure.is_some() {
            return;
        }
        for timers in self.timers.values_mut() {
            (timers.reached_at, timers.cut_off_since, timers.earlier_millis) = (now, None, 0);
            timers.is_confirmed |= timers.confirmable_at.is_some_and(|at| at <= started_at);
        }
    }

    pub(crate) fn on_commit(&mut self, commit: &Commit) {
        self.timers.retain(|name, _| !commit.changed.contains(name));
    }

    pub(crate) fn next_wake(&self) -> Option<u64> {
        self.wake_at
    }
}
