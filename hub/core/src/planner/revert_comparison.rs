//! Decides whether later content has undone a part of a change: a variable, an object, a field or a line of text.
//!
//! | before | changed | later | undone |
//! |---|---|---|---|
//! | `web:1`, 2 replicas | `web:2`, 2 replicas | `web:3`, 2 replicas | no: a newer image stands in |
//! | `web:1`, 2 replicas | `web:2`, 2 replicas | `web:2`, 5 replicas | no |
//! | `web:1`, 2 replicas | `web:2`, 2 replicas | `web:1`, 5 replicas | yes |

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::goal::Pair;
use proto_model::difference::{self, Field};
use proto_model::{Digest, Identity, Variables, Variant, object};
use serde_json::Value as Json;

use super::guard::Facts;

/// Before the change, with it, and later.
type Versions<T> = [T; 3];

#[derive(Default)]
pub struct RevertComparison {
    variants: BTreeMap<Versions<Digest>, Option<bool>>,
    variables: BTreeMap<Versions<Digest>, Option<bool>>,
}

impl RevertComparison {
    #[must_use]
    pub fn compared_variants(&self) -> usize {
        self.variants.len()
    }

    /// `None` if a body is missing.
    pub fn is_undone(&mut self, facts: &dyn Facts, pairs: Versions<Pair>) -> Option<bool> {
        let tables = pairs.map(|pair| pair.variables);
        let variants = pairs.map(|pair| pair.variant);
        let by_variable = by_equality(&tables)
            .or_else(|| *self.variables.entry(tables).or_insert_with(|| has_variable_back(facts, tables)))?;
        if by_variable {
            return Some(true);
        }
        by_equality(&variants)
            .or_else(|| *self.variants.entry(variants).or_insert_with(|| has_field_back(facts, variants)))
    }
}

/// `None` if all three differ, so that their parts decide.
fn by_equality<T: PartialEq>([before, changed, later]: &Versions<T>) -> Option<bool> {
    if before == changed || later == changed {
        return Some(false);
    }
    (later == before).then_some(true)
}

/// A variable that comes or goes does so with the field that uses it.
fn has_variable_back(facts: &dyn Facts, tables: Versions<Digest>) -> Option<bool> {
    let none = Variables::default();
    let read =
        |table: Digest| if table == none.digest() { Some(none.clone().into()) } else { facts.variable_table(&table) };
    let [before, changed, later] = tables.map(read);
    let (before, changed, later) = (before?, changed?, later?);
    let mut changes = before.0.iter().filter(|(name, old)| changed.0.get(*name).is_some_and(|new| new != *old));
    Some(changes.any(|(name, old)| later.0.get(name) == Some(old)))
}

fn has_field_back(facts: &dyn Facts, variants: Versions<Digest>) -> Option<bool> {
    let [before, changed, later] = variants.map(|digest| Variant::decode(&facts.body(&digest)?).ok());
    let variants = [before?, changed?, later?];
    let settings = variants.each_ref().map(|variant| serde_json::to_value(&variant.settings).unwrap_or_default());
    if is_part_undone(settings.each_ref()) {
        return Some(true);
    }
    let [before, changed, later] = variants.each_ref().map(|variant| BTreeSet::from_iter(&variant.objects));
    let untouched = &before & &changed;
    let [before, changed, later] = [before, changed, later].map(|objects| manifests(facts, &objects - &untouched));
    let (before, changed, later) = (before?, changed?, later?);
    let successor = |object: &Identity| {
        let is_new = |other: &Identity| !before.contains_key(other) && !changed.contains_key(other);
        later.iter().find(|(other, _)| other.kind == object.kind && is_new(other)).map(|(_, manifest)| manifest)
    };
    let is_undone = |object: &Identity| match [&before, &changed, &later].map(|objects| objects.get(object)) {
        // It may have been renamed since.
        [Some(before), Some(changed), later] => {
            later.or_else(|| successor(object)).is_some_and(|later| is_part_undone([before, changed, later]))
        }
        // A Job cannot be updated, so each version of it has its own name.
        [None, Some(_), None] => !object.kind.is("batch", "Job") || successor(object).is_none(),
        [Some(_), None, Some(_)] => true,
        _ => false,
    };
    Some(before.keys().chain(changed.keys()).any(is_undone))
}

