//! Tests that prune policies reach the clusters that never get the release which has them, and what the guard counts.

use hub_desired::goal::StageRole;
use proto_model::annotations::Prune;

use super::rollout::{CANARY, RolloutFixture};
use super::*;

fn object(api_version: &str, kind: &str, name: &str) -> Identity {
    Identity { kind: GroupKind::of(api_version, kind), namespace: "shop".into(), name: name.into() }
}

/// The second object of the fixture's first release.
fn marked() -> Identity {
    object("v1", "ConfigMap", "object-1")
}

impl Hub {
    /// `None` leaves the marked object out. `version` makes the content differ.
    fn release(&mut self, prune: Option<Prune>, version: u32) -> Pair {
        let mut objects: Identities = [object("v1", "ConfigMap", "object-0")].into_iter().collect();
        objects.objects.extend(prune.map(|prune| (marked(), prune)));
        self.facts.of(Identities { namespace: Some(format!("v{version}")), ..objects })
    }

    fn orphans_marked(&self, bundle: &str, cluster: ClusterId) -> bool {
        let permit = self.bundle(bundle).assignments.permit(cluster);
        permit.orphans(&marked()) && permit.deletions == 0
    }
}

/// Lets all clusters that are assigned something pass, until the rollouts have ended.
fn roll_out(fixture: &mut RolloutFixture, clusters: &[&str]) {
    for _ in 0..6 {
        for name in clusters {
            let number = fixture.hub.fleet.clusters()[*name].number;
            let assigned = fixture.hub.fleet.assigned(&fixture.hub.bundle("web"), number);
            assigned.into_iter().for_each(|pair| fixture.report_healthy(name, pair));
        }
        fixture.advance(11);
    }
}

/// Cluster `c` is offline for these releases.
fn missed(policies: &[Option<Prune>]) -> RolloutFixture {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    fixture.set_offline(&["c"]);
    for (version, prune) in (2..).zip(policies) {
        let pair = fixture.hub.release(*prune, version);
        fixture.hub.publish(&format!("c{version}"), &[("web", pair)]);
        roll_out(&mut fixture, &["a", "b"]);
    }
    fixture
}

#[test]
fn keep_reaches_a_cluster_that_was_offline() {
    let mut fixture = missed(&[Some(Prune::Keep), None, None]);
    fixture.set_offline(&[]);
    assert!(fixture.hub.bundle("web").has_goal(2) && fixture.hub.orphans_marked("web", 2));
}

#[test]
fn keep_that_git_took_back_does_not() {
    let mut fixture = missed(&[Some(Prune::Keep), Some(Prune::Delete), None]);
    fixture.set_offline(&[]);
    assert_eq!(fixture.hub.bundle("web").assignments.permit(2).deletions, 1);
}

#[test]
fn confirm_reaches_a_cluster_that_was_offline() {
    let mut fixture = missed(&[Some(Prune::Confirm), None]);
    fixture.hub.approve("web", "r1");
    roll_out(&mut fixture, &["a", "b"]);
    fixture.set_offline(&[]);
    assert!(!fixture.hub.bundle("web").has_goal(2) && fixture.hub.bundle("web").deletions.held().contains_key(&2));
}

#[test]
fn a_deletion_from_forgotten_releases_needs_an_approval() {
    let mut policies = vec![None; 3 * limits::RELEASES_KEPT];
    policies[0] = Some(Prune::Keep);
    let mut fixture = missed(&policies);
    fixture.set_offline(&[]);
    assert!(fixture.hub.bundle("web").deletions.held().contains_key(&2));
}

#[test]
fn keep_holds_when_the_whole_bundle_is_removed() {
    let mut fixture = missed(&[Some(Prune::Keep)]);
    fixture.hub.publish("gone", &[]);
    fixture.set_offline(&[]);
    fixture.advance(11);
    let bundle = fixture.hub.bundle("web");
    let removals = guard::removals_for(&fixture.hub.fleet, ("main/web", &bundle), 2, &fixture.hub.facts).unwrap();
    assert!(bundle.assignments.permit(2).orphans(&marked()) || removals.kept == [marked()]);
}

