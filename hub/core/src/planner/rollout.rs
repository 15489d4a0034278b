//! What comes next in a rollout, and why a cluster waits.

mod lint;
#[cfg(test)]
mod tests;
mod waves;

use std::borrow::Cow;
use std::ops::Bound;

use proto_model::limits;
use roaring::RoaringBitmap;

pub use lint::notes;
pub use waves::{Candidate, Places, Waves, at_least_one, by_wave, places};

use crate::source::catalog::spec::{Offline, OnFailure, RolloutPolicySpec, Wave};
use crate::source::catalog::{Amount, Span};
use crate::state::command::Bits;
use crate::state::rollout::{Place, Rollout, Said, State, Step};

/// What is seen of the clusters of one bundle. Sets of cluster numbers.
#[derive(Clone, Copy, Debug)]
pub struct Sight<'a> {
    /// The clusters of each place, by their present labels.
    pub places: &'a Places,
    /// Clusters that are not assigned their goal.
    pub off: &'a RoaringBitmap,
    /// Of these, those that the guard holds, or that wait for another bundle to move: their wave waits with them.
    pub held: &'a RoaringBitmap,
    /// Of these, those that are left alone for reasons of their own, such as a suspension: nobody waits for them once
    /// somebody has tried the goal.
    pub left_alone: &'a RoaringBitmap,
    /// Those of them that get it once that ends: until then they are as good as away.
    pub suspended: &'a RoaringBitmap,
    /// Clusters that are not heard, for a moment or for longer.
    pub away: &'a RoaringBitmap,
    /// Those of them that are not heard for so long that it counts.
    pub silent: &'a RoaringBitmap,
    /// Those of them that never joined: they have nothing to wait for, and nothing that could fail.
    pub unjoined: &'a RoaringBitmap,
    /// Clusters that said that their goal is Applied and Healthy.
    pub well: &'a RoaringBitmap,
    /// Clusters that said that their goal can't be applied.
    pub broken: &'a RoaringBitmap,
    /// Clusters in which the bundle waits for another one that it depends on.
    pub blocked: &'a RoaringBitmap,
    /// Clusters whose window is closed.
    pub shut: &'a RoaringBitmap,
    /// Fleet time, in milliseconds.
    pub now_millis: u64,
    /// Whether silence may be the hub's own fault: then nothing begins, and nothing fails.
    pub is_impaired: bool,
}

/// What comes next.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Look {
    /// Steps, in order; they come before the moves.
    pub steps: Vec<Step>,
    /// Clusters that may be given the goal now.
    pub start: RoaringBitmap,
    /// What keeps others from being taken along with another bundle.
    pub bounds: Bounds,
    /// When to look again although nothing happened. Fleet time, in milliseconds.
    pub again_at_millis: Option<u64>,
}

/// Clusters that are not to get the goal now, by the reason.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Bounds {
    /// Those of these places: somebody is still to agree to it.
    pub asked: Vec<Place>,
    /// Their window is closed.
    pub shut: RoaringBitmap,
    /// Those of these places, which come later.
    pub later: Vec<Place>,
    /// Whether nothing begins anywhere, since silence may be the hub's own fault.
    pub is_impaired: bool,
}

/// Works out what comes next. Looking again at once, with the steps taken and the clusters started, gives nothing new.
#[must_use]
pub fn look(rollout: &Rollout, sight: &Sight<'_>) -> Look {
    let mut now = rollout.clone();
    let mut steps = Vec::new();
    while let Some(step) = next(&now, sight) {
        now.take(&step, sight.now_millis);
        steps.push(step);
    }
    let turn = Turn { rollout: &now, sight };
    let (start, bounds, again_at_millis) = (turn.start(), turn.bounds(), turn.again_at());
    steps.extend(some(&(&start & sight.blocked) - &now.waiting.0, Step::Waits));
    Look { steps, start, bounds, again_at_millis }
}

/// The next step. Each brings the rollout closer to where none is left.
fn next(rollout: &Rollout, sight: &Sight<'_>) -> Option<Step> {
    let turn = Turn { rollout, sight };
    turn.notice().or_else(|| turn.judge()).or_else(|| turn.advance())
}

/// A rollout and what is seen.
struct Turn<'a> {
    rollout: &'a Rollout,
    sight: &'a Sight<'a>,
}

