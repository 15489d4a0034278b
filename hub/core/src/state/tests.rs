//! Tests of `Fleet`: the effects of entries and their refusals.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_desired::goal::{Bits, Pair};
use hub_desired::removals::Identities;
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::variant::Dependency;
use proto_model::{Digest, GroupKind, Health, Identity, Report, Sync};

use super::*;
use crate::leader::proposals::ProposalQueue;
use crate::limits;
use crate::planner::guard;
use crate::planner::guard::Facts;
use crate::publish::{self, DesiredBundle};
use crate::state::command::{Command, Entry, OperatorAction, OperatorRequest, Token};

mod amendments;
mod atomicity;
mod budgets;
mod corruption;
mod deadlocks;
mod goal_changes;
mod handover;
mod known_pitfalls;
mod largest_fleet;
mod metric_gates;
mod prepull;
mod proposal_queue;
mod receipts;
mod recovery;
mod rollout;
mod skipped_releases;
mod suspend_and_remove;
mod unproven;
mod version_skew;

/// Fake facts: the objects, dependencies and apply rules of each variant.
#[derive(Default)]
struct FakeFacts(BTreeMap<Digest, Identities>, BTreeMap<Digest, Vec<Dependency>>, BTreeMap<Digest, u32>);

impl Facts for FakeFacts {
    fn identities(&self, pair: &Pair) -> Option<Arc<Identities>> {
        self.0.get(&pair.variant).cloned().map(Arc::new)
    }

    fn required_rules(&self, variant: &Digest) -> Option<u32> {
        Some(self.2.get(variant).copied().unwrap_or(0))
    }

    fn depends_on(&self, variant: &Digest) -> Option<Vec<Dependency>> {
        Some(self.1.get(variant).cloned().unwrap_or_default())
    }
}

impl FakeFacts {
    fn variant(&mut self, kind: &str, names: &[String]) -> Pair {
        let objects: Identities = names
            .iter()
            .map(|name| Identity { kind: GroupKind::of("v1", kind), namespace: "shop".into(), name: name.clone() })
            .collect();
        self.of(objects)
    }

    fn of(&mut self, objects: Identities) -> Pair {
        let variant = Digest::of(format!("{objects:?}").as_bytes());
        self.0.insert(variant, objects);
        Pair { variant, variables: Digest::default() }
    }
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("object-{n}")).collect()
}

struct Hub {
    fleet: Fleet,
    queue: ProposalQueue,
    facts: FakeFacts,
    now: u64,
    /// Applied to every published bundle.
    policy: Option<Arc<RolloutPolicySpec>>,
}

