//! Tests which changes of a chart are an install, and when its post hooks run.

use proto_model::Settings;
use serde_json::{Value as Json, json};

use super::fake::{World, manifest, permit};

const WEB: &str = "main/web";

#[derive(Clone, Copy)]
struct Chart {
    namespace: &'static str,
    /// The start of each object's name.
    prefix: &'static str,
    label: Option<&'static str>,
    version: u32,
    is_healthy: bool,
}

const FIRST: Chart = Chart { namespace: "shop", prefix: "a", label: None, version: 1, is_healthy: true };

fn job(name: &str, events: &str) -> Json {
    let mut job = manifest("batch/v1", "Job", name);
    job["metadata"]["annotations"] = json!({"helm.sh/hook": events});
    job["status"] = json!({"conditions": [{"type": "Complete", "status": "True"}]});
    job
}

fn workload(name: &str, is_healthy: bool) -> Json {
    let mut workload = manifest("apps/v1", "Deployment", name);
    let ready = u32::from(is_healthy);
    workload["metadata"]["generation"] = 1.into();
    workload["spec"] = json!({"replicas": 1, "template": {"spec": {"containers": [{"name": "app", "image": "app"}]}}});
    workload["status"] = json!({"observedGeneration": 1, "replicas": 1, "updatedReplicas": 1, "readyReplicas": ready,
        "availableReplicas": ready});
    workload
}

/// The Jobs that were created since the last call.
fn jobs_run(world: &mut World) -> Vec<String> {
    world.advance(10_000);
    world.log().iter().filter_map(|line| line.strip_prefix("apply Job.batch ")).map(str::to_owned).collect()
}

fn deploy(world: &mut World, chart: Chart) -> Vec<String> {
    let name = |suffix: &str| format!("{}-{suffix}", chart.prefix);
    let mut objects = vec![
        workload(&name("web"), chart.is_healthy),
        job(&name("seed"), "pre-install"),
        job(&name("migrate"), "pre-upgrade"),
    ];
    objects[0]["metadata"]["annotations"] = json!({"version": chart.version.to_string()});
    if let Some(label) = chart.label {
        objects[0]["metadata"]["labels"] = json!({"app.kubernetes.io/instance": label});
    }
    let mut elsewhere = manifest("v1", "ConfigMap", "leader");
    elsewhere["metadata"]["namespace"] = "default".into();
    objects.push(elsewhere);
    let settings = Settings { namespace: Some(chart.namespace.into()), ..Settings::default() };
    world.assign_with(WEB, settings, &objects, permit(9));
    jobs_run(world)
}

fn upgraded(label: Option<&'static str>) -> (World, Chart) {
    let mut world = World::new();
    assert_eq!(deploy(&mut world, Chart { label, ..FIRST }), ["shop/a-seed"]);
    let chart = Chart { label, version: 2, ..FIRST };
    assert_eq!(deploy(&mut world, chart), ["shop/a-migrate"]);
    world.restart();
    world.connect();
    (world, chart)
}

#[test]
fn another_namespace_or_release_name_is_an_install() {
    let cases = [
        (None, "store", "a", None, "store/a-seed"),
        (Some("a"), "store", "a", Some("a"), "store/a-seed"),
        (None, "shop", "b", None, "shop/b-seed"),
        (Some("a"), "shop", "b", Some("b"), "shop/b-seed"),
        // `fullnameOverride`, and a chart that only changes the label.
        (Some("a"), "shop", "b", Some("a"), "shop/b-migrate"),
        (Some("a"), "shop", "a", Some("b"), "shop/a-migrate"),
    ];
    for (before, namespace, prefix, label, expected) in cases {
        let (mut world, chart) = upgraded(before);
        let moved = Chart { namespace, prefix, label, ..chart };
        assert_eq!(deploy(&mut world, moved), [expected]);
        world.restart();
        world.connect();
        assert_eq!(jobs_run(&mut world), [""; 0], "{expected}");
        assert_eq!(deploy(&mut world, Chart { version: 3, ..moved }), [format!("{namespace}/{prefix}-migrate")]);
    }
}

#[test]
fn new_release_stays_an_install_until_it_is_healthy_or_abandoned() {
    for is_fixed in [true, false] {
        let (mut world, chart) = upgraded(None);
        let moved = Chart { namespace: "store", is_healthy: false, ..chart };
        assert_eq!(deploy(&mut world, moved), ["store/a-seed"]);
        world.restart();
        world.connect();
        let next = if is_fixed { Chart { version: 3, is_healthy: true, ..moved } } else { chart };
        assert_eq!(deploy(&mut world, next), [if is_fixed { "store/a-seed" } else { "shop/a-migrate" }]);
    }
}

#[test]
fn post_hooks_wait_for_health_and_say_so_unless_they_run_after_the_apply() {
    for events in ["post-install", "pre-install,post-install"] {
        let objects = [workload("web", false), job("first", events), job("second", "post-install")];
        let mut settings = Settings { namespace: Some("shop".into()), ..Settings::default() };
        let mut world = World::new();
        world.assign(WEB, settings.clone(), &objects);
        assert_eq!(jobs_run(&mut world).len(), usize::from(events.contains("pre")));
        let notes = world.report(WEB).release.notes;
        let note = notes.iter().find(|note| note.object.name == "first").unwrap();
        assert!(
            note.message.contains("until Deployment web is Healthy") && note.message.contains("postHooks: afterApply")
        );

        settings.run_post_hooks_after_apply();
        world.assign(WEB, settings, &objects);
        assert_eq!(jobs_run(&mut world), ["shop/first", "shop/second"]);
        assert!(world.report(WEB).release.notes.iter().all(|note| !note.message.contains("post hook")));
    }
}
