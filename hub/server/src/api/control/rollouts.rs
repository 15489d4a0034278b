//! Converts rollout views to their protobuf messages.

use hub_core::access::Coverage;
use hub_core::planner::rollout::WaveState;
use hub_core::source::catalog::spec::OnFailure;
use hub_core::state::rollout::{Attribution, State, title};
use hub_core::state::{Bundle, FailedCluster, Fleet, Release, RolloutRecord};
use hub_core::status::{
    self, RollbackCheck, RolloutState, RolloutSummary, RolloutView, UnrestoredCluster, WaveView, final_state_name,
    state_name,
};
use proto_wire::control::{self, PastRollout, PastWave, Rollout, Wave};

use crate::status::StatusStore;

/// The title of the only wave of a bundle that updates all clusters at once.
const SINGLE_WAVE: &str = "all clusters";

/// The rollouts of `bundles`, or of all bundles if it is empty, sorted by name. Only named bundles get their history.
pub(super) fn rollouts(store: &StatusStore, fleet: &Fleet, bundles: &[String]) -> Vec<Rollout> {
    let with_waves = status::rollouts(fleet, store, bundles).into_iter().map(|view| {
        let Some(bundle) = fleet.bundles.get(&view.bundle) else { return rollout(view) };
        let rollout = with_unrestored(store, fleet, &Coverage::Full, rollout(view));
        if bundles.is_empty() { rollout } else { with_history(fleet, bundle, rollout) }
    });
    let is_at_once = |name: &str, bundle: &Bundle| {
        bundle.rollout.is_none() && (bundles.is_empty() || bundles.iter().any(|one| one == name))
    };
    let at_once = status::rollout_summaries_where(fleet, store, is_at_once).into_iter().filter_map(|summary| {
        let bundle = fleet.bundles.get(&summary.bundle)?;
        let rollout = all_at_once(store, bundle, summary, |_| true);
        Some(if bundles.is_empty() { rollout } else { with_releases(bundle, rollout) })
    });
    let mut all: Vec<Rollout> = with_waves.chain(at_once).collect();
    all.sort_by(|a, b| a.bundle.cmp(&b.bundle));
    all
}

/// Adds the clusters in the caller's scope that the last rollback has not restored.
pub(super) fn with_unrestored(store: &StatusStore, fleet: &Fleet, coverage: &Coverage, rollout: Rollout) -> Rollout {
    let Some(bundle) = fleet.bundles.get(&rollout.bundle) else { return rollout };
    let covered = if let Coverage::Part(covered) = coverage { Some(covered) } else { None };
    let found = RollbackCheck { fleet, replica: store, name: &rollout.bundle, bundle, covered }.remaining();
    let cluster = |UnrestoredCluster { cluster, obstacle, message }| control::NotRolledBack {
        cluster,
        reason: obstacle.as_str().into(),
        message,
    };
    Rollout {
        not_rolled_back: found.clusters.into_iter().map(cluster).collect(),
        not_rolled_back_more: found.more,
        ..rollout
    }
}

