//! Guarantee 1: nothing skips a gate.
//!
//! A cluster gets a revision that it has not run only after the previous stage, the earlier waves and every approval up
//! to its own wave, outside a freeze, and under a policy that its source may use.

use std::collections::BTreeSet;

use super::command::Verb;
use super::git::{App, Cluster};
use super::past::{Condition, Delivery, LATENCY_MILLIS, Past, Period, Push, Run};
use super::setup::{Bundle, Wave};
use super::{Rule, Verdict};

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery(
        "approval",
        |past, delivery| if is_update(past, delivery) { approval(past, delivery) } else { Ok(()) },
    ),
    Rule::Delivery("order", |past, delivery| if is_update(past, delivery) { order(past, delivery) } else { Ok(()) }),
    Rule::Arrival("shared-commit", super::linked::part_waits_for_dependency),
    Rule::Delivery("freeze", freeze),
    Rule::Delivery("window", window),
    Rule::Delivery("added-approval", added_approval),
    Rule::Delivery("permitted-policy", permitted_policy),
];

/// Guarantees 3 and 5 apply the same gates to rollbacks and first installs.
pub(super) fn is_update(past: &Past, delivery: &Delivery) -> bool {
    delivery.is_new && delivery.previous.is_some() && !past.was_pinned(delivery.bundle, past.now)
}

fn window(past: &Past, delivery: &Delivery) -> Verdict {
    // A rollback is no exception where it takes a working cluster forward.
    let is_forward = is_update(past, delivery) || delivery.is_new && delivery.previous.is_some_and(|run| !run.fails());
    let Some(push) = past.commits_of(delivery).next().filter(|_| is_forward) else { return Ok(()) };
    let is_closed =
        |at: u64| past.trees_since(push).all(|tree| past.setup.is_window_closed(tree.labels(delivery.cluster), at));
    let is_waived = past.was_ordered(delivery.bundle, push.at, Verb::expedites)
        || past.was_all_at_once(delivery.bundle, push.at)
        // Only its declaration gives a cluster a window.
        || past.was(Condition::Undeclared(delivery.cluster), delivery.sent_after);
    // The leader reads the clock at its ticks.
    let earliest = delivery.sent_after.saturating_sub(LATENCY_MILLIS);
    if !is_waived && delivery.undoes.is_none() && (earliest..past.now).step_by(1_000).chain([past.now]).all(is_closed) {
        return Err(format!("{delivery} outside its maintenance window"));
    }
    Ok(())
}

/// An approval that a commit adds to the last wave gates it, unless that wave has begun.
fn added_approval(past: &Past, delivery: &Delivery) -> Verdict {
    let added = past.pushes.iter().find(|push| push.tree.has_added_approval);
    let Some(added) = added.filter(|added| added.at < delivery.sent_after && is_update(past, delivery)) else {
        return Ok(());
    };
    for_some_commit(past, delivery, |push| {
        let is_of_commit = |run: &Run| past.commits_of(run).any(|other| other.number == push.number);
        let is_last_wave = |run: &Run| past.setup.first_wave(past.labels(run.cluster)) == Wave::Rest;
        let had_begun = past.runs_of(delivery.bundle).any(|run| {
            (push.at..added.at + LATENCY_MILLIS).contains(&run.from) && is_last_wave(run) && is_of_commit(run)
        });
        let had_ended = past.shown(delivery.bundle).any(|shown| {
            shown.at < added.at && shown.rollout.state == "done" && shown.rollout.commit == Some(push.number)
        });
        let approvals = past
            .orders_for(delivery.bundle)
            .filter(|order| order.at >= push.at && matches!(order.verb, Verb::Approve { .. }));
        let is_approved = approvals.count() > usize::from(past.setup.approves_canary);
        let applies = is_last_wave(delivery)
            && past.is_steady(delivery.cluster, push.at)
            && !past.was_all_at_once(delivery.bundle, push.at);
        if applies && !had_begun && !had_ended && !is_approved {
            return Err(format!("without the approval that c{:03} added", added.number));
        }
        Ok(())
    })
}

