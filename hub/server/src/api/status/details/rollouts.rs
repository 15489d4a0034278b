//! Converts rollout views to their protobuf messages.

use hub_core::access::Coverage;
use hub_core::planner::rollout::WaveState;
use hub_core::state::rollout::{Attribution, State};
use hub_core::state::{Bundle, CommitOutcome, Ending, FailedCluster, Fleet, Release, RolloutRecord};
use hub_desired::source::catalog::spec::OnFailure;
use hub_desired::waves::title;
use hub_views::status::{self, RollbackCheck, RolloutState, RolloutSummary, RolloutView, UnrestoredCluster, WaveView};
use proto_wire::status::{self as wire, PastRollout, PastWave, RolloutDetails, RolloutPhase, Wave};
use proto_wire::timestamp;

use crate::api::status::fleet_wire::count;
use crate::status::StatusStore;

/// The title of the only wave of a bundle that updates all clusters at once.
const SINGLE_WAVE: &str = "all clusters";

/// The rollouts of `bundles`, or of all bundles if it is empty, sorted by name. Only named bundles get their history.
pub(super) fn rollouts(store: &StatusStore, fleet: &Fleet, bundles: &[String]) -> Vec<RolloutDetails> {
    let with_waves = status::rollouts(fleet, store, bundles).into_iter().map(|view| {
        let Some(bundle) = fleet.bundles().get(&view.bundle) else { return rollout(view) };
        let rollout = with_unrestored(store, fleet, &Coverage::Full, rollout(view));
        if bundles.is_empty() { rollout } else { with_history(fleet, bundle, rollout) }
    });
    let is_at_once = |name: &str, bundle: &Bundle| {
        bundle.rollout.is_none() && (bundles.is_empty() || bundles.iter().any(|one| one == name))
    };
    let at_once = status::rollout_summaries_where(fleet, store, is_at_once).into_iter().filter_map(|summary| {
        let bundle = fleet.bundles().get(&summary.bundle)?;
        let rollout = all_at_once(store, bundle, summary, |_| true);
        Some(if bundles.is_empty() { rollout } else { with_releases(bundle, rollout) })
    });
    let mut all: Vec<RolloutDetails> = with_waves.chain(at_once).collect();
    all.sort_by(|a, b| a.bundle.cmp(&b.bundle));
    all
}

/// Adds the clusters in the caller's scope that the last rollback has not restored.
pub(super) fn with_unrestored(
    store: &StatusStore,
    fleet: &Fleet,
    coverage: &Coverage,
    rollout: RolloutDetails,
) -> RolloutDetails {
    let Some(bundle) = fleet.bundles().get(&rollout.bundle) else { return rollout };
    let covered = if let Coverage::Part(covered) = coverage { Some(covered) } else { None };
    let found = RollbackCheck { fleet, replica: store, name: &rollout.bundle, bundle, covered }.remaining();
    let cluster = |UnrestoredCluster { cluster, obstacle, message }| wire::NotRolledBack {
        cluster,
        reason: obstacle.as_str().into(),
        message,
    };
    RolloutDetails {
        not_rolled_back: found.clusters.into_iter().map(cluster).collect(),
        not_rolled_back_omitted: count(found.more),
        ..rollout
    }
}

/// Adds the bundle's rollouts.
fn with_history(fleet: &Fleet, bundle: &Bundle, mut rollout: RolloutDetails) -> RolloutDetails {
    let records = fleet.rollout_records(bundle);
    for (at, record) in records.iter().enumerate() {
        let before = at.checked_sub(1).and_then(|before| records.get(before));
        let is_repeated = before.is_some_and(|before| before.is_rollback && before.release == record.release);
        if is_repeated
            && record.is_rollback
            && record.revision.is_none()
            && record.moved == 0
            && record.state == State::Done
        {
            continue;
        }
        let is_current = at + 1 == records.len();
        let is_superseded = !is_current && matches!(record.ending(), Some(Ending::Superseded(_)));
        let mut past =
            past_rollout(record, if is_superseded { RolloutPhase::Superseded } else { phase(&record.state) });
        past.not_rolled_back = count(status::unrestored_count(bundle, &records, at));
        past.undone_by = status::undone_by(bundle, &records, at).unwrap_or(0);
        if past.stopped_by.is_none() {
            past.requested_by = record.requested_by.as_ref().map(attribution);
        }
        if is_current {
            rollout.record = Some(past);
        } else {
            rollout.history.push(past);
        }
    }
    rollout
}

