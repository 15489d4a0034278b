//! Lists the changes of releases that have passed a trial nowhere. Those are few, whereas the proven ones grow with the fleet.

use imbl::OrdSet;
use imbl::ordset::DiffItem;
use serde::{Deserialize, Serialize};

use super::clusters::{Cluster, Clusters, Union};
use super::content::{Cell, ContentId, Contents, Field, Rendering, Value, receivers};

/// A value of a field, or its absence.
pub type Change = (Field, Option<Value>);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Proof {
    untried: OrdSet<Change>,
    /// The untried values that only one cluster has, such as its name. A rule reads only those of its clusters.
    private: OrdSet<(Cluster, Cell)>,
    /// The fields that no cluster has lacked yet. Their absence becomes untried when one does.
    universal: OrdSet<Field>,
    /// Whether there has been any content. The first one gives the universal fields.
    has_content: bool,
    /// A passed trial proves the absence of every field that is invented later.
    has_passed: bool,
}

/// The members that only one of two states has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProofRow {
    untried: Vec<Change>,
    private: Vec<(Cluster, Cell)>,
    universal: Vec<Field>,
    has_content: bool,
    has_passed: bool,
}

impl Proof {
    /// The untried changes that several clusters can have.
    pub(crate) fn shared(&self) -> impl Iterator<Item = Change> {
        self.untried.iter().copied()
    }

    /// Those of the clusters to which the content gives an untried change.
    pub(crate) fn untried_in(&self, contents: &Contents, id: ContentId, among: &Clusters) -> Clusters {
        if !self.has_passed {
            return among.clone();
        }
        let mut found = self.shared().map(|(field, value)| contents.holders(id, field, value, among)).union();
        let rest = among - &found;
        found.extend(self.private_in(contents, id, &rest).into_iter().map(|(cluster, _)| cluster));
        found
    }

    fn private_in(&self, contents: &Contents, id: ContentId, among: &Clusters) -> Vec<(Cluster, Cell)> {
        let Some((first, last)) = among.min().zip(among.max()) else { return Vec::new() };
        let own = self.private.range((first, (0, 0))..=(last, (Field::MAX, Value::MAX)));
        own.filter(|(cluster, cell)| among.contains(*cluster) && contents.has_cell(id, cell)).copied().collect()
    }

    /// Call it before `contents` gets the cells for the clusters in `scope`.
    pub(crate) fn note_absences(&mut self, contents: &Contents, scope: &Clusters, rendering: &Rendering) {
        let (scope, cells) = (&(scope - &rendering.unknown), &rendering.cells);
        let users = (contents.users() | receivers(cells)) & scope;
        if !scope.is_empty() && !std::mem::replace(&mut self.has_content, true) {
            self.universal = cells.keys().map(|(field, _)| *field).collect();
        }
        for field in self.universal.clone().into_iter().filter(|field| !rendering.leaves(*field)) {
            let values = cells.range((field, Value::MIN)..=(field, Value::MAX)).map(|(_, clusters)| &*clusters.0);
            if !values.clone().any(|clusters| users.is_subset(clusters)) && !users.is_subset(&values.union()) {
                self.universal.remove(&field);
                self.untried.insert((field, None));
            }
        }
        if !self.has_passed {
            let optional = cells.keys().map(|(field, _)| *field).filter(|field| !self.universal.contains(field));
            self.untried.extend(optional.map(|field| (field, None)));
        }
    }

    pub(crate) fn add_untried(&mut self, sole_holder: Option<Cluster>, cell: Cell) {
        match sole_holder {
            Some(cluster) => _ = self.private.insert((cluster, cell)),
            None => _ = self.untried.insert((cell.0, Some(cell.1))),
        }
    }

    /// Removes the cell if it is an untried value of this cluster alone, and says whether it was.
    pub(crate) fn take_private(&mut self, sole_holder: Option<Cluster>, cell: Cell) -> bool {
        sole_holder.is_some_and(|cluster| self.private.remove(&(cluster, cell)).is_some())
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&Cell) -> bool) {
        for entry in self.private.clone().iter().filter(|(_, cell)| !keeps(cell)) {
            self.private.remove(entry);
        }
        let is_gone = |(field, value): &&Change| value.is_some_and(|value| !keeps(&(*field, value)));
        for change in self.untried.clone().iter().filter(is_gone) {
            self.untried.remove(change);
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
        (self != earlier).then(|| ProofRow {
            untried: difference(&earlier.untried, &self.untried),
            private: difference(&earlier.private, &self.private),
            universal: difference(&earlier.universal, &self.universal),
            has_content: self.has_content,
            has_passed: self.has_passed,
        })
    }

    pub(crate) fn store(&mut self, row: &ProofRow) {
        toggle(&mut self.untried, &row.untried);
        toggle(&mut self.private, &row.private);
        toggle(&mut self.universal, &row.universal);
        self.has_content = row.has_content;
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
