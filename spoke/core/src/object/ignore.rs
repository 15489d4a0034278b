//! Implements `ignore`: fields that a bundle sets on creation and leaves alone afterwards.
//!
//! An update omits such a field if another manager owns it. Otherwise it sends the live value, because server-side
//! apply would remove an omitted field that has no other owner.

use std::collections::BTreeSet;

use proto_model::variant::Ignore;
use proto_model::{Identity, json_pointer};
use serde_json::Value as Json;

use crate::object::managed_fields::{Entry, entries, item_index};

/// The field that autoscalers set.
pub(crate) const REPLICAS: &str = "/spec/replicas";

/// The path of a manifest field, as map keys and list indexes.
pub(crate) type Path = Vec<Segment>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Segment {
    Key(String),
    Index(usize),
}

/// The JSON pointers of a manifest's ignored fields. They may contain `*`.
pub(crate) fn pointers<'a>(rules: &'a [Ignore], identity: &Identity, manifest: &Json) -> BTreeSet<&'a str> {
    let matching = rules.iter().filter(|rule| rule.selects(identity, manifest));
    matching.flat_map(|rule| rule.fields.iter().map(String::as_str)).collect()
}

/// Builds the manifest for updating a live object. If it includes a live value, it also includes the resourceVersion at
/// which that was read, so that a concurrent change causes a conflict and a retry.
pub(crate) fn for_update(manifest: &Json, live: &Json, ours: &str, pointers: &BTreeSet<&str>) -> Json {
    let paths: BTreeSet<Path> = pointers.iter().flat_map(|pointer| paths(manifest, pointer)).collect();
    let mut update = manifest.clone();
    let mut has_live_value = false;
    // Go in reverse, so that removing a list item does not shift the remaining indexes.
    for path in paths.iter().rev() {
        let is_owned_by_other = entries(live)
            .filter(|entry| !entry.is_applied_by(ours))
            .any(|entry| owned_at(entry, manifest, path).is_some());
        let own =
            entries(live).filter(|entry| entry.is_applied_by(ours)).find_map(|entry| owned_at(entry, manifest, path));
        let value = live_value(manifest, live, path).and_then(|value| match own {
            // Omitting a map or list would remove the parts that nobody else owns.
            Some(fields) if has_parts(fields) => Some(owned_part(fields, value)),
            _ => (!is_owned_by_other).then(|| value.clone()),
        });
        match value {
            Some(value) => {
                has_live_value = true;
                set(&mut update, path, value);
            }
            None => remove(&mut update, path),
        }
    }
    if has_live_value && let Some(version) = live.pointer("/metadata/resourceVersion") {
        update["metadata"]["resourceVersion"] = version.clone();
    }
    update
}

fn has_parts(fields: &Json) -> bool {
    fields.as_object().is_some_and(|steps| steps.keys().any(|step| step != "."))
}

/// The part of a live value that a field set names.
fn owned_part(fields: &Json, value: &Json) -> Json {
    match value {
        Json::Object(map) if has_parts(fields) => {
            let part = |(key, child): (&String, &Json)| {
                Some((key.clone(), owned_part(fields.get(format!("f:{key}"))?, child)))
            };
            Json::Object(map.iter().filter_map(part).collect())
        }
        Json::Array(items) if has_parts(fields) => {
            let part = |(index, item)| Some(owned_part(&fields[step_of(fields, value, index)?], item));
            items.iter().enumerate().filter_map(part).collect()
        }
        _ => value.clone(),
    }
}

/// Expands a pointer to the manifest fields that it matches.
pub(crate) fn paths(manifest: &Json, pointer: &str) -> Vec<Path> {
    let mut found = vec![(Path::new(), manifest)];
    for name in json_pointer::keys(pointer) {
        let mut next = Vec::new();
        for (path, value) in found {
            let with = |segment| path.iter().cloned().chain([segment]).collect::<Path>();
            match value {
                Json::Object(map) => {
                    let keys = map.iter().filter(|(key, _)| name == "*" || **key == name);
                    next.extend(keys.map(|(key, value)| (with(Segment::Key(key.clone())), value)));
                }
                Json::Array(items) => {
                    let is_selected = |index: &usize| name == "*" || name.parse() == Ok(*index);
                    let selected = items.iter().enumerate().filter(|(index, _)| is_selected(index));
                    next.extend(selected.map(|(index, value)| (with(Segment::Index(index)), value)));
                }
                _ => {}
            }
        }
        found = next;
    }
    found.into_iter().map(|(path, _)| path).filter(|path| !path.is_empty()).collect()
}

