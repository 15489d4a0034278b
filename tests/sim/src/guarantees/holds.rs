//! Judges each kind of hold by what the team has done. A kind that no history can cause is always false.

use super::command::Verb;
use super::event::{DeploymentRow, Views};
use super::git::{App, Cluster, Env, Quality};
use super::past::{Condition, LATENCY_MILLIS, Past};
use super::setup::{Bundle, Dependency};
use crate::exemptions::Exemption;

pub(super) fn is_true(past: &Past, views: &Views, row: &DeploymentRow, kind: &str) -> bool {
    let bundle = Bundle::named(&row.bundle);
    let cluster = row.cluster;
    let setup = &past.setup;
    let rollout = views.rollouts.iter().find(|rollout| rollout.bundle == row.bundle).cloned().unwrap_or_default();
    let is_offline = past.is(Condition::Offline(cluster));
    let ever = |condition| past.was(condition, 0);
    let by_feature = |has_feature| past.exempts(Exemption::HoldOfPresentFeature, has_feature);
    let is_behind = !row.is_up_to_date || rollout.state != "done";
    match kind {
        "offline" | "suspended" | "frozen" => super::views::is_true(past, cluster, kind) == Some(true),
        "pinned" => past.was_pinned(bundle, past.now),
        "paused" => rollout.state == "paused" && may_be_paused(past, bundle, rollout.commit),
        "skipped" => past.was_ordered(bundle, 0, |verb| verb == Verb::Skip(cluster)),
        "failed" if row.message.contains("before it was replaced") => {
            past.runs_in(cluster, bundle.app).any(|run| run.revision.cuts_off(cluster))
        }
        "failed" if row.message.contains("caught up") => is_behind && has_failing_peer(past, row),
        "failed" => (rollout.state == "failed" || rollout.is_rollback) && may_have_stopped(past, bundle),
        "aborted" => rollout.state == "aborted" && may_have_stopped(past, bundle),
        "approval" => {
            let has_gate = setup.approves_canary
                || setup.approves_rest
                || past.pushes.iter().any(|push| push.tree.has_added_approval);
            // A change that the head has reverted needs one too.
            is_behind && (has_gate && bundle.targets(Env::Prod) || rollout.commit != Some(past.head.number))
        }
        "wave" => {
            // Other clusters go first, or the rollout of another commit does.
            let has_peers = bundle.waves().len() > 1 || past.members(bundle).count() > 1;
            let has_others = has_peers || rollout.commit != Some(past.head.number) || ever(Condition::RenderingChanged);
            is_behind && !rollout.state.is_empty() && (has_others || rollout.is_rollback)
        }
        "slot" => is_behind && has_other_update(past, views, row),
        "window" => has_closed_window(past, row),
        "promotion" => bundle.previous_stage().is_some() && !row.is_up_to_date,
        "dependency" => setup.dependency.is_some() && (rollout.is_rollback || waits_for_db(past, views, row)),
        "neighbour" => by_feature(setup.is_linked() || setup.watches_all),
        "images" => setup.prepulls && is_behind && bundle.targets(Env::Prod),
        "proofLapsed" => is_behind && super::lapse::may_have_lapsed(past, bundle),
        "owner" | "guard" => {
            has_moved_objects(past) || ever(Condition::Relabelled(cluster)) || !past.restores.is_empty()
        }
        "recovery" => {
            // A later stage has no goal until its first promotion since the restore.
            let may_lack_goal = bundle.previous_stage().is_some();
            past.is(Condition::HubPaused) || !past.restores.is_empty() && (is_behind || is_offline || may_lack_goal)
        }
        "duplicateIdentity" => !past.restores.is_empty() && ever(Condition::Joined(cluster)),
        "declarationRemoved" => {
            past.is(Condition::Undeclared(cluster)) || !past.restores.is_empty() && ever(Condition::Undeclared(cluster))
        }
        "observing" => past.is(Condition::Observing(cluster)) || is_offline && ever(Condition::Observing(cluster)),
        "noEvidence" => may_lack_evidence(past, bundle, cluster),
        "clusterValue" => by_feature(setup.has_store_ids),
        "rendering" => by_feature(setup.has_generated_values || setup.has_late_values),
        "forbiddenPolicy" => ever(Condition::PoliciesForbidden),
        "defect" => {
            ever(Condition::PoliciesForbidden) || by_feature(setup.has_generated_values || setup.has_late_values)
        }
        "impaired" => {
            let had_outage =
                !past.restores.is_empty() || past.clusters.iter().any(|other| ever(Condition::Offline(other)));
            past.exempts(Exemption::ImpairedAfterOutage, had_outage || setup.runs_in_real_time)
        }
        _ => false,
    }
}

