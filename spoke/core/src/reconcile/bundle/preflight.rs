//! Dry-runs every changed object before the first write of new content, so that a rejection fails the bundle with nothing changed.
//!
//! An object is skipped if its CRD or Namespace is part of the same bundle and does not exist yet. A rejection is ignored if an earlier
//! change in the bundle may resolve it. After the first write, only the real applies report errors. A change that is a
//! [single write](super::single_write) is first tried without a dry-run.
//!
//! A denial is inconclusive while an object with a lower `drover.dev/order` is pending. So is a custom resource's schema error while
//! an earlier object may change its CRD, and the change of an immutable field while a hook may delete the object.
//! The dry-run is repeated once that is Healthy, before anything else is written.
//!
//! A bundle with `preflight: false` still reads its unknown objects first, because their owners decide between install and upgrade
//! hooks. It keeps only the dry-runs that precede a deletion, so that rejected content deletes nothing.

use std::collections::BTreeMap;

use proto_model::{GroupKind, Identity, apply_order};

use super::steps::StepInputs;
use crate::object::diff::{ApplyReason, LiveState, SyncAction};
use crate::object::hook_run;
use crate::port::Reason;
use crate::reconcile::admission;
use crate::reconcile::bundle_state::{Bundle, DesiredState, Step, Timer};
use crate::reconcile::object_state::{Deferral, ObjectState, Phase};
use crate::retry_state::Operation;

enum Progress {
    /// The object does not block the first write.
    Passed,
    Blocked,
    RetryAt(u64),
    NeedsGet,
    NeedsDryRun,
}

/// Returns the next preflight steps, and whether all objects have passed.
pub(super) fn steps(
    desired: &DesiredState,
    objects: &BTreeMap<Identity, ObjectState>,
    timer: &mut Timer,
    inputs: &StepInputs,
) -> (Vec<Step>, bool) {
    // An object that is pruned first is gone before any apply could be rejected. So is a stale hook, before its own apply.
    let dry_runs_all = !inputs.skips_preflight || objects.values().any(ObjectState::is_pruned_first);
    let (mut steps, mut all_passed) = (Vec::new(), true);
    for (identity, object) in desired.in_order(objects) {
        let progress = match unconfirmed_prerequisite(desired, objects, identity) {
            None => progress(object, inputs.now, dry_runs_all || object.is_stale_hook()),
            // The prerequisite is still to be created, so a dry-run would fail.
            Some(needed)
                if matches!(needed.observed, LiveState::Absent | LiveState::Foreign)
                    || needed.requests.retry.is_some() =>
            {
                Progress::Passed
            }
            Some(_) if object.is_applied() => Progress::Passed,
            Some(_) => Progress::Blocked,
        };
        match progress {
            Progress::Passed => continue,
            Progress::Blocked => {}
            Progress::RetryAt(at) => timer.wake_at(at),
            Progress::NeedsGet => steps.push(Step::Get(identity.clone())),
            Progress::NeedsDryRun => steps.push(Step::Preflight(identity.clone())),
        }
        all_passed = false;
        if steps.len() >= inputs.budget {
            break;
        }
    }
    (steps, all_passed)
}

/// Repeats the deferred dry-runs whose turn has come. Returns whether one of them has yet to pass.
pub(super) fn resume_deferred(bundle: &mut Bundle) -> bool {
    if bundle.objects.values().any(admission::goes_first) {
        return false;
    }
    let is_due = |(identity, object): &(&Identity, &ObjectState)| match object.preflight.deferral {
        Deferral::Waiting => pending_before(bundle, identity).next().is_none(),
        Deferral::WaitingForSchema => !may_change_schema(bundle, identity),
        Deferral::None | Deferral::Repeating => false,
    };
    for identity in bundle.targets().filter(is_due).map(|(identity, _)| identity.clone()).collect::<Vec<_>>() {
        if let Some(object) = bundle.objects.get_mut(&identity) {
            object.preflight.deferral = Deferral::Repeating;
            object.preflight.has_passed = false;
        }
    }
    bundle.targets().any(|(_, object)| object.preflight.deferral == Deferral::Repeating && !object.preflight.has_passed)
}

/// The objects with a lower order whose change has not taken effect yet.
pub(in crate::reconcile) fn pending_before<'a>(
    bundle: &'a Bundle,
    identity: &'a Identity,
) -> impl Iterator<Item = &'a Identity> {
    let order_of = |object: &ObjectState| object.target.as_ref().map_or(0, |target| target.order);
    let own = bundle.objects.get(identity).map_or(0, order_of);
    bundle.targets().filter_map(move |(other, object)| {
        let is_earlier = apply_order::is_declared_before((&other.kind, order_of(object)), (&identity.kind, own));
        (is_earlier && is_pending(object)).then_some(other)
    })
}

