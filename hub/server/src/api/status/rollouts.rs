//! Serves queries about rollouts and the outcome of commits.

use proto_wire::status as wire;

use super::Reply;

pub(crate) struct RolloutQueries {}

impl RolloutQueries {
    pub(crate) fn new() -> Self {
        Self {}
    }

    pub(super) async fn list_rollouts(&self, _request: wire::ListRolloutsRequest) -> Reply<wire::ListRolloutsResponse> {
        Err(tonic::Status::unimplemented("ListRollouts"))
    }

    pub(super) async fn get_commit_status(
        &self,
        _request: wire::GetCommitStatusRequest,
    ) -> Reply<wire::GetCommitStatusResponse> {
        Err(tonic::Status::unimplemented("GetCommitStatus"))
    }
}