fn some(clusters: RoaringBitmap, step: fn(Bits) -> Step) -> Option<Step> {
    (!clusters.is_empty()).then(|| step(Bits(clusters)))
}

impl<'a> Turn<'a> {
    fn late(&self) -> RoaringBitmap {
        self.rollout.late.keys().copied().collect()
    }

    /// What changed of the clusters that have the goal, and of those that were away.
    fn notice(&self) -> Option<Step> {
        let (rollout, sight) = (self.rollout, self.sight);
        if sight.is_impaired {
            return None;
        }
        let has_it = &rollout.moved.0 - sight.off;
        let late = self.late();
        let is_said = |cluster: &u32| late.contains(*cluster) || !self.has_soaked(*cluster);
        let silent: RoaringBitmap = (&has_it & sight.silent).iter().filter(is_said).collect();
        let well = sight.well - silent;
        some(&(&has_it - &well) - &late, Step::Late)
            .or_else(|| some(&(&late & &well) & &has_it, Step::Well))
            .or_else(|| some(&(&late & sight.blocked) - &rollout.waiting.0, Step::Waits))
            .or_else(|| some(&rollout.waiting.0 - sight.blocked, Step::Goes))
            .or_else(|| some(&rollout.aside.0 - (sight.silent | sight.suspended), Step::Heard))
    }

    /// Whether a cluster that is not heard was well on the goal before that for as long as its wave soaks. Sites go dark:
    /// then it says nothing about what they run.
    fn has_soaked(&self, cluster: u32) -> bool {
        let rollout = self.rollout;
        if rollout.state == State::Done || rollout.passed.contains(cluster) {
            return true;
        }
        let soak = rollout.at.as_ref().map_or(0, |at| self.soak_millis(at));
        // A new leader waits for another grace before it calls anybody silent.
        let unheard = 2 * limits::SILENCE_GRACE_SECS * 1_000;
        rollout.well.get(&cluster).is_some_and(|since| since + soak + unheard <= self.sight.now_millis)
    }

    /// Who failed, and whether that is too many.
    fn judge(&self) -> Option<Step> {
        let (rollout, sight) = (self.rollout, self.sight);
        if sight.is_impaired {
            return None;
        }
        let deadline = rollout.policy.deadline.secs * 1_000;
        let is_over = |(cluster, since): &(&u32, &u64)| {
            !rollout.waiting.contains(**cluster) && sight.now_millis >= **since + deadline
        };
        let mut failed: RoaringBitmap = rollout.late.iter().filter(is_over).map(|(cluster, _)| *cluster).collect();
        failed |= (self.late() & sight.broken) - &rollout.retried.0;
        if self.offline() == Offline::Fail && !rollout.is_asked() {
            let begun = self.turned_up_silent() - sight.unjoined;
            failed |= if rollout.is_hasty() { begun } else { begun - sight.shut };
        }
        some((failed - &rollout.skipped.0) - &rollout.failed.0, Step::Fail).or_else(|| self.spent().map(Step::Stop))
    }

    /// What silence before its turn counts. A way back waits for nobody, and fails for nobody's silence.
    fn offline(&self) -> Offline {
        if self.rollout.is_back { Offline::Skip } else { self.rollout.policy.offline }
    }

    /// Clusters whose turn has come, and that are not heard.
    fn turned_up_silent(&self) -> RoaringBitmap {
        let members = self.rollout.at.as_ref().and_then(|at| self.sight.places.get(at));
        members.map(|members| &(members & self.sight.off) & self.sight.silent).unwrap_or_default()
    }

    /// The first place in which more failed than may.
    fn spent(&self) -> Option<Place> {
        let rollout = self.rollout;
        let is_strict = rollout.policy.on_failure != OnFailure::Continue && !self.rollout.is_hasty();
        if !is_strict || rollout.state != State::Running {
            return None;
        }
        let failed = (&rollout.failed.0 - &rollout.forgiven.0) - &rollout.skipped.0;
        let is_spent = |(_, members): &(&Place, &RoaringBitmap)| {
            members.intersection_len(&failed) > rollout.policy.failure_budget.of(members.len())
        };
        self.sight.places.iter().find(is_spent).map(|(place, _)| place.clone())
    }

