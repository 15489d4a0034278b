//! Reads events and assignments from the history, and the records that another replica lacks.

use std::collections::{BTreeMap, BTreeSet};

use hub_core::history::{
    Assigned, ClusterChange, ClusterChanges, Event, Missing, Segment, Span, Spans, Wanted, decode,
};
use hub_desired::goal::Bits;
use redb::{ReadOnlyTable, ReadTransaction, ReadableTable as _};

use super::store::{
    ASSIGNMENTS, BUNDLES, Bytes, CLUSTER_CHANGES, CLUSTERS, EVENTS, META, Position, RECORDS, Result, SPANS, get,
    read_records, revision_at,
};
use crate::limits;

/// Orders events: epoch, revision and number.
pub(crate) type EventKey = (u64, u64, u32);

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FoundEvent {
    pub(crate) key: EventKey,
    pub(crate) id: String,
    pub(crate) event: Event,
}

/// Added to the number of a change in clusters, so that its key is not that of an event.
const FIRST_CHANGE_NUMBER: u32 = 1 << 30;

#[derive(Debug, PartialEq)]
pub(crate) struct FoundChange {
    pub(crate) key: EventKey,
    pub(crate) at_unix_millis: u64,
    pub(crate) change: ClusterChange,
}

pub(crate) struct EventFilter<'a> {
    /// Inclusive.
    pub(crate) start_unix_millis: u64,
    /// Exclusive.
    pub(crate) end_unix_millis: u64,
    /// The last event of the previous page.
    pub(crate) before: Option<EventKey>,
    pub(crate) matches: &'a dyn Fn(&Event) -> bool,
}

