//! Skips the preflight of a change that is one apply, which the API server accepts or rejects as a whole.
//!
//! Only the first attempt goes without a dry-run. If it fails, the change starts again with the preflight, so a rejection has the
//! same report, remedies and retries as in a larger change.

use proto_model::annotations::Replace;
use proto_model::{Digest, Identity};

use super::BundleReconciler;
use crate::object::diff::LiveState;
use crate::port::Failure;
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::object_state::{ObjectState, SingleWrite};
use crate::retry_state::Operation;

/// Marks the object that needs no dry-run, if there is one.
pub(super) fn choose(bundle: &mut Bundle) {
    let chosen = only_write(bundle).cloned();
    for (identity, object) in &mut bundle.objects {
        object.preflight.single_write = (chosen.as_ref() == Some(identity))
            .then(|| Box::new(SingleWrite { uid: object.tracked.uid.clone(), applied: object.tracked.applied }));
    }
}

fn only_write(bundle: &Bundle) -> Option<&Identity> {
    let desired = bundle.desired()?;
    // Hooks of a later phase and objects of an unknown kind are further writes that are not pending yet.
    if !bundle.installed || bundle.hooks.run.is_some() || !desired.unknown_kinds.is_empty() {
        return None;
    }
    let mut pending = bundle.objects.iter().filter(|(_, object)| object.target.is_none() || !object.is_applied());
    let (Some((identity, object)), None) = (pending.next(), pending.next()) else { return None };
    let stage = object.target.as_ref()?.stage;
    // If the apply has to wait, only a dry-run reports its rejection meanwhile.
    let may_wait = bundle.targets().any(|(other, earlier)| {
        earlier.target.as_ref().is_some_and(|target| target.stage < stage)
            && (!earlier.is_healthy() || earlier.blocks_next_stage(other))
    });
    (!may_wait && is_first_attempt(object) && is_one_request(identity, object)).then_some(identity)
}

fn is_first_attempt(object: &ObjectState) -> bool {
    let ObjectState { preflight, requests, .. } = object;
    !preflight.is_required && !preflight.has_passed && preflight.rejection.message.is_none() && requests.retry.is_none()
}

fn is_one_request(identity: &Identity, object: &ObjectState) -> bool {
    let Some(target) = &object.target else { return false };
    let is_plain = match object.live() {
        Some(live) => {
            let patches_managers =
                live.has_shared_fields || object.is_strict() && object.manual_fields().next().is_some();
            let may_be_recreated = target.policy.replace_policy(&identity.kind) != Replace::Never;
            object.has_uid(&live.uid) && !patches_managers && !may_be_recreated
        }
        None => object.observed == LiveState::Absent && object.tracked.uid.is_none() && target.calls.is_empty(),
    };
    // Even a rejected apply makes it uncertain whether a Job that has vanished must run again.
    let has_run = object.tracked.finished.is_some() || target.expires;
    is_plain && !has_run && object.tracked.previous_owner.is_none() && !target.has_upgrade_path
}

impl BundleReconciler<'_> {
    /// `digest` is the desired state that was sent, which may have been superseded since.
    pub(super) fn on_single_write_failed(
        &mut self,
        identity: &Identity,
        digest: Digest,
        before: &SingleWrite,
        failure: Failure,
    ) {
        let Some(bundle) = self.bundles.get_mut(self.name) else { return };
        let Some(object) = bundle.objects.get_mut(identity) else { return };
        let is_current = object.desired_digest == digest && object.target.is_some();
        if is_current {
            (object.preflight.is_required, object.preflight.single_write) = (true, None);
            bundle.has_started_writing = false;
        }
        self.queue.push(self.name);
        if !failure.reason.is_final() {
            // The write may have happened. The dry-run waits for its backoff.
            self.on_apply_failed(identity, failure);
            let retry = self.object_mut(identity).and_then(|object| object.requests.retry.as_mut());
            if let Some(retry) = retry.filter(|_| is_current) {
                retry.operation = Operation::Preflight;
            }
        } else if before.applied.is_some() && object.tracked.applied.is_none() && object.tracked.uid == before.uid {
            // The object is unchanged. A rollback must not need another write, which the same policy could reject.
            object.tracked.applied = before.applied;
            bundle.mark_unsaved(self.now);
        }
    }
}