impl Hub {
    fn new(clusters: &[&str]) -> Self {
        let fleet = Fleet::new("h");
        let waiting = ProposalQueue::new();
        let mut hub = Self { fleet, queue: waiting, facts: FakeFacts::default(), now: 1_700_000_000_000, policy: None };
        hub.queue.push(Command::Source {
            source: "main".into(),
            url: "/r".into(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        hub.declare(clusters);
        hub
    }

    fn declare(&mut self, clusters: &[&str]) {
        let labels = |_: &&str| BTreeMap::from([("a".to_owned(), "b".to_owned())]);
        let declared = clusters.iter().map(|name| ((*name).to_owned(), labels(name))).collect();
        if let Some(declare) = publish::declare(&self.fleet, "main", &declared) {
            self.queue.push(declare);
        }
        self.run();
    }

    fn run(&mut self) {
        while let Some(next) = self.queue.next(&self.fleet, &self.facts, &Guard::default(), self.now) {
            assert_eq!(next.invalid_moves, []);
            let bytes = next.entry.encode();
            let entry = Entry::decode(&bytes).unwrap();
            assert_eq!(entry, next.entry);
            self.fleet.apply(&entry).unwrap();
            let snapshot = Fleet::decode(&self.fleet.encode()).unwrap();
            assert_eq!(snapshot, self.fleet);
        }
    }

    fn publish(&mut self, commit: &str, bundles: &[(&str, Pair)]) {
        let all: Vec<String> = self.fleet.clusters().keys().cloned().collect();
        self.publish_to(commit, bundles, &all.iter().map(String::as_str).collect::<Vec<_>>());
    }

    fn publish_to(&mut self, commit: &str, bundles: &[(&str, Pair)], to: &[&str]) {
        for command in self.commands(commit, bundles, to) {
            self.queue.push(command);
        }
        self.run();
    }

    fn commands(&self, commit: &str, bundles: &[(&str, Pair)], to: &[&str]) -> Vec<Command> {
        let clusters: roaring::RoaringBitmap = to.iter().map(|name| self.fleet.clusters()[*name].number).collect();
        let head = publish::Head {
            source: "main".into(),
            commit: commit.into(),
            catalog: Digest::of(commit.as_bytes()),
            bundles: bundles
                .iter()
                .map(|(name, pair)| {
                    let goal = vec![(*pair, clusters.clone())];
                    let policy = self.policy.clone();
                    let wanted = DesiredBundle {
                        path: (*name).into(),
                        guard: Guard::default(),
                        policy,
                        goal,
                        ..DesiredBundle::default()
                    };
                    (format!("main/{name}"), wanted)
                })
                .collect(),
            ..publish::Head::default()
        };
        publish::publish(&self.fleet, &head)
    }

    /// Publishes `web` to some clusters with a guard that allows no deletions, and returns that guard.
    fn publish_strictly(&mut self, commit: &str, web: Pair, to: &[&str]) -> Guard {
        let none = hub_desired::source::catalog::Allowance { percent: None, count: Some(0) };
        let strict = Guard { max_deleted_objects: none, ..Guard::default() };
        let goal = vec![(web, to.iter().map(|name| self.fleet.clusters()[*name].number).collect())];
        let wanted = DesiredBundle { path: "web".into(), guard: strict.clone(), goal, ..DesiredBundle::default() };
        let bundles = BTreeMap::from([("main/web".to_owned(), wanted)]);
        let head = publish::Head { source: "main".into(), commit: commit.into(), bundles, ..publish::Head::default() };
        publish::publish(&self.fleet, &head).into_iter().for_each(|command| self.queue.push(command));
        self.run();
        strict
    }

    fn bundle(&self, name: &str) -> Arc<Bundle> {
        self.fleet.bundles()[&format!("main/{name}")].clone()
    }

    fn generation(&self, cluster: &str) -> u64 {
        self.fleet.clusters()[cluster].generation
    }

    /// Applied and Healthy at the first generation.
    fn healthy_report(&self, pair: &Pair) -> Report {
        Report {
            bundle: String::new(),
            generation: 1,
            variant: Some(pair.variant),
            variables: pair.variables,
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
        }
    }

    fn session(&self, cluster: &str) -> SessionId {
        self.fleet.clusters().get(cluster).map(Cluster::session_id).unwrap_or_default()
    }

    fn report(&mut self, cluster: &str, bundle: &str, generation: u64, pair: Option<Pair>) {
        let about =
            self.healthy_report(&pair.unwrap_or(Pair { variant: Digest::default(), variables: Digest::default() }));
        let about = Report { bundle: format!("main/{bundle}"), generation, ..about };
        let report = match pair {
            Some(_) => about,
            None => Report { variant: None, sync: Sync::Removing, objects: 0, ..about },
        };
        self.queue.report(cluster.into(), self.session(cluster), report);
        self.run();
    }

    fn approve(&mut self, bundle: &str, request: &str) -> Vec<CommandOutput> {
        let full = format!("main/{bundle}");
        let known = self.bundle(bundle);
        let shown = held_digest(&held(&self.fleet, &known));
        let operator_request = OperatorRequest {
            groups: Vec::new(),
            request: request.into(),
            actor: "ann".into(),
            reason: "meant".into(),
            action: OperatorAction::ApproveDeletions { bundle: full, shown },
        };
        assert!(self.queue.push_request(operator_request));
        let next = self.queue.next(&self.fleet, &self.facts, &Guard::default(), self.now).unwrap();
        let answers = self.fleet.apply(&next.entry).unwrap();
        self.run();
        answers
    }
}

#[test]
fn publish_moves_every_cluster_once() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.facts.variant("ConfigMap", &names(3));
    hub.publish("c1", &[("web", pair)]);
    assert!(hub.bundle("web").is_at_goal());
    assert_eq!((hub.generation("a"), hub.generation("b")), (1, 1));
    let revision = hub.fleet.revision();
    hub.publish("c1", &[("web", pair)]);
    assert_eq!(hub.fleet.revision(), revision, "the same head changes nothing");
    hub.publish("c2", &[("web", pair)]);
    assert_eq!(hub.generation("a"), 1, "the same content under another commit moves nothing");
}

#[test]
fn guard_allows_few_deletions_and_holds_many() {
    let mut hub = Hub::new(&["a"]);
    let thirty = hub.facts.variant("ConfigMap", &names(30));
    let twenty_nine = hub.facts.variant("ConfigMap", &names(29));
    let ten = hub.facts.variant("ConfigMap", &names(10));
    hub.publish("c1", &[("web", thirty)]);
    hub.publish("c2", &[("web", twenty_nine)]);
    let bundle = hub.bundle("web");
    assert!(bundle.is_at_goal());
    assert_eq!(bundle.assignments.permit(0).deletions, 1);
    hub.publish("c3", &[("web", ten)]);
    let bundle = hub.bundle("web");
    assert_eq!(hub.fleet.assigned(&bundle, 0), Some(twenty_nine));
    assert_eq!(bundle.deletions.held()[&0].objects, 19);
}

#[test]
fn emptied_repository_is_held_until_approved() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    hub.publish("c2", &[]);
    assert_eq!(hub.bundle("web").deletions.held().len(), 2, "emptying a cluster is held however few objects it has");
    assert_eq!(hub.bundle("web").assigned().len(), 2);
    let first = hub.approve("web", "r1");
    assert!(matches!(&first[..], [CommandOutput::Operator { .. }]));
    assert_eq!(hub.bundle("web").assignments.removing().0.len(), 2);
    assert_eq!(hub.bundle("web").assignments.permit(0).deletions, 2);
    let generation = hub.generation("a");
    hub.report("a", "web", generation, None);
    assert_eq!(hub.bundle("web").assignments.removing().0.len(), 1);
    assert_eq!(hub.generation("a"), generation + 1, "the cluster's assignments changed");
    hub.report("b", "web", generation, None);
    assert!(!hub.fleet.bundles().contains_key("main/web"), "dropped once it is removed everywhere");
}

#[test]
fn single_protected_object_is_held() {
    let mut hub = Hub::new(&["a"]);
    let two = hub.facts.variant("PersistentVolumeClaim", &names(2));
    let one = hub.facts.variant("PersistentVolumeClaim", &names(1));
    hub.publish("c1", &[("db", two)]);
    hub.publish("c2", &[("db", one)]);
    assert_eq!(hub.bundle("db").deletions.held()[&0].objects, 1);
    hub.approve("db", "r1");
    let permit = hub.bundle("db").assignments.permit(0);
    assert!(permit.protected.contains(&GroupKind::of("v1", "PersistentVolumeClaim")));
}

#[test]
fn label_change_is_guarded_like_a_commit() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    let head = publish::Head {
        source: "main".into(),
        commit: "c1".into(),
        catalog: Digest::of(b"c1"),
        bundles: BTreeMap::from([(
            "main/web".to_owned(),
            DesiredBundle { path: "web".into(), goal: vec![(pair, [0].into())], ..DesiredBundle::default() },
        )]),
        ..publish::Head::default()
    };
    for command in publish::publish(&hub.fleet, &head) {
        hub.queue.push(command);
    }
    hub.run();
    assert!(hub.bundle("web").deletions.held().contains_key(&1));
    assert!(hub.bundle("web").assigned().contains_key(&1));
}