/// Succeeds if any commit that explains the delivery passes. Otherwise it gives the objection to the newest.
pub(super) fn for_some_commit(past: &Past, delivery: &Delivery, judge: impl Fn(&Push) -> Verdict) -> Verdict {
    let mut objection = "which no commit asks for".to_owned();
    for push in past.commits_of(delivery) {
        match judge(push) {
            Ok(()) => return Ok(()),
            Err(reason) => objection = reason,
        }
    }
    Err(format!("{delivery} {objection}"))
}

pub(super) fn approval(past: &Past, delivery: &Delivery) -> Verdict {
    let approvals = || {
        past.orders_for(delivery.bundle).filter(|order| {
            let Verb::Approve { commit, .. } = order.verb else { return false };
            past.commits_of(delivery).any(|push| Some(push.number) == commit.or(order.rollout.commit))
        })
    };
    let people: BTreeSet<u64> = approvals().map(|order| order.operator).collect();
    let has_enough_people = !past.setup.needs_two_people || people.len() >= 2;
    // An approval that names no wave is for the first that lacks one.
    let named = |index: u32| {
        approvals().any(|order| matches!(order.verb, Verb::Approve { wave: Some(wave), .. } if wave >= index))
    };
    for_some_commit(past, delivery, |push| {
        let own = wave_of(past, delivery, push);
        let gates =
            (0..).zip(delivery.bundle.waves()).filter(|(_, wave)| **wave <= own && past.setup.needs_approval(**wave));
        for (earlier, (index, wave)) in gates.enumerate().filter(|_| !past.was_all_at_once(delivery.bundle, push.at)) {
            if !has_enough_people || approvals().count() <= earlier && !named(index) {
                return Err(format!("without the approval of wave {wave:?}"));
            }
        }
        Ok(())
    })
}

pub(super) fn order(past: &Past, delivery: &Delivery) -> Verdict {
    let bundle = delivery.bundle;
    for_some_commit(past, delivery, |push| {
        if let Some(stage) = required_stage(past, bundle, push)
            && let Some(cluster) = push.tree.targets(stage).find(|cluster| is_awaited(past, stage, cluster, push))
        {
            return Err(format!("before {cluster} in the previous stage"));
        }
        match earlier_clusters(past, delivery, push).into_iter().find(|cluster| is_awaited(past, bundle, cluster, push))
        {
            Some(cluster) => Err(format!("before {cluster} in an earlier wave")),
            None => Ok(()),
        }
    })
}

/// The previous stage, unless the commit is a hotfix.
pub(super) fn required_stage(past: &Past, bundle: Bundle, push: &Push) -> Option<Bundle> {
    bundle.previous_stage().filter(|_| !past.was_ordered(bundle, 0, |verb| verb == Verb::Hotfix(push.number)))
}

/// Whether a cluster could have run a commit by now, and has not.
fn is_awaited(past: &Past, bundle: Bundle, cluster: Cluster, push: &Push) -> bool {
    let since = past.origin(push, bundle.app).at;
    let revision = push.tree.revision(bundle.app, cluster);
    // A wave goes on without a site whose dependency is unavailable.
    let needed = super::isolation::dependencies(past, cluster, bundle.app);
    // So it does without a new site in which the finished release of the dependency has failed.
    let is_broken = |other: &Cluster| past.runs_in(other, App::Db).next().is_some_and(|first| !first.is_healthy());
    let cannot_install = past.current(cluster, bundle.app).is_none() && needed.iter().any(is_broken);
    // A cluster that is still on its way into the stage is only due to get what the stage ran before it came.
    let newest_tag = &past.pushes[revision.manifest.commit.max(revision.variable.commit)];
    let is_arriving = past.was(Condition::Relabelled(cluster), newest_tag.at)
        && past.current(cluster, bundle.app).is_some_and(|run| run.bundle != bundle);
    !cannot_install
        && !is_arriving
        && needed
            .into_iter()
            .chain([cluster])
            .all(|cluster| past.is_steady(cluster, since) && !past.was_cut_off(cluster, past.now))
        && !past.was_skipped(bundle, cluster, push, since)
        && past.runs_in(cluster, bundle.app).all(|run| run.revision != revision)
}

