//! The content that a release gives each cluster, as the clusters that have each value of each field.
//!
//! Each content is derived from an earlier one, and shares its unchanged parts. Comparing two contents, or logging one,
//! therefore costs only as much as they differ.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use super::clusters::{Cluster, Clusters, Shared, Union};

/// The digest of the name of a variable, or of a field's place in an object.
pub type Field = u64;
/// The digest of a field's value.
pub type Value = u64;
pub type Cell = (Field, Value);
/// A rendering: for each value of each field, the clusters that get it.
pub type Cells = BTreeMap<Cell, Clusters>;
/// For each field, the clusters in which two contents differ.
pub(crate) type Changes = BTreeMap<Field, Clusters>;

/// Names one content of an application. The default is the empty content.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ContentId(usize);

/// A variable such as the cluster's name has a cell for each cluster, which must not cost a bitmap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Holders {
    One(Cluster),
    Many(Shared),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Content {
    base: ContentId,
    cells: OrdMap<Cell, Holders>,
    /// The clusters that get anything.
    clusters: Clusters,
}

/// A content as its difference from an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentRow {
    base: ContentId,
    cells: Vec<(Cell, Option<Holders>)>,
    /// The clusters that get anything in only one of the two.
    toggled: Shared,
}

/// All contents of one application. None ever changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Contents(Vec<Arc<Content>>);

impl Holders {
    fn of(clusters: Clusters) -> Option<Self> {
        let first = clusters.min()?;
        Some(if clusters.len() == 1 { Self::One(first) } else { Self::Many(clusters.into()) })
    }

    fn clusters(&self) -> Cow<'_, Clusters> {
        match self {
            Self::One(cluster) => Cow::Owned(Clusters::from([*cluster])),
            Self::Many(Shared(clusters)) => Cow::Borrowed(clusters),
        }
    }

    fn overlaps(&self, other: &Clusters) -> bool {
        match self {
            Self::One(cluster) => other.contains(*cluster),
            Self::Many(Shared(clusters)) => !clusters.is_disjoint(other),
        }
    }

    fn add_to(&self, all: &mut Clusters) {
        match self {
            Self::One(cluster) => _ = all.insert(*cluster),
            Self::Many(Shared(clusters)) => *all |= &**clusters,
        }
    }
}

impl Default for Contents {
    fn default() -> Self {
        Self(vec![Arc::default()])
    }
}

impl Contents {
    /// The content that has `cells` for the clusters in `scope`, and is like `base` elsewhere. That can be `base` itself.
    pub(crate) fn derive(&mut self, base: ContentId, scope: &Clusters, cells: &Cells) -> ContentId {
        let old = &self.0[base.0];
        let mut updates = Vec::new();
        if !old.clusters.is_disjoint(scope) {
            let dropped =
                old.cells.iter().filter(|(cell, holders)| holders.overlaps(scope) && !cells.contains_key(cell));
            updates.extend(dropped.map(|(cell, holders)| (*cell, Holders::of(&*holders.clusters() - scope))));
        }
        for (cell, clusters) in cells {
            let before = old.cells.get(cell);
            let kept = before.map(|holders| &*holders.clusters() - scope).unwrap_or_default();
            let after = Holders::of(kept | (clusters & scope));
            if after.as_ref() != before {
                updates.push((*cell, after));
            }
        }
        if updates.is_empty() {
            return base;
        }
        let toggled = (cells.values().union() ^ &old.clusters) & scope;
        self.store(&ContentRow { base, cells: updates, toggled: toggled.into() });
        ContentId(self.0.len() - 1)
    }

    pub(crate) fn store(&mut self, row: &ContentRow) {
        let base = &self.0[row.base.0];
        let mut cells = base.cells.clone();
        for (cell, holders) in &row.cells {
            match holders {
                Some(holders) => cells.insert(*cell, holders.clone()),
                None => cells.remove(cell),
            };
        }
        self.0.push(Arc::new(Content { base: row.base, cells, clusters: &base.clusters ^ &*row.toggled.0 }));
    }

    /// The contents that an earlier state lacks.
    pub(crate) fn rows_since(&self, earlier: &Self) -> impl Iterator<Item = ContentRow> {
        self.0[earlier.0.len()..].iter().map(|content| {
            let base = &self.0[content.base.0];
            let cells = base.cells.diff(&content.cells).map(|item| match item {
                DiffItem::Add(cell, holders) | DiffItem::Update { new: (cell, holders), .. } => {
                    (*cell, Some(holders.clone()))
                }
                DiffItem::Remove(cell, _) => (*cell, None),
            });
            let toggled = Shared::from(&base.clusters ^ &content.clusters);
            ContentRow { base: content.base, cells: cells.collect(), toggled }
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.len() == 1
    }

    /// The clusters that any content gives anything.
    pub(crate) fn users(&self) -> Clusters {
        self.0.iter().map(|content| &content.clusters).union()
    }

    pub(crate) fn has_cell(&self, id: ContentId, cell: &Cell) -> bool {
        self.0[id.0].cells.contains_key(cell)
    }

    /// A cluster that has the cell in the newest content which has it.
    pub(crate) fn last_holder(&self, cell: &Cell) -> Option<Cluster> {
        match self.0.iter().rev().find_map(|content| content.cells.get(cell))? {
            Holders::One(cluster) => Some(*cluster),
            Holders::Many(Shared(clusters)) => clusters.min(),
        }
    }

    /// Those of the clusters to which the content gives this value. `None` is the absence of the field.
    pub(crate) fn holders(&self, id: ContentId, field: Field, value: Option<Value>, among: &Clusters) -> Clusters {
        let cells = &self.0[id.0].cells;
        let Some(value) = value else {
            let mut present = Clusters::new();
            cells
                .range((field, Value::MIN)..=(field, Value::MAX))
                .for_each(|(_, holders)| holders.add_to(&mut present));
            return among - present;
        };
        match cells.get(&(field, value)) {
            Some(holders) if holders.overlaps(among) => &*holders.clusters() & among,
            _ => Clusters::new(),
        }
    }

    /// The cells that `to` has in any cluster, and `from` in none.
    pub(crate) fn added_cells(&self, from: ContentId, to: ContentId) -> impl Iterator<Item = Cell> {
        self.0[from.0].cells.diff(&self.0[to.0].cells).filter_map(|item| match item {
            DiffItem::Add(cell, _) => Some(*cell),
            DiffItem::Update { .. } | DiffItem::Remove(..) => None,
        })
    }

    pub(crate) fn changes(&self, from: ContentId, to: ContentId) -> Changes {
        let mut changes = Changes::new();
        for item in self.0[from.0].cells.diff(&self.0[to.0].cells) {
            match item {
                DiffItem::Add((field, _), holders) | DiffItem::Remove((field, _), holders) => {
                    holders.add_to(changes.entry(*field).or_default());
                }
                DiffItem::Update { old: ((field, _), old), new: (_, new) } => {
                    *changes.entry(*field).or_default() |= &*old.clusters() ^ &*new.clusters();
                }
            }
        }
        changes
    }

    /// Those of the clusters to which both contents give the same.
    pub(crate) fn alike(&self, first: ContentId, second: ContentId, among: Clusters) -> Clusters {
        if first == second || among.is_empty() {
            return among;
        }
        let first_clusters = &self.0[first.0].clusters;
        let second_clusters = &self.0[second.0].clusters;
        // A new cluster needs no comparison with a whole content.
        let among = among - (first_clusters ^ second_clusters);
        if among.is_disjoint(first_clusters) {
            among
        } else {
            among - self.changes(first, second).into_values().union()
        }
    }
}

#[cfg(test)]
mod tests;
