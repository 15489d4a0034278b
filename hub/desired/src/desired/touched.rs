//! Finds the bundles that a commit touches, without rendering them.
//!
//! A commit touches a bundle if it changes the bundle's declaration, a file that it is rendered from, a variable that it
//! lists, a health check of its objects, or labels by which it tells clusters apart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::Digest;
use proto_model::bind::CLUSTER;
use proto_model::profile::KUBERNETES;

use super::health;
use super::input::Patch;
use super::meta::VariantMeta;
use super::paths::below;
use super::providers::has_chart;
use super::recipe::{OverrideInput, Recipe};
use super::source_recipes::SourceRecipes;
use crate::sorted::aligned;
use crate::source::catalog::spec::{BundleSpec, HealthCheckSpec};
use crate::source::catalog::{Catalog, Scalar, directory};
use crate::source::selector::Selector;
use crate::source::tree::Snapshot;

type Scalars = BTreeMap<String, Scalar>;

/// Everything in one commit that its bundles depend on.
#[derive(Clone, Debug)]
pub struct CommitInputs {
    catalog: Arc<Catalog>,
    recipes: Arc<SourceRecipes>,
    /// A digest of the folder of each bundle that has a defect, and so no recipe.
    defective: BTreeMap<String, Digest>,
}

/// Looks up, by cluster name, the data that the hub stores besides the declarations.
pub trait KnownClusters {
    fn has_joined(&self, cluster: &str) -> bool;
    /// The labels that the cluster got from its join token.
    fn token_labels(&self, cluster: &str) -> BTreeMap<String, String>;
}

/// The labels and own variables of a cluster.
#[derive(PartialEq)]
struct ClusterInputs(BTreeMap<String, String>, Scalars);

impl CommitInputs {
    #[must_use]
    pub fn new(catalog: Arc<Catalog>, recipes: Arc<SourceRecipes>, snapshot: &Snapshot) -> Self {
        let (mut defective, mut folders) = (BTreeMap::new(), BTreeMap::<String, Digest>::new());
        let held = catalog.held.keys().chain(recipes.held.keys());
        for (name, item) in held.filter_map(|name| catalog.bundles.get_key_value(name)) {
            let Some(folder) = directory(&item.file, &item.spec.path) else { continue };
            let digest = folders.entry(folder).or_insert_with_key(|folder| {
                Digest::of_parts(below(snapshot, folder).flat_map(|(path, file)| [path.as_bytes(), file.id.as_bytes()]))
            });
            defective.insert(name.clone(), *digest);
        }
        Self { catalog, recipes, defective }
    }

    /// The full names of the bundles that differ from `parent`. `rendered` has the objects of each bundle.
    #[must_use]
    pub fn touched(
        &self,
        parent: &Self,
        fleet: &impl KnownClusters,
        rendered: &[(String, Arc<VariantMeta>)],
    ) -> BTreeSet<String> {
        let clusters = self.changed_clusters(parent, fleet);
        let has_other_version = clusters.iter().any(|(old, new)| old.0.get(KUBERNETES) != new.0.get(KUBERNETES));
        let is_touched = |name: &&String| {
            let (Some(old), Some(new)) = (parent.catalog.bundles.get(*name), self.catalog.bundles.get(*name)) else {
                return true;
            };
            let has_same_files = match (parent.recipes.recipes.get(*name), self.recipes.recipes.get(*name)) {
                (Some(old), Some(new)) => have_same_inputs(old, new),
                _ => parent.defective.get(*name) == self.defective.get(*name),
            };
            let sets = self.variable_sets(&new.spec);
            !has_same_files
                || old.spec != new.spec
                || parent.variable_sets(&new.spec) != sets
                || clusters.iter().any(|(before, after)| tells_apart(&new.spec, &sets, before, after))
                || has_other_version && self.recipes.recipes.get(*name).is_some_and(|recipe| has_chart(recipe))
        };
        let names = self.possibly_touched(parent);
        let checks = [self.checks_missing_in(parent), parent.checks_missing_in(self)].concat();
        let checked = rendered.iter().filter(|(_, meta)| checks.iter().any(|check| health::is_used(check, meta)));
        names.into_iter().filter(is_touched).chain(checked.map(|(name, _)| name)).cloned().collect()
    }

