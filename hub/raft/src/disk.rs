//! Creates, opens and reads the redb database that holds the Raft log and its metadata.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use redb::{Builder, Database, ReadableDatabase, ReadableTable, TableDefinition};

use crate::error::{DiskError, InitError, OpenError};
use crate::format::{self, LogIdRecord, Malformed, VoteRecord};
use crate::types::{Entry, LogId, Vote};
use crate::{limits, snapshot};

/// Index → row (`format::encode_entry`).
pub(crate) const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// Name → record (`format::encode`).
pub(crate) const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");

/// This replica's random id, chosen when the directory is created.
const REPLICA: &str = "replica";
/// Whether this replica bootstrapped the hub as its first voter.
const FOUNDER: &str = "founder";
pub(crate) const VOTE: &str = "vote";
pub(crate) const COMMITTED: &str = "committed";
pub(crate) const PURGED: &str = "purged";

const FILE: &str = "log.redb";
/// The snapshot folder, next to the database.
pub(crate) const SNAPSHOTS: &str = "snapshots";

/// One replica's open database.
pub(crate) struct Disk {
    pub(crate) path: PathBuf,
    pub(crate) database: Database,
    pub(crate) replica: u64,
    pub(crate) is_bootstrap: bool,
}

/// The last purged and the last stored log id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Bounds {
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
}

/// Creates the directory of a hub's first replica and returns its random id. Blocking. Safe to repeat after a crash.
pub fn bootstrap(dir: &Path) -> Result<u64, InitError> {
    create(dir, true, None)
}

/// Like [`bootstrap`], for a replica that will join an existing hub.
pub fn join(dir: &Path) -> Result<u64, InitError> {
    create(dir, false, None)
}

/// The initial state of a restored log.
pub(crate) struct InitialState<'a> {
    /// Higher than every earlier term, so that no earlier replica can become leader.
    pub(crate) term: u64,
    /// Index of the last entry that the state includes.
    pub(crate) index: u64,
    /// Replicas that must not rejoin.
    pub(crate) removed: BTreeSet<u64>,
    pub(crate) state: &'a [u8],
}

pub(crate) fn create(dir: &Path, is_founder: bool, initial: Option<InitialState<'_>>) -> Result<u64, InitError> {
    let id = rand::random_range(1..=u64::MAX);
    let path = dir.join(FILE);
    if path.exists() {
        return Err(InitError::Exists { dir: dir.to_owned() });
    }
    let io = |source| DiskError::io(dir, source);
    fs::create_dir_all(dir).map_err(io)?;
    let fresh = dir.join("log.redb.new");
    match fs::remove_file(&fresh) {
        Err(source) if source.kind() != ErrorKind::NotFound => {
            return Err(io(source).into());
        }
        _ => {}
    }
    let first_id = initial.as_ref().map(|one| LogIdRecord { term: one.term, node: id, index: one.index });
    let write = |database| write_metadata(&database, id, is_founder, first_id);
    let created = builder().create(&fresh).map_err(redb::Error::from).and_then(write);
    created.map_err(|source| DiskError::database(&fresh, source))?;
    if let (Some(InitialState { removed, state, .. }), Some(last)) = (initial, first_id) {
        snapshot::write_initial(&dir.join(SNAPSHOTS), last.into(), removed, state)?;
    }
    // The rename makes the complete database appear atomically.
    fs::rename(&fresh, &path).map_err(io)?;
    sync_dir(dir)?;
    Ok(id)
}

/// Writes the metadata of a new replica.
pub(crate) fn write_metadata(
    database: &Database,
    id: u64,
    is_founder: bool,
    first_id: Option<LogIdRecord>,
) -> Result<(), redb::Error> {
    let write = database.begin_write()?;
    {
        write.open_table(LOG)?;
        let mut meta = write.open_table(META)?;
        meta.insert(REPLICA, format::encode(&id).as_slice())?;
        meta.insert(FOUNDER, format::encode(&is_founder).as_slice())?;
        if let Some(last) = first_id {
            let vote = VoteRecord::from(Vote::new(last.term, id));
            meta.insert(VOTE, format::encode(&vote).as_slice())?;
            meta.insert(PURGED, format::encode(&last).as_slice())?;
            meta.insert(COMMITTED, format::encode(&last).as_slice())?;
        }
    }
    write.commit()?;
    Ok(())
}

fn builder() -> Builder {
    let mut builder = Builder::new();
    builder.set_cache_size(limits::LOG_CACHE_BYTES);
    builder
}

/// Makes a rename in `dir` survive a power cut.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), DiskError> {
    proto_os::file::sync_dir(dir).map_err(|source| DiskError::io(dir, source))
}

impl DiskError {
    pub(crate) fn database(path: &Path, source: impl Into<redb::Error>) -> Self {
        let (path, cause) = (path.to_owned(), Box::new(source.into()));
        if hub_store::is_damaged(&cause) { Self::Damaged { path, cause } } else { Self::Database { path, cause } }
    }

