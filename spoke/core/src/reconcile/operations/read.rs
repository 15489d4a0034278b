//! Reads an object, and updates its ownership, health and existence.

use std::sync::Arc;

use proto_model::ObjectPolicy;

use super::shared_crds::check_crd_copy;
use super::{ObjectHandler, Task, adopt};
use crate::object::diff::{LiveState, SyncAction};
use crate::object::owner::Ownership;
use crate::port::event::EventSubject;
use crate::port::{Failure, Live, Op, Outcome, Reason};
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::request::{Action, into_failure};
use crate::reconcile::{ownership, permit, report};
use crate::retry_state::{Operation, RetryState};
use crate::status::recorder::EventReason;

pub(in crate::reconcile) async fn run(task: Task) -> Option<()> {
    own_object(&task, Action::Get).await.map(drop)
}

/// Returns the live object if it belongs to this bundle.
pub(super) async fn own_object(task: &Task, action: Action) -> Option<Arc<Live>> {
    let get = task.step(begin).await?;
    let outcome = task.send(action, get).await;
    let live = task.step(|handler| found(handler, outcome)).await?;
    establish_owner(task, live).await
}

/// Returns the live object if it belongs to this bundle, and otherwise tries to adopt it.
pub(super) async fn establish_owner(task: &Task, live: Arc<Live>) -> Option<Arc<Live>> {
    match task.step_with(&live, record_owner).await? {
        Ownership::Ours => Some(live),
        other => {
            adopt::run(task, live, other).await;
            None
        }
    }
}

fn begin(handler: &mut ObjectHandler<'_>) -> Option<Op> {
    let object = handler.object_mut()?;
    object.requests.begin_step();
    let version = object.target.as_ref().map_or(&object.tracked.version, |target| &target.version).clone();
    Some(Op::Get { identity: handler.identity.clone(), version })
}

/// The object in the response to a GET. Records its absence or the failure otherwise.
pub(super) fn found(handler: &mut ObjectHandler<'_>, outcome: Outcome) -> Option<Arc<Live>> {
    match outcome {
        Outcome::Got(Some(live)) => return Some(Arc::new(live)),
        Outcome::Got(None) => {
            handler.discovery.on_kind_served(&handler.identity.kind);
            on_absent(handler);
        }
        other => on_get_failed(handler, &into_failure(other)),
    }
    None
}

