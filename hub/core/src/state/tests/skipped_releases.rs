//! Tests that prune policies reach the clusters that never get the release which has them, and what the guard counts.

use hub_desired::goal::StageRole;
use hub_desired::removals::Removals;
use proto_model::annotations::Prune;

use super::rollout::{CANARY, RolloutFixture};
use super::*;

const ONE_WAVE: &str = r#"{"waves": [{"maxConcurrent": 9}]}"#;

fn object(api_version: &str, kind: &str, name: &str) -> Identity {
    Identity { kind: GroupKind::of(api_version, kind), namespace: "shop".into(), name: name.into() }
}

fn marked() -> Identity {
    object("v1", "ConfigMap", "object-1")
}

impl Hub {
    /// What the move of a cluster to the head would remove.
    fn removals_at_head(&self, name: &str, cluster: ClusterId) -> Arc<Removals> {
        let bundle = self.bundle(name);
        let at_head = bundle.with_goal(bundle.goals.latest_goal().clone());
        guard::removals_for(&self.fleet, (&format!("main/{name}"), &at_head), cluster, &self.facts).unwrap()
    }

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

/// Three clusters that run the marked object without a prune policy.
fn start(policy: &str) -> RolloutFixture {
    let mut hub = Hub::new(&["a", "b", "c"]);
    let first = hub.release(Some(Prune::Delete), 1);
    hub.publish("c1", &[("web", first)]);
    hub.policy = Some(Arc::new(serde_json::from_str(policy).unwrap()));
    let mut fixture = RolloutFixture::over(hub);
    pass(&mut fixture, &["a", "b", "c"]);
    fixture
}

/// Lets these clusters report their assignment as healthy, and a soak end.
fn pass(fixture: &mut RolloutFixture, clusters: &[&str]) {
    fixture.advance(0);
    for name in clusters {
        let number = fixture.hub.fleet.clusters()[*name].number;
        let assigned = fixture.hub.fleet.assigned(&fixture.hub.bundle("web"), number);
        assigned.into_iter().for_each(|pair| fixture.report_healthy(name, pair));
    }
    fixture.advance(11);
}

/// Cluster `c` is offline for these releases.
fn missed(policies: &[Option<Prune>]) -> RolloutFixture {
    let mut fixture = start(ONE_WAVE);
    let first = fixture.hub.bundle("web").assigned().get(&2).copied();
    fixture.set_offline(&["c"]);
    for (version, prune) in (2..).zip(policies) {
        let pair = fixture.hub.release(*prune, version);
        fixture.hub.publish(&format!("c{version}"), &[("web", pair)]);
        pass(&mut fixture, &["a", "b"]);
    }
    assert_eq!(fixture.hub.bundle("web").assigned().get(&2).copied(), first);
    fixture
}

fn reconnect(fixture: &mut RolloutFixture) -> Arc<Bundle> {
    fixture.set_offline(&[]);
    fixture.advance(1);
    fixture.hub.bundle("web")
}

#[test]
fn keep_reaches_a_cluster_that_was_offline() {
    let mut fixture = missed(&[Some(Prune::Keep), None, None]);
    assert!(reconnect(&mut fixture).has_goal(2));
    assert!(fixture.hub.orphans_marked("web", 2), "{:?}", fixture.hub.bundle("web").assignments.permit(2));
}

#[test]
fn keep_that_git_took_back_does_not() {
    let mut fixture = missed(&[Some(Prune::Keep), Some(Prune::Delete), None]);
    assert_eq!(reconnect(&mut fixture).assignments.permit(2).deletions, 1);
}

#[test]
fn confirm_reaches_a_cluster_that_was_offline() {
    let mut fixture = missed(&[Some(Prune::Confirm), None]);
    assert_eq!(fixture.hub.removals_at_head("web", 2).confirms, 1);
    let bundle = reconnect(&mut fixture);
    assert!(!bundle.has_goal(2));
    assert!(bundle.deletions.held().contains_key(&2));
}

#[test]
fn a_deletion_from_forgotten_releases_needs_an_approval() {
    let mut policies = vec![Some(Prune::Keep)];
    policies.resize(limits::RELEASES_KEPT + 5, None);
    let mut fixture = missed(&policies);
    assert_eq!(fixture.hub.removals_at_head("web", 2).unverified, [marked()].into());
    assert!(reconnect(&mut fixture).deletions.held().contains_key(&2));
}

#[test]
fn keep_holds_when_the_whole_bundle_is_removed() {
    let mut fixture = missed(&[Some(Prune::Keep)]);
    fixture.hub.publish("gone", &[]);
    assert_eq!(fixture.hub.removals_at_head("web", 2).kept, [marked()]);
    let permit = reconnect(&mut fixture).assignments.permit(2);
    assert!(permit.orphans(&marked()) && permit.deletions == 1, "{permit:?}");
}

#[test]
fn keep_holds_when_a_newer_commit_replaces_its_rollout() {
    let mut fixture = start(CANARY);
    for (version, prune) in [(2, Some(Prune::Keep)), (3, Some(Prune::Keep)), (4, None)] {
        let pair = fixture.hub.release(prune, version);
        fixture.hub.publish(&format!("c{version}"), &[("web", pair)]);
    }
    for _ in 0..10 {
        pass(&mut fixture, &["a", "b", "c"]);
        let bundle = fixture.hub.bundle("web");
        assert!((0..3).all(|cluster| bundle.assignments.permit(cluster).deletions == 0));
    }
    assert!(fixture.hub.bundle("web").is_at_goal());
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
    let first = hub.release(Some(Prune::Delete), 1);
    for (version, prune) in [(1, Some(Prune::Delete)), (2, Some(Prune::Keep)), (3, None)] {
        let pair = hub.release(prune, version);
        // The first commit installs both bundles at once. `dev` proves none of the others.
        let stage = |cluster: ClusterId, role| DesiredBundle {
            goal: vec![(pair, [cluster].into())],
            stage: (version > 1).then_some(role),
            policy: (version > 1).then(|| Arc::new(serde_json::from_str(ONE_WAVE).unwrap())),
            ..DesiredBundle::default()
        };
        let stages = [("dev", stage(0, StageRole::First)), ("prod", stage(1, StageRole::After("main/dev".into())))];
        let bundles = stages.map(|(name, bundle)| (format!("main/{name}"), bundle)).into();
        let head = publish::Head { source: "main".into(), commit: format!("c{version}"), bundles, ..<_>::default() };
        publish::publish(&hub.fleet, &head).into_iter().for_each(|command| hub.queue.push(command));
        hub.run();
    }
    assert_eq!(hub.fleet.assigned(&hub.bundle("prod"), 1), Some(first));
    let removals = hub.removals_at_head("prod", 1);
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
