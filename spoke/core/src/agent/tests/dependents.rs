//! Tests the removal order of bundles that depend on each other.

use proto_model::assign::Entry;
use proto_model::delta::ToSpoke;
use proto_model::variant::{Dependency, Settings, Until};
use serde_json::{Value as Json, json};

use super::fake::{World, config, manifest, permit};

fn in_shop() -> Settings {
    Settings { namespace: Some("shop".into()), ..Settings::default() }
}

fn after(bundle: &str) -> Settings {
    let dependency = Dependency { bundle: bundle.into(), until: Until::Installed };
    Settings { depends_on: vec![dependency], ..in_shop() }
}

fn remove_both(world: &mut World) {
    let both = ["main/operator", "main/resources"].map(|name| (name, Entry::Remove(permit(5))));
    let delta = world.delta(&both, &[]);
    world.hub(ToSpoke::Delta(delta));
}

#[test]
fn removes_operator_after_its_dependents() {
    let mut world = World::new();
    world.assign("main/operator", in_shop(), &[config("operator", "1")]);
    world.assign("main/resources", after("main/operator"), &[config("resource", "1")]);
    // Only the operator removes this finalizer.
    world.object_mut("resource").finalizers.push("example.com/operator".into());
    remove_both(&mut world);
    world.advance(60_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/resource"]);
    let expected =
        "Removing Unknown [waits for bundle main/resources, which depends on this bundle, to be removed first]";
    assert_eq!(world.summary("main/operator"), expected);

    // The dependency survives a restart.
    world.restart();
    world.connect();
    world.advance(60_000);
    assert_eq!(world.deletes(), [""; 0]);
    world.object_mut("resource").finalizers.clear();
    world.destroy("resource");
    assert_eq!(world.deletes(), ["delete ConfigMap shop/operator"]);
    assert_eq!(world.summary("main/operator"), "Removing Unknown");
}

#[test]
fn removes_mutually_dependent_bundles_together() {
    let mut world = World::new();
    world.assign("main/operator", in_shop(), &[config("operator", "1")]);
    world.assign("main/resources", after("main/operator"), &[config("resource", "1")]);
    world.assign("main/operator", after("main/resources"), &[config("operator", "1")]);
    remove_both(&mut world);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/operator", "delete ConfigMap shop/resource"]);
}

fn widget(name: &str) -> Json {
    manifest("example.com/v1", "Widget", name)
}

#[test]
fn operator_outlives_the_resources_that_a_former_dependent_drops() {
    let mut world = World::new();
    world.assign("main/operator", in_shop(), &[config("operator", "1")]);
    world.assign("main/app", after("main/operator"), &[config("app", "1"), widget("queue")]);
    world.object_mut("queue").finalizers.push("example.com/operator".into());
    world.assign_with("main/app", in_shop(), &[config("app", "2")], permit(1));
    world.remove("main/operator", permit(5));
    world.advance(60_000);
    assert_eq!(world.deletes(), ["delete Widget.example.com shop/queue"]);
    assert!(world.summary("main/operator").contains("to delete the custom resources of its earlier release"));
    world.restart();
    world.connect();
    world.advance(60_000);
    assert_eq!(world.deletes(), [""; 0]);
    world.destroy("queue");
    assert_eq!(world.deletes(), ["delete ConfigMap shop/operator"]);
}

#[test]
fn owner_is_deleted_before_what_it_owns_whatever_their_order() {
    for order in ["0", "1"] {
        let mut world = World::new();
        let mut network = widget("a-network");
        network["metadata"]["annotations"] = json!({"drover.dev/order": order});
        world.assign("main/site", in_shop(), &[config("settings", "1"), network, widget("plane"), widget("site")]);
        for (owned, owner) in [("a-network", "plane"), ("plane", "site")] {
            let uid = world.object_mut(owner).uid.clone();
            world.object_mut(owned).manifest["metadata"]["ownerReferences"] = json!([{"uid": uid}]);
            world.touch(owned);
        }
        world.object_mut("site").finalizers.push("example.com/machines".into());
        world.remove("main/site", permit(5));
        world.advance(60_000);
        assert_eq!(world.deletes(), ["delete Widget.example.com shop/site"]);
        world.destroy("site");
        let rest = ["Widget.example.com shop/plane", "Widget.example.com shop/a-network", "ConfigMap shop/settings"];
        assert_eq!(world.deletes(), rest.map(|object| format!("delete {object}")));
    }
}

#[test]
fn objects_that_own_each_other_are_deleted() {
    let mut world = World::new();
    world.assign("main/site", in_shop(), &[widget("a"), widget("b")]);
    for (owned, owner) in [("a", "b"), ("b", "a")] {
        let uid = world.object_mut(owner).uid.clone();
        world.object_mut(owned).manifest["metadata"]["ownerReferences"] = json!([{"uid": uid}]);
        world.touch(owned);
    }
    world.remove("main/site", permit(5));
    assert!(world.objects.is_empty());
}