#[test]
fn keep_holds_when_a_newer_commit_replaces_its_rollout() {
    let (mut fixture, _) = RolloutFixture::new(CANARY);
    for (commit, prune) in [("c2", Some(Prune::Keep)), ("c3", Some(Prune::Keep)), ("c4", None)] {
        let pair = fixture.hub.release(prune, commit.as_bytes()[1].into());
        fixture.hub.publish(commit, &[("web", pair)]);
    }
    roll_out(&mut fixture, &["a", "b", "c"]);
    let bundle = fixture.hub.bundle("web");
    assert!(bundle.is_at_goal() && (0..3).all(|cluster| bundle.assignments.permit(cluster).deletions == 0));
}

#[test]
fn keep_holds_if_it_was_assigned_and_never_applied() {
    for is_applied in [false, true] {
        let mut hub = Hub::new(&["a"]);
        for (version, prune) in [(1, Some(Prune::Delete)), (2, Some(Prune::Keep)), (3, None)] {
            let pair = hub.release(prune, version);
            hub.publish(&format!("c{version}"), &[("web", pair)]);
            if version == 1 || version == 2 && is_applied {
                hub.report("a", "web", hub.generation("a"), Some(pair));
            }
        }
        assert_eq!(hub.orphans_marked("web", 0), !is_applied);
    }
}

#[test]
fn keep_reaches_a_stage_that_skipped_the_commit() {
    let mut hub = Hub::new(&["a", "b"]);
    for (version, prune) in [(1, Some(Prune::Delete)), (2, Some(Prune::Keep)), (3, None)] {
        let pair = hub.release(prune, version);
        let stage = |cluster: ClusterId, role| DesiredBundle {
            goal: vec![(pair, [cluster].into())],
            stage: Some(role),
            policy: Some(Arc::new(serde_json::from_str(r#"{"waves": [{}]}"#).unwrap())),
            ..DesiredBundle::default()
        };
        let stages = [("dev", stage(0, StageRole::First)), ("prod", stage(1, StageRole::After("main/dev".into())))];
        let bundles = stages.map(|(name, bundle)| (format!("main/{name}"), bundle)).into();
        let head = publish::Head { source: "main".into(), commit: format!("c{version}"), bundles, ..<_>::default() };
        publish::publish(&hub.fleet, &head).into_iter().for_each(|command| hub.queue.push(command));
        hub.run();
        if version == 1 {
            hub.report("a", "dev", hub.generation("a"), Some(pair));
            hub.report("b", "prod", hub.generation("b"), Some(pair));
        }
    }
    let prod = hub.bundle("prod");
    assert!(prod.assigned().contains_key(&1));
    let promoted = prod.with_goal(prod.goals.latest_goal().clone());
    let removals = guard::removals_for(&hub.fleet, ("main/prod", &promoted), 1, &hub.facts).unwrap();
    assert_eq!((&*removals.objects, &*removals.kept), (&[][..], &[marked()][..]));
}

#[test]
fn a_job_named_by_version_ships_all_day() {
    let mut hub = Hub::new(&["a"]);
    for version in 0..9 {
        let objects = [object("batch/v1", "Job", &format!("migrate-v{version}")), marked()];
        let pair = hub.facts.of(objects.into_iter().collect());
        hub.publish(&format!("c{version}"), &[("web", pair)]);
        assert!(hub.bundle("web").is_at_goal(), "{version}");
    }
}

#[test]
fn a_namespace_in_use_is_orphaned_without_an_approval() {
    let mut hub = Hub::new(&["a"]);
    let namespace = Identity { namespace: String::new(), ..object("v1", "Namespace", "shop") };
    let releases = [vec![namespace.clone(), marked()], vec![marked()], vec![namespace.clone(), marked()]];
    for (version, objects) in releases.into_iter().enumerate() {
        let pair = hub.facts.of(objects.into_iter().collect());
        hub.publish(&format!("c{version}"), &[("web", pair)]);
        let bundle = hub.bundle("web");
        assert!(bundle.is_at_goal());
        assert_eq!(bundle.assignments.permit(0).orphans(&namespace), version == 1);
        assert_eq!(bundle.assignments.permit(0).keep.is_empty(), version != 1);
    }
}
