//! Times one release of every bundle in a large fleet: `delivery-scale CLUSTERS BUNDLES [variables]`.
//!
//! The waves are an approved canary, a tenth, and the rest with a quarter at a time. In each round, a hundredth of the
//! fleet reports on each bundle. With `variables`, each bundle has a value for each cluster. There are no spokes.

#![allow(clippy::print_stdout, clippy::unwrap_used, reason = "a benchmark prints, and fails by panicking")]

use std::collections::BTreeMap;
use std::io::{BufRead, BufWriter};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use hub_delivery::facts::{Actor, Status};
use hub_delivery::{Cache, Circumstances, Delivery, Head, Library, Row, Verb};
use hub_desired::desired::ClusterFacts;
use hub_desired::source::selector::Index;
use proto_model::verdict::{ReleaseStatus, Verdict};
use proto_model::{Health, Report, Sync};
use tests_delivery::repository::{Files, ROOT_SOURCE, Repository};
use tests_delivery::yaml;

const LOAD: &str = "--load";
const POLICY: &str = "deadline: 24h, waves: [{take: 1, approval: required}, {take: 10%}, {maxConcurrent: 25%}]";

#[derive(Debug, Default)]
struct Costs {
    publishing: Duration,
    /// Reports, plans and rows, on the leader.
    planning: Duration,
    /// Storing the rows, on a replica.
    applying: Duration,
    entries: usize,
    log_bytes: usize,
}

#[derive(Default)]
struct Bench {
    repository: Repository,
    clusters: Vec<ClusterFacts>,
    bundles: usize,
    has_variables: bool,
    leader: Delivery,
    logged: Delivery,
    replica: Delivery,
    cache: Cache,
    now: Circumstances,
    costs: Costs,
}

fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    if arguments == [LOAD] {
        return load();
    }
    let clusters: u32 = arguments.first().map_or(10_000, |text| text.parse().unwrap());
    let bundles = arguments.get(1).map_or(30, |text| text.parse().unwrap());
    let mut bench = Bench { bundles, has_variables: arguments.len() > 2, ..Bench::default() };
    (0..clusters).for_each(|_| bench.add_cluster());
    println!("installation: {:.1?}", bench.release("1"));
    println!("update: {:.1?}", bench.release("2"));
    bench.add_cluster();
    println!("one more cluster: {:.1?}", bench.release("2"));
    let mut loader = Command::new(std::env::current_exe().unwrap()).arg(LOAD).stdin(Stdio::piped()).spawn().unwrap();
    let mut pipe = BufWriter::new(loader.stdin.take().unwrap());
    for row in bench.replica.rows_since(&Delivery::default()) {
        ciborium::into_writer(&row, &mut pipe).unwrap();
    }
    drop(pipe);
    assert!(loader.wait().unwrap().success());
}

/// Reads a snapshot in a process of its own, so that nothing else counts towards its memory.
fn load() {
    let resident_kib = || {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.trim_end_matches("kB").trim().parse::<u64>().unwrap()
    };
    let (before, mut replica, mut pipe) = (resident_kib(), Delivery::default(), std::io::stdin().lock());
    while !pipe.fill_buf().unwrap().is_empty() {
        replica.store(&ciborium::from_reader(&mut pipe).unwrap());
    }
    println!("a replica's state: {} KiB", resident_kib() - before);
}

fn encode(rows: &[Row]) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(rows, &mut bytes).unwrap();
    bytes
}

impl Bench {
    fn add_cluster(&mut self) {
        let number = self.clusters.len() as u32;
        let labels = [("region".to_owned(), format!("r{}", number % 10))].into();
        let name = format!("cluster-{number:06}");
        self.clusters.push(ClusterFacts { number, name, labels, facts: BTreeMap::new(), variables: None });
        self.now.managed.insert(number);
        self.now.connected.insert(number);
        self.now.online.insert(number);
    }

