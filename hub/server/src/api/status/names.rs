//! Checks the names and selectors in a request.

use hub_core::source::selector::Selector;
use hub_core::state::Fleet;
use hub_core::status::{NameError, resolve_bundle, unknown_cluster};
use tonic::Status;

/// The full name of a bundle, which may be given without its source.
pub(super) fn bundle(fleet: &Fleet, name: &str) -> Result<String, Status> {
    resolve_bundle(fleet.bundles.keys().map(String::as_str), name).map(str::to_owned).map_err(to_status)
}

/// The number of a cluster.
pub(super) fn cluster(fleet: &Fleet, name: &str) -> Result<u32, Status> {
    let unknown = || to_status(unknown_cluster(fleet.clusters.keys().map(String::as_str), name));
    fleet.clusters.get(name).map(|cluster| cluster.number).ok_or_else(unknown)
}

pub(super) fn selector(text: &str) -> Result<Selector, Status> {
    text.parse::<Selector>().map_err(Status::invalid_argument)
}

pub(super) fn to_status(error: NameError) -> Status {
    match error {
        NameError::NotFound(message) => Status::not_found(message),
        NameError::Ambiguous(message) => Status::invalid_argument(message),
    }
}
