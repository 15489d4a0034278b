//! Dry-runs one object, and decides whether a rejection fails the bundle. `bundle::preflight` chooses the objects.

use proto_model::annotations::Replace;
use proto_model::problem_parts::PREFLIGHT;
use proto_model::{Digest, Identity, assign};
use serde_json::Value as Json;

use super::remedies::{add_order_hint, is_about_immutable_field, is_about_schema, not_recreated, with_remedy};
use super::update::{self, UpdateMode};
use super::{ObjectHandler, Task, upgrade};
use crate::limits;
use crate::object::{kept_values, order, recreation};
use crate::port::{Failure, Live, Op, Outcome, Reason};
use crate::reconcile::bundle::preflight::{may_be_deleted_by_hook, may_change_schema, pending_before};
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::object_state::{Deferral, ObjectState};
use crate::reconcile::request::{Action, into_failure};
use crate::reconcile::{admission, dependencies};
use crate::retry_state::Operation;

pub(in crate::reconcile) async fn run(task: Task) -> Option<()> {
    let dry_run = match task.step(update::required_read).await {
        Some(get) => {
            let live = update::prepare(&task, UpdateMode::Preflight, get).await?;
            task.step_with(&live, dry_run_for_live_object).await?
        }
        None => Ok(task.step(plain_dry_run).await?),
    };
    let failure = match dry_run {
        Ok(dry_run) => {
            let result = dry_run.send(&task).await?;
            task.step(|handler| on_dry_run(handler, result)).await?
        }
        Err(failure) => failure,
    };

    let update_error = failure.message.clone();
    let recreation = task.step(|handler| on_preflight_failed(handler, true, failure)).await?;
    match recreation.check_recreation(&task, &update_error).await? {
        Ok(()) => task.step(|handler| handler.object_mut().map(pass)).await,
        Err(failure) => task.step(|handler| on_preflight_failed(handler, false, failure)).await.map(drop),
    }
}

pub(super) struct DryRun {
    op: Op,
    desired_digest: Digest,
}

impl DryRun {
    fn of(handler: &ObjectHandler<'_>, manifest: Json) -> Option<Self> {
        Some(Self { desired_digest: handler.object()?.desired_digest, op: handler.dry_run_op(manifest) })
    }

    /// Checks that an object could be created again before it is deleted for that: an admission policy may reject the creation too.
    pub(super) fn of_recreation(handler: &mut ObjectHandler<'_>) -> Option<Self> {
        let manifest = handler.may_act().then(|| handler.manifest())??;
        Self::of(handler, recreation::as_new_object(handler.name, handler.identity, manifest))
    }

    /// Sends the dry-run of a renamed copy. That can be refused for its name, or because the original still has its host
    /// name, so the creation under the real name has the last word.
    pub(super) async fn check_recreation(self, task: &Task, update_error: &str) -> Option<Result<(), Failure>> {
        let mut result = self.send(task).await?;
        if result.as_ref().is_err_and(|failure| failure.reason.is_final()) {
            result = task.step(Self::of_creation).await?.send(task).await?;
        }
        let Err(failure) = result else { return Some(Ok(())) };
        let refusal = failure.clone();
        let has_room = task
            .step(move |handler| {
                let manifest = handler.manifest()?;
                Some(recreation::lacks_only_its_own_slot(handler.identity, &manifest, &refusal))
            })
            .await?;
        Some(if has_room { Ok(()) } else { Err(not_recreated(update_error, failure)) })
    }

    fn of_creation(handler: &mut ObjectHandler<'_>) -> Option<Self> {
        let manifest = recreation::without_claims(handler.identity, handler.manifest()?);
        let op = Op::DryRunCreate { manifest, manager: handler.field_manager() };
        Some(Self { op, desired_digest: handler.object()?.desired_digest })
    }

    /// `None` if the desired state has changed during the request.
    async fn send(self, task: &Task) -> Option<Result<(), Failure>> {
        let result = match task.send(Action::DryRun, self.op).await {
            Outcome::Applied(_) | Outcome::Creatable => Ok(()),
            other => Err(into_failure(other)),
        };
        let is_current =
            move |object: &ObjectState| object.desired_digest == self.desired_digest && object.target.is_some();
        task.step(move |handler| handler.object().is_some_and(is_current)).await.then_some(result)
    }
}

fn plain_dry_run(handler: &mut ObjectHandler<'_>) -> Option<DryRun> {
    let stepped = upgrade::without_live_object(handler, Operation::Preflight)?;
    DryRun::of(handler, stepped.manifest)
}

