//! Part of guarantee 2: a release that has failed where it had passed reaches no further cluster.

use super::Verdict;
use super::command::Verb;
use super::gates::{earlier_clusters, for_some_commit, is_update, required_stage};
use super::git::{App, Cluster, Quality};
use super::past::{Condition, Delivery, LATENCY_MILLIS, Past, Push};
use super::setup::Bundle;
use crate::exemptions::Exemption;

/// The time in which the hub learns of a crash, or measures a gate again.
const NOTICE_MILLIS: u64 = 3 * LATENCY_MILLIS;

pub(super) fn stage_still_works(past: &Past, delivery: &Delivery) -> Verdict {
    judge_unfinished(past, delivery, |push| {
        let Some(stage) = required_stage(past, delivery.bundle, push) else { return Ok(()) };
        match push
            .tree
            .targets(stage)
            .find(|cluster| has_failed(past, delivery, push, stage, cluster, Condition::Crashed))
        {
            Some(cluster) => Err(format!("although that commit has crashed in {cluster}, in the previous stage")),
            None => Ok(()),
        }
    })
}

pub(super) fn gates_still_pass(past: &Past, delivery: &Delivery) -> Verdict {
    let bundle = delivery.bundle;
    judge_unfinished(past, delivery, |push| {
        let is_measured = past.setup.has_metric_gates
            && !past.was(Condition::MetricsDown, push.at)
            && !past.was_ordered(bundle, push.at, |verb| {
                verb.expedites() || matches!(verb, Verb::Resume | Verb::Hotfix(_))
            });
        let mut earlier = earlier_clusters(past, delivery, push).into_iter();
        match earlier
            .find(|cluster| is_measured && has_failed(past, delivery, push, bundle, cluster, Condition::Slowed))
        {
            Some(cluster) => Err(format!("although the metrics of {cluster}, in an earlier wave, are out of bounds")),
            None => Ok(()),
        }
    })
}

/// A cluster that was absent may catch up with a rollout that ended before the failure.
fn judge_unfinished(past: &Past, delivery: &Delivery, judge: impl Fn(&Push) -> Verdict) -> Verdict {
    if delivery.bundle.app != App::Web || !is_update(past, delivery) || past.commits_of(delivery).next().is_none() {
        return Ok(());
    }
    for_some_commit(past, delivery, |push| {
        if past.was_absent(Exemption::LapseAfterAbsence, delivery.cluster, push.at) { Ok(()) } else { judge(push) }
    })
}

/// Whether a fault hit a cluster while it ran the commit, early enough for the hub to know.
fn has_failed(
    past: &Past,
    delivery: &Delivery,
    push: &Push,
    bundle: Bundle,
    cluster: Cluster,
    fault: fn(Cluster) -> Condition,
) -> bool {
    let revision = push.tree.revision(App::Web, cluster);
    let run = past.runs_in(cluster, App::Web).rfind(|run| run.bundle == bundle && run.revision == revision);
    let Some(run) = run.filter(|run| !past.was_absent(Exemption::LapseAfterAbsence, cluster, run.from)) else {
        return false;
    };
    let mut faults = past.periods.iter().filter(|period| period.condition == fault(cluster));
    !past.was_skipped(bundle, cluster, push, push.at)
        && faults
            .any(|period| run.from <= period.from && period.from + NOTICE_MILLIS < run.until.min(delivery.sent_after))
}

pub(super) fn may_have_lapsed(past: &Past, bundle: Bundle) -> bool {
    let was_slow = past
        .runs_of(bundle)
        .any(|run| run.revision.has(Quality::Slow) || past.was(Condition::Slowed(run.cluster), run.from));
    past.setup.has_metric_gates && was_slow
        || bundle.previous_stage().is_some_and(|stage| {
            past.had_failure(stage, 0)
                || past.setup.web_needs_db && past.had_failure(Bundle { app: App::Db, ..stage }, 0)
        })
}
