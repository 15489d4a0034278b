//! The difference between two states, as rows for the log. The rows since the empty state are a snapshot.
//!
//! Storing a row takes no decision, so a rule can change without a new format.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::waves::WaveGroup;
use hub_releases::facts::{AppId, Cluster, Column, ContentId, Number, Stopwatch};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::{Digest, Identity, Permit};
use serde::{Deserialize, Serialize};

use super::bundle::{Bundle, BundleId, Consent, Pull, Spec};
use super::delivery::{Counters, Delivery, Source};
use super::entries::{Entries, Status};
use super::journal;
use super::pairs::Pairs;
use super::record::{Notes, Record};

/// The changed keys of a map. `None` removes one.
type Edits<K, V> = Vec<(K, Option<V>)>;

/// A column in a row holds the clusters whose value has flipped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Row {
    Rules(hub_releases::rows::Row),
    Record(AppId, Option<Vec<RecordRow>>),
    Bundle(BundleId, Option<Vec<BundleRow>>),
    Names(Edits<String, BundleId>),
    Sources(Edits<String, Arc<Source>>),
    Counters(Counters),
    Resynced(Column<()>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum RecordRow {
    Members(BTreeSet<BundleId>),
    Waves(Vec<WaveGroup>),
    Starting(Stopwatch),
    Releases(Edits<Number, Arc<Notes>>),
    Rollouts(Edits<journal::Key, Arc<journal::Rollout>>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum BundleRow {
    Spec(Arc<Spec>),
    Wanted(PairsRow),
    /// A new goal is a difference from [`Bundle::wanted`].
    Goal(ContentId, Option<PairsRow>),
    Entries(String, Option<Vec<EntriesRow>>),
    Unassigned(Column<()>),
    Approved(Column<Consent>),
    Pulls(Column<(ContentId, Pull)>),
    PullProgress(Edits<Cluster, (ContentId, proto_model::prepull::Progress)>),
    Deleted(Column<(u64, u64)>),
    Emptied(Column<u64>),
    TakenOver(Edits<Identity, BundleId>),
    Brought(Edits<Cluster, Digest>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EntriesRow {
    Released(PairsRow),
    Fitted(Edits<Cluster, Digest>),
    Listed(Edits<Cluster, Digest>),
    Shelved(Edits<Cluster, hub_desired::goal::Pair>),
    Permits(Edits<Cluster, Permit>),
    Generations(Edits<Cluster, u64>),
    Status(Column<Status>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PairsRow(Column<Digest>, Edits<Cluster, Digest>, Edits<Cluster, Digest>);

impl Delivery {
    /// The rows that turn `before` into this state, which must be a later one.
    #[must_use]
    pub fn rows_since(&self, before: &Self) -> Vec<Row> {
        let mut rows =
            Vec::from_iter(hub_releases::rows::between(&before.rules, &self.rules).into_iter().map(Row::Rules));
        let records = nested(&before.records, &self.records, &Record::default(), record_rows);
        rows.extend(records.map(|(id, own)| Row::Record(id, own)));
        let bundles = nested(&before.bundles, &self.bundles, &Arc::default(), |old, new| bundle_rows(old, new));
        rows.extend(bundles.map(|(id, own)| Row::Bundle(id, own)));
        rows.extend(edits(&before.names, &self.names).map(Row::Names));
        rows.extend(edits(&before.sources, &self.sources).map(Row::Sources));
        rows.extend(replaced(&before.counters, &self.counters).map(Row::Counters));
        rows.extend(flipped(&before.resynced, &self.resynced).map(Row::Resynced));
        rows
    }

    /// Applies one row to the state that it was computed from, in the order of [`Self::rows_since`].
    pub fn store(&mut self, row: &Row) {
        match row {
            Row::Rules(row) => hub_releases::rows::store(&mut self.rules, row),
            Row::Record(id, None) => _ = self.records.remove(id),
            Row::Record(id, Some(rows)) => store_record(self.records.entry(*id).or_default(), rows),
            Row::Bundle(id, None) => _ = self.bundles.remove(id),
            Row::Bundle(id, Some(rows)) => store_bundle(Arc::make_mut(self.bundles.entry(*id).or_default()), rows),
            Row::Names(edits) => edit(&mut self.names, edits),
            Row::Sources(edits) => edit(&mut self.sources, edits),
            Row::Counters(counters) => self.counters = *counters,
            Row::Resynced(column) => self.resynced.toggle(column),
        }
    }
}

fn record_rows(before: &Record, after: &Record) -> Vec<RecordRow> {
    let rows = [
        replaced(&before.members, &after.members).map(RecordRow::Members),
        replaced(&before.waves, &after.waves).map(RecordRow::Waves),
        flipped(&before.starting, &after.starting).map(RecordRow::Starting),
        edits(&before.releases, &after.releases).map(RecordRow::Releases),
        edits(&before.rollouts, &after.rollouts).map(RecordRow::Rollouts),
    ];
    rows.into_iter().flatten().collect()
}

fn store_record(record: &mut Record, rows: &[RecordRow]) {
    for row in rows {
        match row {
            RecordRow::Members(members) => record.members.clone_from(members),
            RecordRow::Waves(waves) => record.waves.clone_from(waves),
            RecordRow::Starting(column) => record.starting.toggle(column),
            RecordRow::Releases(edits) => edit(&mut record.releases, edits),
            RecordRow::Rollouts(edits) => edit(&mut record.rollouts, edits),
        }
    }
}

fn bundle_rows(before: &Bundle, after: &Bundle) -> Vec<BundleRow> {
    let rows = [
        replaced(&before.spec, &after.spec).map(BundleRow::Spec),
        (before.wanted != after.wanted).then(|| BundleRow::Wanted(pairs_row(&before.wanted, &after.wanted))),
        flipped(&before.unassigned, &after.unassigned).map(BundleRow::Unassigned),
        flipped(&before.approved, &after.approved).map(BundleRow::Approved),
        flipped(&before.pulls, &after.pulls).map(BundleRow::Pulls),
        edits(&before.pull_progress, &after.pull_progress).map(BundleRow::PullProgress),
        flipped(&before.deleted, &after.deleted).map(BundleRow::Deleted),
        flipped(&before.emptied, &after.emptied).map(BundleRow::Emptied),
        edits(&before.taken_over, &after.taken_over).map(BundleRow::TakenOver),
        edits(&before.brought, &after.brought).map(BundleRow::Brought),
    ];
    let mut rows = Vec::from_iter(rows.into_iter().flatten());
    rows.extend(
        nested(&before.goals, &after.goals, &after.wanted, pairs_row).map(|(id, row)| BundleRow::Goal(id, row)),
    );
    let none = Entries::like(&after.wanted);
    let entries = nested(&before.entries, &after.entries, &none, entries_rows);
    rows.extend(entries.map(|(name, own)| BundleRow::Entries(name, own)));
    rows
}

fn store_bundle(bundle: &mut Bundle, rows: &[BundleRow]) {
    for row in rows {
        match row {
            BundleRow::Spec(spec) => bundle.spec = Arc::clone(spec),
            BundleRow::Wanted(row) => store_pairs(&mut bundle.wanted, row),
            BundleRow::Goal(content, None) => _ = bundle.goals.remove(content),
            BundleRow::Goal(content, Some(row)) => {
                store_pairs(bundle.goals.entry(*content).or_insert_with(|| bundle.wanted.clone()), row);
            }
            BundleRow::Entries(name, None) => _ = bundle.entries.remove(name),
            BundleRow::Entries(name, Some(rows)) => {
                store_entries(bundle.entries.entry(name.clone()).or_insert_with(|| Entries::like(&bundle.wanted)), rows)
            }
            BundleRow::Unassigned(column) => bundle.unassigned.toggle(column),
            BundleRow::Approved(column) => bundle.approved.toggle(column),
            BundleRow::Pulls(column) => bundle.pulls.toggle(column),
            BundleRow::PullProgress(edits) => edit(&mut bundle.pull_progress, edits),
            BundleRow::Deleted(column) => bundle.deleted.toggle(column),
            BundleRow::Emptied(column) => bundle.emptied.toggle(column),
            BundleRow::TakenOver(edits) => edit(&mut bundle.taken_over, edits),
            BundleRow::Brought(edits) => edit(&mut bundle.brought, edits),
        }
    }
}

fn entries_rows(before: &Entries, after: &Entries) -> Vec<EntriesRow> {
    let rows = [
        (before.released != after.released).then(|| EntriesRow::Released(pairs_row(&before.released, &after.released))),
        edits(&before.fitted, &after.fitted).map(EntriesRow::Fitted),
        edits(&before.listed, &after.listed).map(EntriesRow::Listed),
        edits(&before.shelved, &after.shelved).map(EntriesRow::Shelved),
        edits(&before.permits, &after.permits).map(EntriesRow::Permits),
        edits(&before.generations, &after.generations).map(EntriesRow::Generations),
        flipped(&before.status, &after.status).map(EntriesRow::Status),
    ];
    rows.into_iter().flatten().collect()
}

fn store_entries(entries: &mut Entries, rows: &[EntriesRow]) {
    for row in rows {
        match row {
            EntriesRow::Released(row) => store_pairs(&mut entries.released, row),
            EntriesRow::Fitted(edits) => edit(&mut entries.fitted, edits),
            EntriesRow::Listed(edits) => edit(&mut entries.listed, edits),
            EntriesRow::Shelved(edits) => edit(&mut entries.shelved, edits),
            EntriesRow::Permits(edits) => edit(&mut entries.permits, edits),
            EntriesRow::Generations(edits) => edit(&mut entries.generations, edits),
            EntriesRow::Status(column) => entries.status.toggle(column),
        }
    }
}

fn pairs_row(before: &Pairs, after: &Pairs) -> PairsRow {
    let sole = edits(&before.sole, &after.sole).unwrap_or_default();
    PairsRow(before.shared.difference(&after.shared), sole, edits(&before.tables, &after.tables).unwrap_or_default())
}

fn store_pairs(pairs: &mut Pairs, PairsRow(shared, sole, tables): &PairsRow) {
    pairs.shared.toggle(shared);
    edit(&mut pairs.sole, sole);
    edit(&mut pairs.tables, tables);
}

fn replaced<T: Clone + PartialEq>(before: &T, after: &T) -> Option<T> {
    (before != after).then(|| after.clone())
}

fn flipped<K: Ord + Clone>(before: &Column<K>, after: &Column<K>) -> Option<Column<K>> {
    (before != after).then(|| before.difference(after))
}

/// The changed values of a map, each as the row since its earlier state, or since `base` if it is new.
fn nested<K: Ord + Clone, V: PartialEq, R>(
    before: &OrdMap<K, V>,
    after: &OrdMap<K, V>,
    base: &V,
    row: impl Fn(&V, &V) -> R,
) -> std::vec::IntoIter<(K, Option<R>)> {
    let rows = before.diff(after).map(|item| match item {
        DiffItem::Add(key, new) => (key.clone(), Some(row(base, new))),
        DiffItem::Update { old: (_, old), new: (key, new) } => (key.clone(), Some(row(old, new))),
        DiffItem::Remove(key, _) => (key.clone(), None),
    });
    Vec::from_iter(rows).into_iter()
}

fn edits<K: Ord + Clone, V: Clone + PartialEq>(before: &OrdMap<K, V>, after: &OrdMap<K, V>) -> Option<Edits<K, V>> {
    let edits = before.diff(after).map(|item| match item {
        DiffItem::Add(key, value) | DiffItem::Update { new: (key, value), .. } => (key.clone(), Some(value.clone())),
        DiffItem::Remove(key, _) => (key.clone(), None),
    });
    Some(Vec::from_iter(edits)).filter(|edits| !edits.is_empty())
}

fn edit<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, edits: &Edits<K, V>) {
    for (key, value) in edits {
        match value {
            Some(value) => _ = map.insert(key.clone(), value.clone()),
            None => _ = map.remove(key),
        }
    }
}
