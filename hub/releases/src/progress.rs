//! Reports how far a release has got in each wave, and what a failing trial leads to. It decides nothing.

use crate::facts::{Application, Clusters, Count, Flag, Hub, Metrics, Number, Secs, Site, Standing, Verdict, Version};
use crate::obstacles::{Direction, NoObstacles, Obstacle};
use crate::policy::Stage;
use crate::rules::holds::{self, Hold, Slots};
use crate::rules::turn::{Moment, Scene, Turn};
use crate::rules::{canaries, evidence, pipeline, target, trials};

const TIMELESS: Moment<'static> = Moment { now: 0, obstacles: &NoObstacles };

/// One release in one wave. The sets hold places, and are parts of `members`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WaveReport {
    /// The position among the release's waves.
    pub index: usize,
    /// With the skipped ones. A wave with `take` that has not begun has those that it would choose now.
    pub members: Clusters,
    /// They have the release's content.
    pub arrived: Clusters,
    /// They have a newer release with other content.
    pub ahead: Clusters,
    pub skipped: Clusters,
    /// Their trial has failed, or `offline: fail` counts them.
    pub failed: Clusters,
    /// They fail a metric gate.
    pub slow: Clusters,
    /// They work, but a metric gate has no data for them.
    pub unmeasured: Clusters,
    /// The wave does not pass without these.
    pub awaited: Clusters,
    /// Why the clusters without the release do not start it. Empty unless the wave is giving it out.
    pub held: Vec<(Hold, Clusters)>,
    /// Why the release is not cleared for the wave, or else why the wave has not passed it.
    pub hold: Option<Hold>,
    /// A newer release has begun the wave.
    pub is_overtaken: bool,
    /// `maxConcurrent`, as a count.
    pub slots: Option<u64>,
    pub budget: u64,
    /// Set while the wave waits for nothing else.
    pub soak: Option<Soak>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Soak {
    pub secs: Secs,
    pub left_secs: Secs,
}

/// Trials of one wave that fail at the same time, unless they recover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blame {
    pub clusters: Clusters,
    pub version: Version,
    pub stage: Stage,
    /// The position among the release's waves.
    pub wave: usize,
    /// `None` while no clock runs.
    pub fails_at: Option<Secs>,
    /// They may only be slow to start, so they have until their deadline, which the caller counts.
    pub is_patient: bool,
    /// How many more clusters of the wave may fail. `None` if no number withdraws the release.
    pub budget_left: Option<u64>,
    pub rolls_back: bool,
}

/// The release's waves in one stage, in their order.
#[must_use]
pub fn waves(hub: &Hub, app: &Application, moment: Moment<'_>, release: Number, stage: Stage) -> Vec<WaveReport> {
    let declared = app.releases[release].declaration.waves.iter().enumerate();
    let own = Vec::from_iter(declared.filter(|(_, wave)| wave.stage == stage));
    let mut foreseen = app.clone();
    for (index, _) in own.iter().filter(|(_, wave)| wave.sample.is_some()) {
        let scene = Scene::new(hub, &foreseen, moment);
        let turn = scene.turn(release, *index);
        if !turn.has_begun() {
            let chosen = canaries::choose(turn);
            foreseen.releases.edit(release).marks.waves[*index].canaries = chosen.into();
        }
    }
    let scene = Scene::new(hub, &foreseen, moment);
    let parts = scene.divide(&foreseen.releases[release], scene.in_stage(stage));
    let reports = own.iter().map(|(index, _)| {
        let members = parts.iter().find(|(turn, _)| turn.index == *index).map(|(_, members)| members.clone());
        report(scene.turn(release, *index), members.unwrap_or_default())
    });
    reports.collect()
}

fn report(turn: Turn<'_>, members: Clusters) -> WaveReport {
    let own = turn.deployments();
    let arrived = turn.arrived_in(&members);
    let missing = if turn.has_begun() { turn.missing() } else { Clusters::new() };
    let mut report = WaveReport {
        index: turn.index,
        ahead: (own.at_least(turn.release.number + 1) & &members) - &arrived,
        skipped: turn.skipped() & &members,
        failed: turn.failed_in(&members) | missing,
        slow: evidence::slow(turn, &arrived),
        hold: holds::of_release(turn),
        is_overtaken: pipeline::is_overtaken(turn),
        slots: Slots::of(turn).limit(),
        budget: turn.budget(),
        arrived,
        members,
        ..WaveReport::default()
    };
    if !turn.has_begun() || report.hold.is_some() || report.is_overtaken && !turn.has_passed() {
        return report;
    }
    report.held = holds::of_clusters(turn, &report.members - &report.arrived - &report.ahead).held;
    if turn.has_passed() {
        return report;
    }
    report.hold = pipeline::passing_hold(turn);
    let counted = turn.members();
    report.awaited = holds::available(turn, &(&counted - evidence::done(turn, &counted))) - &report.failed;
    let working = &report.awaited & &report.arrived & own.with_verdict(Verdict::Passing);
    let measured = own.metrics.get(&Metrics::Good) | own.metrics.get(&Metrics::Bad);
    report.unmeasured = evidence::gated(turn, &working - measured);
    let soaking = (working & turn.scene.sites(Site::Online)) - turn.scene.in_doubt() - &report.slow;
    if !soaking.is_empty() && soaking == report.awaited {
        let (secs, left_secs) = evidence::soak(turn, &soaking);
        report.soak = (left_secs > 0).then_some(Soak { secs, left_secs });
    }
    report
}

