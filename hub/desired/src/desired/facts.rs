//! Decides what a cluster's facts change in its rendering of a bundle.
//!
//! **Invariant:** a cluster waits while its content depends on a fact that is unknown.
//!
//! **Invariant:** facts choose no secret. A rendering whose overrides depend on them has a *baseline*, the input that the
//! cluster's labels alone give, and the renderer refuses it unless both have the same secrets.

use std::collections::BTreeSet;

use proto_model::profile::{KUBERNETES, KUBERNETES_PATCH, is_valid_fact};

use super::input::RenderInput;
use super::meta::VariantMeta;
use super::providers::has_chart;
use super::source_recipes::SourceRecipes;
use super::variables::ClusterFacts;
use crate::source::catalog::Catalog;
use crate::source::catalog::spec::BundleSpec;

/// The facts that the goals of a source can depend on. Any chart may turn out to read the version.
#[must_use]
pub fn used_facts<'a>(catalog: &'a Catalog, recipes: &SourceRecipes) -> BTreeSet<&'a str> {
    let mut used = catalog.used_facts();
    used.extend(recipes.recipes.values().any(|recipe| has_chart(recipe)).then_some(KUBERNETES));
    used
}

impl ClusterFacts {
    pub(super) fn kube_version(&self) -> Option<&String> {
        self.labels
            .get(KUBERNETES)
            .or_else(|| self.facts.get(KUBERNETES))
            .filter(|minor| is_valid_fact(KUBERNETES, minor))
    }

    pub(super) fn has_version_label(&self) -> bool {
        self.labels.contains_key(KUBERNETES)
    }
}

impl RenderInput {
    /// Whether a spoke has chosen a part of it, so that its failure must not hold other clusters.
    pub(super) fn depends_on_spoke(&self) -> bool {
        !self.supplied.is_empty() || self.baseline.is_some()
    }
}

/// The reason why a cluster must wait for a fact that selects an override, if it must.
pub(super) fn missing(spec: &BundleSpec, cluster: &ClusterFacts) -> Option<String> {
    let key = spec.overrides.iter().find_map(|one| one.selector.decide(&cluster.labels, &cluster.facts).err())?;
    Some(unknown(key, cluster))
}

/// The reason why a cluster waits for this fact.
pub(super) fn unknown(key: &str, cluster: &ClusterFacts) -> String {
    if cluster.labels.contains_key(key) {
        return format!("the cluster's label {key} is not a minor version; set it to one, such as 1.31");
    }
    let right = if [KUBERNETES, KUBERNETES_PATCH].contains(&key) { "" } else { " and let it list nodes" };
    format!("the cluster has not reported {key}; connect a current spoke{right}, or set that label in Git")
}

/// Variables that the spoke binds are in no rendering, so a baseline does not show them.
pub(super) fn secret_variables(spec: &BundleSpec, meta: &VariantMeta) -> BTreeSet<String> {
    let is_chosen =
        |name: &String| spec.overrides.iter().any(|one| one.variables.contains_key(name) && one.selector.uses_facts());
    let secrets = meta.objects.iter().filter(|object| object.identity.kind.is("", "Secret"));
    let chosen = secrets.flat_map(|object| &object.uses).map(|used| &used.name).filter(|name| is_chosen(name));
    chosen
        .map(|name| {
            format!("variable {name} is used in a Secret, so a fact cannot choose it; select its override by a label")
        })
        .collect()
}
