//! Evaluates a rollout: its next steps, the clusters that may be updated now, and the reason why a cluster waits.

mod lint;
#[cfg(test)]
mod tests;
mod waves;

use std::borrow::Cow;
use std::ops::Bound;

use proto_model::limits;
use roaring::RoaringBitmap;

pub use lint::notes;
pub use waves::{Candidate, Places, Waves, at_least_one, by_wave, places, wave_label};

use crate::source::catalog::spec::{Offline, OnFailure, RolloutPolicySpec, Wave};
use crate::source::catalog::{Amount, Span};
use crate::state::command::Bits;
use crate::state::rollout::{Place, Rollout, Said, State, Step};

/// The current condition of one bundle's clusters, as sets of cluster numbers.
#[derive(Clone, Copy, Debug)]
pub struct Sight<'a> {
    /// The members of each group, by current labels.
    pub places: &'a Places,
    pub off: &'a RoaringBitmap,
    /// Off-goal clusters that are held by the guard or wait for another bundle's move. Their wave waits for them.
    pub held: &'a RoaringBitmap,
    /// Off-goal clusters that cannot move for their own reasons, such as a suspension. Their wave does not wait for
    /// them once another cluster has tried the goal.
    pub left_alone: &'a RoaringBitmap,
    /// Excluded clusters that get the goal when the exclusion ends. Until then they are treated as offline.
    pub suspended: &'a RoaringBitmap,
    /// Clusters without a stream, however briefly.
    pub away: &'a RoaringBitmap,
    /// Clusters that have been disconnected for longer than the grace period.
    pub silent: &'a RoaringBitmap,
    /// Offline clusters that never enrolled. They are not waited for and cannot fail.
    pub unjoined: &'a RoaringBitmap,
    /// Clusters that reported their goal as Applied and Healthy.
    pub well: &'a RoaringBitmap,
    /// Clusters that reported that their goal cannot be applied.
    pub broken: &'a RoaringBitmap,
    /// Clusters in which the bundle waits for a dependency.
    pub blocked: &'a RoaringBitmap,
    pub shut: &'a RoaringBitmap,
    /// Fleet time.
    pub now_millis: u64,
    /// Whether the hub itself may be the cause of disconnections. No cluster starts or fails while this is set.
    pub is_impaired: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Look {
    /// Applied in order, before the moves.
    pub steps: Vec<Step>,
    /// Clusters that may be assigned the goal now.
    pub start: RoaringBitmap,
    pub bounds: Bounds,
    /// The fleet time at which to evaluate again if nothing else changes.
    pub again_at_millis: Option<u64>,
}

/// Limits on moving a cluster early, together with another bundle that it exchanges objects with.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Bounds {
    /// Groups that still need an approval.
    pub asked: Vec<Place>,
    pub shut: RoaringBitmap,
    /// Groups that have not started yet.
    pub later: Vec<Place>,
    /// Whether no cluster may start, because the hub is impaired.
    pub is_impaired: bool,
}

/// Evaluates a rollout to a fixed point: after the steps and moves are applied, another evaluation finds nothing to do.
#[must_use]
pub fn look(rollout: &Rollout, inputs: &Sight<'_>) -> Look {
    let mut now = rollout.clone();
    let mut steps = Vec::new();
    while let Some(step) = next(&now, inputs) {
        now.take(&step, inputs.now_millis);
        steps.push(step);
    }
    let evaluator = Turn { rollout: &now, inputs };
    let (start, bounds, again_at_millis) = (evaluator.start(), evaluator.bounds(), evaluator.again_at());
    steps.extend(some(&(&start & inputs.blocked) - &now.waiting.0, Step::Waits));
    Look { steps, start, bounds, again_at_millis }
}

/// Each step makes progress, so repeated calls end with `None`.
fn next(rollout: &Rollout, inputs: &Sight<'_>) -> Option<Step> {
    let evaluator = Turn { rollout, inputs };
    evaluator.notice().or_else(|| evaluator.judge()).or_else(|| evaluator.advance())
}

struct Turn<'a> {
    rollout: &'a Rollout,
    inputs: &'a Sight<'a>,
}

