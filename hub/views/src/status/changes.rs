//! The changes of a rollout or a rollback: which objects, fields and variables differ, and in which clusters.
//!
//! **Invariant:** no value of a Secret, and no decrypted value, is part of the result.

mod content;
mod merged;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Pair;
use proto_model::hook::{Event, Hook, Timing};
use proto_model::printable::truncate;
use proto_model::{Digest, Identity, Variables, Variant, decrypted, difference};
use serde_json::Value as Json;

use self::content::{Content, Form, concerns_pods};
pub use self::merged::compare_together;
use crate::limits;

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
    /// The number of clusters whose changes were not compared or are not listed.
    pub clusters_omitted: usize,
    /// Each with its clusters. The path is the variable's name.
    pub variables: Vec<(FieldChange, Vec<u32>)>,
    pub variables_omitted: usize,
}

impl Changes {
    /// Drops the addition and the removal of objects that the cluster keeps as they are.
    pub fn leave_out(&mut self, kept: &BTreeSet<Identity>) {
        for set in &mut self.sets {
            set.objects.retain(|change| change.kind == ChangeKind::Changed || !kept.contains(&change.object));
        }
    }
}

/// The changes that some clusters share.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangeSet {
    pub clusters: Vec<u32>,
    pub objects: Vec<ObjectChange>,
    pub objects_omitted: usize,
    pub settings: Vec<FieldChange>,
    /// The workloads whose Pods are replaced.
    pub restarts: Vec<Identity>,
    pub restarts_omitted: usize,
    /// Set if the objects are bound with this cluster's variables, and those of the others differ.
    pub values_from: Option<u32>,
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

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FieldChange {
    pub path: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

/// `event` selects the hooks that a cluster runs if it has the bundle already.
#[must_use]
pub fn compare(transitions: &[Transition], event: Event, read: ReadBody<'_>) -> Changes {
    let pairs: BTreeMap<u32, Pairs> = transitions.iter().map(|one| (one.cluster, [one.before, one.after])).collect();
    let mut by_pairs: BTreeMap<Pairs, Vec<u32>> = BTreeMap::new();
    for (cluster, both) in pairs.iter().filter(|(_, [before, after])| before != after) {
        by_pairs.entry(*both).or_default().push(*cluster);
    }
    let (read_bytes, text_bytes) = (limits::CHANGES_READ_BYTES_MAX, limits::CHANGES_TEXT_BYTES_MAX);
    let mut comparer = Comparer { read, event, read_bytes, text_bytes, inert: BTreeSet::new() };
    let mut by_variable: BTreeMap<FieldChange, Vec<u32>> = BTreeMap::new();
    let mut by_edit: BTreeMap<Edit, Vec<u32>> = BTreeMap::new();
    for (both, clusters) in by_pairs {
        let mut values = comparer.variables(both).unwrap_or_default();
        values.iter().for_each(|change| by_variable.entry(change.clone()).or_default().extend(&clusters));
        values.retain(|change| change.before.is_some() && change.after.is_some());
        let variants = both.map(|pair| pair.map(|pair| pair.variant));
        by_edit.entry(Edit { variants, values }).or_default().extend(clusters);
    }
    let (variables, omitted) = largest(by_variable, limits::CHANGED_VARIABLES_MAX);
    let variables_omitted = omitted.len();
    let mut sets: Vec<ChangeSet> = Vec::new();
    let mut places = BTreeMap::new();
    let mut clusters_omitted = 0;
    for (edit, clusters) in largest(by_edit, usize::MAX).0 {
        let Some((example, both)) = clusters.first().and_then(|first| pairs.get_key_value(first)) else { continue };
        let is_uniform = clusters.iter().all(|cluster| pairs.get(cluster) == Some(both));
        let form = if edit.values.is_empty() { Form::Unbound } else { Form::Bound };
        let text_bytes = comparer.text_bytes;
        let incomplete = || (ChangeSet { is_incomplete: true, ..ChangeSet::default() }, Digest::default());
        let (set, digest) = comparer.contents(*both, form, is_uniform).unwrap_or_else(incomplete);
        if edit.variants[0] == edit.variants[1] && set == ChangeSet::default() {
            continue;
        }
        let values_from = (form == Form::Bound && !is_uniform).then_some(*example);
        let place = *places.entry((digest, values_from)).or_insert(sets.len());
        if let Some(equal) = sets.get_mut(place) {
            equal.clusters.extend(clusters);
            comparer.text_bytes = text_bytes;
        } else if place < limits::CHANGE_SETS_MAX {
            sets.push(ChangeSet { clusters, values_from, ..set });
        } else {
            clusters_omitted += clusters.len();
        }
    }
    sets.iter_mut().for_each(|set| set.clusters.sort_unstable());
    sets.sort_by_key(|set| Reverse(set.clusters.len()));
    Changes { sets, clusters_omitted, variables, variables_omitted }
}

/// Adds fields to the digest of a change.
fn with_fields(digest: Digest, subject: &str, fields: &[difference::Field]) -> Digest {
    let fields: Vec<_> =
        fields.iter().map(|field| (&field.path, field.before.as_slice(), field.after.as_slice())).collect();
    Digest::of_parts([&digest.0[..], subject.as_bytes(), &serde_json::to_vec(&fields).unwrap_or_default()])
}

/// Before and after.
type Pairs = [Option<Pair>; 2];

/// Transitions with the same edit are compared once.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Edit {
    variants: [Option<Digest>; 2],
    values: Vec<FieldChange>,
}

