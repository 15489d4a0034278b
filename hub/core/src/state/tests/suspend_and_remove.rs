//! Tests of suspensions and cluster removal.

use hub_desired::goal::Bits;
use proto_model::suspend::CLUSTER;

use super::*;
use crate::planner::guard::InvalidMove;
use crate::state::command::{BulkSuspension, BundleMoves, RolloutAction};

const HOUR: u64 = 3_600_000;

impl Hub {
    pub(super) fn request(&mut self, action: OperatorAction) -> Result<String, Refused> {
        let request = format!("request-{}", self.fleet.requests().len());
        let operator_request =
            OperatorRequest { groups: Vec::new(), request, actor: "ada".into(), reason: "an audit".into(), action };
        assert!(self.queue.push_request(operator_request));
        let next = self.queue.next(&self.fleet, &self.facts, &Guard::default(), self.now).unwrap();
        let answers = self.fleet.apply(&next.entry)?;
        self.run();
        match &answers[..] {
            [CommandOutput::Operator { message, .. }, ..] => Ok(message.clone()),
            other => panic!("{other:?}"),
        }
    }

    fn suspend(&mut self, bundle: Option<&str>, duration_millis: u64) -> Result<String, Refused> {
        self.request(OperatorAction::Suspend { cluster: "a".into(), bundle: bundle.map(Into::into), duration_millis })
    }

    fn resume(&mut self, bundle: Option<&str>) -> Result<String, Refused> {
        self.request(OperatorAction::Resume { cluster: "a".into(), bundle: bundle.map(Into::into) })
    }

    fn leave(&mut self, deletes_objects: bool) -> Result<String, Refused> {
        self.request(OperatorAction::Leave { cluster: "a".into(), deletes_objects })
    }

    fn assigned(&self, bundle: &str) -> Option<Pair> {
        self.fleet.assigned(&self.bundle(bundle), 0)
    }

    /// Removes all cluster declarations from Git.
    fn undeclare(&mut self) {
        self.queue.push(publish::declare(&self.fleet, "main", &BTreeMap::new()).unwrap());
        self.run();
    }

    fn enrol(&mut self, cluster: &str) {
        self.queue.push(Command::Token(Token { names: vec!["*".into()], ..token(9) }));
        self.queue.push(Command::Enrol { cluster: cluster.into(), token: "t".into(), key: Digest([1; 32]) });
        self.run();
    }
}

fn hub() -> (Hub, Pair, Pair) {
    let mut hub = Hub::new(&["a", "b"]);
    hub.enrol("a");
    let (one, two) = (hub.facts.variant("ConfigMap", &names(2)), hub.facts.variant("Secret", &names(3)));
    hub.publish("c1", &[("web", one), ("db", one)]);
    (hub, one, two)
}

#[test]
fn suspended_bundle_does_not_move_until_expiry() {
    let (mut hub, _, two) = hub();
    let one = hub.facts.variant("ConfigMap", &names(30));
    hub.publish("c1b", &[("web", one), ("db", one)]);
    let result = hub.suspend(Some("main/web"), HOUR).unwrap();
    assert!(result.starts_with("suspended main/web in a until 2023-11-14T23:13:20Z"), "{result}");
    hub.publish("c2", &[("web", two), ("db", two)]);
    assert_eq!(hub.assigned("web"), Some(one));
    assert!(!hub.bundle("web").deletions.held().contains_key(&0), "a suspension is not a guard hold");
    // The guard still decides for the other cluster and the other bundle.
    assert!(hub.bundle("db").deletions.held().contains_key(&0));
    hub.approve("web", "r1");
    hub.approve("db", "r2");
    assert_eq!((hub.assigned("web"), hub.assigned("db")), (Some(one), Some(two)));
    // Validation catches a plan that ignores the suspension.
    let moves = BundleMoves { bundle: "main/web".into(), clusters: Bits([0].into()), ..BundleMoves::default() };
    let mut cache = guard::RemovalCache::new(&hub.fleet, &hub.facts);
    let errors = guard::validate(&Guard::default(), &mut cache, &[moves]);
    assert!(errors.iter().any(|one| matches!(one, InvalidMove::Suspended { .. })), "{errors:?}");
    let (now, mono) = (hub.now, 5_000);
    assert_eq!(hub.queue.poll_timers(&hub.fleet, now, mono), Some(HOUR));
    assert!(hub.queue.is_empty());
    // Setting the wall clock back does not extend the suspension.
    assert_eq!(hub.queue.poll_timers(&hub.fleet, now - HOUR, mono + HOUR - 1), Some(1));
    assert_eq!(hub.queue.poll_timers(&hub.fleet, now - HOUR, mono + HOUR), None);
    assert!(!hub.queue.is_empty());
    hub.run();
    assert!(hub.fleet.suspensions().is_empty());
    assert!(hub.bundle("web").deletions.held().contains_key(&0), "the guard applies again");
    assert!(hub.fleet.audit().iter().any(|line| line.action == "the suspension of main/web in a is over"));
    assert!(hub.queue.is_empty());
}

