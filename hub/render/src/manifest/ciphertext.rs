//! Refuses SOPS ciphertext that a spoke would apply without decrypting it.

use hub_desired::desired::sops;
use hub_desired::source::yaml::Node;
use proto_model::encrypted::{FILES_FIELD, VALUE_FIELDS};
use proto_sops::is_ciphertext;
use serde_json::Value as Json;

/// It has no semicolon, at which errors about the output of a program are cut.
pub(crate) const FULLY_ENCRYPTED: &str = "the manifest's kind or name is encrypted, but only the values of a Secret \
    can be: decrypt the file, and encrypt it again with --encrypted-regex '^(data|stringData)$'";

pub(crate) const MISPLACED: &str = "is encrypted with SOPS, but spokes decrypt only the data and stringData of a Secret \
    from a file with its sops section; encrypt the file with --encrypted-regex '^(data|stringData)$'";

/// Whether the fields that identify an object are encrypted.
pub(crate) fn hides_identity(manifest: &Node) -> bool {
    let paths: [&[&str]; 3] = [&["apiVersion"], &["kind"], &["metadata", "name"]];
    paths.iter().any(|path| manifest.at(path.iter().copied()).and_then(Node::text).is_some_and(is_ciphertext))
}

/// The path of the first field with ciphertext, apart from the values of a Secret that carries their files.
pub(crate) fn find(manifest: &Node) -> Option<String> {
    let mut manifest = manifest.to_json();
    if manifest.as_object_mut().is_some_and(|fields| fields.remove(FILES_FIELD).is_some()) {
        for field in VALUE_FIELDS {
            if let Some(Json::Object(values)) = manifest.get_mut(field) {
                values.retain(|_, value| !value.as_str().is_some_and(is_ciphertext));
            }
        }
    }
    sops::find(&manifest)
}