fn record_owner(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<Ownership> {
    handler.discovery.on_kind_served(&handler.identity.kind);
    ownership::on_found(handler.bundles, handler.queue, handler.name, handler.identity);
    let ownership = handler.owners().ownership(handler.name, live);
    let is_ours = ownership == Ownership::Ours || still_owns(handler, live, &ownership);
    let object = handler.object_mut()?;
    object.is_preexisting = false;
    if object.observed == LiveState::Absent {
        object.observed = LiveState::Unknown;
    }
    if is_ours {
        on_own_object(handler, live);
        check_crd_copy(handler, live);
        return Some(Ownership::Ours);
    }
    object.requests.on_read_unowned();
    if object.target.is_none() {
        // It was transferred or lost our marks. Nothing is deleted, so no permit is needed.
        handler.untrack();
        return None;
    }
    let is_taken = matches!(ownership, Ownership::OtherBundle(_)) && object.tracked.previous_owner.is_none();
    if object.tracked.uid.is_some() && (is_taken || !object.has_uid(&live.uid)) {
        // Someone replaced our object, or another bundle took it, so nothing recorded about ours applies.
        object.forget_instance();
        object.tracked.previous_owner = None;
        object.observed = LiveState::Unknown;
        object.stored.invalidate();
        handler.mark_unsaved();
    }
    Some(ownership)
}

/// Whether a desired object without our marks is still this bundle's: the marks drifted, or a takeover has not been applied yet.
fn still_owns(handler: &ObjectHandler<'_>, live: &Live, ownership: &Ownership) -> bool {
    let identity = handler.identity;
    let (owners, Some(object)) = (handler.owners(), handler.object()) else { return false };
    // The object was transferred away, and this bundle wanted it back before noticing.
    let is_taken = matches!(ownership, Ownership::OtherBundle(other)
            if handler.bundles.tracks(other, identity, &live.uid) && !owners.is_transferring(other, handler.name, identity));
    let is_transfer_cancelled =
        object.previous_bundle().is_some_and(|other| !owners.releases(other, handler.name, identity));
    object.target.is_some() && object.has_uid(&live.uid) && !is_taken && !is_transfer_cancelled
}

fn on_own_object(handler: &mut ObjectHandler<'_>, live: &Live) {
    let (name, now) = (handler.name, handler.now);
    let Some(object) = handler.observe(live) else { return };
    object.requests.on_found();
    // A GET does not resolve the failure of an apply or a deletion.
    let previous = object.requests.retry.take();
    let terminating = live
        .deleting
        .then(|| RetryState::blocked(previous.as_ref(), Operation::Delete, terminating(live), false, name, now));
    object.requests.retry = terminating.or(previous.filter(|retry| retry.operation == object.pending_operation()));
    let is_new_uid = object.record_uid(&live.uid);
    // A recovered object has no recorded policy, so its own annotations apply.
    if let Some(body) = live.object.as_ref().filter(|_| object.target.is_none() && object.tracked.applied.is_none()) {
        object.tracked.policy = ObjectPolicy::read_live(body);
    }
    let (is_contested, has_completed) = (object.is_contested(), object.record_completion());
    if is_new_uid || has_completed {
        handler.mark_unsaved();
        handler.watches.invalidate();
    }
    if is_contested {
        record_conflict(handler, live);
    }
}

fn record_conflict(handler: &mut ObjectHandler<'_>, live: &Live) {
    let identity = handler.identity;
    let (name, manager) = (handler.name, handler.field_manager());
    let manifest = handler.manifest_for_update(live).unwrap_or_default();
    let Some(object) = handler.bundles.object_mut(name, identity) else { return };
    object.drift.record_conflict(&object.observed, live, &manager, &manifest, handler.now);
    if let Some(message) = object.conflict_message() {
        report::record_object_event(&mut handler.env, name, identity, object, EventReason::CONTESTED, message);
        let summary = format!("{name}: {identity} {message}");
        handler.env.record_event(EventSubject::Status, name, EventReason::CONTESTED, &summary);
    }
}

fn on_absent(handler: &mut ObjectHandler<'_>) {
    let identity = handler.identity;
    permit::attribute_earlier_deletion(handler.bundles, handler.ledger, identity);
    // Another bundle that has yet to prune the object may be waiting and not reading it. Its entry would block this bundle.
    let is_obsolete =
        |object: &ObjectState| object.target.is_none() && !object.requests.is_in_flight() && object.stored.is_current();
    let others = handler.bundles.iter().filter(|(other, bundle)| {
        *other != handler.name
            && !handler.ledger.lost.contains_key(*other)
            && bundle.objects.get(identity).is_some_and(is_obsolete)
    });
    for other in others.map(|(other, _)| other.clone()).collect::<Vec<_>>() {
        handler.untrack_in(&other);
    }
    let Some(object) = handler.bundles.object_mut(handler.name, identity) else { return };
    object.assume_completion_if_expired(handler.watches.run(&identity.kind));
    object.observe_absence();
    object.requests.on_absent(handler.now);
    // Cleared now rather than after the creation, whose response may be lost.
    object.preflight.recreate = false;
    if object.target.is_some() {
        if object.next_action() != SyncAction::InSync && object.forget_deleted_uid() {
            handler.mark_unsaved();
        }
    } else if !handler.ledger.lost.contains_key(handler.name) {
        // A bundle with lost content keeps the entry, so that a finished Job does not run again when the content is resent.
        handler.untrack();
    }
}

fn on_get_failed(handler: &mut ObjectHandler<'_>, failure: &Failure) {
    let identity = handler.identity;
    let is_kind_missing = failure.reason == Reason::NoSuchKind;
    // Count only consecutive "no such kind" responses.
    handler.update_object(|object| {
        drop(object.requests.retry.take_if(|retry| is_kind_missing && retry.reason != Some(Reason::NoSuchKind)))
    });
    handler.fail(Operation::Get, failure);
    let Some(object) = handler.object().filter(|object| is_kind_missing && object.target.is_none()) else {
        return;
    };
    if object
        .requests
        .retry
        .as_ref()
        .is_some_and(|retry| retry.attempts >= handler.discovery.misses_until_gone(&identity.kind))
    {
        handler.untrack();
    } else {
        handler.discovery.check_provider(
            &mut handler.env,
            handler.bundles,
            handler.requests,
            handler.name,
            &identity.kind,
        );
    }
}

fn terminating(live: &Live) -> String {
    match live.finalizers.as_slice() {
        [] => "is being deleted".to_owned(),
        finalizers => format!("is being deleted and is waiting for finalizer {}", finalizers.join(", ")),
    }
}
