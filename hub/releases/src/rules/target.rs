//! Rules 5 and 6: a cluster moves forward to what its wave has begun or passed, and only a rollback moves it back.
//!
//! The same function serves updated, new, returning and relabelled clusters.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::holds::{self, Slots};
use super::turn::{Scene, Turn};
use super::{evidence, pipeline, stops, suspects};
use crate::facts::{Application, Clusters, Flag, Metrics, Number, Site, Standing, Union, Verdict, Version};
use crate::obstacles::{Direction, Obstacle};

/// The targets of some clusters of one wave. For a rollback, that is the wave of the release which it undoes.
#[derive(Debug)]
pub(crate) struct Targets {
    pub(crate) direction: Direction,
    pub(crate) release: Number,
    pub(crate) wave: usize,
    pub(crate) versions: Vec<(Version, Clusters)>,
}

/// The next version of each cluster that nothing holds, in the order in which they get slots.
pub(crate) fn targets(scene: &Scene<'_>) -> Vec<Targets> {
    let mut reachable = scene.app.deployments.stage.all() & scene.sites(Site::Online);
    let mut all = forward(scene, reachable.clone());
    all.iter().flat_map(|targets| &targets.versions).for_each(|(_, clusters)| reachable -= clusters);
    all.extend(back(scene, &(&reachable - scene.moment.obstacles.suspended(scene.app, &reachable))));
    all.sort_by_key(|targets| (targets.direction, Reverse(targets.release), targets.wave));
    all
}

/// The release that the cluster's wave is working on, or else the last one that it has passed.
fn forward(scene: &Scene<'_>, mut undecided: Clusters) -> Vec<Targets> {
    let mut all = Vec::new();
    for release in scene.app.live().iter().rev() {
        undecided -= scene.app.deployments.at_least(release.number);
        if undecided.is_empty() {
            break;
        }
        for (turn, clusters) in scene.divide(release, undecided.clone()) {
            if !turn.has_begun() || stops::is_withdrawn(turn) || !turn.has_passed() && pipeline::is_overtaken(turn) {
                continue;
            }
            let arrived = turn.arrived_in(&clusters);
            let behind = clusters - &arrived;
            undecided -= arrived;
            if turn.has_passed() {
                undecided -= &behind - turn.failed_in(&behind);
            }
            if behind.is_empty() || holds::of_release(turn).is_some() {
                continue;
            }
            let free = holds::of_clusters(turn, behind).free;
            undecided -= &free;
            let versions = vec![(turn.version(), free)];
            all.push(Targets { direction: Direction::Forward, release: release.number, wave: turn.index, versions });
        }
    }
    all
}

fn back(scene: &Scene<'_>, reachable: &Clusters) -> Vec<Targets> {
    let own = &scene.app.deployments;
    let rolled_back = own.runs.select(|version| {
        let marks = version.release.map(|number| &scene.app.releases[number].marks);
        marks.is_some_and(|marks| marks.stages.iter().any(|stage| stage.standing == Standing::RolledBack))
    });
    let possible = (rolled_back | own.failed.all()) & reachable;
    let numbers = BTreeSet::from_iter(own.versions_of(&possible).filter_map(|(version, _)| version.release));
    let mut all = Vec::new();
    for release in numbers.into_iter().map(|number| &scene.app.releases[number]) {
        let updated = own.runs.select(|version| version.release == Some(release.number)) & &possible;
        for (turn, clusters) in scene.divide(release, updated) {
            let asked = match turn.stage().standing {
                Standing::RolledBack => clusters,
                _ if turn.rolls_back() => turn.failed_in(&clusters),
                _ => continue,
            };
            let versions = open_ways_back(turn, &asked - Slots::of(turn).refused(&asked));
            all.push(Targets { direction: Direction::Back, release: release.number, wave: turn.index, versions });
        }
    }
    all
}

/// A cluster that cannot get its way back waits, and goes no further back.
fn open_ways_back(turn: Turn<'_>, among: Clusters) -> Vec<(Version, Clusters)> {
    let mut ways = ways_back(turn, among);
    for (version, clusters) in &mut ways {
        for obstacle in [Obstacle::Unfit, Obstacle::Preparing, Obstacle::Refused] {
            if !clusters.is_empty() {
                let to = (Direction::Back, *version);
                let kept = turn.scene.moment.obstacles.find(obstacle, turn.app(), to, clusters);
                *clusters -= kept;
            }
        }
    }
    ways.retain(|(_, clusters)| !clusters.is_empty());
    ways
}

