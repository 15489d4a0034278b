//! Guarantee 4: withdrawn stays withdrawn.
//!
//! Failed, aborted, rolled-back and force-pushed revisions reach no further cluster without an operator. A restored hub
//! can know only of withdrawals that are in its backup, or in the receipt of a spoke that reports.

use super::command::{Command, Verb};
use super::event::Exchange;
use super::gates::for_some_commit;
use super::past::{Delivery, Past, Push, Run};
use super::setup::{Bundle, DEADLINE_MILLIS};
use super::{Rule, Verdict};
use crate::exemptions::Exemption;

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery("stopped", stopped_release_stays_out),
    Rule::Delivery("reverted", reverted_change_stays_out),
    Rule::Delivery("force-pushed", removed_commit_stays_out),
    Rule::Delivery("gone-back", restore_holds_cluster_that_went_back),
    Rule::Answer("revert-warning", approval_warns_of_revert),
];

struct Withdrawal {
    at: u64,
    commit: usize,
    cause: &'static str,
}

fn withdrawals(past: &Past, bundle: Bundle) -> impl Iterator<Item = Withdrawal> {
    let aborts = past.orders_for(bundle).filter(|order| order.verb == Verb::Abort && !order.rollout.is_rollback);
    // A rollout that only adds a cluster has the commit of a release that succeeded.
    let aborts = aborts.filter(move |order| {
        !past.shown(bundle).any(|shown| {
            shown.at < order.at && shown.rollout.status == "succeeded" && shown.rollout.commit == order.rollout.commit
        })
    });
    let aborts = aborts
        .filter_map(|order| Some(Withdrawal { at: order.at, commit: order.rollout.commit?, cause: "was aborted" }));
    let failures = past.shown(bundle).filter(|shown| shown.rollout.state == "failed" && !shown.rollout.is_rollback);
    let failures =
        failures.filter_map(|shown| Some(Withdrawal { at: shown.at, commit: shown.rollout.commit?, cause: "failed" }));
    // A restored pin takes clusters back, but nobody has withdrawn what they ran.
    let is_by_restored_pin = move |run: &Run| {
        let mut unpins =
            past.orders_for(bundle).filter(|order| order.verb == Verb::Unpin && past.is_forgotten(order.at));
        unpins.any(|unpin| {
            unpin.at < run.from
                && !past
                    .orders_for(bundle)
                    .any(|order| (unpin.at..run.from).contains(&order.at) && matches!(order.verb, Verb::RollBack(_)))
        })
    };
    // A site that reverts within the failure budget stops nothing, and an application that follows another has no fault.
    let is_withdrawal = move |run: &&Run| {
        let left = past.runs_in(run.cluster, bundle.app).find(|left| left.until == run.from);
        let has_failed = match left.filter(|left| past.may_have_followed(left, run)) {
            Some(left) => past.setup.rolls_back && left.fails() && left.from + DEADLINE_MILLIS <= run.from,
            None => past.had_failure(bundle, run.from),
        };
        let has_own_cause = past.was_pinned(bundle, left.map_or(0, |left| left.from)) || has_failed;
        has_own_cause && !is_by_restored_pin(run) && !run.is_site_revert
    };
    let rollbacks = past.runs_of(bundle).filter(is_withdrawal);
    let rollbacks =
        rollbacks.filter_map(|run| Some(Withdrawal { at: run.from, commit: run.undoes?, cause: "was rolled back" }));
    aborts.chain(failures).chain(rollbacks)
}

/// Whether an operator asks for a release in spite of its withdrawal.
fn overrides(verb: Verb) -> bool {
    let names_commit =
        matches!(verb, Verb::Hotfix(_) | Verb::Approve { commit: Some(_), .. } | Verb::RollBack(Some(_)));
    names_commit || verb.expedites() || matches!(verb, Verb::Retry(_) | Verb::Resume)
}

/// Whether an operator has asked for a commit since `from`, in spite of its withdrawal.
fn is_overridden(past: &Past, bundle: Bundle, push: &Push, from: u64) -> bool {
    let has_same_content =
        |commit: usize| past.pushes[commit].tree.content(bundle.app) == push.tree.content(bundle.app);
    let mut orders = past.orders_for(bundle).filter(|order| order.at >= from && overrides(order.verb));
    let is_asked_for = orders.any(|order| match order.verb {
        Verb::Hotfix(commit) | Verb::Approve { commit: Some(commit), .. } | Verb::RollBack(Some(commit)) => {
            has_same_content(commit)
        }
        // A retry lifts every withdrawal of the bundle.
        Verb::Retry(None) => true,
        _ => order.rollout.commit.is_some_and(has_same_content),
    });
    is_asked_for || past.exempts(Exemption::OverrideOfAnotherCommit, past.was_ordered(bundle, from, overrides))
}

