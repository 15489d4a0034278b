//! Updates an object's ownership, health and existence from GET responses.

use proto_model::{Identity, ObjectPolicy};

use super::BundleReconciler;
use crate::object::diff::{LiveState, SyncAction};
use crate::object::owner::Ownership;
use crate::port::event::EventSubject;
use crate::port::{Failure, Live, Op, Outcome, Reason};
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::request::{Action, into_failure};
use crate::reconcile::{dependencies, ownership, permit, report};
use crate::retry_state::{Operation, RetryState};
use crate::status::recorder::EventReason;

impl BundleReconciler<'_> {
    pub(super) fn get(&mut self, identity: &Identity, action: Action) -> bool {
        let Some(object) = self.object(identity) else { return true };
        let version = object.target.as_ref().map_or(&object.tracked.version, |target| &target.version).clone();
        self.start(identity, action, Op::Get { identity: identity.clone(), version })
    }

    /// Returns the live object if it belongs to this bundle.
    pub(super) fn on_get(&mut self, identity: &Identity, outcome: Outcome) -> Option<Live> {
        let Outcome::Got(live) = outcome else {
            self.on_get_failed(identity, &into_failure(outcome));
            return None;
        };
        self.discovery.on_kind_served(&identity.kind);
        let Some(live) = live else {
            self.on_absent(identity);
            return None;
        };
        ownership::on_found(self.bundles, self.queue, self.name, identity);
        let ownership = self.owners().ownership(self.name, &live);
        let is_ours = ownership == Ownership::Ours || self.still_owns(identity, &live, &ownership);
        let object = self.object_mut(identity)?;
        object.is_preexisting = false;
        if object.observed == LiveState::Absent {
            object.observed = LiveState::Unknown;
        }
        if is_ours {
            self.on_own_object(identity, &live);
            self.check_crd_copy(identity, &live);
            return Some(live);
        }
        object.requests.needs_get = false;
        if object.target.is_none() {
            // It was transferred or lost our marks. Nothing is deleted, so no permit is needed.
            self.untrack(identity);
            return None;
        }
        let is_taken = matches!(ownership, Ownership::OtherBundle(_)) && object.tracked.previous_owner.is_none();
        if object.tracked.uid.is_some() && (is_taken || !object.has_uid(&live.uid)) {
            // Someone replaced our object, or another bundle took it, so nothing recorded about ours applies.
            object.forget_instance();
            (object.tracked.previous_owner, object.observed, object.is_durable) = (None, LiveState::Unknown, false);
            self.mark_unsaved();
        }
        self.on_unowned_object(identity, &live, &ownership);
        None
    }

    /// Whether a desired object without our marks is still this bundle's: the marks drifted, or a takeover has not been applied yet.
    fn still_owns(&self, identity: &Identity, live: &Live, ownership: &Ownership) -> bool {
        let (owners, Some(object)) = (self.owners(), self.object(identity)) else { return false };
        // The object was transferred away, and this bundle wanted it back before noticing.
        let is_taken = matches!(ownership, Ownership::OtherBundle(other)
            if self.bundles.tracks(other, identity, &live.uid) && !owners.is_transferring(other, self.name, identity));
        let is_transfer_cancelled =
            object.previous_bundle().is_some_and(|other| !owners.releases(other, self.name, identity));
        object.target.is_some() && object.has_uid(&live.uid) && !is_taken && !is_transfer_cancelled
    }

    fn on_own_object(&mut self, identity: &Identity, live: &Live) {
        let (name, now) = (self.name, self.now);
        let Some(object) = self.observe(identity, live) else { return };
        object.requests.on_found();
        // A GET does not resolve the failure of an apply or a deletion.
        let previous = object.requests.retry.take();
        let terminating = live
            .deleting
            .then(|| RetryState::blocked(previous.as_ref(), Operation::Delete, terminating(live), false, name, now));
        object.requests.retry = terminating.or(previous.filter(|retry| retry.operation == object.pending_operation()));
        let is_new_uid = object.record_uid(&live.uid);
        // A recovered object has no recorded policy, so its own annotations apply.
        if let Some(body) = live.object.as_ref().filter(|_| object.target.is_none() && object.tracked.applied.is_none())
        {
            object.tracked.policy = ObjectPolicy::read_live(body);
        }
        let (is_contested, has_completed) = (object.is_contested(), object.record_completion());
        if is_new_uid || has_completed {
            self.mark_unsaved();
            self.watches.invalidate();
        }
        if is_contested {
            self.record_conflict(identity, live);
        }
    }

    fn record_conflict(&mut self, identity: &Identity, live: &Live) {
        let (name, manager) = (self.name, self.field_manager());
        let manifest = self.manifest_for_update(identity, live).unwrap_or_default();
        let Some(object) = self.bundles.object_mut(name, identity) else { return };
        object.drift.record_conflict(&object.observed, live, &manager, &manifest, self.now);
        if let Some(message) = object.conflict_message() {
            report::record_object_event(&mut self.env, name, identity, object, EventReason::CONTESTED, message);
            let summary = format!("{name}: {identity} {message}");
            self.env.record_event(EventSubject::Status, name, EventReason::CONTESTED, &summary);
        }
    }

    fn on_absent(&mut self, identity: &Identity) {
        permit::attribute_earlier_deletion(self.bundles, self.ledger, identity);
        // Another bundle that has yet to prune the object may be waiting and not reading it. Its entry would block this bundle.
        let is_obsolete =
            |object: &ObjectState| object.target.is_none() && !object.requests.is_in_flight() && object.is_durable;
        let others = self.bundles.iter().filter(|(other, bundle)| {
            *other != self.name
                && !self.ledger.lost.contains_key(*other)
                && bundle.objects.get(identity).is_some_and(is_obsolete)
        });
        for other in others.map(|(other, _)| other.clone()).collect::<Vec<_>>() {
            self.untrack_in(&other, identity);
        }
        let Some(object) = self.bundles.object_mut(self.name, identity) else { return };
        object.assume_completion_if_expired(self.watches.run(&identity.kind));
        object.observe_absence();
        object.requests.on_absent(self.now);
        // Cleared now rather than after the creation, whose response may be lost.
        object.preflight.recreate = false;
        if object.target.is_some() {
            if object.next_action() != SyncAction::InSync && object.forget_deleted_uid() {
                self.mark_unsaved();
            }
        } else if !self.ledger.lost.contains_key(self.name) {
            // A bundle with lost content keeps the entry, so that a finished Job does not run again when the content is resent.
            self.untrack(identity);
        }
    }

    fn on_get_failed(&mut self, identity: &Identity, failure: &Failure) {
        let is_kind_missing = failure.reason == Reason::NoSuchKind;
        // Count only consecutive "no such kind" responses.
        self.update_object(identity, |object| {
            drop(object.requests.retry.take_if(|retry| is_kind_missing && retry.reason != Some(Reason::NoSuchKind)))
        });
        self.fail(identity, Operation::Get, failure);
        let Some(object) = self.object(identity).filter(|object| is_kind_missing && object.target.is_none()) else {
            return;
        };
        if object
            .requests
            .retry
            .as_ref()
            .is_some_and(|retry| retry.attempts >= self.discovery.misses_until_gone(&identity.kind))
        {
            self.untrack(identity);
        } else {
            self.discovery.check_provider(&mut self.env, self.bundles, self.requests, self.name, &identity.kind);
        }
    }

    /// Removes an object from the inventory.
    pub(super) fn untrack(&mut self, identity: &Identity) {
        self.untrack_in(self.name, identity);
    }

    fn untrack_in(&mut self, name: &str, identity: &Identity) {
        let Some(bundle) = self.bundles.get_mut(name) else { return };
        let Some(object) = bundle.objects.remove(identity) else { return };
        bundle.mark_unsaved(self.now);
        if object.was_deleted && object.target.is_none() {
            permit::count_deletion(bundle, self.ledger.entries.get(name));
        }
        self.queue.push(name);
        if !dependencies::blocks_dependencies(bundle) {
            self.queue.push_all(&bundle.depended_on);
        }
        self.watches.invalidate();
        ownership::on_untracked(self.bundles, self.queue, identity, self.now);
    }
}

fn terminating(live: &Live) -> String {
    match live.finalizers.as_slice() {
        [] => "is being deleted".to_owned(),
        finalizers => format!("is being deleted and is waiting for finalizer {}", finalizers.join(", ")),
    }
}
