//! Compares two manifests of one object field by field, for display.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

/// One field that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// Keys, each preceded by a slash. List items appear as `[name]` if all have unique names, otherwise as `[0]`.
    pub path: String,
    /// `None` if the field was added.
    pub before: Option<Json>,
    /// `None` if the field was removed.
    pub after: Option<Json>,
}

/// Replaces a secret value.
pub const MASK: &str = "***";

/// The fields in which two manifests differ, in the order of the document.
#[must_use]
pub fn fields(before: &Json, after: &Json) -> Vec<Field> {
    let mut out = Vec::new();
    walk("", Some(before), Some(after), &mut out);
    out
}

/// Whether a field of a Secret may be displayed. This is an allowlist, because a misspelled `stringdata` is still
/// secret and an annotation can contain the whole manifest, as with `kubectl apply`.
#[must_use]
pub fn is_public_secret_field(path: &str) -> bool {
    let public = ["/metadata/labels", "/metadata/name", "/metadata/namespace", "/type", "/immutable"];
    public.iter().any(|start| path.strip_prefix(start).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
}

/// Masks the values of a Secret's fields, leaving only the paths that differ.
#[must_use]
pub fn masked(fields: Vec<Field>) -> Vec<Field> {
    let mask = |field: Field| {
        if is_public_secret_field(&field.path) {
            return field;
        }
        let hide = |value: Option<Json>| value.map(|_| Json::from(MASK));
        Field { path: field.path, before: hide(field.before), after: hide(field.after) }
    };
    fields.into_iter().map(mask).collect()
}

fn walk(path: &str, before: Option<&Json>, after: Option<&Json>, out: &mut Vec<Field>) {
    match (before, after) {
        (before, after) if before == after => {}
        (Some(Json::Object(old)), Some(Json::Object(new))) => {
            let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
            for key in keys {
                walk(&format!("{path}/{key}"), old.get(key), new.get(key), out);
            }
        }
        (Some(Json::Array(old)), Some(Json::Array(new)))
            if let Some(old_items) = by_name(old)
                && let Some(new_items) = by_name(new) =>
        {
            let added = new.iter().filter_map(name_of).filter(|name| !old_items.contains_key(name));
            let at = out.len();
            for name in old.iter().filter_map(name_of).chain(added) {
                walk(&format!("{path}[{name}]"), old_items.get(name).copied(), new_items.get(name).copied(), out);
            }
            if out.len() == at {
                // The same items in a different order.
                out.push(field(path, before, after));
            }
        }
        (Some(Json::Array(old)), Some(Json::Array(new)))
            if old.len() == new.len() && are_all_maps(old) && are_all_maps(new) =>
        {
            for (at, (old, new)) in old.iter().zip(new).enumerate() {
                walk(&format!("{path}[{at}]"), Some(old), Some(new), out);
            }
        }
        _ => out.push(field(path, before, after)),
    }
}

fn field(path: &str, before: Option<&Json>, after: Option<&Json>) -> Field {
    Field { path: path.to_owned(), before: before.cloned(), after: after.cloned() }
}

fn name_of(entry: &Json) -> Option<&str> {
    entry.get("name").and_then(Json::as_str)
}

/// `None` unless each item has a name of its own.
fn by_name(list: &[Json]) -> Option<BTreeMap<&str, &Json>> {
    let items: BTreeMap<&str, &Json> = list.iter().filter_map(|item| Some((name_of(item)?, item))).collect();
    (items.len() == list.len()).then_some(items)
}

fn are_all_maps(list: &[Json]) -> bool {
    list.iter().all(Json::is_object)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn paths(before: &Json, after: &Json) -> Vec<String> {
        fields(before, after).into_iter().map(|field| field.path).collect()
    }

    #[test]
    fn matches_list_items_by_name() {
        let before = json!({"spec": {"replicas": 1, "containers": [{"name": "a", "image": "x"}, {"name": "b"}]}});
        let after = json!({"spec": {"containers": [{"name": "c"}, {"name": "a", "image": "y"}], "paused": true}});
        assert_eq!(
            paths(&before, &after),
            [
                "/spec/containers[a]/image",
                "/spec/containers[b]",
                "/spec/containers[c]",
                "/spec/paused",
                "/spec/replicas"
            ]
        );
    }

    #[test]
    fn reordering_is_a_difference() {
        let (a, b) = (json!({"name": "a"}), json!({"name": "b"}));
        assert_eq!(paths(&json!({"l": [a, b]}), &json!({"l": [b, a]})), ["/l"]);
        assert_eq!(paths(&json!({"l": [1, 2]}), &json!({"l": [1, 2]})), [] as [&str; 0]);
        assert_eq!(paths(&json!([{"p": 1}]), &json!([{"p": 2}])), ["[0]/p"]);
        assert_eq!(paths(&json!([1]), &json!([1, 2])), [""]);
    }

    #[test]
    fn masks_secret_values() {
        let before = json!({"data": {"a": "b25l", "b": "eA=="}, "type": "Opaque"});
        let after = json!({"data": {"a": "dHdv"}, "type": "x", "stringdata": {"c": "geheim"}});
        let found = masked(fields(&before, &after));
        let text = format!("{found:?}");
        assert!(!text.contains("dHdv") && !text.contains("b25l") && !text.contains("geheim"), "{text}");
        assert_eq!(found.len(), 4);
        assert!(found.iter().any(|field| field.path == "/type" && field.after == Some("x".into())));
    }
}
