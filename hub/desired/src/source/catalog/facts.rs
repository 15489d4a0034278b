//! Finds the cluster facts that declarations depend on.

use std::collections::BTreeSet;

use proto_model::profile::KUBERNETES;

use super::Catalog;
use super::spec::BundleSpec;

/// The value of `render.kubeVersion` that stands for each cluster's minor version.
pub const CLUSTER_VERSION: &str = "cluster";

impl BundleSpec {
    #[must_use]
    pub fn kube_version(&self) -> Option<&str> {
        self.render.as_ref()?.kube_version.as_deref()
    }

    pub fn used_facts(&self) -> impl Iterator<Item = &str> {
        let selected = self.overrides.iter().flat_map(|extra| extra.selector.fact_keys());
        selected.chain((self.kube_version() == Some(CLUSTER_VERSION)).then_some(KUBERNETES))
    }
}

impl Catalog {
    #[must_use]
    pub fn used_facts(&self) -> BTreeSet<&str> {
        self.bundles.values().flat_map(|item| item.spec.used_facts()).collect()
    }
}