#[test]
fn cluster_and_bundle_suspensions_are_independent() {
    let (mut hub, one, _) = hub();
    let more = hub.facts.variant("ConfigMap", &names(4));
    hub.suspend(None, HOUR).unwrap();
    hub.suspend(Some("main/web"), 2 * HOUR).unwrap();
    assert_eq!(hub.fleet.suspension("a", "main/web").map(|(scope, _)| scope), Some("main/web"));
    assert_eq!(hub.fleet.suspension("a", "main/db").map(|(scope, _)| scope), Some(CLUSTER));
    assert_eq!(hub.fleet.suspension("b", "main/web"), None);
    hub.publish("c2", &[("web", more), ("db", more)]);
    let result = hub.resume(None).unwrap();
    assert!(result.starts_with("resumed a; still suspended: main/web in a until"), "{result}");
    assert_eq!((hub.assigned("web"), hub.assigned("db")), (Some(one), Some(more)));
    hub.resume(Some("main/web")).unwrap();
    assert_eq!(hub.assigned("web"), Some(more));
    let refused = hub.resume(Some("main/web")).unwrap_err().to_string();
    assert_eq!(refused, "main/web in a is not suspended at the hub; hub suspensions for this cluster: none");
    assert!(hub.suspend(Some("main/none"), HOUR).is_err());
    assert!(hub.suspend(None, 0).is_err());
    assert!(hub.suspend(None, (limits::SUSPENSION_SECS_MAX + 1) * 1_000).is_err());
}

#[test]
fn removal_orphans_objects_and_completes_after_the_spoke_confirms() {
    let (mut hub, one, _) = hub();
    let refused = hub.leave(false).unwrap_err().to_string();
    assert!(refused.contains("declared in Git; remove its declaration first"), "{refused}");
    hub.undeclare();
    let generation = hub.generation("a");
    let result = hub.leave(false).unwrap();
    assert!(result.contains("the marks are taken off the objects of its 2 bundles, which stay"), "{result}");
    assert_eq!(hub.generation("a"), generation + 1);
    let orphan = hub.bundle("web").assignments.permit(0);
    assert!(orphan.orphan && orphan.deletions == 0 && hub.bundle("web").assignments.removing().contains(0));
    assert!(hub.leave(false).unwrap().contains("leaves the fleet since"), "repeated request");
    assert!(hub.leave(true).is_err(), "orphaning cannot be changed to deletion");
    // A goal that still includes the cluster does not bring it back.
    hub.publish_to("c2", &[("web", one), ("db", one)], &["a", "b"]);
    assert!(hub.assigned("web").is_none() && !hub.bundle("web").goal().contains_key(&0));
    let left = Command::Left { cluster: "a".into() };
    assert!(apply(&mut hub.fleet, left.clone()).is_err(), "the cluster still has bundles");
    hub.report("a", "web", generation + 1, None);
    hub.report("a", "db", generation + 1, None);
    assert!(hub.fleet.clusters().contains_key("a"), "the spoke has not confirmed the removal");
    apply(&mut hub.fleet, left.clone()).unwrap();
    assert!(!hub.fleet.clusters().contains_key("a") && hub.fleet.clusters().contains_key("b"));
    assert!(apply(&mut hub.fleet, left).is_err());
}

#[test]
fn new_guard_activates_when_the_last_off_goal_cluster_is_removed() {
    let (mut hub, one, _) = hub();
    let strict = hub.publish_strictly("c2", one, &["a"]);
    assert_eq!(*hub.bundle("web").deletions.guard(), Guard::default(), "`b` would be emptied, which needs approval");
    hub.declare(&["a"]);
    hub.request(OperatorAction::RemoveCluster("b".into())).unwrap();
    assert_eq!(*hub.bundle("web").deletions.guard(), strict);
}

#[test]
fn removal_with_deletion_is_guarded() {
    let (mut hub, one, _) = hub();
    hub.undeclare();
    let result = hub.leave(true).unwrap();
    assert!(result.contains("`drover rollout approve BUNDLE --deletions` lets it go"), "{result}");
    assert_eq!(hub.assigned("web"), Some(one), "the guard holds it");
    assert_eq!(hub.bundle("web").deletions.held()[&0].objects, 2);
    hub.approve("web", "r1");
    assert_eq!(hub.assigned("web"), None);
    let permit = hub.bundle("web").assignments.permit(0);
    assert_eq!((permit.deletions, permit.orphan), (2, false));
    assert_eq!(hub.assigned("db"), Some(one));
    // The operator can still switch to orphaning the rest.
    hub.leave(false).unwrap();
    assert!(hub.bundle("db").assignments.permit(0).orphan && hub.bundle("db").deletions.held().is_empty());
}