/// Adds the bundle's rollouts. `said` of a rollback names the operator who requested it.
fn with_history(fleet: &Fleet, bundle: &Bundle, mut rollout: Rollout) -> Rollout {
    let records = status::rollout_records(fleet, bundle);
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
        let state = if is_current { state_name(&record.state) } else { final_state_name(&record.state) };
        let mut past = past_rollout(record, state);
        past.not_rolled_back = status::unrestored_count(bundle, &records, at);
        if past.said.is_none() {
            past.said = status::rolled_back_by(fleet, &rollout.bundle, &records, at).as_ref().map(attribution);
        }
        if is_current {
            rollout.record = Some(past);
        } else {
            rollout.past.push(past);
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
) -> Rollout {
    let RolloutSummary { clusters, healthy_clusters: healthy, failed_clusters: failed, .. } = summary;
    let (state, wave_state) = match summary.state {
        RolloutState::Succeeded | RolloutState::Incomplete => ("done", "done"),
        RolloutState::Failed => ("failed", "stopped"),
        _ if healthy == clusters => ("done", "done"),
        _ => ("running", "under way"),
    };
    let disconnected = store.planner_inputs().connectivity.disconnected;
    let offline =
        disconnected.iter().filter(|cluster| bundle.goal.contains_key(cluster) && is_counted(*cluster)).count() as u64;
    let held = bundle.held.keys().filter(|cluster| is_counted(**cluster)).count() as u64;
    let wave = Wave {
        title: SINGLE_WAVE.into(),
        state: wave_state.into(),
        slots: clusters,
        clusters,
        well: healthy,
        under_way: clusters.saturating_sub(healthy + failed + offline + held),
        failed,
        silent: offline,
        held,
        began_unix_millis: summary.start_unix_millis,
        ..Wave::default()
    };
    Rollout {
        bundle: summary.bundle,
        release: bundle.release.to_string(),
        commit: summary.commit,
        state: state.into(),
        clusters,
        well: healthy,
        waves: vec![wave],
        moved: clusters.saturating_sub(held),
        ..Rollout::default()
    }
}

/// Adds the releases of a bundle without stored rollouts as its history. Their outcomes are not recorded.
fn with_releases(bundle: &Bundle, rollout: Rollout) -> Rollout {
    let past_release = |release: &Release| PastRollout {
        release: release.release.to_string(),
        commit: release.commit.clone(),
        state: "superseded".into(),
        moved: release.clusters.values().map(|clusters| clusters.0.len()).sum(),
        waves: vec![PastWave {
            title: SINGLE_WAVE.into(),
            began_unix_millis: release.at_unix_millis,
            ..PastWave::default()
        }],
        ..PastRollout::default()
    };
    let mut past: Vec<PastRollout> = bundle.releases.iter().map(past_release).collect();
    let record = past.pop().map(|current| PastRollout { state: rollout.state.clone(), ..current });
    Rollout { past, record, ..rollout }
}

pub(super) fn rollout(view: RolloutView) -> Rollout {
    let RolloutView {
        bundle,
        rollout,
        clusters,
        healthy: well,
        waves,
        has_queued_goal: has_next,
        pinned,
        is_impaired,
        ..
    } = view;
    let failed_wave = match &rollout.state {
        State::Failed(place) => title(&rollout.policy, place),
        _ => String::new(),
    };
    Rollout {
        bundle,
        number: rollout.number,
        release: rollout.release.to_string(),
        commit: rollout.commit.clone(),
        goal: rollout.goal.0.to_vec().into(),
        state: state_name(&rollout.state).into(),
        said: stopped_by(&rollout.state),
        failed_wave,
        back: rollout.is_rollback,
        next: has_next,
        pinned: pinned.as_ref().map(|(release, _)| release.to_string()).unwrap_or_default(),
        pinned_by: pinned.map(|(_, by)| attribution(&by)),
        expedited: rollout.expedited.as_ref().map(attribution),
        impaired: is_impaired,
        clusters,
        well,
        waves: waves.into_iter().map(wave).collect(),
        past: Vec::new(),
        record: None,
        moved: rollout.moved.0.len(),
        ended_unix_millis: rollout.ended_unix_millis,
        continues: rollout.policy.on_failure == OnFailure::Continue,
        not_rolled_back: Vec::new(),
        not_rolled_back_more: 0,
    }
}

fn wave(view: WaveView) -> Wave {
    // Clients compare these values, so they must not change.
    let state = match view.state {
        WaveState::Later => "later",
        WaveState::Approval => "approval",
        WaveState::InProgress => "under way",
        WaveState::Soaking(_) => "soaks",
        WaveState::Stopped => "stopped",
        WaveState::Done => "done",
    };
    let troubles = view.problems.into_iter();
    let troubles = troubles.map(|one| control::Trouble {
        cluster: one.cluster,
        failed: one.has_failed,
        message: one.message,
        awaited: one.is_awaited,
    });
    Wave {
        title: view.title,
        wave: view.wave,
        state: state.into(),
        soaks_millis: view.soak_remaining_millis,
        slots: view.slots,
        clusters: view.clusters,
        well: view.healthy,
        under_way: view.in_flight,
        failed: view.failed,
        silent: view.offline,
        shut: view.window_closed,
        held: view.held,
        began_unix_millis: view.began_unix_millis,
        approved: view.approved.as_ref().map(attribution),
        troubles: troubles.collect(),
        troubles_more: view.problems_more,
        metric_gate: view.metric_gate.unwrap_or_default(),
    }
}

fn past_rollout(past: &RolloutRecord, state: &str) -> PastRollout {
    let failed = |one: &FailedCluster| control::Trouble {
        cluster: one.0.clone(),
        failed: true,
        message: one.reason(),
        awaited: false,
    };
    let wave = |wave: &hub_core::state::WaveRecord| PastWave {
        title: wave.title.clone(),
        began_unix_millis: wave.began_unix_millis,
        approved: wave.approved.as_ref().map(attribution),
        ended_unix_millis: wave.ended_unix_millis,
    };
    PastRollout {
        number: past.number,
        release: past.release.to_string(),
        back: past.is_rollback,
        state: state.into(),
        said: stopped_by(&past.state),
        ended_unix_millis: past.ended_unix_millis,
        waves: past.waves.iter().map(wave).collect(),
        moved: past.moved,
        failed: past.failed.iter().map(failed).collect(),
        failed_more: past.failed_more,
        commit: past.commit.clone(),
        revision: past.revision.map(|id| id.to_string()).unwrap_or_default(),
        not_rolled_back: past.unrestored,
    }
}

fn stopped_by(state: &State) -> Option<control::Said> {
    match state {
        State::Paused(by) | State::Aborted(by) => Some(attribution(by)),
        State::Running | State::Failed(_) | State::Done => None,
    }
}

fn attribution(Attribution { actor: who, reason: why }: &Attribution) -> control::Said {
    control::Said { who: who.clone(), why: why.clone() }
}
