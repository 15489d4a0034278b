//! Lets a commit repair the admission webhook or policy on which its other objects fail.
//!
//! Example: a policy engine is down, and one commit gives it a new image and `failurePolicy: Ignore`. The Deployment's apply
//! fails on the webhook, so the configuration is applied out of turn, and the Deployment's retry succeeds.

use proto_model::Identity;
use proto_model::apply_order::is_admission;

use super::bundle_state::Bundle;
use super::object_state::ObjectState;
use crate::port::{Admission, Failure};

/// Moves the pending change or removal of the object that caused a failure to the front. Returns whether there is one.
pub(super) fn put_cause_first(bundle: &mut Bundle, failure: &Failure) -> bool {
    let Some(cause) = failure.admission.as_deref() else { return false };
    // The API server names a webhook, but not its configuration. If one that stays has the name too, a removal may not help.
    let stays = matches!(cause, Admission::Webhook(_))
        && bundle.objects.iter().any(|(identity, object)| {
            object.target.is_some() && object.is_applied() && is_named(identity, object, cause)
        });
    let mut is_found = false;
    for (identity, object) in &mut bundle.objects {
        let is_transferred = bundle.new_owners.as_ref().is_some_and(|owners| owners.contains_key(identity));
        let may_help = object.target.is_some() || !stays && !is_transferred;
        if may_help && is_named(identity, object, cause) && can_change(object) {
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

fn is_named(identity: &Identity, object: &ObjectState, cause: &Admission) -> bool {
    let Some(live) = object.live().filter(|_| is_admission(&identity.kind)) else { return false };
    match (cause, identity.kind.kind.as_str()) {
        (Admission::Webhook(name), _) => live.webhooks.contains(name),
        (Admission::Policy { kind, name, binding }, own) => match own.strip_prefix(kind) {
            Some("") => *name == identity.name,
            Some("Binding") => *binding == identity.name,
            _ => false,
        },
    }
}
