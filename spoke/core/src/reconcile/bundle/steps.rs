//! Computes the next steps for a bundle's desired objects, stage by stage. Sends no requests.

use proto_model::Identity;
use proto_model::variant::Drift;

use super::{preflight, reclaim};
use crate::limits;
use crate::object::diff::{ApplyReason, LiveState};
use crate::object::hook_run::Role;
use crate::reconcile::admission;
use crate::reconcile::bundle_state::{Bundle, DesiredState, Plan, Step, Timer};
use crate::reconcile::object_state::{Deferral, ObjectState, Phase, Standing};

pub(super) struct StepInputs {
    pub(super) now: u64,
    pub(super) drift: Drift,
    /// New content may be applied. Drift is corrected regardless.
    pub(super) may_apply: bool,
    pub(super) may_create_namespace: bool,
    pub(super) skips_preflight: bool,
    /// The maximum number of steps to compute.
    pub(super) budget: usize,
    /// The targets are delete hooks, which run before anything is pruned.
    pub(super) is_removal: bool,
    /// Stages wait neither for health nor for objects that keep failing.
    pub(super) is_revert: bool,
}

/// Returns the steps in order, and whether objects annotated `prune: first` must be pruned before new content is applied.
pub(super) fn compute(bundle: &mut Bundle, inputs: &StepInputs) -> (Vec<Step>, bool) {
    let repeats_preflight = preflight::resume_deferred(bundle);
    let Plan::Ready(desired) = &bundle.plan else { return (Vec::new(), false) };
    let (mut steps, mut may_apply) = (Vec::new(), inputs.may_apply);
    if may_apply && (!bundle.has_started_writing || repeats_preflight) {
        (steps, may_apply) = preflight::steps(desired, &bundle.objects, &mut bundle.timer, inputs);
    }
    // Such an object holds a port or a volume that its successor needs.
    let blocks_apply = |(identity, object): (&Identity, &ObjectState)| {
        // An object of an unknown kind may turn out to be desired.
        let may_be_desired = || desired.unknown_kinds.keys().any(|kind| kind.kind == identity.kind);
        // Waiting for a transfer could deadlock, because the new owner may depend on this bundle.
        let is_transferred = || bundle.new_owners.as_ref().is_some_and(|owners| owners.contains_key(identity));
        object.is_pruned_first() && !may_be_desired() && !is_transferred()
    };
    let must_prune_first =
        may_apply && !inputs.is_removal && !inputs.is_revert && bundle.objects.iter().any(blocks_apply);
    may_apply &= !must_prune_first;
    let may_apply_first = may_apply;
    may_apply &= !bundle.targets().any(|(_, object)| admission::goes_first(object));
    let is_rollback = bundle.release.state.rollback.is_some() && !inputs.is_removal;
    bundle.waits_for_health = false;
    let (mut stage, mut all_finished, mut all_healthy) = (None, true, true);
    for (identity, object) in desired.in_order(&bundle.objects) {
        if steps.len() >= inputs.budget {
            break;
        }
        let Some(target) = &object.target else { continue };
        if let Some(previous) = stage.replace(target.stage).filter(|previous| *previous != target.stage) {
            all_healthy |=
                bundle.runs_post_hooks_after_apply && !inputs.is_removal && target.stage.starts_post_hooks(&previous);
            let lacks_health = !all_healthy && target.stage.requires_healthy(&previous);
            bundle.waits_for_health |= may_apply && all_finished && lacks_health;
            may_apply &= all_finished && !lacks_health;
        }
        // The workload that this Service waits for is in a later stage, which must go ahead.
        if object.routes_to_primary() && !inputs.is_revert && reclaim::awaits_pods(bundle) {
            steps.extend(next_step(identity, object, false, inputs.drift, inputs.now).or_wake(&mut bundle.timer));
            continue;
        }
        // An operator who disables reconciliation of an object accepts that later stages proceed without it.
        let is_applied = object.is_applied() || object.is_reconcile_disabled() || object.is_idle_hook();
        let is_skipped_hook = inputs.is_removal && object.is_reconcile_disabled();
        if inputs.is_revert {
            all_finished &= object.is_restored_or_stuck();
        } else if !(is_rollback && cannot_hold_rollback(object)) {
            all_finished &= is_applied && !object.judged().blocks_next_stage(identity);
            all_healthy &= is_applied && object.is_healthy() || is_skipped_hook;
        }
        if inputs.now < object.readiness.in_force_at {
            bundle.timer.wake_at(object.readiness.in_force_at);
            all_finished = false;
        }
        let awaits_schema = object.preflight.deferral == Deferral::WaitingForSchema;
        let is_due = may_apply && !awaits_schema || may_apply_first && admission::goes_first(object);
        steps.extend(next_step(identity, object, is_due, inputs.drift, inputs.now).or_wake(&mut bundle.timer));
    }
    if inputs.may_create_namespace && !desired.namespace_exists {
        create_namespace_first(desired, &mut steps, &mut bundle.timer, inputs.now);
    }
    (steps, must_prune_first && desired.unknown_kinds.is_empty())
}

