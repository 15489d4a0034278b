//! Writes and prunes the history's redb file.
//!
//! A record is split over several tables, so that a query reads only the events, or only one bundle's assignments. A span's
//! baseline is stored like any other record, at the span's first revision.

use std::collections::BTreeMap;
use std::path::Path;

use hub_core::history::{
    self, Assigned, ClusterChanges, DecodeError, Event, Record, Segment, Span, Spans, decode, encode,
};
use hub_desired::goal::Bits;
use redb::{Database, Key, ReadableDatabase as _, ReadableTable, Table, TableDefinition, WriteTransaction};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::cluster_changes::{ChangeTable, Usage};
use super::journal::Batch;
use super::query::Reader;
use crate::limits;

/// An epoch and a revision.
pub(super) type Position = (u64, u64);
pub(super) type Bytes = &'static [u8];

/// Name → value. All values, in all tables, come from [`encode`] and start with the format.
pub(super) const META: TableDefinition<&str, Bytes> = TableDefinition::new("meta");
const HUB_ID: &str = "hub";
pub(super) const SPANS: &str = "spans";
const USAGE: &str = "cluster_changes";
/// Position → [`Header`].
pub(super) const RECORDS: TableDefinition<Position, Bytes> = TableDefinition::new("records");
/// Position → `Vec<Event>`.
pub(super) const EVENTS: TableDefinition<Position, Bytes> = TableDefinition::new("events");
/// Position → [`ClusterChanges`].
pub(super) const CLUSTER_CHANGES: TableDefinition<Position, Bytes> = TableDefinition::new("cluster_changes");
/// (Bundle, epoch, revision) → `Vec<Assigned>`.
pub(super) const ASSIGNMENTS: TableDefinition<(&str, u64, u64), Bytes> = TableDefinition::new("assignments");
/// (Bundle, epoch) → [`Bits`]: every cluster that had the bundle. Never pruned.
pub(super) const BUNDLES: TableDefinition<(&str, u64), Bytes> = TableDefinition::new("bundles");
/// (Name, epoch, number) of every cluster. Never pruned.
pub(super) const CLUSTERS: TableDefinition<(&str, u64, u32), ()> = TableDefinition::new("clusters");

#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("{0}; free disk space, or move a damaged file away")]
    Database(Box<redb::Error>),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("the file belongs to hub {0}; move it away")]
    OtherHub(String),
}

macro_rules! from_database_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for StoreError {
            fn from(error: $error) -> Self {
                Self::Database(Box::new(error.into()))
            }
        }
    )*};
}

from_database_errors!(
    std::io::Error,
    redb::CommitError,
    redb::DatabaseError,
    redb::StorageError,
    redb::TableError,
    redb::TransactionError
);

impl From<StoreError> for tonic::Status {
    fn from(error: StoreError) -> Self {
        Self::unavailable(format!("cannot access this replica's history: {error}"))
    }
}

pub(super) type Result<T> = std::result::Result<T, StoreError>;

/// The part of a record that is not in another table.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) at_unix_millis: u64,
    clusters: BTreeMap<u32, String>,
    /// Bundles that have a row in [`ASSIGNMENTS`].
    bundles: Vec<String>,
}

/// Decodes a row. A missing row is the default value.
pub(super) fn get<K: Key + 'static, T: DeserializeOwned + Default>(
    table: &impl ReadableTable<K, Bytes>,
    key: K::SelfType<'_>,
) -> Result<T> {
    Ok(table.get(key)?.map(|row| decode(row.value())).transpose()?.unwrap_or_default())
}

/// Assembles up to `limit` records of a range of revisions, oldest first, without their changes in clusters.
pub(super) fn read_records(
    headers: &impl ReadableTable<Position, Bytes>,
    events: &impl ReadableTable<Position, Bytes>,
    assignments: &impl ReadableTable<(&'static str, u64, u64), Bytes>,
    (epoch, first, last): (u64, u64, u64),
    limit: usize,
) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    for row in headers.range((epoch, first)..=(epoch, last))?.take(limit) {
        let (key, header) = row?;
        let (revision, Header { at_unix_millis, clusters, bundles }) = (key.value().1, decode(header.value())?);
        let events = get(events, (epoch, revision))?;
        let mut record = Record { revision, at_unix_millis, events, clusters, ..Record::default() };
        for bundle in bundles {
            let assigned: Vec<Assigned> = get(assignments, (bundle.as_str(), epoch, revision))?;
            record.assignments.insert(bundle, assigned);
        }
        records.push(record);
    }
    Ok(records)
}

