//! Tests pruning: deletions need a permit, run last and in reverse order, and are awaited.

use std::collections::BTreeSet;

use proto_model::variant::Settings;
use proto_model::{GroupKind, Permit};
use serde_json::json;

use super::fake::{World, config, failure, manifest, permit};
use crate::agent::Event;
use crate::agent::tests::fake::parts;
use crate::port::{Observation, Reason};

fn in_shop() -> Settings {
    Settings { namespace: Some("shop".into()), ..Settings::default() }
}

#[test]
fn prunes_after_the_remaining_objects_are_healthy() {
    let mut world = World::new();
    let job = manifest("batch/v1", "Job", "j");
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.assign_with("main/web", in_shop(), &[config("a", "1"), job], permit(1));
    assert!(world.deletes().is_empty(), "the new Job is not Healthy yet");
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    assert_eq!(
        world.log(),
        [
            "list Pod",
            "store inventory/main/web",
            "send Report main/web Applying Healthy",
            "get ConfigMap shop/b",
            "delete ConfigMap shop/b",
            "get ConfigMap shop/b",
            "store inventory/main/web",
            "send Report main/web Applied Healthy",
        ]
    );
    assert_eq!(world.report("main/web").objects, 2);
    let inventory = String::from_utf8(world.records["inventory/main/web"].clone()).unwrap();
    assert!(!inventory.contains("\"name\":\"b\""));
}

#[test]
fn deletes_nothing_when_the_permit_is_exceeded() {
    let mut world = World::new();
    let all = [config("a", "1"), config("b", "1"), config("c", "1")];
    world.assign("main/web", in_shop(), &all);
    world.assign_with("main/web", in_shop(), &all[..1], permit(1));
    world.advance(120_000);
    assert!(world.deletes().is_empty());
    assert_eq!(
        world.summary("main/web"),
        "Failed Healthy [final: 2 objects would be deleted, but the assignment's permit allows 1; nothing \
             was deleted]"
    );
    world.assign_with("main/web", in_shop(), &all[..1], permit(2));
    assert_eq!(world.deletes().len(), 2);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn removes_bundle_in_reverse_order_and_reports_completion() {
    let mut world = World::new();
    let mut deployment = manifest("apps/v1", "Deployment", "web");
    deployment["spec"] = json!({"replicas": 0});
    let objects = [manifest("v1", "Namespace", "shop2"), config("a", "1"), deployment];
    world.assign("main/web", in_shop(), &objects);
    world.set_status("web", json!({"observedGeneration": 1}));
    world.log();
    let namespace = GroupKind { group: String::new(), kind: "Namespace".into() };
    let permit = Permit { deletions: 3, protected: BTreeSet::from([namespace]), ..Permit::default() };
    world.remove("main/web", permit);
    assert_eq!(
        world.deletes(),
        ["delete Deployment.apps shop/web", "delete ConfigMap shop/a", "delete Namespace shop2"]
    );
    let report = world.report("main/web");
    assert_eq!((report.variant, report.objects), (None, 0));
    assert_eq!(world.summary("main/web"), "Removing Unknown");
    assert!(!world.records.contains_key("inventory/main/web"));
    assert!(!world.records.keys().any(|key| key.starts_with("bundle/")));
    world.forget("main/web");
    assert_eq!(world.log().last().map(String::as_str), Some("send Ack 3"));
}

#[test]
fn reports_variant_until_removal_completes() {
    let mut world = World::new();
    let content = parts(in_shop(), &[config("a", "1")]);
    world.assign("main/web", in_shop(), &[config("a", "1")]);
    world.object_mut("a").finalizers.push("example.com/hold".into());
    world.remove("main/web", permit(1));
    world.advance(1_000);
    assert_eq!(
        world.summary("main/web"),
        "Removing Unknown [ConfigMap shop/a is being deleted and is waiting for finalizer \
         example.com/hold]"
    );
    assert_eq!(world.report("main/web").variant, Some(content.variant.digest()));
    assert_eq!(world.deletes().len(), 1);
    world.advance(300_000);
    assert!(world.deletes().is_empty(), "the deletion is sent only once");
    world.object_mut("a").finalizers.clear();
    world.destroy("a");
    assert_eq!(world.report("main/web").variant, None);
}

#[test]
fn a_removal_over_its_permit_deletes_nothing() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.log();
    world.remove("main/web", permit(1));
    world.advance(120_000);
    assert!(world.deletes().is_empty());
    assert!(world.summary("main/web").starts_with("Failed Unknown [final: 2 objects"));
}

