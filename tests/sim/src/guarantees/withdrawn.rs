//! Guarantee 4: withdrawn stays withdrawn.
//!
//! Failed, aborted, rolled-back and force-pushed revisions reach no further cluster without an operator. A restored hub
//! can know only of withdrawals that are in its backup, or that left a trace in a cluster.

use super::command::{Command, Verb};
use super::event::Exchange;
use super::gates::for_some_commit;
use super::past::{Delivery, Past, Push};
use super::setup::Bundle;
use super::{Rule, Verdict};

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery("stopped", stopped_release_stays_out),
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
    let is_pin_restored = past.orders_for(bundle).any(|order| order.verb == Verb::Unpin && past.is_forgotten(order.at));
    let rollbacks = past.runs_of(bundle).filter(move |_| !is_pin_restored);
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

/// Whether the cluster only returns to a revision: in a rollback, or after it was replaced.
fn is_return(past: &Past, delivery: &Delivery) -> bool {
    let last = past.runs_in(delivery.cluster, delivery.bundle.app).next_back();
    delivery.undoes.is_some()
        || last.is_some_and(|run| run.revision == delivery.revision)
        || !delivery.is_new && past.was_pinned(delivery.bundle, past.now)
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
                let applies = push.number >= commit
                    && (is_last || push.at < at)
                    && push.tree.content(app) == withdrawn.tree.content(app)
                    && withdrawn.tree.targets(stage).all(is_same);
                let is_lifted = [stage, delivery.bundle].iter().any(|bundle| past.was_ordered(*bundle, at, overrides));
                if applies && at < delivery.sent_after && !is_lifted && !past.is_forgotten(at) {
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

fn removed_commit_stays_out(past: &Past, delivery: &Delivery) -> Verdict {
    if !delivery.is_new || delivery.undoes.is_some() || past.commits_of(delivery).next().is_none() {
        return Ok(());
    }
    for_some_commit(past, delivery, |push| {
        let removal = past.pushes.iter().skip(push.number).find(|later| !later.includes(push.number));
        let Some(removal) = removal.filter(|removal| removal.at < delivery.sent_after) else { return Ok(()) };
        if past.was_ordered(delivery.bundle, removal.at, overrides) || has_finished(past, delivery) {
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
