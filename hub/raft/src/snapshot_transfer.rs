//! Sends a snapshot file to a follower in parts, and assembles them there.

use std::io::{self, SeekFrom};
use std::time::Duration;

use tempfile::TempPath;
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _};

use crate::limits;
use crate::message::{PeerRequest, Reply, SnapshotPart};
use crate::network::{Lane, Link, Network, SendError, unexpected};
use crate::snapshot::Snapshots;
use crate::types::{SnapshotMeta, Vote};

/// An open snapshot file, as openraft passes it between the state machine and the network.
pub(crate) struct SnapshotFile {
    pub(crate) file: File,
    /// Set for a file from the leader, which is deleted unless it is installed.
    pub(crate) received: Option<TempPath>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Send(#[from] SendError),
}

/// Returns the follower's vote, once it has installed the snapshot or has answered with a higher one. After an error,
/// openraft starts again from the first part.
pub(crate) async fn send<N: Network>(
    link: &Link<N>,
    vote: Vote,
    meta: SnapshotMeta,
    mut file: File,
) -> Result<Vote, TransferError> {
    // The reply to the last part waits for the installation.
    let limit = Duration::from_secs(limits::SNAPSHOT_INSTALL_SECS_MAX);
    let length = file.metadata().await?.len();
    let mut offset = 0;
    loop {
        let size = (length - offset).min(limits::SNAPSHOT_PART_BYTES as u64);
        let mut data = vec![0; size as usize];
        file.read_exact(&mut data).await?;
        let done = offset + size == length;
        let part = SnapshotPart { vote, meta: meta.clone(), offset, data, done };
        match link.call_within(limit, Lane::Snapshots, PeerRequest::Snapshot(part)).await? {
            Reply::Received(theirs) if done || Vote::from(theirs) > vote => return Ok(theirs.into()),
            Reply::Received(_) => offset += size,
            other => return Err(unexpected(&other).into()),
        }
    }
}

/// The snapshot that this replica is receiving, if any.
#[derive(Default)]
pub(crate) struct Incoming(Option<Partial>);

struct Partial {
    vote: Vote,
    meta: SnapshotMeta,
    file: File,
    path: TempPath,
    length: u64,
}

/// The state of a transfer after one more part.
pub(crate) enum Progress {
    /// Earlier parts are missing, or came from another leader or snapshot.
    Gap,
    Incomplete,
    Complete(SnapshotFile),
}

impl Incoming {
    /// Stores a part. A leader may repeat one, and a first part replaces any unfinished transfer.
    pub(crate) async fn add(&mut self, snapshots: &Snapshots, part: &SnapshotPart) -> io::Result<Progress> {
        if part.offset == 0 {
            let (file, path) = snapshots.unfinished()?.into_parts();
            self.0 = Some(Partial { vote: part.vote, meta: part.meta.clone(), file: file.into(), path, length: 0 });
        }
        let is_continued = |partial: &mut Partial| {
            partial.vote == part.vote && partial.meta == part.meta && part.offset <= partial.length
        };
        // Taken out, so that an error or a dropped call discards the transfer.
        let Some(mut partial) = self.0.take_if(is_continued) else { return Ok(Progress::Gap) };
        partial.file.seek(SeekFrom::Start(part.offset)).await?;
        partial.file.write_all(&part.data).await?;
        partial.file.flush().await?;
        partial.length = partial.length.max(part.offset + part.data.len() as u64);
        if part.done {
            return Ok(Progress::Complete(SnapshotFile { file: partial.file, received: Some(partial.path) }));
        }
        self.0 = Some(partial);
        Ok(Progress::Incomplete)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use std::fs;

    use super::*;
    use crate::format::LogIdRecord;
    use crate::snapshot;
    use crate::types::StoredMembership;

    /// A part of the snapshot that ends at entry `index`, from the leader of `term`.
    fn part((term, index): (u64, u64), offset: u64, data: &str, done: bool) -> SnapshotPart {
        let meta = snapshot::meta(LogIdRecord { term: 1, node: 9, index }.into(), StoredMembership::default());
        SnapshotPart { vote: Vote::new_committed(term, 9), meta, offset, data: data.into(), done }
    }

    #[tokio::test]
    async fn repeated_parts_and_restarts_give_the_sent_file() {
        let dir = tempfile::tempdir().unwrap();
        let (snapshots, mut incoming) = (Snapshots::open(dir.path()).unwrap().0, Incoming::default());
        let files = || fs::read_dir(dir.path()).unwrap().count();
        for (of, offset, data) in [((1, 7), 0, "abandoned"), ((2, 7), 0, "ab"), ((2, 7), 2, "cd"), ((2, 7), 2, "cd")] {
            let progress = incoming.add(&snapshots, &part(of, offset, data, false)).await.unwrap();
            assert!(matches!(progress, Progress::Incomplete));
            assert_eq!(files(), 1);
        }
        let progress = incoming.add(&snapshots, &part((2, 7), 4, "e", true)).await.unwrap();
        let Progress::Complete(complete) = progress else { panic!("the transfer is not complete") };
        assert_eq!(fs::read_to_string(complete.received.as_ref().unwrap()).unwrap(), "abcde");
        drop(complete);
        assert_eq!(files(), 0);
    }

    #[tokio::test]
    async fn a_part_that_continues_nothing_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (snapshots, mut incoming) = (Snapshots::open(dir.path()).unwrap().0, Incoming::default());
        assert!(matches!(incoming.add(&snapshots, &part((1, 7), 2, "cd", true)).await.unwrap(), Progress::Gap));
        incoming.add(&snapshots, &part((1, 7), 0, "ab", false)).await.unwrap();
        for (of, offset) in [((1, 7), 3), ((2, 7), 2), ((1, 8), 2)] {
            assert!(matches!(incoming.add(&snapshots, &part(of, offset, "cd", true)).await.unwrap(), Progress::Gap));
        }
        let progress = incoming.add(&snapshots, &part((1, 7), 2, "cd", true)).await.unwrap();
        assert!(matches!(progress, Progress::Complete(_)));
    }
}
