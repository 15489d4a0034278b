//! Consistent reads for the operator APIs, on any replica.

use hub_raft::Leader;
use proto_wire::LEADERLESS;
use tokio::task::spawn_blocking;
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

use crate::replicas::Replicas;
use crate::storage::FleetState;

/// Computes a response from a state at or after `min_applied_index`. With 0, that is everything the leader has applied.
pub(super) async fn read<T: Send + 'static>(
    replicas: &Replicas,
    min_applied_index: u64,
    compute: impl FnOnce(&FleetState) -> Result<T, Status> + Send + 'static,
) -> Result<Response<T>, Status> {
    let (min_applied_index, is_stale) = match min_applied_index {
        0 => replicas.leader_index().await.map_or((0, true), |index| (index, false)),
        seen => (seen, *replicas.leader().borrow() == Leader::Unknown),
    };
    let state = replicas.log().state_at(min_applied_index).await?;
    // Views may read bodies from disk, for example to list held deletions.
    let response = spawn_blocking(move || compute(&state)).await;
    let response = response.map_err(|_| Status::internal("internal error; see the hub's log"))??;
    Ok(respond(response, is_stale))
}

/// Flags a response that may be stale, so that the client tries the other replicas first.
pub(super) fn respond<T>(message: T, is_stale: bool) -> Response<T> {
    let mut response = Response::new(message);
    if is_stale {
        response.metadata_mut().insert(LEADERLESS, MetadataValue::from_static("true"));
    }
    response
}
