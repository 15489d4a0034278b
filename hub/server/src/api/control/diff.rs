//! Serves `Diff`: asks a cluster's spoke to compare a bundle's live objects with the desired state.

use proto_model::live_diff::{BundleDiff, Change, ObjectDiff};
use proto_wire::control as wire;
use tonic::Status;

use crate::spokes::SpokeCaller;

#[derive(Clone)]
pub(crate) struct LiveDiffs {
    spokes: SpokeCaller,
}

impl LiveDiffs {
    pub(crate) fn new(spokes: SpokeCaller) -> Self {
        Self { spokes }
    }

    /// Forwards the request if the spoke is connected to another replica.
    pub(super) async fn diff(&self, request: &wire::DiffRequest) -> Result<wire::DiffResponse, Status> {
        match self.spokes.remote_replica(&request.cluster) {
            Some(replica) => self.spokes.replicas().forward_diff(replica, request).await,
            None => self.diff_local(request).await,
        }
    }

    /// Asks a spoke that is connected to this replica.
    pub(crate) async fn diff_local(&self, request: &wire::DiffRequest) -> Result<wire::DiffResponse, Status> {
        self.spokes.diff(&request.cluster, &request.bundle).await.map(|diff| response(&diff))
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
