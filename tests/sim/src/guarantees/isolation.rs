//! Guarantee 5: one cluster's problem holds only that cluster.
//!
//! A new cluster gets what its peers run, with its own values. Dependencies and transfers work across stages.

use super::command::Verb;
use super::event::{DeploymentRow, Views};
use super::git::{App, Cluster, Env, Labels};
use super::past::{Condition, Delivery, LATENCY_MILLIS, Past, Push, Run};
use super::setup::{Bundle, DAY_MILLIS, Dependency, SOAK_MILLIS};
use super::{Rule, Verdict, gates};
use crate::exemptions::Exemption;

pub(super) const RULES: &[Rule] = &[
    Rule::Delivery("first-install", first_install_gets_what_passed),
    Rule::Delivery("own-values", has_own_values),
    Rule::Views("left-empty", new_cluster_is_installed),
    Rule::Views("held-by-other", missing_value_holds_one_cluster),
    Rule::Views("false-failure", good_release_does_not_fail),
    Rule::Delivery("dependency", waits_for_dependency),
    Rule::Views("lab-waits", windows_do_not_hold_the_lab),
    Rule::Views("held-by-freeze", freeze_holds_only_its_clusters),
];

/// Enough for a first install, even if it takes its turn behind other new clusters.
const INSTALL_MILLIS: u64 = 3 * SOAK_MILLIS;

fn first_install_gets_what_passed(past: &Past, delivery: &Delivery) -> Verdict {
    if delivery.previous.is_some() || !delivery.is_new || delivery.is_first_observed(past) {
        return Ok(());
    }
    let verdict = gates::approval(past, delivery).and(gates::order(past, delivery));
    verdict.map_err(|reason| format!("as a first install, {reason}"))
}

fn has_own_values(past: &Past, delivery: &Delivery) -> Verdict {
    if delivery.store_id.as_deref() != past.setup.has_store_ids.then_some(delivery.cluster) {
        return Err(format!("{delivery} with the store id {:?}", delivery.store_id));
    }
    Ok(())
}

/// Whether a rollback has withdrawn what a cluster still runs. After a retry, that has to pass its gates again.
fn was_withdrawn(past: &Past, run: &Run) -> bool {
    let is_own = |commit: usize| past.commits_of(run).any(|push| push.number == commit);
    let is_retested =
        |at: u64| past.shown(run.bundle).any(|shown| shown.at > at && shown.rollout.status == "succeeded");
    let undone = past.runs_of(run.bundle).filter(|other| other.undoes.is_some_and(is_own)).map(|other| other.from);
    let named =
        past.shown(run.bundle).filter(|shown| shown.rollout.not_rolled_back.iter().any(|name| name == run.cluster));
    undone.chain(named.map(|shown| shown.at)).any(|at| at > run.from && !is_retested(at))
}

/// Whether a restored hub cannot tell which release a bundle's clusters should run: one has changed since the backup or
/// cannot report, or a rollback may have ended since.
fn may_differ_from_backup(past: &Past, bundle: Bundle) -> bool {
    past.restores.iter().any(|restore| {
        let from = restore.backed_up_at.saturating_sub(SOAK_MILLIS + LATENCY_MILLIS);
        let is_in_gap = |at: u64| (from..restore.at + LATENCY_MILLIS).contains(&at);
        let has_changed = past.runs_of(bundle).any(|run| is_in_gap(run.from) || is_in_gap(run.until));
        let mut peers = past.runs_of(bundle).filter(|run| run.from < from && run.until > from);
        let renames = |push: &Push| push.tree.renames != past.head.tree.renames;
        has_changed
            || peers.any(|run| !past.is_steady(run.cluster, from) || run.undoes.is_some())
            || past.was_pinned(bundle, from)
            || past.pushes.iter().rfind(|push| push.at < from).is_some_and(renames)
    })
}

/// Whether the peers' revision changed only clusters before the approval, so that no two people have approved it. Or a restore
/// has lost the record that they did.
fn lacks_people(past: &Past, bundle: Bundle, since: u64) -> bool {
    let latest = past.runs_of(bundle).filter(|run| past.has_succeeded(run) && run.from < since).last();
    let Some(run) = latest.filter(|_| past.setup.needs_two_people) else { return false };
    let mut approvals = past.orders_for(bundle).filter(|order| matches!(order.verb, Verb::Approve { .. }));
    !past.setup.is_behind_every_approval(past.labels(run.cluster))
        || past.is_forgotten(run.from)
        || approvals.any(|order| order.at > run.from && past.is_forgotten(order.at))
}

