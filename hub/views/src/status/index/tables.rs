//! Stores rows by cluster number, and keeps a bitmap of the clusters for each value that queries select or count.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use hub_desired::source::selector;
use proto_model::{Health, Sync};
use roaring::RoaringBitmap;

use super::column::Column;
use super::field_condition::{FieldCondition, SortedValue};
use super::journal::{Batch, Table};
use super::{ClusterRow, ConnectionState, Deployment, Severity};
use crate::status::hold_kind::HoldKind;
use crate::status::live_fields::LiveField;

/// Sets of cluster numbers by key. None of them is empty.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Bitmaps<K>(pub(super) BTreeMap<K, RoaringBitmap>);

impl<K> Default for Bitmaps<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord> Bitmaps<K> {
    pub(super) fn get(&self, key: &K) -> &RoaringBitmap {
        static EMPTY: LazyLock<RoaringBitmap> = LazyLock::new(RoaringBitmap::new);
        self.0.get(key).unwrap_or(&EMPTY)
    }

    pub(super) fn any_of(&self, keys: impl IntoIterator<Item = K>) -> RoaringBitmap {
        keys.into_iter().fold(RoaringBitmap::new(), |all, key| all | self.get(&key))
    }

    pub(super) fn insert(&mut self, key: K, number: u32) {
        self.0.entry(key).or_default().insert(number);
    }

    pub(super) fn extend(&mut self, key: K, numbers: RoaringBitmap) {
        if !numbers.is_empty() {
            *self.0.entry(key).or_default() |= numbers;
        }
    }

    /// Returns whether the number was in the set.
    pub(super) fn remove(&mut self, key: &K, number: u32) -> bool {
        let Some(numbers) = self.0.get_mut(key) else { return false };
        let was_present = numbers.remove(number);
        if numbers.is_empty() {
            self.0.remove(key);
        }
        was_present
    }
}

/// A property of a deployment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Facet {
    Health(Health),
    Sync(Sync),
    Hold(HoldKind),
    Commit(Arc<str>),
    Drifted,
    Outdated,
    Suspended,
    Unhealthy,
    Failing,
    Severity(Severity),
}

fn facets(row: &Deployment) -> impl Iterator<Item = Facet> {
    let optional = [
        row.hold.as_ref().map(|hold| Facet::Hold(hold.kind)),
        row.commit.clone().map(Facet::Commit),
        row.drifted.then_some(Facet::Drifted),
        (!row.is_up_to_date).then_some(Facet::Outdated),
        row.suspended.then_some(Facet::Suspended),
        row.is_unhealthy().then_some(Facet::Unhealthy),
        row.is_failing().then_some(Facet::Failing),
    ];
    let always = [Facet::Health(row.health), Facet::Sync(row.sync), Facet::Severity(row.severity())];
    always.into_iter().chain(optional.into_iter().flatten())
}

/// A healthy deployment's problem is only a note, for example about a suspension.
fn error(row: &Deployment) -> Option<&Arc<str>> {
    row.problem.as_ref().filter(|_| row.is_unhealthy()).map(|problem| &problem.folded)
}

/// One live field in the deployments of one bundle.
#[derive(Debug, Default, PartialEq)]
pub(super) struct FieldColumn {
    pub(super) values: Bitmaps<Option<SortedValue>>,
    pub(super) stale: RoaringBitmap,
}

fn replace_fields(columns: &mut BTreeMap<String, FieldColumn>, number: u32, old: &[LiveField], new: &[LiveField]) {
    let key = |field: &LiveField| field.value.as_ref().ok().cloned().map(SortedValue::new);
    for field in old.iter().filter(|field| !new.contains(field)) {
        let Some(column) = columns.get_mut(&field.name) else { continue };
        column.values.remove(&key(field), number);
        column.stale.remove(number);
        if column.values.0.is_empty() {
            columns.remove(&field.name);
        }
    }
    for field in new.iter().filter(|field| !old.contains(field)) {
        let column = columns.entry(field.name.clone()).or_default();
        column.values.insert(key(field), number);
        column.stale.extend(field.stale_since_unix_millis.map(|_| number));
    }
}