fn some(clusters: RoaringBitmap, step: fn(Bits) -> Step) -> Option<Step> {
    (!clusters.is_empty()).then(|| step(Bits(clusters)))
}

impl<'a> Turn<'a> {
    fn late(&self) -> RoaringBitmap {
        self.rollout.late.keys().copied().collect()
    }

    /// Detects changes in the health of updated clusters and in the availability of deferred ones.
    fn notice(&self) -> Option<Step> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if inputs.is_impaired {
            return None;
        }
        let has_goal = &rollout.moved.0 - inputs.off;
        let unhealthy = self.late();
        let counts_against_release = |cluster: &u32| unhealthy.contains(*cluster) || !self.has_soaked(*cluster);
        let offline: RoaringBitmap = (&has_goal & inputs.silent).iter().filter(counts_against_release).collect();
        let healthy = inputs.well - offline;
        some(&(&has_goal - &healthy) - &unhealthy, Step::Late)
            .or_else(|| some(&(&unhealthy & &healthy) & &has_goal, Step::Well))
            .or_else(|| some(&(&unhealthy & inputs.blocked) - &rollout.waiting.0, Step::Waits))
            .or_else(|| some(&rollout.waiting.0 - inputs.blocked, Step::Goes))
            .or_else(|| some(&rollout.aside.0 - (inputs.silent | inputs.suspended), Step::Heard))
    }

    /// Whether a cluster was healthy for its wave's whole soak before it disconnected. Edge sites do go offline, and
    /// after the soak that is no evidence against the release.
    fn has_soaked(&self, cluster: u32) -> bool {
        let rollout = self.rollout;
        if rollout.state == State::Done || rollout.passed.contains(cluster) {
            return true;
        }
        let soak = rollout.at.as_ref().map_or(0, |at| self.soak_millis(at));
        // Twice the grace period, because a new leader waits for another one before it reports a cluster as offline.
        let detection_delay = 2 * limits::SILENCE_GRACE_SECS * 1_000;
        rollout.well.get(&cluster).is_some_and(|since| since + soak + detection_delay <= self.inputs.now_millis)
    }

    /// Detects failed clusters, and then an exceeded failure budget.
    fn judge(&self) -> Option<Step> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if inputs.is_impaired {
            return None;
        }
        let deadline = rollout.policy.deadline.secs * 1_000;
        let is_overdue = |(cluster, since): &(&u32, &u64)| {
            !rollout.waiting.contains(**cluster) && inputs.now_millis >= **since + deadline
        };
        let mut failed: RoaringBitmap = rollout.late.iter().filter(is_overdue).map(|(cluster, _)| *cluster).collect();
        failed |= (self.late() & inputs.broken) - &rollout.retried.0;
        if self.offline() == Offline::Fail && !rollout.is_asked() {
            let due = self.turned_up_silent() - inputs.unjoined;
            failed |= if rollout.is_hasty() { due } else { due - inputs.shut };
        }
        some((failed - &rollout.skipped.0) - &rollout.failed.0, Step::Fail).or_else(|| self.spent().map(Step::Stop))
    }

    /// The treatment of clusters that are offline before their update. A rollback neither waits for them nor fails
    /// them.
    fn offline(&self) -> Offline {
        if self.rollout.is_back { Offline::Skip } else { self.rollout.policy.offline }
    }

    /// Offline clusters of the current group that have not been updated.
    fn turned_up_silent(&self) -> RoaringBitmap {
        let members = self.rollout.at.as_ref().and_then(|at| self.inputs.places.get(at));
        members.map(|members| &(members & self.inputs.off) & self.inputs.silent).unwrap_or_default()
    }

    /// The first group that has exceeded its failure budget.
    fn spent(&self) -> Option<Place> {
        let rollout = self.rollout;
        let is_strict = rollout.policy.on_failure != OnFailure::Continue && !self.rollout.is_hasty();
        if !is_strict || rollout.state != State::Running {
            return None;
        }
        let failed = (&rollout.failed.0 - &rollout.forgiven.0) - &rollout.skipped.0;
        let is_over_budget = |(_, members): &(&Place, &RoaringBitmap)| {
            members.intersection_len(&failed) > rollout.policy.failure_budget.of(members.len())
        };
        self.inputs.places.iter().find(is_over_budget).map(|(group, _)| group.clone())
    }

    /// Updates the current group's membership, and enters the next group once the current one is done.
    fn advance(&self) -> Option<Step> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if rollout.state != State::Running || inputs.is_impaired {
            return None;
        }
        let Some(at) = &rollout.at else {
            let ends = if rollout.is_back { inputs.places.last_key_value() } else { inputs.places.first_key_value() };
            return Some(ends.map_or(Step::End, enter));
        };
        let empty = RoaringBitmap::new();
        let members = inputs.places.get(at).unwrap_or(&empty);
        if *members != rollout.members.0 {
            return Some(Step::Members(Bits(members.clone())));
        }
        // With `take`, other clusters replace deferred ones, so defer all unavailable clusters in one step.
        let has_take = self.wave(at).take.is_some();
        let mut deferred = inputs.off & (inputs.silent | inputs.suspended);
        if !has_take {
            deferred &= members;
        }
        deferred -= &rollout.aside.0;
        if self.offline() != Offline::Skip {
            deferred &= inputs.unjoined | inputs.suspended;
        }
        if let Some(step) = some(deferred, Step::Aside) {
            return Some(step);
        }
        if !self.open(members).is_empty() || self.under_way(members) > 0 || self.is_asked(at, members) {
            return None;
        }
        if !self.is_tried(at) && !(members & &rollout.aside.0).is_subset(&rollout.skipped.0) {
            return None;
        }
        if self.soaks_until(members).is_some_and(|end| end > inputs.now_millis) {
            return None;
        }
        // Wait for briefly disconnected clusters: they either reconnect and report, or soon count as offline.
        let has_goal = members & &rollout.moved.0;
        if (&has_goal & &(inputs.away - inputs.silent)).iter().any(|cluster| !self.has_soaked(cluster)) {
            return None;
        }
        let after = (Bound::Excluded(at), Bound::Unbounded);
        let next = match rollout.is_back {
            true => inputs.places.range::<Place, _>(..at).next_back(),
            false => inputs.places.range::<Place, _>(after).next(),
        };
        Some(next.map_or(Step::End, enter))
    }

    /// Whether any cluster has tried the goal. If not, the rollout must not move on merely because its first clusters
    /// are offline. A wave without a soak is not meant to prove anything and is exempt.
    fn is_tried(&self, at: &Place) -> bool {
        // Only this and earlier groups count: later ones may have the goal from a previous rollout.
        let (rollout, moved) = (self.rollout, &self.rollout.moved.0);
        let has_moved = !moved.is_disjoint(&rollout.members.0) || !moved.is_disjoint(&rollout.passed.0);
        has_moved || self.rollout.is_hasty() || self.wave(at).soak == Span::default()
    }

    /// Whether a group waits for approval. Offline and unenrolled members count too, because they later catch up
    /// without an approval.
    fn is_asked(&self, group: &Place, members: &RoaringBitmap) -> bool {
        self.rollout.waits_for_word(group) && !(members & self.inputs.off).is_subset(&self.rollout.skipped.0)
    }

    /// Members that still have to be assigned the goal.
    fn open(&self, members: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let mut pending = members & inputs.off;
        pending -= inputs.left_alone;
        pending -= &rollout.aside.0;
        pending -= &rollout.skipped.0;
        // Do not wait for a cluster that failed by being offline.
        pending -= &(&rollout.failed.0 & inputs.silent);
        pending
    }

    /// The end of the soak, assuming that all members stay healthy; `None` if no member was updated.
    fn soaks_until(&self, members: &RoaringBitmap) -> Option<u64> {
        let at = self.rollout.at.as_ref()?;
        let has_moved = !members.is_disjoint(&self.rollout.moved.0);
        has_moved.then_some(self.rollout.well_since + self.soak_millis(at))
    }

    fn soak_millis(&self, group: &Place) -> u64 {
        if self.rollout.is_hasty() { 0 } else { self.wave(group).soak.secs * 1_000 }
    }

    fn wave(&self, group: &Place) -> Cow<'a, Wave> {
        wave(&self.rollout.policy, group)
    }

    fn under_way(&self, members: &RoaringBitmap) -> u64 {
        ((&(&self.late() & members) - &self.rollout.failed.0) - &self.rollout.skipped.0).len()
    }

    fn slots(&self, group: &Place, members: &RoaringBitmap) -> u64 {
        slots(&self.rollout.policy, group, members.len())
    }

    /// Clusters that may be assigned the goal now: members of the current group, and clusters that missed an earlier
    /// one.
    fn start(&self) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let mut start = RoaringBitmap::new();
        if !matches!(rollout.state, State::Running | State::Done) || inputs.is_impaired {
            return start;
        }
        for (group, members) in inputs.places {
            let is_current = rollout.at.as_ref() == Some(group);
            if !is_current && !rollout.has_passed(group) || is_current && rollout.waits_for_word(group) {
                continue;
            }
            let mut eligible = members & inputs.off;
            eligible -= inputs.held;
            eligible -= inputs.left_alone;
            eligible -= inputs.away;
            eligible -= &rollout.skipped.0;
            if !self.rollout.is_hasty() {
                eligible -= inputs.shut;
            }
            // A passed group counts only its own clusters against its limit. The current group counts all clusters in
            // flight.
            let unhealthy = if is_current { rollout.under_way() } else { self.under_way(members) };
            let taken = unhealthy + if is_current { start.len() } else { 0 };
            let free = self.slots(group, members).saturating_sub(taken);
            start.extend(eligible.iter().take(usize::try_from(free).unwrap_or(usize::MAX)));
        }
        start
    }

    fn bounds(&self) -> Bounds {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let window_closed = if rollout.is_hasty() { RoaringBitmap::new() } else { inputs.shut.clone() };
        let mut bounds = Bounds { shut: window_closed, is_impaired: inputs.is_impaired, ..Bounds::default() };
        for group in inputs.places.keys().filter(|group| !rollout.has_passed(group)) {
            if rollout.is_asked() || rollout.waits_for_word(group) {
                bounds.asked.push(group.clone());
            }
            if rollout.at.as_ref() != Some(group) {
                bounds.later.push(group.clone());
            }
        }
        bounds
    }

    /// The next deadline or end of a soak.
    fn again_at(&self) -> Option<u64> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let deadline = rollout.policy.deadline.secs * 1_000;
        let counts = |cluster: &u32| !rollout.waiting.contains(*cluster) && !rollout.failed.contains(*cluster);
        let unhealthy = rollout.late.iter().filter(|(cluster, _)| counts(cluster)).map(|(_, since)| since + deadline);
        let soaked = self.soaks_until(&rollout.members.0).filter(|_| rollout.state == State::Running);
        unhealthy.chain(soaked).filter(|at| *at > inputs.now_millis).min()
    }
}

