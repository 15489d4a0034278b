//! Lets a cluster be in several stages of one application, such as dev and staging in two namespaces.
//!
//! The rules treat each of those *places* as a cluster of its own. A cluster's first place has the cluster's number, and
//! any further one has its count in the upper bits. Only the rules that relate two applications need to know that.

use super::clusters::{Cluster, Clusters};

/// Cluster numbers are below this.
pub const FIRST_EXTRA: Cluster = 1 << 24;

#[must_use]
pub fn cluster_of(place: Cluster) -> Cluster {
    place % FIRST_EXTRA
}

/// The numbers that the cluster's places can have, lowest first.
pub fn of_cluster(cluster: Cluster) -> impl Iterator<Item = Cluster> {
    (cluster..=Cluster::MAX).step_by(FIRST_EXTRA as usize)
}

/// The cluster's lowest place among these.
#[must_use]
pub fn find(places: &Clusters, cluster: Cluster) -> Option<Cluster> {
    if places.contains(cluster) {
        return Some(cluster);
    }
    let last = extra(places).next_back()?;
    of_cluster(cluster).take_while(|place| *place <= last).find(|place| places.contains(*place))
}

/// The places that are not the first of their cluster.
pub fn extra(places: &Clusters) -> impl DoubleEndedIterator<Item = Cluster> {
    places.range(FIRST_EXTRA..)
}

#[must_use]
pub fn clusters_of(places: &Clusters) -> Clusters {
    let mut clusters = places.clone();
    clusters.remove_range(FIRST_EXTRA..);
    clusters.extend(extra(places).map(cluster_of));
    clusters
}

/// Those of the places that are in one of the clusters.
#[must_use]
pub fn within(places: &Clusters, clusters: &Clusters) -> Clusters {
    let mut found = places & clusters;
    found.extend(extra(places).filter(|place| clusters.contains(cluster_of(*place))));
    found
}

/// The clusters that have several of the places.
pub(crate) fn shared(places: &Clusters) -> Clusters {
    let has_lower = |place: &Cluster| {
        of_cluster(cluster_of(*place)).take_while(|lower| lower < place).any(|lower| places.contains(lower))
    };
    extra(places).filter(has_lower).map(cluster_of).collect()
}
