//! [`Grouped`], a map from clusters to values that many clusters share.

use std::collections::BTreeMap;

use hub_desired::goal::Bits;
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::Column;

/// Its size follows the number of distinct values. Values that differ in every cluster cost no bitmap each.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, bound(deserialize = "V: Clone + Deserialize<'de>"))]
pub(crate) struct Grouped<V> {
    shared: Vec<(V, Bits)>,
    single: Column<V>,
}

impl<V> Default for Grouped<V> {
    fn default() -> Self {
        Self { shared: Vec::new(), single: Column::new() }
    }
}

impl<V: Clone + Ord> Grouped<V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.shared.is_empty() && self.single.is_empty()
    }

    pub(crate) fn get(&self, cluster: u32) -> Option<&V> {
        let shared = || self.shared.iter().find(|(_, clusters)| clusters.contains(cluster)).map(|(value, _)| value);
        self.single.get(&cluster).or_else(shared)
    }

    /// May repeat a value.
    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.shared.iter().map(|(value, _)| value).chain(self.single.values())
    }

    pub(in crate::state) fn iter(&self) -> impl Iterator<Item = (u32, &V)> {
        let shared = self.shared.iter().flat_map(|(value, clusters)| clusters.0.iter().map(move |at| (at, value)));
        shared.chain(self.single.iter().map(|(cluster, value)| (*cluster, value)))
    }

    /// The clusters whose value meets a condition.
    pub(crate) fn clusters_where(&self, condition: impl Fn(&V) -> bool) -> RoaringBitmap {
        let single = self.single.iter().filter(|(_, value)| condition(value)).map(|(cluster, _)| *cluster).collect();
        self.shared
            .iter()
            .filter(|(value, _)| condition(value))
            .fold(single, |all: RoaringBitmap, (_, clusters)| all | &clusters.0)
    }

    pub(in crate::state) fn clusters(&self) -> RoaringBitmap {
        self.clusters_where(|_| true)
    }

    pub(in crate::state) fn insert(&mut self, value: V, clusters: RoaringBitmap) {
        self.remove(&clusters);
        self.add(value, clusters);
    }

    fn add(&mut self, value: V, clusters: RoaringBitmap) {
        match self.shared.iter_mut().find(|(known, _)| *known == value) {
            Some((_, known)) => known.0 |= clusters,
            None if clusters.is_empty() => {}
            None => self.shared.push((value, Bits(clusters))),
        }
    }

    pub(in crate::state) fn remove(&mut self, clusters: &RoaringBitmap) {
        self.shared.retain_mut(|(_, known)| {
            known.0 -= clusters;
            !known.is_empty()
        });
        if !self.single.is_empty() {
            for cluster in clusters {
                self.single.remove(&cluster);
            }
        }
    }

    /// The values of `other` win.
    pub(in crate::state) fn merge(&mut self, other: Self) {
        self.remove(&other.clusters());
        other.shared.into_iter().for_each(|(value, clusters)| self.add(value, clusters.0));
        self.single.extend(other.single.iter().map(|(cluster, value)| (*cluster, value.clone())));
    }
}

/// Takes borrowed values, so that a shared one is copied once.
impl<V: Clone> Grouped<V> {
    pub(in crate::state) fn of<'a, B>(entries: impl IntoIterator<Item = (u32, &'a B)>) -> Self
    where
        B: Ord + ToOwned<Owned = V> + ?Sized + 'a,
    {
        let mut groups: BTreeMap<&B, Vec<u32>> = BTreeMap::new();
        for (cluster, value) in entries {
            groups.entry(value).or_default().push(cluster);
        }
        let mut grouped = Self::default();
        for (value, clusters) in groups {
            match clusters[..] {
                [only] => drop(grouped.single.insert(only, value.to_owned())),
                _ => grouped.shared.push((value.to_owned(), Bits(clusters.into_iter().collect()))),
            }
        }
        grouped
    }
}