type Groups<K> = Vec<(K, Vec<u32>)>;

/// Splits off the `max` groups with the most clusters.
fn largest<K>(groups: BTreeMap<K, Vec<u32>>, max: usize) -> (Groups<K>, Groups<K>) {
    let mut listed: Groups<K> = groups.into_iter().collect();
    listed.iter_mut().for_each(|(_, clusters)| clusters.sort_unstable());
    listed.sort_by_key(|(_, clusters)| Reverse(clusters.len()));
    let omitted = listed.split_off(max.min(listed.len()));
    (listed, omitted)
}

/// Holds what is left of the limits of one request.
struct Comparer<'a> {
    read: ReadBody<'a>,
    event: Event,
    read_bytes: usize,
    text_bytes: usize,
    /// Manifests that have no variables and restart nothing, so they matter only where they change.
    inert: BTreeSet<Digest>,
}

impl Comparer<'_> {
    fn body(&mut self, digest: &Digest) -> Option<Arc<[u8]>> {
        let body = (self.read_bytes > 0).then(|| (self.read)(digest))??;
        self.read_bytes = self.read_bytes.saturating_sub(body.len());
        Some(body)
    }

    fn table(&mut self, pair: Option<Pair>) -> Option<Variables> {
        match pair {
            Some(pair) if pair.has_variables() => Variables::decode(&self.body(&pair.variables)?).ok(),
            _ => Some(Variables::default()),
        }
    }

    fn variables(&mut self, [before, after]: Pairs) -> Option<Vec<FieldChange>> {
        if before?.variables == after?.variables {
            return None;
        }
        let (Variables(old), Variables(new)) = (self.table(before)?, self.table(after)?);
        let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        let changes = names.into_iter().filter(|name| old.get(*name) != new.get(*name)).map(|name| {
            let [before, after] = [&old, &new].map(|table| table.get(name).map(ToString::to_string));
            match proto_model::shared_config::object_of(name) {
                // The digest of a Secret could be used to test guesses.
                Some(object) => {
                    let [before, after] = [before, after].map(|digest| digest.map(|_| difference::MASK.to_owned()));
                    shortened(format!("{object} of a dependency"), before, after)
                }
                None => shortened(name.clone(), before, after),
            }
        });
        Some(changes.collect())
    }

    /// `None` if content is missing. A part of it would show objects as added or removed that are not.
    ///
    /// The digest also covers what the limits leave out, so that only equal changes are merged.
    fn contents(&mut self, [before, after]: Pairs, form: Form, is_uniform: bool) -> Option<(ChangeSet, Digest)> {
        let mut variant = |pair: Option<Pair>| match pair {
            Some(pair) => Variant::decode(&self.body(&pair.variant)?).ok(),
            None => Some(Variant::default()),
        };
        let (old, new) = (variant(before)?, variant(after)?);
        let mut set = ChangeSet::default();
        let mut digest = Digest::default();
        if before.is_some() && after.is_some() {
            let [was, now] = [&old, &new].map(|variant| serde_json::to_value(&variant.settings).unwrap_or_default());
            let fields = difference::fields(&was, &now);
            digest = with_fields(digest, "settings", &fields);
            set.settings = self.listed(fields);
        }
        let (old, new) = (self.content(&old, &new, before)?, self.content(&new, &old, after)?);
        let mut restarts = new.restarts(&old, Form::Bound);
        if !is_uniform {
            // An edit that one cluster's variables cancel out can still restart the others.
            restarts.extend(new.restarts(&old, Form::Unbound));
        }
        digest = with_fields(digest, &format!("{restarts:?}"), &[]);
        set.restarts_omitted = restarts.len().saturating_sub(limits::CHANGED_OBJECTS_MAX);
        set.restarts = restarts.into_iter().take(limits::CHANGED_OBJECTS_MAX).collect();
        let (content, old, mut new) = (&new, old.objects(form)?, new.objects(form)?);
        let is_rollback = self.event == Event::Rollback && before.is_some();
        // A rollback must not promise to restore an ignored field.
        let restored: Vec<(&Identity, Json)> = old
            .iter()
            .filter(|_| is_rollback)
            .filter_map(|(object, was)| Some((object, content.updated(object, was, new.get(object)?))))
            .collect();
        new.extend(restored.iter().map(|(object, manifest)| ((*object).clone(), manifest)));
        let kind = |object: &Identity| match (old.contains_key(object), new.contains_key(object)) {
            (true, true) => ChangeKind::Changed,
            (true, false) => ChangeKind::Removed,
            (false, _) => ChangeKind::Added,
        };
        let differing = old.keys().chain(new.keys()).filter(|object| old.get(*object) != new.get(*object));
        let differing =
            differing.filter(|object| !(is_rollback && new.get(*object).is_some_and(|one| is_idle_in_rollback(one))));
        let objects: BTreeSet<_> = differing.map(|object| (kind(object), object)).collect();
        set.objects_omitted = objects.len().saturating_sub(limits::CHANGED_OBJECTS_MAX);
        for (kind, object) in objects {
            let replaced = || old.iter().find(|(was, _)| is_regenerated(was, object) && !new.contains_key(*was));
            let both = old.get(object).or_else(|| Some(replaced()?.1)).zip(new.get(object));
            let all = both.map(|(old, new)| decrypted::fields(old, new)).unwrap_or_default();
            let all = if object.kind.is("", "Secret") { difference::masked(all) } else { all };
            digest = with_fields(digest, &format!("{kind:?} {object}"), &all);
            if set.objects.len() == limits::CHANGED_OBJECTS_MAX {
                continue;
            }
            let (total, fields) = (all.len(), self.listed(all));
            let fields_omitted = total - fields.len();
            set.objects.push(ObjectChange { object: object.clone(), kind, fields, fields_omitted });
        }
        Some((set, digest))
    }

    /// Leaves out the inert manifests that `other` has too.
    fn content<'v>(&mut self, variant: &'v Variant, other: &Variant, pair: Option<Pair>) -> Option<Content<'v>> {
        let shared: BTreeSet<&Digest> = other.objects.iter().collect();
        let mut manifests = Vec::new();
        for digest in &variant.objects {
            let is_shared = shared.contains(digest);
            if is_shared && (variant.settings.ansible.is_some() || self.inert.contains(digest)) {
                continue;
            }
            let body = self.body(digest)?;
            let manifest: Json = serde_json::from_slice(&body).ok()?;
            if is_shared && !concerns_pods(&manifest) && !body.windows(2).any(|bytes| bytes == b"${") {
                self.inert.insert(*digest);
            } else {
                manifests.push(manifest);
            }
        }
        Content::new(&variant.settings, manifests, self.table(pair)?)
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

