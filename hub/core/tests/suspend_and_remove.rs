//! Tests of suspensions and cluster removal.

use hub_core::state::command::BulkSuspension;
use hub_desired::goal::Bits;
use proto_model::suspend::CLUSTER;

use crate::hub::*;

impl Hub {
    fn suspend(&mut self, bundle: Option<&str>, duration_millis: u64) -> Result<String, Refused> {
        self.request(OperatorAction::Suspend { cluster: "a".into(), bundle: bundle.map(Into::into), duration_millis })
    }

    fn resume(&mut self, bundle: Option<&str>) -> Result<String, Refused> {
        self.request(OperatorAction::Resume { cluster: "a".into(), bundle: bundle.map(Into::into) })
    }

    fn leave(&mut self, deletes_objects: bool) -> Result<String, Refused> {
        self.request(OperatorAction::Leave { cluster: "a".into(), deletes_objects })
    }
}

/// With the pairs of `web` and `db`.
fn hub() -> (Hub, Pair, Pair) {
    let mut hub = Hub::new(&["a", "b"]);
    let [web, db] = ["ConfigMap", "Service"].map(|kind| hub.variant(kind, &names(2)));
    hub.publish("c1", &[("web", web), ("db", db)]);
    (hub, web, db)
}

#[test]
fn suspended_bundle_does_not_move_until_expiry() {
    let (mut hub, one, db) = hub();
    let result = hub.suspend(Some("main/web"), HOUR).unwrap();
    assert!(result.starts_with("suspended main/web in a until 2023-11-14T23:13:20Z"), "{result}");
    let two = hub.variant("ConfigMap", &names(3));
    hub.publish("c2", &[("web", two), ("db", db)]);
    hub.report_healthy("b", two);
    assert_eq!((hub.assigned("web", 0), hub.assigned("web", 1)), (Some(one), Some(two)));
    hub.advance(0);

    // Setting the wall clock back does not extend the suspension.
    let _ = hub.queue.poll_timers(&hub.fleet, hub.now - HOUR, HOUR - 1);
    hub.run();
    assert_eq!(hub.assigned("web", 0), Some(one));
    let _ = hub.queue.poll_timers(&hub.fleet, hub.now - HOUR, HOUR);
    assert!(!hub.queue.is_empty());
    hub.run();
    assert!(hub.fleet.suspensions().is_empty() && hub.is_at_goal("web"));
    assert!(hub.fleet.audit().iter().any(|line| line.action == "the suspension of main/web in a is over"));
}

#[test]
fn cluster_and_bundle_suspensions_are_independent() {
    let (mut hub, one, _) = hub();
    let [more, more_db] = ["ConfigMap", "Service"].map(|kind| hub.variant(kind, &names(4)));
    hub.suspend(None, HOUR).unwrap();
    hub.suspend(Some("main/web"), 2 * HOUR).unwrap();
    assert_eq!(hub.fleet.suspension("a", "main/web").map(|(scope, _)| scope), Some("main/web"));
    assert_eq!(hub.fleet.suspension("a", "main/db").map(|(scope, _)| scope), Some(CLUSTER));
    assert_eq!(hub.fleet.suspension("b", "main/web"), None);
    hub.publish("c2", &[("web", more), ("db", more_db)]);
    let result = hub.resume(None).unwrap();
    assert!(result.starts_with("resumed a; still suspended: main/web in a until"), "{result}");
    assert_eq!((hub.assigned("web", 0), hub.assigned("db", 0)), (Some(one), Some(more_db)));
    hub.resume(Some("main/web")).unwrap();
    assert_eq!(hub.assigned("web", 0), Some(more));
    let refused = hub.resume(Some("main/web")).unwrap_err().to_string();
    assert_eq!(refused, "main/web in a is not suspended at the hub; hub suspensions for this cluster: none");
    assert!(hub.suspend(Some("main/none"), HOUR).is_err());
    assert!(hub.suspend(None, 0).is_err());
    assert!(hub.suspend(None, (limits::SUSPENSION_SECS_MAX + 1) * 1_000).is_err());
}

