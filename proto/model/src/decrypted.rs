//! Marks the fields of an object that depend on values which the hub decrypted, and masks them for display.
//!
//! The marks are an annotation, so they travel with the object: to the body store, to the spoke and into the cluster. The
//! fields with [generated] values are masked in the same way, by their own annotation.
//!
//! **Invariant:** a comparison hides the marked fields of both sides, because the older side may hold the same secret
//! in another place.

mod redact;

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::difference::{self, Field, MASK};
use crate::generated;
use crate::json_pointer::{self, child};
use crate::object::annotation;

pub use redact::Redactor;

/// A JSON list of paths. A path is a JSON pointer in which a list item is given by its `name`, or by [`ANY_ITEM`]. The
/// empty path, or a value that does not parse, marks everything but the object's identity.
pub const ANNOTATION: &str = "drover.dev/decrypted";
/// Older spokes would quote the marked values in diffs and errors.
pub const APPLY_RULES: u32 = 3;
/// The step of a path that selects every item of a list.
pub const ANY_ITEM: &str = "*";

/// Stands in for a value that differs from its counterpart, until the comparison is done.
const CHANGED: &str = "\u{0}changed";

#[must_use]
pub fn is_marked(manifest: &Json) -> bool {
    annotation(manifest, ANNOTATION).is_some()
}

/// The path for a JSON pointer. It has no list indexes, because webhooks add and reorder items.
#[must_use]
pub fn path_of(manifest: &Json, pointer: &str) -> String {
    let (mut path, mut parent) = (String::new(), manifest);
    for step in pointer.split('/').skip(1) {
        let next = parent.pointer(&format!("/{step}")).unwrap_or(&Json::Null);
        let name = next["name"].as_str().filter(|name| !name.contains("${")).unwrap_or(ANY_ITEM);
        path = if parent.is_array() { child(&path, name) } else { format!("{path}/{step}") };
        parent = next;
    }
    path
}

/// The paths to mask in any of the manifests: those with decrypted or generated values.
#[must_use]
pub fn paths(manifests: &[&Json]) -> BTreeSet<String> {
    let mut paths = marked_paths(manifests);
    for manifest in manifests {
        for (pointer, length) in generated::exposed_values(manifest) {
            paths.extend(generated_paths(manifest, &pointer, length));
        }
    }
    paths
}

/// The hub records a generated value by list indexes. Others may have reordered the lists of a live object, so there it
/// can be in any item that is long enough.
fn generated_paths(manifest: &Json, pointer: &str, length: usize) -> Vec<String> {
    let is_live = !manifest["metadata"]["uid"].is_null();
    let is_index = |step: &str| !step.is_empty() && step.bytes().all(|byte| byte.is_ascii_digit());
    let in_any_item =
        Vec::from_iter(pointer.split('/').map(|step| if is_index(step) { ANY_ITEM } else { step })).join("/");
    // A path must not spell out a generated name.
    if pointer.ends_with("/name") {
        return vec![in_any_item];
    }
    let mut paths = vec![path_of(manifest, pointer)];
    if is_live {
        let may_hold = |value: &Json| value.as_str().is_some_and(|text| text.len() >= length);
        let candidates = select(manifest, &in_any_item).into_iter().filter(|(_, value)| may_hold(value));
        paths.extend(candidates.map(|(other, _)| path_of(manifest, &other)));
    }
    paths
}

/// The paths that [`ANNOTATION`] lists in any of the manifests.
#[must_use]
pub fn marked_paths(manifests: &[&Json]) -> BTreeSet<String> {
    let texts = manifests.iter().filter_map(|manifest| annotation(manifest, ANNOTATION));
    let mut paths: BTreeSet<String> =
        texts.flat_map(|text| serde_json::from_str(text).unwrap_or_else(|_| vec![String::new()])).collect();
    if paths.remove("") {
        let keys = manifests.iter().filter_map(|manifest| manifest.as_object()).flat_map(|fields| fields.keys());
        let content = keys.filter(|key| !["apiVersion", "kind", "metadata", "status"].contains(&key.as_str()));
        paths.extend(content.map(|key| child("", key)));
        paths.extend(["labels", "annotations", "finalizers", "ownerReferences"].map(|key| child("/metadata", key)));
    }
    paths
}

/// The JSON pointers and values that a path selects.
#[must_use]
pub fn select<'a>(manifest: &'a Json, path: &str) -> Vec<(String, &'a Json)> {
    let mut found = vec![(String::new(), manifest)];
    for step in json_pointer::keys(path) {
        let mut next = Vec::new();
        for (pointer, value) in found {
            match value {
                Json::Object(fields) => next.extend(fields.get(&step).map(|field| (child(&pointer, &step), field))),
                Json::Array(items) => {
                    let items = items.iter().enumerate().filter(|(_, item)| step == ANY_ITEM || item["name"] == *step);
                    next.extend(items.map(|(index, item)| (format!("{pointer}/{index}"), item)));
                }
                _ => {}
            }
        }
        found = next;
    }
    found
}

