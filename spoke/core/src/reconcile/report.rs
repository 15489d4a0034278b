//! Builds a bundle's report for the hub, and records Events when its status changes.

use proto_model::assign::Entry;
use proto_model::plural::counted;
use proto_model::{Health, Identity, ObjectProblem, ProblemReason, Report, Sync, Variables, limits};

use super::bundle_state::{Bundle, Bundles};
use super::nodes::NodeMonitor;
use super::object_state::ObjectState;
use super::queue::WorkQueue;
use super::watches::Watches;
use super::{dependencies, outages, verdict};
use crate::backend::Env;
use crate::ledger::suspension::Origin;
use crate::ledger_store::LedgerStore;
use crate::object::diff::{LiveState, SyncAction};
use crate::object::manual_fields;
use crate::port::event::EventSubject;
use crate::port::{Failure, Reason};
use crate::status::recorder::EventReason;
use crate::status::report::{self, BundleConditions, Summary, describe};
use crate::status::{ReportState, trial};
use crate::suspension;

/// Shown until the competing field manager has been identified.
pub(super) const CONTESTED: &str = "is contested: another field manager keeps reverting it; drift correction is paused";

/// Recomputes the report. Returns whether it changed.
pub(super) fn refresh(
    env: &mut Env<'_>,
    bundles: &mut Bundles,
    queue: &mut WorkQueue,
    watches: &Watches,
    nodes: &NodeMonitor,
    name: &str,
    is_scan_pending: bool,
) -> bool {
    let ledger = env.store.ledger();
    let (Some(entry), Some(bundle)) = (ledger.entries.get(name), bundles.get_mut(name)) else { return false };
    let (variant, variables, mut summary) = match entry {
        Entry::Run(assignment) => {
            (Some(assignment.variant), assignment.variables.digest(), summarize(bundle, env.store, watches))
        }
        Entry::Remove(_) => {
            // A report without a variant tells the hub that the removal is complete.
            let variant = (!bundle.objects.is_empty() || is_scan_pending).then(|| bundle.variant.unwrap_or_default());
            (variant, Variables::default().digest(), summarize_removal(bundle, is_scan_pending))
        }
    };
    add_local_suspension(ledger, name, &mut summary);
    let release = entry.assignment().map(|_| verdict::judge(bundle, &summary, nodes)).unwrap_or_default();
    let is_current = bundle.is_current() && ledger.reverted(name).is_none();
    if is_current && (!bundle.installed || bundle.release.state.is_installing) {
        bundle.installed = true;
        bundle.release.state.is_installing = false;
        bundle.mark_unsaved(env.cx.now());
    }
    let conditions = (bundle.installed, is_current, bundle.is_healthy());
    if bundle.dependency_conditions.replace(conditions) != Some(conditions) {
        dependencies::enqueue_dependents(queue, env.store, name);
    }
    let is_down = entry.assignment().is_some() && outages::is_down(bundle);
    if std::mem::replace(&mut bundle.is_down, is_down) != is_down {
        dependencies::enqueue_transitive_dependents(queue, env.store, name);
    }
    let mut report = Report {
        bundle: name.to_owned(),
        generation: bundle.generation,
        variant,
        variables,
        sync: summary.sync,
        health: summary.health,
        drifted: summary.drifted,
        suspended: ledger.is_suspended(name),
        installed: bundle.installed,
        objects: bundle.existing_count(),
        problems: summary.problems,
        problems_more: summary.problems_more,
        since_unix_millis: env.cx.time().unix_millis,
        release,
    };
    if report.is_passing() {
        bundle.record_pass(env.cx.now());
    }
    trial::amend(ledger, &mut report);
    if let Some(previous) = &bundle.report {
        report.since_unix_millis = since(previous, &report);
    }
    if bundle.report.as_ref() == Some(&report) {
        return false;
    }
    env.publisher.mark_dirty(env.cx.now());
    record_transitions(env, bundle, &report);
    trace(env, &report);
    bundle.report = Some(report);
    true
}

fn trace(env: &mut Env<'_>, report: &Report) {
    if !env.cx.trace.is_enabled() {
        return;
    }
    let first = report.problems.first();
    let verdict = report.release.verdict.map(|verdict| format!(", {verdict}")).unwrap_or_default();
    let problem = first.map(|first| format!(": {}", first.message)).unwrap_or_default();
    let status = format!("{}, {}{verdict}{problem}", report.sync, report.health);
    env.trace(&report.bundle, first.and_then(|first| first.object.as_ref()), "report", &status);
}

