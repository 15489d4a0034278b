//! Ranks bundles and clusters by how urgently they need attention, and picks the main reason to show.

use proto_wire::control::{Bundle, Cluster};

/// Ordered from most to least urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Failed to apply, or Degraded.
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
pub fn bundle_rank(bundle: &Bundle, is_connected: bool) -> Rank {
    let hold = bundle.hold.as_ref().map(|hold| hold.kind.as_str());
    if bundle.sync == "Failed" || bundle.health == "Degraded" {
        Rank::Failing
    } else if hold.is_some_and(|kind| kind != "offline" && kind != "dependency") {
        Rank::Held
    } else if !is_connected {
        Rank::Offline
    } else if bundle.sync == "Waiting" || hold.is_some() || bundle.drifted || bundle.suspended {
        Rank::Waiting
    } else if bundle.sync == "Applied" && bundle.health == "Healthy" && bundle.variant == bundle.goal_variant {
        Rank::Healthy
    } else {
        Rank::Progressing
    }
}

/// The most urgent rank among the cluster itself and its bundles.
#[must_use]
pub fn cluster_rank(cluster: &Cluster) -> Rank {
    let worst = cluster.bundles.iter().map(|bundle| bundle_rank(bundle, cluster.connected)).min();
    let own = if cluster.revoked || (!cluster.hold.is_empty() && cluster.connected) {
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
pub fn is_healthy(bundle: &Bundle) -> bool {
    bundle.sync == "Applied" && bundle.health == "Healthy"
}

/// The worst health of a cluster's bundles, as in `ListClusters`. A Failed bundle counts as Degraded.
#[must_use]
pub fn cluster_health(cluster: &Cluster) -> &'static str {
    let has = |health: &str| cluster.bundles.iter().any(|bundle| bundle.health == health);
    if has("Degraded") || cluster.bundles.iter().any(|bundle| bundle.sync == "Failed") {
        "Degraded"
    } else if has("Unknown") || !cluster.connected {
        "Unknown"
    } else if !cluster.bundles.iter().all(is_healthy) {
        "Progressing"
    } else {
        "Healthy"
    }
}

/// The hold on the whole cluster, or else its worst bundle and what is wrong with it; empty if nothing is.
#[must_use]
pub fn cluster_reason(cluster: &Cluster) -> String {
    let ranked = cluster.bundles.iter().map(|bundle| (bundle_rank(bundle, cluster.connected), bundle));
    let worst = ranked.filter(|(rank, _)| *rank != Rank::Healthy).min_by_key(|(rank, _)| *rank);
    let Some((rank, bundle)) = worst.filter(|_| cluster.hold.is_empty()) else { return cluster.hold.clone() };
    let reason = match bundle.problems.first() {
        Some(problem) if rank == Rank::Failing => super::problem_line(problem),
        _ => main_reason(bundle),
    };
    let reason = if reason.is_empty() { format!("{}, {}", bundle.sync, bundle.health) } else { reason };
    format!("{}: {reason}", bundle.bundle)
}

/// The main reason why a bundle needs attention, in one line; empty if there is none.
#[must_use]
pub fn main_reason(bundle: &Bundle) -> String {
    if let Some(hold) = &bundle.hold {
        return hold.message.clone();
    }
    if let Some(suspension) = bundle.suspensions.first() {
        return suspension.message.clone();
    }
    if let Some(problem) = bundle.problems.first() {
        let more = (bundle.problems.len() as u64).saturating_sub(1) + bundle.problems_more;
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
    use proto_wire::control::Hold;

    use super::*;

    fn bundle(sync: &str, health: &str) -> Bundle {
        Bundle { sync: sync.into(), health: health.into(), ..Bundle::default() }
    }

    #[test]
    fn ranks_failures_before_offline_before_progress() {
        let hold = |kind: &str| Some(Hold { kind: kind.into(), ..Hold::default() });
        let ranks = [
            bundle_rank(&bundle("Applied", "Degraded"), false),
            bundle_rank(&Bundle { hold: hold("guard"), ..bundle("Applied", "Healthy") }, true),
            bundle_rank(&Bundle { hold: hold("offline"), ..bundle("Applied", "Healthy") }, false),
            bundle_rank(&Bundle { hold: hold("dependency"), ..bundle("Waiting", "Unknown") }, true),
            bundle_rank(&bundle("Applying", "Progressing"), true),
            bundle_rank(&bundle("Applied", "Healthy"), true),
        ];
        assert!(ranks.is_sorted_by(|a, b| a < b), "{ranks:?}");
    }

    #[test]
    fn healthy_bundle_on_old_variant_is_progressing() {
        let outdated = Bundle { variant: "a".into(), goal_variant: "b".into(), ..bundle("Applied", "Healthy") };
        assert_eq!(bundle_rank(&outdated, true), Rank::Progressing);
    }
}
