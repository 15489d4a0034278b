//! Keeps a bundle's copy of a CRD from taking a field or version from another's, or from its own without an approval.
//!
//! Each copy is compared with the live CRD, whose `managedFields` name the bundles that wrote its versions. The rule therefore
//! outlasts the writer's removal, a restart and a lost ledger.
//!
//! Example: `storage` has installed the fields `size` and `zone`.
//!
//! | bundle | its new copy | result |
//! |---|---|---|
//! | `backup` | `size`, `zone`, `tier` | applied |
//! | `backup` | `size` | skipped, and the bundle goes on |
//! | `backup` | `size`, `tier` | skipped, and the release waits, because it may need `tier` |
//! | `storage` | `size` | applied if the permit allows it, unless another bundle's copy has `zone`, or had it when that bundle left |
//! | `storage` | `size`, in a rollback | skipped, and the rollback goes on |

use proto_model::assign::Entry;
use proto_model::crd;
use serde_json::Value as Json;

use super::ObjectHandler;
use crate::object::diff::LiveState;
use crate::object::{managed_fields, order};
use crate::port::Live;
use crate::reconcile::manifest;
use crate::reconcile::object_state::SkippedCopy;
use crate::retry_state::Operation;

/// Records and returns whether this bundle's copy must not be applied to an object that was just read.
pub(super) fn check_crd_copy(handler: &mut ObjectHandler<'_>, live: &Live) -> bool {
    let identity = handler.identity;
    if !order::is_crd(&identity.kind) {
        return false;
    }
    let skipped = reason_to_skip(handler, live);
    let is_skipped = skipped.is_some();
    let Some(object) = handler.bundles.object_mut(handler.name, identity) else { return false };
    if is_skipped {
        object.tracked.applied = None;
        object.requests.cancel_apply_retry();
    }
    if object.preflight.skipped_copy != skipped {
        object.preflight.skipped_copy = skipped;
        handler.queue.claims_changed(identity);
        handler.queue.push(handler.name);
        handler.mark_unsaved();
    }
    is_skipped
}

fn reason_to_skip(handler: &mut ObjectHandler<'_>, live: &Live) -> Option<SkippedCopy> {
    let manager = handler.field_manager();
    let is_shared = live.managed.keys().any(|other| *other != manager) || !rivals(handler).is_empty();
    let object = handler.object()?;
    let was_in_force = object.tracked.applied == Some(object.desired_digest);
    let release = &handler.bundles.get(handler.name)?.release.state;
    let is_undoing = release.rollback.is_some() || handler.ledger.reverted(handler.name).is_some();
    let is_new_release = !release.has_passed && !is_undoing;
    // The inventory may not have recorded that the undone release was applied.
    if !is_shared && was_in_force && !is_undoing || object.policy().create_only {
        return None;
    }
    let installed = live.object.as_deref()?;
    let copy = handler.manifest_for_update(live)?;
    let mut lost = crd::missing(installed, &copy);
    lost.retain(|path| !crd::may_drop(&copy, path));
    if lost.is_empty() {
        return None;
    }
    let rival = rival_with_fields(handler, installed, &copy, &lost);
    let remedy = if rival.is_some() { "update the older copy, set `skipCrds`" } else { "update this copy" };
    let other = rival.or_else(|| Some((other_author(handler, installed)?.to_owned(), lost.clone())));
    let is_edited_by_hand = managers(installed, VERSIONS).next().is_none();
    let annotation = format!("approve with the annotation {}", crd::MAY_DROP);
    let cause = match other {
        Some((other, lost)) => {
            format!("this copy lacks {} of bundle {other}; {remedy}, or {annotation}", crd::list(&lost, 2))
        }
        None if is_edited_by_hand && (was_in_force || !is_undoing) => return None,
        None if is_undoing => format!("resources would lose {} under the earlier schema", crd::list(&lost, 2)),
        None if may_drop_fields(handler) => return None,
        None => format!("resources would lose {}; keep that in the schema, or {annotation}", crd::list(&lost, 2)),
    };
    let adds_fields = crd::missing(&copy, installed).iter().any(|path| !path.ends_with(".*"));
    Some(SkippedCopy { message: format!("stays as installed: {cause}"), holds_release: is_new_release && adds_fields })
}

