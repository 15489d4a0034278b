//! Guarantee 6: the fleet gets to Git's head if people do what the views say. So the views must be true.

use super::Verdict;
use super::command::Verb;
use super::event::{DeploymentRow, Event, Views};
use super::git::Env;
use super::past::{Condition, LATENCY_MILLIS, Past, Run};
use super::setup::Bundle;

/// `None` for a hold that cannot be judged from outside.
fn is_true(past: &Past, row: &DeploymentRow) -> Option<bool> {
    let (bundle, cluster) = (Bundle::named(&row.bundle), row.cluster);
    let just_now = past.now.saturating_sub(2 * LATENCY_MILLIS);
    let is_offline = past.was_unreachable(cluster, just_now);
    // The hub cannot hear of a change at a site that is offline.
    let since = if is_offline { 0 } else { just_now };
    let was_ordered = |is_meant: &dyn Fn(Verb) -> bool| past.was_ordered(bundle.app, 0, is_meant);
    Some(match row.hold? {
        "offline" => is_offline,
        "suspended" => {
            past.was(Condition::Suspended(cluster), since) || past.was(Condition::SuspendedOnSite(cluster), since)
        }
        "frozen" => past.periods.iter().any(|period| {
            period.until >= just_now && matches!(period.condition, Condition::Frozen(_) | Condition::FrozenInGit(_))
        }),
        "observing" => past.was(Condition::Observing(cluster), since),
        "paused" => was_ordered(&|verb| verb == Verb::Pause),
        "skipped" => was_ordered(&|verb| verb == Verb::Skip(cluster) || verb == Verb::Resume),
        "window" => past.setup.has_windows,
        "images" => past.setup.prepulls,
        "dependency" => past.setup.dependency.is_some(),
        "promotion" => bundle.stage.is_some(),
        "forbiddenPolicy" => past.is(Condition::PoliciesForbidden),
        _ => return None,
    })
}

pub(super) fn holds_are_true(past: &Past, views: &Views) -> Verdict {
    match views.deployments.iter().find(|row| is_true(past, row) == Some(false)) {
        Some(row) => Err(format!("{} in {} has a false hold: {}", row.bundle, row.cluster, row.message)),
        None => Ok(()),
    }
}

pub(super) fn views_agree(_: &Past, views: &Views) -> Verdict {
    if let Some((is_green, wait)) = views.is_commit_green.zip(views.waits.last())
        && is_green != wait.has_succeeded
    {
        return Err(format!("the commit status disagrees with wait: {}", wait.message));
    }
    for listed in &views.listed {
        let shown = views.deployments.iter().find(|row| row.cluster == listed.cluster && row.bundle == listed.bundle);
        let agrees = shown.is_some_and(|shown| {
            // Lists leave out the waits that come and go with each report of another cluster.
            let is_passing = matches!(shown.hold, Some("slot" | "wave")) || listed.hold == Some("slot");
            shown.severity == listed.severity
                && shown.is_up_to_date == listed.is_up_to_date
                && (shown.hold == listed.hold || is_passing)
        });
        if !agrees {
            return Err(format!("the API lists {listed:?}, but the CLI shows {shown:?}"));
        }
    }
    Ok(())
}

pub(super) fn success_means_deployed(past: &Past, views: &Views) -> Verdict {
    for row in views.deployments.iter().filter(|row| row.is_up_to_date && row.hold.is_none()) {
        let bundle = Bundle::named(&row.bundle);
        if bundle.targets(past.labels(row.cluster).env) && !past.runs_head(row.cluster, bundle.app) {
            return Err(format!("{} is up to date in {}, which does not run the head", row.bundle, row.cluster));
        }
    }
    if !views.waits.iter().any(|wait| wait.commit == past.head.number && wait.has_succeeded) {
        return Ok(());
    }
    // What cuts a site off has healthy workloads, and only production has `revertIfCutOff` to notice it.
    let is_unnoticed = |run: &Run| run.revision.cuts_off(run.cluster) && !run.bundle.targets(Env::Prod);
    let works = |run: &Run| (run.is_healthy() || is_unnoticed(run)) && past.tried_from(run) <= past.now;
    for cluster in past.head.tree.clusters.keys().filter(|cluster| !past.is(Condition::Observing(cluster))) {
        for app in past.setup.apps() {
            if !past.runs_head(cluster, *app) || !past.current(cluster, *app).is_some_and(works) {
                return Err(format!("wait succeeds for the head, but {cluster} lacks its {}", app.name()));
            }
        }
    }
    Ok(())
}

pub(super) fn advice_is_accepted(_: &Past, event: &Event) -> Verdict {
    let Event::Answered(exchange) = event else { return Ok(()) };
    match &exchange.answer {
        Err(refusal) if exchange.is_suggested => Err(format!("the suggested `{}` fails: {refusal}", exchange.command)),
        _ => Ok(()),
    }
}

pub(super) fn advice_leads_to_git(past: &Past, event: &Event) -> Verdict {
    for cluster in past.clusters.iter().filter(|_| *event == Event::Ended) {
        if let Some(app) = past.setup.apps().iter().find(|app| !past.runs_head(cluster, **app)) {
            return Err(format!("after all advice was followed, {cluster} does not run the head of {}", app.name()));
        }
    }
    Ok(())
}
