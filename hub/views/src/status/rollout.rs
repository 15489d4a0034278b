//! Rollout progress: cluster counts per wave, and the clusters that have problems.

use std::sync::Arc;

use hub_core::planner::WaveProgress;
use hub_core::planner::decision::Reason;
use hub_core::planner::rollout::{self, RolloutInputs, WaveState};
use hub_core::state::rollout::{Attribution, Rollout, State};
use hub_core::state::{Bundle, Fleet, RolloutRecord};
use hub_desired::waves::{WaveGroup, title};
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::failing;
use super::replica::StatusSource;
use super::rollout_holds::{RolloutHolds, with_readable_state};
use super::rollout_progress::{Availability, broken_earlier, recovered, stranded};

/// The maximum number of problem clusters named per wave; the rest are only counted.
const NAMED_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq)]
pub struct RolloutView {
    pub bundle: String,
    pub rollout: Arc<Rollout>,
    pub clusters: u64,
    /// The number of clusters that are Applied and Healthy on the goal.
    pub healthy: u64,
    /// One item per group, in rollout order.
    pub waves: Vec<WaveView>,
    pub has_queued_goal: bool,
    pub pinned: Option<(Digest, Attribution)>,
    /// Whether the hub itself may be the cause of disconnections.
    pub is_impaired: bool,
    /// Earlier rollouts, newest last.
    pub history: Vec<RolloutRecord>,
}

/// The progress of one wave, or of one group in it. The counts are numbers of clusters.
#[derive(Clone, Debug, PartialEq)]
pub struct WaveView {
    pub title: String,
    /// Index in the policy, as used by approvals.
    pub wave: u32,
    pub state: WaveState,
    /// The remaining soak time; 0 if the wave is not soaking.
    pub soak_remaining_millis: u64,
    /// The concurrency limit.
    pub slots: u64,
    pub clusters: u64,
    /// Applied and Healthy on the goal.
    pub healthy: u64,
    /// Assigned the goal, but not healthy yet.
    pub in_flight: u64,
    /// Those of `in_flight` that report a failure.
    pub failing: u64,
    pub failed: u64,
    /// Those of `failed` in which the release works again. They also count as healthy.
    pub recovered: u64,
    pub offline: u64,
    /// Waiting for a maintenance window.
    pub window_closed: u64,
    /// Held by the deletion guard.
    pub held: u64,
    /// 0 if the wave has not started.
    pub began_unix_millis: u64,
    pub approved: Option<Attribution>,
    /// Whether it lacks an approval that its policy asks for, also before its turn.
    pub needs_approval: bool,
    /// The number of signed-in people who must approve; 0 if the policy asks for none.
    pub approvals_required: u32,
    /// Those who have.
    pub approvers: Vec<Attribution>,
    pub problems: Vec<ClusterProblem>,
    pub problems_more: u64,
    /// Why the wave's metric gates hold or failed it.
    pub metric_gate: Option<String>,
}

/// A cluster that failed, is not healthy yet, or blocks its wave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterProblem {
    pub cluster: String,
    pub has_failed: bool,
    /// Whether the release works there again, after it has failed.
    pub has_recovered: bool,
    /// Whether it reports a failure, and still has time to recover.
    pub is_failing: bool,
    /// Whether the wave waits for this cluster, which is unavailable and not updated yet.
    pub is_awaited: bool,
    /// Whether it is pulling images, and is not updated yet.
    pub is_pulling: bool,
    /// Whether its wave has come but cannot update it now, and none of the above applies.
    pub is_held: bool,
    pub message: String,
}

