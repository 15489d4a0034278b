//! Evaluates a rollout: its next steps, the clusters that may be updated now, and the reason why a cluster waits.

mod lint;
#[cfg(test)]
mod tests;
mod waves;

use std::borrow::Cow;
use std::ops::Bound;

use roaring::RoaringBitmap;

pub use lint::lint_policy;
pub use waves::{Candidate, GroupMembers, WaveMembers, assign_groups, at_least_one, by_wave, wave_label};

use crate::limits;
use crate::source::catalog::spec::{Offline, OnFailure, RolloutPolicySpec, Wave};
use crate::source::catalog::{Amount, DurationSpec};
use crate::state::Relapses;
use crate::state::command::Bits;
use crate::state::rollout::{Attribution, Rollout, State, Step, WaveGroup};

/// The current condition of one bundle's clusters, as sets of cluster numbers.
#[derive(Clone, Copy, Debug)]
pub struct RolloutInputs<'a> {
    /// The members of each group, by current labels.
    pub groups: &'a GroupMembers,
    pub off_goal: &'a RoaringBitmap,
    /// Off-goal clusters that are held by the guard or wait for another bundle's move. Their wave waits for them.
    pub held: &'a RoaringBitmap,
    /// Off-goal clusters that cannot move for their own reasons, such as a suspension. Their wave does not wait for
    /// them once another cluster has tried the goal.
    pub excluded: &'a RoaringBitmap,
    /// Excluded clusters that get the goal when the exclusion ends. Until then they are treated as offline.
    pub suspended: &'a RoaringBitmap,
    /// Clusters without a stream, however briefly.
    pub disconnected: &'a RoaringBitmap,
    /// Clusters that have been disconnected for longer than the grace period.
    pub offline: &'a RoaringBitmap,
    /// Offline clusters that never enrolled. They are not waited for and cannot fail.
    pub unenrolled: &'a RoaringBitmap,
    /// Clusters that reported their goal as Applied and Healthy.
    pub healthy: &'a RoaringBitmap,
    /// Clusters that reported that their goal cannot be applied.
    pub apply_failed: &'a RoaringBitmap,
    /// Clusters in which the bundle waits for a dependency, or a freeze has parked the assignment.
    pub blocked: &'a RoaringBitmap,
    pub window_closed: &'a RoaringBitmap,
    /// Clusters that a freeze holds. They do not fail for being offline.
    pub frozen: &'a RoaringBitmap,
    /// Fleet time.
    pub now_millis: u64,
    /// Whether the hub itself may be the cause of disconnections. No cluster starts or fails while this is set.
    pub is_impaired: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Evaluation {
    /// Applied in order, before the moves.
    pub steps: Vec<Step>,
    /// Clusters that may be assigned the goal now.
    pub start: RoaringBitmap,
    pub limits: PullLimits,
    /// The fleet time at which to evaluate again if nothing else changes.
    pub again_at_millis: Option<u64>,
}

/// Limits on moving a cluster early, together with another bundle that it exchanges objects with.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PullLimits {
    /// Groups that still need an approval.
    pub unapproved: Vec<WaveGroup>,
    pub window_closed: RoaringBitmap,
    /// Groups that have not started yet.
    pub later: Vec<WaveGroup>,
    /// Whether no cluster may start, because the hub is impaired.
    pub is_impaired: bool,
}

/// Evaluates a rollout to a fixed point: after the steps and moves are applied, another evaluation finds nothing to do.
#[must_use]
pub fn evaluate(rollout: &Rollout, inputs: &RolloutInputs<'_>) -> Evaluation {
    let mut now = rollout.clone();
    let mut steps = Vec::new();
    while let Some(step) = next_step(&now, inputs) {
        now.apply_step(&step, inputs.now_millis);
        steps.push(step);
    }
    let evaluator = Evaluator { rollout: &now, inputs };
    let (start, bounds, again_at_millis) = (evaluator.startable(), evaluator.move_limits(), evaluator.next_timer());
    steps.extend(step_if_any(&(&start & inputs.blocked) - &now.blocked.0, Step::Blocked));
    Evaluation { steps, start, limits: bounds, again_at_millis }
}

