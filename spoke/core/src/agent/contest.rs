//! Fights: what of an object somebody keeps changing back is left to them for a while, and everything else is still
//! put right.
//!
//! Which fields were taken is told by what is left of ours, so that a first correction needs no look.

use std::collections::BTreeSet;

use proto_model::{Digest, Identity, limits, name as names};
use serde_json::Value as Json;

use super::Agent;
use super::draft::shown;
use super::slot::Slot;
use crate::object::diff::{Sight, Verdict, Why};
use crate::object::ignore::Path;
use crate::object::{competing_manager, lost_fields, managed_fields};
use crate::port::Live;
use crate::retry;

/// One time that an object was put right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Correction {
    /// On the monotonic clock.
    at: u64,
    /// The fields that were left to us, by their digest: taken are all others. `None`: it was gone.
    left: Option<Digest>,
}

/// Fields that somebody keeps taking back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Contest {
    /// Who, in words.
    pub(super) words: String,
    fields: BTreeSet<Path>,
    /// What is left of ours while nothing else is taken.
    left: Option<Digest>,
    /// Until when they are left to them, on the monotonic clock.
    until: u64,
}

impl Slot {
    /// Which fields are ours now, by their digest; `None` where it is not there.
    fn left(&self) -> Option<Digest> {
        match &self.sight {
            Sight::Live(seen) => Some(seen.managed.unwrap_or_default()),
            _ => None,
        }
    }

    /// When the same fields as are taken now were last put right, once that was often enough for a fight.
    fn fought_at(&self) -> Option<u64> {
        let left = self.left();
        let mut same = self.corrected.iter().filter(|one| left.is_some() && one.left == left);
        let last = same.clone().map(|one| one.at).max();
        same.nth(limits::CORRECTIONS_MAX as usize - 1).and(last)
    }

    /// The fight over what is taken now, and nothing else is.
    fn current_contest(&self) -> Option<&Contest> {
        let left = self.left();
        self.contest.as_ref().filter(|contest| left.is_some() && contest.left == left)
    }

    /// Who keeps changing back what is changed now, once that was looked up.
    pub(super) fn contest_words(&self) -> Option<&str> {
        self.current_contest().map(|contest| contest.words.as_str())
    }

    /// Whether somebody keeps changing back what is changed now.
    pub(super) fn is_contested(&self) -> bool {
        (self.current_contest().is_some() || self.fought_at().is_some())
            && self.verdict() == Verdict::Apply(Why::Drifted)
    }

    /// Whether it is contested, and by whom was not looked up.
    pub(super) fn is_to_be_looked_into(&self) -> bool {
        self.is_contested() && self.current_contest().is_none()
    }

    /// When the next correction may happen; a fight is slowed down and then stopped for a while.
    pub(super) fn correct_at(&self, seed: &str) -> u64 {
        if let Some(contest) = self.current_contest() {
            return contest.until;
        }
        let Some(last) = self.corrected.last() else { return 0 };
        let count = u32::try_from(self.corrected.len()).unwrap_or(u32::MAX);
        last.at + retry::wait_millis(count, false, None, seed)
    }

    /// Counts a correction that begins now.
    pub(super) fn count_correction(&mut self, now: u64) {
        self.corrected.retain(|one| now.saturating_sub(one.at) < limits::CONTEST_MILLIS);
        self.corrected.push(Correction { at: now, left: self.left() });
        if !self.is_sparing {
            self.contest = None;
        }
        // What scales it may have come or gone since.
        self.is_scaled = None;
        self.mending = Some(if self.sight == Sight::Absent { Why::Missing } else { Why::Drifted });
    }

    /// An apply failed: where that was a correction, nobody has taken anything back.
    pub(super) fn forget_correction(&mut self) {
        if self.mending.is_some() {
            self.corrected.pop();
        }
    }

    /// It was applied, and has these fields of ours. What was left out of that is missing still, and put right later.
    pub(super) fn note_managed(&mut self, managed: Option<Digest>) {
        match self.contest.as_mut().filter(|_| self.is_sparing) {
            Some(contest) => contest.left = Some(managed.unwrap_or_default()),
            None => self.tracked.managed = managed,
        }
        self.is_sparing = false;
    }
}

impl Agent {
    /// Finds out who keeps changing an object back, and what of it.
    pub(super) fn name_rival(&mut self, name: &str, identity: &Identity, live: &Live) {
        let manager = names::field_manager(name);
        let wanted = self.sent(name, identity, live).unwrap_or_default();
        let found = live.object.as_ref().and_then(|object| competing_manager::rival(object, &manager, &wanted));
        let who = found.map_or_else(|| "another field manager".to_owned(), |found| format!("field manager {found}"));
        let (fields, left) = (taken(live, &manager, &wanted), left_on(live, &manager));
        let object = live.object.as_deref().unwrap_or(&Json::Null);
        let has_any = managed_fields::entries(object).any(|entry| entry.is_of(&manager));
        let place = match has_any && !fields.is_empty() {
            true => format!(" at {}", shown(&fields.iter().map(lost_fields::pointer).collect())),
            // Everything was taken.
            false => String::new(),
        };
        let now = self.now.mono_millis;
        if let Some(slot) = self.slot_mut(name, identity) {
            let last = slot.fought_at().unwrap_or(now);
            let until = slot.current_contest().map_or(last + limits::CONTEST_MILLIS, |contest| contest.until);
            slot.contest = Some(Contest {
                words: format!(
                    "is contested: {who} keeps taking back what {manager} sets{place}; correction pauses for {} min",
                    limits::CONTEST_MILLIS / 60_000
                ),
                fields,
                left,
                until,
            });
        }
        self.tell_contested(name, identity);
    }

    /// What is sent to put an object right: without what is contested, as long as it is. `None` where nothing else is to
    /// be put right.
    pub(super) fn spare_contested(&mut self, name: &str, identity: &Identity, live: &Live, sent: Json) -> Option<Json> {
        let (manager, now) = (names::field_manager(name), self.now.mono_millis);
        let slot = self.slot_mut(name, identity)?;
        slot.is_sparing = false;
        let Some(contest) = slot.contest.as_mut().filter(|contest| contest.until > now) else { return Some(sent) };
        let taken = taken(live, &manager, &sent);
        let spared: BTreeSet<Path> = taken.intersection(&contest.fields).cloned().collect();
        if spared.is_empty() {
            return Some(sent);
        }
        if spared.len() == taken.len() {
            contest.left = left_on(live, &manager);
            return None;
        }
        slot.is_sparing = true;
        Some(lost_fields::without(&sent, &spared))
    }
}

/// Which fields of a live object are ours, by their digest.
fn left_on(live: &Live, manager: &str) -> Option<Digest> {
    Some(live.managed.get(manager).copied().unwrap_or_default())
}

/// What of a manifest is not ours on a live object.
fn taken(live: &Live, manager: &str, manifest: &Json) -> BTreeSet<Path> {
    let object = live.object.as_deref().unwrap_or(&Json::Null);
    let ours = managed_fields::entries(object).find(|entry| entry.is_of(manager));
    lost_fields::lacking(ours.and_then(managed_fields::Entry::fields).unwrap_or(&Json::Null), manifest)
}
