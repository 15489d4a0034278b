//! Conformance cases for CRDs that several bundles ship, and for dropped versions.

use proto_model::{Permit, Settings, object};
use serde_json::{Value as Json, json};
use spoke_core::port::Outcome;

use super::World;
use super::driver::{BUNDLE, Driver, permit_all};
use super::spoke::{APPLIED_HEALTHY, until_corrected, without_owner};
use super::world::eventually;

/// Sorts before [`BUNDLE`].
const BACKUP: &str = "main/backup";
const FIELDS: &str = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties";

fn properties(fields: &str) -> Json {
    fields.split(' ').map(|name| (name, json!({"type": "integer"}))).collect()
}

fn copy(world: &World, fields: &str) -> Json {
    let mut copy = without_owner(world.definition().0);
    *copy.pointer_mut(FIELDS).unwrap() = properties(fields);
    copy
}

fn assign(driver: &mut Driver, bundle: &str, manifests: &[Json]) {
    driver.assign_all(permit_all(), &[(bundle, Settings::default(), manifests)]);
}

async fn until_installed(driver: &mut Driver, world: &World, fields: &str) {
    let crd = object::identity(&copy(world, fields)).unwrap();
    until_corrected(driver, world, &crd, FIELDS, properties(fields)).await;
}

async fn until_skipped(driver: &mut Driver, world: &World, bundle: &str, state: &str, missing: &str) {
    let crd = object::identity(&world.definition().0).unwrap();
    driver.until_summary_of(bundle, &format!("{state} {crd} stays as installed: this copy lacks {missing}")).await;
}

