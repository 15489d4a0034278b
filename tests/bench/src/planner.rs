//! What the planner takes for one report, and for a look at the clock, beside a large fleet: a pure function of this process,
//! without log, disk or network.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_core::desired::VariantMeta;
use hub_core::desired::publish::{self, Head, Wanted};
use hub_core::leader::liveness::Heard;
use hub_core::leader::proposals::Waiting;
use hub_core::planner::Maintenance;
use hub_core::planner::facts::Shelf;
use hub_core::source::catalog::spec::{RolloutPolicySpec, Window};
use hub_core::source::catalog::{Guard, Span};
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Pair, Token};
use proto_model::variant::Settings;
use proto_model::{Digest, Health, Report, Sync, Variables, limits};
use roaring::RoaringBitmap;

use crate::show;
use crate::stats::Times;

const SOURCE: &str = "main";
const BUNDLES: usize = 100;
/// Clusters of the fleets that are compared.
const CLUSTERS: [usize; 2] = [1_000, 10_000];
const ROUNDS: usize = 200;
/// A canary, then region by region, each cluster in its own window.
const POLICY: &str = r#"{"deadline": "24h", "waves": [
    {"selector": {"matchLabels": {"tier": "canary"}}, "soak": "5m"},
    {"selector": {}, "groupBy": "region", "maxConcurrent": "10%", "soak": "5m", "windows": "cluster"}
]}"#;
const SOAK_SECS: usize = 300;
/// One for each hour of the day.
const ZONES: u32 = 24;
/// How long time goes by with nothing else happening.
const QUIET_SECS: usize = 11 * 3_600;
/// A full hour.
const BEGINNING_UNIX_MILLIS: u64 = 1_699_999_200_000;

/// Measures, and prints what it found.
///
/// # Errors
/// The fleet refuses what is made for it.
pub(crate) fn run() -> Result<()> {
    for clusters in CLUSTERS {
        let mut stage = Stage::new(clusters)?;
        let soaked = stage.pass_canaries()?;
        let [mut report, mut away, mut second, mut minute, mut hour] = std::array::from_fn(|_| Times::default());
        for round in 0..ROUNDS {
            report.push(stage.report(&bundle(round % BUNDLES))?);
        }
        for cluster in stage.all().iter().step_by(clusters / ROUNDS + 1) {
            stage.heard.away = [cluster].into();
            away.push(stage.tick()?);
        }
        for _ in 0..QUIET_SECS {
            let taken = stage.tick()?;
            match stage.now / 1_000 {
                secs if secs % 3_600 == 0 => hour.push(taken),
                secs if secs % 60 == 0 => minute.push(taken),
                _ => second.push(taken),
            }
        }
        let shown = |times: &Times| format!("{times}, p99 {:.1} ms", times.percentile(99));
        show(&[
            ("clusters, bundles, all with a rollout under way", format!("{clusters}, {BUNDLES}")),
            ("one report, and the next cluster gets its slot", shown(&report)),
            ("a tick: a second goes by", shown(&second)),
            ("a tick: a minute begins, all is planned anew", shown(&minute)),
            ("a tick: a soak ends, and a wave begins", shown(&soaked)),
            ("a tick: one cluster is away, another one back", shown(&away)),
            ("a tick: windows open and close, for all bundles", shown(&hour)),
        ]);
    }
    Ok(())
}

struct Stage {
    fleet: Fleet,
    waiting: Waiting,
    facts: Shelf,
    after: Pair,
    heard: Heard,
    maintenance: Arc<Maintenance>,
    /// Milliseconds since it began.
    now: u64,
}

/// Eight hours of each night, in time zones all around the world.
fn nights(clusters: &RoaringBitmap) -> Maintenance {
    let night = |zone: u32| {
        let timezone = format!("Etc/GMT{:+}", i64::from(zone) - 12);
        let window = Window { schedule: "0 22 * * *".into(), duration: Span::minutes(8 * 60), timezone };
        (vec![window], clusters.iter().filter(|cluster| cluster % ZONES == zone).collect())
    };
    (0..ZONES).map(night).collect()
}

fn pair(facts: &mut Shelf, name: &str) -> Pair {
    let variables = Variables::default();
    let pair = Pair { variant: Digest::of(name.as_bytes()), variables: variables.digest() };
    facts.add_variant(pair.variant, VariantMeta::new(&Settings::default(), Vec::new()));
    facts.add_variables(pair.variables, Arc::new(variables));
    pair
}

fn bundle(number: usize) -> String {
    format!("{SOURCE}/bundle-{number:03}")
}

