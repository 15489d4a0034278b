//! What looks at objects tell: whose they are now, how they are, and that they are gone.

use proto_model::{Identity, Wishes, name as names};

use super::Agent;
use super::bundle::{Attempt, Trouble};
use super::done::failure_of;
use crate::ledger::inventory::Former;
use crate::object::diff::{Seen, Sight, Verdict};
use crate::object::owner::{self, Ownership};
use crate::port::{Failure, Live, Outcome, Reason};

impl Agent {
    /// Whether the content of a bundle was lost: what it wants is not known until it comes again.
    fn is_lost(&self, name: &str) -> bool {
        self.ledger.lost.contains_key(name)
    }

    /// Takes in what a look saw; gives the live object where it is the one that is tracked.
    pub(super) fn looked(&mut self, name: &str, identity: &Identity, outcome: Outcome) -> Option<Live> {
        let live = match outcome {
            Outcome::Got(live) => {
                self.exists_after_all(identity);
                live
            }
            other => {
                self.look_failed(name, identity, failure_of(other));
                return None;
            }
        };
        let (manager, now) = (names::field_manager(name), self.now.mono_millis);
        let Some(live) = live else {
            self.seen_absent(name, identity);
            return None;
        };
        self.is_there_after_all(name, identity);
        let ownership = owner::ownership(&live, self.owner(name));
        let checks = self.checks(name);
        // One that was taken over, and is wanted back before this bundle has looked, is asked for as any other of its
        // new owner's; so is one that this bundle was taking over and its owner wants again.
        let is_taken = matches!(&ownership, Ownership::OtherBundle(other)
            if self.tracks(other, identity, &live.uid) && !self.is_taking(other, name, identity));
        // What was to come from a bundle that does not let it go is met anew.
        let former = self.bundles.get(name).and_then(|bundle| bundle.slots.get(identity)?.tracked.former.as_ref());
        let is_still_theirs = matches!(former, Some(Former::Bundle(one)) if !self.gives_up(one, name, identity));
        let slot = self.free_slot(name, identity)?;
        let is_tracked = slot.tracked.uid.as_ref() == Some(&live.uid) && !is_taken && !is_still_theirs;
        slot.is_left = false;
        if slot.sight == Sight::Absent {
            slot.sight = Sight::Unknown;
        }
        // What another bundle took over in the meantime, or of which our marks were taken, is let go: no permit is
        // needed for what would not be deleted.
        if ownership != Ownership::Ours && (!is_tracked || slot.target.is_none()) {
            slot.look = false;
            if slot.target.is_none() {
                self.drop_slot(name, identity);
            } else {
                self.forget_predecessor(name, identity, &live.uid);
                self.meet(name, identity, &live, &ownership);
            }
            return None;
        }
        (slot.look, slot.is_looked_at) = (std::mem::take(&mut slot.is_overtaken), true);
        slot.take_sight(Seen::of(&live, &manager, &slot.sight, &checks));
        let before = slot.trouble.take();
        // Why something is still there is known until it is judged anew.
        let awaited = slot.awaited();
        slot.trouble = finalizers(&live, before.as_ref(), name, now).or(before.filter(|one| one.attempt == awaited));
        let was_resolved = slot.resolve(&live.uid);
        // What was found again by its marks asks for what it says itself.
        if slot.target.is_none()
            && slot.tracked.applied.is_none()
            && let Some(object) = &live.object
        {
            slot.tracked.wishes = Wishes::read_live(object);
        }
        let (is_contested, is_finished) = (slot.is_contested(), slot.note_finish());
        if (!was_resolved || is_finished)
            && let Some(bundle) = self.bundles.get_mut(name)
        {
            bundle.unsaved(now);
            self.watches_changed = true;
        }
        if is_contested {
            self.name_rival(name, identity, &live);
        }
        Some(live)
    }

