//! Decides what a cluster's facts change in its rendering of a bundle.
//!
//! **Invariant:** a cluster waits while its content depends on a fact that is unknown.
//!
//! **Invariant:** facts change no secret. A rendering that depends on them has a *baseline*, the input that the cluster's
//! labels alone give, and the renderer refuses it unless both have the same secrets.

use std::collections::BTreeSet;

use proto_model::profile::{KUBERNETES, KUBERNETES_PATCH, is_valid_fact};

use super::input::{Engine, RenderInput};
use super::meta::VariantMeta;
use super::recipe::Recipe;
use super::variables::ClusterFacts;
use crate::source::catalog::CLUSTER_VERSION;
use crate::source::catalog::spec::BundleSpec;

impl Recipe {
    /// Whether it has a chart and `kubeVersion: cluster`.
    #[must_use]
    pub fn uses_cluster_version(&self) -> bool {
        self.default_version.is_some() && super::providers::has_chart(self)
    }

    /// Whether a chart of this engine input or these overrides has `kubeVersion: cluster`.
    pub(super) fn follows_cluster(&self, engine_input: usize, overrides: &[usize]) -> bool {
        let Some(own) = self.engine_input(engine_input, overrides).filter(|_| self.default_version.is_some()) else {
            return false;
        };
        let extras = overrides.iter().filter_map(|index| self.overrides.get(*index));
        if own.stands_for.is_some() || extras.clone().any(|extra| !extra.choices.is_empty()) {
            return self.uses_cluster_version();
        }
        let mut inflated = extras.flat_map(|extra| &extra.additions.inflations).chain(&own.additions.inflations);
        matches!(own.engine, Engine::Helm(_)) || inflated.any(|one| one.helm.kube_version == CLUSTER_VERSION)
    }
}

impl ClusterFacts {
    pub(super) fn kube_version(&self) -> Option<&String> {
        self.labels
            .get(KUBERNETES)
            .or_else(|| self.facts.get(KUBERNETES))
            .filter(|minor| is_valid_fact(KUBERNETES, minor))
    }
}

impl RenderInput {
    pub(super) fn set_cluster_version(&mut self, version: &str) {
        let own = if let Engine::Helm(helm) = &mut self.engine { Some(&mut **helm) } else { None };
        let all = self.additions.inflations.iter_mut().map(|one| &mut one.helm).chain(own);
        all.filter(|helm| helm.kube_version == CLUSTER_VERSION).for_each(|helm| helm.kube_version = version.into());
    }

    /// Whether a spoke has chosen a part of it, so that its failure must not hold other clusters.
    pub(super) fn depends_on_spoke(&self) -> bool {
        !self.supplied.is_empty() || self.baseline.is_some()
    }
}

/// The reason why a cluster must wait for a fact, if it must.
pub(super) fn missing(spec: &BundleSpec, cluster: &ClusterFacts, needs_version: bool) -> Option<String> {
    let selected = || spec.overrides.iter().find_map(|one| one.selector.decide(&cluster.labels, &cluster.facts).err());
    let key = (needs_version && cluster.kube_version().is_none()).then_some(KUBERNETES).or_else(selected)?;
    if cluster.labels.contains_key(key) {
        return Some(format!("the cluster's label {key} is not a minor version; set it to one, such as 1.31"));
    }
    let right = if [KUBERNETES, KUBERNETES_PATCH].contains(&key) { "" } else { " and let it list nodes" };
    Some(format!("the cluster has not reported {key}; connect a current spoke{right}, or set that label in Git"))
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
