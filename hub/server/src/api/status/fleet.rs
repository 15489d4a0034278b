//! Serves queries about clusters, bundles and deployments.

use proto_wire::status as wire;

use super::Reply;

pub(crate) struct FleetQueries {}

impl FleetQueries {
    pub(crate) fn new() -> Self {
        Self {}
    }

    pub(super) async fn get_summary(&self, _request: wire::GetSummaryRequest) -> Reply<wire::GetSummaryResponse> {
        Err(tonic::Status::unimplemented("GetSummary"))
    }

    pub(super) async fn list_clusters(&self, _request: wire::ListClustersRequest) -> Reply<wire::ListClustersResponse> {
        Err(tonic::Status::unimplemented("ListClusters"))
    }

    pub(super) async fn list_bundles(&self, _request: wire::ListBundlesRequest) -> Reply<wire::ListBundlesResponse> {
        Err(tonic::Status::unimplemented("ListBundles"))
    }

    pub(super) async fn list_bundle_deployments(
        &self,
        _request: wire::ListBundleDeploymentsRequest,
    ) -> Reply<wire::ListBundleDeploymentsResponse> {
        Err(tonic::Status::unimplemented("ListBundleDeployments"))
    }

    pub(super) async fn watch(&self, _request: wire::WatchRequest) -> Reply<super::WatchStream> {
        Err(tonic::Status::unimplemented("Watch"))
    }
}