/// The history at one moment. All methods block.
pub(crate) struct Reader {
    spans: Spans,
    headers: ReadOnlyTable<Position, Bytes>,
    events: ReadOnlyTable<Position, Bytes>,
    changes: ReadOnlyTable<Position, Bytes>,
    assignments: ReadOnlyTable<(&'static str, u64, u64), Bytes>,
    bundles: ReadOnlyTable<(&'static str, u64), Bytes>,
    clusters: ReadOnlyTable<(&'static str, u64, u32), ()>,
}

impl Reader {
    pub(super) fn open(read: &ReadTransaction) -> Result<Self> {
        Ok(Self {
            spans: get(&read.open_table(META)?, SPANS)?,
            headers: read.open_table(RECORDS)?,
            events: read.open_table(EVENTS)?,
            changes: read.open_table(CLUSTER_CHANGES)?,
            assignments: read.open_table(ASSIGNMENTS)?,
            bundles: read.open_table(BUNDLES)?,
            clusters: read.open_table(CLUSTERS)?,
        })
    }

    pub(crate) fn spans(&self) -> &Spans {
        &self.spans
    }

    pub(crate) fn knows_cluster(&self, name: &str) -> Result<bool> {
        Ok(self.clusters.range((name, 0, 0)..=(name, u64::MAX, u32::MAX))?.next().transpose()?.is_some())
    }

    /// The full names of all bundles that the history has seen.
    pub(crate) fn bundles(&self) -> Result<BTreeSet<String>> {
        self.bundles.iter()?.map(|row| Ok(row?.0.value().0.to_owned())).collect()
    }

    /// Up to `limit` events, newest first.
    pub(crate) fn events(&self, filter: &EventFilter<'_>, limit: usize) -> Result<Vec<FoundEvent>> {
        let before = filter.before.unwrap_or((u64::MAX, u64::MAX, u32::MAX));
        let mut found = Vec::new();
        let mut spans = self.spans.all().iter().rev().peekable();
        while let Some(span) = spans.next() {
            let start = (span.epoch, span.first);
            let end = (span.epoch, revision_at(&self.headers, *span, filter.end_unix_millis)?);
            let end = end.min((before.0, before.1));
            if end < start {
                continue;
            }
            // A seeded baseline repeats what Fleet remembers of the earlier spans.
            let recorded_until = spans.peek().map_or(0, |earlier| earlier.end_unix_millis);
            for row in self.events.range(start..=end)?.rev() {
                let (position, events) = row?;
                let (epoch, revision) = position.value();
                let is_seeded = revision == span.first;
                for event in decode::<Vec<Event>>(events.value())?.into_iter().rev() {
                    let (key, at) = ((epoch, revision, event.number), event.at_unix_millis);
                    if is_seeded && at <= recorded_until {
                        break;
                    }
                    if at < filter.start_unix_millis || found.len() == limit {
                        return Ok(found);
                    }
                    if key < before && at < filter.end_unix_millis && (filter.matches)(&event) {
                        let id = format!("{epoch}-{revision}-{}{}", if is_seeded { "s" } else { "" }, event.number);
                        found.push(FoundEvent { key, id, event });
                    }
                }
            }
        }
        Ok(found)
    }

    /// The name of every cluster that the history has seen, by epoch and number.
    pub(crate) fn cluster_names(&self) -> Result<BTreeMap<(u64, u32), String>> {
        let mut names = BTreeMap::new();
        for row in self.clusters.iter()? {
            let (key, _) = row?;
            let (name, epoch, number) = key.value();
            names.insert((epoch, number), name.to_owned());
        }
        Ok(names)
    }

    /// The time of the oldest change in clusters; 0 if there is none.
    pub(crate) fn cluster_changes_start(&self) -> Result<u64> {
        let Some((_, row)) = self.changes.first()? else { return Ok(0) };
        Ok(decode::<ClusterChanges>(row.value())?.at_unix_millis)
    }

    /// Up to `limit` changes in clusters within the filter's range, newest first. `select` gets each with its epoch, and
    /// returns the clusters to keep.
    pub(crate) fn cluster_changes(
        &self,
        filter: &EventFilter<'_>,
        limit: usize,
        mut select: impl FnMut(u64, &ClusterChange) -> Bits,
    ) -> Result<Vec<FoundChange>> {
        let before = filter.before.unwrap_or((u64::MAX, u64::MAX, u32::MAX));
        let mut found = Vec::new();
        for span in self.spans.all().iter().rev() {
            let end = (span.epoch, revision_at(&self.headers, *span, filter.end_unix_millis)?);
            let (start, end) = ((span.epoch, span.first), end.min((before.0, before.1)));
            if end < start {
                continue;
            }
            for row in self.changes.range(start..=end)?.rev() {
                let (position, row) = row?;
                let (epoch, revision) = position.value();
                let ClusterChanges { at_unix_millis, changes } = decode(row.value())?;
                for mut change in changes.into_iter().rev() {
                    if at_unix_millis < filter.start_unix_millis || found.len() == limit {
                        return Ok(found);
                    }
                    let key = (epoch, revision, FIRST_CHANGE_NUMBER + change.number);
                    change.clusters = select(epoch, &change);
                    if key < before && at_unix_millis < filter.end_unix_millis && !change.clusters.is_empty() {
                        change.flapping.0 &= &change.clusters.0;
                        found.push(FoundChange { key, at_unix_millis, change });
                    }
                }
            }
        }
        Ok(found)
    }

    /// A cluster's assignments of these bundles at a time within `span`, in the order of `bundles`.
    pub(crate) fn assignments(
        &self,
        span: Span,
        cluster: &str,
        bundles: impl Iterator<Item = String>,
        unix_millis: u64,
    ) -> Result<Vec<(String, Assigned)>> {
        let (epoch, last) = (span.epoch, revision_at(&self.headers, span, unix_millis)?);
        // A name that is removed and added again gets a new number. The old one has lost its assignments by then.
        let numbers = self.clusters.range((cluster, epoch, 0)..=(cluster, epoch, u32::MAX))?;
        let numbers = numbers.map(|row| Ok(row?.0.value().2)).collect::<Result<Vec<u32>>>()?;
        let includes_cluster = |clusters: &Bits| numbers.iter().any(|number| clusters.contains(*number));
        let mut found = Vec::new();
        for bundle in bundles {
            let name = bundle.as_str();
            if !includes_cluster(&get(&self.bundles, (name, epoch))?) {
                continue;
            }
            for row in self.assignments.range((name, epoch, span.first)..=(name, epoch, last))?.rev() {
                let mut groups: Vec<Assigned> = decode(row?.1.value())?;
                groups.retain(|group| includes_cluster(&group.clusters));
                if !groups.is_empty() {
                    let assigned = groups.into_iter().find(|group| group.commit.is_some());
                    found.extend(assigned.map(|assigned| (bundle.clone(), assigned)));
                    break;
                }
            }
        }
        Ok(found)
    }

    /// The next part of the history that another replica lacks.
    pub(crate) fn missing(&self, wanted: &Wanted) -> Result<Option<Segment>> {
        let Some(Missing { within, first, last, needs_baseline }) = self.spans.first_missing(wanted) else {
            return Ok(None);
        };
        let read = |first, last| {
            let (range, limit) = ((within.epoch, first, last), limits::HISTORY_SYNC_RECORDS_MAX);
            read_records(&self.headers, &self.events, &self.assignments, range, limit)
        };
        let baseline = if needs_baseline { read(first, first)?.pop() } else { None };
        let following = if first < last { read(first + 1, last)? } else { Vec::new() };
        let (mut records, mut room) = (Vec::new(), limits::HISTORY_BATCH_CLUSTER_CHANGES_MAX);
        for mut record in following {
            let row: ClusterChanges = get(&self.changes, (within.epoch, record.revision))?;
            room = room.saturating_sub(row.changes.len() + record.events.len());
            record.cluster_changes = row.changes;
            records.push(record);
            if room == 0 {
                break;
            }
        }
        let mut span = Span { first, last, ..within };
        if room == 0 || records.len() == limits::HISTORY_SYNC_RECORDS_MAX {
            span.last = records.last().map_or(last, |record| record.revision);
        }
        if span.last < within.last {
            span.end_unix_millis = records.last().map_or(within.start_unix_millis, |record| record.at_unix_millis);
        }
        Ok(Some(Segment { span, baseline, records }))
    }
}
