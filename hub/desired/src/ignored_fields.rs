//! Predicts what an update leaves unchanged in an existing object, for plans and previews.

use std::collections::BTreeMap;

use proto_model::{Identity, ObjectPolicy, Settings, json_pointer};
use serde_json::Value as Json;

/// The JSON pointers that an update does not write. The empty one stands for the whole object.
#[must_use]
pub fn pointers<'a>(identity: &Identity, manifest: &Json, settings: &'a Settings) -> Vec<&'a str> {
    if ObjectPolicy::read(manifest).is_ok_and(|policy| policy.create_only) {
        return vec![""];
    }
    let rules = settings.ignored_in_updates().filter(|rule| rule.selects(identity, manifest));
    rules.flat_map(|rule| &rule.fields).map(|pointer| &**pointer).collect()
}

/// The object after an update that does not write `pointers`.
#[must_use]
pub fn updated(before: &Json, after: &Json, pointers: &[&str]) -> Json {
    let mut result = after.clone();
    for pointer in pointers {
        restore(&mut result, before, &Vec::from_iter(pointer.split('/').skip(1)));
    }
    result
}

/// Gives the fields that a pointer matches their earlier values.
fn restore(value: &mut Json, before: &Json, pointer: &[&str]) {
    let Some((segment, rest)) = pointer.split_first() else { return value.clone_from(before) };
    let name = json_pointer::key(segment);
    let matches = |key: &str| name == "*" || name == key;
    match value {
        Json::Object(fields) => {
            fields.retain(|key, _| !(rest.is_empty() && matches(key)) || before.get(key).is_some());
            for (key, child) in fields.iter_mut().filter(|(key, _)| matches(key)) {
                restore(child, &before[key], rest);
            }
        }
        Json::Array(items) => {
            // In reverse, so that the first of several items with one name stays.
            let earlier = before.as_array().into_iter().flatten().rev();
            let by_name: BTreeMap<&str, &Json> =
                earlier.filter_map(|item| Some((item["name"].as_str()?, item))).collect();
            for (index, item) in items.iter_mut().enumerate().filter(|(index, _)| matches(&index.to_string())) {
                let same = match item["name"].as_str() {
                    Some(name) => by_name.get(name).copied(),
                    None => before.get(index),
                };
                restore(item, same.unwrap_or(&Json::Null), rest);
            }
        }
        _ => {}
    }
}