/// Whether an operator has approved that the bundle's CRDs lose fields.
fn may_drop_fields(handler: &ObjectHandler<'_>) -> bool {
    let assignment = handler.ledger.entries.get(handler.name).and_then(Entry::assignment);
    assignment.is_some_and(|assignment| assignment.permit.protected.contains(&crd::field_kind()))
}

/// The other claimants of a CRD whose copy differs or is not known.
pub(super) fn rivals(handler: &ObjectHandler<'_>) -> Vec<String> {
    let identity = handler.identity;
    if !order::is_crd(&identity.kind) {
        return Vec::new();
    }
    let content = |name: &str| Some(handler.bundles.object(name, identity)?.target.as_ref()?.content);
    handler
        .owners()
        .claimants(identity)
        .filter(|other| content(other) != content(handler.name))
        .map(str::to_owned)
        .collect()
}

/// This bundle's copy, if it has rivals.
pub(in crate::reconcile) fn contested_copy(handler: &mut ObjectHandler<'_>) -> Option<Json> {
    if rivals(handler).is_empty() {
        return None;
    }
    // The next pass frees the manifests again.
    handler.queue.push(handler.name);
    handler.manifest()
}

/// A rival that still has some of the `lost` fields, and those fields.
fn rival_with_fields(
    handler: &mut ObjectHandler<'_>,
    installed: &Json,
    copy: &Json,
    lost: &[String],
) -> Option<(String, Vec<String>)> {
    let identity = handler.identity;
    rivals(handler).into_iter().find_map(|other| {
        // Its next pass frees the manifests again.
        handler.queue.push(&other);
        let theirs = manifest::desired(handler.bundles, &handler.env, handler.discovery.scopes(), &other, identity);
        let as_applied = || managers(installed, VERSIONS).any(|author| author == other).then_some(installed);
        let mut needed = crd::missing(theirs.as_ref().or_else(as_applied)?, copy);
        needed.retain(|path| lost.contains(path));
        (!needed.is_empty()).then_some((other, needed))
    })
}

/// The bundle that installed the live versions. If this one did too, only a bundle that has left counts: it never
/// gave up the fields, and resources may still use them.
fn other_author<'a>(handler: &ObjectHandler<'_>, installed: &'a Json) -> Option<&'a str> {
    let identity = handler.identity;
    let is_own = |author: &str| author == handler.name || handler.owners().replaces(handler.name, author);
    if managers(installed, VERSIONS).any(is_own) {
        let has_copy = |author: &str| handler.owners().claimants(identity).any(|claimant| claimant == author);
        return managers(installed, VERSIONS).find(|author| !is_own(author) && !has_copy(author));
    }
    // After an edit by hand no bundle owns the versions. Only a copy that was in force may correct that.
    let object = handler.object()?;
    let was_in_force = object.tracked.applied == Some(object.desired_digest);
    let earlier = || managers(installed, "/f:spec").find(|author| !was_in_force && !is_own(author));
    managers(installed, VERSIONS).next().or_else(earlier)
}

/// Returns whether a creation must wait. It has no precondition, and would overwrite the copy that a rival has just sent.
pub(super) fn await_rival_creation(handler: &mut ObjectHandler<'_>) -> bool {
    let identity = handler.identity;
    let is_ahead = |other: &String| {
        handler.object().is_some_and(|object| object.observed == LiveState::Absent)
            && (handler.requests.is_applying(other, identity)
                || handler.bundles.object(other, identity).is_some_and(|object| object.live().is_some()))
    };
    let Some(other) = rivals(handler).into_iter().find(is_ahead) else { return false };
    handler.block(Operation::Get, format!("is being created by bundle {other}"), false);
    handler.update_object(|object| object.requests.request_get());
    true
}

/// The list is atomic, so its managers have applied exactly the live versions.
const VERSIONS: &str = "/f:spec/f:versions";

/// The bundles that own a field.
fn managers<'a>(object: &'a Json, pointer: &'static str) -> impl Iterator<Item = &'a str> {
    managed_fields::entries(object)
        .filter(move |entry| entry.fields().is_some_and(|fields| fields.pointer(pointer).is_some()))
        .filter_map(|entry| entry.manager().strip_prefix("drover/"))
}