    /// What was tracked is gone, and somebody made another in its place: nothing of the first is to come over.
    fn forget_predecessor(&mut self, name: &str, identity: &Identity, uid: &str) {
        let now = self.now.mono_millis;
        let Some(bundle) = self.bundles.get_mut(name) else { return };
        let slot = bundle.slots.get_mut(identity);
        if let Some(slot) = slot.filter(|slot| slot.tracked.uid.as_deref().is_some_and(|one| one != uid)) {
            slot.forget_what_was_there();
            slot.tracked.former = None;
            slot.sight = Sight::Unknown;
            slot.is_durable = false;
            bundle.unsaved(now);
        }
    }

    /// Somebody made it since another bundle of this cluster saw that it was not there: that one looks again too, before
    /// it makes its own.
    fn is_there_after_all(&mut self, name: &str, identity: &Identity) {
        for (other, bundle) in &mut self.bundles {
            let slot = bundle.slots.get_mut(identity).filter(|slot| other != name && slot.sight == Sight::Absent);
            if let Some(slot) = slot {
                slot.look = true;
                self.dirty.insert(other.clone());
            }
        }
    }

    fn seen_absent(&mut self, name: &str, identity: &Identity) {
        let now = self.now.mono_millis;
        self.suspect_own_deletion(identity);
        // Who was to let it go and does not look, since it waits for others, stands in nobody's way.
        let is_over = |slot: &super::slot::Slot| slot.target.is_none() && !slot.is_busy && slot.is_durable;
        let others = self.bundles.iter().filter(|(other, bundle)| {
            *other != name && !self.is_lost(other) && bundle.slots.get(identity).is_some_and(is_over)
        });
        for other in others.map(|(other, _)| other.clone()).collect::<Vec<_>>() {
            self.drop_slot(&other, identity);
        }
        let is_lost = self.is_lost(name);
        let run = self.watches.get(&identity.kind).map(|watch| watch.run);
        let Some(slot) = self.free_slot(name, identity) else { return };
        slot.note_unseen_end(run);
        slot.look = false;
        slot.is_left = false;
        slot.is_sent = false;
        // Not only once its successor is made: the answer to that may be lost.
        slot.recreate = false;
        slot.is_looked_at = true;
        slot.sight = Sight::Absent;
        slot.absent_at = now;
        slot.trouble = slot.trouble.take().filter(|one| one.attempt == Attempt::Apply);
        if slot.target.is_none() {
            // What a Job came to is known until its content comes again.
            if !is_lost {
                self.drop_slot(name, identity);
            }
        } else if slot.verdict() != Verdict::Settled
            && slot.forget_old_uid()
            && let Some(bundle) = self.bundles.get_mut(name)
        {
            bundle.unsaved(now);
        }
    }

    fn look_failed(&mut self, name: &str, identity: &Identity, failure: Failure) {
        let now = self.now.mono_millis;
        let seed = format!("{name}{identity}");
        let answers_min = self.answers_min(&identity.kind);
        let Some(slot) = self.free_slot(name, identity) else {
            return;
        };
        // Only answers of this kind are counted for it.
        let is_lost = failure.reason == Reason::NoSuchKind;
        let before = slot.trouble.take().filter(|one| !is_lost || one.reason == Some(Reason::NoSuchKind));
        let trouble = Trouble::next(before.as_ref(), Attempt::Look, &failure, &seed, now);
        let is_to_go = slot.target.is_none() && is_lost;
        let is_gone = trouble.attempts >= answers_min;
        slot.trouble = Some(trouble);
        if is_to_go && is_gone {
            self.drop_slot(name, identity);
        } else if is_to_go {
            self.ask_who_serves(name, &identity.kind);
        }
    }
}

/// What holds up an object that is being deleted.
fn finalizers(live: &Live, before: Option<&Trouble>, seed: &str, now: u64) -> Option<Trouble> {
    if !live.deleting {
        return None;
    }
    let message = if live.finalizers.is_empty() {
        "is being deleted".to_owned()
    } else {
        format!("is being deleted and waits for finalizer {}", live.finalizers.join(", "))
    };
    Some(Trouble::stated(before, Attempt::Delete, message, false, seed, now))
}