/// The revision of a span's last record at or before a time, or of its baseline.
pub(super) fn revision_at(headers: &impl ReadableTable<Position, Bytes>, span: Span, unix_millis: u64) -> Result<u64> {
    // A binary search, which works because `redate_before` keeps the stored times in order.
    let (mut found, mut last) = (span.first, span.last);
    while found < last {
        let middle = found + (last - found).div_ceil(2);
        match headers.range((span.epoch, middle)..=(span.epoch, last))?.next().transpose()? {
            Some((key, row)) if decode::<Header>(row.value())?.at_unix_millis <= unix_millis => found = key.value().1,
            _ => last = middle - 1,
        }
    }
    Ok(found)
}

/// All methods block, and all writes are atomic and durable.
pub(crate) struct Store(Database);

impl Store {
    /// Opens or creates the file. A file of another format or another hub keeps its content.
    pub(super) fn open(path: &Path, hub_id: &str) -> Result<Self> {
        let store = Self(hub_store::open_or_create(path, limits::HISTORY_CACHE_BYTES)?);
        let write = store.0.begin_write()?;
        {
            let mut meta = write.open_table(META)?;
            let owner: String = get(&meta, HUB_ID)?;
            if !owner.is_empty() && owner != hub_id {
                return Err(StoreError::OtherHub(owner));
            }
            meta.insert(HUB_ID, encode(&hub_id).as_slice())?;
        }
        drop(Tables::open(&write)?);
        write.commit()?;
        Ok(store)
    }

    /// A consistent view for queries.
    pub(crate) fn read(&self) -> Result<Reader> {
        Reader::open(&self.0.begin_read()?)
    }

    pub(super) fn write<T>(&self, change: impl FnOnce(&mut Tables<'_>) -> Result<T>) -> Result<T> {
        let write = self.0.begin_write()?;
        let result = {
            let mut tables = Tables::open(&write)?;
            let result = change(&mut tables)?;
            tables.truncate_changes(limits::HISTORY_CLUSTER_CHANGES_BYTES_MAX)?;
            if tables.changes.usage == Usage::default() {
                tables.meta.remove(USAGE)?;
            } else {
                tables.meta.insert(USAGE, encode(&tables.changes.usage).as_slice())?;
            }
            tables.meta.insert(SPANS, encode(&tables.spans).as_slice())?;
            result
        };
        write.commit()?;
        Ok(result)
    }

    /// Adds records from this replica's log. Returns whether they start a new span.
    pub(super) fn append(&self, Batch { from, to, records }: &Batch) -> Result<bool> {
        let to = to.fleet();
        if to.revision() == 0 {
            return Ok(false);
        }
        self.write(|tables| {
            let newest = tables.spans.all().iter().rfind(|span| span.epoch == to.epoch());
            // After a restart, the log is replayed from a snapshot that may be older than the stored or pruned records.
            let continued = newest.map(|span| span.last).filter(|last| *last >= from.revision());
            let first = continued.unwrap_or(from.revision());
            // The empty state of a new hub has no time.
            let start_unix_millis = match from.revision() {
                0 => records.first().map_or(to.at_unix_millis(), |record| record.at_unix_millis),
                _ => from.fleet().at_unix_millis(),
            };
            let (last, end_unix_millis) = (to.revision().max(first), to.at_unix_millis());
            let span = Span { epoch: to.epoch(), first, last, start_unix_millis, end_unix_millis };
            let baseline = continued.is_none().then(|| history::seed(from.fleet()));
            tables.insert(span, baseline.as_ref(), records.iter().map(|record| &**record))?;
            Ok(baseline.is_some())
        })
    }

    /// Adds records from another replica.
    pub(crate) fn insert(&self, segment: &Segment) -> Result<()> {
        self.write(|tables| tables.insert(segment.span, segment.baseline.as_ref(), segment.records.iter()))
    }

    /// Drops the repetitions of flapping clusters. Returns whether more may remain.
    pub(super) fn thin(&self, now_unix_millis: u64) -> Result<bool> {
        self.write(|tables| match tables.changes.thin(now_unix_millis)? {
            Some(removed) => tables.remove_if_empty(removed).map(|()| true),
            None => Ok(false),
        })
    }

    /// Drops events before `cutoff`, and folds earlier assignments into the baseline. Returns whether more remains.
    pub(super) fn prune(&self, cutoff_unix_millis: u64) -> Result<bool> {
        self.write(|tables| {
            let has_more = match tables.spans.started_by(cutoff_unix_millis) {
                Some(span) => tables.advance_baseline(span, cutoff_unix_millis)?,
                None => false,
            };
            // A seeded baseline has events from before its span.
            for position in tables.spans.all().iter().map(|span| (span.epoch, span.first)) {
                let mut events: Vec<Event> = get(&tables.events, position)?;
                if events.first().is_some_and(|oldest| oldest.at_unix_millis < cutoff_unix_millis) {
                    events.retain(|event| event.at_unix_millis >= cutoff_unix_millis);
                    tables.events.insert(position, encode(&events).as_slice())?;
                }
            }
            Ok(has_more)
        })
    }
}

/// The tables of one write transaction.
pub(super) struct Tables<'a> {
    spans: Spans,
    changes: ChangeTable<'a>,
    meta: Table<'a, &'static str, Bytes>,
    headers: Table<'a, Position, Bytes>,
    events: Table<'a, Position, Bytes>,
    assignments: Table<'a, (&'static str, u64, u64), Bytes>,
    bundles: Table<'a, (&'static str, u64), Bytes>,
    clusters: Table<'a, (&'static str, u64, u32), ()>,
}

