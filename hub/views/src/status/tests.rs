//! Tests of status views: commits, holds and their messages.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod rollout_holds;

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::planner::guard::Facts;
use hub_core::publish::{self, DesiredBundle};
use hub_core::state::Fleet;
use hub_core::state::command::{
    Command, Entry, Observation, Observations, Observed, OperatorAction, OperatorRequest, Quarantine,
};
use hub_desired::goal::Pair;
use hub_desired::removals::Identities;
use proto_model::{Digest, GroupKind, Health, Identity, ObjectProblem, ProblemParts, ProblemReason, Report, Sync};

use super::*;

/// With the fields that a spoke sends beside this message.
fn reported_problem(message: &str) -> ObjectProblem {
    let mut problem = ObjectProblem::new(None, false, message.into());
    if let Some(detail) = message.strip_prefix("is suspended until ") {
        problem.reason = Some(ProblemReason::SuspendedLocally);
        problem.parts = Some(Box::new(ProblemParts { detail: detail.into(), ..ProblemParts::default() }));
    } else if message.starts_with("exists, not ours") {
        problem.reason = Some(ProblemReason::NotOwned);
    } else if message.starts_with("belongs to bundle") {
        problem.reason = Some(ProblemReason::OwnedByBundle);
    }
    problem
}

struct Fixture {
    fleet: Fleet,
    connections: BTreeMap<String, Connection>,
    reports: BTreeMap<(String, String), Arc<Report>>,
    since: BTreeMap<String, u64>,
    defects: BTreeMap<String, Defect>,
}

impl Default for Fixture {
    fn default() -> Self {
        Self {
            fleet: Fleet::new("h"),
            connections: BTreeMap::new(),
            reports: BTreeMap::new(),
            since: BTreeMap::new(),
            defects: BTreeMap::new(),
        }
    }
}

impl Facts for Fixture {
    fn required_rules(&self, variant: &Digest) -> Option<u32> {
        Some(if *variant == pair("new feature").variant { 2 } else { 0 })
    }

    fn identities(&self, _: &Pair) -> Option<Arc<Identities>> {
        let identity =
            Identity { kind: GroupKind::of("v1", "ConfigMap"), namespace: "shop".into(), name: "web".into() };
        Some(Arc::new([identity].into_iter().collect()))
    }
}

impl StatusSource for Fixture {
    fn connection(&self, cluster: &str) -> Option<Connection> {
        self.connections.get(cluster).cloned()
    }
    fn report(&self, cluster: &str, bundle: &str) -> Option<Arc<Report>> {
        self.reports.get(&(cluster.to_owned(), bundle.to_owned())).cloned()
    }
    fn since_unix_millis(&self, _: &str, bundle: &str) -> Option<u64> {
        self.since.get(bundle).copied()
    }
    fn defects(&self, _: &Digest) -> BTreeMap<String, Defect> {
        self.defects.clone()
    }
}

fn pair(name: &str) -> Pair {
    Pair { variant: Digest::of(name.as_bytes()), variables: Digest::default() }
}

impl Fixture {
    /// One declared cluster `a`, connected and joined, with bundle `main/web` published.
    fn new() -> Self {
        let mut fixture = Self::default();
        fixture.apply(Command::Source {
            source: "main".into(),
            url: "/r".into(),
            reference: "main".into(),
            path: String::new(),
            verified: false,
        });
        let declared = BTreeMap::from([("a".to_owned(), BTreeMap::new())]);
        fixture.apply(publish::declare(&fixture.fleet, "main", &declared).unwrap());
        fixture.fleet.edit_for_test().clusters.get_mut("a").unwrap().key = Some(Digest::default());
        fixture.publish("c1", Some("v1"));
        fixture.move_all();
        fixture.connect(true);
        fixture
    }

    fn apply(&mut self, command: Command) {
        let entry = Entry { parent: self.fleet.revision(), at_unix_millis: 5_000, commands: vec![command] };
        let entry = self.fleet.decide(entry);
        self.fleet.apply(&entry).unwrap();
    }

    fn publish(&mut self, commit: &str, variant: Option<&str>) {
        let wanted = |variant| DesiredBundle {
            path: "web".into(),
            goal: vec![(pair(variant), [0].into())],
            ..DesiredBundle::default()
        };
        let head = publish::Head {
            source: "main".into(),
            commit: commit.into(),
            bundles: variant.map(|variant| ("main/web".to_owned(), wanted(variant))).into_iter().collect(),
            ..publish::Head::default()
        };
        for command in publish::publish(&self.fleet, &head) {
            self.apply(command);
        }
    }