/// Whether a manifest is a hook that a rollback does not run, and so leaves as it is.
fn is_idle_in_rollback(manifest: &Json) -> bool {
    matches!(Hook::of(manifest), Some(hook @ Hook::Helm(_)) if hook.timing(Event::Rollback) == Timing::default())
}

/// Whether two ConfigMaps differ in name only by the hash that a Kustomize generator appends.
fn is_regenerated(old: &Identity, new: &Identity) -> bool {
    let [was, now] = [old, new].map(without_generated_hash);
    old.kind.is("", "ConfigMap") && was.is_some() && was == now
}

/// `None` unless the name may be that of a Kustomize generator's ConfigMap.
fn without_generated_hash(object: &Identity) -> Option<Identity> {
    let (stem, hash) = object.name.rsplit_once('-')?;
    let is_hash = hash.len() == 10 && hash.chars().all(|letter| "2456789bcdfghkmt".contains(letter));
    is_hash.then(|| Identity { name: format!("{stem}-"), ..object.clone() })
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
    use proto_model::variant::Binds;
    use proto_model::{Settings, Value};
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

        /// A Deployment that reads a ConfigMap with this text and a Secret, and one that reads neither.
        fn shop(&mut self, text: &str, [banner, site]: [&str; 2]) -> Option<Pair> {
            let deployment = |name: &str, volumes: Json| {
                let spec = json!({"template": {"spec": {"volumes": volumes}}});
                json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec})
            };
            let manifests = [
                json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"k": text}}),
                json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"k": text}}),
                deployment("web", json!([{"configMap": {"name": "c"}}, {"secret": {"secretName": "s"}}])),
                deployment("other", json!([])),
            ];
            let objects = manifests.iter().map(|manifest| self.put(manifest.to_string().into_bytes())).collect();
            let values = [("banner", banner), ("site", site)];
            let binds = values.map(|(name, _)| (name.to_owned(), Binds::default())).into();
            let settings = Settings { namespace: Some("shop".into()), binds, ..Settings::default() };
            let table = Variables::from_iter(values.map(|(name, value)| (name.to_owned(), Value::Text(value.into()))));
            Some(Pair {
                variant: self.put(Variant { settings, objects }.encode()),
                variables: self.put(table.encode()),
            })
        }

        fn compare(&self, transitions: &[(Option<Pair>, Option<Pair>)]) -> Changes {
            self.compare_for(Event::Upgrade, transitions)
        }

        fn compare_for(&self, event: Event, transitions: &[(Option<Pair>, Option<Pair>)]) -> Changes {
            let all =
                transitions.iter().zip(0..).map(|(&(before, after), cluster)| Transition { cluster, before, after });
            compare(&all.collect::<Vec<_>>(), event, &|digest| self.0.get(digest).cloned())
        }
    }

    fn field(path: &str, before: &str, after: &str) -> FieldChange {
        FieldChange { path: path.into(), before: Some(before.into()), after: Some(after.into()) }
    }

    #[test]
    fn an_object_that_moves_between_bundles_is_changed_in_place() {
        let mut store = Store::default();
        let (web, worker) = (store.pair(&[("Pod", "web", "2")], "s"), store.pair(&[("Pod", "worker", "2")], "s"));
        let both = store.pair(&[("Pod", "web", "1"), ("Pod", "worker", "1")], "s");
        let transitions = [(web, both), (worker, None)].map(|(before, after)| Transition { cluster: 0, before, after });
        let changes = compare_together(&transitions, Event::Rollback, &|digest| store.0.get(digest).cloned());
        let listed = Vec::from_iter(changes.sets[0].objects.iter().map(|one| (one.kind, &*one.object.name)));
        assert_eq!(listed, [(ChangeKind::Changed, "web"), (ChangeKind::Changed, "worker")]);
    }

    #[test]
    fn groups_clusters_lists_removals_first_and_masks_secrets() {
        let mut store = Store::default();
        let old = [("ConfigMap", "a", "1"), ("ConfigMap", "same", "1"), ("Secret", "s", "old"), ("Service", "z", "1")];
        let new = [("ConfigMap", "a", "2"), ("ConfigMap", "same", "1"), ("Secret", "s", "new"), ("Pod", "b", "1")];
        let (before, after, resized) = (store.pair(&old, "s"), store.pair(&new, "s"), store.pair(&new, "l"));
        let changes =
            store.compare(&[(before, after), (before, after), (None, after), (after, after), (after, resized)]);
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
        assert_eq!(changes.variables, [(field("size", "s", "l"), vec![4])]);
    }

    #[test]
    fn equal_changes_are_merged_and_each_different_one_is_shown() {
        let mut store = Store::default();
        let mut change = |site: usize, image: &str| {
            let host = site.to_string();
            let [before, after] =
                ["1", image].map(|image| store.pair(&[("Service", "host", &host), ("Pod", "web", image)], "s"));
            (before, after)
        };
        let mut transitions: Vec<_> = (0..12).map(|site| change(site, "2")).collect();
        // These differ only in a part that is cut off.
        transitions.extend((12..24).map(|site| change(site, &format!("{}{site}", "x".repeat(5_000)))));
        let changes = store.compare(&transitions);
        assert_eq!((changes.sets.len(), changes.sets[0].clusters.len(), changes.clusters_omitted), (13, 12, 0));
    }

    #[test]
    fn a_variable_changes_its_objects_and_restarts_their_readers() {
        let mut store = Store::default();
        let text = "${banner} in ${site}";
        let transitions = ["a", "b"].map(|site| (store.shop(text, ["Hi", site]), store.shop(text, ["Sale", site])));
        let changes = store.compare(&transitions);
        let [set] = &changes.sets[..] else { unreachable!("{changes:?}") };
        assert_eq!((&set.clusters[..], set.values_from), (&[0, 1][..], Some(0)));
        let fields: Vec<_> = set.objects.iter().flat_map(|one| one.fields.clone()).collect();
        assert_eq!(fields, [field("/data/k", "Hi in a", "Sale in a"), field("/stringData/k", "***", "***")]);
        assert_eq!(set.restarts.iter().map(ToString::to_string).collect::<Vec<_>>(), ["Deployment.apps shop/web"]);
    }

    #[test]
    fn restarts_follow_the_bound_content() {
        let mut store = Store::default();
        let mut restarts = |old: &str, new: &str, sites: &[&str]| {
            let both = sites.iter().map(|&site| (store.shop(old, ["a", site]), store.shop(new, ["a", site])));
            let transitions: Vec<_> = both.collect();
            store.compare(&transitions).sets[0].restarts.len()
        };
        assert_eq!(restarts("one", "two", &["a"]), 0, "a ConfigMap without variables restarts nothing");
        assert_eq!(restarts("one ${site}", "two ${site}", &["a"]), 1);
        assert_eq!(restarts("${banner}", "${site}", &["a"]), 0, "the result is the same");
        assert_eq!(restarts("${banner}", "${site}", &["a", "b"]), 1, "it differs in the second cluster");
    }

    #[test]
    fn a_rollback_lists_only_the_hooks_that_it_runs() {
        let mut store = Store::default();
        let [before, after] = ["2", "1"].map(|version| {
            let objects = ["pre-upgrade", "pre-rollback"].map(|hook| {
                let metadata = json!({"name": hook, "annotations": {proto_model::hook::HELM_HOOK: hook}});
                let job =
                    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": {"v": version}});
                store.put(job.to_string().into_bytes())
            });
            let variant = store.put(Variant { objects: objects.into(), ..Variant::default() }.encode());
            Some(Pair { variant, variables: Variables::default().digest() })
        });
        let names = |event, before| -> Vec<String> {
            let changes = store.compare_for(event, &[(before, after)]);
            changes.sets[0].objects.iter().map(|one| one.object.name.clone()).collect()
        };
        assert_eq!(names(Event::Rollback, before), ["pre-rollback"]);
        assert_eq!(names(Event::Upgrade, before), ["pre-rollback", "pre-upgrade"]);
        assert_eq!(names(Event::Rollback, None).len(), 2, "an installation is no rollback");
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
    fn generated_config_map_is_compared_with_the_one_that_it_replaces() {
        let mut store = Store::default();
        let before = store.pair(&[("ConfigMap", "app-c924h26289", "1")], "s");
        let after = store.pair(&[("ConfigMap", "app-d97mm4kgbm", "2")], "s");
        let added = &store.compare(&[(before, after)]).sets[0].objects[1];
        assert_eq!((added.kind, &added.fields[0]), (ChangeKind::Added, &field("/data/k", "1", "2")));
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