/// Each step makes progress, so repeated calls end with `None`.
fn next_step(rollout: &Rollout, inputs: &RolloutInputs<'_>) -> Option<Step> {
    let evaluator = Evaluator { rollout, inputs };
    evaluator.health_step().or_else(|| evaluator.failure_step()).or_else(|| evaluator.progress_step())
}

struct Evaluator<'a> {
    rollout: &'a Rollout,
    inputs: &'a RolloutInputs<'a>,
}

fn step_if_any(clusters: RoaringBitmap, step: fn(Bits) -> Step) -> Option<Step> {
    (!clusters.is_empty()).then(|| step(Bits(clusters)))
}

impl<'a> Evaluator<'a> {
    fn unhealthy(&self) -> RoaringBitmap {
        self.rollout.unhealthy.keys().copied().collect()
    }

    /// Detects changes in the health of updated clusters and in the availability of deferred ones.
    fn health_step(&self) -> Option<Step> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if inputs.is_impaired {
            return None;
        }
        let has_goal = &rollout.moved.0 - inputs.off_goal;
        let unhealthy = self.unhealthy();
        let counts_against_release = |cluster: &u32| unhealthy.contains(*cluster) || !self.has_soaked(*cluster);
        let offline: RoaringBitmap = (&has_goal & inputs.offline).iter().filter(counts_against_release).collect();
        let healthy = inputs.healthy - offline;
        step_if_any(&(&has_goal - &healthy) - &unhealthy, Step::Unhealthy)
            .or_else(|| step_if_any(&(&unhealthy & &healthy) & &has_goal, Step::Healthy))
            .or_else(|| step_if_any(&(&unhealthy & inputs.blocked) - &rollout.blocked.0, Step::Blocked))
            .or_else(|| step_if_any(&rollout.blocked.0 - inputs.blocked, Step::Unblocked))
            .or_else(|| step_if_any(&rollout.deferred.0 - (inputs.offline | inputs.suspended), Step::Available))
    }

    /// Whether a cluster was healthy for its wave's whole soak before it disconnected. Edge sites do go offline, and
    /// after the soak that is no evidence against the release.
    fn has_soaked(&self, cluster: u32) -> bool {
        let rollout = self.rollout;
        if rollout.state == State::Done || rollout.passed.contains(cluster) {
            return true;
        }
        let soak = rollout.current.as_ref().map_or(0, |at| self.soak_millis(at));
        // Twice the grace period, because a new leader waits for another one before it reports a cluster as offline.
        let detection_delay = 2 * limits::SILENCE_GRACE_SECS * 1_000;
        rollout
            .healthy_since
            .get(&cluster)
            .is_some_and(|since| since + soak + detection_delay <= self.inputs.now_millis)
    }

    /// Detects failed clusters, and then an exceeded failure budget.
    fn failure_step(&self) -> Option<Step> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if inputs.is_impaired {
            return None;
        }
        let deadline = rollout.policy.deadline.secs * 1_000;
        let is_overdue = |(cluster, since): &(&u32, &u64)| {
            !rollout.blocked.contains(**cluster) && inputs.now_millis >= **since + deadline
        };
        let mut failed: RoaringBitmap =
            rollout.unhealthy.iter().filter(is_overdue).map(|(cluster, _)| *cluster).collect();
        failed |= (self.unhealthy() & inputs.apply_failed) - &rollout.retried.0;
        failed.extend(self.crash_deadlines().filter(|(_, at)| *at <= inputs.now_millis).map(|(cluster, _)| cluster));
        if self.offline_policy() == Offline::Fail && !rollout.is_awaiting_approval() {
            let due = self.offline_in_current_group() - inputs.unenrolled - inputs.frozen;
            failed |= if rollout.skips_gates() { due } else { due - inputs.window_closed };
        }
        step_if_any((failed - &rollout.skipped.0) - &rollout.failed.0, Step::Fail)
            .or_else(|| self.group_over_budget().map(Step::Stop))
    }

    /// The fleet time at which each cluster fails if its update is still crashing. A rollback has nothing better to
    /// offer, and a retry is a request for more time, so both get the whole deadline.
    fn crash_deadlines(&self) -> impl Iterator<Item = (u32, u64)> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let counts = move |(cluster, _): &(u32, u64)| {
            let is_exempt = [&rollout.retried.0, &rollout.blocked.0, &rollout.failed.0, inputs.disconnected];
            rollout.unhealthy.contains_key(cluster) && !is_exempt.iter().any(|clusters| clusters.contains(*cluster))
        };
        let crashing = rollout.relapses.iter().filter(|_| !rollout.is_rollback).flat_map(Relapses::crashing);
        crashing.filter(counts).map(|(cluster, since)| (cluster, since + rollout.policy.crash_grace().secs * 1_000))
    }

    /// The treatment of clusters that are offline before their update. A rollback neither waits for them nor fails
    /// them.
    fn offline_policy(&self) -> Offline {
        if self.rollout.is_rollback { Offline::Skip } else { self.rollout.policy.offline }
    }

    /// Offline clusters of the current group that have not been updated.
    fn offline_in_current_group(&self) -> RoaringBitmap {
        let members = self.rollout.current.as_ref().and_then(|at| self.inputs.groups.get(at));
        members.map(|members| &(members & self.inputs.off_goal) & self.inputs.offline).unwrap_or_default()
    }

    /// The first group that has exceeded its failure budget.
    fn group_over_budget(&self) -> Option<WaveGroup> {
        let rollout = self.rollout;
        let is_strict = rollout.policy.on_failure != OnFailure::Continue && !self.rollout.skips_gates();
        if !is_strict || rollout.state != State::Running {
            return None;
        }
        let failed = (&rollout.failed.0 - &rollout.accepted_failures.0) - &rollout.skipped.0;
        let is_over_budget = |(_, members): &(&WaveGroup, &RoaringBitmap)| {
            members.intersection_len(&failed) > rollout.policy.failure_budget.of(members.len())
        };
        self.inputs.groups.iter().find(is_over_budget).map(|(group, _)| group.clone())
    }

    /// Updates the current group's membership, and enters the next group once the current one is done.
    fn progress_step(&self) -> Option<Step> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if rollout.state != State::Running || inputs.is_impaired {
            return None;
        }
        let Some(at) = &rollout.current else {
            let ends =
                if rollout.is_rollback { inputs.groups.last_key_value() } else { inputs.groups.first_key_value() };
            return Some(ends.map_or(Step::End, enter));
        };
        let empty = RoaringBitmap::new();
        let members = inputs.groups.get(at).unwrap_or(&empty);
        if *members != rollout.members.0 {
            return Some(Step::Members(Bits(members.clone())));
        }
        // With `take`, other clusters replace deferred ones, so defer all unavailable clusters in one step.
        let has_take = self.wave(at).take.is_some();
        let mut deferred = inputs.off_goal & (inputs.offline | inputs.suspended);
        if !has_take {
            deferred &= members;
        }
        deferred -= &rollout.deferred.0;
        if self.offline_policy() != Offline::Skip {
            deferred &= inputs.unenrolled | inputs.suspended;
        }
        if let Some(step) = step_if_any(deferred, Step::Defer) {
            return Some(step);
        }
        if !self.pending(members).is_empty() || self.in_flight(members) > 0 || self.awaits_approval(at, members) {
            return None;
        }
        if !is_tried(rollout, at) && !(members & &rollout.deferred.0).is_subset(&rollout.skipped.0) {
            return None;
        }
        if self.soaks_until(members).is_some_and(|end| end > inputs.now_millis) || rollout.awaits_gates() {
            return None;
        }
        // Wait for briefly disconnected clusters: they either reconnect and report, or soon count as offline.
        let has_goal = members & &rollout.moved.0;
        if (&has_goal & &(inputs.disconnected - inputs.offline)).iter().any(|cluster| !self.has_soaked(cluster)) {
            return None;
        }
        let after = (Bound::Excluded(at), Bound::Unbounded);
        let next = match rollout.is_rollback {
            true => inputs.groups.range::<WaveGroup, _>(..at).next_back(),
            false => inputs.groups.range::<WaveGroup, _>(after).next(),
        };
        Some(next.map_or(Step::End, enter))
    }

    /// Whether a group waits for approval. Offline and unenrolled members count too, because they later catch up
    /// without an approval.
    fn awaits_approval(&self, group: &WaveGroup, members: &RoaringBitmap) -> bool {
        self.rollout.needs_approval(group) && !(members & self.inputs.off_goal).is_subset(&self.rollout.skipped.0)
    }

    /// Members that still have to be assigned the goal.
    fn pending(&self, members: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let mut pending = members & inputs.off_goal;
        pending -= inputs.excluded;
        pending -= &rollout.deferred.0;
        pending -= &rollout.skipped.0;
        pending -= rollout.left_to_pull();
        // Do not wait for a cluster that failed by being offline.
        pending -= &(&rollout.failed.0 & inputs.offline);
        pending
    }

    /// The end of the soak, assuming that all members stay healthy; `None` if no member was updated.
    fn soaks_until(&self, members: &RoaringBitmap) -> Option<u64> {
        let at = self.rollout.current.as_ref()?;
        let has_moved = !members.is_disjoint(&self.rollout.moved.0);
        has_moved.then_some(self.rollout.soak_start + self.soak_millis(at))
    }

    fn soak_millis(&self, group: &WaveGroup) -> u64 {
        if self.rollout.skips_gates() { 0 } else { self.wave(group).soak.secs * 1_000 }
    }

    fn wave(&self, group: &WaveGroup) -> Cow<'a, Wave> {
        wave(&self.rollout.policy, group)
    }

    fn in_flight(&self, members: &RoaringBitmap) -> u64 {
        ((&(&self.unhealthy() & members) - &self.rollout.failed.0) - &self.rollout.skipped.0).len()
    }

    fn slots(&self, group: &WaveGroup, members: &RoaringBitmap) -> u64 {
        slots(&self.rollout.policy, group, members.len())
    }

    /// Clusters that may be assigned the goal now: members of the current group, and clusters that missed an earlier
    /// one.
    fn startable(&self) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let mut start = RoaringBitmap::new();
        if !matches!(rollout.state, State::Running | State::Done) || inputs.is_impaired {
            return start;
        }
        for (group, members) in inputs.groups {
            let is_current = rollout.current.as_ref() == Some(group);
            if !is_current && !rollout.has_passed(group) || is_current && rollout.needs_approval(group) {
                continue;
            }
            let mut eligible = members & inputs.off_goal;
            eligible -= inputs.held;
            eligible -= inputs.excluded;
            eligible -= inputs.disconnected;
            eligible -= &rollout.skipped.0;
            if !self.rollout.skips_gates() {
                eligible -= inputs.window_closed;
            }
            if rollout.prepulls_in(group) {
                eligible &= &rollout.prepulls.ready.0;
            }
            // A passed group counts only its own clusters against its limit. The current group counts all clusters in
            // flight.
            let unhealthy = if is_current { rollout.in_flight() } else { self.in_flight(members) };
            let taken = unhealthy + if is_current { start.len() } else { 0 };
            let free = self.slots(group, members).saturating_sub(taken);
            start.extend(eligible.iter().take(usize::try_from(free).unwrap_or(usize::MAX)));
        }
        start
    }

    fn move_limits(&self) -> PullLimits {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let window_closed = if rollout.skips_gates() { RoaringBitmap::new() } else { inputs.window_closed.clone() };
        let mut bounds = PullLimits { window_closed, is_impaired: inputs.is_impaired, ..PullLimits::default() };
        for group in inputs.groups.keys().filter(|group| !rollout.has_passed(group)) {
            if rollout.is_awaiting_approval() || rollout.needs_approval(group) {
                bounds.unapproved.push(group.clone());
            }
            if rollout.current.as_ref() != Some(group) {
                bounds.later.push(group.clone());
            }
        }
        bounds
    }

    /// The next deadline or end of a soak.
    fn next_timer(&self) -> Option<u64> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let deadline = rollout.policy.deadline.secs * 1_000;
        let counts = |cluster: &u32| !rollout.blocked.contains(*cluster) && !rollout.failed.contains(*cluster);
        let unhealthy =
            rollout.unhealthy.iter().filter(|(cluster, _)| counts(cluster)).map(|(_, since)| since + deadline);
        let soaked = self.soaks_until(&rollout.members.0).filter(|_| rollout.state == State::Running);
        unhealthy
            .chain(soaked)
            .chain(self.crash_deadlines().map(|(_, at)| at))
            .filter(|at| *at > inputs.now_millis)
            .min()
    }
}