/// The deployments of one bundle.
#[derive(Debug, Default, PartialEq)]
pub(super) struct BundleTable {
    pub(super) rows: Column<Deployment>,
    pub(super) all: RoaringBitmap,
    pub(super) facets: Bitmaps<Facet>,
    pub(super) errors: Bitmaps<Arc<str>>,
    pub(super) fields: BTreeMap<String, FieldColumn>,
}

impl BundleTable {
    /// The clusters by the commit that last changed their content.
    pub(super) fn commits(&self) -> impl Iterator<Item = (&str, &RoaringBitmap)> {
        self.facets.0.iter().filter_map(|(facet, members)| match facet {
            Facet::Commit(commit) => Some((&**commit, members)),
            _ => None,
        })
    }

    pub(super) fn meeting(&self, condition: &FieldCondition) -> RoaringBitmap {
        let values = self.fields.get(&condition.name).into_iter().flat_map(|column| &column.values.0);
        let matching = values.filter(|(value, _)| condition.matches(value.as_ref()));
        roaring::MultiOps::union(matching.map(|(_, members)| members))
    }

    /// Stores or removes a row, and returns whether that changed it.
    pub(super) fn set(&mut self, number: u32, row: Option<Deployment>) -> bool {
        let old = self.rows.get(number);
        if old == row.as_ref() {
            return false;
        }
        let [old_fields, new_fields] = [old, row.as_ref()].map(|row| row.map(Deployment::fields).unwrap_or_default());
        replace_fields(&mut self.fields, number, old_fields, new_fields);
        if let Some(old) = old {
            for facet in facets(old) {
                self.facets.remove(&facet, number);
            }
            if let Some(error) = error(old) {
                self.errors.remove(error, number);
            }
        }
        if let Some(row) = row {
            facets(&row).for_each(|facet| self.facets.insert(facet, number));
            if let Some(error) = error(&row) {
                self.errors.insert(Arc::clone(error), number);
            }
            self.all.insert(number);
            self.rows.insert(number, row);
        } else {
            self.all.remove(number);
            self.rows.remove(number);
        }
        true
    }
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct ClusterTable {
    pub(super) rows: Column<ClusterRow>,
    pub(super) numbers: BTreeMap<Arc<str>, u32>,
    /// With facts, for filters and grouping.
    pub(super) labels: selector::Index,
    /// Without facts, for scopes.
    pub(super) trusted_labels: selector::Index,
    pub(super) by_connection: Bitmaps<ConnectionState>,
    pub(super) by_severity: Bitmaps<Severity>,
}

impl ClusterTable {
    /// Stores or removes a row, and records a change in `batch`.
    pub(super) fn set(&mut self, number: u32, row: Option<ClusterRow>, batch: &mut Batch) {
        if self.rows.get(number) == row.as_ref() {
            return;
        }
        batch.keys.insert(Table::Clusters, number);
        let old = self.rows.remove(number);
        let is_same_scope = |(old, new): (&ClusterRow, &ClusterRow)| {
            old.connection == new.connection && old.labels == new.labels && old.facts() == new.facts()
        };
        let is_rescoped = !old.as_ref().zip(row.as_ref()).is_some_and(is_same_scope);
        if let Some(old) = old {
            self.by_severity.remove(&old.assessment.severity, number);
            if is_rescoped {
                self.labels.remove(number, &selector::with_facts(&old.labels, old.facts()));
                self.trusted_labels.remove(number, &old.labels);
                self.by_connection.remove(&old.connection, number);
            }
            if row.is_none() {
                // A new cluster may have taken the name already.
                if self.numbers.get(&old.name) == Some(&number) {
                    self.numbers.remove(&old.name);
                }
                batch.removed_clusters.push((number, old.name));
            }
        }
        let Some(row) = row else { return };
        self.by_severity.insert(row.assessment.severity, number);
        if is_rescoped {
            self.labels.insert(number, &selector::with_facts(&row.labels, row.facts()));
            self.trusted_labels.insert(number, &row.labels);
            self.by_connection.insert(row.connection, number);
            self.numbers.insert(Arc::clone(&row.name), number);
            batch.rescoped.insert(number);
        }
        self.rows.insert(number, row);
    }
}
