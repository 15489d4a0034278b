//! Guarantee 3: a rollback goes back, and nothing goes back unasked.

use super::command::{Command, Verb};
use super::event::{Exchange, Views};
use super::git::Quality;
use super::past::{Condition, Delivery, LATENCY_MILLIS, Order, Past, Period, Run, Shown};
use super::setup::{Bundle, DEADLINE_MILLIS};
use super::{Rule, Verdict, gates};
use crate::exemptions::Exemption;

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery("rollback-target", gives_only_what_ran_or_passed),
    Rule::Delivery("back-unasked", goes_back_only_when_asked),
    Rule::Delivery("rollback-reach", moves_only_what_the_failure_reached),
    Rule::Delivery("rollback-last", returns_to_the_last_good_revision),
    Rule::Delivery("rollback-newest", undoes_only_the_newest_release),
    Rule::Delivery("rollback-order", restores_failing_clusters_first),
    Rule::Delivery("failed-there", gives_nothing_that_failed_there),
    Rule::Views("split-commit", super::linked::rollback_splits_no_commit),
    Rule::Views("rollback-moves", moves_a_cluster),
    Rule::Views("rollback-names", names_the_others),
    Rule::Answer("rollback-history", keeps_the_way_back),
];

fn gives_only_what_ran_or_passed(past: &Past, delivery: &Delivery) -> Verdict {
    if !delivery.is_new || delivery.previous.is_none() || !past.was_pinned(delivery.bundle, past.now) {
        return Ok(());
    }
    gates::approval(past, delivery)
        .and(gates::order(past, delivery))
        .map_err(|reason| format!("in a rollback, {reason}"))
}

/// The run that an automatic rollback ends with this delivery.
fn undone_automatically(past: &Past, delivery: &Delivery) -> Option<Run> {
    let previous = delivery.previous.filter(|_| delivery.undoes.is_some() && past.setup.rolls_back)?;
    let names_commit = |verb| matches!(verb, Verb::Hotfix(_) | Verb::Approve { commit: Some(_), .. });
    let is_ordered = past.was_pinned(delivery.bundle, previous.from)
        || past.was_ordered(delivery.bundle, previous.from, names_commit);
    (!is_ordered && !delivery.is_site_revert && !past.may_follow_rollback(delivery)).then_some(previous)
}

/// Whether a run can have failed a rollout.
fn may_have_failed(past: &Past, run: &Run) -> bool {
    let is_disturbed = |period: &Period| {
        [Condition::Offline, Condition::Crashed, Condition::Slowed]
            .map(|of| of(run.cluster))
            .contains(&period.condition)
            && period.from <= run.until
            && period.until >= run.from
    };
    // A gate measures a whole wave.
    let is_beside_slow = || {
        past.runs_of(run.bundle)
            .any(|other| other.revision.has(Quality::Slow) && other.from <= run.until && other.until >= run.from)
    };
    run.fails() || past.periods.iter().any(is_disturbed) || is_beside_slow()
}

fn moves_only_what_the_failure_reached(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(previous) = undone_automatically(past, delivery) else { return Ok(()) };
    let own = past.commits_of(&previous).next().map_or(0, |push| push.number);
    let is_cause = |run: &Run| {
        let failed = past.commits_of(run).next().map_or(0, |push| push.number);
        // A release can be made of several commits, such as those that a stage has passed over.
        // So are all those that a restored hub reads at once.
        let is_same_release = (previous.from >= past.pushes[failed].at || past.is_forgotten(previous.from))
            && past.commits_of(&previous).any(|push| push.number == failed);
        run.until >= previous.from && may_have_failed(past, run) && (failed <= own || is_same_release)
    };
    if past.runs_of(delivery.bundle).any(is_cause) {
        return Ok(());
    }
    Err(format!("{delivery} in an automatic rollback, although the failed release never reached it"))
}

fn returns_to_the_last_good_revision(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(previous) = undone_automatically(past, delivery) else { return Ok(()) };
    let bundle = delivery.bundle;
    let Some(last) = past.runs_in(delivery.cluster, bundle.app).nth_back(1).filter(|last| last.bundle == bundle) else {
        return Ok(());
    };
    // A failure or an operator may have withdrawn it, wherever that happened.
    let first = past.runs_in(delivery.cluster, bundle.app).find(|run| run.revision == last.revision).unwrap_or(last);
    let is_withdrawn = past.was_ordered(bundle, first.from, |verb| matches!(verb, Verb::Abort | Verb::RollBack(_)))
        || past
            .runs_of(bundle)
            .any(|run| may_have_failed(past, run) && run.from < previous.from && run.until >= last.from);
    if delivery.revision != last.revision && !is_withdrawn && is_known_to_work(past, last, last.until) {
        return Err(format!("{delivery} in an automatic rollback, although it last ran {}", last.revision));
    }
    Ok(())
}