/// Presents a bundle that updates all clusters at once, and so has no stored rollout, as a rollout with one wave.
pub(super) fn all_at_once(
    store: &StatusStore,
    bundle: &Bundle,
    summary: RolloutSummary,
    is_counted: impl Fn(u32) -> bool,
) -> RolloutDetails {
    let RolloutSummary { clusters, healthy_clusters: healthy, failed_clusters: failed, .. } = summary;
    let (phase, wave_state) = match summary.state {
        RolloutState::Succeeded | RolloutState::Incomplete => (RolloutPhase::Done, wire::WaveState::Done),
        RolloutState::Failed => (RolloutPhase::Failed, wire::WaveState::Failed),
        _ if healthy == clusters => (RolloutPhase::Done, wire::WaveState::Done),
        _ => (RolloutPhase::Running, wire::WaveState::Running),
    };
    let disconnected = store.planner_inputs().connectivity.disconnected;
    let offline =
        disconnected.iter().filter(|cluster| bundle.goal().contains_key(cluster) && is_counted(*cluster)).count()
            as u64;
    let held = bundle.deletions.held().keys().filter(|cluster| is_counted(**cluster)).count() as u64;
    let unrendered = summary.unrendered_clusters;
    let wave = Wave {
        title: SINGLE_WAVE.into(),
        state: wave_state.into(),
        max_concurrent: count(clusters),
        clusters: count(clusters),
        healthy: count(healthy),
        updating: count(clusters.saturating_sub(healthy + failed + offline + held + unrendered)),
        failed: count(failed),
        offline: count(offline),
        held: count(held),
        start_time: timestamp(summary.start_unix_millis),
        ..Wave::default()
    };
    RolloutDetails {
        bundle: summary.bundle,
        release: bundle.past.release().to_string(),
        commit: summary.commit,
        phase: phase.into(),
        clusters: count(clusters),
        healthy_clusters: count(healthy),
        waves: vec![wave],
        updated_clusters: count(clusters.saturating_sub(held + unrendered)),
        ..RolloutDetails::default()
    }
}

/// Adds the releases of a bundle without stored rollouts as its history.
fn with_releases(bundle: &Bundle, rollout: RolloutDetails) -> RolloutDetails {
    let past_release = |release: &Release| PastRollout {
        release: release.release.to_string(),
        commit: release.commit.clone(),
        phase: RolloutPhase::Superseded.into(),
        updated_clusters: count(release.clusters.values().map(|clusters| clusters.0.len()).sum()),
        waves: vec![PastWave {
            title: SINGLE_WAVE.into(),
            start_time: timestamp(release.at_unix_millis),
            ..PastWave::default()
        }],
        ..PastRollout::default()
    };
    let with_outcome = |past: PastRollout| {
        let result = bundle.past.results().list().iter().rfind(|result| result.commit == past.commit);
        match result.map(|result| &result.outcome) {
            Some(CommitOutcome::Succeeded) => PastRollout { phase: RolloutPhase::Done.into(), ..past },
            Some(CommitOutcome::Failed { clusters, more }) => PastRollout {
                phase: RolloutPhase::Failed.into(),
                failed: clusters.iter().map(failed_cluster).collect(),
                failed_omitted: count(*more),
                ..past
            },
            Some(CommitOutcome::Absent | CommitOutcome::Unfinished) | None => past,
        }
    };
    let mut history: Vec<PastRollout> = bundle.past.releases().iter().map(past_release).collect();
    let record = history.pop().map(|current| PastRollout { phase: rollout.phase, ..current });
    RolloutDetails { history: history.into_iter().map(with_outcome).collect(), record, ..rollout }
}

pub(super) fn rollout(view: RolloutView) -> RolloutDetails {
    let RolloutView { bundle, rollout, clusters, healthy, waves, has_queued_goal, pinned, is_impaired, .. } = view;
    let failed_wave = match &rollout.state {
        State::Failed(place) => title(&rollout.policy, place),
        _ => String::new(),
    };
    RolloutDetails {
        bundle,
        number: rollout.number,
        release: rollout.release.to_string(),
        commit: rollout.commit.clone(),
        goal: rollout.goal.0.to_vec().into(),
        phase: phase(&rollout.state).into(),
        stopped_by: stopped_by(&rollout.state),
        failed_wave,
        is_rollback: rollout.is_rollback,
        has_queued: has_queued_goal,
        pinned: pinned.as_ref().map(|(release, _)| release.to_string()).unwrap_or_default(),
        pinned_by: pinned.map(|(_, by)| attribution(&by)),
        expedited_by: rollout.expedited.as_ref().map(attribution),
        impaired: is_impaired,
        clusters: count(clusters),
        healthy_clusters: count(healthy),
        updated_clusters: count(rollout.moved.0.len()),
        waves: waves.into_iter().map(|view| wave(view, &rollout.state)).collect(),
        end_time: timestamp(rollout.ended_unix_millis),
        continues_on_failure: rollout.policy.on_failure == OnFailure::Continue,
        ..RolloutDetails::default()
    }
}

