//! Runs many real spokes in one process. Each has an in-memory cluster with its own journal, synced to disk as usual.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};
use parking_lot::Mutex;
use proto_model::token::JoinToken;
use proto_model::{GroupKind, Identity};
use serde_json::{Value as Json, json};
use spoke_agent::{Config, Managed};
use spoke_core::ledger::{Ledger, ROOT_KEY};
use spoke_core::port::{
    Cluster, ClusterFuture, Depth, Failure, Kind, LedgerStorage, Live, Nodes, Op, Outcome, Sink, Write,
};
use spoke_memory::Memory;
use tests_tools::sys;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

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
    /// Microseconds between spoke starts, to stay within the hub's rate limit for joins
    #[arg(long)]
    pace_micros: u64,
}

/// State shared by all spokes of the process.
#[derive(Default)]
struct Shared {
    stored: Mutex<StoredDeltas>,
    /// Whether API requests are allowed. While they are blocked, deltas are still stored and acked.
    gate: watch::Sender<bool>,
}

/// The first delta that each spoke has stored since the last `mark` command.
#[derive(Default)]
struct StoredDeltas {
    /// When the ledger write finished, by spoke number.
    times: BTreeMap<usize, SystemTime>,
    bytes: usize,
}

/// Runs until stdin is closed or a spoke fails.
pub(crate) async fn run(args: Args) -> Result<()> {
    let token = std::fs::read_to_string(&args.token).context("the token cannot be read")?;
    let token = JoinToken::parse(&token)?;
    let shared = Arc::new(Shared { gate: watch::Sender::new(true), ..Shared::default() });
    let (mut clusters, mut spokes) = (Vec::new(), JoinSet::new());
    let mut pace = tokio::time::interval(Duration::from_micros(args.pace_micros.max(1)));
    // Catching up after a stall would exceed the rate limit.
    pace.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for number in args.first..args.first + args.count {
        pace.tick().await;
        let name = cluster_name(number);
        let dir = args.dir.join(&name);
        let memory = Memory::open(&dir.join("cluster"), &name)?;
        let cluster =
            Arc::new(CountingCluster { memory, number, shared: Arc::clone(&shared), generation: AtomicU64::new(0) });
        clusters.push(Arc::clone(&cluster));
        spokes.spawn(spoke_agent::run(
            Config::new(dir, name, Some(token.clone())),
            Managed::Cluster(cluster),
            std::future::pending(),
        ));
    }
    child::respond(&json!({"started": args.count}));
    let mut commands = child::commands();
    loop {
        tokio::select! {
            command = commands.recv() => match command {
                Some(command) => child::respond(&execute(&command, &shared, &clusters)?),
                None => return Ok(()),
            },
            Some(ended) = spokes.join_next() => bail!("a spoke stopped: {ended:?}"),
        }
    }
}

fn cluster_name(number: usize) -> String {
    format!("cluster-{number:05}")
}

/// | Command | Effect |
/// |---|---|
/// | `mark` | Forgets the deltas stored so far |
/// | `counted`, `times` | The number and size of the deltas stored since then; when each was stored |
/// | `block`, `unblock` | Stops and resumes API requests |
/// | `lacking NAME VALUE` | A cluster whose ConfigMap `shop/NAME` lacks the value, or null |
/// | `disconnect` | Breaks every connection to the hub |
/// | `nice VALUE` | Sets the nice value of the process |
fn execute(command: &str, shared: &Shared, clusters: &[Arc<CountingCluster>]) -> Result<Json> {
    match command.splitn(3, ' ').collect::<Vec<_>>()[..] {
        ["mark"] => *shared.stored.lock() = StoredDeltas::default(),
        ["counted"] => {
            let stored = shared.stored.lock();
            return Ok(json!({"writes": stored.times.len(), "bytes": stored.bytes, "spokes": clusters.len()}));
        }
        ["times"] => return Ok(json!(shared.stored.lock().times.values().collect::<Vec<_>>())),
        ["block" | "unblock"] => _ = shared.gate.send_replace(command == "unblock"),
        ["lacking", name, value] => {
            let lacking = clusters.iter().find(|cluster| !cluster.has_value(name, value));
            return Ok(json!(lacking.map(|cluster| cluster_name(cluster.number))));
        }
        ["disconnect"] => return Ok(json!(sys::shut_down_connections()?)),
        ["nice", value] => sys::set_nice(value.parse()?)?,
        _ => bail!("unknown command {command:?}"),
    }
    Ok(json!({}))
}

/// An in-memory cluster that records when its spoke stores a delta.
struct CountingCluster {
    memory: Memory,
    number: usize,
    shared: Arc<Shared>,
    /// The generation in the stored ledger.
    generation: AtomicU64,
}

impl CountingCluster {
    fn has_value(&self, name: &str, value: &str) -> bool {
        let identity = Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: name.into() };
        let object = self.memory.with_state(|state, _| state.object(&identity)).unwrap_or_default();
        object["data"].as_object().is_some_and(|data| data.values().any(|one| one == value))
    }

    /// Only a write that stores a delta raises the generation.
    fn record(&self, generation: u64, bytes: usize) {
        if self.generation.fetch_max(generation, Ordering::SeqCst) < generation {
            let stored = &mut *self.shared.stored.lock();
            if let Entry::Vacant(entry) = stored.times.entry(self.number) {
                entry.insert(SystemTime::now());
                stored.bytes += bytes;
            }
        }
    }
}

impl LedgerStorage for CountingCluster {
    fn uid(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        self.memory.uid()
    }

    fn load(&self) -> ClusterFuture<'_, Result<BTreeMap<String, Vec<u8>>, Failure>> {
        self.memory.load()
    }

    fn store(&self, write: Write) -> ClusterFuture<'_, Result<(), Failure>> {
        let root = write.puts.iter().find(|(key, _)| key == ROOT_KEY);
        let generation = root.and_then(|(_, root)| Ledger::decode(root).ok()).map_or(0, |root| root.fence.generation);
        let bytes = write.puts.iter().map(|(key, value)| key.len() + value.len()).sum();
        Box::pin(async move {
            self.memory.store(write).await?;
            self.record(generation, bytes);
            Ok(())
        })
    }
}

impl Cluster for CountingCluster {
    fn execute(&self, op: Op) -> ClusterFuture<'_, Outcome> {
        let mut gate = self.shared.gate.subscribe();
        Box::pin(async move {
            // The sender lives as long as the process.
            let _ = gate.wait_for(|is_open| *is_open).await;
            self.memory.execute(op).await
        })
    }

    fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink) {
        self.memory.watch(kinds, sink);
    }

    fn lease(&self, holder: String, secs: u32) -> ClusterFuture<'_, Result<bool, Failure>> {
        self.memory.lease(holder, secs)
    }

    fn kinds(&self) -> ClusterFuture<'_, Result<BTreeSet<Kind>, Failure>> {
        self.memory.kinds()
    }

    fn version(&self) -> ClusterFuture<'_, Result<String, Failure>> {
        self.memory.version()
    }

    fn nodes(&self) -> ClusterFuture<'_, Result<Nodes, Failure>> {
        self.memory.nodes()
    }

    fn owned(&self, kind: Kind) -> ClusterFuture<'_, Result<Vec<Live>, Failure>> {
        self.memory.owned(kind)
    }
}
