//! Guarantee 2: proof is recorded evidence.
//!
//! A tag that the previous stage or an earlier wave is due to run must have stayed healthy there for the soak time. An
//! empty or skipped stage proves nothing, nor does a paused Deployment, and a restore interrupts a soak.
//! A tag that no earlier cluster is due to run
//! needs no proof.

use super::command::Verb;
use super::event::Views;
use super::gates::{earlier_clusters, for_some_commit, required_stage};
use super::git::{App, Cluster, Env, Quality, Revision, Tag, Tree};
use super::past::{Condition, Delivery, Past, Push, Run};
use super::setup::{Bundle, Wave};
use super::{Rule, Verdict};
use crate::exemptions::Exemption;

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery("stage-proof", stage_proof),
    Rule::Delivery("wave-proof", wave_proof),
    Rule::Delivery("soak-witness", every_soak_has_a_witness),
    Rule::Delivery("emptied-wave", emptied_wave_proves_nothing),
    Rule::Delivery("lapsed-proof", super::lapse::stage_still_works),
    Rule::Delivery("lapsed-gate", super::lapse::gates_still_pass),
    Rule::Views("untried", success_needs_pods),
];

fn success_needs_pods(past: &Past, views: &Views) -> Verdict {
    let is_success = views.waits.iter().any(|wait| wait.commit == past.head.number && wait.has_succeeded);
    let mut runs = past.head.tree.clusters.keys().filter_map(|cluster| past.current(cluster, App::Web));
    match runs.find(|run| is_success && past.tried_from(run) > past.now) {
        Some(run) => Err(format!("`wait` succeeded, although no Pod in {} runs {}", run.cluster, run.revision)),
        None => Ok(()),
    }
}

fn stage_proof(past: &Past, delivery: &Delivery) -> Verdict {
    for tag in new_tags(past, delivery) {
        for_some_commit(past, delivery, |push| {
            let Some(stage) = required_stage(past, delivery.bundle, push) else { return Ok(()) };
            let is_affected = tag == delivery.revision.manifest
                || push.tree.targets(stage).any(|cluster| is_due(past, stage, cluster, push, tag));
            if is_affected && !past.runs_of(stage).any(|run| proves(past, run, tag)) {
                return Err(format!("although {tag} has not soaked in the previous stage"));
            }
            Ok(())
        })?;
    }
    Ok(())
}

fn wave_proof(past: &Past, delivery: &Delivery) -> Verdict {
    let bundle = delivery.bundle;
    for tag in new_tags(past, delivery) {
        let since = past.pushes[tag.commit].at;
        let is_waived = past.was_ordered(bundle, since, Verb::expedites)
            || past.had_failure(bundle, since) && past.was_ordered(bundle, since, |verb| verb == Verb::Resume);
        if is_waived || past.runs_of(bundle).any(|run| proves(past, run, tag)) {
            continue;
        }
        for_some_commit(past, delivery, |push| {
            let is_skipped = |cluster| past.was_ordered(bundle, since, |verb| verb == Verb::Skip(cluster));
            let mut earlier = earlier_clusters(past, delivery, push).into_iter();
            let is_excused = |cluster| is_skipped(cluster) || has_failed_within_budget(past, bundle, cluster, tag);
            match earlier.find(|cluster| is_due(past, bundle, cluster, push, tag) && !is_excused(*cluster)) {
                Some(cluster) => Err(format!("although {tag} has not soaked in an earlier wave, such as in {cluster}")),
                None => Ok(()),
            }
        })?;
    }
    Ok(())
}

/// The lab's soak does not stand in for that of the canary stores, whatever keeps those from the release.
fn every_soak_has_a_witness(past: &Past, delivery: &Delivery) -> Verdict {
    let (bundle, tag) = (delivery.bundle, delivery.revision.manifest);
    let since = past.pushes[tag.commit].at;
    let is_waived = past.was_ordered(bundle, since, |verb| verb.expedites() || verb == Verb::Resume);
    if is_waived || delivery.previous.is_none() || !new_tags(past, delivery).contains(&tag) {
        return Ok(());
    }
    let was_canary = |cluster: Cluster| {
        let mut labels = past.trees_since(&past.pushes[tag.commit]).map(|tree| tree.labels(cluster));
        labels.any(|labels| past.setup.first_wave(labels) == Wave::Canary)
    };
    // A wave that tolerates failures goes on after them, and they are tests too.
    let is_witness = |run: &Run| proves(past, run, tag) || has_failed_within_budget(past, bundle, run.cluster, tag);
    if past.runs_of(bundle).any(|run| was_canary(run.cluster) && is_witness(run)) {
        return Ok(());
    }
    for_some_commit(past, delivery, |push| {
        let is_awaited = |cluster: &Cluster| {
            was_canary(cluster)
                && is_due(past, bundle, cluster, push, tag)
                && !past.was_skipped(bundle, cluster, push, since)
        };
        match earlier_clusters(past, delivery, push).into_iter().find(is_awaited) {
            Some(cluster) => Err(format!("although {tag} has not soaked in a canary store, such as {cluster}")),
            None => Ok(()),
        }
    })
}