fn manifests(facts: &dyn Facts, objects: BTreeSet<&Digest>) -> Option<BTreeMap<Identity, Json>> {
    let read = |digest| {
        let manifest: Json = serde_json::from_slice(&facts.body(digest)?).ok()?;
        let identity = object::identity(&manifest).ok()?;
        Some((without_generated_hash(&identity).unwrap_or(identity), manifest))
    };
    objects.into_iter().map(read).collect()
}

fn is_part_undone(versions: Versions<&Json>) -> bool {
    by_equality(&versions).unwrap_or_else(|| {
        let [before, changed, later] = versions;
        let remaining = difference::fields(before, later);
        difference::fields(before, changed).iter().any(|change| {
            match remaining.iter().find(|other| contains(other, change) || contains(change, other)) {
                Some(same) if same.path == change.path => has_items_back(change, same),
                Some(_) => false,
                None => true,
            }
        })
    })
}

fn contains(outer: &Field, inner: &Field) -> bool {
    inner.path.strip_prefix(&outer.path).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '[']))
}

/// For a text of several lines or a list without names: whether its removed items are back, and its added ones gone.
fn has_items_back(change: &Field, remaining: &Field) -> bool {
    let [Some(before), Some(changed), Some(later)] = [&change.before, &change.after, &remaining.after].map(Items::of)
    else {
        return false;
    };
    before.neighbours != changed.neighbours
        && (&before.values - &changed.values).is_subset(&later.values)
        && (&changed.values - &before.values).is_disjoint(&later.values)
        && (&changed.neighbours - &before.neighbours).is_disjoint(&later.neighbours)
}

struct Items {
    values: BTreeSet<String>,
    /// They show the order, and tell equal items apart. `None` stands for either end.
    neighbours: BTreeSet<[Option<String>; 2]>,
}

impl Items {
    fn of(value: &Option<Json>) -> Option<Self> {
        let list: Vec<String> = match value.as_ref()? {
            Json::String(text) => text.lines().map(str::to_owned).collect(),
            Json::Array(list) => list.iter().map(Json::to_string).collect(),
            _ => return None,
        };
        let items = || list.iter().cloned().map(Some);
        let neighbours = [None].into_iter().chain(items()).zip(items().chain([None])).map(Into::into).collect();
        Some(Self { neighbours, values: list.into_iter().collect() })
    }
}

