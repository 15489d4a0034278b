//! Bounds the table of changes in clusters, which can grow much faster than the rest of the history.

use hub_core::history::{self, ClusterChanges, HOUR_MILLIS, decode, encode};
use redb::{ReadableTable as _, Table};
use serde::{Deserialize, Serialize};

use super::store::{Bytes, Position, Result};
use crate::limits;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Usage {
    /// The total size of the rows.
    bytes: usize,
    /// The rows before this one have been thinned.
    thinned_until: Position,
}

/// The table in one write transaction.
pub(super) struct ChangeTable<'a> {
    pub(super) rows: Table<'a, Position, Bytes>,
    pub(super) usage: Usage,
}

impl ChangeTable<'_> {
    pub(super) fn put(&mut self, position: Position, row: &ClusterChanges) -> Result<()> {
        self.remove(position)?;
        if !row.changes.is_empty() {
            let bytes = encode(row);
            self.rows.insert(position, bytes.as_slice())?;
            self.usage.bytes += bytes.len();
            // Rows from another replica can be older.
            self.usage.thinned_until = self.usage.thinned_until.min(position);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, position: Position) -> Result<()> {
        let freed = self.rows.remove(position)?.map_or(0, |row| row.value().len());
        self.usage.bytes = self.usage.bytes.saturating_sub(freed);
        Ok(())
    }

    /// Drops the oldest rows until the rest fit. Returns their positions.
    pub(super) fn truncate(&mut self, bytes_max: usize) -> Result<Vec<Position>> {
        let mut removed = Vec::new();
        while self.usage.bytes > bytes_max {
            let Some(oldest) = self.rows.first()?.map(|(position, _)| position.value()) else { break };
            self.remove(oldest)?;
            removed.push(oldest);
        }
        Ok(removed)
    }

    /// Thins the next rows of hours that ended at least an hour ago. Returns the positions of the rows that it removed,
    /// or `None` if no row was due.
    pub(super) fn thin(&mut self, now_unix_millis: u64) -> Result<Option<Vec<Position>>> {
        let end = (now_unix_millis / HOUR_MILLIS).saturating_sub(1) * HOUR_MILLIS;
        let (mut positions, mut rows, mut bytes) = (Vec::<Position>::new(), Vec::new(), 0);
        for found in self.rows.range(self.usage.thinned_until..)? {
            let (key, value) = found?;
            let (position, row) = (key.value(), decode::<ClusterChanges>(value.value())?);
            let is_other_epoch = positions.first().is_some_and(|first| first.0 != position.0);
            if row.at_unix_millis >= end || is_other_epoch || bytes > limits::HISTORY_THIN_BYTES_MAX {
                break;
            }
            bytes += value.value().len();
            positions.push(position);
            rows.push(row);
        }
        let Some(&(epoch, last)) = positions.last() else { return Ok(None) };
        history::thin(&mut rows);
        let mut removed = Vec::new();
        for (position, row) in positions.into_iter().zip(rows) {
            self.put(position, &row)?;
            removed.extend(row.changes.is_empty().then_some(position));
        }
        self.usage.thinned_until = (epoch, last + 1);
        Ok(Some(removed))
    }
}