    fn possibly_touched<'a>(&'a self, parent: &'a Self) -> BTreeSet<&'a String> {
        let (old, new) = (&parent.recipes.recipes, &self.recipes.recipes);
        if !Arc::ptr_eq(&self.catalog, &parent.catalog) || old.len() != new.len() {
            return self.catalog.bundles.keys().chain(parent.catalog.bundles.keys()).collect();
        }
        let rebuilt = old.iter().zip(new).filter(|((_, old), (_, new))| !Arc::ptr_eq(old, new));
        rebuilt.flat_map(|((old, _), (new, _))| [old, new]).chain(self.defective.keys()).collect()
    }

    fn checks_missing_in(&self, other: &Self) -> Vec<&HealthCheckSpec> {
        let own = self.catalog.health_checks.iter().map(|check| &check.spec);
        own.filter(|spec| other.catalog.health_checks.iter().all(|check| check.spec != **spec)).collect()
    }

    fn variable_sets(&self, bundle: &BundleSpec) -> Vec<(&Selector, Scalars)> {
        let sets = self.catalog.variable_sets.iter();
        let sets = sets.map(|set| {
            let mut values = listed(bundle, &set.spec.variables);
            // An admission counts like a value, under a key that no variable can have.
            for (field, names) in [("fromCluster", &set.spec.from_cluster), ("fromSecret", &set.spec.from_secret)] {
                let names = names.iter().filter(|name| bundle.variables.contains_key(*name));
                values.extend(names.map(|name| (format!("{field}/{name}"), Scalar(proto_model::Value::Bool(true)))));
            }
            (&set.spec.selector, values)
        });
        sets.filter(|(_, values)| !values.is_empty()).collect()
    }

    /// Adding a cluster to the fleet or removing one is no change to a bundle.
    fn changed_clusters(&self, parent: &Self, fleet: &impl KnownClusters) -> Vec<(ClusterInputs, ClusterInputs)> {
        let mut changed = Vec::new();
        for (name, old, new) in aligned(&parent.catalog.clusters, &self.catalog.clusters) {
            let Some(new) = new else { continue };
            let is_same = match old {
                Some(old) => old.labels == new.labels && old.spec.variables == new.spec.variables,
                None => !fleet.has_joined(name),
            };
            if !is_same {
                let [before, after] = [old, Some(new)].map(|item| {
                    let mut labels = fleet.token_labels(name);
                    labels.extend(item.map(|item| item.labels.clone()).unwrap_or_default());
                    ClusterInputs(labels, item.map(|item| item.spec.variables.clone()).unwrap_or_default())
                });
                changed.push((before, after));
            }
        }
        changed
    }
}

fn listed(bundle: &BundleSpec, values: &Scalars) -> Scalars {
    bundle.variables.keys().filter_map(|name| Some((name.clone(), values.get(name)?.clone()))).collect()
}

fn tells_apart(bundle: &BundleSpec, sets: &[(&Selector, Scalars)], old: &ClusterInputs, new: &ClusterInputs) -> bool {
    let [was, now] = [old, new].map(|one| bundle.targets.iter().position(|target| target.selector.matches(&one.0)));
    if was != now || now.is_none() {
        return was != now;
    }
    let overrides = bundle.overrides.iter().map(|extra| &extra.selector);
    let dependencies = bundle.depends_on.iter().filter_map(|dependency| dependency.selector.as_ref());
    let mut selectors = overrides.chain(dependencies).chain(sets.iter().map(|(selector, _)| *selector));
    selectors.any(|selector| selector.decide(&old.0, &BTreeMap::new()) != selector.decide(&new.0, &BTreeMap::new()))
        || bundle.used_facts().any(|key| old.0.get(key) != new.0.get(key))
        || listed(bundle, &old.1) != listed(bundle, &new.1)
        || bundle.variables.contains_key(CLUSTER) && old.0 != new.0
}

