//! Guarantee 1: nothing skips a gate.
//!
//! A cluster gets a revision that it has not run only after the previous stage, the earlier waves and every approval up
//! to its own wave, outside a freeze, and under a policy that its source may use.

use std::collections::BTreeSet;

use super::command::Verb;
use super::git::{App, Cluster, Env, Region, Tree};
use super::past::{Condition, Delivery, LATENCY_MILLIS, Past, Period, Push, Run};
use super::setup::{Bundle, Wave};
use super::{Rule, Verdict};
use crate::exemptions::Exemption;

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery(
        "approval",
        |past, delivery| if is_update(past, delivery) { approval(past, delivery) } else { Ok(()) },
    ),
    Rule::Delivery("order", |past, delivery| if is_update(past, delivery) { order(past, delivery) } else { Ok(()) }),
    Rule::Delivery("group-order", groups_go_in_order),
    Rule::Delivery("cover", every_region_has_a_canary),
    Rule::Delivery("prepull", images_come_first),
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

/// With `groupBy: region`, the last wave updates `eu` before `us`.
fn groups_go_in_order(past: &Past, delivery: &Delivery) -> Verdict {
    if !past.setup.groups_by_region || !is_update(past, delivery) {
        return Ok(());
    }
    for_some_commit(past, delivery, |push| {
        let is_store_in = |region: Region, cluster: Cluster| {
            let mut labels = past.trees_since(push).map(|tree| tree.labels(cluster));
            labels.all(|labels| labels.env == Env::Prod && labels.region == region)
        };
        let is_in_last_group = is_store_in("us", delivery.cluster) && wave_of(past, delivery, push) == Wave::Rest;
        if !is_in_last_group || past.was_all_at_once(delivery.bundle, push.at) {
            return Ok(());
        }
        let mut earlier = push.tree.targets(delivery.bundle).filter(|cluster| is_store_in("eu", cluster));
        match earlier.find(|cluster| is_awaited(past, delivery.bundle, cluster, push)) {
            Some(cluster) => Err(format!("before {cluster} in an earlier group")),
            None => Ok(()),
        }
    })
}

/// With `cover: [region]`, no region gets a second store before each has had one.
fn every_region_has_a_canary(past: &Past, delivery: &Delivery) -> Verdict {
    if !past.setup.covers_regions || !is_update(past, delivery) {
        return Ok(());
    }
    let bundle = delivery.bundle;
    for_some_commit(past, delivery, |push| {
        if taken_canary(past, delivery, push).is_none() || past.was_all_at_once(bundle, push.at) {
            return Ok(());
        }
        let own = past.labels(delivery.cluster);
        let is_in_other_region =
            |cluster: &Cluster| past.labels(cluster).env == Env::Prod && past.labels(cluster).region != own.region;
        let others = Vec::from_iter(push.tree.targets(bundle).filter(is_in_other_region));
        match others.first() {
            Some(cluster)
                if own.env == Env::Prod && others.iter().all(|other| is_awaited(past, bundle, other, push)) =>
            {
                Err(format!("before any store in the region of {cluster}"))
            }
            _ => Ok(()),
        }
    })
}

