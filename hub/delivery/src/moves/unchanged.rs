//! A spoke reports again only on an entry that has changed. One that a plan has issued again as it was keeps its reports.

use hub_releases::facts::{Cluster, Clusters};

use crate::facts::{Delivery, Entries, Status};

impl Delivery {
    /// `clusters` are those whose entries have been issued since `before`.
    pub(crate) fn keep_unchanged(&mut self, before: &Self, clusters: &Clusters) {
        if clusters.is_empty() {
            return;
        }
        for (id, bundle) in &before.bundles {
            for (name, old) in &bundle.entries {
                let Some(new) = self.bundles.get(id).and_then(|bundle| bundle.entries.get(name)) else { continue };
                if new.generations.ptr_eq(&old.generations) {
                    continue;
                }
                for cluster in Vec::from_iter(clusters.iter().filter(|cluster| is_repeated(old, new, *cluster))) {
                    let entries = &mut self.bundle_mut(*id).entries[name];
                    entries.generations.insert(cluster, old.generations[&cluster]);
                    for (status, all) in old.status.iter() {
                        entries.status.put(status, cluster, all.contains(cluster));
                    }
                    entries.status.put(&Status::Fresh, cluster, old.has(cluster, Status::Fresh));
                }
            }
        }
    }
}

fn is_repeated(old: &Entries, new: &Entries, cluster: Cluster) -> bool {
    old.generations.get(&cluster).is_some_and(|generation| new.generations.get(&cluster) != Some(generation))
        && old.pair(cluster).is_some_and(|pair| new.pair(cluster) == Some(pair))
        && old.permits.get(&cluster) == new.permits.get(&cluster)
        && !old.has(cluster, Status::Compared)
}
