//! Rules 3 and 6: when a trial passes or fails, and when that withdraws its release.
//!
//! Each function reads a scene, and writes to a copy of its application.

use std::collections::BTreeSet;

use super::turn::{Scene, Turn};
use super::{evidence, holds, pipeline};
use crate::facts::{
    Application, Cause, Clusters, Column, ContentId, Field, Flag, Metrics, Release, Secs, Site, Standing, Stop, Union,
    Verdict, Version,
};
use crate::policy::Offline;

/// Records the trials that have passed or failed.
pub(crate) fn judge(scene: &Scene<'_>, next: &mut Application) {
    for (turn, version, clusters) in scene.judges(&unsettled(scene)) {
        let own = turn.deployments();
        let blamed = &clusters & &scene.suspicion().blamed;
        let working = &clusters & own.with_verdict(Verdict::Passing);
        let clean = evidence::on_course(turn, &working);
        let soaked = evidence::soaked(turn, clean.clone());
        let passing = &soaked - own.with_flag(Flag::Passed);
        let convicted =
            own.blame.reached(turn.wave().grace_secs, scene.moment.now, &blamed - own.with_flag(Flag::Patient))
                | (&blamed & own.with_flag(Flag::Final));

        let interrupted = &clusters - (&working - scene.in_doubt());
        next.deployments.soak.clear(&interrupted);
        next.deployments.measured.clear(&interrupted);
        next.deployments.blame.clear(&(&clusters - blamed));
        for (id, _) in own.unseen_beside.iter() {
            let neighbour = &scene.hub.applications[*id];
            let seen = neighbour.beside(neighbour.deployments.with_verdict(Verdict::Passing), scene.app);
            next.deployments.unseen_beside.remove(id, &(seen & &working));
        }
        // Content that a cluster brought along is a way back at once.
        let worked = if version.release.is_none() { &clean } else { &passing };
        if !worked.is_empty() {
            next.deployments.record_work(version, worked);
        }
        // A rollback needs no trial, but it can be the first to show that a value works.
        if !soaked.is_empty() {
            next.proof.prove(&next.contents, version.content, &soaked);
        }
        pass(next, version, &passing);
        fail(next, version, &(convicted | (clusters & own.with_verdict(Verdict::Undone))));
    }
}

/// The clusters for which a judgement can change a fact.
fn unsettled(scene: &Scene<'_>) -> Clusters {
    let own = &scene.app.deployments;
    let settled = (own.with_flag(Flag::Passed) & own.with_verdict(Verdict::Passing)) - own.with_flag(Flag::Returned);
    let adopted = own.runs.select(|version| version.release.is_none());
    [&(own.runs.all() - settled), &adopted, scene.in_doubt(), &own.blame.all(), &own.unseen_beside.all()].union()
}

fn pass(app: &mut Application, version: Version, clusters: &Clusters) {
    if clusters.is_empty() {
        return;
    }
    app.deployments.flags.add(Flag::Passed, clusters);
    app.deployments.trouble.clear(clusters);
    app.deployments.failed = without(app, &app.deployments.failed, version.content, clusters);
    app.deployments.doubted = without(app, &app.deployments.doubted, version.content, clusters);
}

fn without(app: &Application, column: &Column<ContentId>, content: ContentId, among: &Clusters) -> Column<ContentId> {
    let mut rest = column.clone();
    for (own, clusters) in column.iter() {
        rest.remove(own, &app.contents.alike(*own, content, clusters & among));
    }
    rest
}

fn fail(app: &mut Application, version: Version, clusters: &Clusters) {
    let own = &mut app.deployments;
    own.flags.remove(&Flag::Passed, clusters);
    own.failed.add(version.content, clusters);
    match version.release {
        Some(number) => own.trouble.assign(number, clusters),
        None => own.trouble.clear(clusters),
    }
}