    fn move_all(&mut self) {
        let moves = hub_core::state::command::BundleMoves {
            bundle: "main/web".into(),
            clusters: hub_desired::goal::Bits([0].into()),
            ..hub_core::state::command::BundleMoves::default()
        };
        self.apply(Command::Move(moves));
    }

    fn connect(&mut self, connected: bool) {
        let connection = Connection { connected, seen_unix_millis: 7_000, ..Connection::default() };
        self.connections.insert("a".into(), connection);
    }

    fn see(&mut self, variant: &str, sync: Sync, health: Health, problem: Option<&str>) {
        let generation = self.fleet.clusters()["a"].generation;
        // A spoke reports both the flag and the details of a local suspension.
        let suspended = problem.is_some_and(|text| text.starts_with("is suspended"));
        let flags = u16::from(suspended) << 1;
        self.apply(Command::Observe(Observations {
            bundles: vec!["main/web".into()],
            items: vec![Observation { cluster: 0, bundle: 0, generation, status: Some(Observed(sync, health, flags)) }],
        }));
        let problems = problem.map(reported_problem);
        let report = Report {
            bundle: "main/web".into(),
            generation,
            variant: Some(pair(variant).variant),
            variables: Digest::default(),
            sync,
            health,
            drifted: false,
            suspended,
            installed: true,
            objects: 1,
            problems: problems.into_iter().collect(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 9_000,
        };
        self.reports.insert(("a".into(), "main/web".into()), Arc::new(report));
    }

    fn defect(&mut self, since_unix_millis: Option<u64>) {
        let message = "web/drover.yaml:5: unknown field".into();
        self.defects.insert("main/web".into(), Defect { message, reason: None, since_unix_millis });
    }

    fn bundle(&self) -> BundleView {
        clusters(&self.fleet, self, &[], &[]).remove(0).bundles.remove(0)
    }

    /// The hold as one line: kind, since, message.
    fn hold(&self) -> String {
        self.bundle().hold.as_deref().cloned().map_or_else(
            || "none".into(),
            |hold| {
                let since = hold.since_unix_millis.map_or("?".into(), |at| at.to_string());
                format!("{} {since} {}", hold.kind.as_str(), hold.message)
            },
        )
    }
}

#[test]
fn settled_bundle_has_no_hold() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    assert!(fixture.bundle().is_settled());
    assert_eq!(fixture.hold(), "none");
}

#[test]
fn commit_follows_the_head_while_content_is_unchanged() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.bundle().newest_commit.as_deref(), Some("c1"));
    fixture.publish("c2", Some("v1"));
    assert_eq!(fixture.bundle().newest_commit.as_deref(), Some("c2"));
    fixture.publish("c3", Some("v2"));
    assert_eq!(fixture.bundle().newest_commit.as_deref(), Some("c1"), "the commit that brought this content");
    fixture.move_all();
    assert_eq!(fixture.bundle().newest_commit.as_deref(), Some("c3"));
    fixture.publish("c4", Some("v2"));
    fixture.publish("c5", None);
    assert_eq!(fixture.bundle().newest_commit.as_deref(), Some("c3"), "the commit that brought this content");
}

#[test]
fn dependency_hold_uses_the_spoke_message() {
    let mut fixture = Fixture::new();
    let message = "waits for bundle main/db (healthy)";
    fixture.see("v1", Sync::Waiting, Health::Progressing, Some(message));
    assert_eq!(fixture.hold(), format!("dependency 9000 {message}"));
}

#[test]
fn owner_hold_uses_the_spoke_message() {
    let mut fixture = Fixture::new();
    for message in ["exists, not ours: ConfigMap shop/web", "belongs to bundle main/db of this cluster"] {
        fixture.see("v1", Sync::Failed, Health::Degraded, Some(message));
        assert_eq!(fixture.hold(), format!("owner 9000 {message}"));
    }
}

#[test]
fn offline_hold_starts_at_the_last_message() {
    let mut fixture = Fixture::new();
    fixture.connect(false);
    assert_eq!(fixture.hold(), "offline 7000 the spoke is not connected");
}

#[test]
fn health_is_unknown_while_disconnected() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    assert_eq!((fixture.hold().as_str(), fixture.bundle().health), ("none", Health::Healthy));
    fixture.connect(false);
    assert_eq!(fixture.hold(), "offline 7000 the spoke is not connected");
    assert_eq!((fixture.bundle().sync, fixture.bundle().health), (Sync::Applied, Health::Unknown));
}

#[test]
fn defect_holds_the_bundle_at_the_commit_that_introduced_it() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    fixture.publish("c2", Some("v1"));
    assert_eq!((fixture.hold().as_str(), fixture.bundle().newest_commit.as_deref()), ("none", Some("c2")));
    fixture.defect(Some(8_000));
    let expected =
        "defect 8000 web/drover.yaml:5: unknown field (the cluster keeps its current release until this is fixed)";
    assert_eq!(fixture.hold(), expected);
    assert_eq!(fixture.bundle().newest_commit.as_deref(), Some("c1"));
}