    pub(crate) fn io(path: &Path, source: std::io::Error) -> Self {
        Self::Io { path: path.to_owned(), cause: source }
    }
}

impl Disk {
    /// Opens an existing database. Blocking.
    pub(crate) fn open(dir: &Path) -> Result<Arc<Self>, OpenError> {
        let path = dir.join(FILE);
        if !path.exists() {
            return Err(OpenError::MissingLog { path });
        }
        hub_store::catch_damage(|| Self::open_file(path.clone()))
            .map_err(|damage| DiskError::database(&path, damage))?
    }

    fn open_file(path: PathBuf) -> Result<Arc<Self>, OpenError> {
        let database = builder().open(&path).map_err(|error| match error {
            redb::DatabaseError::DatabaseAlreadyOpen => OpenError::InUse { path: path.clone() },
            other => DiskError::database(&path, other).into(),
        })?;
        let disk = Self::with(path, database)?;
        // Finds damage in the pages that recovery reads first.
        disk.bounds()?;
        Ok(Arc::new(disk))
    }

    /// Names the file if `read` meets a damaged page.
    pub(crate) fn checked<T>(&self, read: impl FnOnce(&Self) -> Result<T, DiskError>) -> Result<T, DiskError> {
        hub_store::catch_damage(|| read(self)).map_err(|damage| self.failed(damage))?
    }

    pub(crate) fn with(path: PathBuf, database: Database) -> Result<Self, DiskError> {
        let mut disk = Self { path, database, replica: 0, is_bootstrap: false };
        disk.replica =
            disk.record(REPLICA)?.ok_or_else(|| disk.malformed("the replica's id", &Malformed::Corrupt("missing")))?;
        disk.is_bootstrap = disk.record(FOUNDER)?.unwrap_or(false);
        Ok(disk)
    }

    /// Builds an error that names the file and the part.
    fn malformed(&self, part: &str, reason: &Malformed) -> DiskError {
        let (path, problem) = (self.path.clone(), format!("{part} {reason}"));
        match reason {
            Malformed::Version(_) => DiskError::Version { path, problem },
            Malformed::Corrupt(_) => DiskError::Corrupt { path, problem },
        }
    }

    fn failed(&self, source: impl Into<redb::Error>) -> DiskError {
        DiskError::database(&self.path, source)
    }

    fn record<T: serde::de::DeserializeOwned>(&self, name: &str) -> Result<Option<T>, DiskError> {
        let read = self.database.begin_read().map_err(|e| self.failed(e))?;
        let table = read.open_table(META).map_err(|e| self.failed(e))?;
        let Some(bytes) = table.get(name).map_err(|e| self.failed(e))? else { return Ok(None) };
        let record = format::decode(bytes.value());
        record.map(Some).map_err(|reason| self.malformed(&format!("the record {name:?}"), &reason))
    }

    pub(crate) fn vote(&self) -> Result<Option<Vote>, DiskError> {
        Ok(self.record::<VoteRecord>(VOTE)?.map(Into::into))
    }

    pub(crate) fn committed(&self) -> Result<Option<LogId>, DiskError> {
        Ok(self.record::<LogIdRecord>(COMMITTED)?.map(Into::into))
    }

    pub(crate) fn bounds(&self) -> Result<Bounds, DiskError> {
        let purged = self.record::<LogIdRecord>(PURGED)?.map(Into::into);
        let read = self.database.begin_read().map_err(|e| self.failed(e))?;
        let table = read.open_table(LOG).map_err(|e| self.failed(e))?;
        let last = match table.last().map_err(|e| self.failed(e))? {
            Some((index, row)) => Some(self.entry(index.value(), row.value())?.log_id),
            None => purged,
        };
        Ok(Bounds { purged, last })
    }

    /// Reads entries `start..=last` in order, up to `bytes_max` bytes but at least one entry.
    pub(crate) fn entries(&self, start: u64, last: u64, bytes_max: usize) -> Result<Vec<Entry>, DiskError> {
        let read = self.database.begin_read().map_err(|e| self.failed(e))?;
        let table = read.open_table(LOG).map_err(|e| self.failed(e))?;
        let mut entries = Vec::new();
        let mut bytes = 0_usize;
        for item in table.range(start..=last).map_err(|e| self.failed(e))? {
            let (index, row) = item.map_err(|e| self.failed(e))?;
            bytes = bytes.saturating_add(row.value().len());
            if bytes > bytes_max && !entries.is_empty() {
                break;
            }
            entries.push(self.entry(index.value(), row.value())?);
        }
        Ok(entries)
    }

    fn entry(&self, index: u64, row: &[u8]) -> Result<Entry, DiskError> {
        format::decode_entry(index, row).map_err(|reason| self.malformed(&format!("entry {index}"), &reason))
    }
}
