//! Copies the records of one stage's rollouts.

use std::sync::Arc;

use hub_delivery::Delivery;

use hub_delivery::facts::journal::{Ending, FailedCluster, Rollback, Rollout, Wave};

use hub_releases::facts::Number;

use super::marks::actor;
use super::releases::Stage;
use crate::state::{self, RolloutRecord, WaveRecord};

/// Call it once the stage's releases have their marks.
pub(super) fn record(delivery: &mut Delivery, stage: &Stage<'_>) {
    let old = &stage.history.old;
    let records = old.fleet.rollout_records(old.own);
    for (position, record) in records.iter().enumerate() {
        let is_current = position + 1 == records.len() && old.own.rollout.is_some();
        let release = release_of(stage, record, is_current);
        let mut waves = Vec::from_iter(record.waves.iter().map(|one| wave(delivery, stage, release, one)));
        // The old record counts the updated clusters only for the whole rollout.
        if let Some(first) = waves.first_mut() {
            first.moved = record.moved;
        }
        let from =
            records[..position].iter().rfind(|one| !one.is_rollback).and_then(|one| release_of(stage, one, false));
        let rollout = Rollout {
            number: record.number,
            release,
            commit: record.commit.clone(),
            rollback: record.is_rollback.then(|| Rollback {
                by: record.requested_by.as_ref().map(actor),
                from,
                unrestored: record.unrestored,
            }),
            started_unix_millis: waves.first().map_or(record.ended_unix_millis, |first| first.began_unix_millis),
            ending: ending(record, waves.last().map_or(0, |last| last.index)),
            waves: if record.is_rollback { Vec::new() } else { waves },
            ended_unix_millis: record.ended_unix_millis,
            moved: record.moved,
            failed: record.failed.iter().filter_map(|failed| failed_cluster(stage, failed)).collect(),
            failed_more: record.failed_more,
            ..Rollout::default()
        };
        delivery.records[&stage.home.app].rollouts.insert((stage.home.stage, record.number), Arc::new(rollout));
    }
}

fn release_of(stage: &Stage<'_>, record: &RolloutRecord, is_current: bool) -> Option<Number> {
    let steps = &stage.history.steps;
    let running =
        steps.iter().rposition(|step| is_current && step.rollout.is_some_and(|own| own.number == record.number));
    let by_revision = || steps.iter().rposition(|step| step.revision.is_some() && step.revision == record.revision);
    let by_commit = || steps.iter().rposition(|step| !step.commit.is_empty() && step.commit == record.commit);
    stage.releases.get(running.or_else(by_revision).or_else(by_commit)?).copied()
}

fn wave(delivery: &Delivery, stage: &Stage<'_>, release: Option<Number>, record: &WaveRecord) -> Wave {
    let position = |number: Number| {
        let mut waves = delivery.rules.applications[stage.home.app].releases[number].declaration.waves.iter();
        waves.position(|wave| wave.stage == stage.home.stage && wave.name == record.title)
    };
    let approvers = if record.approvers.is_empty() { record.approved.as_slice() } else { &record.approvers };
    Wave {
        index: release.and_then(position).unwrap_or(0),
        title: record.title.clone(),
        began_unix_millis: record.began_unix_millis,
        ended_unix_millis: record.ended_unix_millis,
        approvers: approvers.iter().map(actor).collect(),
        ..Wave::default()
    }
}

fn ending(record: &RolloutRecord, wave: usize) -> Option<Ending> {
    Some(match record.ending()? {
        state::Ending::Completed => Ending::Completed,
        state::Ending::Failed => Ending::Failed { wave },
        state::Ending::Aborted(by) => Ending::Aborted(actor(by)),
        state::Ending::Superseded(by) => Ending::Superseded(by.map(actor)),
        state::Ending::Refused => Ending::Withdrawn,
    })
}

/// `None` if the cluster has left the fleet.
fn failed_cluster(stage: &Stage<'_>, failed: &state::FailedCluster) -> Option<FailedCluster> {
    let old = &stage.history.old;
    let cluster = old.fleet.clusters().get(&failed.0)?.number;
    Some(FailedCluster { cluster, bundle: old.name.to_owned(), cause: Arc::new(failed.cause().into_owned()) })
}
