//! Gives a chart the Kubernetes version of each cluster, if it reads or limits the version.
//!
//! Only the renderer can look into a chart's archives, so a combination is first rendered as a *probe*:
//!
//! | The probe's result | Its clusters get |
//! |---|---|
//! | objects, because the chart ignores the version | those objects |
//! | [`variant`] | one rendering for each minor version. A cluster that has not reported its version waits |
//!
//! The answer is a variant so that the log keeps it, like any other result.
//!
//! **Invariant:** no cluster gets a rendering that has read an assumed version.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use proto_model::{Digest, Variant};
use roaring::RoaringBitmap;

use super::combination::Combination;
use super::input::{Engine, Helm, KubeVersionSource, RenderInput};
use super::variables::ClusterFacts;
use crate::goal::withheld;

/// The result of a probe whose chart reads the version. No spoke would accept it.
#[must_use]
pub fn variant() -> Variant {
    let mut variant = withheld::variant();
    variant.settings.namespace = Some("reads-version".into());
    variant
}

/// The digest of [`variant`].
#[must_use]
pub fn digest() -> Digest {
    static DIGEST: LazyLock<Digest> = LazyLock::new(|| variant().digest());
    *DIGEST
}

/// One combination for each version, and the clusters that have none. A probe without clusters keeps the hub's version,
/// so that its defects are still reported.
pub(super) fn split<'a>(
    probe: &Combination,
    clusters: impl Iterator<Item = &'a ClusterFacts>,
) -> (Vec<Combination>, Vec<&'a ClusterFacts>) {
    if probe.clusters.is_empty() {
        return (vec![Combination { input: probe.input.at_version(None), clusters: RoaringBitmap::new() }], Vec::new());
    }
    let is_guarded = probe.input.charts().any(|helm| helm.kube_version_source == KubeVersionSource::GuardedCluster);
    let mut groups: BTreeMap<(&str, bool), Vec<&ClusterFacts>> = BTreeMap::new();
    let mut waiting = Vec::new();
    for cluster in clusters.filter(|cluster| probe.clusters.contains(cluster.number)) {
        let needs_baseline = is_guarded && !cluster.has_version_label();
        match cluster.kube_version() {
            Some(version) => groups.entry((version.as_str(), needs_baseline)).or_default().push(cluster),
            None => waiting.push(cluster),
        }
    }
    let combine = |((version, needs_baseline), members): ((&str, bool), Vec<&ClusterFacts>)| {
        let mut input = probe.input.at_version(Some(version));
        if needs_baseline {
            let by_labels = probe.input.baseline.as_deref().unwrap_or(&probe.input);
            input.baseline = Some(Arc::new(by_labels.at_version(None)));
            input.derive_digest(b"baseline");
        }
        input.keep_late_values(&members);
        Combination { input, clusters: members.iter().map(|cluster| cluster.number).collect() }
    };
    (groups.into_iter().map(combine).collect(), waiting)
}

impl RenderInput {
    /// Its own chart, or those of its kustomizations.
    pub fn charts(&self) -> impl Iterator<Item = &Helm> {
        let own = if let Engine::Helm(helm) = &self.engine { Some(&**helm) } else { None };
        own.into_iter().chain(self.additions.inflations.iter().map(|inflation| &inflation.helm))
    }

    /// The input for clusters of this version; `None` for the hub's. Its providers run in the same clusters.
    fn at_version(&self, version: Option<&str>) -> Self {
        let mut input = self.clone();
        let own = if let Engine::Helm(helm) = &mut input.engine { Some(&mut **helm) } else { None };
        let charts = input.additions.inflations.iter_mut().map(|inflation| &mut inflation.helm).chain(own);
        for helm in charts.filter(|helm| helm.kube_version_source != KubeVersionSource::Fixed) {
            helm.kube_version_source = KubeVersionSource::Fixed;
            if let Some(version) = version {
                helm.kube_version = version.to_owned();
            }
        }
        let providers = input.providers.iter_mut().flat_map(|one| one.input.iter_mut().chain(&mut one.fallbacks));
        for other in providers.chain(&mut input.baseline) {
            *other = Arc::new(other.at_version(version));
        }
        input.derive_digest(version.unwrap_or_default().as_bytes());
        input
    }
}