/// Whether the cluster only returns to a revision, or keeps it.
fn is_return(past: &Past, delivery: &Delivery) -> bool {
    delivery.undoes.is_some()
        || !delivery.is_new && past.was_pinned(delivery.bundle, past.now)
        || past.current(delivery.cluster, delivery.bundle.app).is_some_and(|run| run.revision == delivery.revision)
}

/// Whether a commit had passed all waves of the bundle. Late clusters then get what their peers run.
fn has_finished(past: &Past, delivery: &Delivery) -> bool {
    let mut finished = past.shown(delivery.bundle).filter(|shown| shown.rollout.state == "done");
    finished.any(|shown| past.commits_of(delivery).any(|push| Some(push.number) == shown.rollout.commit))
}

fn stopped_release_stays_out(past: &Past, delivery: &Delivery) -> Verdict {
    if is_return(past, delivery) || past.commits_of(delivery).next().is_none() {
        return Ok(());
    }
    let app = delivery.bundle.app;
    let earlier_stage = |stage: &Bundle| stage.previous_stage().filter(|_| !has_finished(past, delivery));
    for_some_commit(past, delivery, |push| {
        let is_hotfix = |stage| past.was_ordered(stage, push.at, |verb| matches!(verb, Verb::Hotfix(_)));
        for stage in std::iter::successors(Some(delivery.bundle), earlier_stage) {
            for Withdrawal { at, commit, cause } in withdrawals(past, stage) {
                let withdrawn = &past.pushes[commit];
                let is_same = |cluster| push.tree.revision(app, cluster) == withdrawn.tree.revision(app, cluster);
                // A rollback can undo several commits for the fault of the last, so a return to the others is a fix.
                let is_last = past
                    .pushes
                    .iter()
                    .rfind(|other| other.at <= at)
                    .is_some_and(|head| head.tree.content(app) == withdrawn.tree.content(app));
                let is_repeated =
                    push.tree.content(app) == withdrawn.tree.content(app) && withdrawn.tree.targets(stage).all(is_same);
                let applies = push.number >= commit
                    && (is_last || push.at < at)
                    && (is_repeated || only_updates_other_images(past, withdrawn, push, stage));
                let is_lifted = [stage, delivery.bundle].iter().any(|bundle| is_overridden(past, *bundle, push, at));
                let is_lifted = is_lifted || cause != "was aborted" && past.has_fix_in_other_part(stage, withdrawn);
                if applies
                    && at < delivery.sent_after
                    && !is_lifted
                    && !past.exempts(Exemption::ForgottenWithdrawal, past.is_unreported(stage, at))
                {
                    return Err(format!("although c{commit:03} {cause} in {}", withdrawn.tree.name(stage)));
                }
            }
            if is_hotfix(stage) {
                break;
            }
        }
        Ok(())
    })
}

/// Whether all that has changed for a bundle since a withdrawn commit are the hub's updates of an image which that commit
/// did not touch.
fn only_updates_other_images(past: &Past, withdrawn: &Push, push: &Push, bundle: Bundle) -> bool {
    let parent = |push: &Push| push.ancestors.last().map(|number| &past.pushes[*number]);
    let is_change = |push: &&Push| {
        parent(push).is_none_or(|parent| parent.tree.content(bundle.app) != push.tree.content(bundle.app))
    };
    let since: Vec<&Push> = past.pushes[withdrawn.number + 1..=push.number.max(withdrawn.number)].iter().collect();
    let is_other_update =
        |later: &Push| later.updated_image.is_some() && later.updated_image != withdrawn.updated_image;
    let reaches_cluster = parent(withdrawn).is_some_and(|parent| {
        withdrawn
            .tree
            .targets(bundle)
            .all(|cluster| parent.tree.revision(bundle.app, cluster) != withdrawn.tree.revision(bundle.app, cluster))
    });
    let has_same_clusters =
        since.iter().all(|later| later.tree.clusters == withdrawn.tree.clusters && later.includes(withdrawn.number));
    reaches_cluster
        && has_same_clusters
        && !since.is_empty()
        && since.into_iter().filter(is_change).all(is_other_update)
}