#[test]
fn manually_deleted_object_does_not_count_against_the_permit() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1"), config("c", "1")]);
    world.assign_with("main/web", in_shop(), &[config("a", "1")], permit(1));
    assert!(world.summary("main/web").starts_with("Failed"), "{}", world.summary("main/web"));
    world.destroy("b");
    world.advance(60_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/c"]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn does_not_delete_object_recreated_by_a_user() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    let identity = world.find("b");
    let uid = world.objects.remove(&identity).expect("b").uid;
    world.put(config("b", "theirs"));
    world.log();
    world.assign_with("main/web", in_shop(), &[config("a", "1")], permit(1));
    world.step(Event::Observed(Observation::Gone { identity: identity.clone(), uid }));
    assert!(world.deletes().is_empty());
    assert!(world.objects.contains_key(&identity));
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn keeps_namespace_while_other_bundles_claim_or_use_it() {
    let mut world = World::new();
    let namespace = manifest("v1", "Namespace", "shop");
    let protected = BTreeSet::from([GroupKind { group: String::new(), kind: "Namespace".into() }]);
    let all = Permit { deletions: 9, protected, ..Permit::default() };
    world.assign("main/one", Settings::default(), std::slice::from_ref(&namespace));
    world.assign("main/two", Settings::default(), &[namespace]);
    world.assign("main/guest", Settings::default(), &[config("a", "1")]);
    world.log();
    world.remove("main/one", all.clone());
    assert!(world.deletes().is_empty());
    assert_eq!(world.report("main/one").variant, None);
    world.remove("main/two", all.clone());
    world.advance(1_000);
    assert!(world.deletes().is_empty());
    assert_eq!(
        world.summary("main/two"),
        "Removing Unknown [Namespace shop is not deleted yet because objects of bundle main/guest still need it]"
    );
    world.remove("main/guest", all);
    world.advance(1_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/a", "delete Namespace shop"]);
    assert_eq!(world.report("main/two").variant, None);
}

/// Returns a permit for all deletions, including those of protected kinds.
fn permit_all() -> Permit {
    let kinds = [("v1", "Namespace"), ("apiextensions.k8s.io/v1", "CustomResourceDefinition")];
    Permit { deletions: 99, protected: kinds.map(|(api, kind)| GroupKind::of(api, kind)).into(), ..Permit::default() }
}

fn owned_by(mut object: serde_json::Value, uid: &str) -> serde_json::Value {
    object["metadata"]["ownerReferences"] = json!([{"uid": uid}]);
    object
}

#[test]
fn keeps_namespace_with_unmanaged_objects() {
    let mut world = World::new();
    let objects = [manifest("v1", "Namespace", "shop"), config("a", "1")];
    world.put(config("kube-root-ca.crt", "theirs"));
    world.put(config("foreign", "theirs"));
    for dropped in [true, false] {
        world.assign("main/web", Settings::default(), &objects);
        let uid = world.object_mut("a").uid.clone();
        world.put(owned_by(config("owned", "by a"), &uid));
        world.log();
        if dropped {
            world.assign_with("main/web", Settings::default(), &[], permit_all());
        } else {
            world.remove("main/web", permit_all());
        }
        world.advance(120_000);
        assert_eq!(world.deletes(), ["delete ConfigMap shop/a"]);
        let summary = world.summary("main/web");
        // The owned object blocks the namespace until Kubernetes garbage-collects it.
        let named = "[Namespace shop contains objects that Drover does not manage: ConfigMap shop/foreign, \
                     ConfigMap shop/owned; delete or move them first]";
        assert!(summary.ends_with(named), "{summary}");
        world.objects.retain(|identity, _| identity.name != "owned");
    }
    world.objects.retain(|identity, _| identity.name != "foreign");
    world.advance(120_000);
    assert_eq!(world.deletes(), ["delete Namespace shop"]);
    assert_eq!(world.report("main/web").variant, None);
}

/// The object is orphaned, but deleting the namespace would still delete it.
#[test]
fn keeps_namespace_with_a_kept_object() {
    for is_disabled in [false, true] {
        let mut world = World::new();
        let mut kept = config("kept", "1");
        kept["metadata"]["annotations"] = json!({"drover.dev/prune": "keep"});
        world.assign("main/web", Settings::default(), &[manifest("v1", "Namespace", "shop"), kept]);
        if is_disabled {
            world.object_mut("kept").manifest["metadata"]["annotations"]["drover.dev/reconcile"] = "disabled".into();
            world.touch("kept");
        }
        // Delay the responses as long as possible.
        world.is_held = true;
        world.remove("main/web", permit_all());
        world.release_until("contents of");
        world.release();
        world.advance(120_000);
        assert!(world.deletes().is_empty(), "reconcile disabled: {is_disabled}");
        let problems = world.report("main/web").problems;
        let is_named = |message: &str| message.contains("that Drover does not manage: ConfigMap shop/kept");
        assert!(problems.iter().any(|one| is_named(&one.message)), "{problems:?}");
    }
}

#[test]
fn deletes_crd_while_others_of_its_group_remain() {
    let mut world = World::new();
    let definition = |plural: &str, kind: &str| {
        let mut definition =
            manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", &format!("{plural}.example.com"));
        definition["spec"] = json!({"group": "example.com", "names": {"kind": kind}, "scope": "Namespaced"});
        definition
    };
    let mut gadget = manifest("example.com/v1", "Gadget", "one");
    gadget["metadata"]["namespace"] = "shop".into();
    let stay = [definition("gadgets", "Gadget"), gadget];
    let all = [&stay[..], &[definition("widgets", "Widget")]].concat();
    let established = json!({"conditions": [{"type": "Established", "status": "True"}]});
    world.assign("main/web", in_shop(), &all);
    for name in ["gadgets.example.com", "widgets.example.com"] {
        world.set_status(name, established.clone());
    }
    world.assign_with("main/web", in_shop(), &stay, permit_all());
    world.advance(120_000);
    assert_eq!(
        world.deletes(),
        ["delete CustomResourceDefinition.apiextensions.k8s.io widgets.example.com"],
        "{}",
        world.summary("main/web")
    );
}

#[test]
fn keeps_crd_with_unmanaged_instances() {
    let mut world = World::new();
    let mut definition = manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", "widgets.example.com");
    definition["spec"] = json!({"group": "example.com", "names": {"kind": "Widget"}, "scope": "Namespaced"});
    world.assign("main/web", in_shop(), &[definition]);
    let mut widget = manifest("example.com/v1", "Widget", "theirs");
    widget["metadata"]["namespace"] = "elsewhere".into();
    world.put(widget);
    world.log();
    world.remove("main/web", permit_all());
    world.advance(60_000);
    let summary = world.summary("main/web");
    assert!(summary.contains("Widget.example.com elsewhere/theirs"), "{summary}");
    let log = world.log();
    assert!(!log.iter().any(|line| line.starts_with("delete")), "{log:?}");
    let scans = log.iter().filter(|line| line.starts_with("contents of")).count();
    assert!((5..=10).contains(&scans), "{scans} scans in a minute");
    world.objects.retain(|identity, _| identity.name != "theirs");
    world.advance(120_000);
    assert_eq!(world.deletes().len(), 1);
}

#[test]
fn keeps_namespace_whose_contents_cannot_be_listed() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[manifest("v1", "Namespace", "shop")]);
    let timeout = failure(Reason::Unreachable, "timed out");
    world.failures.insert("contents of".into(), timeout);
    world.log();
    world.remove("main/web", permit_all());
    world.advance(120_000);
    assert!(world.deletes().is_empty());
    assert_eq!(world.summary("main/web"), "Removing Unknown [Namespace shop timed out]");
    // A successful scan does not lead to a deletion if the bundle was assigned again in the meantime.
    world.failures.clear();
    world.is_held = true;
    world.advance(120_000);
    world.release_until("contents of");
    world.assign("main/web", Settings::default(), &[manifest("v1", "Namespace", "shop")]);
    world.release();
    assert!(world.deletes().is_empty());
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn keeps_namespace_that_the_bundle_still_uses() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[manifest("v1", "Namespace", "shop"), config("a", "1")]);
    world.log();
    world.assign_with("main/web", Settings::default(), &[config("a", "1")], permit_all());
    world.advance(60_000);
    assert!(world.deletes().is_empty());
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    assert!(!is_owned(&mut world, "shop"));
}