/// Withdraws each release that has too many failed clusters in a wave, or a failed metric gate.
pub(crate) fn fail_releases(scene: &Scene<'_>, next: &mut Application) {
    let own = &scene.app.deployments;
    let has_trouble = !own.trouble.is_empty() || !own.metrics.get(&Metrics::Bad).is_empty();
    let fails_offline = |release: &Release| release.declaration.waves.iter().any(|wave| wave.offline == Offline::Fail);
    for release in scene.app.live().iter().filter(|release| has_trouble || fails_offline(release)) {
        let Some((turn, clusters)) = scene.turns(release).find_map(|turn| Some((turn, failure(turn)?))) else {
            continue;
        };
        let stage = turn.wave().stage;
        let standing = if turn.rolls_back() { Standing::RolledBack } else { Standing::Failed };
        // Whatever comes next is tried in the first wave, so a failure there has no suspects to hold.
        let cause = Cause::Failure(if turn.index == 0 { Column::default() } else { suspect_changes(turn, clusters) });
        next.releases.edit(release.number).marks.stages[stage].standing = standing;
        next.header_mut().stops.push(Stop { stage, release: release.number, cause, lifted_from: None });
    }
}

/// Whether a failure in this wave can still withdraw the release.
pub(crate) fn is_at_stake(turn: Turn<'_>) -> bool {
    let stage = turn.wave().stage;
    turn.has_begun()
        && turn.release.is_open(stage)
        && !turn.stage().is_expedited
        && turn.app().last_finished(stage) < Some(turn.release.number)
}

/// The clusters in which the release is at fault, if it fails. One that is only offline is not among them.
fn failure(turn: Turn<'_>) -> Option<Clusters> {
    if !is_at_stake(turn) {
        return None;
    }
    let members = turn.members();
    let slow = evidence::slow(turn, &(turn.updated() & &members));
    if !slow.is_empty() && !turn.has_passed() {
        return Some(slow);
    }
    let failed = turn.failed_in(&(members & turn.deployments().trouble.get(&turn.release.number)));
    let is_due = !pipeline::is_overtaken(turn) && holds::of_release(turn).is_none();
    let missing = if is_due { turn.missing() } else { Clusters::new() };
    (failed.union_len(&missing) > turn.budget()).then_some(failed)
}

/// The fields in which the release differs from what had last worked in each failed cluster.
fn suspect_changes(turn: Turn<'_>, failed: Clusters) -> Column<Field> {
    let mut suspects = Column::default();
    let number = Some(turn.release.number);
    for (before, clusters) in turn.deployments().last_worked(failed, |version| version.release < number) {
        for (field, changed) in turn.app().contents.changes(before.content, turn.content()) {
            suspects.add(field, &(changed & &clusters));
        }
    }
    suspects
}

/// Counts time for the connected clusters that are soaking or blamed. Returns when a count next matters.
pub(crate) fn run_clocks(scene: &Scene<'_>, next: &mut Application) -> Option<Secs> {
    let own = &scene.app.deployments;
    let online = scene.sites(Site::Online);
    let soaks = scene.app.live().iter().flat_map(|release| {
        let policy = &release.declaration;
        (0..policy.waves.len()).map(|index| policy.soak_secs(index))
    });
    let soaks = BTreeSet::from_iter(soaks);
    let longest_secs = soaks.last().copied().unwrap_or(0);
    let working = (own.with_verdict(Verdict::Passing) & online) - scene.in_doubt();
    let measured = &working & own.metrics.get(&Metrics::Good);
    for (watch, counting) in [(&mut next.deployments.soak, working), (&mut next.deployments.measured, measured)] {
        let young = &counting - watch.reached(longest_secs, scene.moment.now, counting.clone());
        watch.run(&scene.judges(&young).iter().map(|(.., clusters)| clusters).union(), scene.moment.now, longest_secs);
    }

    let blamed = scene.judges(&(&scene.suspicion().blamed & online));
    next.deployments.blame.run(&blamed.iter().map(|(.., clusters)| clusters).union(), scene.moment.now, Secs::MAX);

    let own = &next.deployments;
    let convictions =
        blamed.iter().filter_map(|(turn, ..)| own.blame.next_at(turn.wave().grace_secs, scene.moment.now));
    let ends = soaks
        .into_iter()
        .flat_map(|secs| [&own.soak, &own.measured].map(|watch| watch.next_at(secs, scene.moment.now)));
    ends.flatten().chain(convictions).min()
}
