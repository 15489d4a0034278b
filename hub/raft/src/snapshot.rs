//! Stores each snapshot as one atomically written, checksummed file.
//!
//! ```text
//! DRVSNAP  version  head length (u32)  head (CBOR)  body length (u64)  body  SHA-256 of the preceding bytes
//! ```
//!
//! The body can be larger than the memory of the whole process, so it is only ever streamed.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Take, Write};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use proto_model::Digest;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;
use tokio::sync::watch;

use crate::disk::sync_dir;
use crate::error::DiskError;
use crate::format::{self, LogIdRecord, MembershipRecord};
use crate::types::{LogId, Membership, SnapshotMeta, StoredMembership};

const MAGIC: &[u8; 7] = b"DRVSNAP";
const VERSION: u8 = 1;
const SUFFIX: &str = "snapshot";
const UNFINISHED: &str = "unfinished";
const DIGEST_BYTES: u64 = 32;
const CORRUPT: &str = "the snapshot is corrupt";

/// A verified snapshot file, opened at its body.
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) meta: SnapshotMeta,
    pub(crate) removed: BTreeSet<u64>,
    pub(crate) body: Take<File>,
}

#[derive(Serialize, Deserialize)]
struct Head {
    last: LogIdRecord,
    membership: MembershipRecord,
    #[serde(default)]
    removed: BTreeSet<u64>,
}

/// The snapshot directory, which keeps only the newest snapshot.
pub(crate) struct Snapshots {
    dir: PathBuf,
    newest: Mutex<Option<(SnapshotMeta, PathBuf)>>,
    /// Held while a file is written; true once the replica is shut down.
    closed: Mutex<bool>,
    /// The last entry in the newest snapshot.
    reached: watch::Sender<Option<LogId>>,
}

/// Builds openraft's metadata for a snapshot that ends at `last`.
pub(crate) fn meta(last: LogId, membership: StoredMembership) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(last), last_membership: membership }
}

/// The name of a snapshot's file, without its suffix.
fn file_stem(meta: &SnapshotMeta) -> String {
    let LogIdRecord { term, node, index } = meta.last_log_id.map(Into::into).unwrap_or_default();
    format!("{index:020}-{term}-{node:016x}")
}

impl Snapshots {
    /// Opens the directory, reads the newest snapshot and removes leftovers of a crash. Blocking.
    pub(crate) fn open(dir: &Path) -> Result<(Self, Option<(Contents, PathBuf)>), DiskError> {
        let io = |source| DiskError::io(dir, source);
        fs::create_dir_all(dir).map_err(io)?;
        let mut finished = Vec::new();
        for item in fs::read_dir(dir).map_err(io)? {
            let path = item.map_err(io)?.path();
            match path.extension().and_then(|e| e.to_str()) {
                Some(SUFFIX) => finished.push(path),
                Some(UNFINISHED) => fs::remove_file(&path).map_err(|source| DiskError::io(&path, source))?,
                _ => {}
            }
        }
        // Names start with the zero-padded index.
        finished.sort();
        let Some(path) = finished.pop() else {
            return Ok((Self::new(dir, None), None));
        };
        let contents = read(&path)?;
        for old in finished {
            fs::remove_file(&old).map_err(|source| DiskError::io(&old, source))?;
        }
        let snapshots = Self::new(dir, Some((contents.meta.clone(), path.clone())));
        Ok((snapshots, Some((contents, path))))
    }

    fn new(dir: &Path, newest: Option<(SnapshotMeta, PathBuf)>) -> Self {
        let reached = watch::Sender::new(newest.as_ref().and_then(|(meta, _)| meta.last_log_id));
        Self { dir: dir.to_owned(), newest: Mutex::new(newest), closed: Mutex::new(false), reached }
    }

    /// Waits until a snapshot on disk includes this entry.
    pub(crate) async fn wait_for(&self, log_id: LogId) {
        // Cannot fail, because `self` owns the sender.
        let _ = self.reached.subscribe().wait_for(|last| *last >= Some(log_id)).await;
    }

    /// Waits for a running write and prevents further ones. openraft builds snapshots in tasks that outlive its
    /// shutdown. Blocking.
    pub(crate) fn close(&self) {
        *self.closed.lock() = true;
    }

