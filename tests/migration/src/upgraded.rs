//! A hub that has just converted a recorded state. Its spokes apply each entry at once, and the tag `bad` fails.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, LazyLock};

use hub_delivery::facts::Actor;
use hub_delivery::{
    Backfill, Cache, Circumstances, Delivery, GuardWindow, Head, Library, NewBodies, Refusal, Verb, by_digest,
};
use hub_desired::desired::ClusterFacts;
use hub_desired::goal::Pair;
use hub_migrate::OldFleet;
use hub_releases::facts::{Cluster, Clusters};
use hub_releases::rules::holds::Hold;
use proto_model::{Digest, Health, Report, Sync};
use serde::Deserialize;
use tests_delivery::repository::{Files, ROOT_SOURCE, Repository};
use tests_delivery::yaml;

use crate::conversion::{convert_and_check, reloaded};

pub const MINUTE: u64 = 60;
/// The hour since 1970 in which the situations were recorded.
const RECORDED_HOUR: u64 = 472_222;
/// Later than the fleet time of every situation.
const FLEET_SECS: u64 = 60 * MINUTE;
const PLANS_MAX: usize = 500;

static SITUATIONS: LazyLock<BTreeMap<String, Situation>> =
    LazyLock::new(|| crate::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("situations.cbor.zst")));

#[derive(Deserialize)]
struct Situation {
    snapshot: Vec<u8>,
    bodies: Vec<Vec<u8>>,
    /// Oldest first.
    commits: Vec<Files>,
    /// Each name with its number and generation, in the order of [`Upgraded::tags`].
    clusters: Vec<(String, Cluster, u64)>,
    offline: Vec<Cluster>,
    frozen: Vec<Cluster>,
}

pub struct Upgraded {
    pub delivery: Delivery,
    pub now: Circumstances,
    situation: &'static Situation,
    repository: Repository,
    cache: Cache,
}

impl Upgraded {
    /// Converts the state, and publishes the same head. That must make no release.
    #[must_use]
    pub fn from_situation(name: &str) -> Self {
        let situation = &SITUATIONS[name];
        let mut repository = Repository::default();
        for files in &situation.commits {
            repository.push(ROOT_SOURCE, repository.head(ROOT_SOURCE), files.clone());
        }
        repository.bodies.0.extend(situation.bodies.iter().map(|body| (Digest::of(body), Arc::from(&body[..]))));
        let managed = Clusters::from_iter(situation.clusters.iter().map(|(_, number, _)| number));
        let online = &managed - Clusters::from_iter(&situation.offline);
        let now = Circumstances {
            now_secs: FLEET_SECS,
            guard_window: GuardWindow { after: RECORDED_HOUR - 24, current: RECORDED_HOUR + 6 },
            connected: online.clone(),
            online,
            managed,
            freezes: vec![(Clusters::from_iter(&situation.frozen), BTreeSet::new())],
            generations: situation.clusters.iter().map(|(_, number, generation)| (*number, *generation)).collect(),
            ..Circumstances::default()
        };
        let converted = convert_and_check(&OldFleet::read(&mut situation.snapshot.as_slice()).unwrap());
        let mut hub = Self { delivery: converted.clone(), now, situation, repository, cache: Cache::default() };
        hub.publish();
        assert_eq!(next_releases(&hub.delivery), next_releases(&converted), "the same head has made a release");
        assert_eq!(hub.delivery.changed_clusters(&converted), Clusters::new());
        hub
    }

    /// The image tag of a Deployment in each cluster, such as `2 1 -`.
    #[must_use]
    pub fn tags(&self, workload: &str) -> String {
        let tag = |cluster| {
            let entries = self.delivery.bundles.values().flat_map(|bundle| bundle.entries.values());
            entries.filter_map(|entries| entries.pair(cluster)).find_map(|pair| self.tag(pair, workload))
        };
        let tags = self.situation.clusters.iter().map(|(_, number, _)| tag(*number).unwrap_or_else(|| "-".into()));
        Vec::from_iter(tags).join(" ")
    }

    /// The names of each cluster's entries, such as `db,web web`.
    #[must_use]
    pub fn names(&self) -> String {
        let names = self.situation.clusters.iter().map(|(_, number, _)| {
            let entries = self.delivery.entries(self.library(), *number).unwrap();
            Vec::from_iter(entries.keys().map(|name| name.trim_start_matches("main/"))).join(",")
        });
        Vec::from_iter(names).join(" ")
    }

    #[must_use]
    pub fn hold(&self, bundle: &str, cluster: &str) -> Option<Hold> {
        let all = self.delivery.explain(self.library(), &self.now, &full_name(bundle));
        all.into_iter().find(|waiting| waiting.clusters.contains(self.number(cluster))).map(|waiting| waiting.hold)
    }

    pub fn reconnect_all(&mut self) -> &mut Self {
        self.now.online.clone_from(&self.now.managed);
        self.now.connected.clone_from(&self.now.managed);
        self
    }

    pub fn command_by(&mut self, person: &str, bundle: &str, verb: &Verb) -> Result<(), Refusal> {
        let by = Actor { name: format!("user:{person}"), groups: Some(vec!["ops".into()]), ..Actor::default() };
        self.delivery.command(&full_name(bundle), verb, &by).map(drop)
    }

    #[track_caller]
    pub fn command(&mut self, bundle: &str, verb: &Verb) -> &mut Self {
        self.command_by("bob", bundle, verb).unwrap();
        self
    }

    /// Returns the number of clusters in which deletions were held.
    pub fn approve_deletions(&mut self, bundle: &str) -> usize {
        let library = Library { bodies: &self.repository.bodies.0, cache: &self.cache };
        let held = self.delivery.held_deletions(library, &self.now, &full_name(bundle));
        self.delivery.approve_deletions(library, &self.now, &full_name(bundle), &held).unwrap();
        held.len()
    }

