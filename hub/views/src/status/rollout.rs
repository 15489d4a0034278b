//! Rollout progress: cluster counts per wave, and the clusters that have problems.

use hub_core::state::{Attribution, Fleet};
use hub_delivery::facts::{Act, Bundle};
use hub_releases::WaveReport;
use hub_releases::facts::{Clusters, Flag, Progress as Mark, Union, places};
use hub_releases::obstacles::Obstacle;
use hub_releases::policy::OnFailure;
use hub_releases::rules::holds::Hold;
use proto_model::Digest;

use super::context::Context;
use super::replica::{RECONNECTING, StatusSource};
use super::rollout_activity::{self, gate_reason, held_by};
use super::rollout_model::Rollout;
use super::rollout_progress::{Availability, Progress, failed_with, has_failed_by_gate, reported_text};
use super::rollout_state::Phase;
use super::rollout_stop::{Remainder, is_without_effect};
use super::rollout_summary::{deployed, shown_record};
use super::{failing, hold, problem};

/// The maximum number of problem clusters named per wave; the rest are only counted.
const NAMED_MAX: usize = 20;

/// The rollout that lists show for a bundle. For a rollback, the waves are those of the release that it undoes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RolloutView {
    pub bundle: String,
    /// 0 before the first rollout.
    pub number: u64,
    pub release: Digest,
    pub commit: String,
    /// Commands send it back, so that they cannot affect a newer release.
    pub goal: Option<Digest>,
    pub phase: Phase,
    /// The title of the wave that has failed the release.
    pub failed_wave: Option<String>,
    pub is_rollback: bool,
    pub clusters: u64,
    /// The number of clusters that it has given the release.
    pub updated: u64,
    /// The number of clusters that are Applied and Healthy on the release.
    pub healthy: u64,
    /// One item per group, in rollout order.
    pub waves: Vec<WaveView>,
    /// Whether a release waits for an older one to finish its wave, or for a stop to end.
    pub has_queued_goal: bool,
    /// Who has asked for the rollback that is in force.
    pub pinned_by: Option<Attribution>,
    pub expedited_by: Option<Attribution>,
    pub continues_on_failure: bool,
    /// Whether an earlier stage has withdrawn the release, so that a retry here does nothing.
    pub cannot_retry: bool,
    /// Whether the hub itself may be the cause of disconnections.
    pub is_impaired: bool,
    pub ended_unix_millis: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaveState {
    Pending,
    AwaitingApproval,
    Running,
    Soaking,
    Paused,
    Failed,
    Aborted,
    Done,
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
    let cx = Context::new(fleet, replica);
    let availability = Availability::sampled(fleet, replica, &cx.inputs.connectivity);
    let wanted = fleet.bundles().filter(|(name, _)| only.is_empty() || only.iter().any(|one| one == name));
    wanted.map(|(_, bundle)| view(&cx, &availability, bundle, None)).collect()
}

/// One bundle's rollout, with only these clusters and the waves that have any of them.
#[must_use]
pub fn rollout_within(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    name: &str,
    covered: &Clusters,
) -> Option<RolloutView> {
    let cx = Context::new(fleet, replica);
    let availability = Availability::sampled(fleet, replica, &cx.inputs.connectivity);
    let mut view = view(&cx, &availability, fleet.bundle(name)?, Some(covered));
    view.waves.retain(|wave| wave.clusters > 0);
    view.waves.iter_mut().for_each(|wave| wave.slots = wave.slots.min(wave.clusters));
    Some(view)
}

