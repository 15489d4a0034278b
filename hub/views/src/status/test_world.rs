//! A fleet that changes on request or at random, through the hub's own leader and state machine.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::inputs::{Connectivity, PlannerInputs};
use hub_core::leader::proposals::{Facts, ProposalQueue};
use hub_core::publish;
use hub_core::state::Fleet;
use hub_core::state::command::{Command, FreezeAction, OperatorAction, OperatorRequest, Publish, RolloutAction, Token};
use hub_delivery::{Bodies, Desired, Inputs, SourceGoals, held_digest};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::variant::Settings;
use proto_model::{Digest, Health, Object, ObjectProblem, ProblemReason, Report, Sync, Variables, Variant};
use serde_json::json;

use super::context::Context;
use super::index::ReplicaChanges;
use super::replica::{Connection, Defect, StatusSource};

/// 2023-11-14T22:13:20Z.
pub(super) const START_UNIX_MILLIS: u64 = 1_700_000_000_000;
const BUNDLES: [&str; 3] = ["main/api", "main/db", "main/web"];
const POLICIES: [&str; 4] = [
    r#"{"waves": [{"maxConcurrent": 2}]}"#,
    r#"{"waves": [{"take": 1, "soak": "1m"}, {"groupBy": "region", "approval": "required", "maxConcurrent": 1}]}"#,
    r#"{"onFailure": "rollback", "waves": [{"groupBy": "region"}]}"#,
    r#"{"waves": [{"take": 1}, {"windows": [{"schedule": "*/4 * * * *", "duration": "2m"}]}]}"#,
];

pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    pub(super) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }
}

#[derive(Default)]
pub(super) struct Replica {
    bodies: BTreeMap<Digest, Arc<[u8]>>,
    pub(super) connections: BTreeMap<String, Connection>,
    reports: BTreeMap<(String, String), Arc<Report>>,
    pub(super) since_unix_millis: Option<u64>,
    pub(super) defects: BTreeMap<String, Defect>,
    inputs: PlannerInputs,
}

impl Bodies for Replica {
    fn body(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        self.bodies.get(digest).cloned()
    }
}

impl Facts for Replica {
    fn last_report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.report(cluster, bundle)
    }
}

impl StatusSource for Replica {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        self.connections.get(cluster).cloned()
    }
    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.reports.get(&(cluster.to_owned(), bundle.to_owned())).cloned()
    }
    fn since_unix_millis(&self, _: &str, _: &str) -> Option<u64> {
        self.since_unix_millis
    }
    fn planner_inputs(&self) -> PlannerInputs {
        self.inputs.clone()
    }
    fn defects(&self, _: &Digest) -> BTreeMap<String, Defect> {
        self.defects.clone()
    }
}

pub(super) struct World {
    pub(super) random: Random,
    pub(super) fleet: Fleet,
    pub(super) replica: Replica,
    pub(super) changes: ReplicaChanges,
    pub(super) queue: ProposalQueue,
    pub(super) declared: BTreeMap<String, BTreeMap<String, String>>,
    /// By bundle: its content and policy.
    pub(super) bundles: BTreeMap<&'static str, (Pair, Option<&'static str>)>,
    /// The bundles that are released together.
    pub(super) application: &'static [&'static str],
    /// The apply rules that the next edit needs.
    pub(super) apply_rules: u32,
    size: usize,
    now_millis: u64,
    serial: u64,
}

impl World {
    /// Joined and connected clusters, without bundles.
    pub(super) fn new(seed: u64, size: usize) -> Self {
        let (replica, changes, declared, bundles) = Default::default();
        let (random, queue) = (Random(seed), ProposalQueue::new());
        let fleet = Fleet::new("h");
        let mut world = Self {
            random,
            fleet,
            replica,
            changes,
            queue,
            declared,
            bundles,
            application: &[],
            apply_rules: 0,
            size,
            now_millis: 1,
            serial: 0,
        };
        let (url, reference, path) = Default::default();
        world.queue.push(Command::Source { source: "main".into(), url, reference, path, verified: false });
        let (names, labels) = (vec!["*".into()], BTreeMap::new());
        let secret = Digest::default();
        let token = Token { id: "t".into(), secret, names, labels, uses: u32::MAX, expires_unix_millis: u64::MAX };
        world.queue.push(Command::Token(token));
        let names: Vec<String> = (0..size).map(|number| format!("site-{number}")).collect();
        names.iter().for_each(|name| world.label(name));
        world.declare();
        names.iter().for_each(|name| world.connect(name, true));
        world.settle();
        world
    }

    /// Applies one log entry, and returns whether there was one.
    pub(super) fn apply_entry(&mut self) -> bool {
        self.next_entry().is_some()
    }

