//! Serves `Diff`: asks a cluster's spoke to compare a bundle's live objects with the desired state.

use std::sync::Arc;
use std::time::Duration;

use proto_model::limits;
use proto_model::live_diff::{self, BundleDiff, Change, ObjectDiff};
use proto_wire::control as wire;
use tokio::time::timeout;
use tonic::Status;

use crate::replicas::Replicas;
use crate::spokes::SpokeRegistry;
use crate::status::{ClusterSnapshot, StatusStore};
use crate::storage::LogReader;

#[derive(Clone)]
pub(crate) struct LiveDiffs {
    status: Arc<StatusStore>,
    registry: Arc<SpokeRegistry>,
    replicas: Replicas,
    log: LogReader,
}

impl LiveDiffs {
    pub(crate) fn new(status: Arc<StatusStore>, registry: Arc<SpokeRegistry>, replicas: Replicas) -> Self {
        Self { log: replicas.log(), status, registry, replicas }
    }

    /// Forwards the request if the spoke is connected to another replica.
    pub(super) async fn diff(&self, request: &wire::DiffRequest) -> Result<wire::DiffResponse, Status> {
        let connected = |replica, one: &ClusterSnapshot| one.connection.connected.then_some(replica);
        let remote = self.status.remote().with_cluster(&request.cluster, connected).flatten();
        match remote.filter(|_| self.registry.stream(&request.cluster).is_none()) {
            Some(replica) => self.replicas.forward_diff(replica, request).await,
            None => self.diff_local(request).await,
        }
    }

    /// Asks a spoke that is connected to this replica.
    pub(crate) async fn diff_local(&self, request: &wire::DiffRequest) -> Result<wire::DiffResponse, Status> {
        let wire::DiffRequest { cluster, bundle } = request;
        let state = self.log.state();
        let fleet = state.fleet();
        let Some(known) = fleet.clusters.get(cluster) else {
            return Err(Status::not_found(format!(
                "cluster {cluster:?} not found; list clusters with `drover cluster list`"
            )));
        };
        let runs = |known: &hub_core::state::Cluster| {
            let bundle = fleet.bundles.get(bundle)?;
            Some(fleet.assigned(bundle, known.number).is_some() || bundle.removing.contains(known.number))
        };
        if runs(known) != Some(true) {
            return Err(Status::not_found(format!(
                "cluster {cluster} does not run bundle {bundle:?}; list its bundles with `drover explain {cluster}`"
            )));
        }
        let Some(stream) = self.registry.stream(cluster) else {
            return Err(Status::failed_precondition(format!(
                "cannot read live objects: the spoke of {cluster} is not connected. Its workloads keep running; \
                 `drover explain {cluster}` shows when it was last seen"
            )));
        };
        if stream.diff_version < live_diff::VERSION {
            return Err(Status::failed_precondition(format!(
                "the spoke of {cluster} is too old to support diff; upgrade it (`drover get clusters` shows its \
                 version)"
            )));
        }
        let Some(answer) = stream.diffs.request(bundle) else {
            return Err(Status::resource_exhausted(format!(
                "too many diff requests are waiting for the spoke of {cluster}; try again"
            )));
        };
        stream.changed.notify_one();
        match timeout(Duration::from_secs(limits::LIVE_DIFF_TIMEOUT_SECS), answer).await {
            Ok(Ok(Ok(diff))) => Ok(response(&diff)),
            Ok(Ok(Err(reason))) => {
                Err(Status::failed_precondition(format!("the spoke of {cluster} refused the diff: {reason}")))
            }
            Ok(Err(_)) => {
                Err(Status::aborted(format!("the spoke of {cluster} disconnected before it answered; try again")))
            }
            Err(_) => Err(Status::aborted(format!(
                "the spoke of {cluster} did not answer within {} s; try again",
                limits::LIVE_DIFF_TIMEOUT_SECS
            ))),
        }
    }
}

fn response(diff: &BundleDiff) -> wire::DiffResponse {
    wire::DiffResponse {
        generation: diff.generation,
        variant: diff.variant.map(|digest| digest.to_string()).unwrap_or_default(),
        objects: diff.objects.iter().map(object).collect(),
        same: diff.unchanged,
        unseen: diff.skipped,
    }
}

fn object(found: &ObjectDiff) -> wire::ObjectDiff {
    use wire::object_diff::Kind;
    let mut out = wire::ObjectDiff { object: found.object.to_string(), ..Default::default() };
    let kind = match &found.change {
        Change::Missing => Kind::Missing,
        Change::Unwanted => Kind::Unwanted,
        Change::Unknown(reason) => {
            out.message.clone_from(reason);
            Kind::Unknown
        }
        Change::Fields { fields, more } => {
            out.fields_more = *more;
            let fields = fields.iter().map(|one| wire::FieldDiff {
                pointer: one.pointer.clone(),
                live: one.live.clone(),
                bound: one.bound.clone(),
            });
            out.fields = fields.collect();
            Kind::Fields
        }
    };
    out.set_kind(kind);
    out
}
