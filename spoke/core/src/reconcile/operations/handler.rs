//! The state that a step of an operation may use.

use proto_model::report::ProblemReason;
use proto_model::{Identity, name as names};
use serde_json::Value as Json;

use super::Running;
use crate::backend::Env;
use crate::ledger::Ledger;
use crate::port::{Failure, Live, Op};
use crate::reconcile::bundle_state::{Bundle, Bundles};
use crate::reconcile::discovery::Discovery;
use crate::reconcile::object_state::ObjectState;
use crate::reconcile::ownership::{self, Owners};
use crate::reconcile::queue::WorkQueue;
use crate::reconcile::request::{Action, Request};
use crate::reconcile::scheduler::RequestScheduler;
use crate::reconcile::watches::Watches;
use crate::reconcile::{dependencies, manifest, permit, report};
use crate::retry_state::{Operation, RetryState};
use crate::status::recorder::EventReason;

/// Acts on one object of one bundle. It has the other bundles because they may claim the same object.
pub(in crate::reconcile) struct ObjectHandler<'a> {
    pub(in crate::reconcile) name: &'a str,
    pub(in crate::reconcile) identity: &'a Identity,
    pub(in crate::reconcile) now: u64,
    pub(in crate::reconcile) ledger: &'a Ledger,
    pub(in crate::reconcile) env: Env<'a>,
    pub(in crate::reconcile) bundles: &'a mut Bundles,
    pub(in crate::reconcile) queue: &'a mut WorkQueue,
    pub(in crate::reconcile) requests: &'a mut RequestScheduler,
    pub(in crate::reconcile) discovery: &'a mut Discovery,
    pub(in crate::reconcile) watches: &'a mut Watches,
}

impl ObjectHandler<'_> {
    pub(super) fn bundle_mut(&mut self) -> Option<&mut Bundle> {
        self.bundles.get_mut(self.name)
    }

    /// `None` if the object has left the inventory during a request.
    pub(super) fn object(&self) -> Option<&ObjectState> {
        self.bundles.object(self.name, self.identity)
    }

    pub(super) fn object_mut(&mut self) -> Option<&mut ObjectState> {
        self.bundles.object_mut(self.name, self.identity)
    }

    pub(super) fn update_object(&mut self, update: impl FnOnce(&mut ObjectState)) {
        if let Some(object) = self.object_mut() {
            update(object);
        }
    }

    /// Records a live object from a response.
    pub(super) fn observe(&mut self, live: &Live) -> Option<&mut ObjectState> {
        let identity = self.identity;
        let bundle = self.bundles.get_mut(self.name)?;
        let object = bundle.objects.get_mut(identity)?;
        object.observe(live, self.name, &bundle.checks);
        Some(object)
    }

    /// Returns whether the object is still desired after a response. If it became obsolete, its ownership must be read again.
    pub(super) fn confirm_desired(&mut self) -> bool {
        self.object_mut().is_some_and(|object| {
            object.requests.request_get_if(object.target.is_none());
            object.target.is_some()
        })
    }

    pub(super) fn owners(&self) -> Owners<'_> {
        Owners::new(self.bundles, self.env.store)
    }

    pub(super) fn field_manager(&self) -> String {
        names::field_manager(self.name)
    }

    pub(super) fn may_act(&self) -> bool {
        self.env.lifecycle.may_act()
    }

    /// Whether the bundle is assigned or is running its delete hooks.
    pub(super) fn has_desired_state(&self) -> bool {
        let is_running_hooks = || self.bundles.get(self.name).is_some_and(Bundle::is_running_delete_hooks);
        self.ledger.is_assigned(self.name) || self.ledger.entries.contains_key(self.name) && is_running_hooks()
    }

    pub(super) fn mark_unsaved(&mut self) {
        if let Some(bundle) = self.bundles.get_mut(self.name) {
            bundle.mark_unsaved(self.now);
        }
    }

    pub(super) fn manifest(&mut self) -> Option<Json> {
        let identity = self.identity;
        manifest::desired(self.bundles, &self.env, self.discovery.scopes(), self.name, identity)
    }

    pub(super) fn manifest_for_update(&mut self, live: &Live) -> Option<Json> {
        let identity = self.identity;
        manifest::for_update(self.bundles, &self.env, self.discovery.scopes(), self.name, identity, live)
    }

    pub(super) fn kept_field(&self, manifest: &Json, live: &Live) -> Option<&'static str> {
        manifest::kept_field(self.env.store.settings(self.name), manifest, live)
    }

    pub(super) fn dry_run_op(&self, manifest: Json) -> Op {
        Op::Apply { manifest, manager: self.field_manager(), dry_run: true }
    }

    /// The operation was admitted as it began, and each further request reuses that capacity.
    pub(super) fn send(&mut self, action: Action, op: Op, operation: Running) {
        self.update_object(|object| object.requests.on_sent());
        let request =
            Request::Object { bundle: self.name.to_owned(), identity: self.identity.clone(), action, operation };
        match action {
            Action::Definition => self.requests.send_as(&mut self.env, None, request, op),
            _ => self.requests.send(&mut self.env, self.bundles, request, op),
        }
    }

    /// Records a failed request and schedules the retry.
    pub(super) fn fail(&mut self, operation: Operation, failure: &Failure) {
        let identity = self.identity;
        self.env.trace(self.name, Some(identity), "failed", &failure.message);
        let (seed, now) = (format!("{}{identity}", self.name), self.now);
        self.update_object(|object| {
            object.requests.retry =
                Some(RetryState::failed(object.requests.retry.as_ref(), operation, failure, &seed, now));
        });
    }

    /// Records why an operation cannot proceed and schedules the retry.
    pub(super) fn block(&mut self, operation: Operation, message: String, is_final: bool) {
        let identity = self.identity;
        self.env.trace(self.name, Some(identity), "blocked", &message);
        let (seed, now) = (format!("{}{identity}", self.name), self.now);
        self.update_object(|object| {
            object.requests.retry =
                Some(RetryState::blocked(object.requests.retry.as_ref(), operation, message, is_final, &seed, now));
        });
    }

    /// Like [`Self::block`], for a cause that has a code.
    pub(super) fn block_for(&mut self, operation: Operation, reason: ProblemReason, message: String) {
        self.block(operation, message, reason != ProblemReason::ReconcileDisabled);
        self.update_object(|object| object.requests.retry.iter_mut().for_each(|retry| retry.problem = Some(reason)));
    }

    pub(super) fn record_event(&mut self, reason: EventReason, message: &str) {
        if let Some(object) = self.bundles.object(self.name, self.identity) {
            report::record_object_event(&mut self.env, self.name, self.identity, object, reason, message);
        }
    }

    /// Removes the object from the inventory.
    pub(in crate::reconcile) fn untrack(&mut self) {
        self.untrack_in(self.name);
    }

    pub(super) fn untrack_in(&mut self, name: &str) {
        let identity = self.identity;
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
