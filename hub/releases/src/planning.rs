//! Applies the rules to every application, in the order of their effects.

use crate::facts::{AppId, Application, Clusters, Hub, Secs, Site, Union, Version};
use crate::obstacles::Direction;
use crate::rules::turn::{Moment, Scene};
use crate::rules::{canaries, pipeline, recovery, target, trials};

/// The result of one plan. If the plan has changed a fact, more can follow from that, so plan again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub moves: Vec<Move>,
    /// When a soak or a grace period ends. Until then, only new input can change anything.
    pub wake_at: Option<Secs>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub app: AppId,
    pub clusters: Clusters,
    pub version: Version,
    /// The position of the clusters' wave in the policy of the release. `None` for a rollback.
    pub wave: Option<usize>,
}

/// Judges trials, advances waves and moves clusters.
pub fn plan(hub: &mut Hub, moment: Moment<'_>) -> Plan {
    for app in hub.applications.iter_mut() {
        recovery::confirm(app, hub.sites.get(&Site::Online));
    }
    let mut moves = Vec::new();
    for id in hub.applications.ids() {
        update(hub, id, moment, trials::judge);
        update(hub, id, moment, trials::fail_releases);
        advance_waves(hub, id, moment);
        move_clusters(hub, id, moment, &mut moves);
    }
    // A later application's move can put an earlier one in doubt.
    let wake_at = hub.applications.ids().into_iter().filter_map(|id| update(hub, id, moment, trials::run_clocks)).min();
    Plan { moves, wake_at }
}

/// A rule reads the state from before it ran, so no result depends on the order of clusters.
fn update<T>(hub: &mut Hub, id: AppId, moment: Moment<'_>, rule: impl FnOnce(&Scene<'_>, &mut Application) -> T) -> T {
    let mut next = hub.applications[id].clone();
    let result = rule(&Scene::new(hub, &hub.applications[id], moment), &mut next);
    hub.applications[id] = next;
    result
}

fn advance_waves(hub: &mut Hub, id: AppId, moment: Moment<'_>) {
    while !hub.applications[id].has_defect() {
        let Some((number, index, mark)) = pipeline::next_step(&Scene::new(hub, &hub.applications[id], moment)) else {
            return;
        };
        hub.applications[id].releases.edit(number).marks.waves[index] = mark;
    }
}

/// The clusters in doubt compete for slots first.
fn move_clusters(hub: &mut Hub, id: AppId, moment: Moment<'_>, moves: &mut Vec<Move>) {
    let scene = Scene::new(hub, &hub.applications[id], moment);
    let all = target::targets(&scene);
    let moving = all.iter().flat_map(|targets| &targets.versions).map(|(_, clusters)| clusters).union();
    let urgent = &moving & scene.in_doubt();
    let ordinary = moving - &urgent;
    for (group, targets) in [urgent, ordinary].iter().flat_map(|group| all.iter().map(move |targets| (group, targets)))
    {
        let waiting = targets.versions.iter().map(|(_, clusters)| clusters).union() & group;
        if waiting.is_empty() {
            continue;
        }
        update(hub, id, moment, |scene, next| {
            let turn = scene.turn(targets.release, targets.wave);
            let admitted = target::admit(turn, targets.direction, waiting);
            if targets.direction == Direction::Forward {
                canaries::confirm(turn, next, &admitted);
            }
            let wave = (targets.direction == Direction::Forward).then_some(targets.wave);
            for (version, clusters) in &targets.versions {
                let clusters = clusters & &admitted;
                if !clusters.is_empty() {
                    target::start(scene, next, targets.direction, *version, &clusters);
                    moves.push(Move { app: id, clusters, version: *version, wave });
                }
            }
        });
    }
}
