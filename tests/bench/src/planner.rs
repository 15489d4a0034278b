//! Benchmarks the planner per report and per clock tick in a large fleet. It runs in this process, without a log, disk
//! or network.

pub(crate) mod hints;
pub(crate) mod release;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_core::inputs::{Connectivity, Maintenance};
use hub_core::leader::proposals::{Facts, ProposalQueue};
use hub_core::publish;
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Publish, Token};
use hub_delivery::facts::Status;
use hub_delivery::{Bodies, Desired, Inputs, SourceGoals};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::DurationSpec;
use hub_desired::source::catalog::spec::{RolloutPolicySpec, Window};
use hub_server::limits;
use proto_model::{Digest, Health, Report, Sync, Variables, Variant};
use roaring::RoaringBitmap;

use crate::show;
use crate::stats::Times;

const SOURCE: &str = "main";
const BUNDLES: usize = 100;
/// The fleet sizes to compare.
const CLUSTERS: [usize; 2] = [1_000, 10_000];
const ROUNDS: usize = 200;
/// A canary, then region by region, each cluster in its own window.
const POLICY: &str = r#"{"deadline": "24h", "waves": [
    {"selector": {"matchLabels": {"tier": "canary"}}, "soak": "5m"},
    {"selector": {}, "groupBy": "region", "maxConcurrent": "10%", "soak": "5m", "windows": "cluster"}
]}"#;
const SOAK_SECS: usize = 300;
/// The number of time zones.
const ZONES: u32 = 24;
/// The simulated time during which only the clock advances.
const QUIET_SECS: usize = 11 * 3_600;
/// Falls exactly on the hour.
const START_UNIX_MILLIS: u64 = 1_699_999_200_000;

pub(crate) fn run() -> Result<()> {
    for clusters in CLUSTERS {
        let mut bench = PlannerBench::new(clusters, BUNDLES)?;
        let policy: RolloutPolicySpec = serde_json::from_str(POLICY).context("the policy")?;
        bench.publish("after", bench.after, Some(Arc::new(policy)));
        bench.settle()?;
        let soaked = bench.pass_canaries()?;
        let [mut report, mut disconnect, mut second, mut minute, mut hour] = std::array::from_fn(|_| Times::default());
        for round in 0..ROUNDS {
            report.push(bench.report(&bundle(round % BUNDLES))?);
        }
        for cluster in bench.all().iter().step_by(clusters / ROUNDS + 1) {
            bench.liveness.disconnected = [cluster].into();
            disconnect.push(bench.tick()?);
        }
        for _ in 0..QUIET_SECS {
            let elapsed = bench.tick()?;
            match bench.now / 1_000 {
                secs if secs % 3_600 == 0 => hour.push(elapsed),
                secs if secs % 60 == 0 => minute.push(elapsed),
                _ => second.push(elapsed),
            }
        }
        let is_running = |name: String| !bench.updating_clusters(&name).is_empty();
        ensure!((0..BUNDLES).map(bundle).all(is_running), "a rollout stopped during the measurement");
        let shown = |times: &Times| format!("{times}, p99 {:.1} ms", times.percentile(99));
        show(&[
            ("clusters, bundles, all in a running rollout", format!("{clusters}, {BUNDLES}")),
            ("one report, and the next cluster gets its slot", shown(&report)),
            ("a tick: a new second", shown(&second)),
            ("a tick: a new minute, with a full replan", shown(&minute)),
            ("a tick: a soak ends, and a wave begins", shown(&soaked)),
            ("a tick: one disconnect and one reconnect", shown(&disconnect)),
            ("a tick: windows open and close, for all bundles", shown(&hour)),
        ]);
    }
    Ok(())
}

struct PlannerBench {
    fleet: Fleet,
    queue: ProposalQueue,
    facts: Store,
    after: Pair,
    bundles: usize,
    /// The number of them that the next commit changes.
    released: usize,
    liveness: Connectivity,
    maintenance: Arc<Maintenance>,
    /// Milliseconds since the start.
    now: u64,
    /// The time spent applying entries.
    applying: Duration,
}