fn enter((group, members): (&Place, &RoaringBitmap)) -> Step {
    Step::Enter(group.clone(), Bits(members.clone()))
}

fn wave<'a>(policy: &'a RolloutPolicySpec, group: &Place) -> Cow<'a, Wave> {
    policy.waves.get(group.wave as usize).map_or_else(|| Cow::Owned(behind()), Cow::Borrowed)
}

/// The concurrency limit for a group with this many members.
#[must_use]
pub fn slots(policy: &RolloutPolicySpec, group: &Place, members: u64) -> u64 {
    at_least_one(wave(policy, group).max_concurrent, members)
}

/// The implicit last wave, for clusters that match no other.
fn behind() -> Wave {
    Wave { max_concurrent: Amount::Percent(25), ..Wave::default() }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stand {
    Later,
    Approval,
    /// Some members are not updated or not healthy yet.
    UnderWay,
    /// All members are healthy, and the soak ends at this fleet time.
    Soaks(u64),
    /// The rollout failed, or was paused or aborted, in this group.
    Stopped,
    Done,
}

/// The progress and the concurrency limit of a group.
#[must_use]
pub fn stand(rollout: &Rollout, inputs: &Sight<'_>, group: &Place) -> (Stand, u64) {
    let evaluator = Turn { rollout, inputs };
    let empty = RoaringBitmap::new();
    let members = inputs.places.get(group).unwrap_or(&empty);
    let slots = evaluator.slots(group, members);
    if rollout.has_passed(group) {
        return (Stand::Done, slots);
    }
    if rollout.at.as_ref() != Some(group) {
        return (Stand::Later, slots);
    }
    if rollout.state != State::Running {
        return (Stand::Stopped, slots);
    }
    if evaluator.is_asked(group, members) {
        return (Stand::Approval, slots);
    }
    let are_healthy = evaluator.open(members).is_empty() && evaluator.under_way(members) == 0;
    let soaks = evaluator.soaks_until(members).filter(|at| are_healthy && *at > inputs.now_millis);
    (soaks.map_or(Stand::UnderWay, Stand::Soaks), slots)
}

/// Offline or suspended clusters that keep a group from completing.
#[must_use]
pub fn awaited(rollout: &Rollout, inputs: &Sight<'_>, group: &Place) -> RoaringBitmap {
    let evaluator = Turn { rollout, inputs };
    let is_current_group = rollout.state == State::Running && rollout.at.as_ref() == Some(group);
    let Some(members) = inputs.places.get(group).filter(|_| is_current_group) else { return RoaringBitmap::new() };
    let pending = evaluator.open(members);
    // Deferred clusters are waited for as long as no other cluster has tried the goal.
    let is_held_up = pending.is_empty() && !evaluator.is_tried(group);
    let deferred = if is_held_up { (members & &rollout.aside.0) - &rollout.skipped.0 } else { RoaringBitmap::new() };
    (pending & inputs.silent) | deferred
}

/// The reason why a rollout does not assign a cluster its goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The cluster's wave has not started.
    Wave {
        /// The cluster's own group.
        place: Place,
        at: Option<Place>,
        /// The fleet time at which the current group's soak ends, if it is soaking.
        soaks_until_millis: Option<u64>,
        /// Whether the current group waits for approval.
        is_asked: bool,
    },
    /// All concurrency slots are in use.
    Slot {
        slots: u64,
    },
    Approval {
        /// Index in the policy.
        wave: u32,
    },
    Window,
    Offline,
    Skipped,
    /// This group exceeded its failure budget.
    Failed(Place),
    Paused(Said),
    Aborted(Said),
    /// The hub itself may be the cause of disconnections.
    Impaired,
}

