//! Rule 1: an application remembers its recent releases, and those that a cluster, a wave or a stop still needs.

use std::collections::BTreeSet;

use super::turn::{Scene, Turn};
use super::{dependencies, pipeline, stops};
use crate::facts::{Application, Cause, Column, ContentId, Number, Stop, Union};

/// How many releases an application remembers at least, and how many stops. Each stage remembers as many that finished it.
pub const REMEMBERED: usize = 20;

/// Drops what is neither recent nor needed.
pub(crate) fn forget(scene: &Scene<'_>, next: &mut Application, remembered: usize) {
    let app = scene.app;
    let older_stops = app.header.stops.len().saturating_sub(remembered);
    let is_needed = |stop: &Stop| app.last_finished(stop.stage) <= Some(stop.release);
    let stops = app.header.stops.iter().enumerate().filter(|(index, stop)| *index >= older_stops || is_needed(stop));
    let stops = Vec::from_iter(stops.map(|(_, stop)| stop.clone()));
    let needed = needed(scene, &stops, remembered);
    next.header_mut().stops = stops;
    next.releases.retain(|number| needed.contains(&number));
    if next.releases.len() < app.releases.len() {
        next.deployments.worked.retain(|(_, version)| version.release.is_none_or(|number| needed.contains(&number)));
        next.deployments.failed = still_possible(next, &app.deployments.failed);
        next.deployments.doubted = still_possible(next, &app.deployments.doubted);
    }
    next.drop_unused_content();
}

fn needed(scene: &Scene<'_>, stops: &[Stop], remembered: usize) -> BTreeSet<Number> {
    let app = scene.app;
    let newest_first = || app.releases.iter().rev();
    let mut needed = BTreeSet::from_iter(newest_first().take(remembered).map(|release| release.number));
    for stage in 0..newest_first().map(|release| release.marks.stages.len()).max().unwrap_or(0) {
        let finished = newest_first().filter(|release| release.has_finished(stage) && release.is_open(stage));
        needed.extend(finished.take(remembered).map(|release| release.number));
    }
    let under_way = app.live().iter().filter(|release| scene.turns(release).any(is_under_way));
    needed.extend(under_way.map(|release| release.number));
    let running = app.deployments.runs.iter().chain(app.deployments.previous.iter());
    needed.extend(running.filter_map(|(version, _)| version.release));
    for stop in stops {
        needed.insert(stop.release);
        if let Cause::Person { base } = stop.cause {
            needed.extend(base.into_iter().chain(stops::first_revert(app, stop, base)));
        }
    }
    let name = &app.header.declaration.name;
    let dependents = scene.hub.applications.iter().flat_map(Application::live);
    let waiting = dependents.filter(|release| release.declaration.dependencies.iter().any(|one| one.name == *name));
    needed.extend(waiting.filter_map(|release| Some(dependencies::as_of(app, release.commit)?.number)));
    needed
}

/// Whether the wave works on the release, has been told to, or would give it to a new cluster.
fn is_under_way(turn: Turn<'_>) -> bool {
    let is_good = |turn: Turn<'_>| turn.has_passed() && !stops::is_withdrawn(turn);
    let is_wanted = turn.has_begun() || turn.mark().approvals > 0 || turn.stage().is_hotfix;
    turn.app().last_finished(turn.wave().stage) < Some(turn.release.number)
        && (is_wanted && !pipeline::is_overtaken(turn) || is_good(turn) && !turn.newer().any(is_good))
}

/// The entries whose content the cluster runs, or can still get.
fn still_possible(app: &Application, column: &Column<ContentId>) -> Column<ContentId> {
    let mut kept = Column::default();
    for (content, clusters) in column.iter() {
        let offered =
            app.releases.iter().map(|release| app.contents.alike(*content, release.content, clusters.clone()));
        kept.set(*content, offered.union() | app.running(*content, clusters) | app.worked_with(*content, clusters));
    }
    kept
}