    fn next_entry(&mut self) -> Option<impl std::fmt::Debug + use<>> {
        let unix_millis = START_UNIX_MILLIS + self.now_millis;
        let away = self.fleet.clusters().iter().filter(|(name, _)| !self.is_connected(name));
        let offline: roaring::RoaringBitmap = away.map(|(_, cluster)| cluster.number).collect();
        let connectivity = Connectivity { disconnected: offline.clone(), offline, ..Connectivity::default() };
        self.queue.update_inputs(&self.fleet, connectivity, Arc::default(), Some(unix_millis / 60_000));
        let _ = self.queue.poll_timers(&self.fleet, unix_millis, self.now_millis);
        self.replica.inputs = self.queue.inputs().clone();
        let next = self.queue.next(&self.fleet, &self.replica, unix_millis)?;
        self.replica.bodies.extend(next.bodies.iter().map(|(digest, (_, body))| (*digest, Arc::clone(body))));
        // Many random operator requests do not fit the state, and are refused.
        Some((self.fleet.apply(&next.entry), next.entry))
    }

    pub(super) fn settle(&mut self) {
        let excess: Vec<_> = std::iter::from_fn(|| self.next_entry()).skip(2_000).take(4).collect();
        assert!(excess.is_empty(), "the leader does not come to rest: {excess:?}");
    }

    pub(super) fn wait(&mut self, millis: u64) {
        self.now_millis += millis;
    }

    fn is_connected(&self, cluster: &str) -> bool {
        self.replica.connections.get(cluster).is_some_and(|one| one.connected)
    }

    fn label(&mut self, cluster: &str) {
        let region = self.random.pick(&[Some("eu"), Some("eu"), Some("us"), None]);
        self.declared
            .insert(cluster.into(), region.map(|region| ("region".into(), region.into())).into_iter().collect());
    }

    pub(super) fn declare(&mut self) {
        self.settle();
        while let Some(command) = publish::declare(&self.fleet, "main", &self.declared) {
            self.queue.push(command);
            self.settle();
        }
    }

    pub(super) fn connect(&mut self, cluster: &str, connected: bool) {
        if let Some(known) = self.fleet.clusters().get(cluster).filter(|known| known.key.is_none()) {
            let key = Digest::of(cluster.as_bytes());
            self.queue.push(Command::Enrol { cluster: cluster.into(), token: "t".into(), key });
            self.queue.push(Command::Attach {
                cluster: cluster.into(),
                session: known.session + 1,
                presented: 0,
                uid: cluster.into(),
                incarnation: known.incarnation,
                backend: <_>::default(),
                observing: false,
                is_fresh: false,
            });
        }
        let connection = Connection { connected, seen_unix_millis: self.now_millis, ..Connection::default() };
        self.replica.connections.insert(cluster.into(), connection);
        self.changes.clusters.insert(cluster.into());
    }