fn view(cx: &Context<'_>, availability: &Availability, bundle: &Bundle, covered: Option<&Clusters>) -> RolloutView {
    let name = &bundle.spec.name;
    let progress = Progress::of(cx.fleet, bundle, availability);
    let all = covered.map_or_else(|| progress.all.clone(), |covered| &progress.all & covered);
    let shown = Rollout::shown(cx.fleet, bundle);
    let record = shown_record(cx, name, shown);
    let empty = RolloutView {
        bundle: name.clone(),
        number: record.map_or(0, |record| record.number),
        phase: if record.is_some() { Phase::Done } else { Phase::Running },
        clusters: all.len(),
        ..RolloutView::default()
    };
    let Some(shown) = shown else { return empty };
    let builder = Builder::new(cx, shown, &progress, availability, all);
    let deployed = deployed(shown);
    let waves = builder.waves();
    let phase = match (&builder.remainder, record) {
        (Some(_), Some(rollback)) if rollback.is_under_way() => Phase::Running,
        (Some(remainder), _) if !remainder.unhealthy.is_empty() => Phase::Failed,
        (Some(_), _) => Phase::Done,
        (None, _) => builder.phase.clone(),
    };
    let is_stopping_newer = cx.delivery().arrived(name) > Some(shown.release.number);
    let mut declared = shown.waves().filter_map(|wave| shown.release.declaration.waves.get(wave));
    RolloutView {
        release: deployed.map(|own| bundle.release_digest(own.release.content)).unwrap_or_default(),
        commit: deployed.map(|own| own.commit().to_owned()).unwrap_or_default(),
        goal: cx.delivery().goal(name),
        failed_wave: shown
            .failed_wave()
            .filter(|_| builder.remainder.is_none() && phase == Phase::Failed)
            .map(|wave| shown.title(wave)),
        is_rollback: builder.remainder.is_some(),
        updated: builder.updated.intersection_len(&builder.all),
        healthy: builder.healthy.len(),
        waves,
        has_queued_goal: is_stopping_newer || shown.queued_behind().is_some(),
        pinned_by: cx.delivery().pin(name).and_then(|_| shown.decision(Act::RollBack)),
        expedited_by: shown.decision(Act::Expedite).filter(|_| shown.mark().is_expedited),
        continues_on_failure: declared.any(|wave| wave.on_failure == OnFailure::Continue),
        cannot_retry: shown.withdrawn_upstream().is_some(),
        is_impaired: cx.inputs.connectivity.is_impaired && !cx.inputs.is_hub_outdated && phase == Phase::Running,
        ended_unix_millis: record.map_or(0, |record| record.ended_unix_millis),
        phase,
        ..empty
    }
}

/// The sets hold clusters, as the rollout's summary counts them.
struct Builder<'c, 'a> {
    cx: &'c Context<'a>,
    rollout: Rollout<'a>,
    phase: Phase,
    /// Set for a rollback.
    remainder: Option<Remainder>,
    /// Those that the caller may see.
    all: Clusters,
    updated: Clusters,
    healthy: Clusters,
    in_flight: Clusters,
    failing: Clusters,
    failed: Clusters,
    recovered: Clusters,
    offline: Clusters,
}

impl<'c, 'a> Builder<'c, 'a> {
    fn new(
        cx: &'c Context<'a>,
        rollout: Rollout<'a>,
        progress: &Progress,
        availability: &Availability,
        all: Clusters,
    ) -> Self {
        let own = &rollout.app.deployments;
        let remainder = rollout.rollback().map(|_| Remainder::of(rollout));
        let remainder = remainder.filter(|remainder| !is_without_effect(rollout, remainder));
        let in_stage = |all: &Clusters| places::clusters_of(&(all & rollout.own.places()));
        let healthy = progress.healthy(rollout) & &all;
        let offline = &availability.disconnected | &cx.inputs.connectivity.offline;
        let (updated, in_flight, failed) = match &remainder {
            Some(remainder) => (
                in_stage(own.flags.get(&Flag::Returned)),
                in_stage(&remainder.updating),
                in_stage(&remainder.unhealthy),
            ),
            None => {
                let updated = in_stage(own.runs.get(&rollout.release.version()));
                let failed = failed_with(rollout) | &progress.failed;
                (updated.clone(), updated - &healthy - &failed, failed)
            }
        };
        let blamed =
            hub_releases::failing(&rollout.delivery.rules, rollout.app).into_iter().map(|blame| blame.clusters);
        Self {
            cx,
            rollout,
            phase: rollout.phase(),
            remainder,
            all,
            updated,
            failing: (in_stage(&blamed.union()) & &in_flight) - &offline,
            recovered: if has_failed_by_gate(rollout) { Clusters::new() } else { &failed & &healthy },
            healthy,
            in_flight,
            failed,
            offline,
        }
    }

