//! Serves queries about the objects of a deployment.

use proto_wire::status as wire;

use super::Reply;

pub(crate) struct ObjectQueries {}

impl ObjectQueries {
    pub(crate) fn new() -> Self {
        Self {}
    }

    pub(super) async fn list_objects(&self, _request: wire::ListObjectsRequest) -> Reply<wire::ListObjectsResponse> {
        Err(tonic::Status::unimplemented("ListObjects"))
    }
}