/// An error is a rejection that the API server would not send.
fn dry_run_for_live_object(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<Result<DryRun, Failure>> {
    let manifest = handler.manifest_for_update(live)?;
    let kept = handler.kept_field(&manifest, live);
    let stepped = upgrade::next_step(handler, Operation::Preflight, manifest, live.object.as_deref())?;
    match kept.filter(|_| stepped.message.is_none()) {
        Some(field) => Some(Err(kept_values::failure(field))),
        None => DryRun::of(handler, stepped.manifest).map(Ok),
    }
}

/// Returns a failure that another attempt would not resolve.
fn on_dry_run(handler: &mut ObjectHandler<'_>, result: Result<(), Failure>) -> Option<Failure> {
    let object = handler.object_mut()?;
    match result {
        Ok(()) => pass(object),
        Err(failure) if object.exists() && object.preflight.rejection.retry(&failure) => {
            handler.queue.push(handler.name)
        }
        Err(failure) => return Some(failure),
    }
    None
}

/// Returns the dry-run of a recreation, if that may replace the rejected update.
fn on_preflight_failed(handler: &mut ObjectHandler<'_>, is_update: bool, mut failure: Failure) -> Option<DryRun> {
    let identity = handler.identity;
    if failure.reason.is_final() && defer(handler, &failure)? {
        return None;
    }
    let bundle = handler.bundles.get_mut(handler.name)?;
    let object = bundle.objects.get(identity)?;
    let may_recreate =
        is_update && object.tracked.uid.is_some() && object.policy().replace_policy(&identity.kind) != Replace::Never;
    let attempts = object.requests.retry.as_ref().map_or(0, |retry| retry.attempts) + 1;
    let repeats = if is_about_schema(identity, &failure) { limits::SCHEMA_DRY_RUNS_MAX } else { limits::DRY_RUNS_MAX };
    match failure.reason {
        // Admission and RBAC read from caches, and a controller needs time to change a CRD.
        Reason::Invalid | Reason::Forbidden
            if object.preflight.deferral == Deferral::Repeating && attempts <= repeats =>
        {
            handler.block(Operation::Preflight, failure.message, false);
        }
        Reason::Invalid if may_recreate => return DryRun::of_recreation(handler),
        Reason::Invalid | Reason::Forbidden if may_be_resolved_by_bundle(bundle, identity) => {
            handler.update_object(pass)
        }
        // The real apply reports it, and the rest of the bundle still goes back.
        Reason::Invalid | Reason::Forbidden
            if bundle.release.state.rollback.is_some()
                && object.exists()
                && (assign::is_protected(&identity.kind)
                    || !bundle.objects.values().any(ObjectState::is_pruned_first)) =>
        {
            handler.update_object(pass)
        }
        Reason::Invalid | Reason::Forbidden => {
            failure.message = format!("{PREFLIGHT}: {}", with_remedy(bundle, identity, &failure));
            add_order_hint(bundle, identity, &mut failure);
            handler.fail(Operation::Preflight, &failure);
            record_rejection(handler);
        }
        Reason::Server | Reason::Webhook | Reason::Conflict if is_rejected(object) => {
            handler.fail(Operation::Preflight, &failure);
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
            handler.update_object(pass);
        }
        Reason::Server if attempts >= limits::DRY_RUNS_MAX => handler.update_object(pass),
        Reason::Server | Reason::Unauthorized | Reason::Throttled | Reason::Unreachable => {
            handler.fail(Operation::Preflight, &failure);
        }
    }
    None
}

fn is_rejected(object: &ObjectState) -> bool {
    object.baseline.rejected.as_deref() == Some(&object.desired_digest)
}

fn record_rejection(handler: &mut ObjectHandler<'_>) {
    if let Some(object) = handler.object_mut().filter(|object| !is_rejected(object)) {
        object.baseline.rejected = Some(Box::new(object.desired_digest));
        handler.mark_unsaved();
    }
}

/// Puts the dry-run off if something that comes first may make the object valid. Returns whether it has.
fn defer(handler: &mut ObjectHandler<'_>, failure: &Failure) -> Option<bool> {
    let identity = handler.identity;
    let is_about_schema = is_about_schema(identity, failure);
    let dependency =
        dependencies::updating(handler.bundles, handler.env.store, handler.name).filter(|_| is_about_schema);
    let dependency = dependency.map(str::to_owned);
    let bundle = handler.bundles.get_mut(handler.name)?;
    let awaits_admission_change = failure.is_admission_denial && admission::put_cause_first(bundle, failure);
    // Content that may yet be rejected must not prune anything first.
    let may_write = !bundle.objects.values().any(ObjectState::is_pruned_first);
    let may_become_valid =
        is_about_schema || is_about_immutable_field(failure) && may_be_deleted_by_hook(bundle, identity);
    let deferral = if awaits_admission_change || may_write && may_be_lifted(bundle, identity, failure) {
        Deferral::Waiting
    } else if may_write && may_become_valid && may_change_schema(bundle, identity) {
        Deferral::WaitingForSchema
    } else if let Some(dependency) = dependency {
        let message = format!("waits for bundle {dependency}, whose update may change its CRD: {failure}");
        handler.block(Operation::Preflight, message, false);
        return Some(true);
    } else {
        return Some(false);
    };
    handler.update_object(|object| {
        pass(object);
        object.preflight.deferral = deferral;
    });
    Some(true)
}

fn pass(object: &mut ObjectState) {
    object.preflight.has_passed = true;
    object.baseline.rejected = None;
    object.requests.retry.take_if(|retry| retry.operation == Operation::Preflight);
}

/// Whether an earlier stage may lift a denial.
fn may_be_lifted(bundle: &Bundle, identity: &Identity, failure: &Failure) -> bool {
    let may_lift = |other: &Identity| {
        failure.is_admission_denial
            || failure.reason == Reason::Forbidden && other.kind.group == "rbac.authorization.k8s.io"
    };
    pending_before(bundle, identity).any(may_lift)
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