/// The hub already knows its own suspensions.
fn add_local_suspension(ledger: &crate::ledger::Ledger, name: &str, summary: &mut Summary) {
    let suspended =
        ledger.longest_suspension_from(Origin::Cluster, name).map(|local| suspension::problem(Origin::Cluster, local));
    let has_space = summary.problems.len() < limits::PROBLEMS_PER_REPORT_MAX;
    let suspended = suspended.filter(|problem| has_space && !summary.problems.contains(problem));
    summary.problems.extend(suspended);
}

/// A report's digest does not cover its verdict and notes, so a change to those must move its time.
fn since(previous: &Report, report: &Report) -> u64 {
    let is_same_state = ReportState::of(previous).without_verdict() == ReportState::of(report).without_verdict();
    if is_same_state {
        previous.since_unix_millis + u64::from(previous.release != report.release)
    } else {
        report.since_unix_millis
    }
}

fn summarize(bundle: &Bundle, store: &LedgerStore, watches: &Watches) -> Summary {
    // Usually empty, and then cheaper than a map lookup for each object.
    let failed_watches: Vec<_> = watches.failures().collect();
    let watch_failure =
        |identity: &Identity| failed_watches.iter().find(|(kind, _)| **kind == identity.kind).map(|found| found.1);
    let objects: Vec<_> = bundle
        .targets()
        .map(|(identity, object)| summarize_object(identity, object, watch_failure(identity)))
        .collect();
    let mut problems = bundle.problems.clone();
    if let Some(error) = store.write_error().filter(|_| bundle.has_unsaved_objects()) {
        let message = proto_model::report::truncate_message(&format!(
            "cannot write the inventory to the ledger: {}",
            error.message
        ));
        problems.push(ObjectProblem::new(None, false, message));
    }
    problems.extend(prune_problems(bundle));
    let (is_unplanned, is_pruning) = (!bundle.is_fully_planned(), bundle.is_pruning || bundle.has_pending_hook_phase());
    let mut summary = report::summarize(&objects, BundleConditions { problems, is_unplanned, is_pruning });
    if let Some(blocked) = &bundle.release.neighbours.blocked {
        let health = if summary.health == Health::Healthy { Health::Progressing } else { summary.health };
        prepend(&mut summary, vec![blocked.clone()], health);
    }
    let broken: Vec<_> = bundle.release.broken_services().collect();
    if !broken.is_empty() {
        prepend(&mut summary, broken, Health::Degraded);
    }
    if bundle.release.state.needs_baseline {
        summary.problems.iter_mut().for_each(|problem| problem.is_crashing_update = false);
    }
    for (identity, object) in bundle.targets().filter(|(_, object)| object.has_only_manual_drift()) {
        if summary.problems.len() < limits::PROBLEMS_PER_REPORT_MAX {
            summary.problems.push(report::problem(identity, false, &manual_fields::describe(object.manual_fields())));
        } else {
            summary.problems_more += 1;
        }
    }
    summary
}

fn prepend(summary: &mut Summary, mut problems: Vec<ObjectProblem>, health: Health) {
    problems.append(&mut summary.problems);
    let (problems, more) = report::cap(problems);
    summary.health = health;
    summary.problems = problems;
    summary.problems_more += more;
}

pub(super) fn summarize_object<'a>(
    identity: &'a Identity,
    object: &'a ObjectState,
    watch_failure: Option<&'a Failure>,
) -> report::ObjectSummary<'a> {
    let (health, mut message, mut reason) = match watch_failure {
        // A kind that may not be watched is polled, so its health is still known.
        Some(failure) if failure.reason != Reason::Forbidden || object.observed == LiveState::Unknown => {
            (Health::Unknown, &*failure.message, None)
        }
        _ => {
            let (health, message) = object.judged().health();
            (health, message, object.judged().reason())
        }
    };
    if object.is_contested() {
        (message, reason) = (object.conflict_message().unwrap_or(CONTESTED), None);
    } else if let Some(disabled) = object.disabled_message().filter(|_| message.is_empty()) {
        (message, reason) = (disabled, Some(ProblemReason::ReconcileDisabled));
    }
    let is_blocked = object.is_reconcile_disabled() && object.next_action() != SyncAction::InSync;
    let waiting = object
        .disabled_message()
        .filter(|_| is_blocked)
        .or(object.unconfirmed_override())
        .map(|message| (message, false));
    let failure = object.requests.retry.as_ref().map(|retry| (&*retry.message, retry.is_final)).or(waiting);
    if failure.is_some() {
        let disabled = is_blocked.then_some(ProblemReason::ReconcileDisabled);
        reason = object.requests.retry.as_ref().map_or(disabled, |retry| retry.problem);
    }
    report::ObjectSummary {
        identity,
        is_applied: object.is_applied(),
        health,
        message,
        reason,
        parts: if !message.is_empty() && message == object.judged().health().1 {
            object.judged().parts()
        } else {
            None
        },
        other_bundle: object.requests.retry.as_ref().and_then(|retry| retry.other_bundle.as_deref()),
        is_crashing_update: health != Health::Unknown && object.judged().is_crashing_update(identity),
        is_drifted: object.is_drifted(),
        failure,
    }
}

