//! Serves `GetLiveDiff`: asks a cluster's spoke to compare a bundle's live objects with the desired state.

use hub_views::status::preview::{self, Waiting};
use proto_model::live_diff::{Change, FieldDiff, ObjectDiff};
use proto_model::query::{Answer, Question};
use proto_wire::status as wire;
use tonic::Status;

use super::fleet_wire::count;
use crate::api::auth::Caller;
use crate::spokes::{QueryError, SpokeCaller};

#[derive(Clone)]
pub(crate) struct LiveDiffs {
    pub(crate) spokes: SpokeCaller,
}

impl LiveDiffs {
    pub(super) async fn get(
        &self,
        caller: &Caller,
        request: wire::GetLiveDiffRequest,
    ) -> Result<wire::GetLiveDiffResponse, Status> {
        let fleet = caller.state.fleet();
        let bundle = super::names::lenient_bundles(caller, &[request.bundle]).pop().unwrap_or_default();
        let waiting = preview::waiting(fleet, &bundle, &request.cluster);
        let bundle = caller.deployed_bundle(&request.cluster, bundle)?;
        let answer = self.spokes.ask(&request.cluster, &bundle, Question::Diff).await?;
        let diff = match &*answer {
            Answer::Diff(diff) => diff,
            Answer::DiffPending => return Ok(wire::GetLiveDiffResponse { pending: true, ..Default::default() }),
            _ => return Err(QueryError::WrongAnswer.into()),
        };
        let mut objects = Vec::from_iter(diff.objects.iter().map(object));
        if let Some(visible) = caller.visible() {
            objects.iter_mut().for_each(|object| object.message = visible.mask(fleet, &object.message));
        }
        Ok(wire::GetLiveDiffResponse {
            objects,
            in_sync: count(diff.unchanged),
            unchecked: count(diff.skipped),
            variant: diff.variant.map(|digest| digest.to_string()).unwrap_or_default(),
            generation: diff.generation,
            pending: false,
            waiting: waiting.map(|Waiting { commit, is_queued, message }| wire::WaitingRelease {
                commit,
                queued: is_queued,
                message,
            }),
        })
    }
}

fn object(diff: &ObjectDiff) -> wire::ObjectDiff {
    let mut object = wire::ObjectDiff { object: diff.object.to_string(), ..Default::default() };
    match &diff.change {
        Change::Missing => object.set_kind(wire::ChangeKind::Added),
        Change::Unwanted => object.set_kind(wire::ChangeKind::Removed),
        Change::Unknown(reason) => object.message.clone_from(reason),
        Change::Fields { fields, more } => {
            object.set_kind(wire::ChangeKind::Changed);
            object.fields = fields.iter().cloned().map(field).collect();
            object.fields_omitted = count(*more);
        }
    }
    object
}

fn field(FieldDiff { pointer, live, bound }: FieldDiff) -> wire::FieldDiff {
    wire::FieldDiff { pointer, live, desired: bound }
}
