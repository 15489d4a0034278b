//! Evaluates a rollout: its next steps, and the clusters whose turn it is.

mod evidence;
mod gates;
#[cfg(test)]
mod tests;
mod witnesses;

use std::borrow::Cow;
use std::ops::Bound;

pub(super) use gates::lacking_images;
pub use gates::{GateInputs, add_gates, is_suspected};
use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::{Offline, OnFailure, RolloutPolicySpec, Wave};
use hub_desired::source::catalog::{Amount, DurationSpec};
use hub_desired::waves::{GroupMembers, WaveGroup, WaveMembers, at_least_one};
use roaring::RoaringBitmap;

use super::Connectivity;
use super::decision::{Holds, Reason};
use super::slots::Slots;
use crate::limits;
use crate::state::ClusterId;
use crate::state::rollout::{Rollout, State, Step};

/// The current condition of one bundle's clusters, as sets of cluster numbers.
#[derive(Clone, Copy, Debug)]
pub struct RolloutInputs<'a> {
    /// The members of each group, by current labels.
    pub groups: &'a GroupMembers,
    pub off_goal: &'a RoaringBitmap,
    /// Clusters whose goal is not the bundle's removal.
    pub targeted: &'a RoaringBitmap,
    /// Clusters that missed the last completed rollout.
    pub missed: &'a RoaringBitmap,
    /// Clusters whose removal follows the new owner's rollout, and so needs only that one's approvals.
    pub handed_over: &'a RoaringBitmap,
    pub holds: &'a Holds,
    pub connectivity: &'a Connectivity,
    /// Clusters that reported their goal as applied and passing.
    pub healthy: &'a RoaringBitmap,
    /// Clusters that reported that their goal cannot be applied.
    pub apply_failed: &'a RoaringBitmap,
    /// Clusters that reported that their goal does not work.
    pub failing: &'a RoaringBitmap,
    /// Offline or suspended clusters with a new value that no updated cluster has, and that a later group gets too.
    pub with_untried_values: &'a RoaringBitmap,
    /// By wave, one cluster of each covered kind that has neither a canary nor a stand-in.
    pub absent_canaries: &'a WaveMembers,
    /// Whether another bundle is promoted from this one.
    pub has_later_stage: bool,
    /// Whether a fix waits for this rollback.
    pub has_waiting_fix: bool,
    pub window_closed: &'a RoaringBitmap,
    /// Fleet time.
    pub now_millis: u64,
}

impl RolloutInputs<'_> {
    /// Clusters that get the goal when a hold of their own ends. Until then they are treated as offline.
    fn unavailable(&self) -> RoaringBitmap {
        self.holds.deferred() & self.targeted
    }

    /// A cluster stays deferred for as long as it is one of these.
    fn deferrable(&self) -> RoaringBitmap {
        let held = self.holds.deferred_for_others() | self.holds.of(Reason::FailedHere);
        &self.connectivity.offline | self.unavailable() | (held & self.off_goal)
    }

    /// Clusters that have not joined or only observe. They cannot fail.
    fn unenrolled(&self) -> RoaringBitmap {
        self.holds.of(Reason::Observing) | &self.connectivity.unenrolled
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Evaluation {
    /// Applied in order, before the moves.
    pub steps: Vec<Step>,
    /// Clusters that may be assigned the goal now.
    pub start: RoaringBitmap,
    /// The slots that will become free, because their clusters have a running deadline.
    pub busy_slots: u64,
    /// With those of `start`.
    pub slots: Slots,
    /// With the gates of the rollout after the steps.
    pub holds: Holds,
    /// The fleet time at which to evaluate again if nothing else changes.
    pub again_at_millis: Option<u64>,
}

/// Evaluates a rollout to a fixed point: after the steps and moves are applied, another evaluation finds nothing to do,
/// unless they change the choice of a wave with `take`.
#[must_use]
pub fn evaluate(rollout: &Rollout, inputs: &RolloutInputs<'_>) -> Evaluation {
    let mut now = rollout.clone();
    let mut steps = Vec::new();
    while let Some(step) = next_step(&now, inputs) {
        // The groups still lack the stand-ins for the clusters that were just deferred. The next plan has them.
        let has_take = now.current.as_ref().is_some_and(|group| wave(&now.policy, group).take.is_some());
        let awaits_stand_ins = has_take && !now.is_rollback && now.deferred != rollout.deferred;
        if awaits_stand_ins && matches!(step, Step::Enter(..) | Step::End) {
            break;
        }
        now.apply_step(&step, inputs.now_millis);
        steps.push(step);
    }
    let evaluator = Evaluator::new(&now, inputs);
    let RolloutInputs { off_goal, missed, groups, window_closed, connectivity, .. } = *inputs;
    let mut holds = inputs.holds.clone();
    add_gates(&mut holds, &now, GateInputs { off_goal, missed, groups, window_closed, connectivity });
    let mut slots = evaluator.slots_in_use();
    let busy_slots = slots.updating.difference_len(&now.blocked.0);
    let admitted = holds.admit(holds.goal_route(), off_goal);
    // Pacing has nothing to protect in the broken clusters of a rollback.
    let mut start = admitted.clusters() & &now.broken.0;
    let paced = admitted.clusters() - &start;
    for group in groups.iter().filter(|(_, members)| !members.is_disjoint(&paced)) {
        start |= slots.take(holds.goal_route(), &now.policy, group, &paced);
    }
    steps.extend(step_if_any((&start & holds.without_deadline()) - &now.blocked.0, Step::Blocked));
    Evaluation { steps, start, busy_slots, slots, holds, again_at_millis: evaluator.next_timer() }
}

/// Each step makes progress, so repeated calls end with `None`.
fn next_step(rollout: &Rollout, inputs: &RolloutInputs<'_>) -> Option<Step> {
    let evaluator = Evaluator::new(rollout, inputs);
    evaluator.health_step().or_else(|| evaluator.failure_step()).or_else(|| evaluator.progress_step())
}

struct Evaluator<'a> {
    rollout: &'a Rollout,
    inputs: &'a RolloutInputs<'a>,
    /// The keys of [`Rollout::unhealthy`], which most rules need as a set.
    unhealthy: RoaringBitmap,
}