/// The fields of maps at any depth that satisfy a predicate.
pub(crate) fn fields_where(manifest: &Json, matches: &dyn Fn(&Path, &Json) -> bool) -> Vec<Path> {
    fn collect(value: &Json, matches: &dyn Fn(&Path, &Json) -> bool, path: &mut Path, found: &mut Vec<Path>) {
        let fields = value.as_object().into_iter().flatten().map(|(key, child)| (Segment::Key(key.clone()), child));
        let items =
            value.as_array().into_iter().flatten().enumerate().map(|(index, child)| (Segment::Index(index), child));
        for (segment, child) in fields.chain(items) {
            path.push(segment);
            if value.is_object() && matches(path, child) {
                found.push(path.clone());
            }
            collect(child, matches, path, found);
            path.pop();
        }
    }
    let mut found = Vec::new();
    collect(manifest, matches, &mut Path::new(), &mut found);
    found
}

/// The length of the path to what another manager owns: the field, or an atomic list or map that contains it.
pub(crate) fn depth_owned_by_other(manifest: &Json, live: &Json, ours: &str, path: &Path) -> Option<usize> {
    let is_leaf = |fields: &Json| fields.as_object().is_some_and(serde_json::Map::is_empty);
    entries(live).filter(|entry| !entry.is_applied_by(ours)).find_map(|entry| {
        (1..=path.len()).find(|length| owned_at(entry, manifest, &path[..*length]).is_some_and(is_leaf))
    })
}

/// The field set that a manager owns at and below a field.
fn owned_at<'a>(entry: Entry<'a>, manifest: &Json, path: &[Segment]) -> Option<&'a Json> {
    let (mut fields, mut value) = (entry.fields()?, manifest);
    for segment in path {
        let next = match segment {
            Segment::Key(key) => fields.get(format!("f:{key}")).zip(value.get(key)),
            Segment::Index(index) => {
                step_of(fields, value, *index).and_then(|step| fields.get(step)).zip(value.get(index))
            }
        };
        (fields, value) = next?;
    }
    Some(fields)
}

/// The FieldsV1 step that identifies a list item in a field set.
fn step_of<'a>(fields: &'a Json, list: &Json, index: usize) -> Option<&'a str> {
    let steps = fields.as_object()?.keys();
    steps.map(String::as_str).find(|step| item_index(list, step) == Some(index))
}

/// The live value of a manifest field. List items are matched by the key that any manager uses for them, or else by
/// index.
fn live_value<'a>(manifest: &Json, live: &'a Json, path: &Path) -> Option<&'a Json> {
    let (mut desired, mut actual) = (manifest, live);
    let mut sets: Vec<&Json> = entries(live).filter_map(Entry::fields).collect();
    for segment in path {
        match segment {
            Segment::Key(key) => {
                (desired, actual) = (desired.get(key)?, actual.get(key)?);
                let step = format!("f:{key}");
                sets = sets.into_iter().filter_map(|fields| fields.get(&step)).collect();
            }
            Segment::Index(index) => {
                let step = sets.iter().find_map(|fields| step_of(fields, desired, *index)).map(str::to_owned);
                let position = step.as_deref().map_or(Some(*index), |step| item_index(actual, step))?;
                (desired, actual) = (desired.get(index)?, actual.get(position)?);
                sets = sets.into_iter().filter_map(|fields| fields.get(step.as_deref()?)).collect();
            }
        }
    }
    Some(actual)
}

fn parent<'a>(value: &'a mut Json, path: &Path) -> Option<&'a mut Json> {
    let (_, ancestors) = path.split_last()?;
    ancestors.iter().try_fold(value, |value, segment| match segment {
        Segment::Key(key) => value.get_mut(key),
        Segment::Index(index) => value.get_mut(index),
    })
}

pub(crate) fn set(manifest: &mut Json, path: &Path, value: Json) {
    let last = path.last().cloned();
    let position = parent(manifest, path).zip(last).and_then(|(ancestors, last)| match last {
        Segment::Key(key) => ancestors.get_mut(&key),
        Segment::Index(index) => ancestors.get_mut(index),
    });
    if let Some(position) = position {
        *position = value;
    }
}

