//! Converts rollout views to their protobuf messages.

use hub_core::planner::rollout::Stand;
use hub_core::source::catalog::spec::OnFailure;
use hub_core::state::rollout::{Said, State, title};
use hub_core::state::{Failed, Fleet, Past};
use hub_core::status::{self, RolloutView, WaveView, last_word, word};
use proto_wire::control::{self, PastRollout, PastWave, Rollout, Wave};

use crate::status::StatusStore;

/// The rollouts of `bundles`, or of all bundles if it is empty.
pub(super) fn rollouts(store: &StatusStore, fleet: &Fleet, bundles: &[String]) -> Vec<Rollout> {
    let convert = |one: RolloutView| {
        let Some(bundle) = fleet.bundles.get(&one.bundle).filter(|_| !bundles.is_empty()) else {
            return rollout(one);
        };
        let record = fleet.past(bundle, &one.rollout, one.rollout.ended_unix_millis);
        let record = Some(past_rollout(&record, word(&record.state)));
        let past = one.past.iter().map(|past| past_rollout(past, last_word(&past.state))).collect();
        Rollout { past, record, ..rollout(one) }
    };
    status::rollouts(fleet, store, bundles).into_iter().map(convert).collect()
}

fn rollout(view: RolloutView) -> Rollout {
    let RolloutView { bundle, rollout, clusters, well, waves, has_next, pinned, is_impaired, .. } = view;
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
        state: word(&rollout.state).into(),
        said: stopped_by(&rollout.state),
        failed_wave,
        back: rollout.is_back,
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
    let state = match view.stand {
        Stand::Later => "later",
        Stand::Approval => "approval",
        Stand::UnderWay => "under way",
        Stand::Soaks(_) => "soaks",
        Stand::Stopped => "stopped",
        Stand::Done => "done",
    };
    let troubles = view.troubles.into_iter();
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
        soaks_millis: view.soaks_millis,
        slots: view.slots,
        clusters: view.clusters,
        well: view.well,
        under_way: view.under_way,
        failed: view.failed,
        silent: view.silent,
        shut: view.shut,
        held: view.held,
        began_unix_millis: view.began_unix_millis,
        approved: view.approved.as_ref().map(attribution),
        troubles: troubles.collect(),
        troubles_more: view.troubles_more,
    }
}

fn past_rollout(past: &Past, state: &str) -> PastRollout {
    let failed =
        |one: &Failed| control::Trouble { cluster: one.0.clone(), failed: true, message: one.why(), awaited: false };
    let wave = |wave: &hub_core::state::PastWave| PastWave {
        title: wave.title.clone(),
        began_unix_millis: wave.began_unix_millis,
        approved: wave.approved.as_ref().map(attribution),
        ended_unix_millis: wave.ended_unix_millis,
    };
    PastRollout {
        number: past.number,
        release: past.release.to_string(),
        back: past.is_back,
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

fn attribution(Said { who, why }: &Said) -> control::Said {
    control::Said { who: who.clone(), why: why.clone() }
}
