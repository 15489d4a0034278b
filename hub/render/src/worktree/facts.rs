//! Assumes facts for the clusters of a working tree, whose real ones only the hub knows.

use std::collections::{BTreeMap, BTreeSet};

use hub_desired::source::catalog::Defect;
use proto_model::profile::{FACT_PREFIX, KUBERNETES, KUBERNETES_PATCH};

use super::{SourceRole, Worktree};
use crate::renderer::Renderer;

pub(super) fn assumed(role: &SourceRole, renderer: &Renderer) -> BTreeMap<String, String> {
    let version = role.facts.get(KUBERNETES_PATCH).unwrap_or(&renderer.kube_version);
    let minor = Vec::from_iter(version.trim_start_matches('v').split('.').take(2)).join(".");
    let mut facts = role.facts.clone();
    facts.entry(KUBERNETES.into()).or_insert(minor);
    facts
}

impl Worktree {
    /// Notes on the charts that follow each cluster's version without being asked to.
    pub(super) fn version_notes(&self) -> impl Iterator<Item = Defect> {
        let message = "the chart reads the Kubernetes version, so the hub renders it for each cluster's own; check \
                       those with --fact kubernetes=VERSION";
        let bundles = self.version_readers.iter().filter_map(|name| self.catalog.bundles.get(name));
        let unasked = bundles.filter(|item| item.spec.kube_version().is_none());
        unasked.map(move |item| item.defect("spec.render", message).as_note())
    }

    /// A sentence for each fact that the rendered bundles use, and that neither the user nor labels have given.
    #[must_use]
    pub fn assumptions(&self) -> Vec<String> {
        let mut used = BTreeSet::new();
        for (name, item) in self
            .catalog
            .bundles
            .iter()
            .filter(|(name, _)| self.rendered.contains_key(*name) || self.version_readers.contains(*name))
        {
            used.extend(item.spec.overrides.iter().flat_map(|extra| extra.selector.fact_keys()));
            used.extend(self.version_readers.contains(name).then_some(KUBERNETES));
        }
        let describe = |key: &str| {
            let is_reported = |name: &str| self.role.fleet.get(name).is_some_and(|known| known.facts.contains_key(key));
            let cluster = self
                .clusters
                .iter()
                .find(|cluster| !cluster.labels.contains_key(key) && !is_reported(&cluster.name))?;
            let name = key.strip_prefix(FACT_PREFIX)?;
            Some(match cluster.facts.get(key) {
                Some(value) => format!("Assumed {key}={value}; for other clusters, pass --fact {name}=VALUE."),
                None => {
                    format!("Left out the overrides that select by {key}; to include them, pass --fact {name}=VALUE.")
                }
            })
        };
        used.into_iter().filter(|key| !self.role.facts.contains_key(*key)).filter_map(describe).collect()
    }
}
