//! Resolves the cluster and bundle names in a request.

use hub_core::state::Fleet;
use tonic::Status;

use crate::ROOT_SOURCE;

/// The full name of a bundle. A name without a source is the root source's bundle, or else the only one of that name.
/// A name that matches nothing is returned unchanged.
pub(super) fn full_bundle_name(fleet: &Fleet, name: &str) -> String {
    resolve(fleet.bundles.keys(), name).map_or(name, String::as_str).to_owned()
}

fn resolve<'a>(known: impl Iterator<Item = &'a String>, name: &str) -> Option<&'a String> {
    let matches: Vec<&String> =
        known.filter(|full| full.split_once('/').is_some_and(|parts| parts.1 == name)).collect();
    match matches[..] {
        [only] => Some(only),
        _ => matches.into_iter().find(|full| full.split('/').next() == Some(ROOT_SOURCE)),
    }
}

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
    let is_retry = fleet.requests.contains_key(request_id);
    if is_retry || fleet.bundles.contains_key(&bundle) || fleet.suspensions_of(cluster).contains_key(&bundle) {
        return Ok(Some(bundle));
    }
    Err(Status::not_found(format!("bundle {bundle:?} not found; list bundles with `drover get bundles`")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_name_prefers_the_root_source_and_must_be_unambiguous() {
        let known = ["a/db", "a/web", "b/db", "b/queue", "main/web"].map(String::from);
        let resolved = ["web", "queue", "db", "other"].map(|name| resolve(known.iter(), name).map(String::as_str));
        assert_eq!(resolved, [Some("main/web"), Some("b/queue"), None, None]);
    }
}
