//! Serves `GetLiveDiff`.

use hub_views::status::preview::{self, Waiting};
use proto_wire::control::object_diff::Kind;
use proto_wire::{control, status as wire};
use tonic::Status;

use super::fleet_wire::count;
use crate::api::LiveDiffs;
use crate::api::auth::Caller;

/// The diff within the caller's scope, as the message that replicas exchange and `Control` returns. `None` while it
/// is pending.
pub(in crate::api) async fn scoped(
    diffs: &LiveDiffs,
    caller: &Caller,
    cluster: String,
    bundle: String,
) -> Result<Option<control::DiffResponse>, Status> {
    let bundle = caller.deployed_bundle(&cluster, bundle)?;
    let Some(mut response) = diffs.diff(&control::DiffRequest { cluster, bundle }).await? else { return Ok(None) };
    if let Some(visible) = caller.visible() {
        response.objects.iter_mut().for_each(|one| one.message = visible.mask(caller.state.fleet(), &one.message));
    }
    Ok(Some(response))
}

pub(super) async fn get(
    diffs: &LiveDiffs,
    caller: &Caller,
    request: wire::GetLiveDiffRequest,
) -> Result<wire::GetLiveDiffResponse, Status> {
    let bundle = super::names::lenient_bundles(caller, &[request.bundle]).0.pop().unwrap_or_default();
    let waiting = preview::waiting(caller.state.fleet(), &bundle, &request.cluster);
    match scoped(diffs, caller, request.cluster, bundle).await? {
        Some(diff) => Ok(wire::GetLiveDiffResponse {
            objects: diff.objects.into_iter().map(object).collect(),
            in_sync: count(diff.same),
            unchecked: count(diff.unseen),
            variant: diff.variant,
            generation: diff.generation,
            pending: false,
            waiting: waiting.map(|Waiting { commit, is_queued, message }| wire::WaitingRelease {
                commit,
                queued: is_queued,
                message,
            }),
        }),
        None => Ok(wire::GetLiveDiffResponse { pending: true, ..Default::default() }),
    }
}

fn object(diff: control::ObjectDiff) -> wire::ObjectDiff {
    let kind = match diff.kind() {
        Kind::Missing => wire::ChangeKind::Added,
        Kind::Unwanted => wire::ChangeKind::Removed,
        Kind::Fields => wire::ChangeKind::Changed,
        Kind::Unknown | Kind::Unspecified => wire::ChangeKind::Unspecified,
    };
    let field = |control::FieldDiff { pointer, live, bound }| wire::FieldDiff { pointer, live, desired: bound };
    wire::ObjectDiff {
        object: diff.object,
        kind: kind.into(),
        fields: diff.fields.into_iter().map(field).collect(),
        fields_omitted: count(diff.fields_more),
        message: diff.message,
    }
}
