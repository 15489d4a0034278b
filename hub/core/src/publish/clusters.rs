//! Describes the Fleet's clusters to `hub-desired`, which cannot read the Fleet.

use std::collections::BTreeMap;

use hub_desired::desired::{ClusterFacts, KnownClusters};

use crate::state::{Cluster, Fleet};

/// Everything about a cluster that its goals depend on, besides the commit.
#[must_use]
pub fn cluster_facts(name: &str, known: &Cluster) -> ClusterFacts {
    ClusterFacts {
        number: known.number,
        name: name.to_owned(),
        labels: known.labels(),
        facts: known.facts().clone(),
        variables: known.reported_variables().cloned(),
    }
}

impl KnownClusters for Fleet {
    fn has_joined(&self, cluster: &str) -> bool {
        self.clusters().get(cluster).is_some_and(|known| known.key.is_some())
    }

    fn token_labels(&self, cluster: &str) -> BTreeMap<String, String> {
        self.clusters().get(cluster).map(|known| (*known.token_labels).clone()).unwrap_or_default()
    }
}