    /// A wave without clusters is left out, unless it has an approval.
    fn waves(&self) -> Vec<WaveView> {
        let reports = rollout_activity::reports(self.cx, self.rollout);
        let is_telling =
            |report: &&WaveReport| !report.members.is_empty() || self.rollout.approvals_needed(report.index) > 0;
        let mut waves: Vec<WaveView> = Vec::new();
        for mut wave in reports.iter().filter(is_telling).map(|report| self.wave(report)) {
            // With `groupBy`, a first group that can be empty has the approval of all.
            if let Some(first) = waves.pop_if(|first| first.wave == wave.wave && first.clusters == 0) {
                wave = WaveView {
                    state: if first.state == WaveState::Done { wave.state } else { first.state },
                    approved: first.approved,
                    needs_approval: first.needs_approval,
                    approvals_required: first.approvals_required,
                    approvers: first.approvers,
                    ..wave
                };
            }
            waves.push(wave);
        }
        waves
    }

    fn state(&self, report: &WaveReport, members: &Clusters) -> WaveState {
        if let Some(remainder) = &self.remainder {
            return match () {
                () if !self.failed.is_disjoint(members) => WaveState::Failed,
                () if (&remainder.due | &remainder.updating).is_disjoint(&report.members) => WaveState::Done,
                () => WaveState::Running,
            };
        }
        let rollout = self.rollout;
        match &self.phase {
            Phase::Failed if rollout.failed_wave() == Some(report.index) => WaveState::Failed,
            _ if rollout.progress(report.index) == Mark::Passed => WaveState::Done,
            _ if rollout.front() != Some(report.index) => WaveState::Pending,
            Phase::Paused(_) => WaveState::Paused,
            Phase::Failed | Phase::Aborted(_) | Phase::Superseded => WaveState::Aborted,
            _ if matches!(report.hold, Some(Hold::Approval | Hold::Stopped)) => WaveState::AwaitingApproval,
            _ if rollout.progress(report.index) == Mark::Waiting => WaveState::Pending,
            _ if report.soak.is_some() || !report.unmeasured.is_empty() && report.unmeasured == report.awaited => {
                WaveState::Soaking
            }
            _ => WaveState::Running,
        }
    }

    fn wave(&self, report: &WaveReport) -> WaveView {
        let (rollout, index) = (self.rollout, report.index);
        let members = places::clusters_of(&report.members) & &self.all;
        let state = self.state(report, &members);
        let count = |clusters: &Clusters| members.intersection_len(clusters);
        let count_held = |hold: Hold| count(&places::clusters_of(&held_by(report, hold)));
        let (problems, problems_more) = self.problems(report, &members, state);
        let record = if self.remainder.is_some() { None } else { rollout.record() };
        let approvers = if self.remainder.is_some() { Vec::new() } else { rollout.approvers(index) };
        let given = rollout.release.marks.waves.get(index).map_or(0, |mark| mark.approvals);
        let lacks_approval = given < rollout.approvals_needed(index);
        let people = rollout.delivery.approvers(rollout.app.id, rollout.release.number, index);
        let people = people.iter().map(|people| people.count).max().filter(|_| rollout.approvals_needed(index) > 0);
        WaveView {
            title: rollout.title(index),
            wave: rollout.notes.waves.get(index).map_or(0, |group| group.wave),
            state,
            soak_remaining_millis: report
                .soak
                .filter(|_| state == WaveState::Soaking)
                .map_or(0, |soak| soak.left_secs * 1_000),
            slots: report.slots.unwrap_or(report.members.len()),
            clusters: members.len(),
            healthy: count(&self.healthy),
            in_flight: count(&self.in_flight),
            failing: count(&self.failing),
            failed: count(&self.failed),
            recovered: count(&self.recovered),
            offline: count(&self.offline),
            window_closed: if state == WaveState::Running { count_held(Hold::Window) } else { 0 },
            held: if self.is_guarded(report) { count_held(Hold::Obstacle(Obstacle::Refused)) } else { 0 },
            began_unix_millis: record.and_then(|record| record.wave(index)).map_or(0, |wave| wave.began_unix_millis),
            approved: approvers.last().filter(|_| !lacks_approval).cloned(),
            needs_approval: state == WaveState::AwaitingApproval || state == WaveState::Pending && lacks_approval,
            approvals_required: people.unwrap_or(0),
            approvers: if people.is_some() { approvers } else { Vec::new() },
            problems,
            problems_more,
            metric_gate: gate_reason(rollout, index)
                .filter(|_| self.remainder.is_none() && state != WaveState::Done)
                .map(str::to_owned),
        }
    }

