//! Adds, changes and drops contents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Cell, Cells, Content, ContentId, Contents, Rendering, rows};
use crate::facts::clusters::{Clusters, Shared, Union};
use crate::facts::holders::{Chooser, Holders};

/// The clusters that get any of the cells.
pub(crate) fn receivers(cells: &Cells) -> Clusters {
    let mut seen = BTreeSet::new();
    cells.values().filter(|Shared(set)| seen.insert(Arc::as_ptr(set))).map(|Shared(set)| &**set).union()
}

impl Contents {
    pub(crate) fn copy(&mut self, id: ContentId) -> ContentId {
        let copy = ContentId(self.all.keys().next_back().map_or(0, |last| last.0) + 1);
        self.all.insert(copy, self.all[&id].clone());
        copy
    }

    /// The cells that a content gives the clusters in `scope`.
    pub(crate) fn extract(&self, id: ContentId, scope: &Clusters) -> Cells {
        let mut parts: BTreeMap<Holders, Shared> = BTreeMap::new();
        let cells = self.cells(id).iter().filter(|(_, holders)| self.sets.overlaps(**holders, scope));
        let mut part = |holders: Holders| {
            parts.entry(holders).or_insert_with(|| (&*self.sets.clusters(holders) & scope).into()).clone()
        };
        cells.map(|(cell, holders)| (*cell, part(*holders))).collect()
    }

    /// Gives the clusters in `scope` these cells, in one content. Returns the cells whose holders have changed.
    pub(crate) fn rewrite(&mut self, id: ContentId, scope: &Clusters, rendering: &Rendering) -> Vec<Cell> {
        self.all.entry(id).or_default().rewrite(&mut Chooser::new(&mut self.sets, scope), scope, rendering)
    }

    /// Like [`Self::rewrite`] for several contents. All others can become wrong for the clusters in `scope`.
    pub(crate) fn rewrite_all(&mut self, scope: &Clusters, renderings: &BTreeMap<ContentId, Rendering>) -> Vec<Cell> {
        let wishes = renderings.iter().flat_map(|(id, rendering)| {
            self.all[id].cells.iter().filter_map(|(cell, holders)| match holders {
                Holders::One(_) => None,
                Holders::Many(set) => Some((*set, rendering.cells.get(cell))),
            })
        });
        self.sets.follow_majority(scope, wishes);
        let mut chooser = Chooser::new(&mut self.sets, scope);
        let changed = renderings
            .iter()
            .flat_map(|(id, rendering)| self.all.entry(*id).or_default().rewrite(&mut chooser, scope, rendering));
        changed.collect()
    }

    /// Drops all other contents, and the sets that only those have named.
    pub(crate) fn retain(&mut self, ids: &BTreeSet<ContentId>) {
        self.all.retain(|id, _| *id == ContentId::default() || ids.contains(id));
        let neighbours = self.all.values().zip(self.all.values().skip(1));
        let holders =
            neighbours.flat_map(|(first, second)| rows::edits(first, second)).filter_map(|(_, holders)| holders);
        let named = BTreeSet::from_iter(holders.filter(|holders| matches!(holders, Holders::Many(_))));
        self.sets.members.retain(|id| named.contains(&Holders::Many(*id)));
    }
}

impl Content {
    fn rewrite<'a>(&mut self, chooser: &mut Chooser<'a>, scope: &Clusters, rendering: &'a Rendering) -> Vec<Cell> {
        let cells = &rendering.cells;
        let before = self.cells.clone();
        let lost = before.iter().filter(|(cell, holders)| {
            !rendering.leaves(cell.0) && chooser.is_affected(**holders) && !cells.contains_key(cell)
        });
        let lost = Vec::from_iter(lost.map(|(cell, holders)| (cell, Some(*holders), None)));
        let given = cells.iter().map(|(cell, wanted)| (cell, before.get(cell).copied(), Some(wanted)));
        let mut changed = Vec::new();
        for (cell, old, wanted) in lost.into_iter().chain(given) {
            let new = chooser.choose(old, wanted);
            if new != old {
                self.set(*cell, new);
                changed.push(*cell);
            }
        }
        for (set, new) in [(&mut self.clusters, receivers(cells)), (&mut self.unknown, rendering.unknown.clone())] {
            let all = (&*set.0 - scope) | (new & scope);
            if all != *set.0 {
                *set = all.into();
            }
        }
        changed
    }

    pub(super) fn set(&mut self, cell: Cell, holders: Option<Holders>) {
        match holders {
            Some(holders) => self.cells.insert(cell, holders),
            None => self.cells.remove(&cell),
        };
    }
}