/// An eight-hour window each night, spread over all time zones.
fn nightly_windows(clusters: &RoaringBitmap) -> Maintenance {
    let night = |zone: u32| {
        let timezone = format!("Etc/GMT{:+}", i64::from(zone) - 12);
        let window = Window { schedule: "0 22 * * *".into(), duration: DurationSpec::minutes(8 * 60), timezone };
        (vec![window], clusters.iter().filter(|cluster| cluster % ZONES == zone).collect())
    };
    (0..ZONES).map(night).collect()
}

#[derive(Default)]
struct Store(BTreeMap<Digest, Arc<[u8]>>);

impl Store {
    fn add(&mut self, body: Vec<u8>) -> Digest {
        let digest = Digest::of(&body);
        self.0.insert(digest, body.into());
        digest
    }
}

impl Bodies for Store {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.0.get(digest).cloned()
    }
}

impl Facts for Store {}

/// All bundles can have it, because they may share a Namespace.
fn pair(facts: &mut Store, name: &str) -> Pair {
    let metadata = serde_json::json!({"name": "bench", "labels": {"release": name}});
    let object = serde_json::json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
    let objects = vec![facts.add(object.to_string().into_bytes())];
    Pair {
        variant: facts.add(Variant { objects, ..Variant::default() }.encode()),
        variables: Variables::default().digest(),
    }
}

fn bundle(number: usize) -> String {
    format!("{SOURCE}/bundle-{number:03}")
}

impl PlannerBench {
    /// Creates a fleet in which every bundle is deployed.
    fn new(clusters: usize, bundles: usize) -> Result<Self> {
        let mut facts = Store::default();
        let (before, after) = (pair(&mut facts, "before"), pair(&mut facts, "after"));
        let (fleet, waiting) = (Fleet::new("bench"), ProposalQueue::new());
        let mut bench = Self {
            fleet,
            queue: waiting,
            facts,
            after,
            bundles,
            released: bundles,
            liveness: Connectivity::default(),
            maintenance: Arc::default(),
            now: 0,
            applying: Duration::ZERO,
        };
        bench.join(clusters)?;
        bench.maintenance = Arc::new(nightly_windows(&bench.all()));
        bench.publish("before", before, None);
        bench.settle()?;
        for name in (0..bundles).map(bundle) {
            let assigned = bench.fleet.bundle(&name).map_or(0, |bundle| bundle.assigned().len());
            ensure!(assigned == clusters as u64, "{name} is assigned to {assigned} of {clusters} clusters");
            bench.report_healthy(&name, &bench.all(), before)?;
            bench.settle()?;
        }

        Ok(bench)
    }

