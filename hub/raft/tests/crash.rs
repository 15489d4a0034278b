//! Kills a process while it writes, and checks that every acknowledged write survives.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use common::{list, open, open_with};
use hub_raft::Options;

/// Set for the child process: the directory that it writes to.
const DIR: &str = "HUB_RAFT_CRASH_DIR";

fn options() -> Options {
    // Frequent snapshots, so that kills also hit snapshots and purges.
    Options { snapshot_entries: 25, kept_entries: 5, ..Options::default() }
}

/// The child process. Does nothing unless [`DIR`] is set.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn child() {
    let Ok(dir) = std::env::var(DIR) else { return };
    let raft = open_with(Path::new(&dir), options()).await.unwrap();
    let start = list(&raft).len() as u64;
    for n in start..u64::MAX {
        raft.propose(n.to_be_bytes().to_vec()).await.unwrap();
        let mut out = std::io::stdout().lock();
        writeln!(out, "answered {n}").unwrap();
        out.flush().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_a_kill() {
    let dir = tempfile::tempdir().unwrap();
    hub_raft::bootstrap(dir.path()).unwrap();
    let mut acknowledged = 0;
    // Different lifetimes, so that the kill hits different steps.
    for (round, writes) in [3, 40, 77, 120, 26].into_iter().enumerate() {
        acknowledged = acknowledged.max(run_and_kill(dir.path(), writes));
        let raft = open(dir.path()).await;
        let found = list(&raft);
        assert_eq!(found, (0..found.len() as u64).collect::<Vec<_>>(), "round {round}");
        assert!(
            found.len() as u64 > acknowledged,
            "round {round}: {acknowledged} was acknowledged, {} found",
            found.len()
        );
        raft.shutdown().await;
    }
}

/// Runs the child for `writes` acknowledged writes, kills it and returns the last acknowledged number.
fn run_and_kill(dir: &Path, writes: usize) -> u64 {
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "crash::child", "--nocapture"])
        .env(DIR, dir)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut numbers = lines.by_ref().filter_map(|line| line.unwrap().strip_prefix("answered ")?.parse::<u64>().ok());
    let mut last = numbers.by_ref().take(writes).last().expect("the child writes");
    child.kill().unwrap();
    child.wait().unwrap();
    // Writes acknowledged just before the kill count too.
    last = numbers.last().unwrap_or(last);
    last
}
