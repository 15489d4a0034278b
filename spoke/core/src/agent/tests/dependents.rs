//! Who goes after whom.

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
fn an_operator_goes_after_what_depends_on_it() {
    let mut world = World::new();
    world.assign("main/operator", in_shop(), &[config("operator", "1")]);
    world.assign("main/resources", after("main/operator"), &[config("resource", "1")]);
    // Only the operator takes this off.
    world.thing_mut("resource").finalizers.push("example.com/operator".into());
    remove_both(&mut world);
    world.pass(60_000);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/resource"]);
    let says = "Removing Unknown [waits for bundle main/resources, which depends on this bundle, to be removed first]";
    assert_eq!(world.words("main/operator"), says);

    // What it depended on is known after a restart as well.
    world.restart();
    world.connect();
    world.pass(60_000);
    assert_eq!(world.deletes(), [""; 0]);
    world.thing_mut("resource").finalizers.clear();
    world.destroy("resource");
    assert_eq!(world.deletes(), ["delete ConfigMap shop/operator"]);
    assert_eq!(world.words("main/operator"), "Removing Unknown");
}

#[test]
fn bundles_that_depend_on_each_other_go_together() {
    let mut world = World::new();
    world.assign("main/operator", in_shop(), &[config("operator", "1")]);
    world.assign("main/resources", after("main/operator"), &[config("resource", "1")]);
    world.assign("main/operator", after("main/resources"), &[config("operator", "1")]);
    remove_both(&mut world);
    assert_eq!(world.deletes(), ["delete ConfigMap shop/operator", "delete ConfigMap shop/resource"]);
}