#[test]
fn ignores_health_of_an_older_generation() {
    let mut hub = Hub::new(&["a"]);
    let (first, second) = (hub.facts.variant("ConfigMap", &names(1)), hub.facts.variant("ConfigMap", &names(2)));
    hub.publish("c1", &[("web", first)]);
    hub.report("a", "web", 1, Some(first));
    assert!(hub.bundle("web").reports.is_settled(0));
    hub.publish("c2", &[("web", second)]);
    hub.publish("c3", &[("web", first)]);
    assert_eq!(hub.generation("a"), 3);
    hub.report("a", "web", 1, Some(first));
    assert!(!hub.bundle("web").reports.is_settled(0), "a report for generation 1 does not count for 3");
    hub.report("a", "web", 3, Some(first));
    assert!(hub.bundle("web").reports.is_settled(0));
}

#[test]
fn permits_accumulate_until_the_cluster_settles() {
    let mut hub = Hub::new(&["a"]);
    let pairs: Vec<Pair> = [4, 3, 2].map(|count| hub.facts.variant("ConfigMap", &names(count))).into();
    hub.publish("c1", &[("web", pairs[0])]);
    hub.report("a", "web", 1, Some(pairs[0]));
    hub.publish("c2", &[("web", pairs[1])]);
    hub.publish("c3", &[("web", pairs[2])]);
    assert_eq!(hub.bundle("web").assignments.permit(0).deletions, 2, "the spoke may have missed c2");
    hub.report("a", "web", 3, Some(pairs[2]));
    hub.publish("c4", &[("web", pairs[0])]);
    assert_eq!(hub.bundle("web").assignments.permit(0).deletions, 0);
}