/// For each cluster, the newest earlier release that has worked there or has passed its wave, and is not withdrawn.
pub(crate) fn ways_back(turn: Turn<'_>, mut undecided: Clusters) -> Vec<(Version, Clusters)> {
    let app = turn.app();
    let number = turn.release.number;
    let worked = app.deployments.worked.iter().map(|((_, version), clusters)| (*version, clusters & &undecided));
    let mut options = Vec::from_iter(worked.filter(|(version, _)| version.release < Some(number)));
    for release in app.live().iter().take_while(|release| release.number < number) {
        let waves = turn.scene.divide(release, undecided.clone()).into_iter();
        let passed = waves.filter(|(earlier, _)| earlier.has_passed() && holds::of_release(*earlier).is_none());
        options.extend(passed.map(|(earlier, clusters)| (earlier.version(), clusters)));
    }
    options.retain(|(version, _)| version.release.is_none_or(|number| app.releases[number].is_open(turn.wave().stage)));
    options.sort_by_key(|(version, _)| version.release);
    let chosen = options.into_iter().rev().map(|(version, mut clusters)| {
        clusters &= &undecided;
        clusters -= app.failed_with(version.content, &clusters);
        undecided -= &clusters;
        (version, clusters)
    });
    chosen.filter(|(_, clusters)| !clusters.is_empty()).collect()
}

/// Those of the clusters that get a slot, and that share no untried change with a cluster before them.
pub(crate) fn admit(turn: Turn<'_>, direction: Direction, mut waiting: Clusters) -> Clusters {
    let mut slots = Slots::of(turn);
    waiting -= slots.refused(&waiting);
    let mut contested = Vec::new();
    if direction == Direction::Forward {
        for novelty in evidence::novelties(turn, &waiting) {
            match novelty.pioneer {
                Some(_) => waiting -= novelty.wanted_by,
                None if novelty.wanted_by.len() > 1 => contested.push(novelty.wanted_by),
                None => {}
            }
        }
    }
    let mut admitted = if slots.is_limited() { Clusters::new() } else { &waiting - contested.iter().union() };
    waiting -= &admitted;
    while let Some(cluster) = waiting.min() {
        waiting.remove(cluster);
        admitted.insert(cluster);
        contested.extract_if(.., |rivals| rivals.contains(cluster)).for_each(|rivals| waiting -= rivals);
        slots.take(cluster);
        if slots.is_full() {
            waiting -= slots.refused(&waiting);
        }
    }
    admitted
}

/// Gives the clusters a version. Doubt outlasts the replacement of the content that it was about.
pub(crate) fn start(
    scene: &Scene<'_>,
    next: &mut Application,
    direction: Direction,
    version: Version,
    clusters: &Clusters,
) {
    let own = &scene.app.deployments;
    let measured = scene.judges(&(clusters & own.metrics.get(&Metrics::Bad)));
    let slow = measured.into_iter().map(|(turn, _, clusters)| evidence::slow(turn, &clusters)).union();
    for (replaced, doubted) in own.versions_of(&(slow | (clusters & scene.in_doubt()))) {
        next.deployments.doubted.add(replaced.content, &doubted);
        next.deployments.trouble.assign(replaced.release.unwrap_or(0), &doubted);
    }
    let next = &mut next.deployments;
    next.start_trials(version, clusters);
    let started = (own.with_verdict(Verdict::Passing) | own.with_verdict(Verdict::Failing)) & clusters;
    own.previous.iter().for_each(|(previous, sites)| next.previous.add(*previous, &(sites & clusters)));
    own.versions_of(&started).for_each(|(replaced, sites)| next.previous.assign(replaced, &sites));
    next.flags.add(Flag::Broken, &(clusters & own.with_flag(Flag::Broken)));
    next.flags.add(Flag::FoundDamage, &(suspects::damage(scene.hub, scene.app) & clusters));
    let mut unfamiliar = clusters.clone();
    if direction == Direction::Back {
        next.flags.add(Flag::Returned, clusters);
        next.flags.add(Flag::Passed, clusters);
        // Content that a cluster brought along is a way back, but no proof.
        if version.release.is_some() {
            unfamiliar -= scene.app.worked_with(version.content, clusters);
        }
    }
    next.unseen_beside.clear(clusters);
    suspects::exposed(scene.hub, scene.app).for_each(|other| next.unseen_beside.add(other.id, &unfamiliar));
}