    /// What comes once the place under way is done.
    fn advance(&self) -> Option<Step> {
        let (rollout, sight) = (self.rollout, self.sight);
        if rollout.state != State::Running || sight.is_impaired {
            return None;
        }
        let Some(at) = &rollout.at else {
            let ends = if rollout.is_back { sight.places.last_key_value() } else { sight.places.first_key_value() };
            return Some(ends.map_or(Step::End, enter));
        };
        let nobody = RoaringBitmap::new();
        let members = sight.places.get(at).unwrap_or(&nobody);
        if *members != rollout.members.0 {
            return Some(Step::Members(Bits(members.clone())));
        }
        // Where a wave takes only some, others stand in for those: all that are absent are known at once.
        let takes_some = self.wave(at).take.is_some();
        let mut aside = sight.off & (sight.silent | sight.suspended);
        if !takes_some {
            aside &= members;
        }
        aside -= &rollout.aside.0;
        if self.offline() != Offline::Skip {
            aside &= sight.unjoined | sight.suspended;
        }
        if let Some(step) = some(aside, Step::Aside) {
            return Some(step);
        }
        if !self.open(members).is_empty() || self.under_way(members) > 0 || self.is_asked(at, members) {
            return None;
        }
        if !self.is_tried(at) && !(members & &rollout.aside.0).is_subset(&rollout.skipped.0) {
            return None;
        }
        if self.soaks_until(members).is_some_and(|end| end > sight.now_millis) {
            return None;
        }
        // Who is away for a moment may come back and say anything; if not, it counts as silent soon.
        let has_it = members & &rollout.moved.0;
        if (&has_it & &(sight.away - sight.silent)).iter().any(|cluster| !self.has_soaked(cluster)) {
            return None;
        }
        let after = (Bound::Excluded(at), Bound::Unbounded);
        let next = match rollout.is_back {
            true => sight.places.range::<Place, _>(..at).next_back(),
            false => sight.places.range::<Place, _>(after).next(),
        };
        Some(next.map_or(Step::End, enter))
    }

    /// A goal that nobody has tried is not let loose on the others because the first ones are away. A wave that does not
    /// soak was to prove nothing.
    fn is_tried(&self, at: &Place) -> bool {
        // Others may have some of it from a rollout before.
        let (rollout, moved) = (self.rollout, &self.rollout.moved.0);
        let has_moved = !moved.is_disjoint(&rollout.members.0) || !moved.is_disjoint(&rollout.passed.0);
        has_moved || self.rollout.is_hasty() || self.wave(at).soak == Span::default()
    }

    /// Whether a place waits for somebody's word. Also for those that are away, or not there yet: nobody would be asked once
    /// they come.
    fn is_asked(&self, place: &Place, members: &RoaringBitmap) -> bool {
        self.rollout.waits_for_word(place) && !(members & self.sight.off).is_subset(&self.rollout.skipped.0)
    }