    /// Creates the temporary file for a snapshot received from the leader.
    pub(crate) fn unfinished(&self) -> io::Result<NamedTempFile> {
        tempfile::Builder::new().prefix("received-").suffix(&format!(".{UNFINISHED}")).tempfile_in(&self.dir)
    }

    /// The newest snapshot and its file.
    pub(crate) fn newest(&self) -> Option<(SnapshotMeta, PathBuf)> {
        self.newest.lock().clone()
    }

    /// Writes and fsyncs a snapshot. Blocking.
    pub(crate) fn save(
        &self,
        meta: &SnapshotMeta,
        removed: BTreeSet<u64>,
        body: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), DiskError> {
        let path = self.dir.join(format!("{}.{UNFINISHED}", file_stem(meta)));
        let closed = self.closed.lock();
        if *closed {
            return Err(DiskError::io(&path, io::Error::other("the replica was shut down")));
        }
        let last = meta.last_log_id.ok_or_else(|| DiskError::Corrupt {
            path: path.clone(),
            problem: "a snapshot without a last entry".to_owned(),
        })?;
        let head = Head { last: last.into(), membership: (&meta.last_membership).into(), removed };
        write(&path, &format::encode(&head), body).map_err(|source| DiskError::io(&path, source))?;
        self.adopt(meta, &path)
    }

    /// Makes a finished and synced file the newest snapshot. Blocking.
    pub(crate) fn adopt(&self, meta: &SnapshotMeta, file: &Path) -> Result<(), DiskError> {
        let mut newest = self.newest.lock();
        if newest.as_ref().is_some_and(|(current, _)| current.last_log_id >= meta.last_log_id) {
            return fs::remove_file(file).map_err(|source| DiskError::io(file, source));
        }
        let path = self.dir.join(format!("{}.{SUFFIX}", file_stem(meta)));
        fs::rename(file, &path).map_err(|source| DiskError::io(file, source))?;
        sync_dir(&self.dir)?;
        let old = newest.replace((meta.clone(), path));
        self.reached.send_replace(meta.last_log_id);
        if let Some((_, old)) = old {
            // If this fails, the next start removes the file.
            let _ = fs::remove_file(old);
        }
        Ok(())
    }
}

/// Writes the first snapshot of a restored replica, with itself as the only voter. Blocking.
pub(crate) fn write_initial(dir: &Path, last: LogId, removed: BTreeSet<u64>, state: &[u8]) -> Result<(), DiskError> {
    // Files from an interrupted attempt belong to another replica id.
    match fs::remove_dir_all(dir) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => return Err(DiskError::io(dir, source)),
        _ => {}
    }
    let id = last.leader_id.node_id;
    let alone = Membership::new_with_defaults(vec![[id].into()], []);
    let (snapshots, _) = Snapshots::open(dir)?;
    let meta = meta(last, StoredMembership::new(Some(last), alone));
    snapshots.save(&meta, removed, |out| out.write_all(state))
}

fn write(path: &Path, head: &[u8], body: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    let mut file = File::options().create(true).truncate(true).read(true).write(true).open(path)?;
    let head_length = u32::try_from(head.len()).map_err(io::Error::other)?.to_be_bytes();
    // The body's length is filled in afterwards, so the checksum needs a second pass.
    let before_length = [&MAGIC[..], &[VERSION], &head_length, head].concat();
    file.write_all(&before_length)?;
    file.write_all(&[0; 8])?;
    let start = file.stream_position()?;
    body(&mut file)?;
    let end = file.stream_position()?;
    file.seek(SeekFrom::Start(before_length.len() as u64))?;
    file.write_all(&(end - start).to_be_bytes())?;
    let digest = checksum(&mut file, end)?;
    file.write_all(&digest.0)?;
    file.sync_all()
}

/// The digest of the file's first `length` bytes. Leaves the position after them.
fn checksum(file: &mut File, length: u64) -> io::Result<Digest> {
    file.rewind()?;
    Digest::of_written(|out| io::copy(&mut file.take(length), out).map(drop))
}

/// Opens and verifies a snapshot file. Blocking.
pub(crate) fn read(path: &Path) -> Result<Contents, DiskError> {
    File::open(path).and_then(verify).map_err(|source| {
        let problem = match source.kind() {
            io::ErrorKind::InvalidData => source.to_string(),
            io::ErrorKind::UnexpectedEof => CORRUPT.to_owned(),
            io::ErrorKind::Unsupported => {
                return DiskError::Version { path: path.to_owned(), problem: source.to_string() };
            }
            _ => return DiskError::io(path, source),
        };
        DiskError::Corrupt { path: path.to_owned(), problem }
    })
}

