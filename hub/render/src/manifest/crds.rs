//! Counts equal copies of a CRD as one. Subcharts often ship the same file, and Helm installs them.

use std::collections::BTreeMap;

use hub_desired::source::yaml::Node;
use proto_model::crd;
use serde_json::Value as Json;

use crate::manifest::document::Manifest;

/// Copies that differ stay, and are reported as duplicates.
pub(crate) fn drop_equal_copies(manifests: &mut Vec<Manifest>) {
    let mut first_by_name = BTreeMap::new();
    let is_repeat = manifests.iter().map(|manifest| {
        if manifest.node.get("kind").and_then(Node::text) != Some(crd::KIND) {
            return false;
        }
        let first = *first_by_name.entry(manifest.display_name()).or_insert(manifest);
        !std::ptr::eq(first, manifest) && content(first) == content(manifest)
    });
    let mut is_repeat = is_repeat.collect::<Vec<_>>().into_iter();
    manifests.retain(|_| is_repeat.next() != Some(true));
}

/// Generators differ in whether they write an empty `status` and `creationTimestamp`, which are never applied.
fn content(manifest: &Manifest) -> Json {
    let mut content = manifest.node.to_json();
    content["status"] = Json::Null;
    if let Some(metadata) = content["metadata"].as_object_mut() {
        metadata.retain(|field, value| !value.is_null() && field != "namespace");
    }
    content
}
