//! Converts rollout views and the journal to their protobuf messages.

use hub_core::state::{Attribution, Fleet, stored_text};
use hub_delivery::facts::Actor;
use hub_delivery::facts::journal::{self, Ending};
use hub_views::status::bundle_stage::BundleStage;
use hub_views::status::{
    self, EarlierRollout, Phase, RollbackCheck, RolloutView, UnrestoredCluster, WaveState, WaveView,
};
use proto_wire::status::{self as wire, PastRollout, PastWave, RolloutDetails, RolloutPhase, Wave};
use proto_wire::timestamp;
use roaring::RoaringBitmap;

use crate::api::status::fleet_wire::{convert_enum, count};
use crate::api::status::rollouts::state_to_wire;
use crate::status::StatusStore;

/// The rollouts of `bundles`, or of all bundles if it is empty, sorted by name. Only named bundles get their history.
pub(super) fn rollouts(store: &StatusStore, fleet: &Fleet, bundles: &[String]) -> Vec<RolloutDetails> {
    let all = status::rollouts(fleet, store, bundles).into_iter().map(|view| {
        let rollout = with_unrestored(store, fleet, None, rollout(view));
        if bundles.is_empty() { rollout } else { with_history(fleet, rollout) }
    });
    all.collect()
}

/// Adds the covered clusters that the last rollback has not restored.
pub(super) fn with_unrestored(
    store: &StatusStore,
    fleet: &Fleet,
    covered: Option<&RoaringBitmap>,
    rollout: RolloutDetails,
) -> RolloutDetails {
    let Some(bundle) = fleet.bundle(&rollout.bundle).filter(|_| rollout.is_rollback) else { return rollout };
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

/// Adds the rollouts of the bundle's stage, apart from those that have changed no cluster.
fn with_history(fleet: &Fleet, mut rollout: RolloutDetails) -> RolloutDetails {
    let Some(stage) = BundleStage::of(fleet.delivery(), &rollout.bundle) else { return rollout };
    for record in stage.record.rollouts_of(stage.stage).filter(|record| !is_futile(record)) {
        let past = past_rollout(fleet, stage, record);
        if record.number == rollout.number {
            let unrestored = rollout.not_rolled_back.len() as u64 + u64::from(rollout.not_rolled_back_omitted);
            rollout.record = Some(PastRollout {
                phase: rollout.phase,
                stopped_by: rollout.stopped_by.clone(),
                updated_clusters: past.updated_clusters.max(rollout.updated_clusters),
                not_rolled_back: count(unrestored),
                ..past
            });
        } else if record.is_rollback() || !record.is_idle() && record.number < rollout.number {
            rollout.history.push(past);
        }
    }
    rollout
}

/// Whether it is an automatic rollback that had nothing to return to.
fn is_futile(record: &journal::Rollout) -> bool {
    let is_automatic = record.rollback.as_ref().is_some_and(|rollback| rollback.by.is_none());
    is_automatic && !record.is_under_way() && record.moved == 0 && record.release.is_none()
}

pub(super) fn rollout(view: RolloutView) -> RolloutDetails {
    let stopped_by = match &view.phase {
        Phase::Paused(by) | Phase::Aborted(by) => Some(attribution(by)),
        Phase::Running | Phase::Failed | Phase::Done | Phase::Superseded => None,
    };
    RolloutDetails {
        bundle: view.bundle,
        number: view.number,
        release: view.release.to_string(),
        commit: view.commit,
        goal: view.goal.map(|goal| goal.0.to_vec()).unwrap_or_default().into(),
        phase: phase(&view.phase).into(),
        stopped_by,
        failed_wave: view.failed_wave.unwrap_or_default(),
        is_rollback: view.is_rollback,
        has_queued: view.has_queued_goal,
        pinned: if view.pinned_by.is_some() { view.release.to_string() } else { String::new() },
        pinned_by: view.pinned_by.as_ref().map(attribution),
        expedited_by: view.expedited_by.as_ref().map(attribution),
        impaired: view.is_impaired,
        clusters: count(view.clusters),
        healthy_clusters: count(view.healthy),
        updated_clusters: count(view.updated),
        waves: view.waves.into_iter().map(wave).collect(),
        end_time: timestamp(view.ended_unix_millis),
        continues_on_failure: view.continues_on_failure,
        cannot_retry: view.cannot_retry,
        ..RolloutDetails::default()
    }
}

pub(super) fn earlier(rollout: EarlierRollout) -> wire::EarlierRollout {
    wire::EarlierRollout {
        number: rollout.number,
        commit: rollout.commit,
        goal: rollout.goal.0.to_vec().into(),
        state: state_to_wire(rollout.state).into(),
        message: rollout.message.into(),
        wave: rollout.wave,
        wave_index: rollout.wave_index,
        replaced: rollout.is_replaced,
        healthy_clusters: count(rollout.healthy_clusters),
        failed_clusters: count(rollout.failed_clusters),
    }
}

fn phase(phase: &Phase) -> RolloutPhase {
    match phase {
        Phase::Running => RolloutPhase::Running,
        Phase::Paused(_) => RolloutPhase::Paused,
        Phase::Failed => RolloutPhase::Failed,
        Phase::Aborted(_) => RolloutPhase::Aborted,
        Phase::Done => RolloutPhase::Done,
        Phase::Superseded => RolloutPhase::Superseded,
    }
}

convert_enum!(wave_state, WaveState, WaveState: Pending AwaitingApproval Running Soaking Paused Failed Aborted Done);

fn wave(view: WaveView) -> Wave {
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
        state: wave_state(view.state).into(),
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

fn past_rollout(fleet: &Fleet, stage: BundleStage<'_>, record: &journal::Rollout) -> PastRollout {
    let release = record.release.and_then(|number| stage.app.releases.find(number));
    let by_hub = |reason: &str| Some(wire::Attribution { actor: stored_text::HUB.into(), reason: reason.into() });
    let (phase, stopped_by) = match &record.ending {
        None => (RolloutPhase::Running, None),
        Some(Ending::Completed) => (RolloutPhase::Done, None),
        Some(Ending::Failed { .. }) => (RolloutPhase::Failed, None),
        Some(Ending::Aborted(by) | Ending::RolledBack(by)) => (RolloutPhase::Aborted, Some(actor(by))),
        Some(Ending::Withdrawn) => (RolloutPhase::Aborted, by_hub("the release was withdrawn in an earlier stage")),
        Some(Ending::Superseded(by)) => (RolloutPhase::Superseded, by.as_ref().map(actor)),
        Some(Ending::Reverted) => (RolloutPhase::Superseded, by_hub("Git has reverted its change")),
        Some(Ending::Interrupted) => {
            (RolloutPhase::Superseded, by_hub("the hub was restored, or the bundles were regrouped"))
        }
    };
    let failed = record.failed.iter().map(|failed| wire::ClusterIssue {
        cluster: fleet.names().get(&failed.cluster).map_or("a removed cluster", String::as_str).to_owned(),
        failed: true,
        message: status::describe_cause(&failed.cause),
        ..wire::ClusterIssue::default()
    });
    let waves = record.waves.iter().filter(|wave| {
        wave.moved > 0 || !wave.approvers.is_empty() || wave.ended_unix_millis != wave.began_unix_millis
    });
    PastRollout {
        number: record.number,
        release: release.map(|release| stage.bundle.release_digest(release.content).to_string()).unwrap_or_default(),
        commit: record.commit.clone(),
        revision: release
            .zip(stage.bundle.spec.home)
            .map(|(own, home)| home.goal(Some(own.number)).to_string())
            .unwrap_or_default(),
        is_rollback: record.is_rollback(),
        phase: phase.into(),
        stopped_by,
        requested_by: record.rollback.as_ref().and_then(|rollback| rollback.by.as_ref()).map(actor),
        undone_by: undone_by(stage, record).unwrap_or(0),
        refused: false,
        start_time: timestamp(record.started_unix_millis),
        end_time: timestamp(record.ended_unix_millis),
        waves: waves.map(past_wave).collect(),
        updated_clusters: count(record.moved),
        failed: failed.collect(),
        failed_omitted: count(record.failed_more),
        not_rolled_back: count(record.rollback.as_ref().map_or(0, |rollback| rollback.unrestored)),
    }
}

/// The number of the rollback that has gone back beyond the rollout.
fn undone_by(stage: BundleStage<'_>, record: &journal::Rollout) -> Option<u64> {
    let mut later =
        stage.record.rollouts_of(stage.stage).filter(|later| later.number > record.number && !is_futile(later));
    let rollback = later.find(|later| {
        let Some(rollback) = &later.rollback else { return false };
        match (record.release, rollback.from) {
            (Some(own), Some(from)) => later.release < Some(own) && own <= from,
            _ => later.number == record.number + 1,
        }
    });
    rollback.filter(|_| !record.is_rollback()).map(|rollback| rollback.number)
}

fn past_wave(wave: &journal::Wave) -> PastWave {
    let is_person = |by: &&Actor| by.groups.is_some() || wave.approvers.len() > 1;
    PastWave {
        title: wave.title.clone(),
        start_time: timestamp(wave.began_unix_millis),
        approved_by: wave.approvers.last().map(actor),
        approvers: wave.approvers.iter().filter(is_person).map(actor).collect(),
        end_time: timestamp(wave.ended_unix_millis),
    }
}

fn actor(by: &Actor) -> wire::Attribution {
    attribution(&status::attribution(by))
}

fn attribution(Attribution { actor, reason }: &Attribution) -> wire::Attribution {
    wire::Attribution { actor: actor.clone(), reason: reason.clone() }
}
