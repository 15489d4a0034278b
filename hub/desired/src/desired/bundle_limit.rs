//! Enforces the limit on the bundles of one cluster.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;

use super::goals::Goals;
use crate::limits::BUNDLES_PER_CLUSTER_MAX;

/// The bundles that the clusters have before a commit. The default is a fleet without any.
#[derive(Clone, Debug, Default)]
pub struct DeployedBundles<'a> {
    /// Full names.
    pub names: BTreeSet<&'a str>,
    /// How many bundles each cluster has from other sources, by cluster number. They count toward the limit too.
    pub from_other_sources: BTreeMap<u32, usize>,
}

impl DeployedBundles<'_> {
    /// The bundles that would exceed some cluster's limit. Those that are already deployed have priority over new ones.
    #[must_use]
    pub fn over_limit<B>(self, goals: &Goals<B>, clusters_of: impl Fn(&B) -> RoaringBitmap) -> Vec<String> {
        let mut load = self.from_other_sources;
        if load.values().max().unwrap_or(&0) + goals.bundles.len() <= BUNDLES_PER_CLUSTER_MAX {
            return Vec::new();
        }
        let (old, new): (Vec<_>, Vec<_>) =
            goals.bundles.iter().partition(|(name, _)| self.names.contains(name.as_str()));
        let mut over = Vec::new();
        for (name, bundle) in old.into_iter().chain(new) {
            let clusters = clusters_of(bundle);
            let is_full = |cluster| load.get(&cluster).is_some_and(|load| *load >= BUNDLES_PER_CLUSTER_MAX);
            if clusters.iter().any(is_full) {
                over.push(name.clone());
                continue;
            }
            clusters.iter().for_each(|cluster| *load.entry(cluster).or_default() += 1);
        }
        over
    }
}
