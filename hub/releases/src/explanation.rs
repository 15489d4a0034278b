//! Says why clusters do not run the newest release, with the functions that decide it.

use crate::facts::{Application, Clusters, Hub, Verdict};
use crate::rules::holds::{self, Hold, Holds};
use crate::rules::pipeline;
use crate::rules::turn::{Moment, Scene, Turn};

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
