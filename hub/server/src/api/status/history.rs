//! Serves queries about past events and assignments.

use proto_wire::status as wire;

use super::Reply;

pub(crate) struct HistoryQueries {}

impl HistoryQueries {
    pub(crate) fn new() -> Self {
        Self {}
    }

    pub(super) async fn list_events(&self, _request: wire::ListEventsRequest) -> Reply<wire::ListEventsResponse> {
        Err(tonic::Status::unimplemented("ListEvents"))
    }

    pub(super) async fn list_assignments(
        &self,
        _request: wire::ListAssignmentsRequest,
    ) -> Reply<wire::ListAssignmentsResponse> {
        Err(tonic::Status::unimplemented("ListAssignments"))
    }
}
