//! Serves `Diff`: asks a cluster's spoke to compare a bundle's live objects with the desired state.

use proto_model::live_diff::{BundleDiff, Change, ObjectDiff};
use proto_model::old_text;
use proto_model::protocol_text::DIFF_PENDING;
use proto_model::query::{Answer, QueryKind, Question};
use proto_wire::control as wire;
use tonic::Status;

use crate::spokes::{QueryError, SpokeCaller};

#[derive(Clone)]
pub(crate) struct LiveDiffs {
    spokes: SpokeCaller,
}

impl LiveDiffs {
    pub(crate) fn new(spokes: SpokeCaller) -> Self {
        Self { spokes }
    }

    /// `None` while a host spoke is still computing it.
    pub(crate) async fn diff(&self, request: &wire::DiffRequest) -> Result<Option<wire::DiffResponse>, Status> {
        let answer = match self.spokes.ask(&request.cluster, &request.bundle, Question::Diff).await {
            Err(QueryError::OldReplica(id)) => {
                return match self.spokes.replicas().forward_diff(id, request).await {
                    Err(error) if old_text::is_diff_pending(error.message()) => Ok(None),
                    response => response.map(Some),
                };
            }
            answer => answer?,
        };
        match &*answer {
            Answer::Diff(diff) => Ok(Some(response(diff))),
            Answer::DiffPending => Ok(None),
            _ => Err(QueryError::WrongAnswer.into()),
        }
    }

    /// The error for a caller whose response has no field for that.
    pub(crate) fn pending(cluster: &str) -> Status {
        let what = QueryKind::Diff.noun();
        Status::failed_precondition(format!(
            "the spoke of {cluster} refused the {what}: {DIFF_PENDING}; ask again for its result"
        ))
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
