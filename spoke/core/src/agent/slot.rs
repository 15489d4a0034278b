//! One object of a bundle: what is wanted of it, what is known of it, and what follows.

use proto_model::annotations::Prune;
use proto_model::{Digest, Health, Identity, Wishes, limits};

use super::bundle::{Attempt, Trouble};
use super::classes::Class;
use super::contest::{Contest, Correction};
use crate::ledger::inventory::Tracked;
use crate::object::diff::{self, Seen, Sight, Verdict, Why};
use crate::object::leftover_fields::Rejection;
use crate::object::manual_fields;
use crate::object::order::Stage;
use crate::object::target::Target;
use crate::port::FieldPath;

/// One object of a bundle's inventory, with what is wanted and known of it.
#[derive(Debug, Default)]
pub(super) struct Slot {
    /// What the bundle wants; `None`: it shall go.
    pub(super) target: Option<Target>,
    /// Digest of what is wanted, marks included.
    pub(super) bound: Digest,
    /// Its line of the inventory.
    pub(super) tracked: Tracked,
    /// Whether the durable inventory has that line.
    pub(super) is_durable: bool,
    /// Whether the process before this one had it.
    pub(super) is_inherited: bool,
    pub(super) sight: Sight,
    /// When it was last looked for and not there, on the monotonic clock.
    pub(super) absent_at: u64,
    /// The run of its kind's watch in which the watch last told of it.
    pub(super) seen_in: Option<u32>,
    /// Something happened that only a look can tell.
    pub(super) look: bool,
    /// It did while a request was under way, whose answer may be older.
    pub(super) is_overtaken: bool,
    /// Whether a dry-run of what is wanted found nothing against it, or could not tell.
    pub(super) is_rehearsed: bool,
    /// When to look at it without a reason, where it may not be watched.
    pub(super) look_at: Option<u64>,
    /// Until when a status is waited for, on the monotonic clock.
    pub(super) status_until: Option<u64>,
    /// Whether a request about it is under way.
    pub(super) is_busy: bool,
    /// Whether it was applied since it was last seen: it may be there by now.
    pub(super) is_sent: bool,
    /// Whether it was looked at since it was last applied.
    pub(super) is_looked_at: bool,
    pub(super) trouble: Option<Trouble>,
    /// Whether the API server took our deletion of it, or may have before this process began: once it is gone, that counts
    /// against the permit.
    pub(super) was_deleted: bool,
    /// A field can't be changed: delete and apply anew.
    pub(super) recreate: bool,
    /// Somebody else's, to be made only where there is none: it is left as it was found.
    pub(super) is_left: bool,
    /// Whether an autoscaler that no bundle brings scales it, once that was looked up.
    pub(super) is_scaled: Option<bool>,
    /// Of a volume claim: what is known of its class.
    pub(super) class: Class,
    /// Whether the services that it calls were seen to answer.
    pub(super) is_answered: bool,
    pub(super) endpoint_wait_since: Option<u64>,
    pub(super) rejection: Rejection,
    /// Fields were claimed so that the next apply removes them.
    pub(super) has_claimed_fields: bool,
    /// When it was put right lately.
    pub(super) corrected: Vec<Correction>,
    /// Who changed it, while it is drifted, and what is being put right.
    pub(super) changed_by: Option<String>,
    pub(super) mending: Option<Why>,
    /// What of it somebody keeps changing back, once that was looked up.
    pub(super) contest: Option<Contest>,
    /// Whether the apply that is under way leaves out what is contested.
    pub(super) is_sparing: bool,
    /// Whether another bundle's text of a shared object is in force instead of this one's.
    pub(super) overruled: Overruled,
}

/// Whose text of a shared object is in force instead of a bundle's own, in words.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Overruled {
    #[default]
    No,
    /// Another bundle wants another text.
    Surely(String),
    /// It is as another bundle made it, of which it is not known yet what it wants now.
    Maybe(String),
}

impl Overruled {
    pub(super) fn surely(first: &str) -> Self {
        let says = "wants it; this bundle's text differs, and is applied once that one lets go";
        Self::Surely(format!("is as bundle {first} {says}"))
    }

    pub(super) fn maybe(first: &str) -> Self {
        Self::Maybe(format!("is as bundle {first} made it; what that one wants now is not known yet"))
    }