/// A rollback restores the other objects without one that refuses to go back, or that is down for a cause in the cluster.
fn cannot_hold_rollback(object: &ObjectState) -> bool {
    let is_ordinary = object.target.as_ref().is_some_and(|target| target.role == Role::Ordinary) && object.exists();
    let is_refused = object.requests.retry.as_ref().is_some_and(|retry| retry.is_final);
    is_ordinary
        && if object.is_applied() {
            !matches!(object.judged().standing(), Standing::Waits | Standing::Fails)
        } else {
            is_refused
        }
}

/// Replaces applies in the bundle's namespace with the creation of that namespace.
fn create_namespace_first(desired: &DesiredState, steps: &mut Vec<Step>, timer: &mut Timer, now: u64) {
    let Some(namespace) = &desired.namespace else { return };
    let count = steps.len();
    steps.retain(|step| !matches!(step, Step::Apply(identity, _) if identity.namespace == *namespace));
    match &desired.namespace_retry {
        _ if steps.len() == count => {}
        Some(retry) if retry.retry_at > now => timer.wake_at(retry.retry_at),
        _ if desired.is_creating_namespace => {}
        _ => steps.push(Step::CreateNamespace(namespace.clone())),
    }
}

/// Whether the object's own state still calls for a step that was queued earlier.
pub(super) fn is_still_due(step: &Step, object: &ObjectState, drift: Drift, now: u64) -> bool {
    if let Step::Preflight(_) = step {
        return preflight::is_due(object, now);
    }
    step.identity().is_some_and(
        |identity| matches!(next_step(identity, object, true, drift, now), Next::Start(due) if due == *step),
    )
}

enum Next {
    Start(Step),
    WakeAt(u64),
    Nothing,
}

impl Next {
    fn or_wake(self, timer: &mut Timer) -> Option<Step> {
        match self {
            Self::Start(step) => return Some(step),
            Self::WakeAt(at) => timer.wake_at(at),
            Self::Nothing => {}
        }
        None
    }
}