    /// Members that are still to get the goal.
    fn open(&self, members: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, sight) = (self.rollout, self.sight);
        let mut open = members & sight.off;
        open -= sight.left_alone;
        open -= &rollout.aside.0;
        open -= &rollout.skipped.0;
        // One that was silent and counts as failed is not waited for.
        open -= &(&rollout.failed.0 & sight.silent);
        open
    }

    /// When a place whose members are all well has been so for long enough; `None` where nothing moved there.
    fn soaks_until(&self, members: &RoaringBitmap) -> Option<u64> {
        let at = self.rollout.at.as_ref()?;
        let has_moved = !members.is_disjoint(&self.rollout.moved.0);
        has_moved.then_some(self.rollout.well_since + self.soak_millis(at))
    }

    fn soak_millis(&self, place: &Place) -> u64 {
        if self.rollout.is_hasty() { 0 } else { self.wave(place).soak.secs * 1_000 }
    }

    fn wave(&self, place: &Place) -> Cow<'a, Wave> {
        wave(&self.rollout.policy, place)
    }

    fn under_way(&self, members: &RoaringBitmap) -> u64 {
        ((&(&self.late() & members) - &self.rollout.failed.0) - &self.rollout.skipped.0).len()
    }

    fn slots(&self, place: &Place, members: &RoaringBitmap) -> u64 {
        slots(&self.rollout.policy, place, members.len())
    }

    /// Clusters that may be given the goal now: those of the place under way, and those that missed an earlier one.
    fn start(&self) -> RoaringBitmap {
        let (rollout, sight) = (self.rollout, self.sight);
        let mut start = RoaringBitmap::new();
        if !matches!(rollout.state, State::Running | State::Done) || sight.is_impaired {
            return start;
        }
        for (place, members) in sight.places {
            let is_now = rollout.at.as_ref() == Some(place);
            if !is_now && !rollout.has_passed(place) || is_now && rollout.waits_for_word(place) {
                continue;
            }
            let mut able = members & sight.off;
            able -= sight.held;
            able -= sight.left_alone;
            able -= sight.away;
            able -= &rollout.skipped.0;
            if !self.rollout.is_hasty() {
                able -= sight.shut;
            }
            // Who missed its wave waits for others that did, and those under way wait for everybody.
            let late = if is_now { rollout.under_way() } else { self.under_way(members) };
            let taken = late + if is_now { start.len() } else { 0 };
            let free = self.slots(place, members).saturating_sub(taken);
            start.extend(able.iter().take(usize::try_from(free).unwrap_or(usize::MAX)));
        }
        start
    }

    fn bounds(&self) -> Bounds {
        let (rollout, sight) = (self.rollout, self.sight);
        let shut = if rollout.is_hasty() { RoaringBitmap::new() } else { sight.shut.clone() };
        let mut bounds = Bounds { shut, is_impaired: sight.is_impaired, ..Bounds::default() };
        for place in sight.places.keys().filter(|place| !rollout.has_passed(place)) {
            if rollout.is_asked() || rollout.waits_for_word(place) {
                bounds.asked.push(place.clone());
            }
            if rollout.at.as_ref() != Some(place) {
                bounds.later.push(place.clone());
            }
        }
        bounds
    }

    /// When time alone changes something.
    fn again_at(&self) -> Option<u64> {
        let (rollout, sight) = (self.rollout, self.sight);
        let deadline = rollout.policy.deadline.secs * 1_000;
        let counts = |cluster: &u32| !rollout.waiting.contains(*cluster) && !rollout.failed.contains(*cluster);
        let late = rollout.late.iter().filter(|(cluster, _)| counts(cluster)).map(|(_, since)| since + deadline);
        let soaked = self.soaks_until(&rollout.members.0).filter(|_| rollout.state == State::Running);
        late.chain(soaked).filter(|at| *at > sight.now_millis).min()
    }
}

fn enter((place, members): (&Place, &RoaringBitmap)) -> Step {
    Step::Enter(place.clone(), Bits(members.clone()))
}

fn wave<'a>(policy: &'a RolloutPolicySpec, place: &Place) -> Cow<'a, Wave> {
    policy.waves.get(place.wave as usize).map_or_else(|| Cow::Owned(behind()), Cow::Borrowed)
}

/// How many clusters of a place, of so many, may be under way at the same time.
#[must_use]
pub fn slots(policy: &RolloutPolicySpec, place: &Place, members: u64) -> u64 {
    at_least_one(wave(policy, place).max_concurrent, members)
}

/// The wave of clusters that match none.
fn behind() -> Wave {
    Wave { max_concurrent: Amount::Percent(25), ..Wave::default() }
}

/// How far a place is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stand {
    /// Its turn comes.
    Later,
    /// It waits for somebody's word.
    Approval,
    /// Some of its clusters are still to get the goal, or well on it.
    UnderWay,
    /// All are well, until this time. Fleet time, in milliseconds.
    Soaks(u64),
    /// The rollout does not go on there.
    Stopped,
    /// It is behind the rollout.
    Done,
}

/// How far a place is, and how many clusters may be under way there.
#[must_use]
pub fn stand(rollout: &Rollout, sight: &Sight<'_>, place: &Place) -> (Stand, u64) {
    let turn = Turn { rollout, sight };
    let nobody = RoaringBitmap::new();
    let members = sight.places.get(place).unwrap_or(&nobody);
    let slots = turn.slots(place, members);
    if rollout.has_passed(place) {
        return (Stand::Done, slots);
    }
    if rollout.at.as_ref() != Some(place) {
        return (Stand::Later, slots);
    }
    if rollout.state != State::Running {
        return (Stand::Stopped, slots);
    }
    if turn.is_asked(place, members) {
        return (Stand::Approval, slots);
    }
    let are_well = turn.open(members).is_empty() && turn.under_way(members) == 0;
    let soaks = turn.soaks_until(members).filter(|at| are_well && *at > sight.now_millis);
    (soaks.map_or(Stand::UnderWay, Stand::Soaks), slots)
}

