//! Consistent reads for the operator APIs, on any replica.

use proto_wire::LEADERLESS;
use tokio::task::spawn_blocking;
use tonic::metadata::MetadataValue;
use tonic::{Response, Status};

use super::auth::Caller;

/// Computes a response for an authorized caller, whose state is as current as the request asked for.
pub(super) async fn read<T: Send + 'static>(
    caller: Caller,
    compute: impl FnOnce(&Caller) -> Result<T, Status> + Send + 'static,
) -> Result<Response<T>, Status> {
    let is_stale = caller.is_stale;
    // Views may read bodies from disk, for example to list held deletions.
    let response = spawn_blocking(move || compute(&caller)).await;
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