fn step_if_any(clusters: RoaringBitmap, step: fn(Bits) -> Step) -> Option<Step> {
    (!clusters.is_empty()).then(|| step(Bits(clusters)))
}

impl<'a> Evaluator<'a> {
    fn new(rollout: &'a Rollout, inputs: &'a RolloutInputs<'a>) -> Self {
        Self { rollout, inputs, unhealthy: rollout.unhealthy.key_set() }
    }

    fn unhealthy(&self) -> RoaringBitmap {
        self.unhealthy.clone()
    }

    /// Detects changes in the health of updated clusters and in the availability of deferred ones.
    fn health_step(&self) -> Option<Step> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if inputs.connectivity.halts(rollout) {
            return None;
        }
        let has_goal = &rollout.moved.0 - inputs.off_goal;
        let unhealthy = self.unhealthy();
        let counts_against_release = |cluster: &ClusterId| unhealthy.contains(*cluster) || !self.has_soaked(*cluster);
        let offline: RoaringBitmap = (&has_goal & (&inputs.connectivity.offline | self.disconnected_in_soak()))
            .iter()
            .filter(counts_against_release)
            .collect();
        let healthy = inputs.healthy - offline;
        let blocked = &inputs.holds.without_deadline();
        step_if_any(&(&has_goal - &healthy) - &unhealthy, Step::Unhealthy)
            .or_else(|| step_if_any(&(&unhealthy & &healthy) & &has_goal, Step::Healthy))
            .or_else(|| step_if_any(&(&unhealthy & blocked) - &rollout.blocked.0, Step::Blocked))
            .or_else(|| {
                let starting =
                    (&unhealthy & &rollout.soaks.judged.0) - inputs.healthy - inputs.failing - &rollout.failed.0;
                step_if_any(
                    (starting & &inputs.connectivity.disconnected) - &rollout.soaks.disconnected.0,
                    Step::Disconnected,
                )
            })
            .or_else(|| step_if_any(&rollout.blocked.0 - blocked, Step::Unblocked))
            .or_else(|| step_if_any(&rollout.deferred.0 - inputs.deferrable(), Step::Available))
    }

    /// Whether a cluster was healthy for its wave's whole soak before it disconnected. Edge sites do go offline, and
    /// after the soak that is no evidence against the release.
    fn has_soaked(&self, cluster: ClusterId) -> bool {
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
        if inputs.connectivity.is_impaired {
            return None;
        }
        let overdue = self.failure_times().filter(|(_, at)| *at <= inputs.now_millis);
        let mut failed: RoaringBitmap = overdue.map(|(cluster, _)| cluster).collect();
        // The deadline of such a cluster stops once it counts as offline.
        failed -= (self.disconnected_in_soak() & inputs.healthy) - &inputs.connectivity.offline;
        failed |= (self.unhealthy() & inputs.apply_failed) - &rollout.retried.0;
        if self.offline_policy() == Offline::Fail && !rollout.is_awaiting_approval() {
            let due = self.offline_in_current_group() - inputs.unenrolled() - inputs.holds.of(Reason::Frozen);
            failed |= if rollout.skips_gates() { due } else { due - inputs.window_closed };
        }
        step_if_any((failed - &rollout.skipped.0) - &rollout.failed.0, Step::Fail)
            .or_else(|| self.group_over_budget().map(Step::Stop))
            .or_else(|| step_if_any(self.overdue_catch_ups(), Step::Overdue))
    }

    fn overdue_catch_ups(&self) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let has_failed = |(cluster, deadline): &(u32, u64)| {
            *deadline <= inputs.now_millis
                || inputs.apply_failed.contains(*cluster)
                || rollout.failed.contains(*cluster)
        };
        rollout.catch_up_deadlines().filter(has_failed).map(|(cluster, _)| cluster).collect()
    }

    /// The fleet time at which each unhealthy cluster fails unless it recovers.
    fn failure_times(&self) -> impl Iterator<Item = (u32, u64)> {
        let rollout = self.rollout;
        let disconnected = &self.inputs.connectivity.disconnected;
        self.unhealthy.iter().filter_map(move |cluster| {
            let at =
                if disconnected.contains(cluster) { rollout.deadline_of(cluster) } else { rollout.fails_at(cluster) };
            Some((cluster, at?))
        })
    }

    /// The treatment of clusters that are offline before their update. A rollback neither waits for them nor fails
    /// them.
    fn offline_policy(&self) -> Offline {
        if self.rollout.is_rollback { Offline::Skip } else { self.rollout.policy.offline }
    }

    /// Offline clusters of the current group that have not been updated.
    fn offline_in_current_group(&self) -> RoaringBitmap {
        let members = self.rollout.current.as_ref().and_then(|at| self.inputs.groups.get(at));
        members.map(|members| &(members & self.inputs.off_goal) & &self.inputs.connectivity.offline).unwrap_or_default()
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
        if rollout.state != State::Running || inputs.connectivity.halts(rollout) {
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
        if let Some(step) = self.group_to_reopen(at).map(enter).or_else(|| self.waiver_step(at)) {
            return Some(step);
        }
        if let Some(step) = step_if_any(self.to_defer(at, members) - &rollout.deferred.0, Step::Defer) {
            return Some(step);
        }
        let is_busy =
            !self.pending(members).is_empty() || self.in_flight(members) > 0 || self.awaits_approval(at, members);
        let absent = if is_busy { RoaringBitmap::new() } else { self.absent_witnesses(at, members) };
        if rollout.turns.awaited.0 != absent {
            return Some(Step::Await(Bits(absent)));
        }
        if is_busy || !absent.is_empty() {
            return None;
        }
        if !self.untried(at, members).is_empty() || self.lacks_evidence(at, members) {
            return None;
        }
        if self.soaks_until(members).is_some_and(|end| end > inputs.now_millis) || rollout.awaits_gates() {
            return None;
        }
        // Wait for briefly disconnected clusters: they either reconnect and report, or soon count as offline.
        let has_goal = (members & &rollout.moved.0) - &rollout.broken.0;
        if (&has_goal & &(&inputs.connectivity.disconnected - &inputs.connectivity.offline))
            .iter()
            .any(|cluster| !self.has_soaked(cluster))
        {
            return None;
        }
        let after = (Bound::Excluded(at), Bound::Unbounded);
        let next = match rollout.is_rollback {
            true => inputs.groups.range::<WaveGroup, _>(..at).next_back(),
            false => inputs.groups.range::<WaveGroup, _>(after).next(),
        };
        next.map(enter).or_else(|| self.may_end().then_some(Step::End))
    }

    /// The clusters that the current group goes on without, and that catch up later.
    fn to_defer(&self, group: &WaveGroup, members: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        // With `take`, other clusters replace deferred ones, so defer all unavailable clusters in one step.
        let has_take = self.wave(group).take.is_some();
        let mut deferred = inputs.off_goal & (&inputs.connectivity.offline | inputs.unavailable());
        if has_take && !rollout.is_rollback {
            deferred |= members & inputs.holds.of(Reason::NoEvidence);
        } else if !has_take {
            deferred &= members;
        }
        if self.offline_policy() != Offline::Skip {
            deferred &= inputs.unenrolled() | inputs.unavailable();
        }
        if has_take && !rollout.is_rollback {
            deferred |= members & inputs.off_goal & inputs.holds.of(Reason::FailedHere);
        }
        // A wave paces its clusters better than a catch-up does, so it keeps the frozen ones unless that would hold others.
        let frozen = inputs.holds.deferred_for_others();
        if !frozen.is_disjoint(members) && self.would_hold_others(group, &frozen) {
            deferred |= frozen & members & inputs.off_goal;
        }
        deferred
    }

    /// Whether a later stage, or a cluster outside `held` in a later group, waits for this group.
    fn would_hold_others(&self, group: &WaveGroup, held: &RoaringBitmap) -> bool {
        let waiting = self.changing_after(group) - held - self.inputs.unenrolled() - &self.rollout.skipped.0;
        !waiting.is_empty() || self.inputs.has_later_stage && !self.proof().is_empty()
    }

    /// The clusters of later groups that still have to get new content.
    fn changing_after(&self, group: &WaveGroup) -> RoaringBitmap {
        let later = self.inputs.groups.range::<WaveGroup, _>((Bound::Excluded(group), Bound::Unbounded));
        let later = later.fold(RoaringBitmap::new(), |all, (_, members)| all | members);
        self.rollout.without_exempt(&(later & self.inputs.off_goal & self.inputs.targeted))
    }

    /// Whether a group waits for approval. Offline and unenrolled members count too, because they catch up later.
    fn awaits_approval(&self, group: &WaveGroup, members: &RoaringBitmap) -> bool {
        let has_updates = || !(members & self.inputs.off_goal).is_subset(&self.rollout.skipped.0);
        // The views list no empty group, so the next one asks for its approval.
        let gates_later_groups = self.rollout.approval_scope.is_stored() && !members.is_empty();
        self.rollout.needs_approval(group) && (gates_later_groups || has_updates())
    }

    /// Waives a missing approval for as long as it would gate no cluster.
    fn waiver_step(&self, current: &WaveGroup) -> Option<Step> {
        let scope = self.rollout.approval_scope.stored()?;
        let is_needless = self.rollout.missing_approval(current).is_some() && {
            // A cluster that lacks a value has no content to approve.
            let changing = self.rollout.without_exempt(self.inputs.off_goal)
                - self.inputs.holds.of(Reason::ClusterValue)
                - self.inputs.handed_over;
            self.inputs.groups.range::<WaveGroup, _>(current..).all(|(_, members)| members.is_disjoint(&changing))
        };
        (is_needless != scope.is_waived).then_some(Step::WaiveApproval(is_needless))
    }

    /// Members that still have to be assigned the goal.
    fn pending(&self, members: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let mut pending = members & inputs.off_goal;
        pending -= inputs.holds.left_behind();
        pending -= &rollout.deferred.0;
        pending -= rollout.left_to_pull();
        // Do not wait for a cluster that failed by being offline.
        pending -= &(&rollout.failed.0 & &inputs.connectivity.offline);
        pending
    }

    /// The end of the soak, assuming that all members stay healthy; `None` if no member was updated.
    fn soaks_until(&self, members: &RoaringBitmap) -> Option<u64> {
        let at = self.rollout.current.as_ref()?;
        // A soak goes on if its clusters are relabelled, because an emptied wave proves nothing.
        let was_emptied = members.is_empty() && !self.rollout.moved.0.is_subset(&self.rollout.passed.0);
        let has_moved = was_emptied || !members.is_disjoint(&self.rollout.moved.0);
        has_moved.then_some(self.rollout.soak_start + self.soak_millis(at))
    }

    fn soak_millis(&self, group: &WaveGroup) -> u64 {
        if self.rollout.skips_gates() { 0 } else { self.wave(group).soak.secs * 1_000 }
    }

    fn wave(&self, group: &WaveGroup) -> Cow<'a, Wave> {
        wave(&self.rollout.policy, group)
    }

    /// The clusters that occupy a concurrency slot.
    fn all_in_flight(&self) -> RoaringBitmap {
        self.unhealthy()
            - &self.rollout.failed.0
            - &self.rollout.skipped.0
            - self.deferred_after_assignment()
            - self.tolerated_outages()
            - self.broken_in_rollback()
    }

    fn in_flight(&self, members: &RoaringBitmap) -> u64 {
        self.all_in_flight().intersection_len(members)
    }

    fn deferred_after_assignment(&self) -> RoaringBitmap {
        self.inputs.holds.deferred() - self.inputs.off_goal
    }

    /// The unavailable members that a group waits for, because no other cluster has tried the goal.
    fn untried(&self, group: &WaveGroup, members: &RoaringBitmap) -> RoaringBitmap {
        let rollout = self.rollout;
        let unapplied = self.deferred_after_assignment() & &rollout.moved.0;
        if is_tried(rollout, group, &unapplied) {
            return RoaringBitmap::new();
        }
        rollout.without_exempt(&((members & (unapplied | &rollout.deferred.0)) - &rollout.skipped.0))
    }

    fn slots(&self, group: &WaveGroup, members: &RoaringBitmap) -> u64 {
        slots(&self.rollout.policy, group, members.len())
    }

    fn slots_in_use(&self) -> Slots {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let in_flight = self.all_in_flight();
        let catching_up = rollout.slots_outside_waves() - &rollout.skipped.0 - &inputs.connectivity.offline;
        let without_evidence = inputs.holds.of(Reason::NoEvidence).difference_len(&rollout.skipped.0);
        Slots {
            updating: in_flight | &catching_up,
            catching_up,
            without_evidence: if rollout.skips_gates() { 0 } else { without_evidence },
            passed: if without_evidence == 0 { 0 } else { self.proof().len() },
        }
    }

    /// The next deadline or end of a soak.
    fn next_timer(&self) -> Option<u64> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let soaked = self.soaks_until(&rollout.members.0).filter(|_| rollout.state == State::Running);
        self.failure_times()
            .chain(rollout.catch_up_deadlines())
            .map(|(_, at)| at)
            .chain(soaked)
            .chain(self.stuck_at())
            .filter(|at| *at > inputs.now_millis)
            .min()
    }
}