    /// The other refusal is `may.rollouts`.
    fn is_guarded(&self, report: &WaveReport) -> bool {
        !held_by(report, Hold::Obstacle(Obstacle::Refused)).is_empty()
            && self.cx.held_deletions(self.rollout.own.name).iter().any(|held| held.content.is_some())
    }

    /// The clusters of a wave that need attention, and the number of those that are not named.
    fn problems(&self, report: &WaveReport, members: &Clusters, state: WaveState) -> (Vec<ClusterProblem>, u64) {
        let content = self.rollout.release.content;
        let pulls = self.rollout.own.bundle.pull_progress.iter().filter(|(place, (own, progress))| {
            *own == content && !progress.is_complete() && !report.arrived.contains(**place)
        });
        let pulling = places::clusters_of(&(Clusters::from_iter(pulls.map(|(place, _)| *place)) & &report.members));
        let is_away = |hold: &Hold| {
            matches!(
                hold,
                Hold::Offline | Hold::Suspended | Hold::Frozen | Hold::Recovery | Hold::Obstacle(Obstacle::Unfit)
            )
        };
        let away = report.held.iter().filter(|(hold, _)| is_away(hold)).map(|(_, places)| places).union();
        let behind = places::clusters_of(&(&report.members - &report.arrived - &report.ahead - &report.skipped));
        let away = match state {
            WaveState::Running | WaveState::Soaking if self.remainder.is_none() => {
                places::clusters_of(&away) | (behind & &self.offline)
            }
            _ => Clusters::new(),
        };
        let is_stalled = report.awaited.is_empty() && matches!(report.hold, Some(Hold::Wave(Some(_))));
        let awaited = if is_stalled {
            away.clone()
        } else {
            (&away & places::clusters_of(&report.awaited)) - &self.cx.now.online
        };
        let mut rest = members.clone();
        let mut listed = Vec::new();
        for clusters in [&self.failed, &self.failing, &awaited, &self.in_flight, &pulling, &away] {
            listed.extend(clusters & &rest);
            rest -= clusters;
        }
        let active = [&self.failed, &awaited, &self.in_flight, &pulling].union();
        let problem = |&cluster: &u32| {
            let name = self.cx.cluster_name(cluster)?;
            Some(ClusterProblem {
                cluster: name.to_owned(),
                has_failed: self.failed.contains(cluster),
                has_recovered: self.recovered.contains(cluster),
                is_failing: self.failing.contains(cluster),
                is_awaited: awaited.contains(cluster),
                is_pulling: pulling.contains(cluster),
                is_held: !active.contains(cluster),
                message: self.problem_message(name, cluster),
            })
        };
        (listed.iter().take(NAMED_MAX).filter_map(problem).collect(), listed.len().saturating_sub(NAMED_MAX) as u64)
    }

    /// A cluster's problem, from its spoke's report if there is one.
    fn problem_message(&self, cluster: &str, number: u32) -> String {
        let (cx, name) = (self.cx, self.rollout.own.name);
        let recorded =
            self.rollout.record().filter(|_| self.remainder.is_none()).and_then(|record| record.failure_of(number));
        let is_undone = self
            .rollout
            .own
            .bundle
            .running(number)
            .is_some_and(|(_, own)| own.has(number, hub_delivery::facts::Status::CutOff));
        match recorded {
            _ if self.failing.contains(number) => failing::cause(cx, name, number).into(),
            _ if self.recovered.contains(number) => "healthy again".into(),
            Some(failed) if is_undone || self.healthy.contains(number) => problem::describe_cause(&failed.cause),
            _ if cx.inputs.connectivity.disconnected.contains(number) => {
                if cx.replica.awaits_reconnect(cluster) { RECONNECTING } else { "the spoke is not connected" }.into()
            }
            Some(failed) if !self.updated.contains(number) => problem::describe_cause(&failed.cause),
            _ => {
                let hold = hold::view(cx, name, number).and_then(|view| view.deployment.hold);
                let hold = hold.filter(|_| {
                    !self.updated.contains(number) || cx.report(name, number).is_none_or(|report| report.suspended)
                });
                hold.map_or_else(|| reported_text(cx, name, number), |hold| hold.message.to_string())
            }
        }
    }
}
