//! Finds the fields that Git has removed and that the stored object still has.
//!
//! In the response to an apply, a field that a mutating webhook has put back looks like a default: it was not sent, and it has no
//! manager. [`super::defaults`] tells the two apart.

use proto_model::difference::MASK;
use proto_model::{Digest, decrypted};
use serde_json::Value as Json;

use crate::ledger::removed_fields::FieldSet;
use crate::object::ignore::{self, Path, Segment};
use crate::object::lost_fields::get_path;
use crate::object::{field_rules, overridden_values};

/// The API server sets the rest of the metadata.
const METADATA: [&str; 3] = ["annotations", "finalizers", "labels"];

/// The fields of a manifest, for the ledger. No hash depends on a secret value.
pub(crate) fn of_manifest(manifest: &Json) -> FieldSet {
    let mut masked = manifest.clone();
    for pointer in decrypted::hidden_pointers(manifest, manifest) {
        if let Some(value) = masked.pointer_mut(&pointer) {
            *value = MASK.into();
        }
    }
    fields(&masked).iter().map(|field| field.hash).collect()
}

/// An apply that has succeeded.
#[derive(Clone, Copy)]
pub(crate) struct Apply<'a> {
    pub(crate) sent: &'a Json,
    pub(crate) stored: &'a Json,
    pub(crate) manager: &'a str,
    /// JSON pointers.
    pub(crate) ignored: &'a [String],
}

/// One value that is neither a map nor a list.
pub(crate) struct Field {
    pub(crate) hash: u32,
    pub(crate) path: Path,
}

/// Takes the fields that an apply has not sent out of `removed`, and returns those of them that the stored object has and that
/// nobody else manages. A field that was sent stays, because the apply may be older than its removal.
pub(crate) fn take_restored(removed: &mut FieldSet, apply: &Apply<'_>) -> Vec<Field> {
    if removed.is_empty() {
        return Vec::new();
    }
    let Apply { sent, stored, manager, ignored } = *apply;
    let sent_fields: FieldSet = fields(sent).iter().map(|field| field.hash).collect();
    let unsent: FieldSet = removed.extract_if(.., |hash| !sent_fields.contains(hash)).collect();
    let maintained = field_rules::maintained_annotations(stored);
    let skipped = Vec::from_iter(ignored.iter().chain(&maintained).flat_map(|pointer| ignore::paths(stored, pointer)));
    let mut restored = fields(stored);
    restored.retain(|Field { hash, path }| {
        unsent.contains(hash)
            && !skipped.iter().any(|start| path.starts_with(start))
            && !is_respelt(sent, stored, path)
            && ignore::depth_owned_by_other(stored, stored, manager, path).is_none()
    });
    restored
}

/// Git may have changed `500m` to `0.5`, which the API server stores as before.
fn is_respelt(sent: &Json, stored: &Json, path: &Path) -> bool {
    let values = get_path(sent, path).zip(get_path(stored, path));
    values.is_some_and(|(sent, stored)| overridden_values::is_equivalent(path, sent, stored))
}

/// The position of a value, in a form that depends neither on the order of lists nor on the spoke's version.
#[derive(Clone, Copy, Default)]
struct Place {
    digest: Digest,
    /// Only its values identify such an item.
    is_in_unnamed_item: bool,
}

impl Place {
    fn child(self, name: &str) -> Self {
        Self { digest: Digest::of_parts([&self.digest.0[..], name.as_bytes()]), ..self }
    }

    fn item(self, item: &Json) -> Self {
        let name = item["name"].as_str().unwrap_or_default();
        Self { is_in_unnamed_item: self.is_in_unnamed_item || name.is_empty(), ..self.child(name) }
    }

    fn hash(self, value: &Json) -> u32 {
        let place = if self.is_in_unnamed_item { self.child(&value.to_string()) } else { self };
        place.digest.0.first_chunk().copied().map_or(0, u32::from_be_bytes)
    }
}

fn fields(object: &Json) -> Vec<Field> {
    let mut found = Vec::new();
    collect(object, Place::default(), &mut Path::new(), &mut found);
    found
}

fn is_followed(parent: &Path, key: &str) -> bool {
    match parent.as_slice() {
        [] => !["apiVersion", "kind", "status"].contains(&key),
        [Segment::Key(top)] if top == "metadata" => METADATA.contains(&key),
        _ => true,
    }
}

fn collect(value: &Json, place: Place, path: &mut Path, found: &mut Vec<Field>) {
    match value {
        Json::Object(map) => {
            for (key, child) in map {
                if is_followed(path, key) {
                    path.push(Segment::Key(key.clone()));
                    collect(child, place.child(key), path, found);
                    path.pop();
                }
            }
        }
        Json::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                path.push(Segment::Index(index));
                collect(item, place.item(item), path, found);
                path.pop();
            }
        }
        _ if value.is_null() || value == "" => {}
        _ => found.push(Field { hash: place.hash(value), path: path.clone() }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn hashes_do_not_depend_on_secret_values() {
        let secret = |value: &str| json!({"kind": "Secret", "data": {"password": value}});
        assert_eq!(of_manifest(&secret("aHVudGVyMg==")), of_manifest(&secret("aHVudGVyMw==")));

        let pod = |marks: &str, password: &str| {
            json!({"metadata": {"annotations": {decrypted::ANNOTATION: marks}},
                "spec": {"containers": [{"name": "app", "args": [password]}]}})
        };
        let marks = r#"["/spec/containers/app/args/*"]"#;
        assert_eq!(of_manifest(&pod(marks, "hunter2")), of_manifest(&pod(marks, "hunter3")));
        assert_ne!(of_manifest(&pod("[]", "hunter2")), of_manifest(&pod("[]", "hunter3")));
    }
}