impl<'a> Tables<'a> {
    fn open(write: &'a WriteTransaction) -> Result<Self> {
        let meta = write.open_table(META)?;
        Ok(Self {
            spans: get(&meta, SPANS)?,
            changes: ChangeTable { rows: write.open_table(CLUSTER_CHANGES)?, usage: get(&meta, USAGE)? },
            meta,
            headers: write.open_table(RECORDS)?,
            events: write.open_table(EVENTS)?,
            assignments: write.open_table(ASSIGNMENTS)?,
            bundles: write.open_table(BUNDLES)?,
            clusters: write.open_table(CLUSTERS)?,
        })
    }

    /// Idempotent. Does nothing if the span neither continues a stored one nor has a baseline.
    fn insert<'r>(
        &mut self,
        span: Span,
        baseline: Option<&Record>,
        records: impl Iterator<Item = &'r Record>,
    ) -> Result<()> {
        let (epoch, known) = (span.epoch, self.spans.clone());
        match (known.containing(epoch, span.first), baseline) {
            (Some(_), _) => {}
            (None, Some(baseline)) => self.put(epoch, baseline)?,
            (None, None) => return Ok(()),
        }
        for revision in self.spans.add(span) {
            self.remove(epoch, revision)?;
        }
        for record in records.filter(|record| record.revision > span.first) {
            if known.containing(epoch, record.revision).is_none_or(|stored| stored.first == record.revision) {
                self.redate_before((epoch, record.revision), record.at_unix_millis)?;
                self.put(epoch, record)?;
            }
        }
        Ok(())
    }

    /// Gives the records of a clock that was ahead the time of its correction.
    fn redate_before(&mut self, mut position: Position, at_unix_millis: u64) -> Result<()> {
        loop {
            let previous = self.headers.range(..position)?.next_back().transpose()?.map(|(key, _)| key.value());
            let Some(previous) = previous.filter(|(epoch, _)| *epoch == position.0) else { return Ok(()) };
            position = previous;
            let header: Header = get(&self.headers, position)?;
            if header.at_unix_millis <= at_unix_millis {
                return Ok(());
            }
            self.spans.redate_after(at_unix_millis, position);
            self.headers.insert(position, encode(&Header { at_unix_millis, ..header }).as_slice())?;
            let mut events: Vec<Event> = get(&self.events, position)?;
            if !events.is_empty() {
                events.iter_mut().for_each(|event| event.at_unix_millis = event.at_unix_millis.min(at_unix_millis));
                self.events.insert(position, encode(&events).as_slice())?;
            }
            let changes: ClusterChanges = get(&self.changes.rows, position)?;
            self.changes.put(position, &ClusterChanges { at_unix_millis, ..changes })?;
        }
    }

    fn put(&mut self, epoch: u64, record: &Record) -> Result<()> {
        let Record { revision, at_unix_millis, events, clusters, assignments, cluster_changes } = record;
        let changes = ClusterChanges { at_unix_millis: *at_unix_millis, changes: cluster_changes.clone() };
        self.changes.put((epoch, *revision), &changes)?;
        let bundles = assignments.keys().cloned().collect();
        let header = Header { at_unix_millis: *at_unix_millis, clusters: clusters.clone(), bundles };
        self.headers.insert((epoch, *revision), encode(&header).as_slice())?;
        if !events.is_empty() {
            self.events.insert((epoch, *revision), encode(events).as_slice())?;
        }
        for (number, name) in clusters {
            self.clusters.insert((name.as_str(), epoch, *number), ())?;
        }
        for bundle in events.iter().flat_map(|event| &event.bundles) {
            self.index_bundle(bundle, epoch, &[])?;
        }
        for (bundle, assigned) in assignments {
            self.assignments.insert((bundle.as_str(), epoch, *revision), encode(assigned).as_slice())?;
            self.index_bundle(bundle, epoch, assigned)?;
        }
        Ok(())
    }

    fn index_bundle(&mut self, bundle: &str, epoch: u64, assigned: &[Assigned]) -> Result<()> {
        let mut clusters: Bits = get(&self.bundles, (bundle, epoch))?;
        assigned.iter().for_each(|group| clusters.0 |= &group.clusters.0);
        self.bundles.insert((bundle, epoch), encode(&clusters).as_slice())?;
        Ok(())
    }

    fn remove(&mut self, epoch: u64, revision: u64) -> Result<()> {
        let header: Header = get(&self.headers, (epoch, revision))?;
        for bundle in &header.bundles {
            self.assignments.remove((bundle.as_str(), epoch, revision))?;
        }
        self.headers.remove((epoch, revision))?;
        self.events.remove((epoch, revision))?;
        self.changes.remove((epoch, revision))
    }

    pub(super) fn truncate_changes(&mut self, bytes_max: usize) -> Result<()> {
        let removed = self.changes.truncate(bytes_max)?;
        self.remove_if_empty(removed)
    }

    /// Removes the headers of records that have lost their changes in clusters and had nothing else.
    fn remove_if_empty(&mut self, positions: Vec<Position>) -> Result<()> {
        for position in positions {
            let header: Header = get(&self.headers, position)?;
            if header.bundles.is_empty() && header.clusters.is_empty() && self.events.get(position)?.is_none() {
                self.headers.remove(position)?;
            }
        }
        Ok(())
    }

    /// Makes `span` the oldest span, and folds its records before `cutoff` into its baseline. Returns whether more remain.
    fn advance_baseline(&mut self, mut span: Span, cutoff_unix_millis: u64) -> Result<bool> {
        let last = revision_at(&self.headers, span, cutoff_unix_millis.saturating_sub(1))?;
        let mut has_more = false;
        if last > span.first {
            let (range, limit) = ((span.epoch, span.first, last), limits::HISTORY_PRUNE_RECORDS_MAX);
            let records = read_records(&self.headers, &self.events, &self.assignments, range, limit)?;
            records.iter().try_for_each(|record| self.remove(span.epoch, record.revision))?;
            let baseline = history::compact(records);
            self.put(span.epoch, &baseline)?;
            has_more = baseline.revision < last;
            // The events at the baseline's own time are gone.
            (span.first, span.start_unix_millis) = (baseline.revision, baseline.at_unix_millis + 1);
        }
        for Span { epoch, first, last, .. } in self.spans.truncate(span) {
            let rows = self.headers.range((epoch, first)..=(epoch, last))?;
            let revisions = rows.map(|row| Ok(row?.0.value().1)).collect::<Result<Vec<u64>>>()?;
            revisions.into_iter().try_for_each(|revision| self.remove(epoch, revision))?;
        }
        Ok(has_more)
    }
}
