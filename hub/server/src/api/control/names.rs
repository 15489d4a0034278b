//! Checks the bundle name in a command.

use hub_core::state::Fleet;
use tonic::Status;

/// Checks the bundle of a suspension; an empty name means the whole cluster. A suspension can outlive its bundle.
pub(super) fn suspension_scope(
    fleet: &Fleet,
    request_id: &str,
    cluster: &str,
    bundle: String,
) -> Result<Option<String>, Status> {
    if bundle.is_empty() {
        return Ok(None);
    }
    // A retry may arrive after the bundle was removed; the log remembers the request's result.
    let is_retry = fleet.requests().contains_key(request_id);
    if is_retry || fleet.bundle(&bundle).is_some() || fleet.holds().suspensions_of(cluster).contains_key(&bundle) {
        return Ok(Some(bundle));
    }
    Err(unknown_bundle(&bundle))
}

pub(super) fn unknown_bundle(name: &str) -> Status {
    let name: String = name.chars().take(200).collect();
    Status::not_found(format!("bundle {name:?} not found; list bundles with `drover get bundles`"))
}
