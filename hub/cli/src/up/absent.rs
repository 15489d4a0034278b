//! Keeps rollouts from waiting for declared clusters that `drover up --kubeconfig` has no kubeconfig for.

use std::collections::BTreeSet;

use proto_wire::control::SteerRollout;
use proto_wire::control::execute_request::Command;
use proto_wire::control::steer_rollout::Order;
use proto_wire::status::FleetStatus;

use crate::client::Client;

const REASON: &str = "`drover up` runs no spoke for this cluster";

/// Skips the clusters that a wave waits for, if they are not `started` and no other spoke has ever connected for them.
/// Returns a message for each. After an error the wave still waits, so the next call tries again.
pub async fn skip(client: &mut Client, status: &FleetStatus, started: &BTreeSet<String>) -> Vec<String> {
    let unseen = status.clusters.iter().filter(|cluster| !cluster.connected && cluster.last_seen_time.is_none());
    let absent: BTreeSet<&String> =
        unseen.map(|cluster| &cluster.name).filter(|name| !started.contains(*name)).collect();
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
