//! Stores bodies by digest in a redb database.

use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs};

use parking_lot::RwLock;
use proto_model::{Digest, limits};
use redb::{Database, DatabaseError, ReadableDatabase, ReadableTable as _, TableDefinition};

use crate::error::{StoreError, catch_damage, is_damaged};
use crate::key::SealingKey;
use crate::record::{self, Kind, VERSION};

/// Digest → record.
const BODIES: TableDefinition<&[u8; 32], &[u8]> = TableDefinition::new("bodies");
/// Name → bytes.
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
const FORMAT: &str = "format";
/// An encrypted value that reveals a wrong key at startup instead of at the first Secret.
const PROBE: &str = "probe";
const PROBE_BYTES: &[u8] = b"drover";

const FILE: &str = "bodies.redb";

/// Opens the database, at startup and again after an I/O failure.
type Opener = Box<dyn Fn() -> Result<Database, DatabaseError> + Send + Sync>;

type Body<'a> = (Digest, Kind, &'a [u8]);

/// Bodies by digest. Clones share one database.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
}

struct Shared {
    path: PathBuf,
    key: SealingKey,
    opener: Opener,
    /// `None` while reopening after a failure has not succeeded.
    database: RwLock<Option<Database>>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("path", &self.shared.path).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens the store in a directory, creating it if missing: a replica fetches missing bodies from its peers. Fails
    /// with [`StoreError::WrongKey`] if the store was created with another key.
    pub fn open(dir: &Path, key: SealingKey) -> Result<Self, StoreError> {
        let path = dir.join(FILE);
        let created = fs::create_dir_all(dir);
        created.map_err(|source| StoreError::Read { path: path.clone(), cause: Box::new(redb::Error::Io(source)) })?;
        let at = path.clone();
        let opener = move || crate::open_or_create(&at, limits::BODY_CACHE_BYTES);
        Self::open_with(path, key, Box::new(opener))
    }

    fn open_with(path: PathBuf, key: SealingKey, opener: Opener) -> Result<Self, StoreError> {
        let shared = Shared { path, key, opener, database: RwLock::new(None) };
        shared.reopen()?;
        shared.initialize()?;
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Stores bodies atomically and durably. An existing body is rewritten only if it is corrupt, or is now a secret
    /// and not yet encrypted.
    ///
    /// # Errors
    /// A digest does not match, a body exceeds [`limits::BODY_BYTES_MAX`], or the disk failed. Nothing is stored then.
    /// Reads keep working, and a later call may succeed.
    pub fn put(&self, bodies: &[(Digest, Kind, &[u8])]) -> Result<(), StoreError> {
        for (digest, _, body) in bodies {
            if body.len() > limits::BODY_BYTES_MAX {
                return Err(StoreError::TooLarge { digest: *digest, bytes: body.len(), max: limits::BODY_BYTES_MAX });
            }
            if Digest::of(body) != *digest {
                return Err(StoreError::Mismatch { digest: *digest });
            }
        }
        let mut records = Vec::new();
        for (digest, kind, body) in self.not_intact(bodies)? {
            let record = record::encode(digest, *kind, body, &self.shared.key);
            records.push((digest, record.map_err(|source| self.shared.write_error(redb::Error::Io(source)))?));
        }
        if records.is_empty() {
            return Ok(());
        }
        self.shared.write(|write| {
            let mut table = write.open_table(BODIES)?;
            for (digest, record) in &records {
                table.insert(&digest.0, record.as_slice())?;
            }
            Ok(())
        })
    }

    /// The bodies that are missing, corrupt, or not encrypted although their kind requires that.
    fn not_intact<'a>(&self, bodies: &'a [Body<'a>]) -> Result<Vec<&'a Body<'a>>, StoreError> {
        let is_intact = |(digest, wanted, _): &Body<'_>, record: &[u8]| {
            record::kind(record).is_ok_and(|kind| kind == Kind::Secret || *wanted != Kind::Secret)
                && record::decode(digest, record, &self.shared.key).is_ok()
        };
        self.shared.read(|database| {
            let table = database.begin_read()?.open_table(BODIES)?;
            let mut found = Vec::new();
            for body @ (digest, ..) in bodies {
                if !table.get(&digest.0)?.is_some_and(|record| is_intact(body, record.value())) {
                    found.push(body);
                }
            }
            Ok(found)
        })
    }