/// `None` unless the name may be that of a Kustomize generator's ConfigMap or Secret.
#[must_use]
pub fn without_generated_hash(object: &Identity) -> Option<Identity> {
    let (stem, hash) = object.name.rsplit_once('-')?;
    let has_generator = object.kind.is("", "ConfigMap") || object.kind.is("", "Secret");
    let is_hash = hash.len() == 10 && hash.chars().all(|letter| "2456789bcdfghkmt".contains(letter));
    (has_generator && is_hash).then(|| Identity { name: format!("{stem}-"), ..object.clone() })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use hub_desired::removals::Identities;
    use serde_json::json;

    use super::*;

    #[derive(Default)]
    struct Store(BTreeMap<Digest, Arc<[u8]>>);

    impl Store {
        fn put(&mut self, body: Vec<u8>) -> Digest {
            let digest = Digest::of(&body);
            self.0.insert(digest, body.into());
            digest
        }
    }

    impl Facts for Store {
        fn identities(&self, _: &Pair) -> Option<Arc<Identities>> {
            None
        }

        fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
            self.0.get(digest).cloned()
        }
    }

    fn is_undone(versions: Versions<Vec<Json>>) -> Option<bool> {
        let mut store = Store::default();
        let pairs = versions.map(|manifests| {
            let objects = manifests.iter().map(|manifest| store.put(manifest.to_string().into_bytes())).collect();
            let variant = store.put(Variant { objects, ..Variant::default() }.encode());
            Pair { variant, variables: Variables::default().digest() }
        });
        RevertComparison::default().is_undone(&store, pairs)
    }

    fn named(kind: &str, name: &str, data: &Json) -> Json {
        let version = if kind == "Job" { "batch/v1" } else { "v1" };
        json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "data": data})
    }

    #[test]
    fn fields_lines_and_list_items_are_undone_beside_other_changes() {
        for (versions, expected) in [
            (json!([{"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 1, "b": 2}]), true),
            (json!([{"a": 1, "b": 1}, {"a": 2, "b": 1}, {"a": 2, "b": 2}]), false),
            (json!([{"a": "1"}, {"a": "2"}, {"a": "3"}]), false),
            (json!([{"a": 1, "ab": 1}, {"a": 2, "ab": 1}, {"a": 1, "ab": 2}]), true),
            (json!([{}, {"a": {"x": 1}}, {"a": {"x": 2}}]), false),
            (json!([{"a": {"x": 1}}, {"a": {"x": 2}}, {}]), false),
            (json!([{}, {"a": 1}, {"b": 1}]), true),
            (json!([{"t": "x=1\ny=1"}, {"t": "x=2\ny=1"}, {"t": "x=1\ny=2"}]), true),
            (json!([{"t": "x=1\ny=1"}, {"t": "x=2\ny=1"}, {"t": "x=3\ny=2"}]), false),
            (json!([{"t": "a\nb\nx=1"}, {"t": "b\na\nx=1"}, {"t": "a\nb\nx=2"}]), true),
            (json!([{"t": "a\nb\nx=1"}, {"t": "b\na\nx=1"}, {"t": "b\na\nx=2"}]), false),
            (json!([{"t": "a\noff\nb\non"}, {"t": "a\non\nb\non"}, {"t": "a\non\nb\noff"}]), false),
            (json!([{"l": ["-v"]}, {"l": ["-v", "-x"]}, {"l": ["-v", "-y"]}]), true),
            (json!([{"l": ["-v"]}, {"l": ["-v", "-x"]}, {"l": ["-x", "-y"]}]), false),
        ] {
            let manifests = [0, 1, 2].map(|at| vec![named("ConfigMap", "web", &versions[at])]);
            assert_eq!(is_undone(manifests), Some(expected), "{versions}");
        }
    }

    #[test]
    fn object_that_is_replaced_under_a_new_name_is_not_undone() {
        let generated = |hash: &str, data: Json| vec![named("ConfigMap", &format!("web-{}", hash.repeat(10)), &data)];
        let versions =
            |later| [generated("b", json!({"a": 1})), generated("c", json!({"a": 2})), generated("d", later)];
        assert_eq!(is_undone(versions(json!({"a": 3}))), Some(false));
        assert_eq!(is_undone(versions(json!({"a": 1, "b": 1}))), Some(true));
        let renamed =
            |later| [("a", 1), ("a", 2), ("b", later)].map(|(name, value)| vec![named("Service", name, &json!(value))]);
        assert_eq!([1, 2].map(|later| is_undone(renamed(later))), [Some(true), Some(false)]);
        for (kind, expected) in [("Job", false), ("Service", true)] {
            let versions = ["v1", "v2", "v3"].map(|name| vec![named(kind, name, &Json::Null)]);
            assert_eq!(is_undone(versions), Some(expected), "{kind}");
        }
    }

    #[test]
    fn missing_content_decides_nothing() {
        let pairs = [b"1", b"2", b"3"].map(|name| Pair { variant: Digest::of(name), variables: Digest::default() });
        assert_eq!(RevertComparison::default().is_undone(&Store::default(), pairs), None);
    }
}