pub async fn an_older_copy_takes_no_field(world: &World) {
    let mut driver = Driver::new(world).await;
    assign(&mut driver, BUNDLE, &[copy(world, "size zone")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let group = world.definition().1;
    let widget =
        world.apply_when_served(&without_owner(world.widget(&group, "w", json!({"size": 1, "zone": 7})))).await;
    let missing = "v1.spec.zone of bundle main/web";
    assign(&mut driver, BACKUP, &[copy(world, "size")]);
    until_skipped(&mut driver, world, BACKUP, APPLIED_HEALTHY, missing).await;

    driver.remove();
    driver.until("the bundle is removed", |report| report.variant.is_none().then_some(())).await;
    for loses_ledger in [false, true] {
        driver.restart(loses_ledger).await;
        if loses_ledger {
            assign(&mut driver, BACKUP, &[copy(world, "size")]);
        }
        until_skipped(&mut driver, world, BACKUP, APPLIED_HEALTHY, missing).await;
    }
    let crd = world.object(&object::identity(&copy(world, "size")).unwrap()).await;
    assert_eq!(crd["metadata"]["generation"], 1, "the schema must not change, even briefly");
    assert_eq!(world.object(&widget.identity).await["spec"]["zone"], 7);

    assign(&mut driver, BACKUP, &[copy(world, "size zone tier")]);
    until_installed(&mut driver, world, "size zone tier").await;
}

pub async fn a_conflicting_copy_waits_for_approval(world: &World) {
    let mut driver = Driver::new(world).await;
    assign(&mut driver, BACKUP, &[copy(world, "size zone")]);
    driver.until_summary_of(BACKUP, APPLIED_HEALTHY).await;
    let mut objects = [copy(world, "size tier"), without_owner(world.config_map("app", json!({})))];
    assign(&mut driver, BUNDLE, &objects);
    until_skipped(&mut driver, world, BUNDLE, "Waiting Progressing", "v1.spec.zone of bundle main/backup").await;
    until_installed(&mut driver, world, "size zone").await;
    assert_eq!(world.get(&world.config_map_id("app")).await, None);

    objects[0]["metadata"]["annotations"] = json!({"drover.dev/may-drop": "v1.spec.zone"});
    for fields in ["size tier", "size"] {
        *objects[0].pointer_mut(FIELDS).unwrap() = properties(fields);
        assign(&mut driver, BUNDLE, &objects);
        driver.until_summary(APPLIED_HEALTHY).await;
        until_installed(&mut driver, world, fields).await;
    }
    driver.until_summary_of(BACKUP, "uses the manifest of bundle main/web").await;
}

pub async fn a_field_stays_when_the_last_copy_with_it_leaves(world: &World) {
    let mut driver = Driver::new(world).await;
    let full = [copy(world, "size zone")];
    driver.assign_all(permit_all(), &[(BACKUP, Settings::default(), &full), (BUNDLE, Settings::default(), &full)]);
    driver.until_summary_of(BACKUP, APPLIED_HEALTHY).await;
    driver.until_summary(APPLIED_HEALTHY).await;
    assign(&mut driver, BACKUP, &[copy(world, "size")]);
    until_skipped(&mut driver, world, BACKUP, APPLIED_HEALTHY, "v1.spec.zone of bundle main/web").await;

    driver.remove();
    until_skipped(&mut driver, world, BACKUP, APPLIED_HEALTHY, "v1.spec.zone of bundle main/web; update this copy")
        .await;
    let crd = world.object(&object::identity(&full[0]).unwrap()).await;
    assert_eq!(crd["metadata"]["generation"], 1, "the schema must not change, even briefly");
}

pub async fn a_field_goes_once_all_copies_drop_it(world: &World) {
    let mut driver = Driver::new(world).await;
    let [old, new] = ["size", "size zone"].map(|fields| [copy(world, fields)]);
    driver.assign_all(permit_all(), &[(BACKUP, Settings::default(), &old), (BUNDLE, Settings::default(), &new)]);
    until_skipped(&mut driver, world, BACKUP, APPLIED_HEALTHY, "v1.spec.zone").await;
    assign(&mut driver, BACKUP, &new);
    driver.until_summary_of(BACKUP, APPLIED_HEALTHY).await;

    assign(&mut driver, BACKUP, &old);
    until_skipped(&mut driver, world, BACKUP, APPLIED_HEALTHY, "v1.spec.zone of bundle main/web").await;
    until_installed(&mut driver, world, "size zone").await;
    assign(&mut driver, BUNDLE, &old);
    until_installed(&mut driver, world, "size").await;
    driver.until_of(BACKUP, "the note is gone", |report| report.problems.is_empty().then_some(())).await;
}

pub async fn a_rollback_keeps_the_fields_of_resources(world: &World) {
    let mut driver = Driver::new(world).await;
    assign(&mut driver, BUNDLE, &[copy(world, "size zone")]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let group = world.definition().1;
    let widget =
        world.apply_when_served(&without_owner(world.widget(&group, "w", json!({"size": 1, "zone": 7})))).await;
    let crd = object::identity(&copy(world, "size")).unwrap();
    let note = format!("{APPLIED_HEALTHY} {crd} stays as installed: resources would lose v1.spec.zone");
    driver.roll_back(&[copy(world, "size")]);
    driver.until_summary(&format!("{note} under the earlier schema")).await;
    driver.restart(false).await;
    driver.until_summary(&note).await;

    // The hub sees no loss between the release that it rolled back to and the next.
    let next = [copy(world, "size"), without_owner(world.config_map("app", json!({})))];
    driver.assign_all(Permit::default(), &[(BUNDLE, Settings::default(), &next)]);
    driver.until_summary(&format!("{note}; keep that in the schema")).await;
    assert_eq!(world.object(&crd).await["metadata"]["generation"], 1, "the schema must not change, even briefly");
    assert_eq!(world.object(&widget.identity).await["spec"]["zone"], 7);

    assign(&mut driver, BUNDLE, &[copy(world, "size tier")]);
    until_installed(&mut driver, world, "size tier").await;
}

pub async fn dropped_versions_block_no_apply(world: &World) {
    const DROPPED: [&str; 2] = ["v1alpha1", "v1beta1"];
    let (mut current, group) = world.definition();
    current["spec"]["versions"][0]["subresources"] = json!({});
    let mut earlier = current.clone();
    for name in DROPPED {
        let mut version = current["spec"]["versions"][0].clone();
        version["name"] = name.into();
        version["storage"] = false.into();
        earlier["spec"]["versions"].as_array_mut().unwrap().push(version);
    }
    world.applied(&earlier).await;
    let widget = |name, size: u32| without_owner(world.widget(&group, name, json!({"size": size})));
    world.apply_when_served(&widget("adopted", 1)).await;
    let mut driver = Driver::new(world).await;
    assign(&mut driver, BUNDLE, &[widget("changed", 1)]);
    driver.until_summary(APPLIED_HEALTHY).await;
    for name in ["changed", "adopted"] {
        for version in DROPPED {
            let metadata =
                json!({"name": name, "namespace": world.namespace, "finalizers": [format!("example.com/{version}")]});
            let finalizer = json!({"apiVersion": format!("{group}/{version}"), "kind": "Widget", "metadata": metadata});
            assert!(matches!(world.apply_as(version, &finalizer).await, Outcome::Applied(_)));
        }
    }
    world.applied(&current).await;
    eventually("the versions are gone", || async {
        let old = world.kubectl(&["get", "--raw", &format!("/apis/{group}")]).await;
        (!old.contains("v1beta1")).then_some(())
    })
    .await;

    assign(&mut driver, BUNDLE, &[widget("changed", 3), widget("adopted", 1)]);
    driver.until_summary(APPLIED_HEALTHY).await;
    let changed = world.object(&world.identity(&group, "Widget", "changed")).await;
    assert_eq!(changed["spec"]["size"], 3);
    assert_eq!(changed["metadata"]["finalizers"], json!(["example.com/v1alpha1", "example.com/v1beta1"]));
}
