//! Tests of status views: commits, holds and their messages.
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod holds;

use std::collections::BTreeMap;

use hub_core::state::command::{Command, OperatorAction, Quarantine};
use proto_model::{Health, ObjectProblem, ProblemParts, ProblemReason, Sync};

use super::test_world::{START_UNIX_MILLIS, World};
use super::*;

const SITE: &str = "site-0";
const WEB: &str = "main/web";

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

/// A [`World`] that settles after each change. Its first cluster and `main/web` are the subject.
struct Fixture {
    world: World,
    first_commit: String,
}

impl Fixture {
    /// One cluster, which has been given `main/web`.
    fn new() -> Self {
        Self::with_clusters(1)
    }

    fn with_clusters(size: usize) -> Self {
        let mut fixture = Self { world: World::new(1, size), first_commit: String::new() };
        fixture.first_commit = fixture.release(None);
        fixture
    }

    fn commit(&mut self) -> String {
        let commit = self.world.commit();
        self.world.settle();
        commit
    }

    fn release(&mut self, policy: Option<&'static str>) -> String {
        self.world.edit(WEB, 1, false, policy);
        self.commit()
    }

    fn remove(&mut self) -> String {
        self.world.bundles.clear();
        self.commit()
    }

    fn undeclare(&mut self) {
        self.world.declared = BTreeMap::new();
        self.world.declare();
    }

    fn act(&mut self, action: OperatorAction) {
        self.world.request(action);
        self.world.settle();
    }

    fn connect(&mut self, connected: bool) {
        self.world.connect(SITE, connected);
        self.world.replica.connections.get_mut(SITE).unwrap().seen_unix_millis = 7_000;
        self.world.settle();
    }

    fn see(&mut self, sync: Sync, health: Health, problem: Option<&str>) {
        self.world.report_problem(SITE, WEB, (sync, health), problem.map(reported_problem));
        self.world.settle();
    }

    fn cluster(&self, name: &str) -> ClusterView {
        clusters(&self.world.fleet, &self.world.replica, &[name.into()], &[WEB.into()]).remove(0)
    }

    fn defect(&mut self, since_unix_millis: Option<u64>) {
        let message = "web/drover.yaml:5: unknown field".into();
        self.world.replica.defects.insert("main/web".into(), Defect { message, reason: None, since_unix_millis });
    }