/// Whether any cluster has tried the goal. If not, the rollout must not move on merely because its first clusters are
/// offline. A wave without a soak is not meant to prove anything and is exempt.
pub(crate) fn is_tried(rollout: &Rollout, at: &WaveGroup) -> bool {
    // Only this and earlier groups count: later ones may have the goal from a previous rollout.
    let moved = &rollout.moved.0;
    let has_moved = !moved.is_disjoint(&rollout.members.0) || !moved.is_disjoint(&rollout.passed.0);
    has_moved || rollout.skips_gates() || wave(&rollout.policy, at).soak == DurationSpec::default()
}

fn enter((group, members): (&WaveGroup, &RoaringBitmap)) -> Step {
    Step::Enter(group.clone(), Bits(members.clone()))
}

fn wave<'a>(policy: &'a RolloutPolicySpec, group: &WaveGroup) -> Cow<'a, Wave> {
    policy.waves.get(group.wave as usize).map_or_else(|| Cow::Owned(unmatched_wave()), Cow::Borrowed)
}

/// The concurrency limit for a group with this many members.
#[must_use]
pub fn slots(policy: &RolloutPolicySpec, group: &WaveGroup, members: u64) -> u64 {
    at_least_one(wave(policy, group).max_concurrent, members)
}

/// The implicit last wave, for clusters that match no other.
fn unmatched_wave() -> Wave {
    Wave { max_concurrent: Amount::Percent(25), ..Wave::default() }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaveState {
    Later,
    Approval,
    /// Some members are not updated or not healthy yet.
    InProgress,
    /// All members are healthy, and the soak ends at this fleet time unless metric gates prolong it.
    Soaking(u64),
    /// The rollout failed, or was paused or aborted, in this group.
    Stopped,
    Done,
}

/// The progress and the concurrency limit of a group.
#[must_use]
pub fn wave_state(rollout: &Rollout, inputs: &RolloutInputs<'_>, group: &WaveGroup) -> (WaveState, u64) {
    let evaluator = Evaluator { rollout, inputs };
    let empty = RoaringBitmap::new();
    let members = inputs.groups.get(group).unwrap_or(&empty);
    let slots = evaluator.slots(group, members);
    if rollout.has_passed(group) {
        return (WaveState::Done, slots);
    }
    if rollout.current.as_ref() != Some(group) {
        return (WaveState::Later, slots);
    }
    if rollout.state != State::Running {
        return (WaveState::Stopped, slots);
    }
    if evaluator.awaits_approval(group, members) {
        return (WaveState::Approval, slots);
    }
    let are_healthy = evaluator.pending(members).is_empty() && evaluator.in_flight(members) == 0;
    let is_soaking = |end: &u64| are_healthy && (*end > inputs.now_millis || rollout.awaits_gates());
    let soaks = evaluator.soaks_until(members).filter(is_soaking);
    (soaks.map_or(WaveState::InProgress, WaveState::Soaking), slots)
}

/// Offline or suspended clusters that keep a group from completing.
#[must_use]
pub fn awaited(rollout: &Rollout, inputs: &RolloutInputs<'_>, group: &WaveGroup) -> RoaringBitmap {
    let evaluator = Evaluator { rollout, inputs };
    let is_current_group = rollout.state == State::Running && rollout.current.as_ref() == Some(group);
    let Some(members) = inputs.groups.get(group).filter(|_| is_current_group) else { return RoaringBitmap::new() };
    let pending = evaluator.pending(members);
    // Deferred clusters are waited for as long as no other cluster has tried the goal.
    let is_held_up = pending.is_empty() && !is_tried(rollout, group);
    let deferred = if is_held_up { (members & &rollout.deferred.0) - &rollout.skipped.0 } else { RoaringBitmap::new() };
    (pending & inputs.offline) | deferred
}

/// The reason why a rollout does not assign a cluster its goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// The cluster's wave has not started.
    Wave {
        /// The cluster's own group.
        group: WaveGroup,
        current: Option<WaveGroup>,
        /// The fleet time at which the current group's soak ends, if it is soaking.
        soaks_until_millis: Option<u64>,
        /// Whether the current group waits for approval.
        awaits_approval: bool,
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
    /// The cluster does not have the release's images yet.
    Images,
    Offline,
    Skipped,
    /// This group exceeded its failure budget.
    Failed(WaveGroup),
    Paused(Attribution),
    Aborted(Attribution),
    /// The hub itself may be the cause of disconnections.
    Impaired,
}

/// Explains why an off-goal cluster with no other hold is waiting. `None` means that the next entry assigns it the
/// goal.
#[must_use]
pub fn wait_reason(rollout: &Rollout, inputs: &RolloutInputs<'_>, cluster: u32) -> Option<WaitReason> {
    let evaluator = Evaluator { rollout, inputs };
    let (group, members) = inputs.groups.iter().find(|(_, members)| members.contains(cluster))?;
    let is_current = rollout.current.as_ref() == Some(group);
    if rollout.skipped.contains(cluster) {
        return Some(WaitReason::Skipped);
    }
    if inputs.offline.contains(cluster) {
        return Some(if inputs.is_impaired { WaitReason::Impaired } else { WaitReason::Offline });
    }
    match &rollout.state {
        State::Failed(group) => return Some(WaitReason::Failed(group.clone())),
        State::Paused(by) => return Some(WaitReason::Paused(by.clone())),
        State::Aborted(by) => return Some(WaitReason::Aborted(by.clone())),
        State::Running | State::Done => {}
    }
    if inputs.is_impaired {
        return Some(WaitReason::Impaired);
    }
    if !is_current && !rollout.has_passed(group) {
        let is_in_flight = |other: &u32| {
            rollout.members.contains(*other) && !rollout.failed.contains(*other) && !rollout.skipped.contains(*other)
        };
        let are_healthy = !rollout.unhealthy.keys().any(is_in_flight) && rollout.gate_without_data().is_none();
        let soaks_until_millis =
            evaluator.soaks_until(&rollout.members.0).filter(|at| are_healthy && *at > inputs.now_millis);
        let awaits_approval = rollout.current.as_ref().is_some_and(|at| rollout.needs_approval(at));
        return Some(WaitReason::Wave {
            group: group.clone(),
            current: rollout.current.clone(),
            soaks_until_millis,
            awaits_approval,
        });
    }
    if is_current && rollout.needs_approval(group) {
        return Some(WaitReason::Approval { wave: group.wave });
    }
    if inputs.window_closed.contains(cluster) && !rollout.skips_gates() {
        return Some(WaitReason::Window);
    }
    if rollout.prepulls_in(group) && !rollout.prepulls.ready.contains(cluster) {
        return Some(WaitReason::Images);
    }
    let slots = evaluator.slots(group, members);
    if rollout.in_flight() >= slots {
        return Some(WaitReason::Slot { slots });
    }
    inputs.disconnected.contains(cluster).then_some(WaitReason::Offline)
}
