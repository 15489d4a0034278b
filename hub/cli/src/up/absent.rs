//! Keeps rollouts from waiting for declared clusters that `drover up --kubeconfig` has no kubeconfig for.

use std::collections::BTreeSet;

use proto_wire::control::SteerRollout;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::status::FleetStatus;

use super::clusters;
use crate::client::Client;

const REASON: &str = "`drover up` runs no spoke for this cluster";

/// Skips the absent clusters that a wave waits for, and returns a message for each. Call it only after starting the
/// spokes for this `status`. After an error the wave still waits, so the next call tries again.
pub async fn skip(client: &mut Client, status: &FleetStatus, started: &BTreeSet<String>) -> Vec<String> {
    let absent = absent_clusters(status, started);
    let mut messages = Vec::new();
    if absent.is_empty() {
        return messages;
    }
    for rollout in client.rollouts().await.unwrap_or_default().rollouts {
        for cluster in rollout.awaited_clusters.iter().filter(|cluster| absent.contains(cluster)) {
            let request = SteerRollout {
                bundle: rollout.bundle.clone(),
                goal: rollout.goal.clone(),
                order: Order::Skip.into(),
                cluster: cluster.clone(),
                ..SteerRollout::default()
            };
            if client.execute(Command::SteerRollout(request), REASON).await.is_ok() {
                messages.push(format!("Skipped {cluster} in the rollout of {}: {REASON}", rollout.bundle));
            }
        }
    }
    messages
}

/// The clusters that are not `started`, and for which no other spoke has ever connected.
fn absent_clusters<'a>(status: &'a FleetStatus, started: &BTreeSet<String>) -> BTreeSet<&'a String> {
    // No spoke starts until the hub has accepted a commit, so every cluster would look absent.
    if !clusters::are_known(status) {
        return BTreeSet::new();
    }
    let unseen = status.clusters.iter().filter(|cluster| !cluster.connected && cluster.last_seen_time.is_none());
    unseen.map(|cluster| &cluster.name).filter(|name| !started.contains(*name)).collect()
}

#[cfg(test)]
mod tests {
    use proto_wire::status::ClusterDetails;

    use super::*;

    #[test]
    fn no_cluster_is_absent_before_the_first_commit_is_accepted() {
        let cluster = |name: &str| ClusterDetails { name: name.into(), declared: true, ..ClusterDetails::default() };
        let mut status = FleetStatus {
            clusters: vec![cluster("staging"), cluster("store")],
            sources: vec![Default::default()],
            ..FleetStatus::default()
        };
        assert!(absent_clusters(&status, &BTreeSet::new()).is_empty());

        status.sources[0].commit = "8674cf29".into();
        assert_eq!(Vec::from_iter(absent_clusters(&status, &["staging".into()].into())), ["store"]);
    }
}
