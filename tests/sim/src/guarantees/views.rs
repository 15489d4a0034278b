//! Guarantee 6: every view gives the same cause, and the command that it suggests works.

use super::event::{DeploymentRow, Exchange, RolloutRow, Views};
use super::git::{App, Cluster, Env};
use super::past::{Condition, Past, Run};
use super::setup::Bundle;
use super::{Rule, Verdict};
use crate::exemptions::Exemption;

pub(super) const RULES: &[Rule] = &[
    Rule::Views("true-cause", causes_are_true),
    Rule::Views("same-cause", list_and_explain_agree),
    Rule::Views("same-row", cli_and_api_agree),
    Rule::Views("same-count", list_and_waves_agree),
    Rule::Views("same-notification", notifications_agree),
    Rule::Views("up-to-date", status_matches_the_cluster),
    Rule::Views("wait", wait_succeeds_only_when_deployed),
    Rule::Answer("advice-refused", advice_is_accepted),
    Rule::End("convergence", advice_leads_to_git),
    Rule::End("git-is-enough", super::attention::git_is_enough),
];

/// `None` for a cause that cannot be judged from outside.
pub(super) fn is_true(past: &Past, cluster: Cluster, cause: &str) -> Option<bool> {
    // The hub cannot hear of a change at a site that is offline.
    let is_offline = past.is(Condition::Offline(cluster)) || past.was_cut_off(cluster, past.now);
    let since = if is_offline { 0 } else { past.now };
    Some(match cause {
        "offline" => is_offline,
        "suspended" => {
            past.was(Condition::Suspended(cluster), since) || past.was(Condition::SuspendedOnSite(cluster), since)
        }
        "frozen" => past.had_freeze(past.now.saturating_sub(super::past::LATENCY_MILLIS)),
        _ => return None,
    })
}

fn causes_are_true(past: &Past, views: &Views) -> Verdict {
    for row in &views.deployments {
        if row.hold.is_some_and(|kind| !super::holds::is_true(past, views, row, kind)) {
            return Err(format!("{} in {} has a false hold: {}", row.bundle, row.cluster, row.message));
        }
    }
    for message in views.messages() {
        let Some((subject, claim)) = message.split_once(", which is ") else { continue };
        let Some(cluster) = past.clusters.iter().find(|cluster| subject.ends_with(**cluster)) else { continue };
        let cause = claim.split(|letter: char| !letter.is_alphabetic()).next().unwrap_or_default();
        if is_true(past, cluster, cause) == Some(false) {
            return Err(format!("{cluster} is not {cause}: {message}"));
        }
    }
    Ok(())
}

/// If a rollout waits for an operator, `explain` says so for some cluster that the rollout would change.
fn list_and_explain_agree(past: &Past, views: &Views) -> Verdict {
    if past.is(Condition::HubPaused) || past.had_freeze(past.now) {
        return Ok(());
    }
    for rollout in &views.rollouts {
        let cause = match rollout.status {
            "awaiting_approval" => "approv",
            "paused" => "paused",
            _ => continue,
        };
        let Some(commit) = rollout.commit else { continue };
        let app = Bundle::named(&rollout.bundle).app;
        let rows = || views.deployments.iter().filter(|row| row.bundle == rollout.bundle);
        let is_waiting = |row: &&DeploymentRow| {
            past.is_steady(row.cluster, past.pushes[commit].at)
                && matches!(row.hold, None | Some("promotion" | "wave" | "slot"))
                && past.current(row.cluster, app).is_some_and(|run| !includes(past, run, commit) && !run.is_site_revert)
        };
        if let Some(row) = rows().find(is_waiting).filter(|_| rows().all(|row| !row.message.contains(cause))) {
            return Err(format!("{} is {}, but {} is told: {}", row.bundle, rollout.status, row.cluster, row.message));
        }
    }
    Ok(())
}

fn cli_and_api_agree(_: &Past, views: &Views) -> Verdict {
    for listed in &views.listed {
        let shown = views.deployments.iter().find(|row| row.cluster == listed.cluster && row.bundle == listed.bundle);
        let agrees = shown.is_some_and(|shown| {
            // Lists leave out countdowns, and the waits that come and go with each report of another cluster.
            let is_passing = shown.hold != listed.hold
                && (matches!(shown.hold, Some("slot" | "wave")) || listed.hold == Some("slot"));
            let has_same_cause = shown.hold == listed.hold
                && shown.cause.starts_with(&listed.cause)
                && shown.cause.is_empty() == listed.cause.is_empty();
            shown.severity == listed.severity
                && shown.is_up_to_date == listed.is_up_to_date
                && (has_same_cause || is_passing)
        });
        if !agrees {
            return Err(format!("the API lists {listed:?}, but the CLI shows {shown:?}"));
        }
    }
    Ok(())
}