    fn words(&self) -> &str {
        match self {
            Self::No => "",
            Self::Surely(words) | Self::Maybe(words) => words,
        }
    }
}

impl Slot {
    pub(super) fn of(tracked: Tracked, is_durable: bool) -> Self {
        Self { tracked, is_durable, ..Self::default() }
    }

    /// Whether what is wanted was applied, or is made only once and there.
    pub(super) fn is_applied(&self) -> bool {
        self.tracked.applied == Some(self.bound)
            || self.is_kept_as_made()
            || self.is_finished_as_wanted()
            || self.is_overruled()
            || self.is_idle_hook() && self.sight == Sight::Absent
    }

    /// Whether it came to its end as it is wanted and is gone, whatever marks it bore.
    fn is_finished_as_wanted(&self) -> bool {
        let wanted = self.target.as_ref().map(|target| target.content);
        self.sight == Sight::Absent
            && !self.is_sent
            && self.tracked.finished.is_some()
            && wanted.is_some()
            && self.tracked.finished_content == wanted
    }

    /// Notes that it came to its end, and what did.
    pub(super) fn finish(&mut self, has_succeeded: bool) {
        self.tracked.finished = Some(has_succeeded);
        self.tracked.finished_content = self.target.as_ref().map(|target| target.content);
    }

    /// Whether it is there and, made once, is changed no more.
    fn is_kept_as_made(&self) -> bool {
        let is_own =
            matches!(self.sight, Sight::Live(_)) && self.tracked.uid.is_some() && self.tracked.former.is_none();
        // What is left as it was found may have been another bundle's until then.
        self.is_made_once() && (self.is_left || is_own)
    }

    /// Whether it is there as another bundle wants it, and left so.
    fn is_overruled(&self) -> bool {
        self.overruled != Overruled::No && matches!(self.sight, Sight::Live(_)) && self.tracked.uid.is_some()
    }

    /// Why it is not said to be applied although the bundle goes on: another one may want what was never applied of this.
    pub(super) fn awaits_other(&self) -> Option<&str> {
        let is_open = matches!(self.overruled, Overruled::Maybe(_)) && self.tracked.applied != Some(self.bound);
        (is_open && self.is_overruled()).then(|| self.overruled.words())
    }

