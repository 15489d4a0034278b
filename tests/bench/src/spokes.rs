//! Runs many real spokes in one process. Each has an in-memory cluster with its own journal, synced to disk as usual.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use proto_model::token::JoinToken;
use serde_json::json;
use spoke_agent::Config;
use spoke_core::port::{Cluster, ClusterFuture, Depth, Failure, Kind, Live, Op, Outcome, Sink, Write};
use spoke_memory::Memory;
use tokio::sync::watch;

use crate::child;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Folder for the spokes' data
    #[arg(long)]
    dir: PathBuf,
    /// Number of the first spoke
    #[arg(long)]
    first: usize,
    /// Number of spokes
    #[arg(long)]
    count: usize,
    /// File with a join token for all of them
    #[arg(long)]
    token: PathBuf,
    /// Milliseconds between spoke starts, to stay within the hub's rate limit for joins
    #[arg(long)]
    pace_millis: u64,
}

/// Ledger write counters shared by all spokes.
#[derive(Default)]
struct WriteCounters {
    /// Incremented by each `mark` command.
    mark: AtomicU64,
    /// The first write of each spoke after the mark, which stores the delta before the ack.
    first_writes: AtomicU64,
    first_bytes: AtomicU64,
    /// Whether API requests are allowed. While they are blocked, deltas are still stored and acked.
    gate: watch::Sender<bool>,
}

/// Runs until the process is killed. Commands: `mark` resets the counters, `counted` prints them, and `block` and
/// `unblock` control API requests.
pub(crate) async fn run(args: Args) -> Result<()> {
    let token = std::fs::read_to_string(&args.token).context("the token cannot be read")?;
    let token = JoinToken::parse(&token)?;
    let counted = Arc::new(WriteCounters { gate: watch::Sender::new(true), ..WriteCounters::default() });
    for number in args.first..args.first + args.count {
        let name = format!("cluster-{number:05}");
        let dir = args.dir.join(&name);
        let memory = Memory::open(&dir.join("cluster"), &name)?;
        let cluster = CountingCluster { memory, counted: Arc::clone(&counted), seen: AtomicU64::new(0) };
        let config = Config::new(dir, name, Some(token.clone()));
        tokio::spawn(spoke_agent::run(config, Arc::new(cluster), std::future::pending()));
        tokio::time::sleep(Duration::from_millis(args.pace_millis)).await;
    }
    child::respond(&json!({"started": args.count}));
    let mut commands = child::commands();
    while let Some(command) = commands.recv().await {
        match command.as_str() {
            "mark" => {
                counted.first_writes.store(0, Ordering::SeqCst);
                counted.first_bytes.store(0, Ordering::SeqCst);
                counted.mark.fetch_add(1, Ordering::SeqCst);
                child::respond(&json!({}));
            }
            "block" | "unblock" => {
                counted.gate.send_replace(command == "unblock");
                child::respond(&json!({}));
            }
            _ => child::respond(&json!({
                "writes": counted.first_writes.load(Ordering::SeqCst),
                "bytes": counted.first_bytes.load(Ordering::SeqCst),
            })),
        }
    }
    Ok(())
}

/// An in-memory cluster whose ledger writes are counted.
struct CountingCluster {
    memory: Memory,
    counted: Arc<WriteCounters>,
    /// The mark at its last write.
    seen: AtomicU64,
}

impl CountingCluster {
    fn count(&self, write: &Write) {
        let mark = self.counted.mark.load(Ordering::SeqCst);
        if self.seen.swap(mark, Ordering::SeqCst) != mark {
            let bytes: usize = write.puts.iter().map(|(key, value)| key.len() + value.len()).sum();
            self.counted.first_writes.fetch_add(1, Ordering::SeqCst);
            self.counted.first_bytes.fetch_add(bytes as u64, Ordering::SeqCst);
        }
    }
}

impl Cluster for CountingCluster {
    fn uid(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        self.memory.uid()
    }

    fn execute(&self, op: Op) -> ClusterFuture<'_, Outcome> {
        let mut gate = self.counted.gate.subscribe();
        Box::pin(async move {
            // The sender lives as long as the process.
            let _ = gate.wait_for(|is_open| *is_open).await;
            self.memory.execute(op).await
        })
    }

    fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink) {
        self.memory.watch(kinds, sink);
    }

    fn load(&self) -> ClusterFuture<'_, Result<BTreeMap<String, Vec<u8>>, Failure>> {
        self.memory.load()
    }

    fn store(&self, write: Write) -> ClusterFuture<'_, Result<(), Failure>> {
        self.count(&write);
        self.memory.store(write)
    }

    fn lease(&self, holder: String, secs: u32) -> ClusterFuture<'_, Result<bool, Failure>> {
        self.memory.lease(holder, secs)
    }

    fn kinds(&self) -> ClusterFuture<'_, Result<BTreeSet<Kind>, Failure>> {
        self.memory.kinds()
    }

    fn owned(&self, kind: Kind) -> ClusterFuture<'_, Result<Vec<Live>, Failure>> {
        self.memory.owned(kind)
    }
}