/// Unlike `==`, it ignores the lines on which patches are declared.
fn have_same_inputs(old: &Recipe, new: &Recipe) -> bool {
    let digests = |patches: &[Arc<Patch>]| patches.iter().map(|patch| patch.digest).collect::<Vec<_>>();
    let is_same = |(old, new): (&OverrideInput, &OverrideInput)| {
        (&old.values, &old.files, &old.additions) == (&new.values, &new.files, &new.additions)
            && digests(&old.patches) == digests(&new.patches)
    };
    old.engine_inputs == new.engine_inputs
        && old.choices == new.choices
        && digests(&old.patches) == digests(&new.patches)
        && old.overrides.iter().zip(&new.overrides).all(is_same)
}

#[cfg(test)]
mod tests {
    use super::super::source_recipes::source_recipes;
    use super::*;
    use crate::source::catalog::{Cache, parse};
    use crate::source::tree::{File, Mode};

    const DECLARATIONS: [&str; 4] = [
        "Cluster\nmetadata: {name: a, labels: {env: prod, rack: r1}}\nspec: {variables: {size: small}}",
        "VariableSet\nmetadata: {name: all}\nspec: {variables: {tag: first, other: unused}}",
        "Bundle\nmetadata: {name: db}\nspec: {path: db, variables: {size: x}, targets: [{selector: {matchLabels: {env: prod}}}]}",
        "Bundle\nmetadata: {name: web}\nspec: {path: web, namespace: shop, variables: {tag: x}, targets: [{selector: {}}]}",
    ];

    struct NoClusters;

    impl KnownClusters for NoClusters {
        fn has_joined(&self, _: &str) -> bool {
            false
        }

        fn token_labels(&self, _: &str) -> BTreeMap<String, String> {
            BTreeMap::new()
        }
    }

    fn edited(from: &str, to: &str) -> CommitInputs {
        let declarations = DECLARATIONS.map(|text| format!("apiVersion: drover.dev/v1alpha1\nkind: {text}\n"));
        let declarations = declarations.join("---\n");
        let files = [
            ("drover.yaml", declarations.as_str()),
            ("db/db.yaml", "own: file"),
            ("db/notes.md", "typo"),
            ("web/kustomization.yaml", "resources: [../base]"),
            ("base/kustomization.yaml", "resources: [a.yaml]"),
            ("base/a.yaml", "shared: file"),
        ];
        let files = files.map(|(path, text)| {
            let text = text.replace(from, to);
            let (id, bytes) = (Digest::of(text.as_bytes()).to_string(), Some(Arc::from(text.as_bytes())));
            (path.to_owned(), File { id, mode: Mode::Regular, bytes })
        });
        let snapshot = Snapshot { files: files.into(), ..Snapshot::default() };
        let catalog = parse(&snapshot, "main", None, &mut Cache::default()).catalog;
        let recipes = source_recipes(&catalog, &snapshot, "1.33".into());
        CommitInputs::new(Arc::new(catalog), Arc::new(recipes), &snapshot)
    }

    #[test]
    fn only_a_bundles_inputs_touch_it() {
        for (from, to, expected) in [
            ("own:", "changed:", "main/db"),
            ("shared:", "changed:", "main/web"),
            ("../base", "../missing", "main/web"),
            ("shop", "store", "main/web"),
            ("first", "second", "main/web"),
            ("small", "large", "main/db"),
            ("env: prod,", "env: test,", "main/db"),
            ("name: db", "name: sql", "main/db main/sql"),
            ("typo", "fixed", ""),
            ("unused", "still-unused", ""),
            ("r1", "r2", ""),
            ("name: a,", "name: b,", ""),
            ("kind: Cluster", "# A comment moves every line.\nkind: Cluster", ""),
        ] {
            let touched = edited(from, to).touched(&edited(from, from), &NoClusters, &[]);
            assert_eq!(Vec::from_iter(touched).join(" "), expected, "{from}");
        }
    }
}
