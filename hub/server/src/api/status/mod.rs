//! Implements `StatusService`: authorizes each call and passes it to the component that answers it.

mod age_recipients;
mod changes;
mod cluster_map;
mod fleet;
mod fleet_wire;
mod history;
mod images;
mod names;
mod objects;
mod paging;
mod rollouts;
mod watch;

use proto_wire::status as wire;
use tonic::{Request, Response, Status};

use super::auth::{Action, Authenticator, Caller, Guarded};

pub(crate) use changes::ChangeQueries;
pub(crate) use fleet::FleetQueries;
pub(crate) use history::HistoryQueries;
pub(crate) use images::{ImageQueries, list_on_leader as list_images_on_leader};
pub(crate) use objects::ObjectQueries;
pub(crate) use rollouts::RolloutQueries;

type Reply<T> = Result<Response<T>, Status>;
type WatchStream = Guarded<wire::WatchResponse>;

pub(crate) struct StatusService {
    pub(crate) auth: Authenticator,
    pub(crate) fleet: FleetQueries,
    pub(crate) rollouts: RolloutQueries,
    pub(crate) changes: ChangeQueries,
    pub(crate) history: HistoryQueries,
    pub(crate) objects: ObjectQueries,
    pub(crate) images: ImageQueries,
}

impl StatusService {
    /// The component must limit its answer to the caller's scope.
    async fn reader<T: Sync>(&self, request: &Request<T>) -> Result<Caller, Status> {
        self.auth.require(request, Action::Read).await
    }
}

#[tonic::async_trait]
impl wire::status_service_server::StatusService for StatusService {
    async fn get_summary(&self, request: Request<wire::GetSummaryRequest>) -> Reply<wire::GetSummaryResponse> {
        self.fleet.get_summary(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_clusters(&self, request: Request<wire::ListClustersRequest>) -> Reply<wire::ListClustersResponse> {
        self.fleet.list_clusters(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_age_recipients(
        &self,
        request: Request<wire::ListAgeRecipientsRequest>,
    ) -> Reply<wire::ListAgeRecipientsResponse> {
        self.fleet.list_age_recipients(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_bundles(&self, request: Request<wire::ListBundlesRequest>) -> Reply<wire::ListBundlesResponse> {
        self.fleet.list_bundles(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_bundle_deployments(
        &self,
        request: Request<wire::ListBundleDeploymentsRequest>,
    ) -> Reply<wire::ListBundleDeploymentsResponse> {
        self.fleet.list_bundle_deployments(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_rollouts(&self, request: Request<wire::ListRolloutsRequest>) -> Reply<wire::ListRolloutsResponse> {
        self.rollouts.list_rollouts(self.reader(&request).await?, request.into_inner()).await
    }

    async fn get_commit_status(
        &self,
        request: Request<wire::GetCommitStatusRequest>,
    ) -> Reply<wire::GetCommitStatusResponse> {
        self.rollouts.get_commit_status(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_events(&self, request: Request<wire::ListEventsRequest>) -> Reply<wire::ListEventsResponse> {
        self.history.list_events(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_assignments(
        &self,
        request: Request<wire::ListAssignmentsRequest>,
    ) -> Reply<wire::ListAssignmentsResponse> {
        self.history.list_assignments(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_objects(&self, request: Request<wire::ListObjectsRequest>) -> Reply<wire::ListObjectsResponse> {
        self.objects.list_objects(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_image_policies(
        &self,
        request: Request<wire::ListImagePoliciesRequest>,
    ) -> Reply<wire::ListImagePoliciesResponse> {
        self.images.list_image_policies(self.reader(&request).await?, request.into_inner()).await
    }

    async fn get_cluster_map(
        &self,
        request: Request<wire::GetClusterMapRequest>,
    ) -> Reply<wire::GetClusterMapResponse> {
        self.fleet.get_cluster_map(self.reader(&request).await?, request.into_inner()).await
    }

    async fn get_rollout_changes(
        &self,
        request: Request<wire::GetRolloutChangesRequest>,
    ) -> Reply<wire::GetRolloutChangesResponse> {
        self.changes.get_rollout_changes(self.reader(&request).await?, request.into_inner()).await
    }

    async fn get_commits(&self, request: Request<wire::GetCommitsRequest>) -> Reply<wire::GetCommitsResponse> {
        self.changes.get_commits(self.reader(&request).await?, request.into_inner()).await
    }

    type WatchStream = WatchStream;

    async fn watch(&self, request: Request<wire::WatchRequest>) -> Reply<WatchStream> {
        self.fleet.watch(self.reader(&request).await?, request.into_inner()).await
    }
}
