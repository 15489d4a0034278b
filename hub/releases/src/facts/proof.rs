//! Lists the changes that have passed a trial nowhere. Those are few, whereas the proven ones grow with the fleet.

use std::collections::BTreeMap;

use imbl::OrdSet;
use imbl::ordset::DiffItem;
use serde::{Deserialize, Serialize};

use super::clusters::{Cluster, Clusters, Union};
use super::content::{Cell, Cells, ContentId, Contents, Field, Value};

/// A value of a field, or its absence.
pub type Change = (Field, Option<Value>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proof {
    untried: OrdSet<Change>,
    /// The untried values that only one cluster has ever had, such as its name. A rule reads only those of its clusters.
    private: OrdSet<(Cluster, Cell)>,
    /// The fields that no cluster has lacked yet. Their absence becomes untried when one does.
    universal: OrdSet<Field>,
    /// A passed trial proves the absence of every field that is invented later.
    has_passed: bool,
}

/// The members that only one of two states has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProofRow {
    untried: Vec<Change>,
    private: Vec<(Cluster, Cell)>,
    universal: Vec<Field>,
    has_passed: bool,
}

impl Proof {
    /// The untried changes that several clusters can have.
    pub(crate) fn shared(&self) -> impl Iterator<Item = Change> {
        self.untried.iter().copied()
    }

    /// Those of the clusters to which the content gives an untried change.
    pub(crate) fn untried_in(&self, contents: &Contents, id: ContentId, among: &Clusters) -> Clusters {
        let mut found = self.shared().map(|(field, value)| contents.holders(id, field, value, among)).union();
        let rest = among - &found;
        found.extend(self.private_in(contents, id, &rest).into_iter().map(|(cluster, _)| cluster));
        found
    }

    fn private_in(&self, contents: &Contents, id: ContentId, among: &Clusters) -> Vec<(Cluster, Cell)> {
        if self.private.is_empty() {
            return Vec::new();
        }
        let own = among
            .iter()
            .flat_map(|cluster| self.private.range((cluster, (0, 0))..=(cluster, (Field::MAX, Value::MAX))));
        own.filter(|(_, cell)| contents.has_cell(id, cell)).copied().collect()
    }

    /// Call it before `contents` gets the cells for the clusters in `scope`.
    pub(crate) fn introduce(&mut self, contents: &Contents, scope: &Clusters, cells: &Cells) {
        let mut present: BTreeMap<Field, Clusters> = BTreeMap::new();
        let mut users = contents.users();
        for ((field, value), clusters) in cells {
            *present.entry(*field).or_default() |= clusters;
            self.introduce_value(contents, (*field, *value), clusters);
        }
        present.values().for_each(|clusters| users |= clusters);
        users &= scope;
        if contents.is_empty() {
            self.universal = present.keys().copied().collect();
        }
        for field in self.universal.clone() {
            if !present.get(&field).map_or(users.is_empty(), |clusters| users.is_subset(clusters)) {
                self.universal.remove(&field);
                self.untried.insert((field, None));
            }
        }
        if !self.has_passed {
            let optional = present.into_keys().filter(|field| !self.universal.contains(field));
            self.untried.extend(optional.map(|field| (field, None)));
        }
    }

    fn introduce_value(&mut self, contents: &Contents, cell: Cell, clusters: &Clusters) {
        let only = if clusters.len() == 1 { clusters.min() } else { None };
        let is_shared = match (contents.last_holder(&cell), only) {
            (None, Some(cluster)) => {
                self.private.insert((cluster, cell));
                false
            }
            (None, None) => true,
            (Some(earlier), only) => only != Some(earlier) && self.private.remove(&(earlier, cell)).is_some(),
        };
        if is_shared {
            self.untried.insert((cell.0, Some(cell.1)));
        }
    }

    /// The clusters have passed a trial with this content.
    pub(crate) fn prove(&mut self, contents: &Contents, id: ContentId, clusters: &Clusters) {
        self.has_passed = true;
        for proven in self.private_in(contents, id, clusters) {
            self.private.remove(&proven);
        }
        for (field, value) in self.untried.clone() {
            if !contents.holders(id, field, value, clusters).is_empty() {
                self.untried.remove(&(field, value));
            }
        }
    }

    pub(crate) fn row_since(&self, earlier: &Self) -> Option<ProofRow> {
        let untried = difference(&earlier.untried, &self.untried);
        let universal = difference(&earlier.universal, &self.universal);
        let private = difference(&earlier.private, &self.private);
        let is_same =
            untried.is_empty() && private.is_empty() && universal.is_empty() && self.has_passed == earlier.has_passed;
        (!is_same).then_some(ProofRow { untried, private, universal, has_passed: self.has_passed })
    }

    pub(crate) fn store(&mut self, row: &ProofRow) {
        toggle(&mut self.untried, &row.untried);
        toggle(&mut self.private, &row.private);
        toggle(&mut self.universal, &row.universal);
        self.has_passed = row.has_passed;
    }
}

fn difference<T: Ord + Copy>(first: &OrdSet<T>, second: &OrdSet<T>) -> Vec<T> {
    first.diff(second).map(|(DiffItem::Add(member) | DiffItem::Remove(member))| *member).collect()
}

fn toggle<T: Ord + Copy>(set: &mut OrdSet<T>, members: &[T]) {
    for member in members {
        if set.remove(member).is_none() {
            set.insert(*member);
        }
    }
}
