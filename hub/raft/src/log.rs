//! Implements openraft's log storage.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::disk::Disk;
use crate::error::DiskError;
use crate::snapshot::Snapshots;
use crate::types::{Entry, LogId, Types, Vote};
use crate::writer::{Op, Writer};
use crate::{format, limits};

pub(crate) struct Log {
    reader: Reader,
    writer: Writer,
    snapshots: Arc<Snapshots>,
}

/// Reads the log. openraft creates one for each follower.
#[derive(Clone)]
pub(crate) struct Reader {
    disk: Arc<Disk>,
}

impl Log {
    pub(crate) fn new(disk: Arc<Disk>, writer: Writer, snapshots: Arc<Snapshots>) -> Self {
        Self { reader: Reader { disk }, writer, snapshots }
    }
}

impl Reader {
    /// Runs a read on the blocking pool.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Disk) -> Result<T, DiskError> + Send + 'static,
    ) -> io::Result<T> {
        let disk = Arc::clone(&self.disk);
        spawn_blocking(move || disk.checked(read)).await?.map_err(io::Error::other)
    }
}

impl RaftLogReader<Types> for Reader {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let last = match range.end_bound() {
            Bound::Included(&index) => Some(index),
            Bound::Excluded(&index) => index.checked_sub(1),
            Bound::Unbounded => Some(u64::MAX),
        };
        match last {
            Some(last) if start <= last => self.read(move |disk| disk.entries(start, last, usize::MAX)).await,
            _ => Ok(Vec::new()),
        }
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        match end.checked_sub(1) {
            Some(last) if start <= last => {
                self.read(move |disk| disk.entries(start, last, limits::APPEND_BYTES_MAX)).await
            }
            _ => Ok(Vec::new()),
        }
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        // Called once at startup. A former leader restarts as a follower and must win an election, whose first entry
        // commits all earlier ones.
        let vote = self.read(Disk::vote).await?;
        Ok(vote.map(|vote| Vote { committed: false, ..vote }))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Reader;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let bounds = self.reader.read(Disk::bounds).await?;
        Ok(LogState { last_purged_log_id: bounds.purged, last_log_id: bounds.last })
    }

    async fn get_log_reader(&mut self) -> Reader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.writer.write(Op::Vote(*vote)).await.map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.writer.committed(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.reader.read(Disk::committed).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let rows = entries.into_iter().map(|entry| (entry.log_id.index, format::encode_entry(&entry))).collect();
        // Entries must be readable on return. Waiting also blocks openraft while the disk hangs, which `election` needs.
        self.writer.write(Op::Append(rows)).await.map_err(io::Error::other)?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, kept: Option<LogId>) -> io::Result<()> {
        self.writer.write(Op::Truncate(kept.map_or(0, |id| id.index + 1))).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        // openraft purges while a received snapshot is still being installed. Wait for the snapshot to be on disk, or a
        // crash would lose both it and the entries.
        let limit = Duration::from_secs(limits::SNAPSHOT_INSTALL_SECS_MAX);
        if timeout(limit, self.snapshots.wait_for(log_id)).await.is_err() {
            return Err(io::Error::other("timed out waiting for a snapshot that covers the entries to purge"));
        }
        self.writer.write(Op::Purge(log_id)).await.map_err(io::Error::other)
    }
}