fn list_and_waves_agree(past: &Past, views: &Views) -> Verdict {
    // The waves count a cluster that Git has dropped or moved, and the list one that has only just reconnected.
    let is_steady = past
        .clusters
        .iter()
        .all(|cluster| past.is_steady(cluster, past.now.saturating_sub(super::past::LATENCY_MILLIS)));
    let has_removals = |row: &RolloutRow| {
        let bundle = Bundle::named(&row.bundle);
        past.exempts(Exemption::WaveCountAfterRename, row.bundle != past.head.tree.name(bundle))
            || past.exempts(Exemption::WaveCountAfterRelabel, bundle.stage.is_some() && past.has_relabelled_any())
    };
    match views
        .rollouts
        .iter()
        .find(|row| is_steady && !has_removals(row) && row.healthy_in_waves.is_some_and(|sum| sum != row.healthy))
    {
        Some(row) => Err(format!(
            "{} lists {} healthy clusters, but its waves {:?}",
            row.bundle, row.healthy, row.healthy_in_waves
        )),
        None => Ok(()),
    }
}

fn notifications_agree(_: &Past, views: &Views) -> Verdict {
    if let Some((is_green, wait)) = views.is_commit_green.zip(views.waits.last())
        && is_green != wait.has_succeeded
    {
        return Err(format!("the commit status disagrees with wait: {}", wait.message));
    }
    for sent in &views.notifications {
        let Some(row) = views.rollouts.iter().find(|row| row.bundle == sent.bundle && !row.is_rollback) else {
            continue;
        };
        let expected = match (row.status, row.state) {
            ("awaiting_approval", _) => "AwaitingApproval",
            ("paused", _) => "Paused",
            ("failed", "failed") => "Failed",
            _ => continue,
        };
        if sent.event != expected || !sent.text.contains(&row.cause) {
            return Err(format!("{} is {}: {}; but the notification is {sent:?}", row.bundle, row.status, row.message));
        }
    }
    Ok(())
}

/// Whether a run is of this commit or a later one.
fn includes(past: &Past, run: &Run, commit: usize) -> bool {
    past.commits_of(run).any(|push| push.number >= commit)
}

fn status_matches_the_cluster(past: &Past, views: &Views) -> Verdict {
    for row in &views.deployments {
        let bundle = Bundle::named(&row.bundle);
        if !bundle.targets(past.labels(row.cluster).env)
            || row.hold.is_some()
            || past.runs_head(row.cluster, bundle.app)
        {
            continue;
        }
        if row.is_up_to_date {
            return Err(format!("{} is up to date in {}, which does not run the head", row.bundle, row.cluster));
        }
    }
    Ok(())
}

fn wait_succeeds_only_when_deployed(past: &Past, views: &Views) -> Verdict {
    for wait in views.waits.iter().filter(|wait| wait.has_succeeded) {
        let push = &past.pushes[wait.commit];
        for cluster in push.tree.clusters.keys() {
            for app in past.setup.apps() {
                let asked = push.tree.revision(*app, cluster);
                let is_change = push
                    .ancestors
                    .last()
                    .is_none_or(|parent| past.pushes[*parent].tree.revision(*app, cluster) != asked);
                // A later commit stands in for a change only if it deployed something. A revert may not have.
                // A rename deploys without changing the revision, and a restore forgets the commits in between.
                let is_renamed = *app == App::Web && past.head.tree.renames != push.tree.renames;
                let needs_write = is_change
                    && !past.exempts(Exemption::WaitAfterRename, is_renamed)
                    && !past.exempts(Exemption::WaitAfterRestore, past.was(Condition::HubPaused, push.at));
                let has_commit = |run: &Run| {
                    run.revision == asked || (!needs_write || run.from >= push.at) && includes(past, run, wait.commit)
                };
                // What cuts a site off has healthy workloads, and only production has `revertIfCutOff` to notice it.
                let is_unnoticed = |run: &Run| run.revision != asked || !run.bundle.targets(Env::Prod);
                let works = |run: &Run| run.is_healthy() || run.revision.cuts_off(cluster) && is_unnoticed(run);
                // Once Git has moved on, neither a later commit's failure nor new hardware takes a success back.
                let now = past.current(cluster, *app);
                let has_moved_on = wait.commit < past.head.number
                    && now.is_none_or(|now| includes(past, now, wait.commit + 1) && !works(now));
                let had_it =
                    || past.runs_in(cluster, *app).any(|run| run.until >= push.at && works(run) && has_commit(run));
                if !(now.is_some_and(|run| works(run) && has_commit(run)) || has_moved_on && had_it()) {
                    return Err(format!(
                        "wait succeeds for c{:03}, but {cluster} lacks its {}",
                        wait.commit,
                        app.name()
                    ));
                }
            }
        }
    }
    Ok(())
}

fn advice_is_accepted(_: &Past, exchange: &Exchange) -> Verdict {
    match &exchange.answer {
        Err(refusal) if exchange.is_suggested => Err(format!("the suggested `{}` fails: {refusal}", exchange.command)),
        _ => Ok(()),
    }
}

fn advice_leads_to_git(past: &Past) -> Verdict {
    for cluster in &past.clusters {
        if let Some(app) = past.setup.apps().iter().find(|app| !past.runs_head(cluster, **app)) {
            return Err(format!("after all advice was followed, {cluster} does not run the head of {}", app.name()));
        }
    }
    Ok(())
}