/// Whether a pending object may change a custom resource's CRD: one with a lower order, an earlier hook, or an earlier workload of a
/// bundle that has the permission. A hook's account often gets its permissions elsewhere.
pub(in crate::reconcile) fn may_change_schema(bundle: &Bundle, identity: &Identity) -> bool {
    let stage_of = |object: &ObjectState| object.target.as_ref().map(|target| target.stage);
    let own = bundle.objects.get(identity).and_then(stage_of);
    let has_permission =
        bundle.objects.values().filter_map(|object| object.target.as_ref()).any(|target| target.grants_crds);
    let may_change = |(other, object): (&Identity, &ObjectState)| {
        let is_hook = object.target.as_ref().is_some_and(|target| target.hook_task.is_some());
        let is_program = other.kind.group == "apps" || hook_run::runs_to_completion(&other.kind);
        (is_hook || has_permission && is_program) && stage_of(object) < own && is_pending(object)
    };
    pending_before(bundle, identity).next().is_some() || bundle.targets().any(may_change)
}

/// Whether a hook of this run has a role that allows deleting the object, as a chart does to change an immutable field.
pub(in crate::reconcile) fn may_be_deleted_by_hook(bundle: &Bundle, identity: &Identity) -> bool {
    let resource = format!("{}s", identity.kind.kind.to_lowercase());
    let hooks =
        bundle.objects.values().filter(|object| !object.is_idle_hook()).filter_map(|object| object.target.as_ref());
    let mut deletable = hooks.filter(|target| !target.is_post_hook).flat_map(|target| &target.deletable_by_hook);
    deletable.any(|name| *name == resource || name == "*")
}

fn is_pending(object: &ObjectState) -> bool {
    let is_unfinished = !object.is_applied() || object.baseline.is_changed && !object.is_healthy();
    is_unfinished && !object.is_idle_hook() && !object.is_reconcile_disabled()
}

pub(super) fn is_due(object: &ObjectState, now: u64) -> bool {
    matches!(progress(object, now, true), Progress::NeedsGet | Progress::NeedsDryRun)
}

fn progress(object: &ObjectState, now: u64, needs_dry_run: bool) -> Progress {
    let action = object.next_action();
    let needs_dry_run = needs_dry_run && object.preflight.single_write.is_none();
    // A recreated object whose UID was never recorded must be read first, because other objects may depend on it.
    let is_known = object.tracked.uid.is_some() || action != SyncAction::Get;
    if object.is_applied() && is_known
        || object.needs_only_owner_marks()
        || object.is_reconcile_disabled() && !object.requests.needs_get()
    {
        return Progress::Passed;
    }
    if matches!(Phase::of(object, now), Phase::Busy | Phase::Unsaved) {
        return Progress::Blocked;
    }
    let when_due = |progress| object.requests.retry_pending_at(now).map_or(progress, Progress::RetryAt);
    match (action, &object.requests.retry) {
        // A failed dry-run stands while the object is read again.
        (SyncAction::Get, Some(retry)) if retry.operation == Operation::Preflight => when_due(Progress::NeedsGet),
        // A missing permission fails the bundle with nothing changed.
        (SyncAction::Get, Some(retry)) if retry.reason == Some(Reason::Forbidden) => when_due(Progress::NeedsGet),
        // These failures are reported for the object and do not block the others.
        (SyncAction::Get, Some(retry)) if retry.is_final || retry.reason == Some(Reason::NoSuchKind) => {
            Progress::Passed
        }
        (SyncAction::Get, _) => when_due(Progress::NeedsGet),
        (SyncAction::Apply(ApplyReason::Content), _) if object.preflight.has_passed || !needs_dry_run => {
            Progress::Passed
        }
        // The dry-run of an update starts with a GET.
        (SyncAction::Apply(ApplyReason::Content), Some(retry))
            if matches!(retry.operation, Operation::Preflight | Operation::Get) =>
        {
            when_due(Progress::NeedsDryRun)
        }
        (SyncAction::Apply(ApplyReason::Content), _) => Progress::NeedsDryRun,
        _ if object.held_copy().is_some() => Progress::Blocked,
        _ => Progress::Passed,
    }
}

/// The object's CRD or Namespace, if it is part of the bundle and not known to exist.
fn unconfirmed_prerequisite<'a>(
    desired: &DesiredState,
    objects: &'a BTreeMap<Identity, ObjectState>,
    identity: &Identity,
) -> Option<&'a ObjectState> {
    let namespace = desired.own_namespaces.get(&identity.namespace);
    let namespace = namespace.map(|name| Identity {
        kind: GroupKind::of("v1", "Namespace"),
        namespace: String::new(),
        name: name.clone(),
    });
    let prerequisites = desired.crds.get(&identity.kind).into_iter().chain(&namespace);
    prerequisites.filter_map(|prerequisite| objects.get(prerequisite)).find(|object| object.tracked.uid.is_none())
}