#[test]
fn removal_permit_survives_readding_the_bundle() {
    let mut hub = Hub::new(&["a"]);
    let (four, one) = (hub.facts.variant("ConfigMap", &names(4)), hub.facts.variant("Secret", &names(1)));
    hub.publish("c1", &[("web", four)]);
    hub.report("a", "web", 1, Some(four));
    hub.publish("c2", &[]);
    hub.approve("web", "r1");
    assert_eq!(hub.bundle("web").assignments.permit(0).deletions, 4);
    hub.publish("c3", &[("web", one)]);
    assert_eq!(hub.fleet.assigned(&hub.bundle("web"), 0), Some(one));
    assert_eq!(hub.bundle("web").assignments.permit(0).deletions, 4, "the four deletions were never confirmed");
}

#[test]
fn undeclared_cluster_keeps_its_assignments() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    let only_a = BTreeMap::from([("a".to_owned(), BTreeMap::from([("a".into(), "b".into())]))]);
    hub.queue.push(publish::declare(&hub.fleet, "main", &only_a).unwrap());
    hub.run();
    assert!(hub.fleet.clusters()["b"].declaration_removed);
    let old = hub.facts.variant("ConfigMap", &names(3));
    hub.publish_to("c2", &[("web", old)], &["a"]);
    assert_eq!(hub.fleet.assigned(&hub.bundle("web"), 1), Some(pair), "neither an update nor a removal");
    assert!(hub.bundle("web").deletions.held().is_empty());
    // A bundle that was removed from Git is removed after approval, as in any other cluster.
    hub.publish("c3", &[]);
    assert!(hub.bundle("web").deletions.held().contains_key(&1));
    assert!(hub.bundle("web").assigned().contains_key(&1));
    hub.approve("web", "r1");
    assert!(hub.bundle("web").assignments.removing().contains(1));
}