/// The places that still run a release which is rolled back from their stage, by what keeps them from going back.
/// Those with `None` have nothing to return to.
#[must_use]
pub fn not_returned(hub: &Hub, app: &Application, moment: Moment<'_>, stage: Stage) -> Vec<(Option<Hold>, Clusters)> {
    let scene = Scene::new(hub, app, moment);
    let is_rolled_back = |number: &Number| app.releases[*number].is_rolled_back(stage);
    let running = app.deployments.runs.select(|version| version.release.as_ref().is_some_and(is_rolled_back));
    let mut all = Vec::new();
    for (turn, _, mut stranded) in scene.judges(&(running & app.deployments.stage.get(&stage))) {
        for (version, mut rest) in target::ways_back(turn, stranded.clone()) {
            stranded -= &rest;
            let mut holds = vec![(Hold::Suspended, moment.obstacles.suspended(app, &rest))];
            holds.push((Hold::Offline, &rest - scene.sites(Site::Online)));
            for obstacle in [Obstacle::Unfit, Obstacle::Preparing, Obstacle::Refused] {
                let kept = moment.obstacles.find(obstacle, app, (Direction::Back, version), &rest);
                holds.push((Hold::Obstacle(obstacle), kept));
            }
            holds.push((Hold::Slot, rest.clone()));
            for (hold, clusters) in holds {
                all.push((Some(hold), &clusters & &rest));
                rest -= clusters;
            }
        }
        all.push((None, stranded));
    }
    all.retain(|(_, clusters)| !clusters.is_empty());
    all
}

/// Where a rollback takes those of the places that run a rolled-back release, whatever holds them now. One without a way
/// back is left out.
#[must_use]
pub fn ways_back(hub: &Hub, app: &Application, among: &Clusters) -> Vec<(Version, Clusters)> {
    let scene = Scene::new(hub, app, TIMELESS);
    let mut judged = scene.judges(among);
    judged.retain(|(turn, version, _)| version.release.is_some() && turn.stage().standing == Standing::RolledBack);
    judged.into_iter().flat_map(|(turn, _, own)| target::ways_back(turn, own)).collect()
}

/// The places in which the application fails, or may be why another one does.
#[must_use]
pub fn in_doubt(hub: &Hub, app: &Application) -> Clusters {
    Scene::new(hub, app, TIMELESS).in_doubt().clone()
}

/// The trials that are blamed, and have not failed yet.
#[must_use]
pub fn failing(hub: &Hub, app: &Application) -> Vec<Blame> {
    let scene = Scene::new(hub, app, TIMELESS);
    let own = &app.deployments;
    let mut all = Vec::new();
    for (turn, version, blamed) in scene.judges(&scene.suspicion().blamed) {
        let blamed = &blamed - app.failed_with(version.content, &blamed);
        let patient = &blamed & own.with_flag(Flag::Patient);
        let mut uncounted = blamed - &patient;
        let mut parts = Vec::new();
        for (count, clusters) in Vec::from_iter(own.blame.split(&uncounted)) {
            if let Count::Running(since) = count {
                uncounted -= &clusters;
                parts.push((clusters, Some(since + turn.wave().grace_secs), false));
            }
        }
        parts.extend([(uncounted, None, false), (patient, None, true)]);
        let (stage, wave, budget_left) = (turn.wave().stage, turn.index, budget_left(turn));
        let rolls_back = turn.rolls_back();
        for (clusters, fails_at, is_patient) in parts.into_iter().filter(|(clusters, ..)| !clusters.is_empty()) {
            all.push(Blame { clusters, version, stage, wave, fails_at, is_patient, budget_left, rolls_back });
        }
    }
    all
}

fn budget_left(turn: Turn<'_>) -> Option<u64> {
    let is_limited = trials::is_at_stake(turn) && !turn.continues();
    is_limited.then(|| turn.budget().saturating_sub(turn.failed_in(&turn.members()).len()))
}
