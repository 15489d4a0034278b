//! Decides which obsolete objects are deleted, and counts deletions against the bundle's permit.

use std::collections::BTreeMap;

use proto_model::annotations::Prune;
use proto_model::assign::Entry;
use proto_model::{Identity, Permit};

use super::bundle_state::{Bundle, Bundles};
use super::object_state::ObjectState;
use crate::ledger::Ledger;
use crate::ledger::inventory::{PermitUsage, PreviousOwner};
use crate::object::diff::LiveState;
use crate::object::prune;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PruneAction<'a> {
    Delete,
    /// Remove the owner marks and keep the object.
    Orphan,
    /// Wait for this bundle to take the object.
    Transfer(&'a str),
}

impl<'a> PruneAction<'a> {
    pub(super) fn of(object: &ObjectState, new_owner: Option<&'a String>, orphan_all: bool) -> Self {
        let is_kept = object.tracked.policy.prune == Prune::Keep || object.live().is_some_and(|live| live.is_kept);
        // An object whose adoption never finished was not applied by this bundle.
        let is_unadopted = object.tracked.previous_owner == Some(PreviousOwner::People);
        match new_owner {
            Some(new_owner) => Self::Transfer(new_owner),
            None if orphan_all || is_kept || is_unadopted => Self::Orphan,
            None => Self::Delete,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PruneScope {
    All,
    /// Only objects that are pruned before the new ones are applied.
    First,
}

impl PruneScope {
    pub(super) fn includes(self, object: &ObjectState) -> bool {
        match self {
            Self::All => object.awaits_pruning(),
            Self::First => object.is_pruned_first(),
        }
    }
}

/// The number of objects already deleted under the permit of `entry`.
pub(super) fn used(bundle: &Bundle, entry: Option<&Entry>) -> u64 {
    let usage = bundle.permit_usage;
    if usage.count > 0 && entry.is_some_and(|entry| entry.digest() == usage.under) { usage.count } else { 0 }
}

pub(super) fn count_deletion(bundle: &mut Bundle, entry: Option<&Entry>) {
    bundle.permit_usage =
        PermitUsage { under: entry.map(Entry::digest).unwrap_or_default(), count: used(bundle, entry) + 1 };
}

/// Checks that the rest of the permit covers all selected objects that would be deleted.
pub(super) fn check(
    bundle: &Bundle,
    permit: &Permit,
    used: u64,
    new_owners: &BTreeMap<Identity, String>,
    is_selected: impl Fn(&ObjectState) -> bool,
) -> Result<(), String> {
    let deleted = bundle.objects.iter().filter(|(identity, object)| {
        is_selected(object)
            && !permit.keep.contains(identity)
            && PruneAction::of(object, new_owners.get(*identity), permit.orphan) == PruneAction::Delete
    });
    prune::check_permit(permit, used, deleted.clone().map(|(identity, _)| identity))?;
    let mut unlisted = deleted.filter(|(identity, _)| !permit.protected.contains(&identity.kind));
    let refusal = unlisted.find_map(|(identity, object)| {
        Some(format!("{identity} {}", prune::owner_needs_approval(object.owned_shared.as_deref()?)))
    });
    refusal.map_or(Ok(()), Err)
}

/// An obsolete object that is missing when first read may have been deleted just before a restart. It then counts against the permit,
/// unless the permit would not have let the previous process delete it.
pub(super) fn attribute_earlier_deletion(bundles: &mut Bundles, ledger: &Ledger, identity: &Identity) {
    let no_transfers = BTreeMap::new();
    for (name, bundle) in bundles.iter_mut() {
        let (Some(object), Some(entry)) = (bundle.objects.get(identity), ledger.entries.get(name)) else { continue };
        let is_unobserved =
            object.is_from_ledger && object.tracked.uid.is_some() && object.observed == LiveState::Unknown;
        if object.target.is_some() || !is_unobserved {
            continue;
        }
        let permit = match entry {
            Entry::Run(assignment) => &assignment.permit,
            Entry::Remove(permit) => permit,
        };
        let new_owners = bundle.new_owners.as_ref().unwrap_or(&no_transfers);
        let scope = if object.is_pruned_first() { PruneScope::First } else { PruneScope::All };
        let is_selected = |object: &ObjectState| object.is_from_ledger && scope.includes(object);
        if PruneAction::of(object, new_owners.get(identity), permit.orphan) == PruneAction::Delete
            && !permit.keep.contains(identity)
            && check(bundle, permit, used(bundle, Some(entry)), new_owners, is_selected).is_ok()
            && let Some(object) = bundle.objects.get_mut(identity)
        {
            object.was_deleted = true;
        }
    }
}