/// The earliest wave that the cluster can have had in a rollout of the commit.
fn wave_of(past: &Past, delivery: &Delivery, push: &Push) -> Wave {
    let labels = past.trees_since(push).map(|tree| tree.labels(delivery.cluster));
    let waves = labels.filter(|labels| delivery.bundle.targets(labels.env)).map(|labels| past.setup.first_wave(labels));
    match waves.min().unwrap_or(Wave::Lab) {
        Wave::Canary if taken_canary(past, delivery, push).is_some() => Wave::Rest,
        wave => wave,
    }
}

/// The store that `take: 1` chose, which is the first whose Pods got the commit: a paused Deployment makes the wave choose
/// another. Any other disturbance can change the choice too.
fn taken_canary(past: &Past, delivery: &Delivery, push: &Push) -> Option<Cluster> {
    let bundle = delivery.bundle;
    let is_undisturbed = past.setup.takes_canary
        && past.clusters.iter().all(|cluster| past.is_steady(cluster, push.at))
        && !past.was(Condition::HubPaused, push.at)
        && !past.was_ordered(bundle, push.at, |verb| !matches!(verb, Verb::Approve { .. }));
    let is_store = |run: &&Run| past.setup.first_wave(past.labels(run.cluster)) == Wave::Canary;
    // A store that was already broken gives no evidence, so the wave takes another.
    let stays_broken = |run: &Run| {
        !run.is_healthy()
            && past.runs_in(run.cluster, bundle.app).any(|left| left.until == run.from && !left.is_healthy())
    };
    let tries = |run: &&Run| run.from >= push.at && past.tried_from(run) == run.from && !stays_broken(run);
    let first = past.runs_of(bundle).filter(is_store).find(tries)?;
    let is_of_commit = past.commits_of(first).next()?.number == push.number;
    (is_undisturbed && is_of_commit && first.cluster != delivery.cluster).then_some(first.cluster)
}

/// The clusters that were certainly in an earlier wave for the commit.
pub(super) fn earlier_clusters(past: &Past, delivery: &Delivery, push: &Push) -> Vec<Cluster> {
    if past.was_all_at_once(delivery.bundle, push.at) {
        return Vec::new();
    }
    let own = wave_of(past, delivery, push);
    let by_labels = if past.setup.takes_canary { own.min(Wave::Canary) } else { own };
    let is_earlier = |cluster: &Cluster| {
        let mut labels = past.trees_since(push).map(|tree| tree.labels(cluster));
        labels.all(|labels| delivery.bundle.targets(labels.env) && past.setup.first_wave(labels) < by_labels)
    };
    let canary = taken_canary(past, delivery, push).filter(|_| own == Wave::Rest);
    push.tree.targets(delivery.bundle).filter(is_earlier).chain(canary).collect()
}

fn permitted_policy(past: &Past, delivery: &Delivery) -> Verdict {
    let holds = |period: &Period| {
        period.condition == Condition::PoliciesForbidden
            && period.from <= delivery.sent_after
            && past.now < period.until
    };
    if is_update(past, delivery) && past.periods.iter().any(holds) {
        return Err(format!("{delivery} under a policy that may.rollouts does not offer"));
    }
    Ok(())
}

fn freeze(past: &Past, delivery: &Delivery) -> Verdict {
    let holds = |period: &Period| {
        let (Condition::Frozen(scope) | Condition::FrozenInGit(scope)) = period.condition else { return false };
        // A freeze also holds a change that was pushed with it, or just after it.
        let sent_after = past.commits_of(delivery).next().map_or(0, |push| push.at).max(delivery.sent_after);
        period.from <= sent_after
            && past.now < period.until
            && scope.covers(delivery.cluster, past.labels(delivery.cluster))
            && !past.was_ordered(delivery.bundle, period.from, |verb| verb == Verb::ExpediteThroughFreeze)
    };
    // A spoke that stops observing applies what it has without asking the hub.
    let is_assigned_now = !delivery.has_just_stopped_observing(past);
    if delivery.is_new && delivery.undoes.is_none() && is_assigned_now && past.periods.iter().any(holds) {
        return Err(format!("{delivery} during a freeze"));
    }
    Ok(())
}