#[test]
fn guard_hold_lists_objects_and_the_approve_command() {
    let mut fixture = Fixture::new();
    fixture.publish("c2", None);
    let moves = hub_core::state::command::BundleMoves {
        bundle: "main/web".into(),
        held: vec![(1, hub_desired::goal::Bits([0].into()))],
        ..hub_core::state::command::BundleMoves::default()
    };
    fixture.apply(Command::Move(moves));
    let hold = fixture.bundle().hold.as_deref().cloned().unwrap();
    assert_eq!(hold.kind, HoldKind::Guard);
    assert_eq!(hold.objects, ["ConfigMap shop/web"]);
    assert_eq!(
        hold.message,
        "held by the deletion guard: 1 object would be deleted, which is everything the bundle has in this \
             cluster (the limit maxEmptiedClusters is 0); review it, then run `drover rollout approve main/web --deletions`"
    );
}

#[test]
fn undeclared_quarantined_and_revoked_clusters_are_held() {
    let kind = |fixture: &Fixture| clusters(&fixture.fleet, fixture, &[], &[]).remove(0).hold.map(|one| one.kind);
    let mut fixture = Fixture::new();
    fixture.apply(publish::declare(&fixture.fleet, "main", &BTreeMap::new()).unwrap());
    assert_eq!(kind(&fixture), Some(HoldKind::DeclarationRemoved));
    fixture.apply(Command::Quarantine { cluster: "a".into(), reason: Quarantine::DuplicateIdentity, incarnation: 0 });
    assert_eq!(kind(&fixture), Some(HoldKind::DuplicateIdentity));
    fixture.fleet.edit_for_test().clusters.get_mut("a").unwrap().revoked = true;
    assert_eq!(kind(&fixture), Some(HoldKind::Revoked));
}

#[test]
fn too_old_nack_gives_a_spoke_too_old_hold() {
    let mut fixture = Fixture::new();
    fixture.connections.get_mut("a").unwrap().nack = Some("spoke too old: binding 2".to_owned().into());
    assert!(fixture.hold().starts_with("spokeTooOld"));
}

#[test]
fn goal_needing_a_newer_spoke_names_the_next_step() {
    let mut fixture = Fixture::new();
    fixture.publish("c2", Some("new feature"));
    let hold = fixture.hold();
    assert!(hold.starts_with("spokeTooOld") && hold.contains("version 2: the spoke supports version 1"), "{hold}");
}

#[test]
fn age_matches_the_displayed_status() {
    let mut fixture = Fixture::new();
    fixture.since.insert("main/web".into(), 3_000);
    assert_eq!(fixture.bundle().since_unix_millis(), None, "no report yet");
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    assert_eq!(fixture.bundle().since_unix_millis(), Some(3_000), "not the time in the last report");
    fixture.connect(false);
    assert_eq!(fixture.bundle().since_unix_millis(), Some(7_000), "Unknown since the last message");
    fixture.connect(true);
    assert_eq!(fixture.bundle().since_unix_millis(), Some(3_000), "reconnected with the same status");
}

#[test]
fn replaced_cluster_does_not_show_old_reports() {
    let mut fixture = Fixture::new();
    fixture.since.insert("main/web".into(), 3_000);
    fixture.see("v1", Sync::Waiting, Health::Progressing, Some("waits for bundle main/db (healthy)"));
    let (request, actor, reason) = ("r".into(), "w".into(), String::new());
    let operator_request = OperatorRequest {
        groups: Vec::new(),
        request,
        actor,
        reason,
        action: OperatorAction::ReplaceCluster("a".into()),
    };
    let commands = vec![Command::Operator(operator_request)];
    fixture.fleet.apply(&Entry { parent: fixture.fleet.revision(), at_unix_millis: 6_000, commands }).unwrap();
    let shown = fixture.bundle();
    assert_eq!((shown.sync, shown.since_unix_millis(), shown.report), (Sync::Pending, None, None));
    assert!(fixture.hold().starts_with("offline 6000 the cluster has not joined yet"), "{}", fixture.hold());
}

/// The applied, healthy and held counts of the only bundle.
fn summary(fixture: &Fixture) -> (u64, u64, u64) {
    let all = bundles(&fixture.fleet, fixture, &BundleQuery::default());
    (all[0].applied, all[0].healthy, all[0].held)
}

#[test]
fn summary_counts_clusters() {
    let mut fixture = Fixture::new();
    assert_eq!(summary(&fixture), (0, 0, 0));
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    let all = bundles(&fixture.fleet, &fixture, &BundleQuery::default());
    assert_eq!((all[0].clusters, all[0].current, all[0].applied, all[0].healthy), (1, 1, 1, 1));
}

