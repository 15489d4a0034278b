//! Guarantee 3: a rollback goes back, and nothing goes back unasked.

use super::command::{Command, Verb};
use super::event::{Exchange, Views};
use super::past::{Condition, Delivery, Order, Past, Run};
use super::setup::Bundle;
use super::{Rule, Verdict, gates};

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery("rollback-target", gives_only_what_ran_or_passed),
    Rule::Delivery("back-unasked", goes_back_only_when_asked),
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

fn goes_back_only_when_asked(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(undone) = delivery.undoes else { return Ok(()) };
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
        // Undoing a rename changes no workload.
        if order.verb == Verb::RollBack(None)
            && past.head.tree.names(order.bundle).len() == 1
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
                && !order.answer.contains(cluster)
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
