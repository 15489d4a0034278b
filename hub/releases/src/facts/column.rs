//! One fact about every cluster, as a bitmap for each value.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use super::clusters::{Clusters, Shared, Union};

static NO_CLUSTERS: LazyLock<Clusters> = LazyLock::new(Clusters::new);

/// For each key, the clusters that have it. No key has an empty set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column<K: Ord>(BTreeMap<K, Shared>);

impl<K: Ord> Default for Column<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone> Column<K> {
    /// The clusters that have the key.
    pub fn get(&self, key: &K) -> &Clusters {
        self.0.get(key).map_or(&NO_CLUSTERS, |shared| &shared.0)
    }

    /// Each key with its clusters, in the order of the keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &Clusters)> {
        self.0.iter().map(|(key, shared)| (key, &*shared.0))
    }

    /// The clusters that have an accepted key.
    pub fn select(&self, accepts: impl Fn(&K) -> bool) -> Clusters {
        self.iter().filter(|(key, _)| accepts(key)).map(|(_, clusters)| clusters).union()
    }

    /// The clusters that have any key.
    pub fn all(&self) -> Clusters {
        self.select(|_| true)
    }

    /// Whether no cluster has a key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Gives the key to these clusters, and takes it from all others.
    pub fn set(&mut self, key: K, clusters: Clusters) {
        if clusters.is_empty() {
            self.0.remove(&key);
        } else if *self.get(&key) != clusters {
            self.0.insert(key, clusters.into());
        }
    }

    pub(crate) fn add(&mut self, key: K, clusters: &Clusters) {
        if !clusters.is_subset(self.get(&key)) {
            *Arc::make_mut(&mut self.0.entry(key).or_default().0) |= clusters;
        }
    }

    pub(crate) fn remove(&mut self, key: &K, clusters: &Clusters) {
        if !clusters.is_disjoint(self.get(key)) {
            self.set(key.clone(), self.get(key) - clusters);
        }
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&K) -> bool) {
        self.0.retain(|key, _| keeps(key));
    }

    /// Takes all keys from the clusters.
    pub(crate) fn clear(&mut self, clusters: &Clusters) {
        self.0.retain(|_, Shared(own)| {
            if !own.is_disjoint(clusters) {
                *Arc::make_mut(own) -= clusters;
            }
            !own.is_empty()
        });
    }

    /// Makes this the only key of the clusters.
    pub(crate) fn assign(&mut self, key: K, clusters: &Clusters) {
        let others = clusters - self.get(&key);
        self.clear(&others);
        self.add(key, &others);
    }

    /// Keeps what only one of the two columns has. That both computes a difference and applies it.
    pub(crate) fn toggle(&mut self, other: &Self) {
        for (key, Shared(clusters)) in &other.0 {
            let is_shared = self.0.get(key).is_some_and(|own| Arc::ptr_eq(&own.0, clusters));
            self.set(key.clone(), if is_shared { Clusters::new() } else { self.get(key) ^ &**clusters });
        }
    }
}