/// The rollouts of the bundles in `only`, or of all bundles if it is empty.
#[must_use]
pub fn rollouts(fleet: &Fleet, replica: &dyn StatusSource, only: &[String]) -> Vec<RolloutView> {
    let holds = RolloutHolds::new(fleet, replica.planner_inputs());
    let availability = &Availability::sampled(fleet, replica, &holds.inputs().connectivity);
    let wanted = fleet.bundles().iter().filter(|(name, _)| only.is_empty() || only.contains(name));
    wanted
        .filter_map(|(name, bundle)| {
            let rollout = bundle.rollout.as_ref()?;
            Some(
                ViewBuilder {
                    fleet,
                    memory: replica,
                    turns: &holds,
                    availability,
                    name,
                    bundle,
                    rollout,
                    covered: None,
                }
                .view(),
            )
        })
        .collect()
}

/// One bundle's rollout, with only these clusters and the waves that have any of them.
#[must_use]
pub fn rollout_within(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    covered: &RoaringBitmap,
) -> Option<RolloutView> {
    let (holds, bundle) = (RolloutHolds::new(fleet, replica.planner_inputs()), fleet.bundles().get(name)?);
    let (rollout, covered) = (bundle.rollout.as_ref()?, Some(covered));
    let availability = &Availability::sampled(fleet, replica, &holds.inputs().connectivity);
    let mut view =
        ViewBuilder { fleet, memory: replica, turns: &holds, availability, name, bundle, rollout, covered }.view();
    view.waves.retain(|wave| wave.clusters > 0);
    view.waves.iter_mut().for_each(|wave| wave.slots = wave.slots.min(wave.clusters));
    view.clusters = view.waves.iter().map(|wave| wave.clusters).sum();
    view.healthy = view.waves.iter().map(|wave| wave.healthy).sum();
    // The readable state can name a failed cluster.
    Some(RolloutView { rollout: Arc::clone(rollout), history: Vec::new(), ..view })
}

struct ViewBuilder<'a> {
    /// Limits the counts and problems of each wave.
    covered: Option<&'a RoaringBitmap>,
    fleet: &'a Fleet,
    memory: &'a dyn StatusSource,
    turns: &'a RolloutHolds<'a>,
    availability: &'a Availability,
    name: &'a str,
    bundle: &'a Bundle,
    rollout: &'a Arc<Rollout>,
}

/// The clusters as the rollout's summary counts them. The planner's own sets lag behind the connections.
struct Counted {
    healthy: RoaringBitmap,
    failing: RoaringBitmap,
    failed: RoaringBitmap,
    recovered: RoaringBitmap,
    offline: RoaringBitmap,
}