#[test]
fn undeclared_cluster_keeps_a_bundle_whose_objects_have_moved() {
    let mut hub = Hub::new(&["a", "b"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    let only_a = BTreeMap::from([("a".to_owned(), BTreeMap::new())]);
    hub.queue.push(publish::declare(&hub.fleet, "main", &only_a).unwrap());
    hub.run();
    let merged = hub.facts.variant("ConfigMap", &names(3));
    hub.publish_to("c2", &[("shop", merged)], &["a"]);
    assert_eq!(hub.fleet.assigned(&hub.bundle("shop"), 0), Some(merged));
    assert_eq!(hub.fleet.assigned(&hub.bundle("web"), 1), Some(pair));
    assert!(hub.bundle("web").deletions.held().is_empty(), "there is no deletion to approve");
    // Once the objects have left Git, their deletion can be approved.
    let unrelated = hub.facts.variant("Secret", &names(2));
    hub.publish_to("c3", &[("shop", unrelated)], &["a"]);
    assert!(hub.bundle("web").deletions.held().contains_key(&1));
}

fn token(uses: u32) -> Token {
    Token {
        id: "t".into(),
        secret: Digest::default(),
        names: vec!["edge-*".into()],
        labels: BTreeMap::new(),
        uses,
        expires_unix_millis: u64::MAX,
    }
}

fn operator(request: &str, action: OperatorAction) -> Command {
    Command::Operator(OperatorRequest {
        groups: Vec::new(),
        request: request.into(),
        actor: "ann".into(),
        reason: String::new(),
        action,
    })
}

fn apply(fleet: &mut Fleet, command: Command) -> Result<Vec<CommandOutput>, Refused> {
    let entry = Entry { parent: fleet.revision(), at_unix_millis: 1, commands: vec![command] };
    fleet.apply(&entry)
}

#[test]
fn sources_are_limited() {
    let source = |number: usize| {
        let (source, url) = (format!("s{number}"), "https://h/x".into());
        Command::Source { source, url, reference: "main".into(), path: String::new(), verified: false }
    };
    let max = limits::SOURCES_MAX;
    let mut fleet = Fleet::new("h");
    // The root source is one more.
    (0..=max).for_each(|number| drop(apply(&mut fleet, source(number)).unwrap()));
    let refusal = apply(&mut fleet, source(max + 1)).unwrap_err().to_string();
    assert!(refusal.contains(&format!("at most {max} additional sources")), "{refusal}");
}

#[test]
fn enrollment_checks_name_key_and_use_count() {
    let mut fleet = Fleet::new("h");
    apply(&mut fleet, Command::Token(token(1))).unwrap();
    let enrol =
        |cluster: &str, key: u8| Command::Enrol { cluster: cluster.into(), token: "t".into(), key: Digest([key; 32]) };
    assert!(apply(&mut fleet, enrol("store-1", 1)).is_err(), "another name");
    apply(&mut fleet, enrol("edge-1", 1)).unwrap();
    apply(&mut fleet, enrol("edge-1", 1)).unwrap();
    assert!(apply(&mut fleet, enrol("edge-2", 2)).is_err(), "used up");
    assert!(apply(&mut fleet, enrol("edge-1", 3)).is_err(), "another key holds the name");
    let replace = OperatorRequest {
        groups: Vec::new(),
        request: "r".into(),
        actor: "ann".into(),
        reason: String::new(),
        action: OperatorAction::ReplaceCluster("edge-1".into()),
    };
    apply(&mut fleet, Command::Operator(replace)).unwrap();
    assert_eq!(fleet.clusters()["edge-1"].incarnation, 2);
    apply(&mut fleet, enrol("edge-1", 3)).unwrap();
}

#[test]
fn rejects_token_for_an_invalid_cluster_name() {
    let mut fleet = Fleet::new("h");
    let of = |name: &str| Command::Token(Token { names: vec![name.into()], ..token(1) });
    for wrong in ["Bad_Name", "a b", "["] {
        assert!(apply(&mut fleet, of(wrong)).is_err(), "{wrong}");
    }
    apply(&mut fleet, of("edge-{1,2}*")).unwrap();
}

#[test]
fn revoked_cluster_needs_a_newer_token() {
    let mut fleet = Fleet::new("h");
    let token = |id: &str| Command::Token(Token { id: id.into(), ..token(9) });
    let enrol = |token: &str, key| {
        let (cluster, key) = ("edge-1".into(), Digest([key; 32]));
        Command::Enrol { cluster, token: token.into(), key }
    };
    apply(&mut fleet, token("joined")).unwrap();
    apply(&mut fleet, token("unused")).unwrap();
    apply(&mut fleet, enrol("joined", 1)).unwrap();
    apply(&mut fleet, operator("r1", OperatorAction::RevokeCluster("edge-1".into()))).unwrap();
    for old in ["joined", "unused"] {
        let error = apply(&mut fleet, enrol(old, 1)).unwrap_err().to_string();
        assert!(error.contains("revoked") && error.contains("drover cluster join-token"), "{error}");
    }
    apply(&mut fleet, token("fresh")).unwrap();
    apply(&mut fleet, enrol("fresh", 1)).unwrap();
    assert!(!fleet.clusters()["edge-1"].revoked);
    // A replacement allows a new key, but not the old tokens.
    apply(&mut fleet, operator("r2", OperatorAction::ReplaceCluster("edge-1".into()))).unwrap();
    assert!(apply(&mut fleet, enrol("unused", 2)).is_err());
    apply(&mut fleet, enrol("fresh", 2)).unwrap();
}

#[test]
fn reused_cluster_name_gets_a_new_incarnation() {
    let mut fleet = Fleet::new("h");
    apply(&mut fleet, Command::Token(token(9))).unwrap();
    let enrol = Command::Enrol { cluster: "edge-1".into(), token: "t".into(), key: Digest([1; 32]) };
    apply(&mut fleet, enrol.clone()).unwrap();
    apply(&mut fleet, operator("r1", OperatorAction::ReplaceCluster("edge-1".into()))).unwrap();
    assert_eq!(fleet.clusters()["edge-1"].incarnation, 2);
    // A Hello from just before the replacement must not set the new cluster's UID.
    let late = Command::Attach {
        cluster: "edge-1".into(),
        session: 1,
        presented: 0,
        uid: "old".into(),
        incarnation: 0,
        backend: <_>::default(),
    };
    assert!(apply(&mut fleet, late).unwrap_err().to_string().contains("was replaced"));
    assert_eq!(fleet.clusters()["edge-1"].uid, None);
    apply(&mut fleet, operator("r2", OperatorAction::RemoveCluster("edge-1".into()))).unwrap();
    apply(&mut fleet, enrol).unwrap();
    assert_eq!(fleet.clusters()["edge-1"].incarnation, 3);
}

#[test]
fn refuses_entry_with_a_stale_parent() {
    let mut fleet = Fleet::new("h");
    let entry = Entry { parent: 7, at_unix_millis: 1, commands: vec![Command::Token(token(1))] };
    let before = fleet.clone();
    assert_eq!(fleet.apply(&entry), Err(Refused::StaleParent { made_from: 7, now: 0 }));
    assert_eq!(fleet, before);
}

#[test]
fn refused_command_undoes_its_whole_entry() {
    let mut fleet = Fleet::new("h");
    let commands = vec![
        Command::Token(token(1)),
        Command::Attach {
            cluster: "none".into(),
            session: 1,
            presented: 0,
            uid: String::new(),
            incarnation: 0,
            backend: <_>::default(),
        },
    ];
    let before = fleet.clone();
    assert!(fleet.apply(&Entry { parent: 0, at_unix_millis: 1, commands }).is_err());
    assert_eq!(fleet, before);
}

#[test]
fn repeated_request_returns_the_first_result() {
    let mut hub = Hub::new(&["a"]);
    let pair = hub.facts.variant("ConfigMap", &names(2));
    hub.publish("c1", &[("web", pair)]);
    hub.publish("c2", &[]);
    let first = hub.approve("web", "r1");
    let audit = hub.fleet.audit().len();
    assert_eq!(hub.approve("web", "r1"), first);
    assert_eq!(hub.fleet.audit().len(), audit);
}

#[test]
fn rejects_newer_formats() {
    assert!(Entry::decode(&[9, 1, 2]).is_err());
    assert!(Fleet::decode(&[9]).is_err());
    assert!(Entry::decode(&[]).is_err());
}
