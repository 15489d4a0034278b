//! Says why clusters do not run the newest release, with the functions that decide it.

use std::sync::Arc;

use crate::facts::{Application, Clusters, Flag, Hub, Metrics, Number, Release, Secs, Verdict};
use crate::obstacles::NoObstacles;

use crate::rules::holds::{self, Hold, Holds};
use crate::rules::turn::{Moment, Scene, Turn};
use crate::rules::{evidence, pipeline};

/// Clusters that wait for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub clusters: Clusters,
    pub hold: Hold,
    /// The position of the wave at which the newest release stands on its way to them.
    pub wave: usize,
}

/// Sorts those of the clusters that do not run the newest release by their holds.
#[must_use]
pub fn explain(hub: &Hub, app: &Application, moment: Moment<'_>, mut clusters: Clusters) -> Vec<Waiting> {
    let scene = Scene::new(hub, app, moment);
    let mut all = Vec::new();
    if let Some(newest) = app.releases.last()
        && !app.has_defect()
    {
        for (turn, own) in scene.divide(newest, clusters.clone()) {
            clusters -= &own;
            explain_wave(turn, own, &mut all);
        }
    }
    all.push(Waiting { clusters, hold: if app.has_defect() { Hold::Defect } else { Hold::Observing }, wave: 0 });
    all.retain(|waiting| !waiting.clusters.is_empty());
    all
}

/// Why a release is not cleared for one of its waves. That depends on the facts alone.
#[must_use]
pub fn clearance(hub: &Hub, app: &Application, release: Number, wave: usize) -> Option<Hold> {
    holds::of_release(Scene::new(hub, app, Moment { now: 0, obstacles: &NoObstacles }).turn(release, wave))
}

/// Whether a newer release has begun that wave, so that the wave never returns to this one.
#[must_use]
pub fn is_overtaken(hub: &Hub, app: &Application, release: Number, wave: usize) -> bool {
    pipeline::is_overtaken(Scene::new(hub, app, Moment { now: 0, obstacles: &NoObstacles }).turn(release, wave))
}

/// Divides clusters between the waves of a release, by their position.
#[must_use]
pub fn waves_of(hub: &Hub, app: &Application, release: Number, among: Clusters) -> Vec<(usize, Clusters)> {
    let scene = Scene::new(hub, app, Moment { now: 0, obstacles: &NoObstacles });
    scene.divide(&app.releases[release], among).into_iter().map(|(turn, clusters)| (turn.index, clusters)).collect()
}

/// The clusters of one wave whose metrics can still decide anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gated {
    pub release: Number,
    pub wave: usize,
    pub clusters: Clusters,
    /// Those of them whose soak has not ended. They need another measurement after its end.
    pub soaking: Clusters,
}

#[must_use]
pub fn gated_waves(hub: &Hub, app: &Application, now: Secs) -> Vec<Gated> {
    let scene = Scene::new(hub, app, Moment { now, obstacles: &NoObstacles });
    let own = &app.deployments;
    let mut started = own.with_verdict(Verdict::Passing) | own.with_verdict(Verdict::Failing);
    let unsettled = (&started - own.with_flag(Flag::Passed)) | own.metrics.get(&Metrics::Bad);
    let is_under_way = |release: &&Arc<Release>| {
        let mut stages = release.declaration.waves.iter().map(|wave| wave.stage);
        stages.any(|stage| app.last_finished(stage) < Some(release.number) && release.is_open(stage))
    };
    let turns = app.live().iter().rev().filter(is_under_way).flat_map(|release| scene.turns(release));
    let under_way = turns.filter(|turn| turn.has_begun()).map(|turn| (turn, turn.arrived_in(&turn.members())));
    let late = scene.judges(&unsettled).into_iter().map(|(turn, _, clusters)| (turn, clusters));
    let mut waves = Vec::new();
    for (turn, clusters) in under_way.chain(late) {
        let clusters = evidence::gated(turn, clusters & &started);
        started -= &clusters;
        if !clusters.is_empty() {
            let soaking = &clusters - evidence::soaked_by(turn, &own.measured, clusters.clone());
            waves.push(Gated { release: turn.release.number, wave: turn.index, clusters, soaking });
        }
    }
    waves
}

fn explain_wave(own: Turn<'_>, clusters: Clusters, all: &mut Vec<Waiting>) {
    let arrived = own.arrived_in(&clusters);
    let behind = clusters - &arrived;
    let undone = arrived & own.deployments().with_verdict(Verdict::Undone);
    all.push(Waiting { clusters: undone, hold: Hold::Failed, wave: own.index });

    let unpassed = own.earlier().take_while(|turn| !turn.has_passed() || holds::of_release(*turn).is_some());
    let front = unpassed.last().unwrap_or(own);
    let (Holds { held, free }, shared) = match holds::of_release(front) {
        None if front.has_begun() && front.index == own.index => (holds::of_clusters(own, behind), None),
        None if front.has_begun() => (holds::of_absent_clusters(own, behind), pipeline::passing_hold(front)),
        shared => (holds::of_absent_clusters(own, behind), shared),
    };
    let holds = held.into_iter().chain([(shared.unwrap_or(Hold::Wave(None)), free)]);
    all.extend(holds.map(|(hold, clusters)| Waiting { clusters, hold, wave: front.index }));
}