    /// Gives a bundle new content: `own` objects, and optionally one that moves between bundles.
    pub(super) fn edit(&mut self, bundle: &'static str, own: usize, has_shared: bool, policy: Option<&'static str>) {
        self.serial += 1;
        let names = (0..own).map(|number| format!("{}-{number}", &bundle["main/".len()..]));
        let objects = Vec::from_iter(names.chain(has_shared.then(|| "shared".into())).map(|name| {
            let (metadata, data) =
                (json!({"name": name, "namespace": "shop"}), json!({"edit": self.serial.to_string()}));
            Object::new(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})).unwrap()
        }));
        let settings = Settings { apply_rules: self.apply_rules, ..Settings::default() };
        let variant = Variant { settings, objects: objects.iter().map(|object| object.digest).collect() };
        self.replica.bodies.extend(objects.into_iter().map(|object| (object.digest, object.body)));
        self.replica.bodies.insert(variant.digest(), variant.encode().into());
        self.bundles
            .insert(bundle, (Pair { variant: variant.digest(), variables: Variables::default().digest() }, policy));
    }

    /// Returns the commit's name.
    pub(super) fn commit(&mut self) -> String {
        self.declare();
        self.serial += 1;
        let targets = self.fleet.clusters().values().filter(|cluster| cluster.is_assignable());
        let targets: roaring::RoaringBitmap = targets.map(|cluster| cluster.number).collect();
        let bundles = self.bundles.iter().map(|(name, (pair, policy))| {
            let is_shared = self.application.contains(name);
            let policy =
                if is_shared { self.bundles.get(self.application[0]).and_then(|first| first.1) } else { *policy };
            let has_dependency = *name == "main/web" && self.bundles.contains_key("main/db");
            let desired = Desired {
                wanted: [(*pair, targets.clone())].into_iter().collect(),
                inputs: Inputs { is_edited: true, ..Inputs::default() },
                policy: Arc::new(
                    policy.map_or_else(RolloutPolicySpec::single_wave, |text| serde_json::from_str(text).unwrap()),
                ),
                application: is_shared.then(|| "shop".into()),
                depends_on: Vec::from_iter(
                    has_dependency.then(|| serde_json::from_value(json!({"bundle": "main/db"})).unwrap()),
                ),
                ..Desired::default()
            };
            ((*name).to_owned(), desired)
        });
        let goals = SourceGoals { bundles: bundles.collect(), ..SourceGoals::default() };
        let commit = format!("c{:03}", self.serial);
        let publish = Publish { source: "main".into(), commit: commit.clone(), ..Publish::default() };
        self.queue.push_publication(publish, goals.into());
        commit
    }

    pub(super) fn report(&mut self, cluster: &str, bundle: &str, sync: Sync, health: Health) {
        let problem =
            (health != Health::Healthy).then(|| ObjectProblem::new(None, false, format!("{cluster} is {sync}")));
        self.report_problem(cluster, bundle, (sync, health), problem);
    }

    pub(super) fn report_problem(
        &mut self,
        cluster: &str,
        bundle: &str,
        (sync, health): (Sync, Health),
        problem: Option<ObjectProblem>,
    ) {
        let Some((known, state)) = self.fleet.clusters().get(cluster).zip(self.fleet.bundle(bundle)) else { return };
        let pair = state.running(known.number).and_then(|(_, entries)| entries.pair(known.number));
        let report = Report {
            bundle: bundle.into(),
            generation: known.generation,
            variant: pair.map(|pair| pair.variant),
            variables: Variables::default().digest(),
            sync: if pair.is_some() { sync } else { Sync::Removing },
            health,
            drifted: (2..20).contains(&self.size) && self.random.below(20) == 0,
            suspended: problem.as_ref().is_some_and(|one| one.reason == Some(ProblemReason::SuspendedLocally)),
            installed: true,
            objects: pair.map_or(0, |_| 1),
            problems: problem.into_iter().collect(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: self.now_millis,
        };
        self.queue.report(cluster.into(), known.session_id(), report.clone());
        self.replica.reports.insert((cluster.into(), bundle.into()), Arc::new(report));
        self.changes.reports.insert((cluster.into(), bundle.into()));
    }

    pub(super) fn report_all_healthy(&mut self, bundle: &str) {
        for number in 0..self.size {
            self.report(&format!("site-{number}"), bundle, Sync::Applied, Health::Healthy);
        }
    }

    pub(super) fn change_at_random(&mut self) {
        let (cluster, bundle) = (format!("site-{}", self.random.below(self.size)), self.random.pick(&BUNDLES));
        match self.random.below(24) {
            0..=3 => self.report_all_healthy(bundle),
            4..=7 => {
                let (sync, health) = (self.random.pick(Sync::ALL), self.random.pick(Health::ALL));
                self.report(&cluster, bundle, sync, health);
            }
            8..=10 => {
                let (own, has_shared) = (self.random.pick(&[1, 9, 9, 9, 9]), self.random.below(3) == 0);
                let policy = POLICIES.get(self.random.below(5)).copied();
                self.edit(bundle, own, has_shared, policy);
                if bundle == "main/db" && !has_shared {
                    self.edit("main/web", own, false, policy);
                }
                self.commit();
            }
            11 | 12 => {
                let connected = self.random.below(3) > 0;
                self.connect(&cluster, connected);
            }
            13..=15 => self.wait(70_000),
            16 | 17 => {
                self.label(&cluster);
                self.commit();
            }
            18 => {
                let defect =
                    Defect { message: "drover.yaml:1: unknown field".into(), reason: None, since_unix_millis: None };
                match self.random.below(4) {
                    0 => drop(self.bundles.remove(bundle)),
                    1 => drop(self.declared.remove(&cluster)),
                    2 => self.replica.defects = [(bundle.to_owned(), defect)].into(),
                    _ => self.replica.defects.clear(),
                }
                self.commit();
                // Defects are read again when the head changes.
                self.settle();
            }
            _ => self.operate(cluster, bundle),
        }
    }

    fn operate(&mut self, cluster: String, name: &str) {
        let steering = self.random.pick(&[
            RolloutAction::Pause,
            RolloutAction::Resume,
            RolloutAction::Approve { commit: None, wave: None },
            RolloutAction::Retry { cluster: None },
            RolloutAction::Skip { cluster: cluster.clone() },
            RolloutAction::Abort,
            RolloutAction::Supersede,
            RolloutAction::Expedite,
            RolloutAction::RollBack { to: None },
            RolloutAction::Unpin,
        ]);
        let (scope, duration_millis) = (self.random.pick(&[None, Some(name.to_owned())]), 120_000);
        let action = match self.random.below(14) {
            12 => OperatorAction::Freeze(FreezeAction::Start { spec: Box::default(), duration_millis }),
            13 => OperatorAction::Freeze(FreezeAction::Expedite { bundle: name.into(), goal: None }),
            0 => OperatorAction::Suspend { cluster, bundle: scope, duration_millis },
            1 => OperatorAction::RemoveCluster(cluster),
            2 => OperatorAction::ReplaceCluster(cluster),
            3 | 4 => OperatorAction::ApproveDeletions {
                bundle: name.into(),
                shown: held_digest(&Context::new(&self.fleet, &self.replica).held_deletions(name)),
            },
            _ => OperatorAction::Rollout { bundle: name.into(), goal: None, action: steering },
        };
        self.request(action);
    }

    pub(super) fn request(&mut self, action: OperatorAction) {
        self.serial += 1;
        let request = OperatorRequest {
            groups: Vec::new(),
            request: self.serial.to_string(),
            actor: "ann".into(),
            reason: "an audit".into(),
            answer: None,
            action,
        };
        assert!(self.queue.push_request(request));
    }
}