/// Clusters that are absent, and without which a place is not done.
#[must_use]
pub fn awaited(rollout: &Rollout, sight: &Sight<'_>, place: &Place) -> RoaringBitmap {
    let turn = Turn { rollout, sight };
    let is_under_way = rollout.state == State::Running && rollout.at.as_ref() == Some(place);
    let Some(members) = sight.places.get(place).filter(|_| is_under_way) else { return RoaringBitmap::new() };
    let open = turn.open(members);
    // Who was set aside is waited for as long as nobody else tries the goal.
    let is_held_up = open.is_empty() && !turn.is_tried(place);
    let aside = if is_held_up { (members & &rollout.aside.0) - &rollout.skipped.0 } else { RoaringBitmap::new() };
    (open & sight.silent) | aside
}

/// Why a rollout does not give a cluster the goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Its wave comes later. Which is under way, and until when it soaks, where it does. Fleet time, in milliseconds.
    Wave {
        /// Its own place.
        place: Place,
        /// The place under way.
        at: Option<Place>,
        /// When that one has soaked.
        soaks_until_millis: Option<u64>,
        /// Whether that one waits for somebody's word.
        is_asked: bool,
    },
    /// As many clusters as may are under way.
    Slot {
        /// How many may.
        slots: u64,
    },
    /// Its wave begins when an operator agrees.
    Approval {
        /// The wave, by its place in the policy.
        wave: u32,
    },
    /// Its window is closed.
    Window,
    /// It is not heard.
    Offline,
    /// An operator took it out.
    Skipped,
    /// Too many clusters failed in a place.
    Failed(Place),
    /// Somebody stopped the rollout for a while.
    Paused(Said),
    /// Somebody ended the rollout.
    Aborted(Said),
    /// Silence may be the hub's own fault.
    Impaired,
}

/// Why a cluster that is not at its goal, and that nothing else holds, is not given it; `None`: it is, with the next entry.
#[must_use]
pub fn why(rollout: &Rollout, sight: &Sight<'_>, cluster: u32) -> Option<Wait> {
    let turn = Turn { rollout, sight };
    let (place, members) = sight.places.iter().find(|(_, members)| members.contains(cluster))?;
    let is_now = rollout.at.as_ref() == Some(place);
    if rollout.skipped.contains(cluster) {
        return Some(Wait::Skipped);
    }
    if sight.silent.contains(cluster) {
        return Some(if sight.is_impaired { Wait::Impaired } else { Wait::Offline });
    }
    match &rollout.state {
        State::Failed(place) => return Some(Wait::Failed(place.clone())),
        State::Paused(said) => return Some(Wait::Paused(said.clone())),
        State::Aborted(said) => return Some(Wait::Aborted(said.clone())),
        State::Running | State::Done => {}
    }
    if sight.is_impaired {
        return Some(Wait::Impaired);
    }
    if !is_now && !rollout.has_passed(place) {
        let are_well = turn.under_way(&rollout.members.0) == 0;
        let soaks_until_millis = turn.soaks_until(&rollout.members.0).filter(|at| are_well && *at > sight.now_millis);
        let is_asked = rollout.at.as_ref().is_some_and(|at| rollout.waits_for_word(at));
        return Some(Wait::Wave { place: place.clone(), at: rollout.at.clone(), soaks_until_millis, is_asked });
    }
    if is_now && rollout.waits_for_word(place) {
        return Some(Wait::Approval { wave: place.wave });
    }
    if sight.shut.contains(cluster) && !rollout.is_hasty() {
        return Some(Wait::Window);
    }
    let slots = turn.slots(place, members);
    if rollout.under_way() >= slots {
        return Some(Wait::Slot { slots });
    }
    sight.away.contains(cluster).then_some(Wait::Offline)
}
