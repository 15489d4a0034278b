//! The content that a release gives each cluster, as the clusters that have each value of each field.
//!
//! Each content begins as a copy of an earlier one, and shares its unchanged parts. Comparing two contents, or logging one,
//! therefore costs only as much as they differ.
//!
//! A release's content is right for every cluster. Any other is right only for the clusters whose facts name it.

mod edits;
mod rows;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use super::clusters::{Cluster, Clusters, Shared, Union};
use super::holders::{Holders, Sets};
pub(crate) use edits::receivers;
pub use rows::ContentsRow;

/// The digest of the name of a variable, or of a field's place in an object.
pub type Field = u64;
/// The digest of a field's value.
pub type Value = u64;
pub type Cell = (Field, Value);
/// For each value of each field, the clusters that get it. Cells should share equal sets.
pub type Cells = BTreeMap<Cell, Shared>;
/// Some content, for some of the clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rendering {
    pub cells: Cells,
    /// The clusters for which the hub has yet to render it, or cannot. They have no cell.
    pub unknown: Clusters,
    /// The fields that stay as the content has them, and are left out. A value for each cluster then costs a release nothing.
    pub unchanged: Vec<RangeInclusive<Field>>,
}

impl Rendering {
    pub(crate) fn leaves(&self, field: Field) -> bool {
        self.unchanged.iter().any(|fields| fields.contains(&field))
    }
}

/// For each field, the clusters in which two contents are known to differ.
pub(crate) type Changes = BTreeMap<Field, Clusters>;

/// Names one content of an application. The default is the empty content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ContentId(u64);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Content {
    cells: OrdMap<Cell, Holders>,
    /// The clusters that get anything.
    clusters: Shared,
    /// For these, it is like no other content, and has no change.
    unknown: Shared,
}

/// All contents of one application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Contents {
    all: BTreeMap<ContentId, Content>,
    sets: Sets,
}

impl Default for Contents {
    fn default() -> Self {
        Self { all: [Default::default()].into(), sets: Sets::default() }
    }
}

impl Contents {
    fn cells(&self, id: ContentId) -> &OrdMap<Cell, Holders> {
        &self.all[&id].cells
    }

    /// The clusters that any content gives anything.
    pub(crate) fn users(&self) -> Clusters {
        self.all.values().map(|content| &*content.clusters.0).union()
    }

    pub(crate) fn unknown(&self, id: ContentId) -> &Clusters {
        &self.all[&id].unknown.0
    }

    pub(crate) fn has_cell(&self, id: ContentId, cell: &Cell) -> bool {
        self.cells(id).contains_key(cell)
    }

    /// The cluster, if all contents give the cell to just that one.
    pub(crate) fn sole_holder(&self, cell: &Cell) -> Option<Cluster> {
        let mut all = self.all.values().filter_map(|content| content.cells.get(cell));
        let first @ Holders::One(cluster) = all.next()? else { return None };
        all.all(|other| other == first).then_some(*cluster)
    }

    /// Those of the clusters to which the content gives this value. `None` is the absence of the field.
    pub(crate) fn holders(&self, id: ContentId, field: Field, value: Option<Value>, among: &Clusters) -> Clusters {
        let cells = self.cells(id);
        let Some(value) = value else {
            let mut present = Clusters::new();
            let values = cells.range((field, Value::MIN)..=(field, Value::MAX));
            values.for_each(|(_, holders)| self.sets.add_to(*holders, &mut present));
            return among - present - self.unknown(id);
        };
        match cells.get(&(field, value)) {
            Some(holders) if self.sets.overlaps(*holders, among) => &*self.sets.clusters(*holders) & among,
            _ => Clusters::new(),
        }
    }

    /// The cells that `to` has in any cluster, and `from` in none.
    pub(crate) fn added_cells(&self, from: ContentId, to: ContentId) -> impl Iterator<Item = Cell> {
        self.cells(from).diff(self.cells(to)).filter_map(|item| match item {
            DiffItem::Add(cell, _) => Some(*cell),
            DiffItem::Update { .. } | DiffItem::Remove(..) => None,
        })
    }

    pub(crate) fn changes(&self, from: ContentId, to: ContentId) -> Changes {
        let mut changes = Changes::new();
        for item in self.cells(from).diff(self.cells(to)) {
            self.add_difference(&item, changes.entry(field_of(&item)).or_default());
        }
        let unknown = self.unknown(from) | self.unknown(to);
        if !unknown.is_empty() {
            changes.values_mut().for_each(|clusters| *clusters -= &unknown);
        }
        changes
    }

    /// Those of the clusters to which both contents give the same.
    pub(crate) fn alike(&self, first: ContentId, second: ContentId, among: Clusters) -> Clusters {
        if first == second || among.is_empty() {
            return among;
        }
        let [first, second] = [first, second].map(|id| &self.all[&id]);
        // A new cluster needs no comparison with a whole content.
        let among = among - (&*first.clusters.0 ^ &*second.clusters.0) - &*first.unknown.0 - &*second.unknown.0;
        if among.is_disjoint(&first.clusters.0) {
            return among;
        }
        let mut differing = Clusters::new();
        for item in first.cells.diff(&second.cells) {
            self.add_difference(&item, &mut differing);
            // Most releases change something for every cluster.
            if among.is_subset(&differing) {
                break;
            }
        }
        among - differing
    }

    fn add_difference(&self, item: &DiffItem<'_, '_, Cell, Holders>, all: &mut Clusters) {
        match item {
            DiffItem::Add(_, holders) | DiffItem::Remove(_, holders) => self.sets.add_to(**holders, all),
            DiffItem::Update { old: (_, old), new: (_, new) } => {
                *all |= &*self.sets.clusters(**old) ^ &*self.sets.clusters(**new);
            }
        }
    }
}

fn field_of(item: &DiffItem<'_, '_, Cell, Holders>) -> Field {
    let (DiffItem::Add(cell, _) | DiffItem::Remove(cell, _) | DiffItem::Update { new: (cell, _), .. }) = item;
    cell.0
}

#[cfg(test)]
mod tests;
