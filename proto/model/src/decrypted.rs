//! Marks the fields of an object that depend on values which the hub decrypted, and masks them for display.
//!
//! The marks are an annotation, so they travel with the object: to the body store, to the spoke and into the cluster.
//!
//! **Invariant:** a comparison hides the marked fields of both sides, because the older side may hold the same secret
//! in another place.

mod redact;

use std::collections::BTreeSet;

use serde_json::Value as Json;

use crate::difference::{self, Field, MASK};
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

/// Appends a step to a path or JSON pointer.
#[must_use]
pub fn child(path: &str, step: &str) -> String {
    format!("{path}/{}", step.replace('~', "~0").replace('/', "~1"))
}

/// The paths that any of the manifests marks.
#[must_use]
pub fn paths(manifests: &[&Json]) -> BTreeSet<String> {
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
    for step in path.split('/').skip(1).map(|step| step.replace("~1", "/").replace("~0", "~")) {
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
