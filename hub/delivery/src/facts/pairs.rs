//! The content of one bundle in many clusters.
//!
//! A release usually changes the variant and keeps the variables, so the two are stored apart, and releases share the
//! tables.

use std::sync::LazyLock;

use hub_desired::goal::Pair;
use hub_releases::facts::{Cluster, Clusters, Column, Union, places};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::{Digest, Variables};

/// Further variants are stored by cluster. A chart that generates values has one for each.
const SHARED_VARIANTS_MAX: usize = 64;

/// The digest of the empty table, which no store needs to have.
pub static NO_VARIABLES: LazyLock<Digest> = LazyLock::new(|| Variables::default().digest());

/// Stands for a release that is older than the cluster, until the hub has rendered its commit for that cluster.
#[must_use]
pub fn unrendered() -> Pair {
    Pair { variant: Digest::default(), variables: *NO_VARIABLES }
}

/// Whether the variant stands for no withheld, pending or unrendered goal.
pub(crate) fn is_content(variant: &Digest) -> bool {
    *variant != unrendered().variant && !Pair { variant: *variant, variables: *NO_VARIABLES }.is_withheld()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairs {
    pub(super) shared: Column<Digest>,
    pub(super) sole: OrdMap<Cluster, Digest>,
    /// Only those that have a variable. It means nothing for a cluster without a variant.
    pub(super) tables: OrdMap<Cluster, Digest>,
}

impl Pairs {
    #[must_use]
    pub fn get(&self, cluster: Cluster) -> Option<Pair> {
        let variant = *self.sole.get(&cluster).or_else(|| self.shared.key_of(cluster))?;
        Some(Pair { variant, variables: *self.tables.get(&cluster).unwrap_or(&NO_VARIABLES) })
    }

    #[must_use]
    pub fn clusters(&self) -> Clusters {
        self.shared.all() | Clusters::from_iter(self.sole.keys())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shared.is_empty() && self.sole.is_empty()
    }

    /// Gives the clusters this pair, or none.
    pub fn set(&mut self, clusters: &Clusters, pair: Option<Pair>) {
        let variant = pair.map(|pair| pair.variant).filter(|variant| self.has_room(variant));
        match variant {
            _ if clusters.len() == 1 => {}
            Some(variant) => self.shared.assign(variant, clusters),
            None => self.shared.clear(clusters),
        }
        let has_own_part = pair.is_some_and(|pair| pair.has_variables() || variant.is_none());
        if clusters.len() == 1 || has_own_part || !self.sole.is_empty() || !self.tables.is_empty() {
            clusters.iter().for_each(|cluster| self.put(cluster, pair));
        }
    }

    /// Gives one cluster this pair, or none.
    pub fn put(&mut self, cluster: Cluster, pair: Option<Pair>) {
        let variant = pair.map(|pair| pair.variant);
        let shared = variant.filter(|variant| self.has_room(variant));
        self.shared.take(cluster, |own| Some(*own) != shared);
        shared.iter().for_each(|variant| self.shared.put(variant, cluster, true));
        put(&mut self.sole, cluster, if shared.is_none() { variant } else { None });
        put(&mut self.tables, cluster, pair.filter(Pair::has_variables).map(|pair| pair.variables));
    }

    fn has_room(&self, variant: &Digest) -> bool {
        !self.shared.get(variant).is_empty() || self.shared.iter().count() < SHARED_VARIANTS_MAX
    }

    /// Gives the places what they have in `other`.
    pub fn copy(&mut self, other: &Self, own: &Clusters) {
        let mut rest = own.clone();
        for (variant, clusters) in other.shared.split(&(own - self.with_own_variant(own))) {
            if self.has_room(variant) {
                self.shared.assign(*variant, &clusters);
                rest -= &clusters - self.with_other_table(other, &clusters);
            }
        }
        rest.iter().for_each(|place| self.put(place, other.get(place)));
    }

    /// Those of the clusters whose variant is stored apart.
    pub(crate) fn with_own_variant(&self, among: &Clusters) -> Clusters {
        if self.sole.is_empty() {
            return Clusters::new();
        }
        among.iter().filter(|cluster| self.sole.contains_key(cluster)).collect()
    }

    /// Those of the clusters that have another table in `other`.
    pub(crate) fn with_other_table(&self, other: &Self, among: &Clusters) -> Clusters {
        if self.tables.ptr_eq(&other.tables) {
            return Clusters::new();
        }
        among.iter().filter(|cluster| self.tables.get(cluster) != other.tables.get(cluster)).collect()
    }

    /// Gives the places what their clusters have in `other`.
    pub fn copy_by_cluster(&mut self, other: &Self, own: &Clusters) {
        own.iter().for_each(|place| self.put(place, other.get(places::cluster_of(place))));
    }

    /// The variants that some of the clusters have, with those clusters. A variant can be repeated.
    pub fn variants(&self, among: &Clusters) -> impl Iterator<Item = (Digest, Clusters)> {
        let sole = among.iter().take_while(|_| !self.sole.is_empty());
        let sole = sole.filter_map(|cluster| Some((*self.sole.get(&cluster)?, Clusters::from([cluster]))));
        self.shared.split(among).map(|(variant, clusters)| (*variant, clusters)).chain(sole)
    }

    /// The table of each of the clusters that has a variable.
    pub(crate) fn tables(&self, among: &Clusters) -> impl Iterator<Item = (Cluster, Digest)> {
        let clusters = among.iter().take_while(|_| !self.tables.is_empty());
        clusters.filter_map(|cluster| Some((cluster, *self.tables.get(&cluster)?)))
    }

    pub(crate) fn has_same_tables(&self, other: &Self, among: &Clusters) -> bool {
        changed_keys(&self.tables, &other.tables).is_disjoint(among)
    }

    /// Divides the clusters that have a variant here by that and by their variant in `other`.
    pub fn crossed(&self, other: &Self, among: &Clusters) -> Vec<(Digest, Option<Digest>, Clusters)> {
        let mut parts = Vec::new();
        for (own, mut rest) in self.variants(among) {
            for (theirs, clusters) in Vec::from_iter(other.variants(&rest)) {
                rest -= &clusters;
                parts.push((own, Some(theirs), clusters));
            }
            parts.extend((!rest.is_empty()).then_some((own, None, rest)));
        }
        parts
    }

    /// Those of the clusters whose goal is withheld, pending or unrendered.
    #[must_use]
    pub fn without_content(&self, among: &Clusters) -> Clusters {
        self.variants(among).filter(|(variant, _)| !is_content(variant)).map(|(_, clusters)| clusters).union()
    }

    /// The clusters that have another pair in `other`.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Clusters {
        let sole = changed_keys(&self.sole, &other.sole);
        let moved = sole.iter().filter(|cluster| self.get(*cluster) != other.get(*cluster));
        (self.shared.difference(&other.shared).all() - &sole)
            | Clusters::from_iter(moved)
            | changed_keys(&self.tables, &other.tables)
    }

    /// The digests of all variants and tables.
    pub fn bodies(&self) -> impl Iterator<Item = &Digest> {
        self.shared.iter().map(|(variant, _)| variant).chain(self.sole.values()).chain(self.tables.values())
    }
}

impl FromIterator<(Pair, Clusters)> for Pairs {
    fn from_iter<T: IntoIterator<Item = (Pair, Clusters)>>(all: T) -> Self {
        let mut pairs = Self::default();
        all.into_iter().for_each(|(pair, clusters)| pairs.set(&clusters, Some(pair)));
        pairs
    }
}

/// Leaves an entry that is right as it is, so that copies go on sharing it.
fn put(map: &mut OrdMap<Cluster, Digest>, cluster: Cluster, value: Option<Digest>) {
    match value {
        _ if map.get(&cluster) == value.as_ref() => {}
        Some(value) => _ = map.insert(cluster, value),
        None => _ = map.remove(&cluster),
    }
}

fn changed_keys(first: &OrdMap<Cluster, Digest>, second: &OrdMap<Cluster, Digest>) -> Clusters {
    let items = first.diff(second);
    items
        .map(|(DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. })| key)
        .collect()
}
