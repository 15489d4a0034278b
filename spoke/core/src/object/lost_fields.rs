//! Finds the manifest fields that another manager has taken from us, and removes them from a manifest.

use std::collections::BTreeSet;

use proto_model::json_pointer;
use serde_json::{Map, Value as Json};

use crate::object::ignore::{Path, Segment, remove};
use crate::object::managed_fields::value_at;

/// The fields that a manifest sets but a field set lacks. Maps are always searched field by field; a list that is
/// missing entirely counts as one field.
pub(crate) fn lacking(fields: &Json, manifest: &Json) -> BTreeSet<Path> {
    let mut found = BTreeSet::new();
    for (key, value) in manifest.as_object().into_iter().flatten() {
        match key.as_str() {
            "apiVersion" | "kind" => {}
            "metadata" => {
                let (children, at) = (fields.get("f:metadata"), vec![Segment::Key(key.clone())]);
                for (key, value) in value.as_object().into_iter().flatten() {
                    let is_server_field = ["name", "namespace", "uid", "resourceVersion"].contains(&key.as_str());
                    if !is_server_field {
                        visit_field(children, &at, key, value, &mut found);
                    }
                }
            }
            _ => visit_field(Some(fields), &Path::new(), key, value, &mut found),
        }
    }
    found
}

fn visit_field(fields: Option<&Json>, parent: &Path, key: &str, value: &Json, found: &mut BTreeSet<Path>) {
    let path: Path = parent.iter().cloned().chain([Segment::Key(key.to_owned())]).collect();
    match (fields.and_then(|fields| fields.get(format!("f:{key}"))), value) {
        // Null values and empty maps have no owner.
        (_, Json::Null) => {}
        (Some(children), _) => visit_children(children, path, value, found),
        (None, Json::Object(map)) => map.iter().for_each(|(key, value)| visit_field(None, &path, key, value, found)),
        (None, _) => drop(found.insert(path)),
    }
}

fn visit_children(fields: &Json, path: Path, value: &Json, found: &mut BTreeSet<Path>) {
    let Some(steps) = fields.as_object() else { return };
    let is_atomic = steps.keys().all(|step| step == ".");
    match value {
        _ if is_atomic => {}
        Json::Object(map) => map.iter().for_each(|(key, value)| visit_field(Some(fields), &path, key, value, found)),
        Json::Array(items) => {
            for (at, item) in items.iter().enumerate() {
                let path: Path = path.iter().cloned().chain([Segment::Index(at)]).collect();
                let is_item = |step: &&String| value_at(value, step).is_some_and(|found| found == item);
                match steps.keys().find(is_item).and_then(|step| steps.get(step)) {
                    Some(children) => visit_children(children, path, item, found),
                    None => drop(found.insert(path)),
                }
            }
        }
        _ => {}
    }
}

/// Removes these fields from a manifest, along with any maps that become empty. Applying an empty map could overwrite
/// what other managers have in it.
pub(crate) fn without(manifest: &Json, paths: &BTreeSet<Path>) -> Json {
    let mut rest = manifest.clone();
    // Go in reverse, so that removing a list item does not shift the remaining indexes.
    for path in paths.iter().rev() {
        remove(&mut rest, path);
        let mut parent = path.clone();
        while parent.pop().is_some() && get_path(&rest, &parent).and_then(Json::as_object).is_some_and(Map::is_empty) {
            remove(&mut rest, &parent);
        }
    }
    rest
}

pub(crate) fn get_path<'a>(value: &'a Json, path: &Path) -> Option<&'a Json> {
    path.iter().try_fold(value, |value, segment| match segment {
        Segment::Key(key) => value.get(key),
        Segment::Index(at) => value.get(at),
    })
}

/// Formats a path as a JSON pointer.
pub(crate) fn pointer(path: &Path) -> String {
    let segment = |segment: &Segment| match segment {
        Segment::Key(key) => json_pointer::child("", key),
        Segment::Index(at) => format!("/{at}"),
    };
    path.iter().map(segment).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lacks(fields: &Json, manifest: &Json) -> Vec<String> {
        lacking(fields, manifest).iter().map(pointer).collect()
    }

    #[test]
    fn finds_fields_missing_from_the_field_set() {
        let fields = json!({
            "f:metadata": {"f:labels": {"f:a": {}}},
            "f:spec": {"f:replicas": {}, "f:selector": {}, "f:containers": {"k:{\"name\":\"a\"}": {".": {}, "f:name": {}, "f:image": {}}}},
        });
        let manifest = json!({"apiVersion": "v1", "kind": "X", "metadata": {"name": "n", "labels": {"a": "1"}, "annotations": {}},
            "spec": {"replicas": 1, "selector": {"x": {"y": 1}}, "paused": null, "containers": [{"name": "a", "image": "i"}]}});
        assert_eq!(lacks(&fields, &manifest), [""; 0]);
        for (location, value, lost) in [
            ("/metadata/labels", json!({"a": "1", "b/c": "2"}), "/metadata/labels/b~1c"),
            ("/spec/replicas2", json!(1), "/spec/replicas2"),
            ("/spec/limits", json!({"cpu": {"max": 1}}), "/spec/limits/cpu/max"),
            ("/spec/args", json!(["a", "b"]), "/spec/args"),
            ("/spec/containers", json!([{"name": "a", "image": "i", "tty": true}]), "/spec/containers/0/tty"),
            ("/spec/containers", json!([{"name": "a"}, {"name": "b", "image": "i"}]), "/spec/containers/1"),
        ] {
            let mut more = manifest.clone();
            let (parent, key) = location.rsplit_once('/').unwrap_or_default();
            if let Some(map) = more.pointer_mut(parent) {
                map[key] = value.clone();
            }
            assert_eq!(lacks(&fields, &more), [lost], "{value}");
            let rest = without(&more, &lacking(&fields, &more));
            assert_eq!(lacks(&fields, &rest), [""; 0], "{rest}");
        }
    }

    #[test]
    fn removes_maps_that_become_empty() {
        let manifest = json!({"data": {"a": "1"}, "spec": {"selector": {"x": 1, "y": {"z": 1}}, "empty": {}, "n": 1}});
        let rest = without(&manifest, &lacking(&json!({"f:spec": {"f:n": {}}}), &manifest));
        assert_eq!(rest, json!({"spec": {"empty": {}, "n": 1}}));
    }
}