fn verify(mut file: File) -> io::Result<Contents> {
    let invalid = |problem: &str| io::Error::new(io::ErrorKind::InvalidData, problem);
    let [magic @ .., version] = read_array::<8>(&mut file)?;
    if magic != *MAGIC {
        return Err(invalid(CORRUPT));
    }
    if version != VERSION {
        let problem = format!("the snapshot has format version {version}, but this program supports version {VERSION}");
        return Err(io::Error::new(io::ErrorKind::Unsupported, problem));
    }
    let (start, end) = (file.stream_position()?, file.metadata()?.len().saturating_sub(DIGEST_BYTES));
    if checksum(&mut file, end)? != Digest(read_array(&mut file)?) {
        return Err(invalid(CORRUPT));
    }
    file.seek(SeekFrom::Start(start))?;
    let (head_length, mut head) = (u32::from_be_bytes(read_array(&mut file)?), Vec::new());
    (&mut file).take(head_length.into()).read_to_end(&mut head)?;
    let length = u64::from_be_bytes(read_array(&mut file)?);
    if end.checked_sub(file.stream_position()?) != Some(length) {
        return Err(invalid(CORRUPT));
    }
    let head: Head = format::decode(&head).map_err(|reason| invalid(&format!("the snapshot's head {reason}")))?;
    let meta = meta(head.last.into(), head.membership.into());
    Ok(Contents { meta, removed: head.removed, body: file.take(length) })
}

fn read_array<const N: usize>(file: &mut File) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    file.read_exact(&mut bytes).map(|()| bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    const BODY: [u8; 100] = [7; 100];

    fn meta_at(index: u64) -> SnapshotMeta {
        meta(LogIdRecord { term: 2, node: 5, index }.into(), StoredMembership::default())
    }

    fn save(snapshots: &Snapshots, index: u64) {
        snapshots.save(&meta_at(index), [3].into(), |out| out.write_all(&BODY)).unwrap();
    }

    #[test]
    fn a_failed_write_keeps_the_previous_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let (snapshots, _) = Snapshots::open(dir.path()).unwrap();
        save(&snapshots, 9);
        let fails = |out: &mut dyn Write| out.write_all(&BODY).and(Err(io::Error::other("disk full")));
        assert!(snapshots.save(&meta_at(11), [].into(), fails).unwrap_err().to_string().contains("disk full"));
        assert_eq!(Snapshots::open(dir.path()).unwrap().1.unwrap().0.meta, meta_at(9));
    }

    #[test]
    fn the_newest_is_kept_and_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let (snapshots, none) = Snapshots::open(dir.path()).unwrap();
        assert!(none.is_none());
        save(&snapshots, 9);
        save(&snapshots, 11);
        save(&snapshots, 10);
        snapshots.unfinished().unwrap().keep().unwrap();
        let (_, found) = Snapshots::open(dir.path()).unwrap();
        let (found, path) = found.unwrap();
        let body = io::read_to_string(found.body).unwrap().into_bytes();
        assert_eq!((found.meta, found.removed, body), (meta_at(11), [3].into(), BODY.to_vec()));
        let files: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|f| f.unwrap().path()).collect();
        assert_eq!(files, [path]);
    }

    #[test]
    fn corruption_is_an_error_that_names_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let (snapshots, _) = Snapshots::open(dir.path()).unwrap();
        save(&snapshots, 9);
        let (_, path) = snapshots.newest().unwrap();
        let good = fs::read(&path).unwrap();
        for at in [0, 7, 9, 20, 60, good.len() - 1] {
            let mut bad = good.clone();
            bad[at] ^= 1;
            fs::write(&path, bad).unwrap();
            let error = Snapshots::open(dir.path()).err().unwrap().to_string();
            assert!(error.contains(path.to_str().unwrap()) && error.ends_with(crate::REPLACE_REPLICA), "{error}");
            assert_eq!(error.contains("a later version"), at == MAGIC.len(), "{error}");
        }
        for length in 0..good.len() {
            fs::write(&path, &good[..length]).unwrap();
            assert!(matches!(read(&path), Err(DiskError::Corrupt { .. })), "length {length}");
        }
    }
}