/// The JSON pointers to hide when two versions of an object are compared.
#[must_use]
pub fn hidden_pointers(first: &Json, second: &Json) -> BTreeSet<String> {
    let paths = paths(&[first, second]);
    let selected = paths.iter().flat_map(|path| [select(first, path), select(second, path)]).flatten();
    selected.map(|(pointer, _)| pointer).collect()
}

/// Like [`difference::fields`], with the marked fields masked.
#[must_use]
pub fn fields(before: &Json, after: &Json) -> Vec<Field> {
    let paths = paths(&[before, after]);
    if paths.is_empty() {
        return difference::fields(before, after);
    }
    // Mask before comparing, because the path of a difference contains map keys and the names of list items.
    let (mut old, mut new) = (before.clone(), after.clone());
    let set = |manifest: &mut Json, pointer: &str, text: &str| {
        if let Some(value) = manifest.pointer_mut(pointer) {
            *value = text.into();
        }
    };
    for path in &paths {
        let was = select(before, path);
        was.iter().for_each(|(pointer, _)| set(&mut old, pointer, MASK));
        for (index, (pointer, value)) in select(after, path).into_iter().enumerate() {
            let is_same = was.get(index).is_some_and(|(_, earlier)| *earlier == value);
            set(&mut new, &pointer, if is_same { MASK } else { CHANGED });
        }
    }
    let mut fields = difference::fields(&old, &new);
    fields.iter_mut().filter_map(|field| field.after.as_mut()).for_each(mask_changed);
    fields
}

fn mask_changed(value: &mut Json) {
    match value {
        Json::String(text) if text == CHANGED => *text = MASK.into(),
        Json::Array(items) => items.iter_mut().for_each(mask_changed),
        Json::Object(fields) => fields.values_mut().for_each(mask_changed),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::live_diff::{Change, compare};

    fn pod(marks: &str, image: &str, env: &Json) -> Json {
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "annotations": {ANNOTATION: marks}},
               "spec": {"containers": [{"name": "web", "image": image, "env": env}]}})
    }

    const PASSWORD: &str = r#"["/spec/containers/web/env/PASSWORD/value"]"#;

    #[test]
    fn masks_only_marked_fields() {
        let before = pod(PASSWORD, "web:1", &json!([{"name": "PASSWORD", "value": "hunter2"}]));
        let after = pod(PASSWORD, "web:2", &json!([{"name": "PASSWORD", "value": "hunter3"}]));
        let field = |path: &str, before: &str, after: &str| Field {
            path: format!("/spec/containers[web]/{path}"),
            before: Some(before.into()),
            after: Some(after.into()),
        };
        assert_eq!(
            fields(&before, &after),
            [field("env[PASSWORD]/value", MASK, MASK), field("image", "web:1", "web:2")]
        );
        assert_eq!(fields(&before, &before), []);
    }

    #[test]
    fn masks_generated_values_outside_secrets() {
        let with = |password: &str| {
            let env = json!([{"name": "DB", "value": format!("pg://{password}")}, {"name": "MODE", "value": "fast"}]);
            let places = json!([["key", "/spec/containers/0/env/0/value", 5, 12]]).to_string();
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"annotations": {generated::GENERATED: places}},
                   "spec": {"containers": [{"name": "web", "env": env}]}})
        };
        let (old, new) = (with("hunter2"), with("hunter3"));
        assert_eq!(Vec::from_iter(paths(&[&old])), ["/spec/containers/web/env/DB/value"]);
        let shown = format!("{:?} {:?}", fields(&old, &new), compare(&old, &new));
        assert!(shown.contains(MASK) && !shown.contains("hunter"), "{shown}");
        assert_eq!(Redactor::of(&old).map(|one| one.redact("denied hunter2")).as_deref(), Some("denied ***"));

        let mut injected = old.clone();
        injected["metadata"]["uid"] = "1".into();
        injected["spec"]["containers"] = json!([{"name": "proxy"}, old["spec"]["containers"][0]]);
        assert_eq!(Vec::from_iter(hidden_pointers(&injected, &Json::Null)), ["/spec/containers/1/env/0/value"]);
    }

    #[test]
    fn hides_values_that_only_one_side_marks() {
        let marked = pod(PASSWORD, "web:1", &json!([{"name": "PASSWORD", "value": "hunter2"}]));
        let moved = pod("[]", "web:1", &json!([{"name": "A", "value": "b"}, {"name": "PASSWORD", "value": "hunter2"}]));
        let mut keyed = pod("not a list", "web:1", &Json::Null);
        keyed["spec"]["hunter2"] = true.into();
        for other in [&moved, &pod("[]", "web:1", &Json::Null), &keyed] {
            for (before, after) in [(&marked, other), (other, &marked)] {
                let (stored, live) = (fields(before, after), compare(before, after));
                assert!(!stored.is_empty() && matches!(&live, Change::Fields { fields, .. } if !fields.is_empty()));
                let shown = format!("{stored:?} {live:?}");
                assert!(!shown.contains("hunter2") && !shown.contains("changed"), "{shown}");
            }
        }
    }
}