fn is_owned(world: &mut World, name: &str) -> bool {
    !world.object_mut(name).manifest["metadata"]["labels"][crate::port::OWNER_LABEL].is_null()
}

#[test]
fn orphans_what_the_permit_names_and_deletes_the_rest() {
    for is_removal in [false, true] {
        let mut world = World::new();
        world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1"), config("kept", "1")]);
        let mut keeping = permit(3);
        keeping.orphan_object(&world.find("kept"));
        if is_removal {
            world.remove("main/web", keeping);
        } else {
            world.assign_with("main/web", Settings::default(), &[config("a", "1")], keeping);
        }
        world.advance(60_000);
        assert_eq!(world.deletes().len(), 1 + usize::from(is_removal));
        assert!(!is_owned(&mut world, "kept") && !world.report("main/web").release.has_kept_objects);
    }
}

#[test]
fn an_owner_of_a_namespace_is_deleted_like_that_namespace() {
    let mut world = World::new();
    let tenants = ["owner", "plain"].map(|name| manifest("example.com/v1", "ClusterTenant", name));
    world.assign("main/web", Settings::default(), &tenants);
    let uid = world.object_mut("owner").uid.clone();
    world.put(owned_by(manifest("v1", "Namespace", "shop"), &uid));
    world.put(config("data", "theirs"));
    world.assign_with("main/web", Settings::default(), &tenants[..1], permit(1));
    world.advance(60_000);
    assert_eq!(world.deletes(), ["delete ClusterTenant.example.com plain"]);

    world.assign_with("main/web", Settings::default(), &[], permit(1));
    world.advance(60_000);
    let summary = world.summary("main/web");
    assert!(summary.contains("without an approval, because Namespace shop would be deleted with it"), "{summary}");
    let approved = Permit { protected: [world.find("owner").kind].into(), ..permit(1) };
    world.assign_with("main/web", Settings::default(), &[], approved);
    world.advance(120_000);
    let summary = world.summary("main/web");
    assert!(world.deletes().is_empty() && summary.contains("ConfigMap shop/data"), "{summary}");
    world.objects.retain(|identity, _| identity.name != "data");
    world.advance(600_000);
    assert_eq!(world.deletes(), ["delete ClusterTenant.example.com owner"]);
}

