//! Checks the names and selectors in a request.

use std::collections::BTreeSet;

use hub_core::access::Visible;
use hub_core::state::Fleet;
use hub_desired::source::selector::Selector;
use hub_views::status::{NameError, resolve_bundle, unknown_cluster};
use tonic::Status;

use crate::api::auth::Caller;
use crate::api::invalid::invalid_field;

/// The full names of bundles, which may be given without their source.
pub(super) fn bundles(fleet: &Fleet, visible: Option<&Visible>, names: &[String]) -> Result<BTreeSet<String>, Status> {
    names.iter().try_for_each(|name| require("bundle", name))?;
    let known = known_bundles(fleet, visible, names);
    names.iter().map(|name| resolve_bundle(known.iter().copied(), name).map(str::to_owned).map_err(to_status)).collect()
}

/// Like [`bundles`], but keeps unknown and ambiguous names as they are.
pub(in crate::api) fn lenient_bundles(caller: &Caller, names: &[String]) -> Vec<String> {
    let known = known_bundles(caller.state.fleet(), caller.visible().as_ref(), names);
    let resolve = |name: &String| resolve_bundle(known.iter().copied(), name).unwrap_or(name).to_owned();
    names.iter().map(resolve).collect()
}

/// The bundles in the scope; none if there is no name to resolve.
fn known_bundles<'a>(fleet: &'a Fleet, visible: Option<&Visible>, names: &[String]) -> Vec<&'a str> {
    let known = fleet.bundles().map(|(name, _)| name).filter(|_| !names.is_empty());
    known.filter(|name| visible.is_none_or(|one| one.has_bundle(fleet, name))).collect()
}

pub(super) fn check_cluster(fleet: &Fleet, visible: Option<&Visible>, name: &str) -> Result<(), Status> {
    require("cluster", name)?;
    let is_known = |name: &&str| visible.is_none_or(|visible| visible.has_cluster(fleet, name));
    if fleet.clusters().contains_key(name) && is_known(&name) {
        return Ok(());
    }
    Err(to_status(unknown_cluster(fleet.clusters().keys().map(String::as_str).filter(is_known), name)))
}

pub(super) fn selector(text: &str) -> Result<Selector, Status> {
    text.parse::<Selector>().map_err(|cause| invalid_field("selector", cause))
}

pub(super) fn to_status(error: NameError) -> Status {
    match error {
        NameError::NotFound(message) => Status::not_found(message),
        NameError::Ambiguous(message) => invalid_field("bundle", message),
    }
}

pub(super) fn require(field: &str, name: &str) -> Result<(), Status> {
    if name.is_empty() {
        Err(invalid_field(field, format!("the {field} name is empty; list the names with `drover get {field}s`")))
    } else {
        Ok(())
    }
}
