//! Benchmarks appending to the replicated log with one and three replicas, against writing and syncing a plain file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_raft::{Lane, Leader, Machine, Network, Options, Raft, SendError, Stop};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::stats::Times;
use crate::{folder, show};

/// About the size of a report or a small move.
const ENTRY_BYTES: usize = 256;
/// The number of entries in the single-writer run.
const SINGLE_WRITER_ENTRIES: usize = 2_000;
/// The number of concurrent writers, and of entries per writer.
const WRITERS: usize = 1_000;
const ENTRIES_PER_WRITER: usize = 20;
const TIMEOUT: Duration = Duration::from_secs(60);

/// A state machine that counts its entries.
#[derive(Clone, Default)]
struct Count(u64);

impl Machine for Count {
    fn apply(&mut self, _: u64, _: &[u8]) -> Result<Vec<u8>, Stop> {
        self.0 += 1;
        Ok(Vec::new())
    }

    fn snapshot(&self, out: &mut dyn std::io::Write) -> std::io::Result<()> {
        out.write_all(&self.0.to_be_bytes())
    }

    fn restore(from: &mut dyn std::io::Read) -> Result<Self, Stop> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes).map_err(|_| Stop("the snapshot is not a counter".to_owned()))?;
        Ok(Self(u64::from_be_bytes(bytes)))
    }
}

/// An in-process network between replicas.
#[derive(Clone, Default)]
struct LocalNetwork(Arc<Mutex<BTreeMap<u64, Raft<Count>>>>);

/// One replica's connection to that network.
#[derive(Clone)]
struct Endpoint(LocalNetwork, u64);

impl Network for Endpoint {
    async fn call(&self, to: u64, address: &str, _: Lane, message: Vec<u8>) -> Result<Vec<u8>, SendError> {
        let target = self.0.0.lock().get(&to).cloned();
        let gone = || SendError::Unreachable(format!("{address} is down"));
        target.ok_or_else(gone)?.handle(self.1, &message).await.ok_or_else(gone)
    }
}

struct LogFigures {
    single_writer: Times,
    /// Entries per second, from all writers together.
    entries_per_sec: f64,
}

pub(crate) async fn run() -> Result<()> {
    let (_temp_dir, dir) = folder()?;
    let (one, three) = (measure_log(1, &dir.join("one")).await?, measure_log(3, &dir.join("three")).await?);
    let file = File::create(dir.join("reference"))?;
    let (mut reference, entry) = (Times::default(), vec![7; ENTRY_BYTES]);
    for _ in 0..SINGLE_WRITER_ENTRIES {
        let start = Instant::now();
        append(&file, &entry)?;
        reference.push(start.elapsed());
    }
    let (all, start) = (entry.repeat(WRITERS), Instant::now());
    for _ in 0..ENTRIES_PER_WRITER {
        append(&file, &all)?;
    }
    let grouped = (WRITERS * ENTRIES_PER_WRITER) as f64 / start.elapsed().as_secs_f64();
    let ratio = |log: &LogFigures| format!("{:.1}", log.single_writer.median() / reference.median());
    let share = |log: &LogFigures| {
        format!("{:.0} per second, {:.1} % of the file", log.entries_per_sec, 100.0 * log.entries_per_sec / grouped)
    };
    show(&[
        ("one writer: a file, written and synced", micros(&reference)),
        ("one writer: an entry on one replica", micros(&one.single_writer)),
        ("  ratio", ratio(&one)),
        ("one writer: an entry on three replicas", micros(&three.single_writer)),
        ("  ratio", ratio(&three)),
        ("1,000 writers: a file, synced once for all", format!("{grouped:.0} per second")),
        ("1,000 writers: entries on one replica", share(&one)),
        ("1,000 writers: entries on three replicas", share(&three)),
    ]);
    Ok(())
}

fn micros(times: &Times) -> String {
    format!("{:.0} us median, p99 {:.0} us", times.median() * 1000.0, times.percentile(99) * 1000.0)
}

fn append(mut file: &File, bytes: &[u8]) -> Result<()> {
    file.write_all(bytes)?;
    file.sync_data().context("cannot sync the reference file")
}

async fn measure_log(replicas: usize, dir: &Path) -> Result<LogFigures> {
    let network = LocalNetwork::default();
    let mut leader: Option<Raft<Count>> = None;
    for number in 0..replicas {
        let dir = dir.join(number.to_string());
        let id = if leader.is_none() { hub_raft::bootstrap(&dir)? } else { hub_raft::join(&dir)? };
        let raft = Raft::open(&dir, Count::default(), Endpoint(network.clone(), id), Options::default()).await?;
        network.0.lock().insert(id, raft.clone());
        match &leader {
            Some(leader) => {
                leader.add_learner(id, &format!("replica-{number}")).await?;
                leader.promote(id).await?;
            }
            None => {
                let mut leads = raft.leader();
                let leads = leads.wait_for(|leads| matches!(leads, Leader::This { .. }));
                drop(tokio::time::timeout(TIMEOUT, leads).await.context("no leader was elected")??);
                leader = Some(raft);
            }
        }
    }
    let leader = leader.context("no replica")?;
    let mut single_writer = Times::default();
    for _ in 0..SINGLE_WRITER_ENTRIES {
        let start = Instant::now();
        leader.propose(vec![7; ENTRY_BYTES]).await?;
        single_writer.push(start.elapsed());
    }
    let (mut writers, start) = (JoinSet::new(), Instant::now());
    for _ in 0..WRITERS {
        let leader = leader.clone();
        writers.spawn(async move {
            for _ in 0..ENTRIES_PER_WRITER {
                leader.propose(vec![7; ENTRY_BYTES]).await?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written??;
    }
    let entries_per_sec = (WRITERS * ENTRIES_PER_WRITER) as f64 / start.elapsed().as_secs_f64();
    let all: Vec<_> = network.0.lock().values().cloned().collect();
    let last = leader.applied().borrow().index;
    for raft in &all {
        let mut applied = raft.applied();
        let caught_up = tokio::time::timeout(TIMEOUT, applied.wait_for(|applied| applied.index >= last));
        let count = caught_up.await.context("a replica did not apply the whole log")??.machine.0;
        let proposed = (SINGLE_WRITER_ENTRIES + WRITERS * ENTRIES_PER_WRITER) as u64;
        ensure!(count == proposed, "a replica applied {count} of {proposed} entries");
    }
    network.0.lock().clear();
    for raft in all {
        raft.shutdown().await;
    }
    Ok(LogFigures { single_writer, entries_per_sec })
}
