//! Dry-runs every changed object before the first write of new content, so that a rejection fails the bundle with nothing changed.
//!
//! An object is skipped if its CRD or Namespace is part of the same bundle and does not exist yet. A rejection is ignored if an earlier
//! change in the bundle may resolve it. After the first write, only the real applies report errors. A change that is a
//! [single write](super::single_write) is first tried without a dry-run.
//!
//! A denial is inconclusive while an object with a lower `drover.dev/order` is pending. The dry-run is repeated once that is Healthy,
//! before anything else is written.
//!
//! A bundle with `preflight: false` still reads its unknown objects first, because their owners decide between install and upgrade
//! hooks. It keeps only the dry-runs that precede a deletion, so that rejected content deletes nothing.

use std::collections::BTreeMap;

use proto_model::annotations::Replace;
use proto_model::{Digest, GroupKind, Identity, apply_order, assign};
use serde_json::Value as Json;

use super::BundleReconciler;
use super::steps::StepInputs;
use crate::limits;
use crate::object::diff::{ApplyReason, LiveState, SyncAction};
use crate::object::{health, order, recreation};
use crate::port::{Failure, Op, Outcome, Reason};
use crate::reconcile::bundle_state::{Bundle, DesiredState, Step, Timer};
use crate::reconcile::object_state::{Deferral, ObjectState};
use crate::reconcile::request::{Action, DryRunPurpose, UpdateMode, into_failure};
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
    let is_due = |(identity, object): &(&Identity, &ObjectState)| {
        object.preflight.deferral == Deferral::Waiting && pending_before(bundle, identity).next().is_none()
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
fn pending_before<'a>(bundle: &'a Bundle, identity: &'a Identity) -> impl Iterator<Item = &'a Identity> {
    let order_of = |object: &ObjectState| object.target.as_ref().map_or(0, |target| target.order);
    let own = bundle.objects.get(identity).map_or(0, order_of);
    bundle.targets().filter_map(move |(other, object)| {
        let is_pending = !object.is_applied() || object.baseline.is_changed && !object.is_healthy();
        let is_earlier = apply_order::is_declared_before((&other.kind, order_of(object)), (&identity.kind, own));
        (is_pending && is_earlier && !object.is_idle_hook() && !object.is_reconcile_disabled()).then_some(other)
    })
}

/// Whether an earlier stage may lift a denial. Content that may yet be rejected must not prune anything first.
fn may_defer(bundle: &Bundle, identity: &Identity, failure: &Failure) -> bool {
    let may_lift = |other: &Identity| {
        failure.is_admission_denial
            || failure.reason == Reason::Forbidden && other.kind.group == "rbac.authorization.k8s.io"
    };
    pending_before(bundle, identity).any(may_lift) && !bundle.objects.values().any(ObjectState::is_pruned_first)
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
        || object.is_reconcile_disabled() && !object.requests.needs_get
    {
        return Progress::Passed;
    }
    if object.requests.is_in_flight() || !object.is_durable {
        return Progress::Blocked;
    }
    let when_due = |progress| object.requests.retry_pending_at(now).map_or(progress, Progress::RetryAt);
    match (action, &object.requests.retry) {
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

impl BundleReconciler<'_> {
    pub(super) fn preflight(&mut self, identity: &Identity) -> bool {
        let is_admitted = self.admit();
        if is_admitted {
            self.begin_update(identity, UpdateMode::Preflight);
        }
        is_admitted
    }

    pub(super) fn dry_run(&mut self, identity: &Identity, manifest: Json, purpose: DryRunPurpose) {
        let Some(desired_digest) = self.object(identity).map(|object| object.desired_digest) else { return };
        let op = Op::Apply { manifest, manager: self.field_manager(), dry_run: true };
        self.send(identity, Action::DryRun { desired_digest, purpose }, op);
    }

    /// Checks that an object could be created again before it is deleted for that: an admission policy may reject the creation too.
    /// Returns whether the request was sent.
    pub(super) fn dry_run_recreate(&mut self, identity: &Identity, purpose: DryRunPurpose) -> bool {
        let Some(manifest) = self.may_act().then(|| self.manifest(identity)).flatten() else { return false };
        self.dry_run(identity, recreation::as_new_object(self.name, identity, manifest), purpose);
        true
    }

    pub(super) fn on_dry_run(&mut self, identity: &Identity, digest: Digest, purpose: DryRunPurpose, outcome: Outcome) {
        // The desired state may have changed since the request.
        let Some(object) =
            self.object_mut(identity).filter(|object| object.desired_digest == digest && object.target.is_some())
        else {
            return;
        };
        match (purpose, outcome) {
            // Only an explicit success allows the deletion.
            (DryRunPurpose::Recreate(_), Outcome::Applied(_)) => {
                (object.requests.retry, object.preflight.recreate, object.requests.needs_get) =
                    (None, true, object.live().is_none());
            }
            (DryRunPurpose::Recreate(apply_error), other) => {
                let mut failure = into_failure(other);
                failure.message =
                    format!("{apply_error}; not recreating it, because a dry-run of the creation failed: {failure}");
                self.fail(identity, Operation::Apply, &failure);
            }
            (_, Outcome::Applied(_)) => pass(object),
            (DryRunPurpose::Preflight, Outcome::Failed(failure))
                if object.exists() && object.preflight.rejection.retry(&failure) =>
            {
                self.queue.push(self.name);
            }
            (purpose, other) => {
                self.on_preflight_failed(identity, matches!(purpose, DryRunPurpose::Preflight), into_failure(other))
            }
        }
    }

    pub(super) fn on_preflight_failed(&mut self, identity: &Identity, is_update: bool, mut failure: Failure) {
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let Some(object) = bundle.objects.get(identity) else { return };
        let may_recreate = is_update
            && object.tracked.uid.is_some()
            && object.policy().replace_policy(&identity.kind) != Replace::Never;
        let attempts = object.requests.retry.as_ref().map_or(0, |retry| retry.attempts) + 1;
        match failure.reason {
            Reason::Invalid | Reason::Forbidden if may_defer(bundle, identity, &failure) => {
                self.update_object(identity, |object| {
                    pass(object);
                    object.preflight.deferral = Deferral::Waiting;
                });
            }
            // Admission and RBAC read from caches, which may not have the earlier stage yet.
            Reason::Invalid | Reason::Forbidden
                if object.preflight.deferral == Deferral::Repeating && attempts <= limits::DRY_RUNS_MAX =>
            {
                self.block(identity, Operation::Preflight, failure.message, false);
            }
            Reason::Invalid if may_recreate => drop(self.dry_run_recreate(identity, DryRunPurpose::PreflightRecreate)),
            Reason::Invalid | Reason::Forbidden if may_be_resolved_by_bundle(bundle, identity) => {
                self.update_object(identity, pass)
            }
            // The real apply reports it, and the rest of the bundle still goes back.
            Reason::Invalid | Reason::Forbidden
                if bundle.release.state.rollback.is_some()
                    && object.exists()
                    && (assign::is_protected(&identity.kind)
                        || !bundle.objects.values().any(ObjectState::is_pruned_first)) =>
            {
                self.update_object(identity, pass)
            }
            Reason::Invalid | Reason::Forbidden => {
                failure.message =
                    format!("was rejected in the preflight dry-run: {}", with_remedy(bundle, identity, &failure));
                add_order_hint(bundle, identity, &mut failure);
                self.fail(identity, Operation::Preflight, &failure);
            }
            // All other objects in the namespace would get the same response.
            Reason::NoSuchNamespace => {
                let neighbours = bundle.objects.iter_mut().filter(|(other, _)| other.namespace == identity.namespace);
                neighbours
                    .map(|(_, object)| object)
                    .filter(|object| object.target.is_some() && !object.requests.is_in_flight())
                    .for_each(pass);
            }
            // Inconclusive. The real apply reports these and retries.
            Reason::NoSuchKind
            | Reason::Terminating
            | Reason::Quota
            | Reason::Conflict
            | Reason::Gone
            | Reason::NoRoom
            | Reason::Webhook => {
                self.update_object(identity, pass);
            }
            Reason::Server if attempts >= limits::DRY_RUNS_MAX => self.update_object(identity, pass),
            Reason::Server | Reason::Unauthorized | Reason::Throttled | Reason::Unreachable => {
                self.fail(identity, Operation::Preflight, &failure);
            }
        }
    }
}

fn pass(object: &mut ObjectState) {
    object.preflight.has_passed = true;
    object.requests.retry.take_if(|retry| retry.operation == Operation::Preflight);
}

/// Whether a rejection may be caused by another object that the bundle changes first.
fn may_be_resolved_by_bundle(bundle: &Bundle, identity: &Identity) -> bool {
    let is_pending_prerequisite = |(other, object): (&Identity, &ObjectState)| {
        !object.is_applied() && other != identity && order::may_depend_on(identity, other)
    };
    // An object that is pruned first may hold the port or host name that this one needs.
    let frees_resource =
        |(other, object): (&Identity, &ObjectState)| other.kind == identity.kind && object.is_pruned_first();
    bundle.targets().any(is_pending_prerequisite) || bundle.objects.iter().any(frees_resource)
}

/// A custom resource in the same change may be the grant that admission looks for. The hint never displaces the denial.
fn add_order_hint(bundle: &Bundle, identity: &Identity, failure: &mut Failure) {
    const HINT: &str = "; if it needs another object first, give that a lower drover.dev/order";
    let may_grant = |(other, object): (&Identity, &ObjectState)| {
        other != identity && !object.is_applied() && !health::is_built_in(&other.kind.group)
    };
    let has_room = failure.message.len() + HINT.len() <= proto_model::limits::PROBLEM_BYTES_MAX;
    if failure.is_admission_denial && has_room && bundle.targets().any(may_grant) {
        failure.message.push_str(HINT);
    }
}

/// The message of a rejection, with the annotation that may resolve it.
pub(super) fn with_remedy(bundle: &Bundle, identity: &Identity, failure: &Failure) -> String {
    let claim_size = bundle.objects.get(identity).and_then(|object| object.live()?.claim_size.as_ref());
    if let Some(size) = claim_size.filter(|_| failure.message.contains("can not be less than")) {
        return format!(
            "the claim has {size} in the cluster and cannot shrink; raise it to {size} in Git, or `ignore` \
             /spec/resources/requests/storage"
        );
    }
    let is_new = bundle.objects.get(identity).is_some_and(|object| !object.exists());
    let may_conflict = is_new && (failure.is_admission_denial || failure.message.contains("already allocated"));
    let is_replaced = |(other, object): &(&Identity, &ObjectState)| {
        may_conflict && other.kind == identity.kind && object.target.is_none() && object.exists()
    };
    match bundle.objects.iter().find(is_replaced) {
        Some((old, _)) => {
            format!("{failure}; if {} is in the way, first deploy it with drover.dev/prune: first", old.name)
        }
        None => with_recreate_hint(&identity.kind, failure),
    }
}

/// Adds the remedy to an error about an immutable field.
fn with_recreate_hint(kind: &GroupKind, failure: &Failure) -> String {
    let message = &failure.message;
    let phrases = ["immutable", "may not change", "updates to", "can not be changed"];
    if failure.reason != Reason::Invalid || !phrases.iter().any(|phrase| message.contains(phrase)) {
        message.clone()
    } else if assign::is_protected(kind) {
        format!(
            "this kind is never recreated, because its data would be lost; give the new object another name; {message}"
        )
    } else {
        format!("annotate it drover.dev/replace: recreate to delete and recreate it; {message}")
    }
}
