//! The live diff behind `drover diff`: the hub requests it over the sync stream, and the spoke compares live and
//! desired objects.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use crate::printable::truncate;
use crate::{Digest, Identity, decrypted, difference, json_pointer, limits};

/// Replaces a secret value.
pub const MASK: &str = "***";

/// The differences between a bundle's live and desired objects in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BundleDiff {
    /// The generation in which the bundle received its assignment.
    pub generation: u64,
    /// The variant that was compared; `None` if the bundle is being removed.
    pub variant: Option<Digest>,
    /// The objects that differ.
    pub objects: Vec<ObjectDiff>,
    /// Number of objects that match.
    pub unchanged: u64,
    /// Number of objects that were not compared because of the object or time limit.
    pub skipped: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectDiff {
    pub object: Identity,
    pub change: Change,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The object does not exist and would be created.
    Missing,
    /// The object is no longer in the bundle and would be pruned.
    Unwanted,
    /// An apply would change these fields.
    Fields {
        /// Sorted by pointer.
        fields: Vec<FieldDiff>,
        /// Number of further fields that were omitted.
        more: u64,
    },
    /// The comparison failed for this reason, which never includes object content.
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldDiff {
    /// JSON pointer.
    pub pointer: String,
    /// The live value as JSON, truncated to [`limits::LIVE_DIFF_VALUE_BYTES_MAX`]; `None` if absent.
    pub live: Option<String>,
    /// The value after an apply; `None` if absent.
    pub bound: Option<String>,
}

/// Lists the fields that an apply would change; `bound` is the object as it would be afterwards. Server-managed fields
/// are ignored. Secret values and decrypted values are masked.
#[must_use]
pub fn compare(live: &Json, bound: &Json) -> Change {
    let is = |field: &str, text: &str| bound.get(field).and_then(Json::as_str) == Some(text);
    let (is_secret, hidden) = (is("apiVersion", "v1") && is("kind", "Secret"), decrypted::hidden_pointers(live, bound));
    let mut compared = Comparison { is_secret, hidden, ..Comparison::default() };
    compared.walk(&mut String::new(), Some(live), Some(bound));
    let more = compared.fields.len().saturating_sub(limits::LIVE_DIFF_FIELDS_MAX);
    let fields: Vec<FieldDiff> = compared.fields.into_values().take(limits::LIVE_DIFF_FIELDS_MAX).collect();
    Change::Fields { fields, more: more as u64 }
}

/// Fields that the API server maintains.
const SERVER_MANAGED_FIELDS: [&str; 4] =
    ["/metadata/managedFields", "/metadata/resourceVersion", "/metadata/generation", "/status"];

#[derive(Default)]
struct Comparison {
    is_secret: bool,
    /// Pointers of the fields that depend on decrypted values.
    hidden: BTreeSet<String>,
    fields: BTreeMap<String, FieldDiff>,
}

impl Comparison {
    fn walk(&mut self, pointer: &mut String, live: Option<&Json>, bound: Option<&Json>) {
        if live == bound || SERVER_MANAGED_FIELDS.contains(&pointer.as_str()) {
            return;
        }
        let depth = pointer.len();
        match (live, bound) {
            // Even the keys below it may be secret.
            _ if self.hidden.contains(pointer.as_str()) => self.record(pointer, live, bound),
            (Some(Json::Object(live)), Some(Json::Object(bound))) => {
                let new = bound.keys().filter(|key| !live.contains_key(*key));
                for key in live.keys().chain(new) {
                    json_pointer::push(pointer, key);
                    self.walk(pointer, live.get(key), bound.get(key));
                    pointer.truncate(depth);
                }
            }
            (Some(Json::Array(live)), Some(Json::Array(bound))) => {
                for at in 0..live.len().max(bound.len()) {
                    pointer.push_str(&format!("/{at}"));
                    self.walk(pointer, live.get(at), bound.get(at));
                    pointer.truncate(depth);
                }
            }
            _ => self.record(pointer, live, bound),
        }
    }

    fn record(&mut self, pointer: &str, live: Option<&Json>, bound: Option<&Json>) {
        let is_within =
            |hidden: &String| hidden.strip_prefix(pointer).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let is_hidden = self.hidden.iter().any(is_within);
        // Annotations are masked too, because a tool may store the whole Secret in one. When all of `data` is added or
        // removed, its key names are masked along with it.
        let render = |value: &Json| match is_hidden || self.is_secret && !difference::is_public_secret_field(pointer) {
            true => MASK.to_owned(),
            false => truncate(value.to_string(), limits::LIVE_DIFF_VALUE_BYTES_MAX),
        };
        let shown = truncate(pointer.to_owned(), limits::LIVE_DIFF_POINTER_BYTES_MAX);
        let field = FieldDiff { pointer: shown, live: live.map(render), bound: bound.map(render) };
        self.fields.insert(pointer.to_owned(), field);
    }
}

impl ObjectDiff {
    /// The approximate encoded size.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let Identity { kind, namespace, name } = &self.object;
        let own = kind.group.len() + kind.kind.len() + namespace.len() + name.len() + 64;
        let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        own + match &self.change {
            Change::Missing | Change::Unwanted => 0,
            Change::Unknown(reason) => reason.len(),
            Change::Fields { fields, .. } => {
                fields.iter().map(|field| field.pointer.len() + text(&field.live) + text(&field.bound) + 32).sum()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn fields(live: &Json, bound: &Json) -> Vec<(String, Option<String>, Option<String>)> {
        match compare(live, bound) {
            Change::Fields { fields, more: 0 } => {
                fields.into_iter().map(|field| (field.pointer, field.live, field.bound)).collect()
            }
            other => vec![(format!("{other:?}"), None, None)],
        }
    }

    fn line(pointer: &str, live: Option<&str>, bound: Option<&str>) -> (String, Option<String>, Option<String>) {
        (pointer.into(), live.map(Into::into), bound.map(Into::into))
    }

    #[test]
    fn lists_changed_fields() {
        let live = json!({"metadata": {"name": "a", "resourceVersion": "1", "managedFields": [1], "labels": {"x/y~": "1"}},
            "spec": {"list": [1, {"a": 1}], "gone": {"deep": true}}, "status": {"ready": 1}});
        let bound = json!({"metadata": {"name": "a", "resourceVersion": "2", "labels": {"x/y~": "2"}},
            "spec": {"list": [1, {"a": 2}, 3]}, "status": {"ready": 2}});
        assert_eq!(
            fields(&live, &bound),
            [
                line("/metadata/labels/x~1y~0", Some("\"1\""), Some("\"2\"")),
                line("/spec/gone", Some("{\"deep\":true}"), None),
                line("/spec/list/1/a", Some("1"), Some("2")),
                line("/spec/list/2", None, Some("3")),
            ]
        );
        assert_eq!(fields(&live, &live), []);
    }

    #[test]
    fn masks_secret_values() {
        let secret = |data: Json, note: &str, tier: &str| {
            json!({"apiVersion": "v1", "kind": "Secret", "data": data,
                "metadata": {"annotations": {"note": note}, "labels": {"tier": tier}}})
        };
        let live = secret(json!({"key": "b25l", "gone": "eA=="}), "one", "a");
        let bound = secret(json!({"key": "dHdv", "new": "eQ=="}), "two", "b");
        let diffs = [
            line("/data/gone", Some(MASK), None),
            line("/data/key", Some(MASK), Some(MASK)),
            line("/data/new", None, Some(MASK)),
            line("/metadata/annotations/note", Some(MASK), Some(MASK)),
            line("/metadata/labels/tier", Some("\"a\""), Some("\"b\"")),
        ];
        assert_eq!(fields(&live, &bound), diffs);
        let none = secret(Json::Null, "two", "b");
        assert_eq!(fields(&none, &bound), [line("/data", Some(MASK), Some(MASK))]);
    }

    #[test]
    fn truncates_long_values_and_field_lists() {
        let long = json!({"a": "ü".repeat(limits::LIVE_DIFF_VALUE_BYTES_MAX)});
        let diffs = fields(&long, &json!({}));
        let value =
            diffs[0].1.as_ref().map(|text| (text.len() <= limits::LIVE_DIFF_VALUE_BYTES_MAX, text.ends_with('…')));
        assert_eq!(value, Some((true, true)));
        let many: serde_json::Map<String, Json> =
            (0..limits::LIVE_DIFF_FIELDS_MAX + 3).map(|n| (format!("f{n:05}"), json!(1))).collect();
        assert!(matches!(compare(&Json::Object(many), &json!({})), Change::Fields { fields, more: 3 }
            if fields.len() == limits::LIVE_DIFF_FIELDS_MAX));
    }
}
