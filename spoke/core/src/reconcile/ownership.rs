//! Decides ownership between the bundles of one cluster: shared objects, transfers and conflicts.
//!
//! An object that another bundle wants is transferred, never deleted. The new owner stores it in its inventory before touching it,
//! and the previous owner drops it only after seeing the new owner's marks.
//!
//! Namespaces and CRDs can be shared by several bundles. If their manifests differ, only one of them is applied.

use std::collections::BTreeMap;

use proto_model::assign::Entry;
use proto_model::{Identity, crd};
use serde_json::Value as Json;

use super::bundle_state::{Bundle, Bundles, Plan};
use super::object_state::{ObjectState, Override};
use super::queue::WorkQueue;
use super::scheduler::RequestScheduler;
use crate::ledger_store::LedgerStore;
use crate::object::diff::LiveState;
use crate::object::order;
use crate::object::owner::{self, Owner, Ownership};
use crate::port::Live;
use crate::retry_state::Operation;

/// A read-only view of all bundles. `name` is always the bundle on whose behalf the question is asked.
#[derive(Clone, Copy)]
pub(super) struct Owners<'a> {
    bundles: &'a Bundles,
    store: &'a LedgerStore,
}

impl<'a> Owners<'a> {
    pub(super) fn new(bundles: &'a Bundles, store: &'a LedgerStore) -> Self {
        Self { bundles, store }
    }

    pub(super) fn owner(self, name: &'a str) -> Owner<'a> {
        Owner { hub_id: &self.store.ledger().fence.hub_id, bundle: name }
    }

    pub(super) fn ownership(self, name: &str, live: &Live) -> Ownership {
        owner::ownership(live, self.owner(name))
    }

    /// The values of the owner label and the owner annotation.
    pub(super) fn marks(self, name: &str, identity: &Identity) -> (String, String) {
        let fence = &self.store.ledger().fence;
        let annotation = match identity.kind.is_shared() {
            true => owner::annotation(&fence.hub_id, fence.incarnation, self.claimants(identity)),
            false => owner::annotation(&fence.hub_id, fence.incarnation, [name]),
        };
        (owner::label(self.owner(name), identity), annotation)
    }

    /// The bundles that want an object or may still want it.
    pub(super) fn claimants(self, identity: &Identity) -> impl Iterator<Item = &'a str> {
        let ledger = self.store.ledger();
        self.bundles.iter().filter_map(move |(name, bundle)| {
            let is_desired = bundle.objects.get(identity)?.target.is_some();
            let is_undecided = ledger.is_assigned(name) && !bundle.is_fully_planned();
            // A bundle that the hub does not know keeps all its objects.
            (is_desired || is_undecided || !ledger.entries.contains_key(name)).then_some(name.as_str())
        })
    }

    /// Whether `other` lets `name` take an object: `other` no longer wants it, or is unassigned and listed in `replaces`.
    pub(super) fn releases(self, other: &str, name: &str, identity: &Identity) -> bool {
        let ledger = self.store.ledger();
        let Some(bundle) = self.bundles.get(other) else { return self.replaces(name, other) };
        // A suspended bundle's objects must not change, and a lost entry will be resent.
        if ledger.is_suspended(other) || ledger.lost.contains_key(other) {
            return false;
        }
        match ledger.entries.get(other) {
            Some(Entry::Remove(_)) => true,
            Some(Entry::Run(_)) => bundle.is_fully_planned() && !wants(bundle, identity),
            // The bundle may be assigned again, unless it was explicitly replaced.
            None => self.replaces(name, other),
        }
    }

    /// Whether a transfer from `other` to `name` has started and `other` still agrees to it.
    pub(super) fn is_transferring(self, other: &str, name: &str, identity: &Identity) -> bool {
        self.bundles.object(name, identity).and_then(ObjectState::previous_bundle) == Some(other)
            && self.releases(other, name, identity)
    }

    pub(super) fn replaces(self, name: &str, other: &str) -> bool {
        self.store.settings(name).is_some_and(|settings| settings.replaces.iter().any(|replaced| replaced == other))
    }