/// Whether the hub must know that a run had worked by a time.
fn is_known_to_work(past: &Past, run: &Run, at: u64) -> bool {
    past.tried_from(run).saturating_add(3 * LATENCY_MILLIS) <= at
        && !past.was_absent(Exemption::RollbackTargetAfterAbsence, run.cluster, run.from)
        && !past.exempts(Exemption::RollbackTargetAfterRestore, past.was(Condition::HubPaused, run.from))
}

/// Without `--to`, an operator's rollback undoes the newest release that a cluster runs. It passes over no earlier one that
/// has worked in the cluster, has got beyond its first wave, and that nobody has withdrawn.
fn undoes_only_the_newest_release(past: &Past, delivery: &Delivery) -> Verdict {
    let bundle = delivery.bundle;
    let order = past.orders_for(bundle).rfind(|order| matches!(order.verb, Verb::RollBack(_)));
    let Some(order) = order.filter(|order| order.verb == Verb::RollBack(None)) else { return Ok(()) };
    if delivery.undoes.is_none()
        || delivery.is_site_revert
        || !past.was_pinned(bundle, past.now)
        || past.may_follow_rollback(delivery)
    {
        return Ok(());
    }
    let first_commit = |run: &Run| past.commits_of(run).next().map_or(0, |push| push.number);
    let running = past.runs_of(bundle).filter(|run| (run.from..run.until).contains(&order.at));
    let undone = running.map(first_commit).max().unwrap_or_default();
    let restored = past.commits_of(delivery).next_back().map_or(0, |push| push.number);
    let is_good = |run: &&Run| {
        let push = &past.pushes[first_commit(run)];
        let is_stopped = |other: &Order| {
            (push.at..order.at).contains(&other.at) && matches!(other.verb, Verb::Abort | Verb::RollBack(_))
        };
        let has_commit =
            |other: &Run| past.commits_of(other).any(|own| past.commits_of(run).any(|push| push.number == own.number));
        let has_failed = |other: &Run| has_commit(other) && may_have_failed(past, other);
        let awaits_approval =
            |shown: Shown<'_>| shown.rollout.status == "awaiting_approval" && (run.from..run.until).contains(&shown.at);
        (restored + 1..undone).contains(&push.number)
            // One rollout can deploy several commits.
            && past.commits_of(run).all(|own| own.number != undone)
            && (past.has_succeeded(run) || past.shown(bundle).any(awaits_approval))
            && past.head.includes(push.number)
            && !past.orders_for(bundle).any(is_stopped)
            && !past.runs_of(bundle).any(has_failed)
            && !past.may_share_fate(bundle, run.from)
            && is_known_to_work(past, run, run.until.min(order.at))
    };
    match past.runs_in(delivery.cluster, bundle.app).filter(|run| run.bundle == bundle).rfind(is_good) {
        Some(good) => {
            Err(format!("{delivery} in a rollback of c{undone:03}, although {} had worked there", good.revision))
        }
        None => Ok(()),
    }
}

fn restores_failing_clusters_first(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(previous) = undone_automatically(past, delivery).filter(|run| !run.is_healthy()) else { return Ok(()) };
    let is_earlier =
        |run: &&Run| run.undoes == delivery.undoes && run.from > previous.from && run.from + LATENCY_MILLIS < past.now;
    let was_healthy =
        |run: &&Run| past.runs_in(run.cluster, run.bundle.app).any(|left| left.until == run.from && left.is_healthy());
    let is_steered = past
        .was_ordered(delivery.bundle, previous.from, |verb| matches!(verb, Verb::Pause | Verb::Abort | Verb::Skip(_)));
    let is_free = !past.was_absent(Exemption::RollbackOrderAfterAbsence, delivery.cluster, previous.from)
        && !past.exempts(Exemption::RollbackOrderAfterRestore, past.was(Condition::HubPaused, previous.from))
        && !past.exempts(Exemption::RollbackOrderAfterCommand, is_steered);
    match past.runs_of(delivery.bundle).filter(is_earlier).find(was_healthy).filter(|_| is_free) {
        Some(run) => Err(format!("{delivery} in an automatic rollback, after the healthy {}", run.cluster)),
        None => Ok(()),
    }
}

fn gives_nothing_that_failed_there(past: &Past, delivery: &Delivery) -> Verdict {
    let is_rollback = delivery.undoes.is_some() || past.was_pinned(delivery.bundle, past.now);
    let has_failed = |run: &&Run| {
        let has_missed_deadline =
            past.tried_from(run).saturating_add(DEADLINE_MILLIS + 3 * LATENCY_MILLIS) <= run.until;
        run.revision == delivery.revision
            && run.bundle == delivery.bundle
            && !run.is_healthy()
            && (has_missed_deadline || run.revision.cuts_off(run.cluster))
            && !past.was(Condition::HubPaused, run.from)
    };
    let failed = past.runs_in(delivery.cluster, delivery.bundle.app).rfind(has_failed);
    let is_retried = |run: &Run| past.was_ordered(delivery.bundle, run.from, |verb| matches!(verb, Verb::Retry(_)));
    match failed.filter(|run| is_rollback && !delivery.is_site_revert && !is_retried(run)) {
        Some(_) => Err(format!("{delivery} in a rollback, although it had failed there")),
        None => Ok(()),
    }
}