fn images_come_first(past: &Past, delivery: &Delivery) -> Verdict {
    let is_pulled = past.pulls.contains(&(delivery.cluster, delivery.bundle.app, delivery.revision));
    if !past.setup.prepulls || is_pulled || !is_update(past, delivery) || delivery.undoes.is_some() {
        return Ok(());
    }
    let Some(previous) = delivery.previous else { return Ok(()) };
    let Some(installed) = past.commits_of(&previous).next() else { return Ok(()) };
    // Bundles that exchange objects are updated without a pre-pull.
    let layout = |tree: &Tree| (tree.renames, tree.is_split, tree.content(App::Web).has_config_map);
    let is_ordinary =
        |tree: &Tree| tree.labels(delivery.cluster).env == Env::Prod && layout(tree) == layout(&installed.tree);
    let is_waived = past.was_ordered(delivery.bundle, installed.at, Verb::expedites)
        || past.was_all_at_once(delivery.bundle, installed.at);
    if past.trees_since(installed).all(is_ordinary) && !is_waived {
        return Err(format!("{delivery} before it had pulled the image"));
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
    // Its first installation does not test a commit that changes nothing for it.
    let is_unaffected = newest_tag.at < since && past.runs_in(cluster, bundle.app).all(|run| run.from > push.at);
    !cannot_install
        && !is_unaffected
        && !is_arriving
        && needed.into_iter().chain([cluster]).all(|cluster| {
            !past.was_cut_off(cluster, past.now)
                && !past.was_absent(Exemption::OrderAfterAbsence, cluster, since)
                && !past.was_frozen(cluster, past.now.saturating_sub(2 * LATENCY_MILLIS))
                && !past.exempts(Exemption::OrderAfterAbsence, past.was_frozen(cluster, since))
        })
        && !past.was_skipped(bundle, cluster, push, since)
        && past.runs_in(cluster, bundle.app).all(|run| run.revision != revision)
}

/// The earliest wave that the cluster can have had in a rollout of the commit.
fn wave_of(past: &Past, delivery: &Delivery, push: &Push) -> Wave {
    let labels = past.trees_since(push).map(|tree| tree.labels(delivery.cluster));
    let waves = labels.filter(|labels| delivery.bundle.targets(labels.env)).map(|labels| past.setup.first_wave(labels));
    let earliest = waves.min().unwrap_or(Wave::Lab);
    let latest = past.setup.first_wave(past.labels(delivery.cluster));
    let is_settled = delivery.bundle.targets(past.labels(delivery.cluster).env)
        && !past.was(Condition::Relabelled(delivery.cluster), delivery.sent_after);
    match if is_settled { latest } else { earliest } {
        Wave::Canary if taken_canary(past, delivery, push).is_some() => Wave::Rest,
        wave => wave,
    }
}

/// The store that `take: 1` chose, which is the first whose Pods got the commit: a paused Deployment makes the wave choose
/// another. Any other disturbance can change the choice too. With `cover`, it is the one of the cluster's own region.
fn taken_canary(past: &Past, delivery: &Delivery, push: &Push) -> Option<Cluster> {
    let bundle = delivery.bundle;
    let is_undisturbed = past.setup.takes_canary
        && past.clusters.iter().all(|cluster| past.is_steady(cluster, push.at) && !past.was_frozen(cluster, push.at))
        && !past.was(Condition::HubPaused, push.at)
        && !past.was_ordered(bundle, push.at, |verb| !matches!(verb, Verb::Approve { .. }));
    // A rename changes every store, so its canary need not get another revision.
    let name = push.tree.name(bundle);
    let has_completed_rename = name == past.pushes[0].tree.name(bundle)
        || past
            .shown(bundle)
            .any(|shown| shown.at <= push.at && shown.rollout.bundle == name && shown.rollout.state == "done");
    let is_store = |run: &&Run| {
        let labels = past.labels(run.cluster);
        let has_own_canary = past.setup.covers_regions && labels.region != past.labels(delivery.cluster).region;
        past.setup.first_wave(labels) == Wave::Canary && !has_own_canary
    };
    // A store that was already broken gives no evidence, so the wave takes another.
    let stays_broken = |run: &Run| {
        !run.is_healthy()
            && past.runs_in(run.cluster, bundle.app).any(|left| left.until == run.from && !left.is_healthy())
    };
    let tries = |run: &&Run| run.from >= push.at && past.tried_from(run) == run.from && !stays_broken(run);
    let first = past.runs_of(bundle).filter(is_store).find(tries)?;
    let is_of_commit = past.commits_of(first).next()?.number == push.number;
    let is_canary_unseen = !has_completed_rename && first.revision.manifest.commit != push.number;
    let is_canary_unseen = past.exempts(Exemption::CanaryDuringRename, is_canary_unseen);
    (is_undisturbed && is_of_commit && !is_canary_unseen && first.cluster != delivery.cluster).then_some(first.cluster)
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
    let is_assigned_now = !past.exempts(Exemption::ObserverInFreeze, delivery.has_just_stopped_observing(past));
    if delivery.is_new && delivery.undoes.is_none() && is_assigned_now && past.periods.iter().any(holds) {
        return Err(format!("{delivery} during a freeze"));
    }
    Ok(())
}