    /// The bundle that wants, or may want, an object that `name` is about to prune.
    pub(super) fn new_owner(self, name: &str, identity: &Identity) -> Option<&'a str> {
        self.find_competitor(name, identity, |other, bundle| {
            // A bundle with unknown kinds or a binding error has no complete list of objects.
            let may_want = || match &bundle.plan {
                Plan::Ready(desired) => {
                    let unscoped = &desired.unscoped_objects;
                    !unscoped.is_empty() && unscoped.contains(&(identity.kind.clone(), identity.name.clone()))
                }
                Plan::Failed(_, mentioned) => mentioned.may_be(identity),
                Plan::None => false,
            };
            let may_replace = || !bundle.is_fully_planned() && self.replaces(other, name);
            self.store.ledger().is_assigned(other) && (wants(bundle, identity) || may_replace() || may_want())
        })
    }

    /// Another bundle that wants the object and has already put it in its inventory. The first to do so wins.
    pub(super) fn earlier_adopter(self, name: &str, identity: &Identity, uid: &str) -> Option<&'a str> {
        self.find_competitor(name, identity, |other, bundle| {
            self.store.ledger().is_assigned(other)
                && wants(bundle, identity)
                && self.bundles.tracks(other, identity, uid)
        })
    }

    /// Another bundle that owns the object, is creating it, or wants it and sorts first. Two bundles can both find an object missing.
    pub(super) fn earlier_creator(
        self,
        name: &str,
        identity: &Identity,
        requests: &RequestScheduler,
    ) -> Option<&'a str> {
        if self.bundles.object(name, identity)?.exists_with_tracked_uid() {
            return None;
        }
        self.find_competitor(name, identity, |other, bundle| {
            bundle.objects.get(identity).is_some_and(|object| {
                let has_priority = object.target.is_some() && object.observed != LiveState::Foreign && other < name;
                object.exists() || has_priority || requests.is_applying(other, identity)
            })
        })
    }

    /// Bundles do not compete for shared objects.
    fn find_competitor(
        self,
        name: &str,
        identity: &Identity,
        matches: impl Fn(&str, &Bundle) -> bool,
    ) -> Option<&'a str> {
        if identity.kind.is_shared() {
            return None;
        }
        self.bundles
            .iter()
            .find(|(other, bundle)| *other != name && matches(other, bundle))
            .map(|(other, _)| other.as_str())
    }

    /// A bundle that still needs a Namespace or CRD, and whether it tracks that object itself rather than objects in it.
    pub(super) fn needed_by(self, name: &str, identity: &Identity, live: &Live) -> Option<(&'a str, bool)> {
        if !identity.kind.is_shared() {
            return None;
        }
        if let Some((other, _)) =
            self.bundles.iter().find(|(other, bundle)| *other != name && bundle.objects.contains_key(identity))
        {
            return Some((other, true));
        }
        let group = identity.name.split_once('.').map_or("", |(_, group)| group);
        let defined_kind = live.object.as_ref().and_then(|crd| crd.pointer("/spec/names/kind")?.as_str());
        let contains = |inner: &Identity| match order::is_crd(&identity.kind) {
            true => inner.kind.group == group && defined_kind.is_none_or(|kind| kind == inner.kind.kind),
            false => inner.namespace == identity.name,
        };
        // The deletion would cascade to desired objects, which would come back empty, and to other bundles' objects.
        let is_needed =
            |other: &str, object: &ObjectState| object.target.is_some() || (other != name && object.exists());
        let mut bundles = self.bundles.iter();
        let found = bundles.find(|(other, bundle)| {
            bundle.objects.iter().any(|(inner, object)| contains(inner) && is_needed(other, object))
        });
        found.map(|(other, _)| (other.as_str(), false))
    }

    /// Whether another bundle contains the Namespace object, so that `name` must not create it.
    pub(super) fn provides_namespace(self, name: &str, namespace: &str) -> bool {
        let provides =
            |bundle: &Bundle| bundle.desired().is_some_and(|desired| desired.own_namespaces.contains(namespace));
        self.bundles.iter().any(|(other, bundle)| other != name && provides(bundle))
    }
}

fn wants(bundle: &Bundle, identity: &Identity) -> bool {
    bundle.objects.get(identity).is_some_and(|object| object.target.is_some())
}

/// The manifests of one CRD by bundle; empty unless they differ.
pub(super) type CrdCopies = BTreeMap<String, Json>;

/// The first bundle by name prevails. A copy of a CRD that lacks fields of the other prevails exactly if it may drop them.
fn prevails(copies: &CrdCopies, writer: &str, other: &str) -> bool {
    // `None` if the copy lacks nothing.
    let may_drop = |copy: &str, full: &str| {
        let copy = copies.get(copy)?;
        let missing = crd::missing(copies.get(full)?, copy);
        (!missing.is_empty()).then(|| missing.iter().all(|path| crd::may_drop(copy, path)))
    };
    match (may_drop(writer, other), may_drop(other, writer)) {
        (Some(false), _) | (None, Some(true)) => false,
        (Some(true), None | Some(false)) => true,
        (Some(true), Some(true)) | (None, None | Some(false)) => writer < other,
    }
}

