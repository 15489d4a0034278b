//! Implements `StatusService`: authorizes each call and passes it to the component that answers it.

mod age_recipients;
mod changes;
mod cluster_map;
mod comparison;
pub(super) mod details;
mod fleet;
mod fleet_wire;
mod freezes;
mod history;
mod images;
mod labels;
mod live_diff;
mod live_fields;
mod live_plan;
mod logs;
pub(super) mod names;
mod object_tree;
mod objects;
mod paging;
mod rollouts;
mod stages;
mod versions;
mod watch;

use proto_wire::status as wire;
use tonic::{Request, Response, Status};

use super::auth::{Action, Authenticator, Caller, Guarded};
use super::read::{read, respond};

pub(crate) use changes::ChangeQueries;
pub(crate) use details::DetailQueries;
pub(crate) use fleet::FleetQueries;
pub(crate) use history::HistoryQueries;
pub(crate) use images::{ImageQueries, list_on_leader as list_images_on_leader};
pub(crate) use live_diff::LiveDiffs;
pub(crate) use live_plan::LivePlans;
pub(crate) use logs::LogQueries;
pub(crate) use objects::ObjectQueries;
pub(crate) use rollouts::RolloutQueries;
pub(crate) use versions::VersionQueries;

type Reply<T> = Result<Response<T>, Status>;
type WatchStream = Guarded<wire::WatchResponse>;

pub(crate) struct StatusService {
    pub(crate) auth: Authenticator,
    pub(crate) fleet: FleetQueries,
    pub(crate) details: DetailQueries,
    pub(crate) diffs: LiveDiffs,
    pub(crate) rollouts: RolloutQueries,
    pub(crate) changes: ChangeQueries,
    pub(crate) history: HistoryQueries,
    pub(crate) objects: ObjectQueries,
    pub(crate) images: ImageQueries,
    pub(crate) logs: LogQueries,
    pub(crate) plans: LivePlans,
    pub(crate) versions: VersionQueries,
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

    async fn list_freezes(&self, request: Request<wire::ListFreezesRequest>) -> Reply<wire::ListFreezesResponse> {
        read(self.reader(&request).await?, |caller| Ok(freezes::list(caller))).await
    }

    async fn list_versions(&self, request: Request<wire::ListVersionsRequest>) -> Reply<wire::ListVersionsResponse> {
        self.versions.list(self.reader(&request).await?, request.into_inner()).await
    }