    fn bundle(&self) -> BundleView {
        self.cluster(SITE).bundles.remove(0)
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
    fixture.see(Sync::Applied, Health::Healthy, None);
    assert!(fixture.bundle().is_settled());
    assert_eq!(fixture.hold(), "none");
}

#[test]
fn commit_follows_the_head_while_content_is_unchanged() {
    let mut fixture = Fixture::new();
    let commits =
        |fixture: &Fixture| (fixture.bundle().commit.as_deref().map(str::to_owned), fixture.bundle().newest_commit);
    let first = Some(fixture.first_commit.clone());
    assert_eq!(commits(&fixture), (first.clone(), first.clone()));
    let unrelated = Some(fixture.commit());
    assert_eq!(commits(&fixture), (first.clone(), unrelated.clone()));
    fixture.connect(false);
    let second = Some(fixture.release(None));
    assert_eq!(commits(&fixture), (first, unrelated), "the last commit with the assigned content");
    fixture.connect(true);
    assert_eq!(commits(&fixture), (second.clone(), second));
}

#[test]
fn dependency_hold_uses_the_spoke_message() {
    let mut fixture = Fixture::new();
    let message = "waits for bundle main/db (healthy)";
    fixture.see(Sync::Waiting, Health::Progressing, Some(message));
    assert_eq!(fixture.hold(), format!("dependency 1 {message}"));
}

#[test]
fn owner_hold_uses_the_spoke_message() {
    let mut fixture = Fixture::new();
    for message in ["exists, not ours: ConfigMap shop/web", "belongs to bundle main/db of this cluster"] {
        fixture.see(Sync::Failed, Health::Degraded, Some(message));
        assert_eq!(fixture.hold(), format!("owner 1 {message}"));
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
    fixture.see(Sync::Applied, Health::Healthy, None);
    assert_eq!((fixture.hold().as_str(), fixture.bundle().health), ("none", Health::Healthy));
    fixture.connect(false);
    assert_eq!(fixture.hold(), "offline 7000 the spoke is not connected");
    assert_eq!((fixture.bundle().sync, fixture.bundle().health), (Sync::Applied, Health::Unknown));
}

#[test]
fn defect_holds_the_bundle_at_the_commit_that_introduced_it() {
    let mut fixture = Fixture::new();
    fixture.see(Sync::Applied, Health::Healthy, None);
    let unrelated = fixture.commit();
    assert_eq!((fixture.hold().as_str(), fixture.bundle().newest_commit.as_deref()), ("none", Some(&*unrelated)));
    fixture.defect(Some(8_000));
    let expected =
        "defect 8000 web/drover.yaml:5: unknown field (the cluster keeps its current release until this is fixed)";
    assert_eq!(fixture.hold(), expected);
    assert_eq!(fixture.bundle().newest_commit.as_deref(), Some(&*fixture.first_commit));
}

#[test]
fn guard_hold_lists_objects_and_the_approve_command() {
    let mut fixture = Fixture::new();
    fixture.remove();
    let hold = fixture.bundle().hold.as_deref().cloned().unwrap();
    assert_eq!(hold.kind, HoldKind::Guard);
    assert_eq!(hold.objects, ["ConfigMap shop/web-0"]);
    assert_eq!(
        hold.message,
        "held by the deletion guard: 1 object would be deleted, which is everything the bundle has in this \
             cluster (the limit maxEmptiedClusters is 0); review it, then run `drover rollout approve main/web --deletions`"
    );
}

#[test]
fn undeclared_quarantined_and_revoked_clusters_are_held() {
    let kind = |fixture: &Fixture| fixture.cluster(SITE).hold.map(|one| one.kind);
    let mut fixture = Fixture::new();
    fixture.undeclare();
    assert_eq!(kind(&fixture), Some(HoldKind::DeclarationRemoved));
    fixture.world.queue.push(Command::Quarantine {
        cluster: SITE.into(),
        reason: Quarantine::DuplicateIdentity,
        incarnation: 0,
    });
    fixture.world.settle();
    assert_eq!(kind(&fixture), Some(HoldKind::DuplicateIdentity));
    fixture.act(OperatorAction::RevokeCluster(SITE.into()));
    assert_eq!(kind(&fixture), Some(HoldKind::Revoked));
}

#[test]
fn too_old_nack_gives_a_spoke_too_old_hold() {
    let mut fixture = Fixture::new();
    fixture.world.replica.connections.get_mut(SITE).unwrap().nack = Some("spoke too old: binding 2".to_owned().into());
    assert!(fixture.hold().starts_with("spokeTooOld"));
}

#[test]
fn goal_needing_a_newer_spoke_names_the_next_step() {
    let mut fixture = Fixture::new();
    fixture.world.apply_rules = 2;
    fixture.release(None);
    let hold = fixture.hold();
    assert!(hold.starts_with("spokeTooOld") && hold.contains("version 2: the spoke supports version 1"), "{hold}");
}

#[test]
fn age_matches_the_displayed_status() {
    let mut fixture = Fixture::new();
    fixture.world.replica.since_unix_millis = Some(3_000);
    assert_eq!(fixture.bundle().since_unix_millis(), None, "no report yet");
    fixture.see(Sync::Applied, Health::Healthy, None);
    assert_eq!(fixture.bundle().since_unix_millis(), Some(3_000), "not the time in the last report");
    fixture.connect(false);
    assert_eq!(fixture.bundle().since_unix_millis(), Some(7_000), "Unknown since the last message");
    fixture.connect(true);
    assert_eq!(fixture.bundle().since_unix_millis(), Some(3_000), "reconnected with the same status");
}

#[test]
fn replaced_cluster_does_not_show_old_reports() {
    let mut fixture = Fixture::new();
    fixture.world.replica.since_unix_millis = Some(3_000);
    fixture.see(Sync::Waiting, Health::Progressing, Some("waits for bundle main/db (healthy)"));
    fixture.act(OperatorAction::ReplaceCluster(SITE.into()));
    let shown = fixture.bundle();
    assert_eq!((shown.sync, shown.since_unix_millis(), shown.report), (Sync::Pending, None, None));
    assert!(
        fixture.hold().starts_with(&format!("offline {} the cluster has not joined yet", START_UNIX_MILLIS + 1)),
        "{}",
        fixture.hold()
    );
}

/// The applied, healthy and held counts of the only bundle.
fn summary(fixture: &Fixture) -> (u64, u64, u64) {
    let all = bundles(&fixture.world.fleet, &fixture.world.replica, &BundleQuery::default());
    (all[0].applied, all[0].healthy, all[0].held)
}

#[test]
fn summary_counts_clusters() {
    let mut fixture = Fixture::new();
    assert_eq!(summary(&fixture), (0, 0, 0));
    fixture.see(Sync::Applied, Health::Healthy, None);
    let all = bundles(&fixture.world.fleet, &fixture.world.replica, &BundleQuery::default());
    assert_eq!((all[0].clusters, all[0].current, all[0].applied, all[0].healthy), (1, 1, 1, 1));
}

#[test]
fn summary_does_not_count_disconnected_clusters_as_healthy() {
    let mut fixture = Fixture::new();
    fixture.see(Sync::Applied, Health::Healthy, None);
    fixture.connect(false);
    assert_eq!(summary(&fixture), (1, 0, 1));
    fixture.world.replica.connections.clear();
    assert_eq!(summary(&fixture), (1, 0, 1));
}

#[test]
fn summary_counts_every_kind_of_hold() {
    let mut fixture = Fixture::new();
    fixture.see(Sync::Applied, Health::Healthy, None);
    assert_eq!(summary(&fixture).2, 0);
    fixture.defect(None);
    assert_eq!(summary(&fixture).2, 1, "a defect");
    fixture.see(Sync::Applied, Health::Degraded, None);
    assert_eq!(summary(&fixture).2, 1, "a defect, and not healthy");
    fixture.world.replica.defects.clear();
    assert_eq!(summary(&fixture).2, 0);
    fixture.see(Sync::Waiting, Health::Progressing, Some("waits for bundle main/db (healthy)"));
    assert_eq!(summary(&fixture).2, 1, "a dependency");
    fixture.see(Sync::Applied, Health::Healthy, None);
    fixture.remove();
    assert_eq!(summary(&fixture).2, 1, "the guard");
}

impl Fixture {
    fn suspensions(&self) -> Vec<String> {
        self.bundle().suspensions.into_iter().map(|one| one.message.into()).collect()
    }
}

#[test]
fn suspension_shows_end_actor_origin_and_resume_command() {
    let mut fixture = Fixture::new();
    fixture.see(Sync::Applied, Health::Healthy, None);
    fixture.act(OperatorAction::Suspend {
        cluster: SITE.into(),
        bundle: Some("main/web".into()),
        duration_millis: 3_600_000,
    });
    let message =
        "suspended until 2023-11-14T23:13:20Z by ann: an audit; run `drover resume site-0 main/web` to end it";
    let unconfirmed = format!("{message} (not yet confirmed by the spoke, which corrects drift until then)");
    assert_eq!((fixture.hold(), fixture.suspensions()), ("none".into(), vec![unconfirmed.clone()]));
    assert!(fixture.bundle().suspended);
    fixture.release(None);
    assert_eq!(fixture.hold(), format!("suspended {} {unconfirmed}", START_UNIX_MILLIS + 1));
    // The bundle is also suspended in the cluster, as reported by the spoke.
    fixture.see(Sync::Applied, Health::Healthy, Some("is suspended until 1970-01-01T02:00:00Z by root: night"));
    let local = "suspended in the cluster until 1970-01-01T02:00:00Z by root: night; run `drover-spoke resume` there \
             to end it";
    assert_eq!(fixture.suspensions(), [message, local]);
    fixture.act(OperatorAction::Resume { cluster: SITE.into(), bundle: Some("main/web".into()) });
    assert_eq!(fixture.hold(), format!("suspended ? {local}"));
}

#[test]
fn suspension_of_a_cluster_covers_its_bundles() {
    let mut fixture = Fixture::new();
    fixture.see(Sync::Applied, Health::Healthy, None);
    fixture.act(OperatorAction::Suspend { cluster: SITE.into(), bundle: None, duration_millis: 3_600_000 });
    assert!(fixture.bundle().suspended);
    assert!(
        fixture.suspensions()[0].contains("by ann (whole cluster): an audit; run `drover resume site-0` to end it")
    );
    let cluster = fixture.cluster(SITE);
    assert_eq!(cluster.hold.map(|hold| hold.kind), Some(HoldKind::Suspended));
}

#[test]
fn removal_hold_shows_what_it_waits_for() {
    let mut fixture = Fixture::new();
    fixture.undeclare();
    fixture.act(OperatorAction::Leave { cluster: SITE.into(), deletes_objects: false });
    assert!(
        fixture
            .hold()
            .starts_with(&format!("leaving {} the cluster is being removed: its objects stay", START_UNIX_MILLIS + 1)),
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
