//! Rule 3: a wave passes on evidence, and a change that has passed nowhere goes to one cluster first.
//!
//! A cluster with such a change gets the longest soak and the metric gates of the earlier waves.

use super::turn::Turn;
use crate::facts::{Application, Cluster, Clusters, Flag, Metrics, Secs, Stopwatch, Union, Verdict};

/// Those of the clusters that have run the release for the soak. An empty cluster needs no trial to stay empty.
pub(crate) fn done(turn: Turn<'_>, among: &Clusters) -> Clusters {
    let arrived = turn.arrived_in(among);
    let clean = on_course(turn, &(&arrived & turn.deployments().with_verdict(Verdict::Passing)));
    soaked(turn, clean) | (arrived - turn.deployments().runs.all())
}

/// Those of the clusters whose trial nothing speaks against.
pub(crate) fn on_course(turn: Turn<'_>, among: &Clusters) -> Clusters {
    let own = turn.deployments();
    let trusted = (among & own.runs.all()) - turn.scene.in_doubt();
    if !has_any_gate(turn) {
        return trusted;
    }
    let unmeasured = &trusted - own.with_verdict(Verdict::Starting) - own.metrics.get(&Metrics::Good);
    trusted - gated(turn, unmeasured)
}

/// Those of the clusters that fail a metric gate.
pub(crate) fn slow(turn: Turn<'_>, among: &Clusters) -> Clusters {
    gated(turn, among & turn.deployments().metrics.get(&Metrics::Bad))
}

/// Those of the clusters that have worked for as long as the wave asks of them.
pub(crate) fn soaked(turn: Turn<'_>, among: Clusters) -> Clusters {
    if turn.stage().is_expedited {
        return among;
    }
    let own = turn.deployments();
    let gated = gated(turn, among.clone());
    let ungated = among - &gated;
    soaked_by(turn, &own.measured, gated - own.with_flag(Flag::MeasuredEarly)) | soaked_by(turn, &own.soak, ungated)
}

/// Those of the clusters whose count has reached the wave's soak.
pub(crate) fn soaked_by(turn: Turn<'_>, watch: &Stopwatch, among: Clusters) -> Clusters {
    let policy = &turn.release.declaration;
    let soaked = watch.reached(policy.soak_secs(turn.index), turn.scene.moment.now, among);
    let young = &soaked - watch.reached(inherited_secs(turn), turn.scene.moment.now, soaked.clone());
    soaked - with_untried_change(turn.app(), &young)
}

fn inherited_secs(turn: Turn<'_>) -> Secs {
    turn.earlier().map(|earlier| turn.release.declaration.soak_secs(earlier.index)).max().unwrap_or(0)
}

/// The longest soak that any of the clusters needs, and the time until all are [`soaked`] if they go on working.
pub(crate) fn soak(turn: Turn<'_>, among: &Clusters) -> (Secs, Secs) {
    let own = turn.deployments();
    let secs = turn.release.declaration.soak_secs(turn.index);
    let untried = with_untried_change(turn.app(), among);
    let (mut longest, mut left) = (0, 0);
    for (secs, clusters) in [(secs, among - &untried), (secs.max(inherited_secs(turn)), untried)] {
        let gated = gated(turn, clusters.clone());
        for (watch, clusters) in [(&own.soak, clusters - &gated), (&own.measured, gated)] {
            if !clusters.is_empty() {
                longest = longest.max(secs);
                left = left.max(secs.saturating_sub(watch.least(turn.scene.moment.now, &clusters)));
            }
        }
    }
    (longest, left)
}

/// One untried change of a release.
pub(crate) struct Novelty {
    /// The clusters that would newly get it.
    pub(crate) wanted_by: Clusters,
    /// A cluster of this wave, or of an earlier one of the stage, that already runs it.
    pub(crate) pioneer: Option<Cluster>,
}

/// The untried changes that the release has for these clusters. The first wave tries everything at once.
pub(crate) fn novelties(turn: Turn<'_>, among: &Clusters) -> Vec<Novelty> {
    let goes_at_once = turn.earlier().next().is_none() || turn.stage().is_expedited || turn.continues();
    if goes_at_once || turn.app().proof.shared().next().is_none() {
        return Vec::new();
    }
    let app = turn.app();
    let ahead = turn.earlier().take_while(|earlier| earlier.wave().stage == turn.wave().stage).chain([turn]);
    let peers = ahead.map(Turn::members).union();
    let versions = Vec::from_iter(app.deployments.versions_of(&peers));
    let empty = among - app.deployments.runs.all();
    let novelties = app.proof.shared().filter_map(|(field, value)| {
        let mut wanted_by = app.contents.holders(turn.content(), field, value, among);
        if value.is_none() {
            wanted_by -= &empty;
        }
        wanted_by.min()?;
        let runners = versions.iter().map(|(version, own)| app.contents.holders(version.content, field, value, own));
        let runners = runners.union();
        Some(Novelty { wanted_by: wanted_by - &runners, pioneer: runners.min() })
    });
    novelties.collect()
}

fn has_any_gate(turn: Turn<'_>) -> bool {
    !turn.stage().is_expedited && turn.earlier().chain([turn]).any(|turn| turn.wave().has_metric_gate)
}

/// Those of the clusters that a metric gate of this wave judges, or one of an earlier wave.
pub(crate) fn gated(turn: Turn<'_>, among: Clusters) -> Clusters {
    match has_any_gate(turn) {
        false => Clusters::new(),
        true if turn.wave().has_metric_gate => among,
        true => with_untried_change(turn.app(), &among),
    }
}

fn with_untried_change(app: &Application, among: &Clusters) -> Clusters {
    let versions = app.deployments.versions_of(among);
    versions.map(|(version, clusters)| app.proof.untried_in(&app.contents, version.content, &clusters)).union()
}
