//! Applies objects with server-side apply and records the results. Also creates the bundle's namespace.

use proto_model::Identity;
use proto_model::annotations::Replace;
use serde_json::Value as Json;

use super::preflight::with_remedy;
use super::{BundleReconciler, revert};
use crate::object::diff::{ApplyReason, LiveState, SyncAction};
use crate::port::{Failure, Live, Op, Outcome, Reason};
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::request::{Action, AppliedState, DryRunPurpose, Request, UpdateMode, into_failure};
use crate::reconcile::{ownership, report};
use crate::retry_state::{Operation, RetryState};
use crate::status::recorder::EventReason;

impl BundleReconciler<'_> {
    pub(super) fn create_namespace(&mut self, namespace: &str) -> bool {
        if !self.admit() {
            return false;
        }
        let request = Request::CreateNamespace { bundle: self.name.to_owned() };
        self.requests.send(&mut self.env, self.bundles, request, Op::EnsureNamespace(namespace.to_owned()));
        if let Some(desired) = self.bundle_mut().and_then(Bundle::desired_mut) {
            desired.is_creating_namespace = true;
        }
        true
    }

    pub(in crate::reconcile) fn on_namespace_created(&mut self, outcome: Outcome) {
        let Some(desired) = self.bundles.get_mut(self.name).and_then(Bundle::desired_mut) else { return };
        desired.is_creating_namespace = false;
        let previous = desired.namespace_retry.take();
        if outcome == Outcome::NamespaceReady {
            desired.namespace_exists = true;
            self.discovery.retry_now(self.bundles, self.queue, Reason::NoSuchNamespace, self.now);
        } else {
            let failure = into_failure(outcome);
            let retry =
                RetryState::failed(previous.as_ref(), Operation::CreateNamespace, &failure, self.name, self.now);
            desired.namespace_retry = Some(retry);
        }
    }

    pub(super) fn apply(&mut self, identity: &Identity, reason: ApplyReason) -> bool {
        if !self.admit() {
            return false;
        }
        if let Some(other) = self.owners().earlier_creator(self.name, identity, self.requests).map(str::to_owned) {
            self.yield_to_bundle(identity, other);
            // The next pass sets the retry timer.
            self.queue.push(self.name);
        } else if self.await_rival_creation(identity) {
            self.queue.push(self.name);
        } else if self.prepare_apply(identity, reason) && !self.defer_transfer(identity) {
            self.begin_update(identity, UpdateMode::Apply(reason));
        }
        true
    }

    /// Returns `false` if the inventory must be written or the object must be read before the apply.
    fn prepare_apply(&mut self, identity: &Identity, reason: ApplyReason) -> bool {
        self.record_creations(identity);
        let Some(bundle) = self.bundles.get_mut(self.name) else { return false };
        let Some(object) = bundle.objects.get_mut(identity).filter(|object| object.target.is_some()) else {
            return false;
        };
        if reason == ApplyReason::Content && object.has_outdated_content() {
            clear_applied_digests(bundle, identity);
            bundle.has_started_writing = true;
            bundle.mark_unsaved(self.now);
            return false;
        }
        if object.forget_deleted_uid() {
            bundle.mark_unsaved(self.now);
            return false;
        }
        // Without a watch, only a GET shows whether reconciliation of the object has been disabled.
        let is_unobserved = self.watches.failure(&identity.kind).is_some() && !object.requests.was_read_since_apply();
        if object.is_durable && is_unobserved && object.tracked.uid.is_some() {
            object.requests.needs_get = true;
            self.queue.push(self.name);
            return false;
        }
        object.is_durable
    }

    pub(super) fn send_apply(&mut self, identity: &Identity, manifest: Json, reason: ApplyReason) {
        self.send_apply_step(identity, manifest, reason, None);
    }

    pub(super) fn send_apply_step(
        &mut self,
        identity: &Identity,
        manifest: Json,
        reason: ApplyReason,
        upgrade_step: Option<String>,
    ) {
        if !self.has_desired_state() {
            return;
        }
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let Some(object) = bundle.objects.get_mut(identity) else { return };
        let Some(target) = &object.target else { return };
        let applied = AppliedState {
            digest: object.desired_digest,
            version: target.version.clone(),
            order: target.order,
            policy: target.policy,
            upgrade_step,
            single_write: object.preflight.single_write.take(),
        };
        object.drift.on_apply_sent(&object.observed, reason, self.now);
        object.requests.on_apply_sent();
        if reason == ApplyReason::Content {
            bundle.has_started_writing = true;
        } else {
            // An autoscaler may have been added or removed since the last check.
            object.preflight.is_autoscaled = None;
        }
        let op = Op::Apply { manifest, manager: self.field_manager(), dry_run: false };
        self.send(identity, Action::Apply(applied), op);
    }

    pub(super) fn on_apply(&mut self, identity: &Identity, applied: AppliedState, outcome: Outcome) {
        match outcome {
            Outcome::Applied(live) => self.on_apply_succeeded(identity, applied, &live),
            other => match applied.single_write {
                Some(before) => self.on_single_write_failed(identity, applied.digest, &before, into_failure(other)),
                None => self.on_apply_failed(identity, into_failure(other)),
            },
        }
        let Some(object) = self.bundles.object_mut(self.name, identity) else { return };
        let Some(reason) = object.drift.take_correction().filter(|_| object.requests.retry.is_none()) else { return };
        let message = match (reason, object.drift.changed_by.take()) {
            (ApplyReason::Missing, _) => "was missing and has been recreated".to_owned(),
            (_, Some(manager)) => {
                format!("had drifted (last modified by field manager {manager}) and has been restored")
            }
            (_, None) => "had drifted and has been restored".to_owned(),
        };
        report::record_object_event(&mut self.env, self.name, identity, object, EventReason::DRIFT_CORRECTED, &message);
        if reason == ApplyReason::Missing
            && let Some(bundle) = self.bundle_mut()
        {
            // No watch covers them, and they may have gone with the same namespace.
            bundle.objects.values_mut().for_each(|object| object.requests.needs_get |= object.is_preexisting);
        }
    }

    fn on_apply_succeeded(&mut self, identity: &Identity, applied: AppliedState, live: &Live) {
        self.discovery.on_kind_served(&identity.kind);
        let managed = live.managed.get(&self.field_manager()).copied();
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let Some(object) = bundle.objects.get_mut(identity) else { return };
        let (was_healthy, previous) = (object.is_healthy(), object.tracked.clone());
        let (is_new_content, is_same_uid) = (previous.applied != Some(applied.digest), object.has_uid(&live.uid));
        if !is_same_uid {
            revert::verify_creation(object, live);
        }
        if is_new_content {
            object.clear_completion();
        }
        if (previous.uid.is_none() || previous.version != applied.version)
            && !self.watches.is_watched(&identity.kind, &applied.version)
        {
            self.watches.invalidate();
        }
        let tracked = &mut object.tracked;
        (tracked.version, tracked.order, tracked.policy) = (applied.version, applied.order, applied.policy);
        let digest = applied.upgrade_step.is_none().then_some(applied.digest);
        (tracked.uid, tracked.applied, tracked.previous_owner) = (Some(live.uid.clone()), digest, None);
        if object.drift.on_applied(managed) {
            tracked.managed = managed;
        }
        // An object must not be deleted while the stored inventory has another UID for it.
        object.is_durable &= previous.uid.is_none() || is_same_uid;
        object.was_deleted = false;
        object.requests.on_applied();
        object.preflight.on_applied();
        if object.observed == LiveState::Foreign {
            object.observed = LiveState::Unknown;
        }
        object.observe(live, self.name, &bundle.checks);
        object.record_completion();
        object.begin_status_wait(live, is_new_content || !is_same_uid, self.now);
        let became_healthy = !was_healthy && object.is_healthy();
        // A drift correction usually leaves the inventory unchanged.
        if object.tracked != previous {
            bundle.mark_unsaved(self.now);
        }
        if previous.managed.is_none() {
            // The first apply of a shared object can change whose manifest wins.
            self.queue.claims_changed(identity);
        }
        if became_healthy {
            self.discovery.on_became_healthy(self.bundles, self.queue, identity, self.now);
        }
        if previous.previous_owner.is_some() {
            ownership::on_transferred(self.bundles, self.queue, self.name, identity);
        }
        if let Some(message) = applied.upgrade_step {
            self.await_upgrade_step(identity, message);
        }
    }

    /// A claim cannot shrink, and must not be recreated. Returns whether a rollback goes on with the object as it is.
    fn leave_unreverted(&mut self, identity: &Identity) -> bool {
        let holds_data = proto_model::assign::is_protected(&identity.kind) || identity.kind.is("", "PersistentVolume");
        let Some(bundle) =
            self.bundles.get_mut(self.name).filter(|bundle| holds_data && bundle.release.state.rollback.is_some())
        else {
            return false;
        };
        let Some(object) = bundle
            .objects
            .get_mut(identity)
            .filter(|object| object.exists_with_tracked_uid() && object.tracked.previous_owner.is_none())
        else {
            return false;
        };
        object.tracked.applied = Some(object.desired_digest);
        object.tracked.managed = object.live().map_or(object.tracked.managed, |live| live.managed);
        object.baseline.is_unreverted = true;
        object.requests.on_applied();
        object.drift.on_apply_failed();
        bundle.mark_unsaved(self.now);
        true
    }

    pub(super) fn on_apply_failed(&mut self, identity: &Identity, mut failure: Failure) {
        if failure.reason == Reason::NoSuchNamespace
            && let Some(desired) = self.bundle_mut().and_then(Bundle::desired_mut)
            && desired.namespace.as_ref() == Some(&identity.namespace)
        {
            desired.namespace_exists = false;
        }
        let Some(object) = self.object_mut(identity) else { return };
        if object.exists() && object.preflight.rejection.retry(&failure) {
            object.drift.on_apply_failed();
            return self.queue.push(self.name);
        }
        // If the same object accepted this content before, the cause is an admission policy rather than an immutable field.
        let may_be_immutable = failure.reason == Reason::Invalid
            && object.exists()
            && (object.tracked.applied != Some(object.desired_digest) || !object.exists_with_tracked_uid());
        let may_recreate = may_be_immutable
            && !object.preflight.recreate
            && object.policy().replace_policy(&identity.kind) != Replace::Never;
        if may_be_immutable && !failure.is_admission_denial && self.leave_unreverted(identity) {
            return;
        }
        if let Some(bundle) = self.bundles.get(self.name) {
            failure.message = with_remedy(bundle, identity, &failure);
        }
        if may_recreate && self.dry_run_recreate(identity, DryRunPurpose::Recreate(failure.message.clone())) {
            return;
        }
        self.fail(identity, Operation::Apply, &failure);
        self.update_object(identity, |object| {
            object.drift.on_apply_failed();
            // Someone else may create a missing object before the retry.
            object.requests.needs_get |= failure.reason == Reason::Conflict || object.observed == LiveState::Absent;
        });
    }
}

/// Clears the record of the last apply before new content is sent. If the response is lost and the old content is assigned again, even
/// after a restart, the object must not pass as up to date.
///
/// Other objects with new content are cleared in the same inventory write. Finished Jobs wait for their own turn, so that they do not
/// run again if the change is reverted first.
fn clear_applied_digests(bundle: &mut Bundle, first: &Identity) {
    for (identity, object) in &mut bundle.objects {
        let is_batched = object.target.is_some()
            && object.is_durable
            && object.tracked.finished.is_none()
            && object.next_action() == SyncAction::Apply(ApplyReason::Content);
        if object.has_outdated_content() && (identity == first || is_batched) {
            object.tracked.applied = None;
            object.is_durable = false;
        }
    }
}
