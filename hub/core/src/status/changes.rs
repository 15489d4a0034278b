//! The changes of a rollout or a rollback: which objects, fields and variables differ, and in which clusters.
//!
//! **Invariant:** no value of a Secret, and no decrypted value, is part of the result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::printable::truncate;
use proto_model::{Digest, Identity, Variables, Variant, ansible, decrypted, difference, object};
use serde_json::Value as Json;

use crate::limits;
use crate::state::command::Pair;
use crate::state::{Bundle, Fleet, RollbackTarget};

/// Unchanged bytes that are kept before the first difference of a long value.
const CONTEXT_BYTES: usize = 200;

/// Reads a body by its digest; `None` if it is not stored.
pub type ReadBody<'a> = &'a dyn Fn(&Digest) -> Option<Arc<[u8]>>;

/// One cluster's content before and after. `None`: the bundle is not deployed there.
#[derive(Clone, Copy, Debug)]
pub struct Transition {
    pub cluster: u32,
    pub before: Option<Pair>,
    pub after: Option<Pair>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub sets: Vec<ChangeSet>,
    /// The number of clusters whose set is not listed.
    pub clusters_omitted: usize,
    /// Each with its clusters. The path is the variable's name.
    pub variables: Vec<(FieldChange, Vec<u32>)>,
    pub variables_omitted: usize,
}