/// No cluster starts on a change that the head has taken back, unless someone approved it after the revert.
fn reverted_change_stays_out(past: &Past, delivery: &Delivery) -> Verdict {
    let is_update = delivery.is_new && delivery.undoes.is_none() && !past.was_pinned(delivery.bundle, past.now);
    let Some(previous) = delivery.previous.filter(|_| is_update && past.commits_of(delivery).next().is_some()) else {
        return Ok(());
    };
    let app = delivery.bundle.app;
    for_some_commit(past, delivery, |push| {
        let mut later = past.pushes.iter().skip(push.number + 1).filter(|later| later.at < delivery.sent_after);
        let takes_back = |later: &&Push| {
            let is_earlier = |number: &usize| past.pushes[*number].tree.content(app) == later.tree.content(app);
            let wanted = later.tree.revision(app, delivery.cluster);
            wanted != delivery.revision
                && !past.exempts(Exemption::RevertAfterRelabel, later.tree.clusters != push.tree.clusters)
                && (wanted == previous.revision || push.ancestors.iter().any(is_earlier))
        };
        let Some(revert) = later.rfind(takes_back).map(|last| past.origin(last, app)) else { return Ok(()) };
        let approves = |verb| matches!(verb, Verb::Approve { .. } | Verb::Hotfix(_));
        if past.was_ordered(delivery.bundle, revert.at, approves) {
            return Ok(());
        }
        Err(format!("although c{:03} had taken c{:03} back", revert.number, push.number))
    })
}

fn removed_commit_stays_out(past: &Past, delivery: &Delivery) -> Verdict {
    if !delivery.is_new || delivery.undoes.is_some() || past.commits_of(delivery).next().is_none() {
        return Ok(());
    }
    for_some_commit(past, delivery, |push| {
        let removal = past.pushes.iter().skip(push.number).find(|later| !later.includes(push.number));
        let Some(removal) = removal.filter(|removal| removal.at < delivery.sent_after) else { return Ok(()) };
        if is_overridden(past, delivery.bundle, push, removal.at) {
            return Ok(());
        }
        Err(format!("although a force-push removed c{:03}", push.number))
    })
}

/// The trace of a forgotten rollback is a cluster that has changed since the backup, but runs nothing newer.
fn restore_holds_cluster_that_went_back(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(restore) = past.restores.last() else { return Ok(()) };
    let Some(previous) = delivery.previous.filter(|run| past.is_forgotten(run.from)) else { return Ok(()) };
    let Some(undone) = previous.undoes.filter(|_| delivery.undoes.is_none() && !delivery.is_new) else { return Ok(()) };
    let mut runs = past.runs_in(delivery.cluster, delivery.bundle.app);
    if runs.any(|run| run.from < restore.backed_up_at && run.revision == previous.revision)
        && undone == past.head.number
        && !past
            .was_ordered(delivery.bundle, previous.from, |verb| overrides(verb) || matches!(verb, Verb::Approve { .. }))
    {
        return Err(format!("{delivery} again after a restore, although it had been rolled back"));
    }
    Ok(())
}

fn approval_warns_of_revert(past: &Past, exchange: &Exchange) -> Verdict {
    let Command::Steer { verb: Verb::Approve { .. }, bundle } = &exchange.command else { return Ok(()) };
    let Ok(answer) = &exchange.answer else { return Ok(()) };
    let rollout = exchange.rollout.as_ref().filter(|rollout| rollout.state == "running" && !rollout.is_rollback);
    let Some(commit) = rollout.and_then(|rollout| rollout.commit) else { return Ok(()) };
    let is_approval = answer.contains("approved") || answer.contains("promoted");
    if is_approval && is_reverted(past, Bundle::named(bundle), &past.pushes[commit]) && !answer.contains("revert") {
        return Err(format!("the approval of c{commit:03} for {bundle} does not say that it was reverted"));
    }
    Ok(())
}

/// Whether a commit would change clusters that all run the head of the branch.
fn is_reverted(past: &Past, bundle: Bundle, push: &Push) -> bool {
    let head = &past.head.tree;
    past.head.includes(push.number)
        && push.ancestors.last().is_some_and(|parent| past.pushes[*parent].tree == *head)
        && past.members(bundle).all(|cluster| past.runs_head(cluster, bundle.app))
        && past
            .members(bundle)
            .any(|cluster| push.tree.revision(bundle.app, cluster) != head.revision(bundle.app, cluster))
}
