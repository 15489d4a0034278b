//! Converts rollout views to their protobuf messages.

use hub_core::planner::rollout::WaveState;
use hub_core::source::catalog::spec::OnFailure;
use hub_core::state::rollout::{Attribution, State, title};
use hub_core::state::{FailedCluster, Fleet, RolloutRecord};
use hub_core::status::{self, RolloutView, WaveView, final_state_name, state_name};
use proto_wire::control::{self, PastRollout, PastWave, Rollout, Wave};

use crate::status::StatusStore;

/// The rollouts of `bundles`, or of all bundles if it is empty.
pub(super) fn rollouts(store: &StatusStore, fleet: &Fleet, bundles: &[String]) -> Vec<Rollout> {
    let convert = |one: RolloutView| {
        let Some(bundle) = fleet.bundles.get(&one.bundle).filter(|_| !bundles.is_empty()) else {
            return rollout(one);
        };
        let record = fleet.rollout_record(bundle, &one.rollout, one.rollout.ended_unix_millis);
        let record = Some(past_rollout(&record, state_name(&record.state)));
        let past = one.history.iter().map(|past| past_rollout(past, final_state_name(&past.state))).collect();
        Rollout { past, record, ..rollout(one) }
    };
    status::rollouts(fleet, store, bundles).into_iter().map(convert).collect()
}

fn rollout(view: RolloutView) -> Rollout {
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