    /// Reads a body and verifies its digest; `None` if it is not stored.
    pub fn get(&self, digest: &Digest) -> Result<Option<Arc<[u8]>>, StoreError> {
        let Some(record) = self.record(digest)? else { return Ok(None) };
        let body = record::decode(digest, &record, &self.shared.key);
        body.map(|body| Some(body.into())).map_err(|reason| self.corrupt(digest, reason))
    }

    /// The kind of a stored body. APIs must check it first and never return a [`Kind::Secret`].
    pub fn kind(&self, digest: &Digest) -> Result<Option<Kind>, StoreError> {
        let Some(record) = self.record(digest)? else { return Ok(None) };
        record::kind(&record).map(Some).map_err(|reason| self.corrupt(digest, reason))
    }

    /// Whether a body is stored, without verifying it.
    pub fn has(&self, digest: &Digest) -> Result<bool, StoreError> {
        Ok(self.missing([*digest])?.is_empty())
    }

    /// Returns the digests that are not stored, in the given order.
    pub fn missing(&self, digests: impl IntoIterator<Item = Digest>) -> Result<Vec<Digest>, StoreError> {
        let digests: Vec<Digest> = digests.into_iter().collect();
        self.shared.read(|database| {
            let table = database.begin_read()?.open_table(BODIES)?;
            let mut missing = Vec::new();
            for digest in &digests {
                if table.get(&digest.0)?.is_none() {
                    missing.push(*digest);
                }
            }
            Ok(missing)
        })
    }

    /// Lists one page of at most `count` digests after `after`, in order.
    pub fn list(&self, after: Option<&Digest>, count: usize) -> Result<Vec<Digest>, StoreError> {
        self.shared.read(|database| {
            let table = database.begin_read()?.open_table(BODIES)?;
            let start = after.map_or(Bound::Unbounded, |digest| Bound::Excluded(&digest.0));
            let page = table.range((start, Bound::Unbounded))?.take(count);
            page.map(|item| Ok(Digest(*item?.0.value()))).collect()
        })
    }

    /// Removes bodies atomically and durably, and returns how many of them existed.
    pub fn remove(&self, digests: &[Digest]) -> Result<usize, StoreError> {
        self.shared.write(|write| {
            let mut table = write.open_table(BODIES)?;
            let mut removed = 0;
            for digest in digests {
                removed += usize::from(table.remove(&digest.0)?.is_some());
            }
            Ok(removed)
        })
    }

    fn record(&self, digest: &Digest) -> Result<Option<Vec<u8>>, StoreError> {
        self.shared.read(|database| {
            let table = database.begin_read()?.open_table(BODIES)?;
            Ok(table.get(&digest.0)?.map(|record| record.value().to_vec()))
        })
    }

    fn corrupt(&self, digest: &Digest, reason: &'static str) -> StoreError {
        StoreError::Corrupt { digest: *digest, path: self.shared.path.clone(), reason }
    }
}

