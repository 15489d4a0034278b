//! What went by the permit of a bundle's present entry, and what may still go.

use std::collections::BTreeMap;

use proto_model::assign::Entry;
use proto_model::{Identity, Permit};

use super::Agent;
use super::bundle::Bundle;
use super::fate::Fate;
use super::remove::Which;
use super::slot::Slot;
use crate::ledger::inventory::Spent;
use crate::object::diff::Sight;
use crate::object::prune;

impl Agent {
    /// Objects that went by the permit of the present entry.
    pub(super) fn spent(&self, name: &str) -> u64 {
        let spent = self.bundles.get(name).map(|bundle| bundle.spent).filter(|spent| spent.count > 0);
        let is_present = |spent: &Spent| self.ledger.entries.get(name).is_some_and(|one| one.digest() == spent.under);
        spent.filter(is_present).map_or(0, |spent| spent.count)
    }

    /// Counts an object that is gone against the permit of the present entry.
    pub(super) fn spend(&mut self, name: &str) {
        let under = self.ledger.entries.get(name).map(Entry::digest).unwrap_or_default();
        let count = self.spent(name) + 1;
        if let Some(bundle) = self.bundles.get_mut(name) {
            bundle.spent = Spent { under, count };
        }
    }

    /// What shall go, is gone, and was not seen since this process began, may have gone by the hand of the one before: it
    /// counts, unless the permit was too small for all that this one had to let go.
    pub(super) fn suspect_own_deletion(&mut self, identity: &Identity) {
        let nobody = BTreeMap::new();
        let is_suspect = |name: &String, bundle: &Bundle| {
            let (slot, entry) = (bundle.slots.get(identity)?, self.ledger.entries.get(name)?);
            let is_unseen = slot.is_inherited && slot.tracked.uid.is_some() && slot.sight == Sight::Unknown;
            if slot.target.is_some() || !is_unseen {
                return None;
            }
            let permit = match entry {
                Entry::Run(run) => &run.permit,
                Entry::Remove(permit) => permit,
            };
            let heirs = bundle.heirs.as_ref().unwrap_or(&nobody);
            let is_deleted = Fate::of(slot, heirs.get(identity), permit.orphan) == Fate::Delete;
            let which = if slot.goes_first() { Which::First } else { Which::All };
            let is_about = |slot: &Slot| slot.is_inherited && which.is_about(slot);
            let was_let_go = || allowed(bundle, (permit, self.spent(name)), is_about, heirs, permit.orphan).is_ok();
            Some(is_deleted && was_let_go())
        };
        let suspects = self.bundles.iter().filter(|(name, bundle)| is_suspect(name, bundle) == Some(true));
        for name in suspects.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            if let Some(slot) = self.slot_mut(&name, identity) {
                slot.was_deleted = true;
            }
        }
    }
}

/// Whether the permit lets everything go that is to be deleted and not on its way already.
pub(super) fn allowed(
    bundle: &Bundle,
    (permit, spent): (&Permit, u64),
    is_about: impl Fn(&Slot) -> bool,
    heirs: &BTreeMap<Identity, String>,
    is_orphan: bool,
) -> Result<(), String> {
    let is_deleted =
        |(identity, slot): &(&Identity, &Slot)| Fate::of(slot, heirs.get(*identity), is_orphan) == Fate::Delete;
    let going = bundle.slots.iter().filter(|(_, slot)| is_about(slot)).filter(is_deleted);
    prune::allow(permit, spent, going.map(|(identity, _)| identity))
}
