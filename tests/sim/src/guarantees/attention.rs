//! Counts the commands that a month needs beyond approvals and people's own decisions. After a fix or a revert in Git, it
//! needs none.

use super::Verdict;
use super::command::Verb;
use super::git::{App, Quality};
use super::past::{Condition, Order, Past, Push, Run};
use crate::exemptions::Exemption;

/// The suggested commands without which the repaired fleet did not get to the head of the branch.
pub(super) fn extra_commands(past: &Past) -> impl Iterator<Item = &Order> {
    let closing = past.orders.iter().filter(|order| order.is_suggested && order.at >= past.repaired_at);
    // To go on without a witness that has left is a person's decision.
    closing.filter(|order| {
        !order.verb.approves() && !matches!(order.verb, Verb::Skip(_)) && !follows_decision(past, order)
    })
}

/// Whether a command ends what a person began with another: a pin, a pause, an abort, a skip or a hotfix. A decision for one
/// bundle also holds its later stages, its dependents and the bundles that it exchanges objects with.
fn follows_decision(past: &Past, order: &Order) -> bool {
    let decisions = past.orders.iter().filter(|earlier| earlier.at < past.repaired_at);
    let mut related = decisions.filter(|earlier| earlier.bundle.app == order.bundle.app || past.setup.db.is_some());
    related.any(|earlier| match earlier.verb {
        Verb::RollBack(_) if order.verb == Verb::Unpin => true,
        Verb::RollBack(_) | Verb::Pause | Verb::Abort | Verb::Skip(_) | Verb::Hotfix(_) => {
            !has_new_content_since(past, order, earlier.at)
                || past.was_pinned(earlier.bundle, past.repaired_at)
                || earlier.verb == Verb::Pause && order.verb == Verb::Resume
        }
        _ => false,
    })
}

/// Whether a person has asked all clusters of the command's bundle for other content since a time.
fn has_new_content_since(past: &Past, order: &Order, at: u64) -> bool {
    let Some(before) = past.pushes.iter().rfind(|push| push.at <= at) else { return true };
    let app = order.bundle.app;
    let is_new = |push: &Push| push.tree.content(app).manifest != past.head.tree.content(app).manifest;
    // The hub's update of another image is nobody's answer to a withdrawn release, and nor is a commit after the command.
    let since = past.pushes.iter().skip(before.number + 1);
    let by_people = Vec::from_iter(since.filter(|push| push.updated_image.is_none() && push.at <= order.at));
    let changes = |push: &Push, cluster| {
        let parent = push.ancestors.last().map(|number| &past.pushes[*number]);
        parent.is_none_or(|parent| parent.tree.revision(app, cluster) != push.tree.revision(app, cluster))
    };
    let is_by_person =
        past.head.tree.targets(order.bundle).all(|cluster| by_people.iter().any(|push| changes(push, cluster)));
    is_by_person && past.pushes.iter().take(before.number + 1).all(is_new)
}

/// Whether a good release may have failed for a cause in a cluster, which no commit has answered.
fn has_failure_outside_git(past: &Past, order: &Order) -> bool {
    past.periods.iter().any(|period| {
        let is_fault = matches!(period.condition, Condition::Crashed(_) | Condition::Slowed(_) | Condition::Offline(_));
        is_fault && !has_new_content_since(past, order, period.until.min(past.repaired_at))
    }) && past
        .shown(order.bundle)
        .any(|shown| matches!(shown.rollout.state, "failed" | "aborted") || shown.rollout.is_rollback)
}

/// Whether `web` has failed for a fault of `db` that the hub could not attribute, so that the fix for `db` says nothing about it.
fn is_blamed_for_db(past: &Past, order: &Order) -> bool {
    let is_undeclared = |run: &Run| {
        let is_declared = past.setup.is_linked() && past.setup.selects_dependency(past.labels(run.cluster));
        run.bundle.app == App::Db && !is_declared && past.setup.takes_web_down(run.revision, run.cluster)
    };
    order.bundle.app == App::Web
        && past.exempts(Exemption::UndeclaredDependencyDown, past.runs.iter().any(is_undeclared))
}

/// Whether the hub's update of an image has replaced a bad tag that a person wrote.
fn has_overwritten_edit(past: &Past) -> bool {
    let mut updates = past.pushes.iter().filter(|push| push.updated_image.is_some());
    updates.any(|push| {
        let Some(parent) = push.ancestors.last().map(|number| &past.pushes[*number]) else { return false };
        let (before, now) = (parent.tree.content(App::Web), push.tree.content(App::Web));
        let replaced = if before.manifest == now.manifest { before.default } else { before.manifest };
        replaced.quality != Quality::Good && past.pushes[replaced.commit].updated_image.is_none()
    })
}

pub(super) fn git_is_enough(past: &Past) -> Verdict {
    for order in extra_commands(past).filter(|order| !has_failure_outside_git(past, order)) {
        if is_blamed_for_db(past, order)
            || past.exempts(Exemption::CommandAfterRestore, !past.restores.is_empty() && order.verb == Verb::Resume)
            || past
                .exempts(Exemption::RetryAfterHandEditedTag, order.bundle.app == App::Web && has_overwritten_edit(past))
        {
            continue;
        }
        let name = past.head.tree.name(order.bundle);
        return Err(format!("Git was repaired, and {name} still needed {:?}: {}", order.verb, order.rollout.message));
    }
    Ok(())
}