impl Shared {
    /// Initializes a new database, or checks the version and key of an existing one.
    fn initialize(&self) -> Result<(), StoreError> {
        let found = self.read(|database| {
            let read = database.begin_read()?;
            let meta = match read.open_table(META) {
                Err(redb::TableError::TableDoesNotExist(_)) => return Ok(None),
                other => other?,
            };
            let value = |name| -> Result<Vec<u8>, redb::Error> {
                Ok(meta.get(name)?.map(|bytes| bytes.value().to_vec()).unwrap_or_default())
            };
            Ok(Some((value(FORMAT)?, value(PROBE)?)))
        })?;
        let Some((format, probe)) = found else {
            let probe = self.key.seal(PROBE.as_bytes(), PROBE_BYTES);
            let probe = probe.map_err(|e| self.write_error(redb::Error::Io(std::io::Error::other(e))))?;
            return self.write(|write| {
                write.open_table(BODIES)?;
                let mut meta = write.open_table(META)?;
                meta.insert(FORMAT, [VERSION].as_slice())?;
                meta.insert(PROBE, probe.as_slice())?;
                Ok(())
            });
        };
        if format != [VERSION] {
            let found = format.first().copied().unwrap_or_default();
            return Err(StoreError::Version { path: self.path.clone(), found, known: VERSION });
        }
        match self.key.open(PROBE.as_bytes(), &probe) {
            Ok(_) => Ok(()),
            Err(_) => Err(StoreError::WrongKey { path: self.path.clone() }),
        }
    }

    /// Runs a read. redb fails permanently after one I/O error, so the database is then reopened and the read retried
    /// once.
    fn read<T>(&self, read: impl Fn(&Database) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        let read = |database: &Database| catch_damage(|| read(database))?;
        let first = self.database.read().as_ref().map(read);
        match first {
            Some(Ok(value)) => return Ok(value),
            Some(Err(error)) if !is_permanent(&error) => return Err(self.read_error(error)),
            Some(Err(_)) | None => self.reopen()?,
        }
        let reopened = self.database.read();
        let database = reopened.as_ref().ok_or_else(|| self.read_error(redb::Error::DatabaseClosed))?;
        read(database).map_err(|error| self.read_error(error))
    }

    /// Writes in one durable transaction. After a failure the database is reopened so that reads keep working. The
    /// caller must retry the write.
    fn write<T>(&self, change: impl Fn(&redb::WriteTransaction) -> Result<T, redb::Error>) -> Result<T, StoreError> {
        if self.database.read().is_none() {
            self.reopen()?;
        }
        let result = {
            let guard = self.database.read();
            let database = guard.as_ref().ok_or_else(|| self.read_error(redb::Error::DatabaseClosed))?;
            catch_damage(|| commit(database, change)).map_err(|damage| self.read_error(damage))?
        };
        result.map_err(|error| {
            if let Err(error) = self.reopen() {
                tracing::error!(%error, "cannot reopen the body store yet");
            }
            self.write_error(error)
        })
    }

    fn reopen(&self) -> Result<(), StoreError> {
        let mut database = self.database.write();
        // Drop the old handle first, because it holds the file lock.
        *database = None;
        let opened = catch_damage(&self.opener).map_err(|damage| self.read_error(damage))?;
        let opened = opened.map_err(|error| match error {
            DatabaseError::DatabaseAlreadyOpen => StoreError::InUse { path: self.path.clone() },
            other => self.read_error(other.into()),
        })?;
        *database = Some(opened);
        Ok(())
    }

    fn read_error(&self, source: redb::Error) -> StoreError {
        let (path, cause) = (self.path.clone(), Box::new(source));
        if is_damaged(&cause) { StoreError::Damaged { path, cause } } else { StoreError::Read { path, cause } }
    }

    fn write_error(&self, source: redb::Error) -> StoreError {
        StoreError::Write { path: self.path.clone(), cause: Box::new(source) }
    }
}

fn commit<T>(
    database: &Database,
    change: impl Fn(&redb::WriteTransaction) -> Result<T, redb::Error>,
) -> Result<T, redb::Error> {
    let mut write = database.begin_write()?;
    // Costs a second fsync per commit, but lets a large store open immediately after a crash.
    write.set_quick_repair(true);
    let value = change(&write)?;
    write.commit()?;
    Ok(value)
}

/// Whether redb rejects every further call after this error.
fn is_permanent(error: &redb::Error) -> bool {
    matches!(error, redb::Error::Io(_) | redb::Error::PreviousIo | redb::Error::DatabaseClosed)
}

#[cfg(test)]
mod tests;
