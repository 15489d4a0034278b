//! The difference between two states of an application's contents.

use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use super::{Cell, Content, ContentId, Contents};
use crate::facts::clusters::Shared;
use crate::facts::holders::{Holders, Sets};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentsRow {
    /// It has the members that have come or gone.
    sets: Sets,
    changed: Vec<Difference>,
    dropped: Vec<ContentId>,
}

/// A content as its difference from its own earlier state, or from the one before it if it is new.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Difference(ContentId, ContentId, Vec<(Cell, Option<Holders>)>, [Shared; 2]);

pub(super) fn edits(from: &Content, to: &Content) -> impl Iterator<Item = (Cell, Option<Holders>)> {
    from.cells.diff(&to.cells).map(|item| match item {
        DiffItem::Add(cell, holders) | DiffItem::Update { new: (cell, holders), .. } => (*cell, Some(*holders)),
        DiffItem::Remove(cell, _) => (*cell, None),
    })
}

impl Contents {
    pub(crate) fn row_since(&self, earlier: &Self) -> ContentsRow {
        let mut sets = Sets { next: self.sets.next, ..earlier.sets.clone() };
        sets.members.toggle(&self.sets.members);
        let neighbours = self.all.iter().zip(self.all.iter().skip(1));
        let changed = neighbours.filter(|(_, (id, content))| earlier.all.get(id) != Some(content));
        let changed = changed.map(|(neighbour, (id, content))| {
            let (base, old) = earlier.all.get_key_value(id).unwrap_or(neighbour);
            let toggled = [&*old.clusters.0 ^ &*content.clusters.0, &*old.unknown.0 ^ &*content.unknown.0];
            Difference(*id, *base, edits(old, content).collect(), toggled.map(Shared::from))
        });
        let dropped = earlier.all.keys().filter(|id| !self.all.contains_key(id));
        ContentsRow { sets, changed: changed.collect(), dropped: dropped.copied().collect() }
    }

    pub(crate) fn store(&mut self, row: &ContentsRow) {
        self.sets.members.toggle(&row.sets.members);
        self.sets.next = row.sets.next;
        for Difference(id, base, cells, toggled) in &row.changed {
            let mut content = self.all[base].clone();
            cells.iter().for_each(|(cell, holders)| content.set(*cell, *holders));
            for (set, Shared(toggled)) in [&mut content.clusters, &mut content.unknown].into_iter().zip(toggled) {
                if !toggled.is_empty() {
                    *set = (&*set.0 ^ &**toggled).into();
                }
            }
            self.all.insert(*id, content);
        }
        self.all.retain(|id, _| !row.dropped.contains(id));
    }
}
