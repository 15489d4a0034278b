//! Adds the next step to the API server's rejections.

use proto_model::annotations::Replace;
use proto_model::{GroupKind, Identity, assign};

use crate::object::{exported, health};
use crate::port::{Failure, Reason};
use crate::reconcile::bundle_state::Bundle;
use crate::reconcile::object_state::ObjectState;

/// Leaves room in a report for a second error.
const UPDATE_ERROR_BYTES_MAX: usize = 60;

/// Whether another version of the object's CRD might accept it.
pub(super) fn is_about_schema(identity: &Identity, failure: &Failure) -> bool {
    let is_custom = !health::is_built_in(&identity.kind.group);
    is_custom && failure.reason == Reason::Invalid && !failure.is_admission_denial && !is_about_immutable_field(failure)
}

pub(super) fn is_about_immutable_field(failure: &Failure) -> bool {
    let phrases = ["immutable", "may not change", "updates to", "not be changed", "cannot change", "not be updated"];
    failure.reason == Reason::Invalid && phrases.iter().any(|phrase| failure.message.contains(phrase))
}

/// A custom resource in the same change may be the grant that admission looks for, or change the schema. The hint never
/// displaces the rejection.
pub(super) fn add_order_hint(bundle: &Bundle, identity: &Identity, failure: &mut Failure) {
    const HINT: &str = "; if it needs another object first, give that a lower drover.dev/order";
    let may_grant = |(other, object): (&Identity, &ObjectState)| {
        other != identity && !object.is_applied() && !health::is_built_in(&other.kind.group)
    };
    let has_room = failure.message.len() + HINT.len() <= proto_model::limits::PROBLEM_BYTES_MAX;
    if (failure.is_admission_denial || is_about_schema(identity, failure))
        && has_room
        && bundle.targets().any(may_grant)
    {
        failure.message.push_str(HINT);
    }
}

/// The message of a rejection, with the annotation that may resolve it.
pub(super) fn with_remedy(bundle: &Bundle, identity: &Identity, failure: &Failure) -> String {
    let claim_size = bundle.objects.get(identity).and_then(|object| object.live()?.claim_size.as_ref());
    if let Some(size) = claim_size.filter(|_| failure.message.contains("can not be less than")) {
        return format!(
            "the claim has {size} in the cluster and cannot shrink; raise it to {size} in Git, or `ignore` \
             /spec/resources/requests/storage"
        );
    }
    let is_new = bundle.objects.get(identity).is_some_and(|object| !object.exists());
    let may_conflict = is_new && (failure.is_admission_denial || failure.message.contains("already allocated"));
    let is_replaced = |(other, object): &(&Identity, &ObjectState)| {
        may_conflict && other.kind == identity.kind && object.target.is_none() && object.exists()
    };
    if let Some((old, _)) = bundle.objects.iter().find(is_replaced) {
        return format!("{failure}; if {} is in the way, first deploy it with drover.dev/prune: first", old.name);
    }
    let object = bundle.objects.get(identity);
    let manifest = object.and_then(|object| bundle.desired()?.manifests.as_ref()?.get(object.target.as_ref()?.index));
    if let Some(message) = manifest.and_then(|manifest| exported::with_remedy(&identity.kind, manifest, failure)) {
        message
    } else if object.is_some_and(|object| object.policy().replace_policy(&identity.kind) != Replace::Never) {
        failure.message.clone()
    } else {
        with_recreate_hint(&identity.kind, failure)
    }
}

/// Adds the remedy to an error about an immutable field.
fn with_recreate_hint(kind: &GroupKind, failure: &Failure) -> String {
    let message = &failure.message;
    if !is_about_immutable_field(failure) {
        message.clone()
    } else if assign::is_protected(kind) {
        format!(
            "this kind is never recreated, because its data would be lost; give the new object another name; {message}"
        )
    } else {
        format!("annotate it drover.dev/replace: recreate to delete and recreate it; {message}")
    }
}

/// Joins the rejection of an update with that of the creation which would have replaced it.
pub(super) fn not_recreated(update_error: &str, mut failure: Failure) -> Failure {
    // Equal errors mean that the manifest is invalid, and no field is immutable.
    if failure.message != update_error {
        let field = update_error.split_once(" is invalid: ").map_or(update_error, |(_, field)| field);
        let remedy = if failure.reason == Reason::Quota { "delete it by hand" } else { "not recreating it" };
        let field = proto_model::printable::truncate(field.to_owned(), UPDATE_ERROR_BYTES_MAX);
        failure.message = format!("{field}; {remedy}, because a dry-run of the creation failed: {failure}");
    }
    failure
}
