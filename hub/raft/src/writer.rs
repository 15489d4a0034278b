//! The thread that writes the log. Queued writes are batched into one transaction, and none is acknowledged before its
//! fsync.

use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::disk::{COMMITTED, Disk, LOG, META, PURGED, VOTE};
use crate::format::{self, LogIdRecord, VoteRecord};
use crate::limits;
use crate::types::{LogId, Vote};

/// One change of the log.
pub(crate) enum Op {
    /// Rows to add, by index.
    Append(Vec<(u64, Vec<u8>)>),
    Vote(Vote),
    /// Removes the entries from this index onwards.
    Truncate(u64),
    /// Removes the entries up to and including this one.
    Purge(LogId),
}

/// Called once the change is on disk or has failed.
type Done = Box<dyn FnOnce(Result<(), Failure>) + Send>;

/// A failed write. The text names the file.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}; free some space or repair the disk, then restart the hub")]
pub(crate) struct Failure(pub(crate) Arc<str>);

struct Job {
    op: Op,
    done: Done,
}

/// The sending side. The thread exits and closes the file when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Writer {
    jobs: mpsc::Sender<Job>,
    /// The newest committed log id, saved with the next write. Losing it is harmless: it only lets a restarted replica
    /// apply entries without waiting for an election.
    committed: Arc<Mutex<Option<LogId>>>,
}

impl Writer {
    /// Starts the thread. The receiver resolves when it has exited and closed the database.
    pub(crate) fn start(disk: Arc<Disk>) -> Result<(Self, oneshot::Receiver<()>), std::io::Error> {
        let (jobs, queue) = mpsc::channel(limits::LOG_WRITES_QUEUED_MAX);
        let (ended, end) = oneshot::channel();
        let committed = Arc::default();
        let mut thread = Thread { disk, committed: Arc::clone(&committed), written: None };
        thread::Builder::new().name("hub-raft-log".to_owned()).spawn(move || {
            thread.run(queue);
            drop(thread);
            let _ = ended.send(());
        })?;
        Ok((Self { jobs, committed }, end))
    }

    /// Writes a change and waits until it is on disk.
    pub(crate) async fn write(&self, op: Op) -> Result<(), Failure> {
        let (tx, rx) = oneshot::channel();
        // If the thread has stopped, the job is dropped, which closes the channel.
        drop(self.jobs.send(Job { op, done: Box::new(move |result| drop(tx.send(result))) }).await);
        rx.await.unwrap_or_else(|_| Err(Failure("the log writer has stopped".into())))
    }

    pub(crate) fn committed(&self, id: Option<LogId>) {
        *self.committed.lock() = id;
    }
}

struct Thread {
    disk: Arc<Disk>,
    committed: Arc<Mutex<Option<LogId>>>,
    written: Option<LogId>,
}

impl Thread {
    fn run(&mut self, mut queue: mpsc::Receiver<Job>) {
        while let Some(first) = queue.blocking_recv() {
            let mut jobs = vec![first];
            while let Ok(job) = queue.try_recv() {
                jobs.push(job);
            }
            let result = self.commit(&jobs);
            for job in jobs {
                (job.done)(result.clone());
            }
        }
        // Best effort: save the committed id, so that the next start need not wait for an election.
        let _ = self.commit(&[]);
    }

    fn commit(&mut self, jobs: &[Job]) -> Result<(), Failure> {
        let committed = *self.committed.lock();
        let newer = committed.filter(|_| committed != self.written);
        if jobs.is_empty() && newer.is_none() {
            return Ok(());
        }
        write(&self.disk, jobs, newer)
            .map_err(|source| Failure(format!("{}: {source}", self.disk.path.display()).into()))?;
        self.written = committed;
        Ok(())
    }
}

