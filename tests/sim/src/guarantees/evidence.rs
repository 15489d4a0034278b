//! Guarantees 2 and 3: a release goes on only on evidence, and harm does not spread.

use super::Verdict;
use super::command::Verb;
use super::gates::wave_of;
use super::git::{App, Cluster, Env, Labels, Quality, Tag};
use super::past::{Condition, Delivery, LATENCY_MILLIS, Past, Period, Push, Run};
use super::setup::{DEADLINE_MILLIS, Wave};

/// Orders the waves of the whole pipeline.
type Position = (Option<Env>, Wave);

fn position(past: &Past, app: App, labels: Labels) -> Position {
    (past.setup.bundle(app, labels.env).stage, past.setup.first_wave(labels))
}

fn has_tag(run: &Run, tag: Tag) -> bool {
    run.revision.manifest == tag || run.revision.variable == tag
}

/// Whether the run has worked for the soak, with good metrics, and without breaking a `web` that the hub watches.
fn has_soaked(past: &Past, run: &Run) -> bool {
    let end = past.tried_from(run).saturating_add(past.setup.soak_millis());
    let is_blind = |period: &Period| {
        period.condition == Condition::MetricsDown && period.from < run.from && period.until >= run.until.min(past.now)
    };
    let is_measured = !run.revision.has(Quality::Slow) && !past.periods.iter().any(is_blind);
    let is_watched = past.setup.watches_all || past.setup.is_linked() && !past.setup.depends_only_in_eu;
    let is_beside_web = past.runs_in(run.cluster, App::Web).any(|web| web.from < run.from)
        && past.is_established(run.cluster, run.from)
        && !past.was(Condition::WorkloadPaused(run.cluster), run.from);
    let breaks_web = run.revision.has(Quality::BreaksWeb) && is_watched && is_beside_web;
    run.is_healthy() && end <= run.until.min(past.now) && (is_measured || !past.setup.has_metric_gates) && !breaks_web
}

/// The positions that a cluster has had since a commit.
fn positions<'a>(past: &'a Past, app: App, cluster: Cluster, since: &'a Push) -> impl Iterator<Item = Position> {
    past.trees_since(since).map(move |tree| position(past, app, tree.labels(cluster)))
}

/// Whether a release with the tag may have gone without waves or soaks, because a person said so.
fn is_waived(past: &Past, app: App, tag: Tag) -> bool {
    let origin = &past.pushes[tag.commit];
    past.was_ordered(app, origin.at, Verb::expedites) || past.trees_since(origin).any(|tree| tree.is_all_at_once)
}

/// A manifest changes every cluster, so each earlier wave that has one must have soaked it.
pub(super) fn earlier_waves_have_soaked(past: &Past, delivery: &Delivery) -> Verdict {
    let (app, tag) = (delivery.bundle.app, delivery.revision.manifest);
    let origin = &past.pushes[tag.commit];
    if past.runs_in(delivery.cluster, app).any(|run| run.revision.manifest == tag) || is_waived(past, app, tag) {
        return Ok(());
    }
    let is_hotfix = past.was_ordered(app, origin.at, |verb| matches!(verb, Verb::Hotfix(_)));
    past.for_some_commit(delivery, |push| {
        let own = (delivery.bundle.stage, wave_of(past, delivery, push));
        for cluster in origin.tree.clusters.keys().filter(|cluster| past.is_established(cluster, origin.at)) {
            let theirs = position(past, app, past.labels(cluster));
            let is_left_out = past.was_ordered(app, 0, |verb| verb == Verb::Skip(cluster) || verb == Verb::Resume)
                || is_hotfix && theirs.0 != own.0;
            let is_witness = |run: &Run| {
                let was_in_wave = positions(past, app, run.cluster, origin).any(|position| position == theirs);
                run.bundle.app == app && run.revision.manifest == tag && was_in_wave && has_soaked(past, run)
            };
            if theirs < own && !is_left_out && !past.runs.iter().any(is_witness) {
                return Err(format!("although {tag} has not soaked in the wave of {cluster}"));
            }
        }
        Ok(())
    })
}

/// Beyond the first wave, such as for a value that only stores have.
pub(super) fn untried_tag_goes_to_one_cluster(past: &Past, delivery: &Delivery) -> Verdict {
    let (app, tag) = (delivery.bundle.app, delivery.revision.variable);
    let origin = &past.pushes[tag.commit];
    let runs = || past.runs.iter().filter(|run| run.bundle.app == app && has_tag(run, tag));
    let is_steered = past.was_ordered(app, 0, |verb| matches!(verb, Verb::Hotfix(_) | Verb::Skip(_) | Verb::Resume));
    let is_store = |cluster| positions(past, app, cluster, origin).all(|(_, wave)| wave != Wave::Lab);
    if !delivery.is_update()
        || !is_store(delivery.cluster)
        || is_waived(past, app, tag)
        || is_steered
        || runs().any(|run| run.cluster == delivery.cluster || has_soaked(past, run))
    {
        return Ok(());
    }
    let own = position(past, app, past.labels(delivery.cluster));
    let is_pioneer = |run: &&Run| {
        let is_peer = !past.setup.takes_canary && position(past, app, past.labels(run.cluster)) == own;
        let is_unmoved = [run.cluster, delivery.cluster].iter().all(|cluster| past.is_established(cluster, origin.at));
        run.until > past.now && is_peer && is_unmoved
    };
    match runs().find(is_pioneer) {
        Some(pioneer) => Err(format!("{delivery}, while {} is still trying {tag}", pioneer.cluster)),
        None => Ok(()),
    }
}

/// A revision that has broken a wave beyond its budget reaches no working cluster there.
pub(super) fn harm_does_not_spread(past: &Past, delivery: &Delivery) -> Verdict {
    let app = delivery.bundle.app;
    let has_worked = past.runs.iter().all(|run| run.cluster != delivery.cluster || !run.fails())
        && !past.was(Condition::Broken(delivery.cluster), 0);
    let has_budget = past.setup.reverts_at_site;
    if !delivery.is_update() || delivery.previous.is_none() || !has_worked || has_budget {
        return Ok(());
    }
    let own = position(past, app, past.labels(delivery.cluster));
    let is_victim = |run: &&Run| {
        let is_known = past.tried_from(run).saturating_add(DEADLINE_MILLIS + LATENCY_MILLIS) < delivery.sent_after
            && !past.was_unreachable(run.cluster, run.from)
            && !past.was(Condition::HubPaused, run.from);
        let is_peer = !past.setup.takes_canary
            && position(past, app, past.labels(run.cluster)) == own
            && [run.cluster, delivery.cluster].iter().all(|cluster| past.is_established(cluster, run.from));
        let is_broken = run.bundle == delivery.bundle && run.revision == delivery.revision && !run.is_healthy();
        is_broken
            && run.until > past.now
            && is_known
            && is_peer
            && !past.was_ordered(app, run.from, |verb| !verb.approves())
    };
    match past.runs.iter().find(is_victim) {
        Some(victim) => Err(format!("{delivery}, although that has broken {}", victim.cluster)),
        None => Ok(()),
    }
}
