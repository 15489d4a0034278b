//! Ranks bundles and clusters by how urgently they need attention, and picks the main reason to show.

use proto_wire::status::{ClusterDetails, DeploymentDetails, Health, HoldKind, SyncState};

/// Ordered from most to least urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Failed to apply, Degraded, or failing on a new release.
    Failing,
    /// Blocked by a hold other than `offline` or `dependency`.
    Held,
    Offline,
    /// Waiting for a dependency, drifted or suspended.
    Waiting,
    Progressing,
    /// Applied and Healthy on the desired variant.
    Healthy,
}

#[must_use]
pub fn bundle_rank(bundle: &DeploymentDetails, is_connected: bool) -> Rank {
    let hold = bundle.hold.as_ref().map(|hold| hold.kind());
    if bundle.sync() == SyncState::Failed || bundle.health() == Health::Degraded || bundle.failing.is_some() {
        Rank::Failing
    } else if hold.is_some_and(|kind| kind != HoldKind::Offline && kind != HoldKind::Dependency) {
        Rank::Held
    } else if !is_connected {
        Rank::Offline
    } else if bundle.sync() == SyncState::Waiting || hold.is_some() || bundle.drifted || bundle.suspended {
        Rank::Waiting
    } else if bundle.sync() == SyncState::Applied
        && bundle.health() == Health::Healthy
        && bundle.variant == bundle.goal_variant
    {
        Rank::Healthy
    } else {
        Rank::Progressing
    }
}

/// The most urgent rank among the cluster itself and its bundles.
#[must_use]
pub fn cluster_rank(cluster: &ClusterDetails) -> Rank {
    let worst = cluster.deployments.iter().map(|bundle| bundle_rank(bundle, cluster.connected)).min();
    let own = if cluster.revoked || (cluster.hold.is_some() && cluster.connected) {
        Rank::Held
    } else if cluster.connected {
        Rank::Healthy
    } else {
        Rank::Offline
    };
    worst.map_or(own, |worst| worst.min(own))
}

/// Whether a bundle is Applied and Healthy. `--unhealthy` selects the others.
#[must_use]
pub fn is_healthy(bundle: &DeploymentDetails) -> bool {
    bundle.sync() == SyncState::Applied && bundle.health() == Health::Healthy
}

/// The worst health of a cluster's bundles, as in `ListClusters`. A Failed bundle counts as Degraded.
#[must_use]
pub fn cluster_health(cluster: &ClusterDetails) -> &'static str {
    let has = |health: Health| cluster.deployments.iter().any(|bundle| bundle.health() == health);
    if has(Health::Degraded) || cluster.deployments.iter().any(|bundle| bundle.sync() == SyncState::Failed) {
        "Degraded"
    } else if has(Health::Unknown) || !cluster.connected {
        "Unknown"
    } else if !cluster.deployments.iter().all(is_healthy) {
        "Progressing"
    } else {
        "Healthy"
    }
}

/// The message of the hold on the whole cluster; empty if there is none.
#[must_use]
pub fn cluster_hold(cluster: &ClusterDetails) -> &str {
    cluster.hold.as_ref().map_or("", |hold| &hold.message)
}

/// Whether the spoke has stored its latest assignments; `None` if it has not connected since the hub started.
#[must_use]
pub fn is_delivered(cluster: &ClusterDetails) -> Option<bool> {
    (cluster.connected || cluster.acked_generation > 0).then_some(cluster.acked_generation >= cluster.generation)
}

/// The hold on the whole cluster, or else its worst bundle and what is wrong with it; empty if nothing is.
#[must_use]
pub fn cluster_reason(cluster: &ClusterDetails) -> String {
    let ranked = cluster.deployments.iter().map(|bundle| (bundle_rank(bundle, cluster.connected), bundle));
    let worst = ranked.filter(|(rank, _)| *rank != Rank::Healthy).min_by_key(|(rank, _)| *rank);
    let Some((rank, bundle)) = worst.filter(|_| cluster.hold.is_none()) else {
        return cluster_hold(cluster).to_owned();
    };
    let reason = match bundle.problems.first() {
        Some(problem) if rank == Rank::Failing && bundle.failing.is_none() => super::problem_line(problem),
        _ => main_reason(bundle),
    };
    let reason =
        if reason.is_empty() { format!("{}, {}", bundle.sync().name(), bundle.health().name()) } else { reason };
    format!("{}: {reason}", bundle.bundle)
}

/// The main reason why a bundle needs attention, in one line; empty if there is none.
#[must_use]
pub fn main_reason(bundle: &DeploymentDetails) -> String {
    // A hold that has stopped the deadline says more.
    if let Some(failing) = &bundle.failing
        && (failing.remaining_millis.is_some() || bundle.hold.is_none())
    {
        return failing.message.clone();
    }
    if let Some(hold) = &bundle.hold {
        return hold.message.clone();
    }
    if let Some(suspension) = bundle.suspensions.first() {
        return suspension.message.clone();
    }
    if let Some(problem) = bundle.problems.first() {
        let more = (bundle.problems.len() as u64).saturating_sub(1) + u64::from(bundle.problems_omitted);
        let message = super::problem_line(problem);
        return if more == 0 { message } else { format!("{message} (and {more} more)") };
    }
    match (bundle.suspended, bundle.drifted) {
        (true, _) => "suspended".to_owned(),
        (false, true) => "drifted: an object was changed outside Drover".to_owned(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use proto_wire::status::Hold;

    use super::*;

    fn bundle(sync: SyncState, health: Health) -> DeploymentDetails {
        DeploymentDetails { sync: sync.into(), health: health.into(), ..DeploymentDetails::default() }
    }

    #[test]
    fn ranks_failures_before_offline_before_progress() {
        let hold = |kind: HoldKind| Some(Hold { kind: kind.into(), ..Hold::default() });
        let ranks = [
            bundle_rank(&bundle(SyncState::Applied, Health::Degraded), false),
            bundle_rank(
                &DeploymentDetails { hold: hold(HoldKind::Guard), ..bundle(SyncState::Applied, Health::Healthy) },
                true,
            ),
            bundle_rank(
                &DeploymentDetails { hold: hold(HoldKind::Offline), ..bundle(SyncState::Applied, Health::Healthy) },
                false,
            ),
            bundle_rank(
                &DeploymentDetails { hold: hold(HoldKind::Dependency), ..bundle(SyncState::Waiting, Health::Unknown) },
                true,
            ),
            bundle_rank(&bundle(SyncState::Applying, Health::Progressing), true),
            bundle_rank(&bundle(SyncState::Applied, Health::Healthy), true),
        ];
        assert!(ranks.is_sorted_by(|a, b| a < b), "{ranks:?}");
    }

    #[test]
    fn healthy_bundle_on_old_variant_is_progressing() {
        let outdated = DeploymentDetails {
            variant: "a".into(),
            goal_variant: "b".into(),
            ..bundle(SyncState::Applied, Health::Healthy)
        };
        assert_eq!(bundle_rank(&outdated, true), Rank::Progressing);
    }
}