impl ViewBuilder<'_> {
    fn view(&self) -> RolloutView {
        let (bundle, rollout) = (self.bundle, self.rollout);
        let groups = self.turns.groups(self.name, bundle, rollout);
        let inputs = self.turns.inputs();
        let all = || groups.values().flatten();
        let off_goal: RoaringBitmap = all().filter(|at| !bundle.has_goal(*at) && !rollout.is_ahead(*at)).collect();
        let has_goal: RoaringBitmap = all().collect::<RoaringBitmap>() - &off_goal;
        let is_healthy =
            |at: &u32| self.fleet.by_number(*at).is_some_and(|(_, known)| self.fleet.is_healthy(bundle, known));
        let settled: RoaringBitmap = has_goal.iter().filter(is_healthy).collect();
        let healthy = &settled - &inputs.connectivity.disconnected;
        self.turns.set_scope(off_goal.clone());
        let window_closed =
            if rollout.skips_gates() { RoaringBitmap::new() } else { inputs.window_closed(&rollout.policy, &groups) };
        let rollout_inputs = RolloutInputs {
            handed_over: &RoaringBitmap::new(),
            groups: &groups,
            off_goal: &off_goal,
            targeted: &bundle.goal().key_set(),
            missed: &bundle.proofs.missed().0,
            holds: &self.turns.decision(self.memory, self.name, bundle).holds,
            connectivity: &inputs.connectivity,
            healthy: &healthy,
            apply_failed: &bundle.reports.apply_failed(),
            failing: &bundle.failing(),
            has_waiting_fix: false,
            with_untried_values: &RoaringBitmap::new(),
            absent_canaries: &hub_desired::waves::WaveMembers::new(),
            has_later_stage: self.fleet.has_later_stage(self.name, bundle),
            window_closed: &window_closed,
            now_millis: inputs.now_millis,
        };
        let offline =
            (&self.availability.disconnected & &inputs.connectivity.disconnected) | &inputs.connectivity.offline;
        let counted = Counted {
            healthy: settled - &offline - stranded(bundle),
            failing: failing::clusters(bundle, &inputs.connectivity),
            failed: broken_earlier(bundle, self.availability) | &rollout.failed.0,
            recovered: recovered(bundle, rollout),
            offline,
        };
        RolloutView {
            bundle: self.name.to_owned(),
            rollout: with_readable_state(bundle, rollout),
            clusters: all().count() as u64,
            healthy: counted.healthy.len(),
            waves: groups.keys().map(|group| self.wave(group, &counted, &rollout_inputs)).collect(),
            has_queued_goal: bundle.goals.queued().is_some(),
            pinned: bundle.goals.pinned().clone(),
            is_impaired: inputs.connectivity.halts(rollout) && !inputs.is_hub_outdated,
            history: bundle.past.rollouts().iter().cloned().collect(),
        }
    }

    fn wave(&self, group: &WaveGroup, counted: &Counted, inputs: &RolloutInputs<'_>) -> WaveView {
        let rollout = self.rollout;
        let mut members = inputs.groups.get(group).cloned().unwrap_or_default();
        self.covered.into_iter().for_each(|covered| members &= covered);
        let (state, slots) = rollout::wave_state(rollout, inputs, group);
        let healthy = &members & &counted.healthy;
        let in_flight = (&members & &rollout.moved.0) - inputs.off_goal - &healthy;
        let failed = &members & &counted.failed;
        let (problems, problems_more) = self.problems((group, &members), &in_flight, counted, inputs);
        let began = rollout.entered.iter().rev().find(|(entered, _)| entered == group);
        WaveView {
            title: title(&rollout.policy, group),
            wave: group.wave,
            state,
            soak_remaining_millis: if let WaveState::Soaking(until) = state {
                until.saturating_sub(inputs.now_millis)
            } else {
                0
            },
            slots,
            clusters: members.len(),
            healthy: healthy.len(),
            in_flight: (&in_flight - &failed).len(),
            failing: (&in_flight - &failed).intersection_len(&counted.failing),
            failed: failed.len(),
            recovered: failed.intersection_len(&counted.recovered),
            offline: members.intersection_len(&counted.offline),
            window_closed: if state == WaveState::InProgress {
                ((&members & inputs.off_goal)
                    & ((inputs.window_closed - &inputs.connectivity.offline) - &inputs.holds.of(Reason::Guard)))
                    .len()
            } else {
                0
            },
            held: (&members & inputs.off_goal).intersection_len(&inputs.holds.of(Reason::Guard)),
            began_unix_millis: began.map_or(0, |(_, at)| *at),
            needs_approval: state == WaveState::Approval
                || state == WaveState::Later && WaveProgress::of(self.bundle, rollout).lacks_approval(group.wave),
            approved: rollout.approval_of(group.wave).cloned(),
            approvals_required: rollout.approvers_of(group.wave).map_or(0, |(required, _)| required.count),
            approvers: rollout.approvers_of(group.wave).map(|(_, given)| given.to_vec()).unwrap_or_default(),
            problems,
            problems_more,
            metric_gate: (rollout.gate_without_data().or(rollout.gate_failure()))
                .filter(|_| rollout.current.as_ref() == Some(group))
                .map(str::to_owned),
        }
    }

    fn unfinished_pull(&self, cluster: u32) -> Option<&proto_model::prepull::Progress> {
        self.rollout.prepulls.progress.get(&cluster).filter(|progress| !progress.is_complete())
    }

    /// The clusters of a wave that need attention, and the number of those that are not named.
    fn problems(
        &self,
        (group, members): (&WaveGroup, &RoaringBitmap),
        in_flight: &RoaringBitmap,
        Counted { failing, failed, recovered, offline, .. }: &Counted,
        inputs: &RolloutInputs<'_>,
    ) -> (Vec<ClusterProblem>, u64) {
        let rollout = self.rollout;
        let failed = members & failed;
        let mut awaited = rollout::awaited(rollout, inputs, group) - &failed;
        self.covered.into_iter().for_each(|covered| awaited &= covered);
        let pulling: RoaringBitmap =
            members.iter().filter(|cluster| self.unfinished_pull(*cluster).is_some()).collect();
        let active = in_flight | &failed | &awaited | &pulling;
        let held = match rollout.state == State::Running && rollout.current.as_ref() == Some(group) {
            true => ((inputs.holds.left_behind() | offline) & members & inputs.off_goal) - &active,
            false => RoaringBitmap::new(),
        };
        let mut listed: Vec<u32> = active.iter().collect();
        // List failed clusters first, because operators look for them.
        listed.sort_by_key(|cluster| {
            let is_routine = pulling.contains(*cluster) && rollout.prepulls.problem(*cluster).is_none();
            (!failed.contains(*cluster), !failing.contains(*cluster), !awaited.contains(*cluster), is_routine, *cluster)
        });
        listed.extend(&held);
        let problem = |&cluster: &u32| {
            let (name, _) = self.fleet.by_number(cluster)?;
            Some(ClusterProblem {
                cluster: name.to_owned(),
                has_failed: failed.contains(cluster),
                has_recovered: recovered.contains(cluster),
                is_failing: failing.contains(cluster),
                is_awaited: awaited.contains(cluster),
                is_pulling: pulling.contains(cluster),
                is_held: held.contains(cluster),
                message: match failing.contains(cluster) && !rollout.blocked.contains(cluster) {
                    true => failing::cause(self.fleet, self.memory, self.name, self.bundle, cluster).into(),
                    false => self.problem_message(name, cluster, inputs),
                },
            })
        };
        (listed.iter().take(NAMED_MAX).filter_map(problem).collect(), listed.len().saturating_sub(NAMED_MAX) as u64)
    }

    /// A cluster's problem, from its spoke's report if there is one.
    fn problem_message(&self, name: &str, cluster: u32, inputs: &RolloutInputs<'_>) -> String {
        if super::verdicts::has_left_wave(self.bundle, cluster) {
            return "it has left the wave".into();
        }
        if inputs.connectivity.disconnected.contains(cluster) && !self.bundle.reports.reverted().contains(cluster) {
            let is_unknown = self.memory.awaits_reconnect(name);
            return if is_unknown { super::replica::RECONNECTING } else { "the spoke is not connected" }.into();
        }
        if self.rollout.failed.contains(cluster) && inputs.off_goal.contains(cluster) {
            return "the spoke was offline when its wave started".into();
        }
        // For a cluster that already has the goal, the spoke's report is more useful.
        let is_held = inputs.off_goal.contains(cluster)
            || inputs.holds.reasons(cluster).next().is_some()
            || self.bundle.finding(cluster).is_some_and(|finding| !finding.effect.counts_against_release());
        if is_held && let Some(hold) = super::hold::own_hold(self.fleet, self.memory, self.name, self.bundle, cluster) {
            return hold.message.into();
        }
        if let Some(progress) = self.unfinished_pull(cluster) {
            return super::prepull::describe(progress);
        }
        if self.bundle.is_passing(cluster) {
            let stored = self.rollout.failure_causes.get(&cluster);
            let by_gate = stored.filter(|stored| stored.is_by_metric_gate());
            return by_gate.map_or_else(|| "healthy again".into(), |cause| cause.to_string());
        }
        let status = self
            .fleet
            .delivery()
            .reported_failure(self.name, self.bundle, cluster, |bundle| self.memory.report(name, bundle));
        super::problem::describe_cause(&status)
    }
}