fn new_cluster_is_installed(past: &Past, views: &Views) -> Verdict {
    let since = past.now.saturating_sub(INSTALL_MILLIS);
    // A new store waits for its first window, and may have to wait for a slot there.
    let since = if past.setup.has_windows { since.saturating_sub(DAY_MILLIS) } else { since };
    if past.was(Condition::HubPaused, since) {
        return Ok(());
    }
    for cluster in past.clusters.iter().copied().filter(|cluster| past.is_steady(cluster, since)) {
        if past.was_frozen(cluster, since) {
            continue;
        }
        for app in past.setup.apps() {
            let bundle = past.setup.bundle(*app, past.labels(cluster).env);
            let is_ready = |other| {
                past.current(other, App::Db).is_some_and(|run| run.is_healthy() && !run.is_site_revert)
                    && past.is_steady(other, since)
            };
            let is_unknown = |row: &DeploymentRow| {
                row.cluster == cluster
                    && Bundle::named(&row.bundle) == bundle
                    && row.hold == Some("recovery")
                    && may_differ_from_backup(past, bundle)
            };
            if past.current(cluster, *app).is_some_and(|run| run.bundle == bundle)
                || past.exempts(Exemption::EmptyAfterRestore, views.deployments.iter().any(is_unknown))
                || past.exempts(Exemption::EmptyWithoutApprovers, lacks_people(past, bundle, since))
                // The site has undone the installation itself.
                || past.runs_in(cluster, *app).next_back().is_some_and(|run| past.was_cut_off(cluster, run.until))
                || past.exempts(Exemption::EmptyAfterSkip, past.was_ordered(bundle, 0, |verb| verb == Verb::Skip(cluster)))
                || !dependencies(past, cluster, *app).into_iter().all(is_ready)
            {
                continue;
            }
            // A peer that a rollback could not restore runs a withdrawn release.
            let is_stranded = |peer: &str| {
                let own = views.rollouts.iter().filter(|row| Bundle::named(&row.bundle) == bundle);
                own.flat_map(|row| &row.not_rolled_back).any(|name| name == peer)
            };
            let mut peers =
                past.members(bundle).filter(|peer| !is_stranded(peer)).filter_map(|peer| past.current(peer, *app));
            if let Some(peer) = peers.find(|run| {
                run.bundle == bundle && run.from < since && past.has_succeeded(run) && !was_withdrawn(past, run)
            }) {
                return Err(format!(
                    "{cluster} does not get {}, which {} runs",
                    past.head.tree.name(bundle),
                    peer.cluster
                ));
            }
        }
    }
    Ok(())
}

/// A rollout in which only stores are left, all outside their windows, does not keep the next commit from the lab.
fn windows_do_not_hold_the_lab(past: &Past, views: &Views) -> Verdict {
    let since = past.now.saturating_sub(INSTALL_MILLIS);
    let is_calm = past.clusters.iter().all(|cluster| past.is_steady(cluster, since)) && !past.had_freeze(since);
    if !is_calm || past.setup.db.is_some() || past.pushes.iter().any(|push| push.at > since) {
        return Ok(());
    }
    for row in views.rollouts.iter().filter(|row| row.status == "running" && !row.is_rollback) {
        let bundle = Bundle::named(&row.bundle);
        // A head start transfers no objects, so there is none across a rename.
        if row.bundle != past.head.tree.name(bundle) {
            continue;
        }
        let is_idle = past.runs_of(bundle).all(|run| run.from < since && (run.is_healthy() || run.until < since));
        let holds = || views.deployments.iter().filter(|held| held.bundle == row.bundle);
        let is_left_waiting = |cluster: &Cluster| {
            past.labels(cluster).env != Env::Prod
                && past.current(cluster, App::Web).is_some()
                && !past.runs_head(cluster, App::Web)
                && !past.head.tree.revision(App::Web, cluster).cuts_off(cluster)
        };
        let waits_for_windows = holds().any(|held| held.hold == Some("window"))
            && holds().all(|held| matches!(held.hold, None | Some("window" | "wave")));
        if let Some(lab) = past.members(bundle).find(is_left_waiting).filter(|_| is_idle && waits_for_windows) {
            return Err(format!("{lab} lacks the head of {}, whose rollout only waits for windows", row.bundle));
        }
    }
    Ok(())
}