/// Whether any cluster has tried the goal. If not, the rollout must not move on merely because its first clusters are
/// offline. A wave without a soak does not wait for a suspended cluster, or one that has not joined.
pub fn is_tried(rollout: &Rollout, at: &WaveGroup, unapplied: &RoaringBitmap) -> bool {
    // Only this and earlier groups count: later ones may have the goal from a previous rollout.
    let moved = rollout.without_exempt(&rollout.moved.0) - unapplied;
    let has_moved = !moved.is_disjoint(&rollout.members.0) || !moved.is_disjoint(&rollout.passed.0);
    has_moved
        || rollout.has_clusters_ahead()
        || rollout.skips_gates()
        || wave(&rollout.policy, at).soak == DurationSpec::default()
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
    let evaluator = Evaluator::new(rollout, inputs);
    let empty = RoaringBitmap::new();
    let members = inputs.groups.get(group).unwrap_or(&empty);
    let slots = evaluator.slots(group, members);
    if rollout.has_passed(group) {
        if !inputs.holds.of(Reason::GoneBack).is_disjoint(&(members & inputs.off_goal)) {
            // It has lost the release, and runs again when the hold ends.
            return (WaveState::Later, slots);
        }
        let unapproved = inputs.holds.of(Reason::Approval) | inputs.holds.of(Reason::Approvers);
        // A deferred cluster still needs the approval to catch up.
        let left_out = inputs.holds.left_behind() - inputs.holds.deferred();
        let is_unapproved = !(unapproved - left_out).is_disjoint(members);
        return (if is_unapproved { WaveState::Approval } else { WaveState::Done }, slots);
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
    let are_healthy = evaluator.pending(members).is_empty()
        && evaluator.in_flight(members) == 0
        && !evaluator.lacks_evidence(group, members);
    let is_soaking = |end: &u64| are_healthy && (*end > inputs.now_millis || rollout.awaits_gates());
    let soaks = evaluator.soaks_until(members).filter(is_soaking);
    (soaks.map_or(WaveState::InProgress, WaveState::Soaking), slots)
}

/// Offline or suspended clusters that keep a group from completing.
#[must_use]
pub fn awaited(rollout: &Rollout, inputs: &RolloutInputs<'_>, group: &WaveGroup) -> RoaringBitmap {
    let evaluator = Evaluator::new(rollout, inputs);
    let is_current_group = rollout.state == State::Running && rollout.current.as_ref() == Some(group);
    let Some(members) = inputs.groups.get(group).filter(|_| is_current_group) else { return RoaringBitmap::new() };
    let pending = evaluator.pending(members);
    let deferred = if pending.is_empty() { evaluator.untried(group, members) } else { RoaringBitmap::new() };

    (pending & &inputs.connectivity.offline) | deferred | &rollout.turns.awaited.0
}