/// Explains why an off-goal cluster with no other hold is waiting. `None` means that the next entry assigns it the
/// goal.
#[must_use]
pub fn why(rollout: &Rollout, inputs: &Sight<'_>, cluster: u32) -> Option<Wait> {
    let evaluator = Turn { rollout, inputs };
    let (group, members) = inputs.places.iter().find(|(_, members)| members.contains(cluster))?;
    let is_current = rollout.at.as_ref() == Some(group);
    if rollout.skipped.contains(cluster) {
        return Some(Wait::Skipped);
    }
    if inputs.silent.contains(cluster) {
        return Some(if inputs.is_impaired { Wait::Impaired } else { Wait::Offline });
    }
    match &rollout.state {
        State::Failed(group) => return Some(Wait::Failed(group.clone())),
        State::Paused(by) => return Some(Wait::Paused(by.clone())),
        State::Aborted(by) => return Some(Wait::Aborted(by.clone())),
        State::Running | State::Done => {}
    }
    if inputs.is_impaired {
        return Some(Wait::Impaired);
    }
    if !is_current && !rollout.has_passed(group) {
        let are_healthy = evaluator.under_way(&rollout.members.0) == 0;
        let soaks_until_millis =
            evaluator.soaks_until(&rollout.members.0).filter(|at| are_healthy && *at > inputs.now_millis);
        let awaits_approval = rollout.at.as_ref().is_some_and(|at| rollout.waits_for_word(at));
        return Some(Wait::Wave {
            place: group.clone(),
            at: rollout.at.clone(),
            soaks_until_millis,
            is_asked: awaits_approval,
        });
    }
    if is_current && rollout.waits_for_word(group) {
        return Some(Wait::Approval { wave: group.wave });
    }
    if inputs.shut.contains(cluster) && !rollout.is_hasty() {
        return Some(Wait::Window);
    }
    let slots = evaluator.slots(group, members);
    if rollout.under_way() >= slots {
        return Some(Wait::Slot { slots });
    }
    inputs.away.contains(cluster).then_some(Wait::Offline)
}