    fn files(&self, tag: &str) -> Files {
        let mut files = Files::from([("drover.yaml".into(), yaml::policy("default", POLICY))]);
        for name in (0..self.bundles).map(|number| format!("app{number}")) {
            let spec = if self.has_variables { "variables: {cluster: {}}" } else { "" };
            let value = if self.has_variables { "${cluster.name}" } else { "same" };
            files.insert(format!("{name}/drover.yaml"), yaml::bundle(&name, spec));
            files.insert(format!("{name}/deployment.yaml"), yaml::deployment(&name, tag));
            files.insert(format!("{name}/settings.yaml"), yaml::config_map(&name, value));
        }
        files
    }

    fn release(&mut self, tag: &str) -> Costs {
        self.publish(tag);
        self.settle();
        for name in self.leader.names.clone().keys() {
            // A new cluster needs no approval.
            let _ = self.leader.command(name, &Verb::Approve { commit: None, wave: None }, &Actor::default());
        }
        self.settle();
        while self.report() {
            self.settle();
        }
        let is_current = |bundle: &hub_delivery::facts::Bundle| {
            bundle.entries.values().all(|entries| entries.released.differences(&bundle.wanted).is_empty())
        };
        assert!(self.replica.bundles.values().all(|bundle| !bundle.entries.is_empty() && is_current(bundle)));
        std::mem::take(&mut self.costs)
    }

    fn publish(&mut self, tag: &str) {
        let parent = self.repository.head(ROOT_SOURCE);
        let commit = self.repository.push(ROOT_SOURCE, parent.clone(), self.files(tag));
        assert_eq!(commit.errors, []);
        let goals = self.repository.goals(&commit, &self.clusters);
        let labels: Index = self.clusters.iter().map(|cluster| (cluster.number, &cluster.labels)).collect();
        let is_edited = |name: &str| parent.as_ref().is_none_or(|parent| !parent.has_same_inputs(&commit, name));
        let goals = commit.reduce(&self.leader, goals, is_edited);
        let head = Head {
            source: ROOT_SOURCE,
            commit: &commit.id,
            goals: &goals,
            gap: None,
            labels: &labels,
            permitted_policies: None,
        };
        let began = Instant::now();
        assert_eq!(self.leader.publish(Library { bodies: &self.repository.bodies.0, cache: &self.cache }, head), []);
        self.costs.publishing += began.elapsed();
    }

    /// Returns whether any cluster had something to report.
    fn report(&mut self) -> bool {
        let mut reports = Vec::new();
        for (name, entries) in self.leader.bundles.values().flat_map(|bundle| &bundle.entries) {
            for cluster in entries.status.get(&Status::Fresh).iter().take(self.clusters.len().div_ceil(100)) {
                let pair = entries.pair(cluster).unwrap();
                let report = Report {
                    bundle: name.clone(),
                    generation: self.now.generations[&cluster],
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
                    since_unix_millis: 0,
                    release: ReleaseStatus { verdict: Some(Verdict::Passing), ..ReleaseStatus::default() },
                };
                reports.push((cluster, report));
            }
        }
        let began = Instant::now();
        reports.iter().for_each(|(cluster, report)| self.leader.report(*cluster, report));
        self.costs.planning += began.elapsed();
        !reports.is_empty()
    }

    /// Plans and logs until nothing changes.
    fn settle(&mut self) {
        self.now.now_secs += 1;
        loop {
            let began = Instant::now();
            self.leader.plan(Library { bodies: &self.repository.bodies.0, cache: &self.cache }, &self.now);
            let rows = self.leader.rows_since(&self.logged);
            for cluster in self.leader.changed_clusters(&self.logged) {
                *self.now.generations.entry(cluster).or_default() += 1;
            }
            self.logged = self.leader.clone();
            self.costs.planning += began.elapsed();
            if rows.is_empty() {
                return;
            }
            let began = Instant::now();
            rows.iter().for_each(|row| self.replica.store(row));
            self.costs.applying += began.elapsed();
            self.costs.entries += 1;
            self.costs.log_bytes += encode(&rows).len();
        }
    }
}
