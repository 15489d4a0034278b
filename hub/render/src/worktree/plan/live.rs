//! Selects what `drover plan --live` dry-runs: the added and changed objects of each rendering.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::desired::{PairContent, layers};
use hub_desired::source::selector::Index;
use proto_model::difference::MASK;
use proto_model::generated::GENERATED;
use proto_model::{Identity, Settings, Variables, apply_order, decrypted, json_pointer, object};
use serde_json::Value as Json;

use super::{contents, identity_in_namespace};
use crate::worktree::Worktree;

/// Clusters that go from one variant of a bundle to another, with the same edits to variables.
pub struct Rendering<'a> {
    pub bundle: &'a str,
    trees: [&'a Worktree; 2],
    /// Each cluster's content before and after.
    clusters: BTreeMap<&'a str, (Option<&'a PairContent>, &'a PairContent)>,
}

/// An added or changed object, bound for one cluster.
pub struct Candidate {
    pub identity: Identity,
    pub manifest: Json,
    /// Whether it has stand-ins for values that a checkout cannot know.
    pub has_placeholders: bool,
    /// The object before the change, if it had the same stand-ins. If that passes, they do not cause a rejection.
    pub control: Option<Json>,
    /// Another candidate with a lower `drover.dev/order`, which admission may ask for.
    pub follows: Option<Identity>,
}

#[must_use]
pub fn renderings<'a>(before: &'a Worktree, after: &'a Worktree) -> Vec<Rendering<'a>> {
    let mut found = Vec::new();
    for bundle in after.goals.bundles.keys() {
        let previous: BTreeMap<&str, &PairContent> = contents(before, bundle).collect();
        let mut groups = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (cluster, new) in contents(after, bundle) {
            let old = previous.get(cluster).copied();
            if old != Some(new) {
                let mut edits = Variables::clone(&new.variables);
                edits.0.retain(|name, value| {
                    old.and_then(|old| old.variables.0.get(name)).is_some_and(|was| *was != *value)
                });
                groups.entry((old.map(|old| old.variant), new.variant, edits)).or_default().insert(cluster, (old, new));
            }
        }
        found.extend(groups.into_values().map(|clusters| Rendering { bundle, trees: [before, after], clusters }));
    }
    found.sort_by_key(|rendering| (rendering.bundle, rendering.clusters.keys().next().copied()));
    found
}

impl<'a> Rendering<'a> {
    /// Sorted, and not empty.
    #[must_use]
    pub fn clusters(&self) -> Vec<&'a str> {
        self.clusters.keys().copied().collect()
    }

    /// The service account before and after the change, as `NAMESPACE/NAME`; empty for none.
    #[must_use]
    pub fn accounts(&self) -> [String; 2] {
        let (old, new) = self.clusters.values().next().copied().unzip();
        [(self.trees[0], old.flatten()), (self.trees[1], new)].map(|(tree, content)| {
            let account = content.and_then(|content| self.settings(tree, content)?.service_account.as_ref());
            account.map(|account| format!("{}/{}", account.namespace, account.name)).unwrap_or_default()
        })
    }

    /// The error says why there is nothing to dry-run, although the content changes.
    pub fn candidates(&self, cluster: &str) -> Result<Vec<Candidate>, String> {
        let Some(&(old, new)) = self.clusters.get(cluster) else { return Ok(Vec::new()) };
        let mut previous = old.and_then(|old| self.objects(self.trees[0], old).ok()).unwrap_or_default();
        let (is_assumed, mut found) = (self.assumes_values(cluster), Vec::new());
        for (identity, manifest) in self.objects(self.trees[1], new)? {
            let earlier = previous.remove(&identity);
            if earlier.as_ref() != Some(&manifest) {
                let places = placeholders(&manifest, new);
                let control = earlier.filter(|earlier| old.is_some_and(|old| placeholders(earlier, old) == places));
                found.push(Candidate {
                    identity,
                    manifest,
                    has_placeholders: is_assumed || !places.is_empty(),
                    control,
                    follows: None,
                });
            }
        }
        link_by_order(&mut found);
        Ok(found)
    }

    fn settings(&self, tree: &'a Worktree, content: &PairContent) -> Option<&'a Settings> {
        Some(&tree.rendered(self.bundle, &content.variant)?.variant.settings)
    }

    fn objects(&self, tree: &'a Worktree, content: &PairContent) -> Result<BTreeMap<Identity, Json>, String> {
        let settings = self.settings(tree, content).ok_or("a value or fact of the cluster is missing or invalid")?;
        if settings.ansible.is_some() {
            return Err("playbooks are not dry-run".into());
        }
        let mut objects = BTreeMap::new();
        for mut manifest in tree.bound(self.bundle, content).map_err(|error| error.to_string())? {
            let identity = identity_in_namespace(&manifest, settings.namespace.as_deref());
            let identity = identity.ok_or("an object has no valid name once variables are bound")?;
            if !identity.namespace.is_empty() {
                manifest["metadata"]["namespace"] = identity.namespace.as_str().into();
            }
            objects.insert(identity, manifest);
        }
        Ok(objects)
    }

    /// Whether the bundle has a variable that the cluster should supply, but has not reported.
    fn assumes_values(&self, cluster: &str) -> bool {
        let tree = self.trees[1];
        let (Ok(cluster), Some(item)) = (tree.cluster(cluster), tree.catalog.bundles.get(self.bundle)) else {
            return false;
        };
        let (common, index) = (tree.common(), [(cluster.number, &cluster.labels)].into_iter().collect::<Index>());
        let layers = layers(&common, item, &index);
        item.spec.variables.keys().any(|name| layers.is_assumed(name, cluster))
    }
}

fn link_by_order(candidates: &mut [Candidate]) {
    let with_order =
        |candidate: &Candidate| (candidate.identity.clone(), apply_order::position_of(&candidate.manifest).order);
    let all: Vec<(Identity, i32)> = candidates.iter().map(with_order).collect();
    for (candidate, (identity, own)) in candidates.iter_mut().zip(&all) {
        let mut lower = all.iter().filter(|(_, order)| order < own);
        let earlier =
            lower.find(|(other, order)| apply_order::is_declared_before((&other.kind, *order), (&identity.kind, *own)));
        candidate.follows = earlier.map(|(other, _)| other.clone());
    }
}

/// The fields that stand in for decrypted values, generated values and secret variables.
fn placeholders(manifest: &Json, content: &PairContent) -> BTreeSet<String> {
    let mut places = decrypted::paths(&[manifest]);
    places.extend(object::annotation(manifest, GENERATED).map(str::to_owned));
    if content.variables.secret_names().next().is_some() {
        find_masks(manifest, "", &mut places);
    }
    places
}

fn find_masks(value: &Json, path: &str, places: &mut BTreeSet<String>) {
    match value {
        Json::String(text) if text.contains(MASK) => places.extend([path.to_owned()]),
        Json::Array(items) => items.iter().for_each(|item| find_masks(item, path, places)),
        Json::Object(fields) => {
            fields.iter().for_each(|(key, field)| find_masks(field, &json_pointer::child(path, key), places));
        }
        _ => {}
    }
}