/// The changes in the clusters that go from the same variant to the same variant.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangeSet {
    pub clusters: Vec<u32>,
    pub objects: Vec<ObjectChange>,
    pub objects_omitted: usize,
    pub settings: Vec<FieldChange>,
    /// Whether some content was missing or beyond the limit on reading.
    pub is_incomplete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeKind {
    Removed,
    Changed,
    Added,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ObjectChange {
    pub object: Identity,
    pub kind: ChangeKind,
    pub fields: Vec<FieldChange>,
    pub fields_omitted: usize,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FieldChange {
    pub path: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

/// The transitions of the bundle's current rollout, including those that it has made already.
#[must_use]
pub fn rollout_transitions(fleet: &Fleet, bundle: &Bundle) -> Vec<Transition> {
    let earlier = bundle.releases.iter().rev().nth(1);
    let moved = bundle.rollout.iter().flat_map(|rollout| rollout.previous_pairs.keys());
    let clusters: BTreeSet<u32> = bundle.goal.keys().chain(bundle.assigned.keys()).chain(moved).copied().collect();
    let transition = |cluster: u32| {
        let (assigned, after) = (fleet.assigned(bundle, cluster), fleet.goal(bundle, cluster));
        let before = match (&bundle.rollout, assigned) {
            (Some(rollout), _) => match rollout.previous_pairs.get(&cluster) {
                Some(previous) => previous.and_then(|pair| fleet.pairs.pair(pair)),
                None => assigned,
            },
            // Without a rollout, only the earlier release remembers what an updated cluster had, and not its variables.
            (None, Some(pair)) if assigned == after => {
                let mut variants = earlier.iter().flat_map(|release| &release.clusters);
                variants.find(|(_, members)| members.contains(cluster)).map(|(was, _)| Pair { variant: *was, ..pair })
            }
            (None, _) => assigned,
        };
        Transition { cluster, before, after }
    };
    clusters.into_iter().map(transition).collect()
}

/// The transitions that a rollback would make.
#[must_use]
pub fn rollback_transitions(fleet: &Fleet, bundle: &Bundle, target: &RollbackTarget) -> Vec<Transition> {
    let transition = |&(cluster, pair): &(u32, Pair)| Transition {
        cluster,
        before: fleet.assigned(bundle, cluster),
        after: Some(pair),
    };
    target.pairs.iter().map(transition).collect()
}

#[must_use]
pub fn compare(transitions: &[Transition], read: ReadBody<'_>) -> Changes {
    let mut by_variants: BTreeMap<(Option<Digest>, Option<Digest>), Vec<u32>> = BTreeMap::new();
    let mut by_tables: BTreeMap<(Digest, Digest), Vec<u32>> = BTreeMap::new();
    for Transition { cluster, before, after } in transitions {
        let variants = (before.map(|pair| pair.variant), after.map(|pair| pair.variant));
        if variants.0 != variants.1 {
            by_variants.entry(variants).or_default().push(*cluster);
        }
        if let Some((before, after)) = before.zip(*after).filter(|(old, new)| old.variables != new.variables) {
            by_tables.entry((before.variables, after.variables)).or_default().push(*cluster);
        }
    }
    let mut comparer =
        Comparer { read, read_bytes: limits::CHANGES_READ_BYTES_MAX, text_bytes: limits::CHANGES_TEXT_BYTES_MAX };
    let (variables, omitted) = largest(comparer.variables(by_tables), limits::CHANGED_VARIABLES_MAX);
    let variables_omitted = omitted.len();
    let (listed, omitted) = largest(by_variants, limits::CHANGE_SETS_MAX);
    let sets = listed.into_iter().map(|((before, after), clusters)| {
        let set = comparer.variants(before, after).unwrap_or(ChangeSet { is_incomplete: true, ..<_>::default() });
        ChangeSet { clusters, ..set }
    });
    let clusters_omitted = omitted.iter().map(|(_, clusters)| clusters.len()).sum();
    Changes { sets: sets.collect(), clusters_omitted, variables, variables_omitted }
}

type Groups<K> = Vec<(K, Vec<u32>)>;

/// Splits off the `max` groups with the most clusters.
fn largest<K>(groups: BTreeMap<K, Vec<u32>>, max: usize) -> (Groups<K>, Groups<K>) {
    let mut listed: Groups<K> = groups.into_iter().collect();
    listed.sort_by_key(|(_, clusters)| Reverse(clusters.len()));
    let omitted = listed.split_off(max.min(listed.len()));
    (listed, omitted)
}

/// Holds what is left of the limits of one request.
struct Comparer<'a> {
    read: ReadBody<'a>,
    read_bytes: usize,
    text_bytes: usize,
}

impl Comparer<'_> {
    fn body(&mut self, digest: &Digest) -> Option<Arc<[u8]>> {
        let body = (self.read_bytes > 0).then(|| (self.read)(digest))??;
        self.read_bytes = self.read_bytes.saturating_sub(body.len());
        Some(body)
    }

    fn variables(&mut self, tables: BTreeMap<(Digest, Digest), Vec<u32>>) -> BTreeMap<FieldChange, Vec<u32>> {
        let mut changes: BTreeMap<FieldChange, Vec<u32>> = BTreeMap::new();
        for ((before, after), clusters) in tables {
            let [old, new] = [before, after].map(|digest| Variables::decode(&self.body(&digest)?).ok());
            let (Some(Variables(old)), Some(Variables(new))) = (old, new) else { continue };
            let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
            for name in names.into_iter().filter(|name| old.get(*name) != new.get(*name)) {
                let [before, after] = [&old, &new].map(|table| table.get(name).map(ToString::to_string));
                changes.entry(shortened(name.clone(), before, after)).or_default().extend(&clusters);
            }
        }
        changes
    }

    /// `None` if content is missing. A part of it would show objects as added or removed that are not.
    fn variants(&mut self, before: Option<Digest>, after: Option<Digest>) -> Option<ChangeSet> {
        let mut variant = |digest: Option<Digest>| match digest {
            Some(digest) => Variant::decode(&self.body(&digest)?).ok(),
            None => Some(Variant::default()),
        };
        let (old, new) = (variant(before)?, variant(after)?);
        let mut set = ChangeSet::default();
        if before.is_some() && after.is_some() {
            let [was, now] = [&old, &new].map(|variant| serde_json::to_value(&variant.settings).unwrap_or_default());
            set.settings = self.listed(difference::fields(&was, &now));
        }
        let (old, new) = (self.manifests_only_in(&old, &new)?, self.manifests_only_in(&new, &old)?);
        let kind = |object: &Identity| match (old.contains_key(object), new.contains_key(object)) {
            (true, true) => ChangeKind::Changed,
            (true, false) => ChangeKind::Removed,
            (false, _) => ChangeKind::Added,
        };
        let objects: BTreeSet<_> = old.keys().chain(new.keys()).map(|object| (kind(object), object)).collect();
        set.objects_omitted = objects.len().saturating_sub(limits::CHANGED_OBJECTS_MAX);
        for (kind, object) in objects.into_iter().take(limits::CHANGED_OBJECTS_MAX) {
            let both = old.get(object).zip(new.get(object));
            let all = both.map(|(old, new)| decrypted::fields(old, new)).unwrap_or_default();
            let all = if object.kind.is("", "Secret") { difference::masked(all) } else { all };
            let (total, fields) = (all.len(), self.listed(all));
            let fields_omitted = total - fields.len();
            set.objects.push(ObjectChange { object: object.clone(), kind, fields, fields_omitted });
        }
        Some(set)
    }

    fn manifests_only_in(&mut self, variant: &Variant, other: &Variant) -> Option<BTreeMap<Identity, Json>> {
        let shared: BTreeSet<&Digest> = other.objects.iter().collect();
        let manifest = |digest: &Digest| {
            let manifest: Json = serde_json::from_slice(&self.body(digest)?).ok()?;
            let mut identity = object::identity(&manifest).ok()?;
            // The name of a file is its escaped path.
            if let Some(path) = manifest["path"].as_str().filter(|_| ansible::is_file(&identity.kind)) {
                identity.name = manifest["part"].as_u64().map_or(path.into(), |part| format!("{path} (part {part})"));
            }
            Some((identity, manifest))
        };
        variant.objects.iter().filter(|digest| !shared.contains(digest)).map(manifest).collect()
    }

    /// The fields that fit within the limits, as text.
    fn listed(&mut self, fields: Vec<difference::Field>) -> Vec<FieldChange> {
        let mut listed = Vec::new();
        for difference::Field { path, before, after } in fields.into_iter().take(limits::CHANGED_FIELDS_MAX) {
            // Quotes are needed to tell "1" from 1.
            let are_strings = before.iter().chain(&after).all(Json::is_string);
            let text = |value: Json| match value {
                Json::String(text) if are_strings => text,
                other => serde_json::to_string_pretty(&other).unwrap_or_default(),
            };
            let change = shortened(path, before.map(text), after.map(text));
            let bytes = change.before.iter().chain(&change.after).chain([&change.path]).map(String::len).sum();
            let Some(rest) = self.text_bytes.checked_sub(bytes) else { break };
            self.text_bytes = rest;
            listed.push(change);
        }
        listed
    }
}

/// Cuts long values so that they start shortly before their first difference.
fn shortened(path: String, before: Option<String>, after: Option<String>) -> FieldChange {
    let start = match (&before, &after) {
        (Some(old), Some(new)) if old.len().max(new.len()) > limits::CHANGED_VALUE_BYTES_MAX => {
            let common = old.bytes().zip(new.bytes()).take_while(|(old, new)| old == new).count();
            old.floor_char_boundary(common.saturating_sub(CONTEXT_BYTES))
        }
        _ => 0,
    };
    let cut = |text: String| {
        let rest = text.get(start..).filter(|_| start > 0).map(|rest| format!("…{rest}"));
        truncate(rest.unwrap_or(text), limits::CHANGED_VALUE_BYTES_MAX)
    };
    FieldChange { path: truncate(path, limits::STATUS_TEXT_BYTES_MAX), before: before.map(cut), after: after.map(cut) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proto_model::Value;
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

        /// Objects are (kind, name, value).
        fn pair(&mut self, objects: &[(&str, &str, &str)], size: &str) -> Option<Pair> {
            let objects = objects.iter().map(|(kind, name, value)| {
                let manifest =
                    json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": {"k": value}});
                self.put(manifest.to_string().into_bytes())
            });
            let variant = Variant { objects: objects.collect(), ..Variant::default() }.encode();
            let variables = Variables::from_iter([("size".to_owned(), Value::Text(size.into()))]).encode();
            Some(Pair { variant: self.put(variant), variables: self.put(variables) })
        }

        fn compare(&self, transitions: &[(Option<Pair>, Option<Pair>)]) -> Changes {
            let all =
                transitions.iter().zip(0..).map(|(&(before, after), cluster)| Transition { cluster, before, after });
            compare(&all.collect::<Vec<_>>(), &|digest| self.0.get(digest).cloned())
        }
    }

    fn field(path: &str, before: &str, after: &str) -> FieldChange {
        FieldChange { path: path.into(), before: Some(before.into()), after: Some(after.into()) }
    }

    #[test]
    fn groups_clusters_lists_removals_first_and_masks_secrets() {
        let mut store = Store::default();
        let old = [("ConfigMap", "a", "1"), ("ConfigMap", "same", "1"), ("Secret", "s", "old"), ("Service", "z", "1")];
        let new = [("ConfigMap", "a", "2"), ("ConfigMap", "same", "1"), ("Secret", "s", "new"), ("Pod", "b", "1")];
        let (before, after, resized) = (store.pair(&old, "s"), store.pair(&new, "s"), store.pair(&new, "l"));
        let changes = store.compare(&[(before, after), (before, resized), (None, after), (after, after)]);
        let [updated, installed] = &changes.sets[..] else { unreachable!("{changes:?}") };
        assert_eq!((&updated.clusters[..], &installed.clusters[..]), (&[0, 1][..], &[2][..]));
        let listed: Vec<_> = updated.objects.iter().map(|one| (one.kind, &*one.object.name, &one.fields[..])).collect();
        let expected = [
            (ChangeKind::Removed, "z", &[][..]),
            (ChangeKind::Changed, "a", &[field("/data/k", "1", "2")]),
            (ChangeKind::Changed, "s", &[field("/data/k", "***", "***")]),
            (ChangeKind::Added, "b", &[]),
        ];
        assert_eq!(listed, expected);
        assert_eq!(installed.objects.len(), 4);
        assert_eq!(changes.variables, [(field("size", "s", "l"), vec![1])]);
    }

    #[test]
    fn missing_content_is_reported_instead_of_a_partial_list() {
        let mut store = Store::default();
        let (before, after) = (store.pair(&[("Pod", "a", "1")], "s"), store.pair(&[("Pod", "a", "2")], "s"));
        let variant = Variant::decode(&store.0[&before.unwrap().variant]).unwrap();
        store.0.remove(&variant.objects[0]);
        let expected = ChangeSet { clusters: vec![0], is_incomplete: true, ..ChangeSet::default() };
        assert_eq!(store.compare(&[(before, after)]).sets, [expected]);
    }

    #[test]
    fn long_values_keep_their_difference() {
        let text = |middle: &str| Some(format!("{0}{middle}{0}", "é".repeat(5_000)));
        let change = shortened("/data/k".into(), text("old"), text("newer"));
        let (before, after) = (change.before.unwrap(), change.after.unwrap());
        assert!(before.starts_with('…') && before.contains("old") && after.contains("newer"));
        assert!(after.len() <= limits::CHANGED_VALUE_BYTES_MAX);
    }
}
