//! Tests the removal order of bundles that depend on each other.

use proto_model::assign::Entry;
use proto_model::delta::ToSpoke;
use proto_model::variant::{Dependency, Settings, Until};

use super::fake::{World, config, permit};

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
