//! Lets a commit repair the admission webhook or policy on which its other objects fail.
//!
//! Example: a policy engine is down, and one commit gives it a new image and `failurePolicy: Ignore`. The Deployment's apply
//! fails on the webhook, so the configuration is applied out of turn, and the Deployment's retry succeeds.

use proto_model::Identity;
use proto_model::apply_order::is_admission;

use super::bundle_state::Bundle;
use super::object_state::ObjectState;
use crate::port::{Failure, Reason};

/// Moves the pending change or removal of the object that caused a failure to the front. Returns whether there is one.
pub(super) fn put_cause_first(bundle: &mut Bundle, failure: &Failure) -> bool {
    if failure.reason != Reason::Webhook && !failure.is_admission_denial {
        return false;
    }
    let mut is_found = false;
    for (identity, object) in &mut bundle.objects {
        if is_admission(&identity.kind) && is_named(identity, object, &failure.message) && can_change(object) {
            object.preflight.goes_first = true;
            is_found = true;
        }
    }
    is_found
}

/// Whether the bundle's other changes wait for this object.
pub(super) fn goes_first(object: &ObjectState) -> bool {
    object.preflight.goes_first && can_change(object)
}

fn can_change(object: &ObjectState) -> bool {
    let is_pending = if object.target.is_some() { !object.is_applied() } else { object.awaits_pruning() };
    is_pending && !object.is_stuck() && !object.is_reconcile_disabled()
}

fn is_named(identity: &Identity, object: &ObjectState, message: &str) -> bool {
    let Some(live) = object.live() else { return false };
    match identity.kind.kind.as_str() {
        "ValidatingAdmissionPolicy" => message.contains(&format!("Policy '{}'", identity.name)),
        "ValidatingAdmissionPolicyBinding" => message.contains(&format!("binding '{}'", identity.name)),
        _ => live.webhooks.iter().any(|name| message.contains(&format!("webhook \"{name}\""))),
    }
}