/// Whether a cluster has tried the tag and failed, in a wave of which the policy lets half fail.
fn has_failed_within_budget(past: &Past, bundle: Bundle, cluster: Cluster, tag: Tag) -> bool {
    let wave = |cluster: Cluster| past.setup.first_wave(past.labels(cluster));
    let has_failed = past.runs_in(cluster, bundle.app).any(|run| has_tag(run.revision, tag) && !run.is_healthy());
    let peers = || past.members(bundle).filter(|peer| wave(peer) == wave(cluster));
    let works =
        |peer: &Cluster| past.current(peer, bundle.app).is_some_and(|run| run.is_healthy() && !run.is_site_revert);
    past.setup.reverts_at_site && has_failed && 2 * peers().filter(works).count() >= peers().count()
}

/// A lab that leaves its wave before the release has proven itself there does not open the way to the stores.
fn emptied_wave_proves_nothing(past: &Past, delivery: &Delivery) -> Verdict {
    let bundle = delivery.bundle;
    let is_lab = |push: &Push, cluster: Cluster| push.tree.labels(cluster).env != Env::Prod;
    for tag in new_tags(past, delivery).into_iter().filter(|_| bundle.stage.is_none() && delivery.previous.is_some()) {
        let push = &past.pushes[tag.commit];
        let is_overridden = past.was_ordered(bundle, push.at, |verb| !matches!(verb, Verb::Approve { .. }));
        // Another release, a rename or a restore starts a rollout that never had the lab.
        let is_same_rollout = !past.was(Condition::HubPaused, push.at)
            && past
                .trees_since(push)
                .all(|tree| Tree { clusters: push.tree.clusters.clone(), ..tree.clone() } == push.tree);
        let is_judged = !is_overridden && !past.exempts(Exemption::EmptiedWaveInNewRollout, !is_same_rollout);
        let is_tester = |cluster| is_lab(push, cluster) && has_tag(push.tree.revision(bundle.app, cluster), tag);
        let lab = past.runs_of(bundle).find(|run| has_tag(run.revision, tag) && is_tester(run.cluster));
        if let Some(lab) = lab
            && is_judged
            && !past.was_all_at_once(bundle, push.at)
            && !has_failed_within_budget(past, bundle, lab.cluster, tag)
            && past.trees_since(push).all(|tree| tree.labels(delivery.cluster).env == Env::Prod)
            && !past.runs_of(bundle).any(|run| proves(past, run, tag))
        {
            return Err(format!("{delivery}, although {tag} has not proven itself in {}", lab.cluster));
        }
    }
    Ok(())
}

/// The delivered tags that the cluster has never run.
fn new_tags(past: &Past, delivery: &Delivery) -> Vec<Tag> {
    let has_run = |tag| past.runs_in(delivery.cluster, delivery.bundle.app).any(|run| has_tag(run.revision, tag));
    let is_explained = past.commits_of(delivery).next().is_some() && !delivery.is_first_observed(past);
    let tags = [delivery.revision.manifest, delivery.revision.variable];
    tags.into_iter().filter(|tag| is_explained && !has_run(*tag)).collect()
}

fn has_tag(revision: Revision, tag: Tag) -> bool {
    revision.manifest == tag || revision.variable == tag
}

/// Whether the commit gives the tag to a cluster that has belonged to the bundle since the tag exists.
fn is_due(past: &Past, bundle: Bundle, cluster: Cluster, push: &Push, tag: Tag) -> bool {
    let labels = push.tree.clusters.get(cluster);
    has_tag(push.tree.revision(bundle.app, cluster), tag)
        && past.trees_since(&past.pushes[tag.commit]).all(|tree| tree.clusters.get(cluster) == labels)
}

fn proves(past: &Past, run: &Run, tag: Tag) -> bool {
    let is_expedited = || past.was_ordered(run.bundle, past.pushes[tag.commit].at, Verb::expedites);
    // An operator can accept a failed gate.
    let is_accepted = || past.was_ordered(run.bundle, run.from, |verb| verb == Verb::Resume);
    let has_passed = || has_soaked(past, run) && (is_measured(past, run) && !past.broke_web(run) || is_accepted());
    has_tag(run.revision, tag) && run.is_healthy() && (has_passed() || is_expedited())
}

/// Whether a metric gate can have passed at the end of the run's soak.
fn is_measured(past: &Past, run: &Run) -> bool {
    let is_blind = past.periods.iter().any(|period| {
        period.condition == Condition::MetricsDown
            && period.from < run.from + past.setup.soak_millis()
            && period.until >= run.until.min(past.now)
    });
    !past.setup.has_metric_gates || !is_blind && !run.revision.has(Quality::Slow)
}

fn has_soaked(past: &Past, run: &Run) -> bool {
    let mut start = past.tried_from(run);
    for pause in past.periods.iter().filter(|period| period.condition == Condition::HubPaused) {
        if pause.from < start.saturating_add(past.setup.soak_millis()) {
            start = start.max(pause.until);
        }
    }
    start.saturating_add(past.setup.soak_millis()) <= run.until.min(past.now)
}
