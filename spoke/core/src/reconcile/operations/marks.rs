//! Adds or removes the owner label and annotation with a patch that leaves the rest of the object unchanged.
//!
//! Removing them orphans the object. Adding them takes over an object that cannot be applied: a create-only object, or one that
//! must be recreated.

use proto_model::report::ProblemReason;
use serde_json::{Value as Json, json};

use super::{ObjectHandler, Task, read};
use crate::object::managed_fields;
use crate::object::owner::Ownership;
use crate::port::{Live, OWNER_ANNOTATION, OWNER_LABEL, Op, Outcome};
use crate::reconcile::ownership;
use crate::reconcile::request::{Action, into_failure};
use crate::retry_state::Operation;

pub(in crate::reconcile) async fn orphan(task: Task) -> Option<()> {
    let live = read::own_object(&task, Action::Other).await?;
    let patch = task.step_with(&live, removal).await?;
    remove(&task, patch).await
}

pub(super) async fn remove(task: &Task, patch: Op) -> Option<()> {
    let outcome = task.send(Action::Other, patch).await;
    task.step(|handler| on_owner_marks_removed(handler, outcome)).await;
    Some(())
}

pub(super) async fn add(task: &Task, patch: Op) -> Option<()> {
    let outcome = task.send(Action::TakeOwnership, patch).await;
    task.step(|handler| on_owner_marks_added(handler, outcome)).await;
    Some(())
}

/// The patch also releases our managed fields, so that they have no owner.
pub(super) fn removal(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<Op> {
    let body = live.object.as_ref().filter(|_| handler.may_act())?;
    if let Some(message) = live.reconcile_disabled.as_deref() {
        handler.block_for(Operation::Delete, ProblemReason::ReconcileDisabled, message.into());
        return None;
    }
    let object = handler.object().filter(|object| object.target.is_none())?;
    let is_replaced = object.tracked.uid.is_some() && !object.has_uid(&live.uid);
    if is_replaced || handler.owners().ownership(handler.name, live) != Ownership::Ours {
        handler.untrack();
        return None;
    }
    let patch = json!({"metadata": {
        "labels": {OWNER_LABEL: null},
        "annotations": {OWNER_ANNOTATION: null},
        "managedFields": managed_fields::after_release(body, &handler.field_manager(), live.identity.kind.is_shared()),
    }});
    Some(patch_op(live, patch))
}

fn on_owner_marks_removed(handler: &mut ObjectHandler<'_>, outcome: Outcome) {
    let Some(object) = handler.object_mut() else { return };
    object.requests.request_get();
    match outcome {
        Outcome::Patched(_) if object.target.is_none() => handler.untrack(),
        // It became desired again during the patch, and must now be adopted like any unmarked object.
        Outcome::Patched(_) => {
            object.tracked.uid = None;
            object.tracked.applied = None;
            object.stored.invalidate();
            handler.mark_unsaved();
        }
        other => handler.fail(Operation::Delete, &into_failure(other)),
    }
}

pub(super) fn addition(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<Op> {
    if !handler.may_act() {
        return None;
    }
    let owners = handler.owners();
    let is_owned_elsewhere = matches!(owners.ownership(handler.name, live), Ownership::OtherBundle(other)
        if !owners.is_transferring(&other, handler.name, handler.identity));
    if is_owned_elsewhere || !handler.bundles.tracks(handler.name, handler.identity, &live.uid) {
        handler.object_mut()?.cancel_recreation();
        return None;
    }
    let (label, annotation) = owners.marks(handler.name, handler.identity);
    let patch = json!({"metadata": {"labels": {OWNER_LABEL: label}, "annotations": {OWNER_ANNOTATION: annotation}}});
    Some(patch_op(live, patch))
}

fn on_owner_marks_added(handler: &mut ObjectHandler<'_>, outcome: Outcome) {
    let identity = handler.identity;
    let manager = handler.field_manager();
    let Some(object) = handler.object_mut() else { return };
    let Outcome::Patched(live) = outcome else {
        object.requests.request_get();
        let operation = object.pending_operation();
        return handler.fail(operation, &into_failure(outcome));
    };
    // For a create-only object the marks complete the takeover.
    let Some(target) = object.target.as_ref().filter(|_| object.needs_only_owner_marks()) else { return };
    let tracked = &mut object.tracked;
    (tracked.version, tracked.order, tracked.policy) = (target.version.clone(), target.order, target.policy);
    (tracked.previous_owner, tracked.applied, tracked.managed) =
        (None, Some(object.desired_digest), live.managed.get(&manager).copied());
    object.requests.retry = None;
    handler.observe(&live);
    handler.mark_unsaved();
    ownership::on_transferred(handler.bundles, handler.queue, handler.name, identity);
}

/// A merge patch that fails if the object has changed since `live` was read.
pub(super) fn patch_op(live: &Live, patch: Json) -> Op {
    let (version, uid, resource_version) = (live.version.clone(), live.uid.clone(), live.resource_version.clone());
    Op::Patch { identity: live.identity.clone(), version, uid, resource_version, patch }
}