fn summarize_removal(bundle: &Bundle, is_scan_pending: bool) -> Summary {
    let mut problems: Vec<_> = bundle.problems.iter().cloned().chain(prune_problems(bundle)).collect();
    if is_scan_pending {
        let message =
            "the bundle's inventory was lost; scanning the cluster for its objects before removing them".into();
        problems.push(ObjectProblem::new(None, false, message));
    }
    problems.sort_by_key(|problem| !problem.is_final);
    let sync = if problems.iter().any(|problem| problem.is_final) { Sync::Failed } else { Sync::Removing };
    let (problems, problems_more) = report::cap(problems);
    Summary { sync, health: Health::Unknown, drifted: false, problems, problems_more }
}

/// Why obsolete objects still exist.
fn prune_problems(bundle: &Bundle) -> impl Iterator<Item = ObjectProblem> {
    bundle.objects.iter().filter_map(|(identity, object)| {
        let retry = object.requests.retry.as_ref().filter(|_| object.awaits_pruning())?;
        let (reason, other_bundle) = (retry.problem, retry.other_bundle.clone());
        Some(ObjectProblem { reason, other_bundle, ..report::problem(identity, retry.is_final, &retry.message) })
    })
}

/// Records Events for the differences between `report` and the bundle's previous report.
fn record_transitions(env: &mut Env<'_>, bundle: &Bundle, report: &Report) {
    let (name, previous, worst) = (&report.bundle, bundle.report.as_ref(), report.problems.first());
    let (old_sync, old_health) = previous.map(|previous| (previous.sync, previous.health)).unzip();
    let warn = |env: &mut Env<'_>, reason, state: &str| {
        env.record_event(
            EventSubject::Status,
            name,
            reason,
            &format!("{name}: {state}: {}", worst.map(describe).unwrap_or_default()),
        );
        if let Some(ObjectProblem { object: Some(identity), message, .. }) = worst
            && let Some(object) = bundle.objects.get(identity)
        {
            record_object_event(env, name, identity, object, reason, message);
        }
    };
    let is_same_problem = previous.and_then(|previous| previous.problems.first()) == worst;
    if report.sync == Sync::Failed && !(old_sync == Some(Sync::Failed) && is_same_problem) {
        warn(env, EventReason::FAILED, "failed");
    } else if report.sync == Sync::Applied && old_sync.is_some_and(|sync| sync != Sync::Applied) {
        env.record_event(
            EventSubject::Status,
            name,
            EventReason::APPLIED,
            &format!("{name}: applied {}", counted(report.objects, "object")),
        );
    }
    if report.health == Health::Degraded && old_health != Some(Health::Degraded) {
        warn(env, EventReason::DEGRADED, "is Degraded");
    } else if report.health == Health::Healthy && old_health == Some(Health::Degraded) {
        env.record_event(EventSubject::Status, name, EventReason::HEALTHY, &format!("{name}: is Healthy again"));
    }
}

/// Records an Event on the object itself, if it exists.
pub(super) fn record_object_event(
    env: &mut Env<'_>,
    name: &str,
    identity: &Identity,
    object: &ObjectState,
    reason: EventReason,
    message: &str,
) {
    let Some(uid) = object.tracked.uid.clone().filter(|_| object.exists()) else { return };
    let about = EventSubject::Object { identity: identity.clone(), version: object.tracked.version.clone(), uid };
    env.record_event(about, name, reason, &format!("{message} (bundle {name})"));
}