/// Picks the bundle whose manifest for a shared object is applied, so that claimants do not overwrite each other forever.
///
/// A claimant wins only once it has applied the object. Until then the others proceed, because it may depend on them.
pub(super) fn choose_writer(
    bundles: &mut Bundles,
    queue: &mut WorkQueue,
    store: &LedgerStore,
    identity: &Identity,
    copies: &CrdCopies,
    now: u64,
) {
    let content = |object: &ObjectState| object.target.as_ref().map(|target| target.content);
    let writers = Owners::new(bundles, store).claimants(identity).filter_map(|name| {
        let object = bundles.object(name, identity).filter(|object| object.preflight.skipped_copy.is_none())?;
        // After a restart the writer's content may not be known yet.
        (store.ledger().is_assigned(name) && object.tracked.managed.is_some())
            .then(|| (name.to_owned(), content(object)))
    });
    let writers: Vec<_> = writers.collect();
    for (name, bundle) in bundles.iter_mut() {
        let Some(object) = bundle.objects.get_mut(identity) else { continue };
        if object.recheck_skipped_copy() {
            queue.push(name);
        }
        let own = content(object);
        let writer = writers.iter().find(|(writer, _)| prevails(copies, writer, name));
        let overridden = match writer.filter(|(_, theirs)| own.is_some() && own != *theirs) {
            None => Override::None,
            Some((first, Some(_))) => Override::Confirmed(format!(
                "uses the manifest of bundle {first}; this bundle's manifest differs and will be applied when {first} no longer \
                 includes the object"
            )),
            Some((_, None)) if matches!(object.overridden, Override::Confirmed(_)) => continue,
            Some((first, None)) => {
                Override::Possible(format!("was applied by bundle {first}, whose desired state is not known yet"))
            }
        };
        if overridden == object.overridden {
            continue;
        }
        object.overridden = overridden;
        if matches!(object.overridden, Override::Confirmed(_)) {
            // The writer has overwritten this bundle's apply.
            object.tracked.applied = None;
            object.requests.cancel_apply_retry();
            bundle.mark_unsaved(now);
        }
        queue.push(name);
    }
}

/// Computes the new owners of a bundle's obsolete objects, unless they are cached.
pub(super) fn find_new_owners(bundles: &mut Bundles, queue: &mut WorkQueue, store: &LedgerStore, name: &str) {
    let Some(bundle) = bundles.get(name).filter(|bundle| bundle.new_owners.is_none()) else { return };
    let owners = Owners::new(bundles, store);
    let obsolete = bundle.objects.iter().filter(|(_, object)| object.target.is_none());
    let transfers: Vec<(Identity, String)> = obsolete
        .filter_map(|(identity, _)| Some((identity.clone(), owners.new_owner(name, identity)?.to_owned())))
        .collect();
    for (identity, new_owner) in &transfers {
        // The unmarked object that the new owner found earlier may since have been replaced by this bundle's.
        if let Some(object) = bundles.object_mut(new_owner, identity).filter(|object| object.is_preexisting) {
            object.requests.request_get();
            queue.push(new_owner);
        }
    }
    if let Some(bundle) = bundles.get_mut(name) {
        bundle.new_owners = Some(transfers.into_iter().collect());
    }
}

/// Call when any bundle's desired state changes. Clears the cached transfers and retries objects that were blocked by another owner.
pub(super) fn invalidate_transfers(bundles: &mut Bundles, queue: &mut WorkQueue, now: u64) {
    bundles.values_mut().for_each(|bundle| bundle.new_owners = None);
    bundles.update_objects(queue, |_, object| object.is_blocked_by_owner() && retry_at(object, now));
}

/// Makes the previous owners of an object read it again, so that they see the new marks and drop it.
pub(super) fn on_transferred(bundles: &mut Bundles, queue: &mut WorkQueue, name: &str, identity: &Identity) {
    bundles.update_object(queue, identity, |other, object| {
        let is_previous_owner = other != name && object.target.is_none();
        if is_previous_owner {
            // A GET that is in flight may still show the previous owner.
            object.requests.on_changed();
            object.requests.retry = None;
        }
        is_previous_owner
    });
}

/// Makes other bundles that found the object missing read it again before they create it.
pub(super) fn on_found(bundles: &mut Bundles, queue: &mut WorkQueue, name: &str, identity: &Identity) {
    bundles.update_object(queue, identity, |other, object| {
        let is_outdated = other != name && object.observed == LiveState::Absent;
        object.requests.request_get_if(is_outdated);
        is_outdated
    });
}

/// Retries work that an object may have blocked until it left an inventory: pruning Namespaces and CRDs, and creating it elsewhere.
pub(super) fn on_untracked(bundles: &mut Bundles, queue: &mut WorkQueue, untracked: &Identity, now: u64) {
    queue.claims_changed(untracked);
    bundles.update_objects(queue, |identity, object| {
        let is_waiting =
            object.requests.retry.as_ref().is_some_and(|retry| retry.operation == Operation::Delete && !retry.is_final);
        (is_waiting && identity.kind.is_shared() || object.is_blocked_by_owner() && identity == untracked)
            && retry_at(object, now)
    });
}

/// Returns whether the object has a retry to reschedule.
fn retry_at(object: &mut ObjectState, at: u64) -> bool {
    object.requests.retry.as_mut().map(|retry| retry.retry_at = at).is_some()
}
