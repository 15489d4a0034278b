//! One fact about every cluster, as a bitmap for each value.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use super::clusters::{Cluster, Clusters, Shared, Union};

static NO_CLUSTERS: LazyLock<Clusters> = LazyLock::new(Clusters::new);

/// With more keys, it is faster to unite their sets in one step than to go through them.
const FEW_KEYS: usize = 8;

/// For each key, the clusters that have it. No key has an empty set.
///
/// A call that changes nothing keeps the map shared with its copies, so that comparing them costs nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column<K: Ord>(Arc<BTreeMap<K, Shared>>);

impl<K: Ord> Default for Column<K> {
    fn default() -> Self {
        Self(Arc::default())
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
        let sets = self.iter().filter(|(key, _)| accepts(key)).map(|(_, clusters)| clusters);
        if self.0.len() > FEW_KEYS { roaring::MultiOps::union(sets) } else { sets.union() }
    }

    /// The cluster's lowest key.
    pub fn key_of(&self, cluster: Cluster) -> Option<&K> {
        self.iter().find(|(_, clusters)| clusters.contains(cluster)).map(|(key, _)| key)
    }

    /// Each key that some of the clusters have, with those clusters.
    pub fn split(&self, among: &Clusters) -> impl Iterator<Item = (&K, Clusters)> {
        self.iter().map(move |(key, own)| (key, own & among)).filter(|(_, own)| !own.is_empty())
    }

    /// The keys that only one of the two columns gives a cluster.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut difference = self.clone();
        difference.toggle(other);
        difference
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
        if *self.get(&key) == clusters {
            return;
        }
        if clusters.is_empty() {
            self.sets_mut().remove(&key);
        } else {
            self.sets_mut().insert(key, clusters.into());
        }
    }

    /// Gives the key to these clusters too.
    pub fn add(&mut self, key: K, clusters: &Clusters) {
        if !clusters.is_subset(self.get(&key)) {
            *Arc::make_mut(&mut self.sets_mut().entry(key).or_default().0) |= clusters;
        }
    }

    /// Takes the key from these clusters.
    pub fn remove(&mut self, key: &K, clusters: &Clusters) {
        if !clusters.is_disjoint(self.get(key)) {
            self.set(key.clone(), self.get(key) - clusters);
        }
    }

    /// Gives the key to one cluster, or takes it away. An operation on sets would cost as much as the key has clusters.
    pub fn put(&mut self, key: &K, cluster: Cluster, has_key: bool) {
        if self.get(key).contains(cluster) == has_key {
            return;
        }
        let own = Arc::make_mut(&mut self.sets_mut().entry(key.clone()).or_default().0);
        if has_key {
            own.insert(cluster);
        } else if own.remove(cluster) && own.is_empty() {
            self.sets_mut().remove(key);
        }
    }

    /// Takes the accepted keys from one cluster.
    pub fn take(&mut self, cluster: Cluster, accepts: impl Fn(&K) -> bool) {
        let has = |key: &K, own: &Clusters| accepts(key) && own.contains(cluster);
        if self.iter().any(|(key, own)| has(key, own)) {
            self.sets_mut()
                .retain(|key, Shared(own)| !(has(key, own) && Arc::make_mut(own).remove(cluster) && own.is_empty()));
        }
    }

    /// Drops the other keys.
    pub fn retain(&mut self, keeps: impl Fn(&K) -> bool) {
        if !self.0.keys().all(&keeps) {
            self.sets_mut().retain(|key, _| keeps(key));
        }
    }

    /// Takes all keys from the clusters.
    pub fn clear(&mut self, clusters: &Clusters) {
        let present = (self.0.len() > FEW_KEYS && !clusters.is_empty()).then(|| self.all() & clusters);
        let clusters = present.as_ref().unwrap_or(clusters);
        if self.iter().all(|(_, own)| own.is_disjoint(clusters)) {
            return;
        }
        self.sets_mut().retain(|_, Shared(own)| {
            if !own.is_disjoint(clusters) {
                *Arc::make_mut(own) -= clusters;
            }
            !own.is_empty()
        });
    }

    /// Makes this the only key of the clusters.
    pub fn assign(&mut self, key: K, clusters: &Clusters) {
        let others = clusters - self.get(&key);
        self.clear(&others);
        self.add(key, &others);
    }

    /// Keeps what only one of the two columns has. That both computes a difference and applies it.
    pub fn toggle(&mut self, other: &Self) {
        if Arc::ptr_eq(&self.0, &other.0) {
            return *self = Self::default();
        }
        for (key, Shared(clusters)) in other.0.iter() {
            if self.0.get(key).is_some_and(|own| Arc::ptr_eq(&own.0, clusters)) {
                self.sets_mut().remove(key);
            } else {
                self.set(key.clone(), self.get(key) ^ &**clusters);
            }
        }
    }

    fn sets_mut(&mut self) -> &mut BTreeMap<K, Shared> {
        Arc::make_mut(&mut self.0)
    }
}
