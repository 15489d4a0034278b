//! Derives the status of a bundle and each of its hosts from its runs.

use std::collections::BTreeSet;

use proto_model::ansible::{self, Backend};
use proto_model::assign::Entry;
use proto_model::plural::counted;
use proto_model::report::truncate_message;
use proto_model::{Health, Identity, ObjectProblem, Report, Sync, Variables};

use super::bundle::HostBundle;
use super::plan::WRONG_BACKEND;
use super::{Bundles, dependencies};
use crate::backend::Env;
use crate::ledger::hosts::{FailureCause, RunFailure, RunResult};
use crate::ledger::suspension::Origin;
use crate::ledger_store::LedgerStore;
use crate::port::event::EventSubject;
use crate::status::recorder::EventReason;
use crate::status::report::{self, BundleConditions, ObjectSummary, Summary};
use crate::status::{ReportState, trial};
use crate::{limits, suspension};

/// The hosts of the bundle's runs. They are unknown until its first run ends, because only Ansible reads the inventory.
pub(super) fn hosts(bundle: &HostBundle) -> Vec<Identity> {
    let record = &bundle.record;
    let results = [&record.run, &record.check, &record.health].into_iter().flatten();
    let names: BTreeSet<&String> =
        results.flat_map(|result| result.hosts.keys()).chain(bundle.progress.pending.keys()).collect();
    names.into_iter().map(|name| ansible::host(name)).collect()
}

pub(super) fn summarize_host<'a>(bundle: &'a HostBundle, entry: &Entry, identity: &'a Identity) -> ObjectSummary<'a> {
    let (record, name) = (&bundle.record, &identity.name);
    let own = |result: &'a Option<RunResult>| result.as_ref()?.hosts.get(name)?.failure.as_ref();
    let own_or_shared = |result: &'a Option<RunResult>| own(result).or(result.as_ref()?.error.as_ref());
    let is_started = bundle.has_started(entry);
    // Hosts that only had to stop would crowd the cause out of the report.
    let failure = own(&record.run).filter(|failure| is_started && failure.cause != FailureCause::Interrupted);
    let unreached = bundle.unreached(name);
    let recurrence = bundle.progress.drift.hosts.get(name).and_then(|drift| drift.recurrence.as_deref());
    let drift = record.check.as_ref().and_then(|check| check.hosts.get(name)?.drift.as_deref());
    let drift = recurrence.or(drift).filter(|_| is_started);
    let (health, message) = match (failure.or(own_or_shared(&record.health)), own_or_shared(&record.check)) {
        (Some(RunFailure { cause: FailureCause::Playbook, message }), _) => (Health::Degraded, message.as_str()),
        (Some(failure), _) => (Health::Unknown, failure.message.as_str()),
        (None, Some(failure)) => (Health::Unknown, drift.unwrap_or(&failure.message)),
        (None, None) if unreached.is_some() => (Health::Unknown, unreached.unwrap_or_default()),
        (None, None) if bundle.awaits_health() => (Health::Progressing, "is waiting for the health playbook"),
        (None, None) => (Health::Healthy, drift.unwrap_or_default()),
    };
    let has_ended = record.has_succeeded || record.run.as_ref().is_some_and(|run| run.error.is_none());
    let is_complete =
        bundle.progress.configured.contains(name) || (has_ended && !bundle.progress.pending.contains_key(name));
    ObjectSummary {
        identity,
        is_applied: is_started && (is_complete || failure.is_some() || unreached.is_some()),
        health,
        message,
        reason: None,
        parts: None,
        other_bundle: None,
        is_crashing_update: false,
        is_drifted: drift.is_some(),
        failure: failure.map(|failure| (failure.message.as_str(), is_final(bundle, failure))),
    }
}

/// A final failure stops a rollout, so causes that are not the content's fault get all their attempts first.
fn is_final(bundle: &HostBundle, failure: &RunFailure) -> bool {
    let record = &bundle.record;
    let finished_attempts = record.attempts.saturating_sub(u32::from(record.is_running));
    matches!(failure.cause, FailureCause::Playbook | FailureCause::Decryption)
        || finished_attempts >= limits::ANSIBLE_ATTEMPTS_MAX
}

/// The problems that belong to no host.
pub(super) fn problems(bundles: &Bundles, store: &LedgerStore, name: &str) -> Vec<ObjectProblem> {
    let problem = |is_final, text: &str| ObjectProblem::new(None, is_final, truncate_message(text));
    let (Some(bundle), Some(entry)) = (bundles.get(name), store.ledger().entries.get(name)) else { return Vec::new() };
    if store.settings(name).is_some_and(|settings| settings.backend() != Backend::Ansible) {
        return vec![problem(true, WRONG_BACKEND)];
    }
    let mut problems = Vec::new();
    if let Some(error) =
        bundle.record.run.as_ref().and_then(|run| run.error.as_ref()).filter(|_| bundle.has_started(entry))
    {
        problems.push(problem(is_final(bundle, error), &error.message));
    }
    if let Some(error) = store.write_error().filter(|_| !bundle.is_saved()) {
        problems.push(problem(false, &format!("cannot write to the ledger: {}", error.message)));
    }
    if bundle.scheduled_runs(entry).iter().any(|(purpose, _)| purpose.changes_hosts()) {
        problems.extend(store.ledger().longest_suspension(name).map(|(origin, one)| suspension::problem(origin, one)));
        problems.extend(dependencies::blockers(bundles, store, name));
    }
    problems
}

