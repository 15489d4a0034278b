//! Bitmaps of the cluster attributes that planning needs, updated incrementally.

use std::collections::BTreeMap;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;

use crate::state::{Cluster, Fleet};

#[derive(Clone, Debug, Default)]
pub(super) struct Standing {
    clusters: OrdMap<String, Cluster>,
    epoch: u64,
    /// Clusters that Git no longer declares and that no operator has removed yet.
    pub(super) undeclared: RoaringBitmap,
    /// Clusters that have not resynchronized since a hub recovery.
    pub(super) uncounted: RoaringBitmap,
    pub(super) leaving: RoaringBitmap,
    /// Clusters by the newest apply rules that their spokes support.
    by_rules: BTreeMap<u32, RoaringBitmap>,
    /// Increases whenever any cluster's labels change.
    pub(super) labels: u64,
}

impl Standing {
    pub(super) fn follow(&mut self, fleet: &Fleet) {
        if self.epoch != fleet.epoch {
            *self = Self { epoch: fleet.epoch, labels: self.labels, ..Self::default() };
        }
        let before = std::mem::replace(&mut self.clusters, fleet.clusters.clone());
        for change in before.diff(&fleet.clusters) {
            let (old, new) = match change {
                DiffItem::Add(_, new) => (None, Some(new)),
                DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
                DiffItem::Remove(_, old) => (Some(old), None),
            };
            self.labels += u64::from(old.map(labels) != new.map(labels));
            if let Some(old) = old {
                self.note(old.number, None, fleet);
            }
            if let Some(new) = new {
                self.note(new.number, Some(new), fleet);
            }
        }
    }

    /// Clusters whose spokes do not support these apply rules.
    pub(super) fn older_than(&self, rules: u32) -> RoaringBitmap {
        self.by_rules.range(..rules).fold(RoaringBitmap::new(), |all, (_, clusters)| all | clusters)
    }

    fn note(&mut self, number: u32, cluster: Option<&Cluster>, fleet: &Fleet) {
        self.by_rules.values_mut().for_each(|clusters| put(clusters, number, false));
        if let Some(cluster) = cluster {
            self.by_rules.entry(cluster.supported_rules()).or_default().insert(number);
        }
        put(&mut self.undeclared, number, cluster.is_some_and(Cluster::is_undeclared));
        put(&mut self.uncounted, number, cluster.is_some_and(|one| !fleet.is_counted(one)));
        put(&mut self.leaving, number, cluster.is_some_and(|one| one.leaving.is_some()));
    }
}

type Labels = BTreeMap<String, String>;

fn labels(cluster: &Cluster) -> (u32, Option<&Labels>, &Labels) {
    (cluster.number, cluster.declared.as_ref(), &cluster.token_labels)
}

pub(super) fn put(set: &mut RoaringBitmap, number: u32, is_in: bool) {
    if is_in {
        set.insert(number);
    } else {
        set.remove(number);
    }
}