#[test]
fn restored_declaration_cancels_the_removal() {
    let (mut hub, one, _) = hub();
    hub.undeclare();
    hub.leave(false).unwrap();
    let all = ["a", "b"].map(|name| (name.to_owned(), BTreeMap::from([("a".to_owned(), "b".to_owned())])));
    hub.queue.push(publish::declare(&hub.fleet, "main", &all.into()).unwrap());
    hub.run();
    assert_eq!(hub.fleet.clusters()["a"].leaving, None);
    hub.publish("c2", &[("web", one), ("db", one)]);
    assert_eq!(hub.assigned("web"), Some(one));
    assert!(hub.bundle("web").assignments.permit(0).orphan, "the earlier orphan permit still applies");
    let generation = hub.generation("a");
    hub.report("a", "web", generation, Some(one));
    let two = hub.facts.variant("ConfigMap", &names(3));
    hub.publish("c3", &[("web", two), ("db", one)]);
    assert!(!hub.bundle("web").assignments.permit(0).orphan, "the orphan permit has ended");
}

#[test]
fn refuses_graceful_removal_of_a_suspended_or_revoked_cluster() {
    let (mut hub, ..) = hub();
    hub.undeclare();
    hub.suspend(Some("main/web"), HOUR).unwrap();
    let refused = hub.leave(false).unwrap_err().to_string();
    assert!(refused.contains("run `drover resume a main/web` first"), "{refused}");
    hub.resume(Some("main/web")).unwrap();
    hub.request(OperatorAction::RevokeCluster("a".into())).unwrap();
    let refused = hub.leave(false).unwrap_err().to_string();
    assert!(refused.contains("`drover cluster remove a --now`"), "{refused}");
    hub.request(OperatorAction::RemoveCluster("a".into())).unwrap();
    // A cluster that never joined is removed immediately.
    hub.request(OperatorAction::Leave { cluster: "b".into(), deletes_objects: false }).unwrap();
    assert!(hub.fleet.clusters().is_empty());
}

#[test]
fn snapshot_omits_unused_newer_fields() {
    let (hub, ..) = hub();
    let bytes = hub.fleet.encode();
    let text = String::from_utf8_lossy(&bytes);
    assert!(!text.contains("suspensions") && !text.contains("leaving"), "an older version reads it, too");
    assert_eq!(Fleet::decode(&bytes).unwrap(), hub.fleet);
}

#[test]
fn repeated_orphaning_keeps_the_generation() {
    let (hub, ..) = hub();
    let mut web = (*hub.bundle("web")).clone();
    web.release(0, 5);
    assert_eq!(web.reports.unconfirmed().get(&0), Some(&5));
    web.release(0, 7);
    assert_eq!(web.reports.unconfirmed().get(&0), Some(&5), "the assignment is unchanged, so the spoke gets no update");
}

#[test]
fn removed_cluster_is_dropped_from_the_queued_goal() {
    let leave = |cluster: &str| OperatorAction::Leave { cluster: cluster.into(), deletes_objects: false };
    for action in [|cluster: &str| OperatorAction::RemoveCluster(cluster.into()), leave] {
        let (mut fixture, _) = rollout::RolloutFixture::new(r#"{"waves": [{"take": 1}, {"maxConcurrent": 1}]}"#);
        let two = fixture.publish("c2", 3);
        let first = fixture.clusters_with(two)[0].to_owned();
        fixture.report_healthy(&first, two);
        // The second wave is running, so this commit is queued.
        let three = fixture.publish("c3", 4);
        let all = ["a", "b", "c"];
        let (gone, stay): (Vec<&str>, Vec<&str>) =
            all.into_iter().partition(|cluster| !fixture.clusters_with(two).contains(cluster));
        fixture.hub.declare(&stay);
        fixture.hub.request(action(gone[0])).unwrap();
        fixture.act(RolloutAction::Supersede).unwrap();
        fixture.report_healthy(&first, three);
        assert_eq!(fixture.clusters_with(three).len(), 2, "the other clusters continue");
        assert_eq!(fixture.hub.bundle("web").goal().len(), 2);
    }
}

#[test]
fn bulk_suspension_changes_all_clusters_or_none() {
    let (mut hub, ..) = hub();
    let bulk = |duration_millis| {
        let (selector, clusters) = ("site".into(), Bits([0, 1].into()));
        OperatorAction::BulkSuspension(BulkSuspension { selector, clusters, bundle: None, duration_millis })
    };
    hub.suspend(None, HOUR).unwrap();
    assert!(hub.request(bulk(None)).is_err(), "b is not suspended");
    assert!(hub.fleet.holds().has_suspension("a", None));
    let result = hub.request(bulk(Some(2 * HOUR))).unwrap();
    assert!(result.starts_with("suspended 2 clusters until 2023-11-15T00:13:20Z"), "{result}");
    assert_eq!(hub.request(bulk(None)).unwrap(), "resumed 2 clusters");
    assert!(hub.fleet.suspensions().is_empty());
}