    async fn compare_versions(
        &self,
        request: Request<wire::CompareVersionsRequest>,
    ) -> Reply<wire::CompareVersionsResponse> {
        self.versions.compare(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_rollouts(&self, request: Request<wire::ListRolloutsRequest>) -> Reply<wire::ListRolloutsResponse> {
        self.rollouts.list_rollouts(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_stages(&self, request: Request<wire::ListStagesRequest>) -> Reply<wire::ListStagesResponse> {
        let store = std::sync::Arc::clone(&self.rollouts.status);
        read(self.reader(&request).await?, move |caller| stages::list(caller, &store, request.get_ref())).await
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

    async fn list_labels(&self, request: Request<wire::ListLabelsRequest>) -> Reply<wire::ListLabelsResponse> {
        read(self.reader(&request).await?, move |caller| labels::list(caller, request.get_ref())).await
    }

    async fn list_assignments(
        &self,
        request: Request<wire::ListAssignmentsRequest>,
    ) -> Reply<wire::ListAssignmentsResponse> {
        self.history.list_assignments(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_object_tree(
        &self,
        request: Request<wire::ListObjectTreeRequest>,
    ) -> Reply<wire::ListObjectTreeResponse> {
        object_tree::list(&self.objects.spokes, &self.reader(&request).await?, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn get_object(&self, request: Request<wire::GetObjectRequest>) -> Reply<wire::GetObjectResponse> {
        object_tree::get(&self.objects.spokes, &self.reader(&request).await?, request.into_inner())
            .await
            .map(Response::new)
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

    async fn get_rollout(&self, request: Request<wire::GetRolloutRequest>) -> Reply<wire::GetRolloutResponse> {
        self.details.get_rollout(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_rollout_details(
        &self,
        request: Request<wire::ListRolloutDetailsRequest>,
    ) -> Reply<wire::ListRolloutDetailsResponse> {
        self.details.list_rollout_details(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_sources(&self, request: Request<wire::ListSourcesRequest>) -> Reply<wire::ListSourcesResponse> {
        self.details.list_sources(self.reader(&request).await?, request.into_inner()).await
    }

    async fn list_bundle_details(
        &self,
        request: Request<wire::ListBundleDetailsRequest>,
    ) -> Reply<wire::ListBundleDetailsResponse> {
        self.details.list_bundle_details(self.reader(&request).await?, request.into_inner()).await
    }

    async fn get_cluster(&self, request: Request<wire::GetClusterRequest>) -> Reply<wire::GetClusterResponse> {
        self.details
            .read(self.reader(&request).await?, move |views, caller| views.cluster(caller, request.get_ref()))
            .await
    }

    async fn compare_cluster(
        &self,
        request: Request<wire::CompareClusterRequest>,
    ) -> Reply<wire::CompareClusterResponse> {
        // Other tools' objects belong to no source, so no scope covers them.
        let caller = self.auth.require(&request, Action::ReadFleet).await?;
        comparison::page(&self.objects.spokes, &self.details, caller, request.into_inner()).await
    }

    async fn list_plan_clusters(
        &self,
        request: Request<wire::ListPlanClustersRequest>,
    ) -> Reply<wire::ListPlanClustersResponse> {
        let (caller, plans) = (self.auth.require(&request, Action::Plan).await?, self.plans.clone());
        read(caller, move |caller| plans.clusters(caller, request.get_ref())).await
    }

    async fn dry_run_object(&self, request: Request<wire::DryRunObjectRequest>) -> Reply<wire::DryRunObjectResponse> {
        self.plans.dry_run(self.auth.require(&request, Action::Plan).await?, request.into_inner()).await
    }

    async fn get_live_diff(&self, request: Request<wire::GetLiveDiffRequest>) -> Reply<wire::GetLiveDiffResponse> {
        self.diffs.get(&self.reader(&request).await?, request.into_inner()).await.map(Response::new)
    }

    async fn list_replicas(&self, request: Request<wire::ListReplicasRequest>) -> Reply<wire::ListReplicasResponse> {
        let caller = self.auth.require_at(&request, Action::Read, request.get_ref().min_applied_index).await?;
        let applied_index = caller.state.index;
        let backup_time = caller.state.fleet().backup_unix_millis().and_then(proto_wire::timestamp);
        let list = move |views: &details::Views, caller: &Caller| {
            let (replicas, blockers) = (views.replicas(caller), views.blockers(caller));
            Ok(wire::ListReplicasResponse { replicas, applied_index, backup_time, blockers })
        };
        let mut response = self.details.read(caller, list).await?;
        if request.get_ref().check_learners {
            self.details.check_learners(&mut response.get_mut().replicas).await;
        }
        Ok(response)
    }

    async fn list_join_tokens(
        &self,
        request: Request<wire::ListJoinTokensRequest>,
    ) -> Reply<wire::ListJoinTokensResponse> {
        let caller = self.auth.require(&request, Action::ReadFleet).await?;
        self.details.list_join_tokens(caller, request.into_inner()).await
    }

    async fn get_audit_log(&self, request: Request<wire::GetAuditLogRequest>) -> Reply<wire::GetAuditLogResponse> {
        let caller = self.auth.require(&request, Action::ReadFleet).await?;
        let records = details::convert::audit_log(caller.state.fleet());
        Ok(respond(wire::GetAuditLogResponse { records, applied_index: caller.state.index }, caller.is_stale))
    }

    type GetFleetStatusStream = Guarded<wire::GetFleetStatusResponse>;

    async fn get_fleet_status(
        &self,
        request: Request<wire::GetFleetStatusRequest>,
    ) -> Reply<Self::GetFleetStatusStream> {
        let caller = self.auth.require_at(&request, Action::Read, request.get_ref().min_applied_index).await?;
        self.details.get_fleet_status(caller, request).await
    }

    type StreamLogsStream = Guarded<wire::StreamLogsResponse>;

    async fn stream_logs(&self, request: Request<wire::StreamLogsRequest>) -> Reply<Self::StreamLogsStream> {
        self.logs.stream(&self.auth, request).await.map(Response::new)
    }

    type WatchStream = WatchStream;

    async fn watch(&self, request: Request<wire::WatchRequest>) -> Reply<WatchStream> {
        self.fleet.watch(self.reader(&request).await?, request.into_inner()).await
    }
}