fn goes_back_only_when_asked(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(undone) = delivery.undoes.filter(|_| !delivery.is_site_revert && !past.may_follow_rollback(delivery))
    else {
        return Ok(());
    };
    let since = past.pushes[undone].at;
    let names_commit = |verb| match verb {
        Verb::Hotfix(commit) | Verb::Approve { commit: Some(commit), .. } => {
            past.commits_of(delivery).any(|push| push.number == commit)
        }
        _ => false,
    };
    let is_asked = past.was_pinned(delivery.bundle, since)
        || past.was_ordered(delivery.bundle, delivery.previous.map_or(since, |run| run.from), names_commit)
        || past.setup.rolls_back && past.had_failure(delivery.bundle, since);
    if is_asked { Ok(()) } else { Err(format!("{delivery}, which is older than what it ran, without a rollback")) }
}

/// The command that pinned a bundle, if neither Git nor the hub has changed since.
fn last_rollback<'a>(past: &'a Past, name: &str) -> Option<&'a Order> {
    let order = past.orders_for(Bundle::named(name)).next_back()?;
    let is_undisturbed = !past.was(Condition::HubPaused, order.at) && past.pushes.iter().all(|push| push.at < order.at);
    (matches!(order.verb, Verb::RollBack(_)) && order.rollout.bundle == name && is_undisturbed).then_some(order)
}

fn moves_a_cluster(past: &Past, views: &Views) -> Verdict {
    for row in views.rollouts.iter().filter(|row| row.status == "rolled_back") {
        let Some(order) = last_rollback(past, &row.bundle) else { continue };
        // Repeating a rollback changes nothing.
        let is_first = !past.shown(order.bundle).any(|shown| shown.at <= order.at && shown.rollout.is_rollback);
        let has_moved =
            past.runs_of(order.bundle).any(|run| run.from >= order.at || run.undoes.is_some() && run.until > order.at);
        // Undoing a rename, a new rendering, or a split or merge without a release changes no revision.
        let only_moves_objects = order.rollout.commit.is_some_and(|target| {
            let (target, head) = (&past.pushes[target].tree, &past.head.tree);
            target.is_split != head.is_split && target.apps == head.apps
        });
        if order.verb == Verb::RollBack(None)
            && !only_moves_objects
            && past.head.tree.names(order.bundle).len() == 1
            && !past.was(Condition::RenderingChanged, 0)
            && is_first
            && !has_moved
            && has_way_back(past, order.bundle)
        {
            return Err(format!("{} is shown as rolled back, but no cluster changed", row.bundle));
        }
    }
    Ok(())
}

fn names_the_others(past: &Past, views: &Views) -> Verdict {
    for row in &views.rollouts {
        let Some(order) = last_rollback(past, &row.bundle) else { continue };
        let Verb::RollBack(Some(target)) = order.verb else { continue };
        for cluster in past.members(order.bundle) {
            let Some(run) = past.current(cluster, order.bundle.app) else { continue };
            let is_back = past.commits_of(run).any(|push| push.number == target);
            // Guarantee 5 covers a cluster that has joined since.
            let was_installed = past.runs_in(cluster, order.bundle.app).any(|earlier| earlier.from <= order.at);
            if run.bundle == order.bundle
                && was_installed
                && !is_back
                && !order.answer.split("warning: ").skip(1).any(|warning| warning.contains(cluster))
                && !row.not_rolled_back.iter().any(|name| name == cluster)
            {
                return Err(format!("the rollback of {} neither restores nor names {cluster}", row.bundle));
            }
        }
    }
    Ok(())
}

fn keeps_the_way_back(past: &Past, exchange: &Exchange) -> Verdict {
    if let Command::Steer { verb: Verb::RollBack(None), bundle } = &exchange.command
        && exchange.answer.as_ref().is_err_and(|refusal| refusal.contains("no earlier release"))
        && has_way_back(past, Bundle::named(bundle))
    {
        return Err(format!("{bundle} has lost a release that succeeded earlier"));
    }
    Ok(())
}

/// Whether some cluster has moved on from a release that succeeded.
fn has_way_back(past: &Past, bundle: Bundle) -> bool {
    let has_moved_on = |earlier: &Run| {
        past.current(earlier.cluster, bundle.app).is_some_and(|run| {
            run.bundle == bundle
                && run.revision != earlier.revision
                && run.undoes.is_none()
                && !past.is_forgotten(run.from)
        })
    };
    past.runs_of(bundle)
        .any(|run| has_moved_on(run) && past.is_steady(run.cluster, run.until) && past.has_succeeded(run))
}