/// A wave that waits only for frozen clusters keeps no other cluster from its turn, unless it lacks a witness and says so.
fn freeze_holds_only_its_clusters(past: &Past, views: &Views) -> Verdict {
    let since = past.now.saturating_sub(INSTALL_MILLIS);
    let is_calm = past.clusters.iter().all(|cluster| past.is_steady(cluster, since))
        && past.pushes.iter().all(|push| push.at < since)
        && past.orders.iter().all(|order| order.at < since)
        && past.periods.iter().all(|period| period.from < since)
        && !past.was(Condition::MetricsDown, since)
        && past.runs.iter().all(|run| run.from < since && (run.is_healthy() || run.until < since));
    for row in views.rollouts.iter().filter(|row| is_calm && row.status == "running" && !row.is_rollback) {
        let rows = || views.deployments.iter().filter(|held| held.bundle == row.bundle);
        let waits_for_freeze = rows().any(|held| held.hold == Some("frozen"))
            && rows().all(|held| matches!(held.hold, None | Some("frozen" | "wave")))
            && !row.message.contains("drover rollout skip");
        let other = rows().find(|held| held.hold == Some("wave") && !past.was_frozen(held.cluster, since));
        if let Some(other) = other.filter(|_| waits_for_freeze) {
            return Err(format!(
                "a freeze of other clusters holds {} in {}: {}",
                row.bundle, other.cluster, row.message
            ));
        }
    }
    Ok(())
}

/// The team's commits have no defects.
fn missing_value_holds_one_cluster(past: &Past, views: &Views) -> Verdict {
    let mut declared = views.deployments.iter().filter(|row| !past.is(Condition::Undeclared(row.cluster)));
    match declared.find(|row| row.hold == Some("defect")) {
        Some(row) => Err(format!("{} is held in {}: {}", row.bundle, row.cluster, row.message)),
        None => Ok(()),
    }
}

fn good_release_does_not_fail(past: &Past, views: &Views) -> Verdict {
    for row in &views.rollouts {
        let bundle = Bundle::named(&row.bundle);
        // Both sides of a transfer go back together.
        let owner = |push: &Push| push.tree.content(App::Web).has_config_map;
        let transfer = past.pushes.iter().find(|push| owner(push) != owner(&past.pushes[0]));
        let follows = transfer.is_some_and(|transfer| {
            past.clusters.iter().any(|cluster| past.may_have_gone_back(past.partner(bundle.app, cluster), transfer.at))
        });
        let follows = follows || past.may_share_fate(bundle, 0) || past.may_have_lost_waiting_part(bundle);
        let has_failed = row.state == "failed" || row.is_rollback && !past.was_pinned(bundle, 0) && !follows;
        if has_failed && !past.had_failure(bundle, 0) {
            return Err(format!("{} failed, although all its workloads were healthy: {}", row.bundle, row.message));
        }
    }
    Ok(())
}

/// The clusters whose `db` an application in this cluster waits for.
pub(super) fn dependencies(past: &Past, cluster: Cluster, app: App) -> Vec<Cluster> {
    let labels = past.labels(cluster);
    match past.setup.dependency.filter(|_| app == App::Web && past.setup.selects_dependency(labels)) {
        None => Vec::new(),
        Some(Dependency::UntilCurrent | Dependency::UntilInstalled) => vec![cluster],
        Some(Dependency::SameSite) => {
            let is_at_site = |other: Labels| other.env == labels.env && other.region == labels.region;
            past.clusters.iter().copied().filter(|other| is_at_site(past.labels(other))).collect()
        }
    }
}

fn waits_for_dependency(past: &Past, delivery: &Delivery) -> Verdict {
    let is_rollback = delivery.undoes.is_some() || past.was_pinned(delivery.bundle, past.now);
    let Some(previous) = delivery.previous.filter(|_| delivery.is_new && !is_rollback) else { return Ok(()) };
    let Some(push) = past.commits_of(delivery).next() else { return Ok(()) };
    // Both sides of a transfer change together.
    if previous.revision.has_config_map != delivery.revision.has_config_map
        || past.setup.dependency == Some(Dependency::UntilInstalled)
    {
        return Ok(());
    }
    for cluster in dependencies(past, delivery.cluster, delivery.bundle.app) {
        let has_change = |run: &Run| past.commits_of(run).any(|other| other.number >= push.number);
        let is_settled = |cluster| {
            !past.was_absent(Exemption::DependencyAfterAbsence, cluster, push.at.saturating_sub(LATENCY_MILLIS))
        };
        // Nor can db go first in a cluster of the site that has the transfer still ahead.
        let is_joint = past
            .current(cluster, App::Web)
            .is_some_and(|run| run.revision.has_config_map != delivery.revision.has_config_map);
        if is_settled(cluster)
            && is_settled(delivery.cluster)
            && !is_joint
            && !past.runs_in(cluster, App::Db).any(has_change)
        {
            return Err(format!("{delivery} before db in {cluster} had c{:03}", push.number));
        }
    }
    Ok(())
}