#[test]
fn deletes_nothing_while_a_kind_is_unknown_or_binding_fails() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    let missing = failure(Reason::NoSuchKind, "no such kind");
    world.failures.insert("Widget".into(), missing);
    let widget = manifest("example.com/v1", "Widget", "w");
    world.assign_with("main/web", in_shop(), &[config("a", "1"), widget], permit(5));
    world.advance(60_000);
    let mut broken = config("a", "1");
    broken["metadata"]["annotations"] = json!({"drover.dev/order": "soon"});
    world.assign_with("main/web", in_shop(), &[broken], permit(5));
    world.advance(60_000);
    assert!(world.deletes().is_empty());
    assert!(world.summary("main/web").starts_with("Failed Progressing [final: ConfigMap shop/a"));
}

#[test]
fn reassignment_during_the_get_cancels_the_deletion() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.log();
    world.is_held = true;
    world.assign_with("main/web", in_shop(), &[config("a", "1")], permit(1));
    assert_eq!(world.held.len(), 1, "the get before the deletion");
    // The object is assigned again before the get returns.
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.release();
    assert!(world.deletes().is_empty());
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn ledger_commit_waits_for_deletions_in_flight() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.is_held = true;
    world.assign_with("main/web", in_shop(), &[config("a", "1")], permit(1));
    world.release_until("delete");
    world.log();
    // The ledger must not list an object whose deletion is in flight.
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    assert_eq!(world.log(), Vec::<String>::new());
    world.release();
    let log = world.log();
    assert!(log.iter().any(|line| line == "apply ConfigMap shop/b"), "{log:?}");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn deletions_wait_for_a_pending_ledger_commit() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.is_held = true;
    world.assign_with("main/web", in_shop(), &[config("a", "1")], permit(1));
    world.stores_fail = true;
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.release();
    assert!(world.deletes().is_empty());
    world.stores_fail = false;
    world.advance(60_000);
    assert!(world.deletes().is_empty());
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    // A delayed deletion runs once the change is durable, if the object is still unwanted.
    world.is_held = true;
    world.assign_with("main/web", in_shop(), &[config("a", "1")], permit(1));
    world.stores_fail = true;
    world.assign("main/other", in_shop(), &[config("c", "1")]);
    world.release();
    assert!(world.deletes().is_empty());
    world.stores_fail = false;
    world.advance(60_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/b"]);
}

