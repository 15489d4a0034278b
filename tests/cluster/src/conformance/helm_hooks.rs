//! Conformance cases for the Helm hook lifecycle.

use proto_model::variant::Adopt;
use proto_model::{Permit, Settings};
use serde_json::{Value as Json, json};

use super::World;
use super::driver::{Driver, permit_all};
use super::spoke::{APPLIED_HEALTHY, without_owner};

fn hook(manifest: Json, events: &str) -> Json {
    let mut manifest = without_owner(manifest);
    manifest["metadata"]["annotations"] = json!({"helm.sh/hook": events});
    manifest
}

fn job(world: &World, name: &str, events: &str) -> Json {
    hook(world.job(name, "registry.example/app:1"), events)
}

fn with_app(world: &World, version: &str, hooks: &[Json]) -> Vec<Json> {
    [&[without_owner(world.config_map("app", json!({"version": version})))], hooks].concat()
}

/// Deploys a version and returns the writes that it took.
async fn deploy(driver: &mut Driver, world: &World, version: &str, hooks: &[Json]) -> String {
    driver.assign(Settings::default(), &with_app(world, version, hooks));
    driver.until_summary(APPLIED_HEALTHY).await;
    driver.writes()
}

async fn until_removed(driver: &mut Driver) {
    driver.until("the bundle is removed", |report| report.variant.is_none().then_some(())).await;
}

pub async fn hooks_run_in_the_phase_of_an_install_or_upgrade(world: &World) {
    let mut driver = Driver::new(world).await;
    let hooks = [
        job(world, "seed", "pre-install"),
        job(world, "migrate", "post-install,pre-upgrade"),
        job(world, "notify", "pre-upgrade,post-upgrade"),
    ];
    assert_eq!(deploy(&mut driver, world, "1", &hooks).await, "+seed +app +migrate");
    assert_eq!(deploy(&mut driver, world, "2", &hooks).await, "-migrate +migrate +notify +app -notify +notify");
    driver.restart(false).await;
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(driver.writes(), "", "a restart repeats no hook");
}

pub async fn hook_service_account_is_recreated_for_each_run(world: &World) {
    let mut driver = Driver::new(world).await;
    let events = "pre-install,pre-upgrade";
    let mut hooks =
        [hook(world.manifest("v1", "ServiceAccount", "account", json!({})), events), job(world, "job", events)];
    hooks[1]["spec"]["template"]["spec"]["serviceAccountName"] = "account".into();
    hooks.iter_mut().for_each(|hook| hook["metadata"]["annotations"]["drover.dev/hook-delete"] = "succeeded".into());
    for version in ["1", "2"] {
        let writes = deploy(&mut driver, world, version, &hooks).await;
        let applies: Vec<&str> = writes.split(' ').filter(|write| write.starts_with('+')).collect();
        assert_eq!(applies, ["+account", "+job", "+app"]);
        driver.until("the hooks are deleted", |report| (report.objects == 1).then_some(())).await;
    }
}

pub async fn hooks_of_equal_weight_run_in_sequence(world: &World) {
    let mut driver = Driver::new(world).await;
    // No scheduler has this name, so the pod only finishes when the test sets its status.
    let spec =
        json!({"schedulerName": "none", "restartPolicy": "Never", "containers": [{"name": "main", "image": "app"}]});
    let pod = |name| hook(world.manifest("v1", "Pod", name, json!({"spec": spec})), "pre-install");
    driver.assign(Settings::default(), &with_app(world, "1", &[pod("second"), pod("first")]));
    for (count, name) in [(1, "first"), (2, "second")] {
        let identity = world.identity("", "Pod", name);
        driver.until("the pod exists", |report| (report.objects == count).then_some(())).await;
        world
            .edit_status(&identity, json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}))
            .await;
        driver.run_for(500).await;
        assert_eq!(driver.writes(), format!("+{name}"));
        world.edit_status(&identity, json!({"phase": "Succeeded"})).await;
    }
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(driver.writes(), "+app");
}

pub async fn delete_hooks_run_around_a_removal(world: &World) {
    let mut driver = Driver::new(world).await;
    let hooks = [job(world, "drain", "pre-delete"), job(world, "sweep", "post-delete")];
    assert_eq!(deploy(&mut driver, world, "1", &hooks).await, "+app");
    driver.remove_with(Permit::default());
    driver.until_summary("Failed").await;
    assert_eq!(driver.writes(), "", "no hook runs for a removal that is not permitted");
    driver.restart(false).await;
    driver.remove_with(Permit { deletions: 3, ..Permit::default() });
    until_removed(&mut driver).await;
    assert_eq!(driver.writes(), "+drain -app +sweep -sweep -drain");
}

pub async fn delete_hooks_do_not_run_for_an_orphaned_bundle(world: &World) {
    let mut driver = Driver::new(world).await;
    deploy(&mut driver, world, "1", &[job(world, "drain", "pre-delete,post-delete")]).await;
    driver.remove_with(Permit { orphan: true, ..permit_all() });
    until_removed(&mut driver).await;
    assert_eq!(driver.writes(), "");
}

pub async fn a_renamed_bundle_runs_neither_delete_nor_install_hooks(world: &World) {
    let mut driver = Driver::new(world).await;
    let hooks = [job(world, "seed", "post-install"), job(world, "drain", "pre-delete")];
    assert_eq!(deploy(&mut driver, world, "1", &hooks).await, "+app +seed");
    driver.assign_all(permit_all(), &[("main/renamed", Settings::default(), &with_app(world, "1", &hooks))]);
    driver.remove();
    driver.until_summary_of("main/renamed", APPLIED_HEALTHY).await;
    until_removed(&mut driver).await;
    assert_eq!(driver.writes(), "+app");
}

pub async fn a_helm_release_is_taken_over_as_an_upgrade(world: &World) {
    let mut release = without_owner(world.manifest("v1", "Secret", "sh.helm.release.v1.web.v1", json!({})));
    release["metadata"]["labels"] = json!({"owner": "helm", "name": "web"});
    let mut app = with_app(world, "1", &[]).remove(0);
    app["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": "web"});
    let hooks = [job(world, "seed", "pre-install"), job(world, "migrate", "pre-install,pre-upgrade")];
    for installed in [&release, &app, &hooks[1]] {
        world.create(installed).await;
    }
    world.edit(&world.config_map_id("app"), json!({"metadata": {"labels": {"added": "by-hand"}}})).await;
    let uid = world.get(&world.config_map_id("app")).await.unwrap().uid;
    let mut driver = Driver::new(world).await;
    let settings = Settings { namespace: Some(world.namespace.clone()), ..Settings::default() };
    driver.assign(Settings { adopt: Adopt::Always, ..settings.clone() }, &with_app(world, "2", &[]));
    driver.until_summary("takeOverHelmRelease").await;
    driver.assign(Settings { helm_release: Some("web".into()), ..settings }, &with_app(world, "2", &hooks));
    driver.until_summary(APPLIED_HEALTHY).await;
    assert_eq!(driver.writes(), "-migrate +migrate +app");
    let app = world.object(&world.config_map_id("app")).await;
    assert_eq!((&app["metadata"]["uid"], &app["data"]["version"]), (&json!(uid), &json!("2")));
    assert_eq!(app["metadata"]["labels"]["added"], "by-hand");
}