    fn join(&mut self, clusters: usize) -> Result<()> {
        self.queue.push(Command::Source {
            source: SOURCE.into(),
            url: String::new(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        self.queue.push(Command::Token(Token {
            id: "token".into(),
            secret: Digest::default(),
            names: vec!["*".into()],
            labels: BTreeMap::new(),
            uses: u32::MAX,
            expires_unix_millis: u64::MAX,
        }));
        let labels = (0..clusters).map(|number| {
            let tier = if number % 100 == 0 { "canary" } else { "edge" };
            let labels = [("tier", tier.to_owned()), ("region", format!("r{}", number % 10))];
            (format!("cluster-{number:05}"), labels.map(|(name, value)| (name.to_owned(), value)).into())
        });
        let labels = labels.collect();
        self.settle()?;
        while let Some(declare) = publish::declare(&self.fleet, SOURCE, &labels) {
            self.queue.push(declare);
            self.settle()?;
        }
        for cluster in labels.keys() {
            let key = Digest::of(cluster.as_bytes());
            self.queue.push(Command::Enrol { cluster: cluster.clone(), token: "token".into(), key });
        }
        self.settle()
    }

    fn publish(&mut self, commit: &str, pair: Pair, policy: Option<Arc<RolloutPolicySpec>>) {
        let policy = policy.unwrap_or_else(|| Arc::new(RolloutPolicySpec::single_wave()));
        let mut desired =
            Desired { policy, inputs: Inputs { is_edited: true, ..Inputs::default() }, ..Desired::default() };
        desired.wanted.set(&self.all(), Some(pair));
        let bundles = (0..self.released).map(|number| (bundle(number), desired.clone())).collect();
        let unchanged = (self.released..self.bundles).map(bundle).collect();
        let publish = Publish { source: SOURCE.into(), commit: commit.into(), ..Publish::default() };
        self.queue.push_publication(publish, SourceGoals { bundles, unchanged, ..SourceGoals::default() }.into());
    }

    fn settle(&mut self) -> Result<()> {
        self.plan_and_apply().map(drop)
    }

    /// Applies all queued entries to the fleet, and returns the time spent planning.
    fn plan_and_apply(&mut self) -> Result<Duration> {
        let mut elapsed = Duration::ZERO;
        loop {
            let start = Instant::now();
            let next = self.queue.next(&self.fleet, &self.facts, START_UNIX_MILLIS + self.now);
            elapsed += start.elapsed();
            let Some(next) = next else { return Ok(elapsed) };
            let start = Instant::now();
            self.fleet.apply(&next.entry).map_err(|refused| anyhow::anyhow!("refused: {refused}"))?;
            self.applying += start.elapsed();
        }
    }

    fn all(&self) -> RoaringBitmap {
        self.fleet.names().keys().copied().collect()
    }

    /// Clusters that were assigned a bundle's new release and have not reported on it.
    fn updating_clusters(&self, name: &str) -> RoaringBitmap {
        self.fleet.bundle(name).map(|bundle| bundle.with_status(Status::Fresh)).unwrap_or_default()
    }

    fn report_healthy(&mut self, name: &str, clusters: &RoaringBitmap, on: Pair) -> Result<()> {
        for cluster in clusters {
            let (cluster, known) = self.fleet.by_number(cluster).context("no such cluster")?;
            let report = Report {
                bundle: name.into(),
                generation: known.generation,
                variant: Some(on.variant),
                variables: on.variables,
                sync: Sync::Applied,
                health: Health::Healthy,
                drifted: false,
                suspended: false,
                installed: true,
                objects: 1,
                problems: Vec::new(),
                problems_more: 0,
                release: Default::default(),
                since_unix_millis: 0,
            };
            self.queue.report(cluster.to_owned(), known.session_id(), report);
        }
        Ok(())
    }

    /// Reports the canaries of one bundle as healthy each second, and times the ticks in which their soaks end.
    fn pass_canaries(&mut self) -> Result<Times> {
        for name in (0..BUNDLES).map(bundle) {
            self.tick()?;
            self.report_healthy(&name, &self.updating_clusters(&name), self.after)?;
            self.settle()?;
        }
        for _ in BUNDLES..SOAK_SECS {
            self.tick()?;
        }
        let mut times = Times::default();
        for name in (0..BUNDLES).map(bundle) {
            ensure!(self.updating_clusters(&name).is_empty(), "{name} advanced before its soak ended");
            times.push(self.tick()?);
            ensure!(!self.updating_clusters(&name).is_empty(), "{name} did not advance after its soak");
        }
        Ok(times)
    }

    /// Reports one updating cluster as healthy, which frees its slot for the next one.
    fn report(&mut self, name: &str) -> Result<Duration> {
        let before = self.updating_clusters(name);
        self.report_healthy(name, &before.iter().take(1).collect(), self.after)?;
        let elapsed = self.plan_and_apply()?;
        ensure!((self.updating_clusters(name) - before).len() == 1, "no cluster got the free slot in {name}");
        Ok(elapsed)
    }

    /// Advances the clock by one second.
    fn tick(&mut self) -> Result<Duration> {
        self.now += 1_000;
        let (unix_millis, start) = (START_UNIX_MILLIS + self.now, Instant::now());
        self.queue.update_inputs(
            &self.fleet,
            self.liveness.clone(),
            Arc::clone(&self.maintenance),
            Some(unix_millis / 60_000),
        );
        // Replan periodically like the leader, which does so for inputs that are not in the log.
        if self.now.is_multiple_of(limits::REPLAN_INTERVAL_SECS * 1_000) {
            self.queue.plan_all();
        }
        let _ = self.queue.poll_timers(&self.fleet, unix_millis, self.now);
        Ok(start.elapsed() + self.plan_and_apply()?)
    }
}
