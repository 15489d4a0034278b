//! Splits objects into the fields by which the rules tell what a release changes.
//!
//! A field must keep its name while only its value changes. Otherwise each release would remove the fields that the one
//! before has added, which is a revert. So these do not name a field:
//!
//! | Part | Instead |
//! |---|---|
//! | The hash or version in the name of a ConfigMap, Secret or Job | It is the value of `metadata.name` |
//! | The position of a list item that has a `name` | The name of the item before it is a value |
//! | The bundle's default namespace, which differs between stages | It is a value of the settings |
//!
//! **Invariant:** two contents with the same fields deploy the same.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::VariantMeta;
use hub_desired::removals::series;
use hub_releases::facts::{Cell, Field};
use proto_model::{Digest, Identity, hook};
use serde_json::Value as Json;

/// A field within another one.
pub(crate) fn child(parent: Field, name: impl AsRef<[u8]>) -> Field {
    let digest = Digest::of_parts([&parent.to_be_bytes()[..], name.as_ref()]);
    u64::from_be_bytes(digest.0.as_chunks().0[0])
}

/// Like [`child`], for a name that is a digest already.
pub(super) fn within(parent: Field, field: Field) -> Field {
    parent.rotate_left(29).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ field
}

/// The field of each of a variant's objects, in their order.
pub(super) fn of_objects(meta: &VariantMeta) -> Vec<Field> {
    let key = |identity: &Identity, name: &str| {
        let is_default = meta.namespace.as_ref() == Some(&identity.namespace);
        let namespace = if is_default { "." } else { &identity.namespace };
        child(0, format!("{} {namespace} {name}", identity.kind))
    };
    let of_series = |identity: &Identity| series(identity).map(|(.., stem)| key(identity, &stem));
    let mut counts = BTreeMap::<Field, usize>::new();
    meta.objects
        .iter()
        .filter_map(|object| of_series(&object.identity))
        .for_each(|key| *counts.entry(key).or_default() += 1);
    let mut taken = BTreeSet::new();
    let fields = meta.objects.iter().map(|object| {
        let unique = of_series(&object.identity).filter(|key| counts[key] == 1);
        let mut field = unique.unwrap_or_else(|| key(&object.identity, &object.identity.name));
        while !taken.insert(field) {
            field = child(field, "again");
        }
        field
    });
    fields.collect()
}

pub(super) fn of_json(value: &Json) -> Vec<Cell> {
    let mut cells = Vec::new();
    add(0, value, &mut cells);
    cells
}

fn add(field: Field, value: &Json, cells: &mut Vec<Cell>) {
    match value {
        Json::Object(map) if !map.is_empty() => {
            // That stamp is a digest of the other objects, so every commit would seem to touch every hook.
            let own = map.iter().filter(|(key, _)| *key != hook::CONTENT);
            own.for_each(|(key, value)| add(child(field, key), value, cells));
        }
        Json::Array(items) if !items.is_empty() && items.iter().all(Json::is_object) => add_items(field, items, cells),
        _ => cells.push((field, child(0, value.to_string()))),
    }
}

fn add_items(field: Field, items: &[Json], cells: &mut Vec<Cell>) {
    let names = BTreeSet::from_iter(items.iter().filter_map(|item| item["name"].as_str()));
    let mut previous = 0;
    for (index, item) in items.iter().enumerate() {
        let own = match item["name"].as_str() {
            Some(name) if names.len() == items.len() => child(field, format!("[name={name}]")),
            _ => child(field, format!("[{index}]")),
        };
        cells.push((child(own, "[after]"), previous));
        add(own, item, cells);
        previous = own;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changed(before: &Json, after: &Json) -> usize {
        let [before, after] = [before, after].map(|value| BTreeSet::from_iter(of_json(value)));
        BTreeSet::from_iter(before.symmetric_difference(&after).map(|(field, _)| field)).len()
    }

    #[test]
    fn an_inserted_item_changes_only_its_neighbour() {
        let env =
            |names: &[&str]| json!({"env": Vec::from_iter(names.iter().map(|name| json!({"name": name, "value": 1})))});
        // Its name, its value and its place, and the place of `a`.
        assert_eq!(changed(&env(&["a", "b", "c"]), &env(&["new", "a", "b", "c"])), 4);
    }

    #[test]
    fn different_values_have_different_fields() {
        let all = [
            json!({"a": {}}),
            json!({"a": []}),
            json!({"a": null}),
            json!({"a": "1"}),
            json!({"a": 1}),
            json!({"a": [1, 2]}),
            json!({"a": [2, 1]}),
            json!({"a": [{"name": "x"}, {"name": "y"}]}),
            json!({"a": [{"name": "y"}, {"name": "x"}]}),
            json!({"a": [{"name": "x"}, {"name": "x"}]}),
            json!({"a": {"[0]": {"name": "x"}}}),
        ];
        for (index, first) in all.iter().enumerate() {
            all[..index].iter().for_each(|second| assert_ne!(changed(first, second), 0, "{first} {second}"));
        }
    }
}