fn write(disk: &Disk, jobs: &[Job], committed: Option<LogId>) -> Result<(), redb::Error> {
    let write = disk.database.begin_write()?;
    {
        let mut log = write.open_table(LOG)?;
        let mut meta = write.open_table(META)?;
        for job in jobs {
            match &job.op {
                Op::Append(rows) => {
                    for (index, row) in rows {
                        log.insert(index, row.as_slice())?;
                    }
                }
                Op::Vote(vote) => {
                    meta.insert(VOTE, format::encode(&VoteRecord::from(*vote)).as_slice())?;
                }
                Op::Truncate(from) => log.retain_in(from.., |_, _| false)?,
                Op::Purge(upto) => {
                    meta.insert(PURGED, format::encode(&LogIdRecord::from(*upto)).as_slice())?;
                    log.retain_in(..=upto.index, |_, _| false)?;
                }
            }
        }
        if let Some(id) = committed {
            meta.insert(COMMITTED, format::encode(&LogIdRecord::from(id)).as_slice())?;
        }
    }
    // redb commits are durable by default: this returns after the fsync.
    write.commit()?;
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use redb::{BackendError, StorageBackend};

    use super::*;
    use crate::disk::write_metadata;
    use crate::types::{Entry, Payload};

    /// An in-memory disk that loses unsynced data and can be full.
    #[derive(Debug, Clone, Default)]
    struct Memory {
        now: Arc<Mutex<Vec<u8>>>,
        synced: Arc<Mutex<Vec<u8>>>,
        full: Arc<AtomicBool>,
    }

    impl StorageBackend for Memory {
        fn len(&self) -> Result<u64, BackendError> {
            Ok(self.now.lock().len() as u64)
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            let start = usize::try_from(offset).unwrap();
            out.copy_from_slice(&self.now.lock()[start..start + out.len()]);
            Ok(())
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            self.now.lock().resize(usize::try_from(len).unwrap(), 0);
            Ok(())
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            *self.synced.lock() = self.now.lock().clone();
            Ok(())
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            if self.full.load(Ordering::SeqCst) {
                return Err(std::io::Error::from(std::io::ErrorKind::StorageFull).into());
            }
            let start = usize::try_from(offset).unwrap();
            self.now.lock()[start..start + data.len()].copy_from_slice(data);
            Ok(())
        }
    }

    impl Memory {
        fn disk(&self) -> Arc<Disk> {
            let database = redb::Builder::new().create_with_backend(self.clone()).unwrap();
            write_metadata(&database, 1, true, None).unwrap();
            Arc::new(Disk::with("memory".into(), database).unwrap())
        }

        /// Reopens the database from the synced data only.
        fn after_power_cut(&self) -> Disk {
            let synced = self.synced.lock().clone();
            let memory = Self { now: Arc::new(Mutex::new(synced)), ..Self::default() };
            let database = redb::Builder::new().create_with_backend(memory).unwrap();
            Disk::with("memory".into(), database).unwrap()
        }
    }

    fn id(index: u64) -> LogId {
        LogIdRecord { term: 1, node: 1, index }.into()
    }

    fn append(index: u64) -> Op {
        let entry = Entry { log_id: id(index), payload: openraft::EntryPayload::Normal(Payload(vec![1; 100])) };
        Op::Append(vec![(index, format::encode_entry(&entry))])
    }

    fn indices(disk: &Disk) -> Vec<u64> {
        disk.entries(0, u64::MAX, usize::MAX).unwrap().iter().map(|entry| entry.log_id.index).collect()
    }

    #[tokio::test]
    async fn acknowledged_writes_survive_a_power_cut() {
        let memory = Memory::default();
        let (writer, _end) = Writer::start(memory.disk()).unwrap();
        for index in 1..=5 {
            writer.write(append(index)).await.unwrap();
            assert_eq!(indices(&memory.after_power_cut()), (1..=index).collect::<Vec<_>>());
        }
        let vote = Vote::new(7, 1);
        writer.write(Op::Vote(vote)).await.unwrap();
        assert_eq!(memory.after_power_cut().vote().unwrap(), Some(vote));
        writer.write(Op::Truncate(5)).await.unwrap();
        assert_eq!(indices(&memory.after_power_cut()), [1, 2, 3, 4]);
        writer.committed(Some(id(3)));
        writer.write(Op::Purge(id(2))).await.unwrap();
        let disk = memory.after_power_cut();
        assert_eq!(indices(&disk), [3, 4]);
        assert_eq!((disk.bounds().unwrap().purged, disk.bounds().unwrap().last), (Some(id(2)), Some(id(4))));
        assert_eq!(disk.committed().unwrap(), Some(id(3)));
    }

    #[tokio::test]
    async fn queued_writes_share_one_transaction_in_order() {
        let memory = Memory::default();
        let (jobs, queue) = mpsc::channel(8);
        let (seen, done) = std::sync::mpsc::channel();
        for (n, op) in [append(1), append(2), Op::Truncate(2), append(2)].into_iter().enumerate() {
            let (seen, memory) = (seen.clone(), memory.clone());
            let done = move |result: Result<(), Failure>| {
                result.unwrap();
                seen.send((n, indices(&memory.after_power_cut()))).unwrap();
            };
            jobs.try_send(Job { op, done: Box::new(done) }).ok().unwrap();
        }
        drop((jobs, seen));
        let mut thread = Thread { disk: memory.disk(), committed: Arc::default(), written: None };
        thread::spawn(move || thread.run(queue)).join().unwrap();
        let expected: Vec<_> = (0..4).map(|n| (n, vec![1, 2])).collect();
        assert_eq!(done.iter().collect::<Vec<_>>(), expected);
    }

    #[tokio::test]
    async fn a_full_disk_is_an_error_that_names_the_file() {
        let memory = Memory::default();
        let (writer, _end) = Writer::start(memory.disk()).unwrap();
        writer.write(append(1)).await.unwrap();
        memory.full.store(true, Ordering::SeqCst);
        let error = writer.write(append(2)).await.unwrap_err().to_string();
        assert!(error.starts_with("memory: ") && error.contains("restart"), "{error}");
        assert_eq!(indices(&memory.after_power_cut()), [1]);
    }
}