fn summarize(bundle: &HostBundle, entry: &Entry, hosts: &[Identity], problems: Vec<ObjectProblem>) -> Summary {
    let hosts: Vec<_> = hosts.iter().map(|identity| summarize_host(bundle, entry, identity)).collect();
    let is_unplanned = !bundle.has_started(entry) || !bundle.record.has_succeeded;
    let mut summary = report::summarize(&hosts, BundleConditions { problems, is_unplanned, is_pruning: false });
    // The playbook's author has chosen to go on without unreachable hosts, so they do not hold a rollout.
    if summary.health == Health::Unknown && bundle.is_healthy() {
        summary.health = Health::Healthy;
    }
    let is_given_up = bundle.has_started(entry) && !bundle.record.has_succeeded && bundle.record.next_run.is_none();
    if is_given_up && summary.problems.len() < limits::PROBLEMS_PER_REPORT_MAX {
        let attempts = counted(bundle.record.attempts, "attempt");
        let message = format!("stopped after {attempts}; commit a fix, or suspend and resume the bundle");
        summary.problems.push(ObjectProblem::new(None, true, message));
    }
    summary
}

/// Recomputes the report, and returns whether it changed. `is_running` is true during any run of the bundle.
pub(super) fn refresh(env: &mut Env<'_>, bundles: &mut Bundles, name: &str, is_running: bool) -> bool {
    let (ledger, problems) = (env.store.ledger(), problems(bundles, env.store, name));
    let (Some(entry), Some(bundle)) = (ledger.entries.get(name), bundles.get_mut(name)) else { return false };
    // The hub must not see a result that a restart would take back.
    if !bundle.is_saved() && env.store.write_error().is_none() && bundle.report.is_some() {
        return false;
    }
    let mut hosts = hosts(bundle);
    let mut summary = summarize(bundle, entry, &hosts, problems);
    let (variant, variables) = match entry {
        Entry::Run(assignment) => (Some(assignment.variant), assignment.variables.digest()),
        Entry::Remove(_) => {
            // A report without a variant tells the hub that the removal is complete.
            let is_pending = bundle.needs_removal(entry) || is_running;
            if !is_pending {
                (hosts, summary.problems, summary.problems_more) = (Vec::new(), Vec::new(), 0);
            }
            summary.sync = if is_pending && summary.sync == Sync::Failed { Sync::Failed } else { Sync::Removing };
            (summary.health, summary.drifted) = (Health::Unknown, false);
            (is_pending.then(|| bundle.record.variant.unwrap_or_default()), Variables::default().digest())
        }
    };
    // The hub already knows its own suspensions.
    let local =
        ledger.longest_suspension_from(Origin::Cluster, name).map(|one| suspension::problem(Origin::Cluster, one));
    let has_space = summary.problems.len() < limits::PROBLEMS_PER_REPORT_MAX;
    let local = local.filter(|problem| has_space && !summary.problems.contains(problem));
    summary.problems.extend(local);
    let mut report = Report {
        bundle: name.to_owned(),
        generation: bundle.generation,
        variant,
        variables,
        sync: summary.sync,
        health: summary.health,
        drifted: summary.drifted,
        suspended: ledger.is_suspended(name),
        installed: bundle.record.installed,
        objects: hosts.len() as u64,
        problems: summary.problems,
        problems_more: summary.problems_more,
        release: Default::default(),
        since_unix_millis: env.cx.time().unix_millis,
    };
    trial::amend(ledger, &mut report);
    if let Some(previous) = bundle.report.as_ref().filter(|old| ReportState::of(old) == ReportState::of(&report)) {
        report.since_unix_millis = previous.since_unix_millis;
    }
    bundle.report.replace(report) != bundle.report
}

/// Records the first failure of a run as an Event, which a host spoke writes to its log.
pub(super) fn record_failure(env: &mut Env<'_>, name: &str, result: &RunResult) {
    let mut hosts = result.hosts.iter().filter(|(_, host)| !host.is_unfinished());
    let of_host = || hosts.find_map(|(host, one)| Some(format!("{host}: {}", one.failure.as_ref()?.message)));
    if let Some(message) = result.error.as_ref().map(|error| error.message.clone()).or_else(of_host) {
        env.record_event(EventSubject::Status, name, EventReason::FAILED, &format!("{name}: {message}"));
    }
}
