//! Benchmarks a lagging replica. Counts the elections caused by repeatedly partitioning a replica during 200 MB
//! publishes, and measures how long a replica that missed a whole publish takes to get the log and the bodies.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_server::identity::Context;
use hub_server::limits;
use tests_wire::replicas::Replicas;

use crate::{progress, show};

/// The repository holds 200 MB in total, which compresses to about half.
const BUNDLES: usize = 100;
const OBJECTS: usize = 10;
const OBJECT_BYTES: usize = 200_000;
/// Partition lengths: below the leader lease, and above it.
const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_millis(1_500);
/// The pause between partitions.
const PAUSE: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(300);

/// Partitions a replica `cuts` times, alternating short and long partitions.
pub(crate) fn run(cuts: usize) -> Result<()> {
    let files: Vec<(String, String)> = (0..BUNDLES).map(declaration).collect();
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (&**path, &**text)).collect();
    let hub = Replicas::start_with_faults(3, &files)?;
    let (mut publishes, mut elections) = (Publishes::new(&hub), [0, 0]);
    for cut in 0..cuts {
        publishes.start_if_idle()?;
        let is_long = cut % 2 == 1;
        let before = hub.elections();
        partition(&hub, hub.leader()? % 3 + 1)?;
        std::thread::sleep(if is_long { LONG } else { SHORT });
        hub.fault_injector()?.network.heal();
        std::thread::sleep(PAUSE);
        hub.leader()?;
        if let Some(count) = elections.get_mut(usize::from(is_long)) {
            *count += hub.elections() - before;
        }
    }
    publishes.wait()?;
    let late = hub.leader()? % 3 + 1;
    partition(&hub, late)?;
    let start = Instant::now();
    publishes.begin()?;
    publishes.wait()?;
    let published = start.elapsed();
    // Wait until the leader has stopped pushing bodies to the lagging replica.
    std::thread::sleep(Duration::from_secs(limits::STRAGGLER_SECS_MAX + 1));
    let (start, before) = (Instant::now(), hub.bodies_fetched());
    hub.fault_injector()?.network.heal();
    hub.wait_converged()?;
    let log_caught_up = start.elapsed();
    while hub.bodies_fetched() < before + BUNDLES * OBJECTS {
        ensure!(start.elapsed() < TIMEOUT, "timed out waiting for the replica to fetch the missing bodies");
        std::thread::sleep(PAUSE / 10);
    }
    let bodies_caught_up = start.elapsed();
    for address in &publishes.context()?.addresses {
        publishes.check_assigned(address)?;
    }
    let [short, long] = elections;
    show(&[
        ("publishes of 200 MB", publishes.count.to_string()),
        ("partitions of 0.3 s: count, elections", format!("{}, {short}", cuts.div_ceil(2))),
        ("partitions of 1.5 s: count, elections", format!("{}, {long}", cuts / 2)),
        ("publish with one replica partitioned", format!("{:.1} s", published.as_secs_f64())),
        ("  healed -> has the whole log", format!("{:.1} s", log_caught_up.as_secs_f64())),
        ("  healed -> has all bodies", format!("{:.1} s", bodies_caught_up.as_secs_f64())),
    ]);
    Ok(())
}

fn partition(hub: &Replicas, replica: usize) -> Result<()> {
    for other in (1..=3).filter(|other| *other != replica) {
        hub.fault_injector()?.network.cut(replica, other);
        hub.fault_injector()?.network.cut(other, replica);
    }
    Ok(())
}

/// Runs publishes one after another.
struct Publishes<'a> {
    hub: &'a Replicas,
    count: usize,
    head: String,
}

impl<'a> Publishes<'a> {
    fn new(hub: &'a Replicas) -> Self {
        Self { hub, count: 0, head: String::new() }
    }

    /// Commits a change to every object.
    fn begin(&mut self) -> Result<()> {
        self.count += 1;
        for bundle in 0..BUNDLES {
            for object in 0..OBJECTS {
                let (path, text) = config_map(bundle, object, self.count);
                self.hub.fleet.repo.write(&path, &text)?;
            }
        }
        self.head = self.hub.fleet.repo.commit("another")?;
        Ok(())
    }

    fn is_published(&self) -> Result<bool> {
        let status: serde_json::Value = serde_json::from_str(&self.hub.fleet.drover(&["status", "-o", "json"])?)?;
        Ok(status["sources"][0]["commit"] == *self.head)
    }

    /// Starts the next publish unless one is in progress.
    fn start_if_idle(&mut self) -> Result<()> {
        if self.head.is_empty() || self.is_published()? { self.begin() } else { Ok(()) }
    }

    fn context(&self) -> Result<Context> {
        Ok(serde_json::from_slice(&std::fs::read(self.hub.fleet.context())?)?)
    }

    /// Fails unless this replica has every bundle of the last commit rendered and assigned.
    fn check_assigned(&self, address: &str) -> Result<()> {
        let bundles = progress::check_assigned(&self.context()?, address, &self.head)?;
        let assigned =
            bundles.iter().filter(|bundle| bundle.newest_commit == self.head && bundle.up_to_date > 0).count();
        ensure!(assigned == BUNDLES, "{address} has {assigned} of {BUNDLES} bundles at {}", self.head);
        Ok(())
    }

    /// Waits until the leader has assigned the last commit.
    fn wait(&self) -> Result<()> {
        let start = Instant::now();
        loop {
            let members = self.hub.members()?;
            let leader = members.iter().find(|member| member["role"] == "leader");
            let address = leader.and_then(|leader| leader["address"].as_str()).context("the hub has no leader");
            match address.and_then(|address| self.check_assigned(address)) {
                Err(_) if start.elapsed() < TIMEOUT => std::thread::sleep(PAUSE / 10),
                checked => return checked.context("timed out waiting for a publish"),
            }
        }
    }
}

fn declaration(bundle: usize) -> (String, String) {
    let cluster = "---\napiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: one}\n";
    let text = format!(
        "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: bundle-{bundle}}}\n\
         spec: {{namespace: shop, targets: [{{name: all, selector: {{}}}}]}}\n{}",
        if bundle == 0 { cluster } else { "" }
    );
    (format!("bundle-{bundle}/drover.yaml"), text)
}

fn config_map(bundle: usize, object: usize, round: usize) -> (String, String) {
    // The generator of Marsaglia, "Xorshift RNGs" (2003), with its triple (13, 7, 17).
    let mut state = ((bundle * OBJECTS + object) as u64 + 1) * 1_000_003 + round as u64 * 7_919;
    let mut value = String::with_capacity(OBJECT_BYTES + 16);
    while value.len() < OBJECT_BYTES {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        value.push_str(&format!("{state:016x}"));
    }
    let text =
        format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: object-{object}}}\ndata: {{value: \"{value}\"}}\n");
    (format!("bundle-{bundle}/object-{object}.yaml"), text)
}
