//! A single replica: acknowledged entries survive restarts, crashes and snapshots.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use common::{List, list, open, open_with, propose};
use hub_raft::{InitError, Leader, NoPeers, OpenError, Options, ProposeError, REPLACE_REPLICA, Raft};
use proto_model::limits;
use tempfile::TempDir;

fn bootstrapped() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let raft = dir.path().join("raft");
    hub_raft::bootstrap(&raft).unwrap();
    (dir, raft)
}

fn frequent_snapshots() -> Options {
    Options { snapshot_entries: 20, kept_entries: 5, ..Options::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acknowledged_entry_is_applied() {
    let (_keep, dir) = bootstrapped();
    let raft = open(&dir).await;
    assert!(matches!(*raft.leader().borrow(), Leader::This { .. }));
    let proposed = raft.propose(7_u64.to_be_bytes().to_vec()).await.unwrap();
    assert_eq!(proposed.response, 1_u64.to_be_bytes());
    assert_eq!(raft.applied().borrow().index, proposed.index);
    assert_eq!(list(&raft), [7]);
    let earlier = raft.applied().borrow().clone();
    assert!(propose(&raft, 8).await > proposed.index);
    assert_eq!(*earlier.machine.0, [7], "a published state never changes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_recovers_everything_and_leads_in_a_later_term() {
    let (_keep, dir) = bootstrapped();
    let mut expected = Vec::new();
    let (mut term_before, mut id) = (0, None);
    for round in 0..3 {
        let raft = open(&dir).await;
        assert_eq!(list(&raft), expected, "round {round}");
        let Leader::This { term } = *raft.leader().borrow() else { panic!("it leads once open") };
        assert!(term > term_before);
        assert_eq!(*id.get_or_insert(raft.id()), raft.id(), "the id is persistent");
        term_before = term;
        for n in 0..10 {
            propose(&raft, round * 100 + n).await;
            expected.push(round * 100 + n);
        }
        raft.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_proposals_are_each_applied_once() {
    let (_keep, dir) = bootstrapped();
    let raft = open(&dir).await;
    let tasks: Vec<_> = (0..200_u64)
        .map(|n| {
            let raft = raft.clone();
            tokio::spawn(async move { propose(&raft, n).await })
        })
        .collect();
    let mut indices = Vec::new();
    for task in tasks {
        indices.push(task.await.unwrap());
    }
    indices.sort_unstable();
    indices.dedup();
    assert_eq!(indices.len(), 200);
    let mut numbers = list(&raft);
    numbers.sort_unstable();
    assert_eq!(numbers, (0..200).collect::<Vec<_>>());
}

#[test]
fn dropping_the_runtime_loses_no_acknowledged_entry() {
    let (_keep, dir) = bootstrapped();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let acknowledged = runtime.block_on(async {
        let raft = open(&dir).await;
        for n in 0..30 {
            propose(&raft, n).await;
        }
        let busy = raft.clone();
        tokio::spawn(async move {
            for n in 30.. {
                if busy.propose(u64::to_be_bytes(n).to_vec()).await.is_err() {
                    return;
                }
            }
        });
        let mut applied = raft.applied();
        applied.wait_for(|applied| applied.machine.0.len() >= 60).await.unwrap();
        list(&raft)
    });
    runtime.shutdown_background();

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let found = runtime.block_on(async { list(&open(&dir).await) });
    assert!(found.starts_with(&acknowledged), "{} of {}", found.len(), acknowledged.len());
    assert_eq!(found, (0..found.len() as u64).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_replace_the_log_and_survive() {
    let (_keep, dir) = bootstrapped();
    let raft = open_with(&dir, frequent_snapshots()).await.unwrap();
    for n in 0..100 {
        propose(&raft, n).await;
    }
    close(&raft, &dir).await;
    only_snapshot(&dir);
    assert!(first_index(&dir) > 30, "the log begins at {}", first_index(&dir));

    let raft = open_with(&dir, frequent_snapshots()).await.unwrap();
    assert_eq!(list(&raft), (0..100).collect::<Vec<_>>());
    propose(&raft, 100).await;
    close(&raft, &dir).await;

    let snapshot = only_snapshot(&dir);
    let mut bytes = std::fs::read(&snapshot).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&snapshot, bytes).unwrap();
    let error = open_with(&dir, frequent_snapshots()).await.err().unwrap().to_string();
    assert!(error.contains("corrupt") && error.contains("snapshots") && error.ends_with(REPLACE_REPLICA), "{error}");

    std::fs::remove_file(&snapshot).unwrap();
    let error = open_with(&dir, frequent_snapshots()).await.err().unwrap();
    assert!(matches!(error, OpenError::Gap { .. }) && error.to_string().ends_with(REPLACE_REPLICA), "{error}");
}

/// Shuts the replica down and waits for its log to close. A task of openraft can still read the log for a moment.
async fn close(raft: &Raft<List>, dir: &Path) {
    raft.shutdown().await;
    let deadline = Instant::now() + Duration::from_secs(20);
    while matches!(redb::Database::open(dir.join("log.redb")), Err(redb::DatabaseError::DatabaseAlreadyOpen)) {
        assert!(Instant::now() < deadline, "the log is still open");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The snapshot file. Panics unless there is exactly one.
fn only_snapshot(dir: &Path) -> PathBuf {
    let mut files: Vec<_> = std::fs::read_dir(dir.join("snapshots")).unwrap().map(|f| f.unwrap().path()).collect();
    assert_eq!(files.len(), 1, "{files:?}");
    files.remove(0)
}

/// The index of the first entry still in the log.
fn first_index(dir: &Path) -> u64 {
    use redb::{ReadableDatabase, ReadableTable};
    let database = redb::Database::open(dir.join("log.redb")).unwrap();
    let read = database.begin_read().unwrap();
    let log = read.open_table(redb::TableDefinition::<u64, &[u8]>::new("log")).unwrap();
    log.first().unwrap().unwrap().0.value()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undecodable_entry_stops_the_replica_permanently() {
    let (_keep, dir) = bootstrapped();
    let raft = open(&dir).await;
    propose(&raft, 1).await;
    let error = raft.propose(b"later version".to_vec()).await.unwrap_err();
    assert!(error.to_string().contains("13 bytes are not a number"), "{error}");
    let mut stopped = raft.stopped();
    let reason = stopped.wait_for(Option::is_some).await.unwrap().clone().unwrap();
    assert!(reason.contains("cannot be applied"), "{reason}");
    assert_eq!(list(&raft), [1], "the last good value is still shown");
    assert_eq!(*raft.leader().borrow(), Leader::Unknown);
    assert!(matches!(raft.propose(2_u64.to_be_bytes().to_vec()).await, Err(ProposeError::Stopped { .. })));
    raft.shutdown().await;
    drop(raft);

    let error = open_with(&dir, Options::default()).await.err().unwrap();
    assert!(error.to_string().contains("13 bytes are not a number"), "it is never skipped: {error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hub_recovers_from_one_replica() {
    let (_keep, dir) = bootstrapped();
    for (options, numbers) in [(Options::default(), 0..10), (frequent_snapshots(), 10..100)] {
        let raft = open_with(&dir, options).await.unwrap();
        for n in numbers.clone() {
            propose(&raft, n).await;
        }
        let (id, index) = (raft.id(), raft.applied().borrow().index);
        assert!(matches!(hub_raft::read(&dir, List::default()), Err(OpenError::InUse { .. })));
        close(&raft, &dir).await;
        let salvaged = hub_raft::read(&dir, List::default()).unwrap();
        assert_eq!((salvaged.index, salvaged.replicas), (index, [id].into()));
        assert_eq!(*salvaged.machine.0, (0..numbers.end).collect::<Vec<_>>());
    }
    let salvaged = hub_raft::read(&dir, List::default()).unwrap();
    let other = dir.join("other");
    let id = hub_raft::bootstrap_from(
        &other,
        &salvaged.machine.encode(),
        (1_000, salvaged.index),
        salvaged.replicas.clone(),
    )
    .unwrap();
    let restored = open(&other).await;
    assert_eq!((restored.id(), list(&restored)), (id, (0..100).collect()));
    assert!(salvaged.replicas.iter().all(|id| restored.was_removed(*id)), "the old replicas are removed");
    assert!(propose(&restored, 100).await > salvaged.index);
    restored.shutdown().await;
    drop(restored);
    assert_eq!(list(&open_with(&other, frequent_snapshots()).await.unwrap()), (0..=100).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_of_the_machine_stops_it_too() {
    let (_keep, dir) = bootstrapped();
    let raft = open(&dir).await;
    let error = raft.propose(b"panic".to_vec()).await.unwrap_err();
    assert!(error.to_string().contains("panicked"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_shutdown_everything_is_refused() {
    let (_keep, dir) = bootstrapped();
    let raft = open(&dir).await;
    propose(&raft, 1).await;
    raft.shutdown().await;
    raft.shutdown().await;
    let refused = raft.propose(2_u64.to_be_bytes().to_vec()).await.unwrap_err();
    assert!(matches!(refused, ProposeError::Stopped { .. }), "{refused}");
    assert!(raft.stopped().borrow().is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_entry_is_rejected_without_writing() {
    let (_keep, dir) = bootstrapped();
    let raft = open(&dir).await;
    let before = raft.applied().borrow().index;
    let refused = raft.propose(vec![0; limits::LARGE_ENTRY_BYTES_MAX + 1]).await.unwrap_err();
    assert!(matches!(refused, ProposeError::TooLarge { .. }), "{refused}");
    assert_eq!(propose(&raft, 1).await, before + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_is_initialized_once_and_opened_once() {
    let (_keep, dir) = bootstrapped();
    assert!(matches!(hub_raft::bootstrap(&dir), Err(InitError::Exists { .. })));
    let raft = open(&dir).await;
    let second = Raft::open(&dir, List::default(), NoPeers, Options::default()).await.err().unwrap();
    assert!(matches!(second, OpenError::InUse { .. }), "{second}");
    drop(raft);

    let empty = tempfile::tempdir().unwrap();
    let error = Raft::open(empty.path(), List::default(), NoPeers, Options::default()).await.err().unwrap();
    assert!(error.to_string().ends_with(&format!("log.redb is missing; {REPLACE_REPLICA}")), "{error}");
    assert_eq!(std::fs::read_dir(empty.path()).unwrap().count(), 0, "opening creates no files");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncated_log_names_its_cause_once_and_the_remedy() {
    let (_keep, dir) = bootstrapped();
    let file = std::fs::File::options().write(true).open(dir.join("log.redb")).unwrap();
    for length in [file.metadata().unwrap().len() / 2, 5, 0] {
        file.set_len(length).unwrap();
        let error = open_with(&dir, Options::default()).await.err().unwrap();
        assert!(
            error.to_string().contains("`drover hub restore`") && std::error::Error::source(&error).is_none(),
            "{error}"
        );
    }
}