#[test]
fn a_bundle_unknown_to_the_hub_is_kept() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1")]);
    let forget = world.delta(&[], &["main/web"]);
    world.log();
    world.hub(proto_model::delta::ToSpoke::Delta(forget));
    assert_eq!(world.log(), ["store ledger -bundle/main/web", "send Ack 2", "send Strays main/web"]);
    world.advance(60_000);
    assert!(world.deletes().is_empty());
    // The root record is lost, but the inventory remains.
    world.records.remove("ledger");
    world.restart();
    world.advance(60_000);
    assert!(world.deletes().is_empty());
}

#[test]
fn restored_bundle_orphans_objects_it_no_longer_includes() {
    let mut world = World::new();
    world.assign("main/web", Settings::default(), &[config("a", "1"), config("b", "1")]);
    // While the spoke was offline, the bundle was removed with `orphan` and then restored without one object.
    let orphan = Permit { orphan: true, ..permit(0) };
    world.assign_with("main/web", Settings::default(), &[config("a", "2")], orphan);
    world.advance(60_000);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    assert_eq!(world.report("main/web").objects, 1);
    assert!(
        world.object_mut("b").manifest["metadata"]["labels"].as_object().unwrap().is_empty(),
        "the owner label is removed"
    );
}

#[test]
fn only_one_of_two_new_owners_takes_the_object() {
    let mut world = World::new();
    world.assign_with("main/old", Settings::default(), &[config("a", "1")], permit(0));
    world.resend(&[("main/old", &[]), ("main/one", &[config("a", "2")]), ("main/two", &[config("a", "3")])], permit(0));
    world.advance(600_000);
    let value = world.object_mut("a").manifest["data"]["value"].clone();
    let managers: Vec<&String> = world.object_mut("a").managed.keys().collect();
    assert!(managers.len() == 2 && managers.iter().any(|name| *name == "drover/main/old"), "{managers:?}");
    let (winner, loser) = if value == "2" { ("main/one", "main/two") } else { ("main/two", "main/one") };
    assert_eq!(world.summary(winner), "Applied Healthy");
    assert!(world.summary(loser).contains(&format!("belongs to bundle {winner}")), "{}", world.summary(loser));
}

#[test]
fn deleted_object_awaiting_pruning_does_not_block_another_bundle() {
    let mut world = World::new();
    world.assign("main/one", Settings::default(), &[config("a", "1")]);
    // The bundle prunes its old object only after the Job is healthy, which never happens.
    let mut job = manifest("batch/v1", "Job", "j");
    job["metadata"]["namespace"] = "shop".into();
    world.assign_with("main/one", Settings::default(), &[job], permit(1));
    world.destroy("a");
    world.assign("main/two", Settings::default(), &[config("a", "2")]);
    world.advance(600_000);
    assert_eq!(world.summary("main/two"), "Applied Healthy");
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "2");
}

#[test]
fn treats_objects_of_a_removed_kind_as_deleted() {
    let widget = || manifest("example.com/v1", "Widget", "w");
    let wait_millis = |can_list_api_services: bool| {
        let mut world = World::new();
        world.assign("main/web", in_shop(), &[config("a", "1"), widget()]);
        let gone = world.find("w");
        world.objects.remove(&gone);
        world.failures.insert("get Widget".into(), failure(Reason::NoSuchKind, "no such kind"));
        if !can_list_api_services {
            // An aggregated API server may serve the kind and be briefly unavailable.
            world.failures.insert("list".into(), failure(Reason::Forbidden, "may not list"));
        }
        let from = world.now;
        world.assign_with("main/web", in_shop(), &[config("a", "1")], permit(1));
        while world.summary("main/web") != "Applied Healthy" && world.now < from + 60_000 {
            world.advance(100);
        }
        world.now - from
    };
    assert!((1_000..2_500).contains(&wait_millis(true)), "{}", wait_millis(true));
    assert!((5_000..20_000).contains(&wait_millis(false)), "{}", wait_millis(false));
}
