//! Plays one release of every bundle on the hub's core: an approved canary, a tenth, and the rest by quarters.
//!
//! Each second, a hundredth of the fleet reports on each bundle. There is no disk, network or spoke.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use hub_core::leader::proposals::ProposalQueue;
use hub_core::publish;
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Token};
use hub_desired::goal::Pair;
use proto_model::{Digest, Health, Object, Report, Sync, Value, Variables, Variant};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::engine::{self, Store};

pub(crate) const SOURCE: &str = "main";
const AT_ONCE: &str = r#"{"waves": [{"maxConcurrent": "100%"}]}"#;
const IN_WAVES: &str =
    r#"{"deadline": "24h", "waves": [{"take": 1, "approval": "required"}, {"take": "10%"}, {"maxConcurrent": "25%"}]}"#;
const START_UNIX_MILLIS: u64 = 1_699_999_200_000;
/// No release takes this long.
const SECS_MAX: u64 = 3_600;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Costs {
    /// On the leader, with the publish.
    pub(crate) planning: Duration,
    /// On every replica.
    pub(crate) applying: Duration,
    pub(crate) log_bytes: usize,
    pub(crate) peak_kib: u64,
}

/// Each bundle's full name and variant.
pub(crate) type Variants = BTreeMap<String, Digest>;

struct Hub {
    fleet: Fleet,
    queue: ProposalQueue,
    store: Store,
    /// The variable table of each cluster, by its number.
    tables: BTreeMap<u32, Digest>,
    millis: u64,
    costs: Costs,
}

pub(crate) fn measure(clusters: u32, bundles: usize, has_variables: bool) -> Result<Costs> {
    let mut hub = Hub {
        fleet: Fleet::new("bench"),
        queue: ProposalQueue::new(),
        store: Store::default(),
        tables: BTreeMap::new(),
        millis: 0,
        costs: Costs::default(),
    };
    hub.join(clusters)?;
    for (number, name) in hub.fleet.names() {
        let own = has_variables.then(|| ("store".to_owned(), Value::Text(name.clone())));
        hub.tables.insert(*number, hub.store.add_variables(Variables::from_iter(own)));
    }
    hub.install(bundles)?;
    hub.costs = Costs::default();
    hub.release(bundles)?;

    let status = std::fs::read_to_string("/proc/self/status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM in /proc/self/status")?;
    Ok(Costs { peak_kib: peak.trim_end_matches("kB").trim().parse()?, ..hub.costs })
}

fn objects(name: &str, tag: &str) -> Vec<Object> {
    let metadata = json!({"name": name, "namespace": "shop"});
    let pod = json!({"spec": {"containers": [{"name": name, "image": format!("{name}:{tag}")}]}});
    let manifests = [
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {"template": pod}}),
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"currency": "EUR"}}),
    ];
    let bodies = manifests.iter().map(|manifest| manifest.to_string().into_bytes());
    bodies.map(|body| Object { digest: Digest::of(&body), body: body.into() }).collect()
}

impl Hub {
    fn join(&mut self, clusters: u32) -> Result<()> {
        engine::start(&mut self.queue);
        let (url, path) = Default::default();
        self.queue.push(Command::Source {
            source: SOURCE.into(),
            url,
            reference: "main".into(),
            path,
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
        self.settle()?;
        let region = |number: u32| BTreeMap::from([("region".to_owned(), format!("r{}", number % 10))]);
        let labels = (0..clusters).map(|number| (format!("cluster-{number:06}"), region(number))).collect();
        while let Some(declare) = publish::declare(&self.fleet, SOURCE, &labels) {
            self.queue.push(declare);
            self.settle()?;
        }
        for cluster in labels.into_keys() {
            self.queue.push(Command::Enrol { key: Digest::of(cluster.as_bytes()), cluster, token: "token".into() });
        }
        self.settle()
    }

    fn publish(&mut self, bundles: usize, tag: &str, policy: &str) -> Result<Variants> {
        let mut variants = Variants::new();
        for name in (0..bundles).map(|number| format!("app{number}")) {
            let objects = objects(&name, tag);
            let variant =
                Variant { objects: objects.iter().map(|object| object.digest).collect(), ..Variant::default() };
            variants.insert(format!("{SOURCE}/{name}"), self.store.add_variant(&variant, &objects)?);
        }
        let (policy, began) = (Arc::new(serde_json::from_str(policy)?), Instant::now());
        engine::publish(&mut self.queue, &self.fleet, tag, (&variants, &self.tables), &policy);
        self.costs.planning += began.elapsed();
        self.tick()?;
        Ok(variants)
    }

    fn install(&mut self, bundles: usize) -> Result<()> {
        for (name, variant) in self.publish(bundles, "1", AT_ONCE)? {
            for (cluster, variables) in self.tables.clone() {
                self.report(cluster, &name, Pair { variant, variables })?;
            }
            self.tick()?;
        }
        Ok(())
    }

    fn release(&mut self, bundles: usize) -> Result<()> {
        let variants = self.publish(bundles, "2", IN_WAVES)?;
        for name in variants.keys() {
            self.queue.push(engine::approval(&self.fleet, name)?);
        }
        let (mut left, end) = (self.tables.len() * bundles, self.millis + SECS_MAX * 1_000);
        while left > 0 {
            ensure!(self.millis < end, "{left} deployments did not get the release");
            for (name, variant) in &variants {
                for cluster in engine::updating(&self.fleet, name, self.tables.len().div_ceil(100)) {
                    self.report(cluster, name, Pair { variant: *variant, variables: self.tables[&cluster] })?;
                    left -= 1;
                }
            }
            self.tick()?;
        }
        Ok(())
    }

    fn report(&mut self, cluster: u32, bundle: &str, pair: Pair) -> Result<()> {
        let (name, known) = self.fleet.by_number(cluster).context("no such cluster")?;
        let report = Report {
            bundle: bundle.into(),
            generation: known.generation,
            variant: Some(pair.variant),
            variables: pair.variables,
            sync: Sync::Applied,
            health: Health::Healthy,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 2,
            problems: Vec::new(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 0,
        };
        self.queue.report(name.to_owned(), known.session_id(), report);
        Ok(())
    }

    fn tick(&mut self) -> Result<()> {
        self.millis += 1_000;
        let (unix_millis, began) = (START_UNIX_MILLIS + self.millis, Instant::now());
        self.queue.update_inputs(&self.fleet, Default::default(), Arc::default(), Some(unix_millis / 60_000));
        let _ = self.queue.poll_timers(&self.fleet, unix_millis, self.millis);
        self.costs.planning += began.elapsed();
        self.settle()
    }

    fn settle(&mut self) -> Result<()> {
        loop {
            let began = Instant::now();
            let next = engine::next(&mut self.queue, &self.fleet, &self.store, START_UNIX_MILLIS + self.millis);
            self.costs.planning += began.elapsed();
            let Some(entry) = next else { return Ok(()) };

            // The leader encodes an entry, and each replica decodes it.
            let (began, mut bytes) = (Instant::now(), Vec::new());
            ciborium::into_writer(&entry, &mut bytes)?;
            self.fleet.apply(&ciborium::from_reader(&*bytes)?).map_err(|refused| anyhow!("refused: {refused}"))?;
            self.costs.applying += began.elapsed();
            self.costs.log_bytes += bytes.len();
        }
    }
}