/// By an operator, or because a cluster had its content of the commit when the hub was lost.
fn may_be_paused(past: &Past, bundle: Bundle, commit: Option<usize>) -> bool {
    if past.was_ordered(bundle, 0, |verb| verb == Verb::Pause) {
        return true;
    }
    let (Some(restore), Some(commit)) = (past.restores.last(), commit) else { return false };
    past.runs.iter().any(|run| {
        run.bundle.app == bundle.app && run.from <= restore.at && past.commits_of(run).any(|push| push.number == commit)
    })
}

fn may_lack_evidence(past: &Past, bundle: Bundle, cluster: Cluster) -> bool {
    let mut own = past.runs.iter().filter(|run| run.cluster == cluster);
    let was_broken =
        past.was(Condition::Crashed(cluster), 0) || own.any(|run| run.fails() || run.revision.has(Quality::BreaksWeb));
    was_broken || bundle.app == App::Web && past.was(Condition::WorkloadPaused(cluster), 0)
}

fn has_failing_peer(past: &Past, row: &DeploymentRow) -> bool {
    let bundle = Bundle::named(&row.bundle);
    let mut peers = past.members(bundle).filter(|other| *other != row.cluster);
    peers.any(|other| past.current(other, bundle.app).is_some_and(|run| !run.is_healthy()))
}

fn has_other_update(past: &Past, views: &Views, row: &DeploymentRow) -> bool {
    let mut others =
        views.deployments.iter().filter(|other| other.bundle == row.bundle && other.cluster != row.cluster);
    others.any(|other| !matches!(other.hold, Some("slot" | "wave"))) || has_failing_peer(past, row)
}

/// The hub may still go by earlier labels.
fn has_closed_window(past: &Past, row: &DeploymentRow) -> bool {
    let times = [past.now.saturating_sub(LATENCY_MILLIS), past.now];
    let mut labels = past.pushes.iter().map(|push| push.tree.labels(row.cluster));
    labels.any(|labels| times.iter().any(|at| past.setup.is_window_closed(labels, *at)))
}

fn waits_for_db(past: &Past, views: &Views, row: &DeploymentRow) -> bool {
    let is_db = |bundle: &str| Bundle::named(bundle).app == App::Db;
    let is_near =
        |other: &DeploymentRow| other.cluster == row.cluster || past.setup.dependency == Some(Dependency::SameSite);
    let is_unfinished =
        views.deployments.iter().any(|other| is_db(&other.bundle) && is_near(other) && !other.is_up_to_date);
    let is_rolling_out = views.rollouts.iter().any(|other| is_db(&other.bundle) && other.status != "succeeded");
    // The parts of one commit stay together in all clusters, whichever of them a dependency selects.
    let is_selected = row.message.contains("also changed")
        || past.pushes.iter().any(|push| past.setup.selects_dependency(push.tree.labels(row.cluster)));
    is_selected && !is_db(&row.bundle) && (is_unfinished || is_rolling_out)
}

/// Whether a release of the bundle, or of one that it follows, has failed or was taken back.
fn may_have_stopped(past: &Past, bundle: Bundle) -> bool {
    let has_order =
        past.orders.iter().any(|order| matches!(order.verb, Verb::Abort | Verb::RollBack(_) | Verb::Supersede));
    let has_force_push = past.pushes.iter().any(|push| !past.head.includes(push.number));
    has_order
        || has_force_push
        || past.had_failure(bundle, 0)
        || past.runs.iter().any(|run| past.had_own_failure(run.bundle, 0))
}

fn has_moved_objects(past: &Past) -> bool {
    let owner = |app| past.head.tree.content(app).has_config_map;
    past.pushes.iter().any(|push| {
        push.tree.renames > 0 || push.tree.is_split || push.tree.content(App::Web).has_config_map != owner(App::Web)
    })
}