fn phase(state: &State) -> RolloutPhase {
    match state {
        State::Running => RolloutPhase::Running,
        State::Failed(_) => RolloutPhase::Failed,
        State::Paused(_) => RolloutPhase::Paused,
        State::Aborted(_) => RolloutPhase::Aborted,
        State::Done => RolloutPhase::Done,
    }
}

fn wave(view: WaveView, rollout: &State) -> Wave {
    let state = match (view.state, rollout) {
        (WaveState::Later, _) => wire::WaveState::Pending,
        (WaveState::Approval, _) => wire::WaveState::AwaitingApproval,
        (WaveState::InProgress, _) => wire::WaveState::Running,
        (WaveState::Soaking(_), _) => wire::WaveState::Soaking,
        (WaveState::Stopped, State::Paused(_)) => wire::WaveState::Paused,
        (WaveState::Stopped, State::Failed(_)) => wire::WaveState::Failed,
        (WaveState::Stopped, _) => wire::WaveState::Aborted,
        (WaveState::Done, _) => wire::WaveState::Done,
    };
    let issues = view.problems.into_iter().map(|one| wire::ClusterIssue {
        cluster: one.cluster,
        failed: one.has_failed,
        message: one.message,
        awaited: one.is_awaited,
        pulling: one.is_pulling,
        held: one.is_held,
        recovered: one.has_recovered,
        failing: one.is_failing,
    });
    Wave {
        title: view.title,
        index: view.wave,
        state: state.into(),
        soak_remaining_millis: view.soak_remaining_millis,
        max_concurrent: count(view.slots),
        clusters: count(view.clusters),
        healthy: count(view.healthy),
        updating: count(view.in_flight),
        failed: count(view.failed),
        recovered: count(view.recovered),
        failing: count(view.failing),
        offline: count(view.offline),
        awaiting_window: count(view.window_closed),
        held: count(view.held),
        start_time: timestamp(view.began_unix_millis),
        approved_by: view.approved.as_ref().map(attribution),
        needs_approval: view.needs_approval,
        approvals_required: view.approvals_required,
        approvers: view.approvers.iter().map(attribution).collect(),
        issues: issues.collect(),
        issues_omitted: count(view.problems_more),
        metric_gate: view.metric_gate.unwrap_or_default(),
    }
}

fn failed_cluster(one: &FailedCluster) -> wire::ClusterIssue {
    wire::ClusterIssue {
        recovered: false,
        cluster: one.0.clone(),
        failed: true,
        message: status::describe_cause(&one.cause()),
        awaited: false,
        pulling: false,
        held: false,
        failing: false,
    }
}

fn past_rollout(past: &RolloutRecord, phase: RolloutPhase) -> PastRollout {
    let wave = |wave: &hub_core::state::WaveRecord| PastWave {
        title: wave.title.clone(),
        start_time: timestamp(wave.began_unix_millis),
        approved_by: wave.approved.as_ref().map(attribution),
        approvers: wave.approvers.iter().map(attribution).collect(),
        end_time: timestamp(wave.ended_unix_millis),
    };
    PastRollout {
        number: past.number,
        release: past.release.to_string(),
        is_rollback: past.is_rollback,
        phase: phase.into(),
        stopped_by: stopped_by(&past.state),
        requested_by: None,
        undone_by: 0,
        refused: past.state.is_refused(),
        end_time: timestamp(past.ended_unix_millis),
        waves: past.waves.iter().map(wave).collect(),
        updated_clusters: count(past.moved),
        failed: past.failed.iter().map(failed_cluster).collect(),
        failed_omitted: count(past.failed_more),
        commit: past.commit.clone(),
        revision: past.revision.map(|id| id.to_string()).unwrap_or_default(),
        not_rolled_back: count(past.unrestored),
    }
}

fn stopped_by(state: &State) -> Option<wire::Attribution> {
    match state {
        State::Paused(by) | State::Aborted(by) => Some(attribution(by)),
        State::Running | State::Failed(_) | State::Done => None,
    }
}

fn attribution(Attribution { actor, reason }: &Attribution) -> wire::Attribution {
    wire::Attribution { actor: actor.clone(), reason: reason.clone() }
}