/// Chooses the next step of a desired object. Drift is corrected even if it `may_apply` no new content.
fn next_step(identity: &Identity, object: &ObjectState, may_apply: bool, drift: Drift, now: u64) -> Next {
    let start = |step: fn(Identity) -> Step| Next::Start(step(identity.clone()));
    let apply = |reason| Next::Start(Step::Apply(identity.clone(), reason));
    // Someone else may have created the object since it was found missing.
    let may_have_appeared =
        object.observed == LiveState::Absent && object.requests.millis_since_absent(now) >= limits::ABSENT_MILLIS;
    let calls_services = object.target.as_ref().is_some_and(|target| !target.calls.is_empty());
    let awaits_endpoints = calls_services && !object.readiness.endpoints_ready && !object.exists();
    match Phase::of(object, now) {
        Phase::BackingOff { until } => Next::WakeAt(until),
        Phase::Unread if may_apply || object.tracked.uid.is_some() => start(Step::Get),
        // The watch may not report its deletion.
        Phase::Terminating if object.requests.retry.is_some() => start(Step::Get),
        Phase::DueForDeletion => start(Step::Delete),

        Phase::DueForApply(ApplyReason::Content) if !may_apply => Next::Nothing,
        Phase::DueForApply(ApplyReason::Drifted | ApplyReason::Missing) if drift == Drift::Report => Next::Nothing,
        Phase::DueForApply(_) if may_have_appeared => start(Step::Get),
        Phase::DueForApply(ApplyReason::Content) if object.is_stale_hook() => start(Step::Delete),
        Phase::DueForApply(ApplyReason::Content) if awaits_endpoints => start(Step::CheckEndpoints),
        Phase::DueForApply(ApplyReason::Content) => apply(ApplyReason::Content),
        // The GET identifies the competing field manager.
        Phase::DueForApply(_) if object.is_contested() && object.conflict_message().is_none() => start(Step::Get),
        Phase::DueForApply(reason) => match object.drift.next_correction_at(&object.observed, &identity.name) {
            at if at > now => Next::WakeAt(at),
            _ => apply(reason),
        },

        Phase::Busy
        | Phase::Unsaved
        | Phase::Obsolete
        | Phase::Disabled
        | Phase::Unread
        | Phase::Terminating
        | Phase::InSync => Next::Nothing,
    }
}

/// A step's name and its reason, for the debug log.
pub(super) fn describe(step: &Step, object: &ObjectState, now: u64) -> (&'static str, &'static str) {
    match (step, Phase::of(object, now)) {
        (Step::Get(_), Phase::Terminating) => ("read", "it is being deleted"),
        (Step::Get(_), Phase::DueForApply(_)) if object.is_contested() => {
            ("read", "another field manager keeps changing it")
        }
        (Step::Get(_), Phase::DueForApply(_)) => ("read", "someone may have created it since the last read"),
        (Step::Get(_), _) => ("read", "its state or its owner is not known"),
        (Step::Preflight(_), _) => ("dry-run", "the release is checked before anything is written"),
        (Step::Apply(_, ApplyReason::Content), _) if object.exists() => ("apply", "the release changes it"),
        (Step::Apply(_, ApplyReason::Content), _) => ("apply", "it does not exist yet"),
        (Step::Apply(_, ApplyReason::Drifted), _) => ("apply", "it was changed outside Drover"),
        (Step::Apply(_, ApplyReason::Missing), _) => ("apply", "it was deleted outside Drover"),
        (Step::CheckEndpoints(_), _) => ("check endpoints", "its webhooks must answer before it is created"),
        (Step::Orphan(_), _) => ("orphan", "the release no longer has it, and it must stay"),
        (Step::Delete(_), _) if object.target.is_none() => ("delete", "the release no longer has it"),
        (Step::Delete(_), _) if object.preflight.recreate => ("delete", "it cannot be changed in place"),
        (Step::Delete(_), Phase::DueForDeletion) => ("delete", "it is a finished hook that asks for its deletion"),
        (Step::Delete(_), _) => ("delete", "it is a hook that runs again"),
        (Step::CreateNamespace(_) | Step::FindUsers(_), _) => ("prepare", "other steps need it"),
    }
}

/// The GETs for a bundle that must not be changed.
pub(super) fn read_only(
    bundle: &mut Bundle,
    now: u64,
    budget: usize,
    needs_get: impl Fn(&ObjectState) -> bool,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for (identity, object) in &bundle.objects {
        let is_ours = object.tracked.uid.is_some() && object.observed != LiveState::Foreign;
        if !is_ours || !needs_get(object) {
            continue;
        }
        match Phase::of(object, now) {
            Phase::Busy | Phase::Unsaved => {}
            Phase::BackingOff { until } => bundle.timer.wake_at(until),
            _ if steps.len() < budget => steps.push(Step::Get(identity.clone())),
            _ => break,
        }
    }
    steps
}