#[test]
fn removal_orphans_objects_and_completes_after_the_spoke_confirms() {
    let (mut hub, one, db) = hub();
    let refused = hub.leave(false).unwrap_err().to_string();
    assert!(refused.contains("declared in Git; remove its declaration first"), "{refused}");
    hub.declare(&[]);
    let generation = hub.generation("a");
    let result = hub.leave(false).unwrap();
    assert!(result.contains("the marks are taken off the objects of its 2 bundles, which stay"), "{result}");
    assert_eq!(hub.generation("a"), generation + 1);
    let orphan = hub.entries("web").permit(0);
    assert!(orphan.orphan && orphan.deletions == 0 && hub.bundle("web").with_status(Status::Removing).contains(0));
    assert!(hub.leave(false).unwrap().contains("leaves the fleet since"), "repeated request");
    assert!(hub.leave(true).is_err(), "orphaning cannot be changed to deletion");
    // A goal that still includes the cluster does not bring it back.
    hub.publish_to("c2", &[("web", one), ("db", db)], &["a", "b"]);
    assert!(hub.assigned("web", 0).is_none() && hub.bundle("web").wanted.get(0).is_none());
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
fn removal_with_deletion_is_guarded() {
    let (mut hub, one, db) = hub();
    hub.declare(&[]);
    let result = hub.leave(true).unwrap();
    assert!(result.contains("`drover rollout approve BUNDLE --deletions` lets it go"), "{result}");
    assert_eq!(hub.assigned("web", 0), Some(one), "the guard holds it");
    assert_eq!(hub.held("web")[&0], 2);
    hub.approve("web", "r1");
    assert_eq!(hub.assigned("web", 0), None);
    let permit = hub.entries("web").permit(0);
    assert_eq!((permit.deletions, permit.orphan), (2, false));
    assert_eq!(hub.assigned("db", 0), Some(db));
    // The operator can still switch to orphaning the rest.
    hub.leave(false).unwrap();
    assert!(hub.entries("db").permit(0).orphan && hub.held("db").is_empty());
}

#[test]
fn restored_declaration_cancels_the_removal() {
    let (mut hub, one, db) = hub();
    hub.declare(&[]);
    hub.leave(false).unwrap();
    let all = ["a", "b"].map(|name| (name.to_owned(), BTreeMap::from([("a".to_owned(), "b".to_owned())])));
    hub.queue.push(publish::declare(&hub.fleet, "main", &all.into()).unwrap());
    hub.run();
    assert_eq!(hub.fleet.clusters()["a"].leaving, None);
    hub.publish("c2", &[("web", one), ("db", db)]);
    assert_eq!(hub.assigned("web", 0), Some(one));
    assert!(hub.entries("web").permit(0).orphan, "the earlier orphan permit still applies");
    let generation = hub.generation("a");
    hub.report("a", "web", generation, Some(one));
    let two = hub.variant("ConfigMap", &names(3));
    hub.publish("c3", &[("web", two), ("db", db)]);
    assert!(!hub.entries("web").permit(0).orphan, "the orphan permit has ended");
}

#[test]
fn refuses_graceful_removal_of_a_suspended_or_revoked_cluster() {
    let (mut hub, ..) = hub();
    hub.declare(&[]);
    hub.suspend(Some("main/web"), HOUR).unwrap();
    let refused = hub.leave(false).unwrap_err().to_string();
    assert!(refused.contains("run `drover resume a main/web` first"), "{refused}");
    hub.resume(Some("main/web")).unwrap();
    hub.request(OperatorAction::RevokeCluster("a".into())).unwrap();
    let refused = hub.leave(false).unwrap_err().to_string();
    assert!(refused.contains("`drover cluster remove a --now`"), "{refused}");
    hub.request(OperatorAction::RemoveCluster("a".into())).unwrap();
    // A cluster that never joined is removed immediately.
    hub.declare(&["c"]);
    hub.declare(&[]);
    hub.request(OperatorAction::Leave { cluster: "c".into(), deletes_objects: false }).unwrap();
    assert_eq!(Vec::from_iter(hub.fleet.clusters().keys()), ["b"]);
    assert!(!hub.fleet.delivery().has_entries(0));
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