#[test]
fn summary_does_not_count_disconnected_clusters_as_healthy() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    fixture.connect(false);
    assert_eq!(summary(&fixture), (1, 0, 1));
    fixture.connections.clear();
    assert_eq!(summary(&fixture), (1, 0, 1));
}

#[test]
fn summary_counts_every_kind_of_hold() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    assert_eq!(summary(&fixture).2, 0);
    fixture.defect(None);
    assert_eq!(summary(&fixture).2, 1, "a defect");
    fixture.see("v1", Sync::Applied, Health::Degraded, None);
    assert_eq!(summary(&fixture).2, 1, "a defect, and not healthy");
    fixture.defects.clear();
    assert_eq!(summary(&fixture).2, 0);
    fixture.see("v1", Sync::Waiting, Health::Progressing, Some("waits for bundle main/db (healthy)"));
    assert_eq!(summary(&fixture).2, 1, "a dependency");
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    fixture.publish("c2", None);
    assert_eq!(summary(&fixture).2, 0, "being removed");
    let held = vec![(1, hub_desired::goal::Bits([0].into()))];
    let moves = hub_core::state::command::BundleMoves { bundle: "main/web".into(), held, ..Default::default() };
    fixture.apply(Command::Move(moves));
    assert_eq!(summary(&fixture).2, 1, "the guard");
}

impl Fixture {
    fn act(&mut self, action: OperatorAction) {
        let request = format!("r{}", self.fleet.requests().len());
        self.apply(Command::Operator(OperatorRequest {
            groups: Vec::new(),
            request,
            actor: "ada".into(),
            reason: "an audit".into(),
            action,
        }));
    }

    fn suspensions(&self) -> Vec<String> {
        self.bundle().suspensions.into_iter().map(|one| one.message.into()).collect()
    }
}

#[test]
fn suspension_shows_end_actor_origin_and_resume_command() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    fixture.act(OperatorAction::Suspend {
        cluster: "a".into(),
        bundle: Some("main/web".into()),
        duration_millis: 3_600_000,
    });
    let message = "suspended until 1970-01-01T01:00:05Z by ada: an audit; run `drover resume a main/web` to end it";
    let unconfirmed = format!("{message} (not yet confirmed by the spoke, which corrects drift until then)");
    assert_eq!((fixture.hold(), fixture.suspensions()), ("none".into(), vec![unconfirmed.clone()]));
    assert!(fixture.bundle().suspended);
    fixture.publish("c2", Some("v2"));
    assert_eq!(fixture.hold(), format!("suspended 5000 {unconfirmed}"));
    // The bundle is also suspended in the cluster, as reported by the spoke.
    fixture.see("v1", Sync::Applied, Health::Healthy, Some("is suspended until 1970-01-01T02:00:00Z by root: night"));
    let local = "suspended in the cluster until 1970-01-01T02:00:00Z by root: night; run `drover-spoke resume` there \
             to end it";
    assert_eq!(fixture.suspensions(), [message, local]);
    fixture.act(OperatorAction::Resume { cluster: "a".into(), bundle: Some("main/web".into()) });
    assert_eq!(fixture.hold(), format!("suspended ? {local}"));
}

#[test]
fn suspension_of_a_cluster_covers_its_bundles() {
    let mut fixture = Fixture::new();
    fixture.see("v1", Sync::Applied, Health::Healthy, None);
    fixture.act(OperatorAction::Suspend { cluster: "a".into(), bundle: None, duration_millis: 3_600_000 });
    assert!(fixture.bundle().suspended);
    assert!(fixture.suspensions()[0].contains("by ada (whole cluster): an audit; run `drover resume a` to end it"));
    let cluster = clusters(&fixture.fleet, &fixture, &[], &[]).remove(0);
    assert_eq!(cluster.hold.map(|hold| hold.kind), Some(HoldKind::Suspended));
}

#[test]
fn removal_hold_shows_what_it_waits_for() {
    let mut fixture = Fixture::new();
    fixture.apply(publish::declare(&fixture.fleet, "main", &BTreeMap::new()).unwrap());
    fixture.act(OperatorAction::Leave { cluster: "a".into(), deletes_objects: false });
    assert!(
        fixture.hold().starts_with("leaving 5000 the cluster is being removed: its objects stay"),
        "{}",
        fixture.hold()
    );
    assert_eq!(fixture.bundle().sync, Sync::Removing);
    fixture.connect(false);
    assert!(
        fixture.hold().contains("the spoke is not connected, so this waits until it reconnects"),
        "{}",
        fixture.hold()
    );
}
