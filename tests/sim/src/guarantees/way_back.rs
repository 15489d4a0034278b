//! Guarantee 5: nothing goes back or away unasked, and no release fails for the fault of another.

use super::Verdict;
use super::event::{Event, Views};
use super::past::{Condition, Delivery, Past};
use super::setup::Bundle;

/// A cluster that has left its stage and returned is new there, so it may get an older release.
pub(super) fn goes_back_only_when_asked(past: &Past, delivery: &Delivery) -> Verdict {
    let Some(previous) = delivery.previous.filter(|_| !delivery.may_be_return) else { return Ok(()) };
    let left = past.commits_of(&previous).next().map(|push| push.number);
    let is_older = past.commits_of(delivery).all(|push| Some(push.number) < left);
    // In its new stage, it first has the same content under that stage's name.
    let runs = past.runs_in(delivery.cluster, delivery.bundle.app).filter(|run| run.from <= previous.from).rev();
    let since = runs.take_while(|run| run.revision == previous.revision).last().map_or(previous.from, |run| run.from);
    if is_older && !past.was(Condition::Relabelled(delivery.cluster), since) {
        return Err(format!("{delivery}, which is older than what it ran, without a rollback"));
    }
    Ok(())
}

/// Every commit gives every cluster each workload, in some bundle. Only a site that undoes an installation loses it.
pub(super) fn workload_stays(past: &Past, event: &Event) -> Verdict {
    let Event::Deleted(cluster, app) = event else { return Ok(()) };
    let since = past.current(cluster, *app).map_or(0, |run| run.from);
    if past.setup.reverts_at_site && past.was_unreachable(cluster, since) {
        return Ok(());
    }
    Err(format!("{cluster} has lost {}", app.name()))
}

pub(super) fn good_release_does_not_fail(past: &Past, views: &Views) -> Verdict {
    let mut failed = views.rollouts.iter().filter(|row| row.state == "failed" && !row.is_rollback);
    match failed.find(|row| !past.had_fault(Bundle::named(&row.bundle).app, 0)) {
        Some(row) => Err(format!("{} failed, although all its workloads were healthy: {}", row.bundle, row.message)),
        None => Ok(()),
    }
}
