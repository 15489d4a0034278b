//! Skips the preflight of a change that is one apply, which the API server accepts or rejects as a whole.
//!
//! Only the first attempt goes without a dry-run. If it fails, the change starts again with the preflight, so a rejection has the
//! same report, remedies and retries as in a larger change.

use proto_model::Identity;
use proto_model::annotations::Replace;

use crate::object::diff::LiveState;
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::object_state::{ObjectState, SingleWrite};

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
            && (!earlier.is_healthy() || earlier.judged().blocks_next_stage(other))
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
