//! The clusters that have a cell. A rendering has thousands of cells, but only a few different sets of clusters.
//!
//! Cells therefore name their set. A cluster that joins is added to those few sets, and to no cell.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::clusters::{Cluster, Clusters, Shared};
use super::column::Column;

pub(super) type SetId = u64;

/// A variable such as the cluster's name has a cell for each cluster, which must not cost a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Holders {
    One(Cluster),
    Many(SetId),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sets {
    pub(super) members: Column<SetId>,
    /// An id is never used again, because a cell can still name a set that has lost its members.
    pub(super) next: SetId,
}

impl Sets {
    pub(super) fn clusters(&self, holders: Holders) -> Cow<'_, Clusters> {
        match holders {
            Holders::One(cluster) => Cow::Owned(Clusters::from([cluster])),
            Holders::Many(id) => Cow::Borrowed(self.members.get(&id)),
        }
    }

    pub(super) fn overlaps(&self, holders: Holders, other: &Clusters) -> bool {
        match holders {
            Holders::One(cluster) => other.contains(cluster),
            Holders::Many(id) => !self.members.get(&id).is_disjoint(other),
        }
    }

    pub(super) fn add_to(&self, holders: Holders, all: &mut Clusters) {
        match holders {
            Holders::One(cluster) => _ = all.insert(cluster),
            Holders::Many(id) => *all |= self.members.get(&id),
        }
    }

    /// Gives each set, within `scope`, the members that most of its cells want, so that few of them need another set.
    pub(super) fn follow_majority<'a>(
        &mut self,
        scope: &Clusters,
        wishes: impl Iterator<Item = (SetId, Option<&'a Shared>)>,
    ) {
        // Boyer and Moore's vote, for each set.
        let mut leads: BTreeMap<SetId, (Option<&Shared>, usize)> = BTreeMap::new();
        for (id, wish) in wishes {
            let (leader, lead) = leads.entry(id).or_default();
            if *lead == 0 {
                *leader = wish;
            }
            *lead = if *leader == wish { *lead + 1 } else { *lead - 1 };
        }
        for (id, (wish, _)) in leads {
            self.members.set(id, replaced(self.members.get(&id), scope, wish));
        }
    }
}

fn replaced(old: &Clusters, scope: &Clusters, wanted: Option<&Shared>) -> Clusters {
    (old - scope) | wanted.map(|Shared(clusters)| &**clusters & scope).unwrap_or_default()
}

/// Finds the holders for many cells whose clusters change within one scope.
pub(super) struct Chooser<'a> {
    sets: &'a mut Sets,
    scope: &'a Clusters,
    /// One set for each size and range.
    by_shape: BTreeMap<[Option<u64>; 3], SetId>,
    /// By the old holders, and the address of the wanted set. Those sets live as long as the chooser.
    chosen: BTreeMap<(Option<Holders>, Option<*const Clusters>), Option<Holders>>,
}

fn shape(clusters: &Clusters) -> [Option<u64>; 3] {
    [Some(clusters.len()), clusters.min().map(u64::from), clusters.max().map(u64::from)]
}

impl<'a> Chooser<'a> {
    pub(super) fn new(sets: &'a mut Sets, scope: &'a Clusters) -> Self {
        let by_shape = sets.members.iter().map(|(id, clusters)| (shape(clusters), *id)).collect();
        Self { sets, scope, by_shape, chosen: BTreeMap::new() }
    }

    /// Whether the holders are wrong for a cell that no cluster in the scope has.
    pub(super) fn is_affected(&self, holders: Holders) -> bool {
        let is_empty = matches!(holders, Holders::Many(id) if self.sets.members.get(&id).is_empty());
        is_empty || self.sets.overlaps(holders, self.scope)
    }

    /// The holders that are `wanted` within the scope, and `old` elsewhere. `None` means no cluster.
    pub(super) fn choose(&mut self, old: Option<Holders>, wanted: Option<&'a Shared>) -> Option<Holders> {
        if let (Some(Holders::One(cluster)), Some(Shared(clusters))) = (old, wanted)
            && clusters.iter().eq([cluster])
        {
            return old;
        }
        let key = (old, wanted.map(|Shared(clusters)| Arc::as_ptr(clusters)));
        if let Some(holders) = self.chosen.get(&key) {
            return *holders;
        }
        let before = old.map(|holders| self.sets.clusters(holders)).unwrap_or_default();
        let after = replaced(&before, self.scope, wanted);
        let holders = if after == *before && !after.is_empty() { old } else { self.name(after) };
        self.chosen.insert(key, holders);
        holders
    }

    fn name(&mut self, clusters: Clusters) -> Option<Holders> {
        if clusters.len() <= 1 {
            return clusters.min().map(Holders::One);
        }
        let id = self.by_shape.entry(shape(&clusters)).or_insert(self.sets.next);
        if *self.sets.members.get(id) != clusters {
            *id = self.sets.next;
            self.sets.next += 1;
            self.sets.members.set(*id, clusters);
        }
        Some(Holders::Many(*id))
    }
}