pub(crate) fn remove(manifest: &mut Json, path: &Path) {
    let last = path.last().cloned();
    match (parent(manifest, path), last) {
        (Some(Json::Object(map)), Some(Segment::Key(key))) => drop(map.remove(&key)),
        (Some(Json::Array(items)), Some(Segment::Index(index))) if index < items.len() => drop(items.remove(index)),
        _ => {}
    }
}

/// Pointers of the generated Secret keys whose live values are kept.
pub(crate) fn kept_data(manifest: &Json) -> impl Iterator<Item = String> {
    let keys = proto_model::object::annotation(manifest, proto_model::generated::KEEP_DATA);
    keys.into_iter().flat_map(|keys| keys.split(',')).map(|key| format!("/data/{key}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const OURS: &str = "drover/main/web";

    fn live(others: Json, spec: Json) -> Json {
        json!({"metadata": {"resourceVersion": "7", "managedFields": [
            {"manager": OURS, "operation": "Apply", "fieldsV1": {"f:spec": {"f:replicas": {}}}},
            {"manager": "other", "operation": "Update", "fieldsV1": {"f:spec": others}},
        ]}, "spec": spec})
    }

    fn update_for(manifest: &Json, live: &Json, pointer: &str) -> Json {
        for_update(manifest, live, OURS, &BTreeSet::from([pointer]))
    }

    #[test]
    fn omits_fields_owned_by_others_and_keeps_live_values_of_the_rest() {
        let manifest = json!({"metadata": {"name": "n"}, "spec": {"replicas": 1, "paused": true}});
        let taken = update_for(&manifest, &live(json!({"f:replicas": {}}), json!({"replicas": 5})), REPLICAS);
        assert_eq!(taken, json!({"metadata": {"name": "n"}, "spec": {"paused": true}}));
        let free = update_for(&manifest, &live(json!({"f:other": {}}), json!({"replicas": 5})), REPLICAS);
        assert_eq!(
            free,
            json!({"metadata": {"name": "n", "resourceVersion": "7"}, "spec": {"replicas": 5, "paused": true}})
        );
        let gone = update_for(&manifest, &live(json!({}), json!({})), REPLICAS);
        assert_eq!(gone, json!({"metadata": {"name": "n"}, "spec": {"paused": true}}));
        let absent = update_for(&manifest, &live(json!({}), json!({})), "/spec/never/there");
        assert_eq!(absent, manifest);
    }

    #[test]
    fn matches_list_items_by_key() {
        let manifest =
            json!({"metadata": {}, "spec": {"containers": [{"name": "a", "image": "1"}, {"name": "b", "image": "1"}]}});
        let items = json!({"f:containers": {"k:{\"name\":\"b\"}": {".": {}, "f:image": {}}, "k:{\"name\":\"a\"}": {}}});
        // Another client inserted a container at the front.
        let object = live(
            items,
            json!({"containers": [{"name": "x"}, {"name": "b", "image": "2"}, {"name": "a", "image": "3"}]}),
        );
        let all = update_for(&manifest, &object, "/spec/containers/*/image");
        assert_eq!(all["spec"]["containers"], json!([{"name": "a", "image": "3"}, {"name": "b"}]));
        let second = update_for(&manifest, &object, "/spec/containers/1/image");
        assert_eq!(second["spec"]["containers"], json!([{"name": "a", "image": "1"}, {"name": "b"}]));
        let whole = update_for(&manifest, &object, "/spec/containers/1");
        assert_eq!(whole["spec"]["containers"], json!([{"name": "a", "image": "1"}]));
    }

    #[test]
    fn unescapes_rfc_6901_pointers() {
        let manifest = json!({"metadata": {"annotations": {"a/b": "1", "c": "1"}}});
        let object = json!({"metadata": {"managedFields": [
            {"manager": "o", "operation": "Update", "fieldsV1": {"f:metadata": {"f:annotations": {"f:a/b": {}}}}}]}});
        let left = update_for(&manifest, &object, "/metadata/annotations/a~1b");
        assert_eq!(left, json!({"metadata": {"annotations": {"c": "1"}}}));
    }
}