impl Stage {
    /// Clusters that run something of every bundle, and shall run something else.
    fn new(clusters: usize) -> Result<Self> {
        let mut facts = Shelf::default();
        let (before, after) = (pair(&mut facts, "before"), pair(&mut facts, "after"));
        let (fleet, waiting) = (Fleet::new("bench"), Waiting::new());
        let mut stage =
            Self { fleet, waiting, facts, after, heard: Heard::default(), maintenance: Arc::default(), now: 0 };
        stage.join(clusters)?;
        stage.maintenance = Arc::new(nights(&stage.all()));
        stage.publish("before", before, None)?;
        for name in (0..BUNDLES).map(bundle) {
            stage.say_well(&name, &stage.all(), before)?;
            stage.settle()?;
        }
        let policy: RolloutPolicySpec = serde_json::from_str(POLICY).context("the policy")?;
        stage.publish("after", after, Some(Arc::new(policy)))?;
        Ok(stage)
    }

    fn join(&mut self, clusters: usize) -> Result<()> {
        self.waiting.push(Command::Source {
            source: SOURCE.into(),
            url: String::new(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        self.waiting.push(Command::Token(Token {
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
            self.waiting.push(declare);
            self.settle()?;
        }
        for cluster in labels.keys() {
            let key = Digest::of(cluster.as_bytes());
            self.waiting.push(Command::Enrol { cluster: cluster.clone(), token: "token".into(), key });
        }
        self.settle()
    }

    fn publish(&mut self, commit: &str, pair: Pair, policy: Option<Arc<RolloutPolicySpec>>) -> Result<()> {
        let wanted = Wanted { policy, goal: vec![(pair, self.all())], ..Wanted::default() };
        let bundles = (0..BUNDLES).map(|number| (bundle(number), wanted.clone())).collect();
        let head = Head { source: SOURCE.into(), commit: commit.into(), bundles, ..Head::default() };
        publish::publish(&self.fleet, &head).into_iter().for_each(|command| self.waiting.push(command));
        self.settle()
    }

    fn settle(&mut self) -> Result<()> {
        self.planned().map(drop)
    }

    /// Puts all that waits into the fleet; how long planning took.
    fn planned(&mut self) -> Result<Duration> {
        let mut taken = Duration::ZERO;
        loop {
            let begun = Instant::now();
            let next = self.waiting.next(&self.fleet, &self.facts, &Guard::default(), BEGINNING_UNIX_MILLIS + self.now);
            taken += begun.elapsed();
            let Some(next) = next else { return Ok(taken) };
            ensure!(next.complaints.is_empty(), "a bad plan: {:?}", next.complaints);
            self.fleet.apply(&next.entry).map_err(|refused| anyhow::anyhow!("refused: {refused}"))?;
        }
    }

    fn all(&self) -> RoaringBitmap {
        self.fleet.names.keys().copied().collect()
    }

    /// Clusters that were given what is new of a bundle, and have said nothing of it.
    fn under_way(&self, name: &str) -> RoaringBitmap {
        let rollout = self.fleet.bundles.get(name).and_then(|bundle| bundle.rollout.as_ref());
        rollout.into_iter().flat_map(|rollout| rollout.late.keys().copied()).collect()
    }

    fn say_well(&mut self, name: &str, clusters: &RoaringBitmap, on: Pair) -> Result<()> {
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
                since_unix_millis: 0,
            };
            self.waiting.report(cluster.to_owned(), known.session_id(), report);
        }
        Ok(())
    }

    /// Each second the canaries of one bundle get well. Gives the ticks in which their soaks end.
    fn pass_canaries(&mut self) -> Result<Times> {
        for name in (0..BUNDLES).map(bundle) {
            self.tick()?;
            self.say_well(&name, &self.under_way(&name), self.after)?;
            self.settle()?;
        }
        for _ in BUNDLES..SOAK_SECS {
            self.tick()?;
        }
        let mut times = Times::default();
        for name in (0..BUNDLES).map(bundle) {
            ensure!(self.under_way(&name).is_empty(), "{name} went on before its soak was over");
            times.push(self.tick()?);
            ensure!(!self.under_way(&name).is_empty(), "{name} did not go on after its soak");
        }
        Ok(times)
    }

    /// A cluster that was given what is new says that it is well on it: the next one gets it.
    fn report(&mut self, name: &str) -> Result<Duration> {
        let before = self.under_way(name);
        self.say_well(name, &before.iter().take(1).collect(), self.after)?;
        let taken = self.planned()?;
        ensure!((self.under_way(name) - before).len() == 1, "nobody got the slot in {name}");
        Ok(taken)
    }

    /// A second goes by.
    fn tick(&mut self) -> Result<Duration> {
        self.now += 1_000;
        let (unix_millis, begun) = (BEGINNING_UNIX_MILLIS + self.now, Instant::now());
        self.waiting.look_around(
            &self.fleet,
            self.heard.clone(),
            Arc::clone(&self.maintenance),
            Some(unix_millis / 60_000),
        );
        // As the leader does, for what may have changed beside the log.
        if self.now.is_multiple_of(limits::PLAN_AGAIN_SECS * 1_000) {
            self.waiting.plan_all();
        }
        let _ = self.waiting.mind_clocks(&self.fleet, unix_millis, self.now);
        Ok(begun.elapsed() + self.planned()?)
    }
}