    /// Commits another tag for the Deployment `web` in this folder.
    pub fn push(&mut self, folder: &str, tag: &str) -> &mut Self {
        let head = self.repository.head(ROOT_SOURCE).unwrap();
        let mut files = head.files.clone();
        files.insert(format!("{folder}/web.yaml"), yaml::deployment("web", tag));
        self.repository.push(ROOT_SOURCE, Some(head), files);
        self.publish();
        self
    }

    /// The id of the first commit.
    #[must_use]
    pub fn first_commit(&self) -> String {
        self.repository.head(ROOT_SOURCE).unwrap().history().last().unwrap().id.clone()
    }

    pub fn run(&mut self, secs: u64) -> &mut Self {
        let end = self.now.now_secs + secs;
        for _ in 0..PLANS_MAX {
            let before = self.delivery.clone();
            let plan = self.delivery.plan(Library { bodies: &self.repository.bodies.0, cache: &self.cache }, &self.now);
            self.repository
                .bodies
                .0
                .extend(self.cache.take_made().into_iter().map(|(digest, (_, body))| (digest, body)));
            for cluster in self.delivery.changed_clusters(&before) {
                *self.now.generations.entry(cluster).or_default() += 1;
            }
            plan.backfills.iter().for_each(|request| self.backfill(request));
            self.report();
            if self.delivery != before {
                continue;
            }
            let Some(next) = plan.wake_at.filter(|at| *at <= end) else {
                self.now.now_secs = end;
                self.delivery = reloaded(&self.delivery);
                return self;
            };
            self.now.now_secs = next;
        }
        panic!("the plans do not come to rest");
    }

    /// Long enough for any rollout to end.
    pub fn settle(&mut self) -> &mut Self {
        self.run(60 * MINUTE)
    }

    fn library(&self) -> Library<'_> {
        Library { bodies: &self.repository.bodies.0, cache: &self.cache }
    }

    fn number(&self, cluster: &str) -> Cluster {
        self.situation.clusters.iter().find(|(name, ..)| name == cluster).unwrap().1
    }

    fn tag(&self, pair: Pair, workload: &str) -> Option<String> {
        let bodies = &self.repository.bodies;
        bodies.variant(&pair.variant).unwrap().objects.iter().find_map(|object| {
            let text = String::from_utf8_lossy(&bodies.0[object]);
            let (_, rest) = text.split_once(&format!("registry.example.com/{workload}:"))?;
            Some(rest.split('"').next()?.to_owned())
        })
    }

    fn cluster_facts(&self) -> Vec<ClusterFacts> {
        let head = self.repository.head(ROOT_SOURCE).unwrap();
        let facts = head.catalog.clusters.iter().map(|(name, cluster)| ClusterFacts {
            number: self.number(name),
            name: name.clone(),
            labels: cluster.labels.clone(),
            ..ClusterFacts::default()
        });
        facts.collect()
    }

    fn publish(&mut self) {
        let commit = self.repository.head(ROOT_SOURCE).unwrap();
        let clusters = self.cluster_facts();
        let goals = self.repository.goals(&commit, &clusters);
        let goals = commit.reduce(&self.delivery, goals, |_| true);
        let head = Head {
            source: ROOT_SOURCE,
            commit: &commit.id,
            goals: &goals,
            gap: None,
            labels: &clusters.iter().map(|cluster| (cluster.number, &cluster.labels)).collect(),
            permitted_policies: None,
        };
        let defects = self.delivery.publish(Library { bodies: &self.repository.bodies.0, cache: &self.cache }, head);
        assert_eq!(defects, []);
    }

    fn backfill(&mut self, request: &Backfill) {
        let mut clusters = self.cluster_facts();
        clusters.retain(|cluster| request.clusters.contains(cluster.number));
        let commit = self.repository.commit(&request.commit);
        let goals = self.repository.earlier_goals(&commit, &request.bundle, &clusters).unwrap();
        let untargeted = &request.clusters - goals.clusters();
        let pairs = Vec::from_iter(by_digest(&goals, &mut NewBodies::new()).map(|(pair, own)| (Some(pair), own)));
        self.delivery.backfill(request.id, request.release, pairs.into_iter().chain([(None, &untargeted)]));
    }

    fn report(&mut self) {
        for (name, entries) in self.delivery.bundles.clone().values().flat_map(|bundle| &bundle.entries) {
            for (cluster, generation) in entries.generations.iter().filter(|(own, _)| self.now.online.contains(**own)) {
                let pair = entries.pair(*cluster);
                let is_bad = pair.and_then(|pair| self.tag(pair, "web")).is_some_and(|tag| tag == "bad");
                let health = if is_bad { Health::Degraded } else { Health::Healthy };
                self.delivery.report(*cluster, &report(name, *generation, pair, health));
            }
        }
    }
}

fn report(bundle: &str, generation: u64, pair: Option<Pair>, health: Health) -> Report {
    Report {
        bundle: bundle.into(),
        generation,
        variant: pair.map(|pair| pair.variant),
        variables: pair.map(|pair| pair.variables).unwrap_or_default(),
        sync: if pair.is_some() { Sync::Applied } else { Sync::Removing },
        health,
        drifted: false,
        suspended: false,
        installed: pair.is_some(),
        objects: pair.is_some().into(),
        problems: Vec::new(),
        problems_more: 0,
        release: Default::default(),
        since_unix_millis: 0,
    }
}

fn next_releases(delivery: &Delivery) -> Vec<usize> {
    delivery.rules.applications.iter().map(|app| app.releases.next_number()).collect()
}

fn full_name(bundle: &str) -> String {
    format!("{ROOT_SOURCE}/{bundle}")
}