    /// Whether it is to be made where there is none, and never changed.
    pub(super) fn is_made_once(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.wishes.create_only)
    }

    /// Whether it is there, was another bundle's and is changed in nothing but whose it is.
    pub(super) fn is_taken_as_made(&self) -> bool {
        self.is_made_once() && self.tracked.former.is_some() && matches!(self.sight, Sight::Live(_))
    }

    /// Whether somebody asked, on the live object, that hands are kept off it.
    pub(super) fn is_hands_off(&self) -> bool {
        matches!(&self.sight, Sight::Live(seen) if seen.hands_off)
    }

    /// Notes which one is there, by its marks. Whether that was known.
    pub(super) fn resolve(&mut self, uid: &str) -> bool {
        // Another one with our marks stands in its place, as after a restore: what was applied to the first says nothing
        // of it.
        if self.target.is_some() && self.tracked.uid.as_ref().is_some_and(|one| one != uid) {
            self.forget_what_was_there();
        }
        if self.tracked.uid.is_some() {
            return true;
        }
        self.tracked.uid = Some(uid.to_owned());
        // An end that is remembered was that of one before it.
        self.tracked.finished = None;
        self.tracked.finished_content = None;
        false
    }

    /// Before it is made anew, where it was there: what is made has another uid. Should the answer to that be lost, the
    /// owner mark must tell that it is ours: the old uid leaves the ledger first. Whether there was one.
    pub(super) fn forget_old_uid(&mut self) -> bool {
        let is_old = self.sight == Sight::Absent && self.tracked.uid.take().is_some();
        if is_old {
            self.tracked.former = None;
            self.is_durable = false;
        }
        is_old
    }

    /// The object that was there is no more: whatever has its name is another one.
    pub(super) fn forget_what_was_there(&mut self) {
        self.recreate = false;
        self.tracked.uid = None;
        self.tracked.applied = None;
        self.tracked.managed = None;
        self.tracked.finished = None;
        self.tracked.finished_content = None;
    }

    /// What is still to be done about it: a failure of that is known until it is judged anew.
    pub(super) fn awaited(&self) -> Attempt {
        if self.target.is_some() { Attempt::Apply } else { Attempt::Delete }
    }

    /// Whether it asks to stay when it is wanted no more: as it was applied, or on the live object.
    pub(super) fn is_kept(&self) -> bool {
        let is_kept_live = matches!(&self.sight, Sight::Live(seen) if seen.is_kept);
        self.tracked.wishes.prune == Prune::Keep || is_kept_live
    }

    /// What its annotations ask for, as it is wanted; as it was applied where it is wanted no more.
    pub(super) fn wishes(&self) -> &Wishes {
        self.target.as_ref().map_or(&self.tracked.wishes, |target| &target.wishes)
    }

    /// Whether other content than what is wanted is known to be there.
    pub(super) fn is_replaced(&self) -> bool {
        self.tracked.applied.is_some_and(|applied| applied != self.bound)
    }

    /// Whether it is to be deleted to be made anew.
    pub(super) fn is_to_be_made_anew(&self) -> bool {
        self.recreate && self.target.is_some() || self.is_stale_hook()
    }

    pub(super) fn verdict(&self) -> Verdict {
        self.judged(self.look)
    }

    fn judged(&self, look: bool) -> Verdict {
        match diff::verdict(self.bound, &self.tracked, &self.sight, look) {
            Verdict::Look if self.is_left && !look => Verdict::Settled,
            Verdict::Apply(Why::Content) if self.is_finished_as_wanted() => Verdict::Settled,
            Verdict::Apply(Why::Content | Why::Drifted) if self.is_kept_as_made() || self.is_overruled() => {
                Verdict::Settled
            }
            Verdict::Apply(_) if self.is_idle_hook() && self.sight == Sight::Absent => Verdict::Settled,
            Verdict::Settled if self.is_strict() && self.manual_fields().next().is_some() => {
                Verdict::Apply(Why::Drifted)
            }
            verdict => verdict,
        }
    }

    /// Whether somebody changed or removed the object and it was not put right.
    pub(super) fn is_drifted(&self) -> bool {
        matches!(self.judged(false), Verdict::Apply(Why::Drifted | Why::Missing)) || self.has_manual_fields()
    }

    pub(super) fn is_strict(&self) -> bool {
        self.target.as_ref().is_some_and(|target| target.is_strict)
    }

    /// Fields that people set with kubectl and the bundle neither sets nor ignores.
    pub(super) fn manual_fields(&self) -> impl Iterator<Item = &FieldPath> {
        let (fields, ignored) = match (&self.sight, &self.target) {
            (Sight::Live(seen), Some(target)) if !target.wishes.create_only => (&*seen.manual_fields, &*target.ignored),
            _ => (&[][..], &[][..]),
        };
        fields.iter().filter(|path| !ignored.iter().any(|pointer| manual_fields::is_covered(path, pointer)))
    }

    /// Whether added fields are its only drift.
    pub(super) fn has_manual_fields(&self) -> bool {
        self.manual_fields().next().is_some() && self.contest.is_none() && self.judged(false) == Verdict::Settled
    }

    /// Whether the next apply would give up `spec.replicas`, which resets it to one.
    pub(super) fn drops_replicas(&self) -> bool {
        let is_owned = matches!(&self.sight, Sight::Live(seen) if seen.owns_replicas);
        is_owned && self.target.as_ref().is_some_and(|target| !target.sets_replicas)
    }

    /// The health that it shows, whatever was applied.
    pub(super) fn health(&self) -> (Health, &str) {
        match &self.sight {
            _ if self.is_left || self.is_idle_hook() => (Health::Healthy, ""),
            Sight::Unknown => (Health::Unknown, "was not seen since the spoke started"),
            Sight::Foreign => (Health::Degraded, ""),
            Sight::Live(_) if self.awaits_status() => {
                (Health::Progressing, "waits for its controller to write a status")
            }
            Sight::Live(_) if self.waits_for_volume().is_some() => {
                (Health::Progressing, self.waits_for_volume().unwrap_or_default())
            }
            Sight::Live(seen) if seen.assessment.message.is_empty() => (seen.assessment.health, self.overruled.words()),
            Sight::Live(seen) => (seen.assessment.health, &seen.assessment.message),
            Sight::Absent => match self.tracked.finished {
                Some(true) => (Health::Healthy, ""),
                Some(false) => (Health::Degraded, "failed, and was cleaned away; change it in Git to run it again"),
                None => (Health::Progressing, "is missing"),
            },
        }
    }

    /// The object is somebody else's, as the message says: it is looked at again after a while.
    pub(super) fn stand_back(&mut self, message: String, seed: &str, now: u64) {
        self.sight = Sight::Foreign;
        let before = self.trouble.take();
        self.trouble = Some(Trouble::stated(before.as_ref(), Attempt::Look, message, true, seed, now));
    }

    /// Whether it waits because the object is somebody else's; its watch may have told of that object since.
    pub(super) fn stands_back(&self) -> bool {
        let is_refused = self.trouble.as_ref().is_some_and(|trouble| trouble.attempt == Attempt::Look);
        is_refused && self.target.is_some() && self.tracked.uid.is_none()
    }

    /// Whether the object counts among those that the bundle owns.
    pub(super) fn exists(&self) -> bool {
        self.tracked.uid.is_some() && !matches!(self.sight, Sight::Absent | Sight::Foreign)
    }

    /// Whether it is still the very object that the bundle made, as far as was seen: another in its place may be
    /// another bundle's.
    pub(super) fn is_there_as_made(&self) -> bool {
        let is_another = matches!(&self.sight, Sight::Live(seen) if Some(&seen.uid) != self.tracked.uid.as_ref());
        self.exists() && !is_another
    }

    /// Whether it was not there when it was looked for, and that is a while ago.
    pub(super) fn is_long_absent(&self, now: u64) -> bool {
        self.sight == Sight::Absent && now.saturating_sub(self.absent_at) >= limits::ABSENT_MILLIS
    }

    /// Whether it goes before the new objects come.
    pub(super) fn goes_first(&self) -> bool {
        self.target.is_none() && self.tracked.wishes.prune == Prune::First
    }

    /// Whether something that it calls must answer before it is made.
    pub(super) fn waits_for_services(&self) -> bool {
        let calls = self.target.as_ref().is_some_and(|target| !target.calls.is_empty());
        calls && !self.is_answered && !self.exists()
    }

    /// The stage in which it goes, in reverse.
    pub(super) fn removal_stage(&self, identity: &Identity) -> Stage {
        Stage::of(&identity.kind, self.tracked.order)
    }

    /// Takes a sight unless a newer one is known.
    pub(super) fn take_sight(&mut self, seen: Seen) {
        match &self.sight {
            Sight::Live(known) if known.uid == seen.uid && known.resource_version > seen.resource_version => {}
            _ => self.sight = Sight::Live(seen),
        }
    }

    /// A Job that cleans itself away and went while nobody watched has ended, and counts as done: how it ended nobody can
    /// tell, and run again it may do harm.
    pub(super) fn note_unseen_end(&mut self, run: Option<u32>) {
        let was_watched = self.seen_in.is_some() && self.seen_in == run;
        let expires = self.target.as_ref().is_some_and(|target| target.expires);
        let was_there = self.tracked.uid.is_some() && self.tracked.applied == Some(self.bound) && !self.is_sent;
        if expires && was_there && !was_watched && self.tracked.finished.is_none() {
            self.finish(true);
        }
    }

    /// Remembers that a Job came to its end as applied.
    pub(super) fn note_finish(&mut self) -> bool {
        let Sight::Live(seen) = &self.sight else {
            return false;
        };
        // One that is deleted when it failed must not run again for that.
        let has_failed = self.wishes().delete_failed && seen.assessment.health == Health::Degraded;
        let finished = seen.assessment.finished.or(has_failed.then_some(false));
        let is_news = finished.is_some() && self.is_applied() && self.tracked.finished != finished;
        if let Some(has_succeeded) = finished.filter(|_| is_news) {
            self.finish(has_succeeded);
            // Written down before it is cleaned away.
            self.is_durable &= !self.is_to_be_cleaned();
        }
        is_news
    }
}
