//! What becomes of an object that its bundle wants no more, and what that waits for.

use proto_model::Identity;

use super::bundle::{Attempt, Trouble};
use super::slot::Slot;
use crate::ledger::inventory::Former;
use crate::object::diff::Sight;
use crate::object::prune;

/// What becomes of an object that its bundle wants no more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Delete,
    /// Our marks are taken off it, and it stays.
    Keep,
    /// This bundle takes it.
    HandOver(String),
}

impl Fate {
    pub(super) fn of(slot: &Slot, heir: Option<&String>, is_orphan: bool) -> Self {
        match heir {
            Some(heir) => Self::HandOver(heir.clone()),
            // What somebody else made, and this bundle was about to take over, was never applied by it.
            None if is_orphan || slot.is_kept() || slot.tracked.former == Some(Former::People) => Self::Keep,
            None => Self::Delete,
        }
    }
}

/// Whether what is to stay can't be let go yet, since somebody asks that hands are kept off it. Its watch tells when
/// that ends.
pub(super) fn waits_for_leave(slot: &mut Slot, is_known: bool, now: u64) -> bool {
    let waits = is_known && slot.is_hands_off() && !slot.look;
    slot.trouble = match waits {
        true => Some(Trouble::stated(None, Attempt::Delete, prune::HANDS_OFF.into(), false, "", now)),
        false => slot.trouble.take().filter(|trouble| trouble.message != prune::HANDS_OFF),
    };
    waits
}

/// The heir tells when it has it; it is only looked at once in a while. What was never this bundle's is the heir's already.
pub(super) fn await_heir(slot: &mut Slot, identity: &Identity, heir: &str, now: u64) {
    if slot.look || slot.trouble.as_ref().is_some_and(|trouble| trouble.retry_at > now) {
        return;
    }
    let message = format!("goes over to bundle {heir}, which has not taken it yet");
    // What was left as somebody else made it, or was about to be taken over, may never have been this bundle's; then there
    // is nothing to hand over, and the heir may leave it as it is for ever.
    let is_unproven = slot.tracked.uid.is_none() || slot.tracked.former == Some(Former::People);
    slot.look = slot.trouble.is_some() || slot.sight == Sight::Foreign || is_unproven;
    let trouble = Trouble::stated(None, Attempt::Delete, message, true, &identity.name, now);
    slot.trouble = Some(Trouble { is_final: false, ..trouble });
}
