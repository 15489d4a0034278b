//! Tests the preflight dry-run that precedes writes.

use proto_model::variant::{Dependency, Settings, Until};
use serde_json::{Value as Json, json};

use super::fake::{World, config, failure, manifest, permit};
use crate::port::{Observation, Reason};
use crate::{Event, limits};

fn in_shop() -> Settings {
    Settings { namespace: Some("shop".into()), ..Settings::default() }
}

fn written(world: &mut World, verb: &str) -> Vec<String> {
    let mut log = world.log();
    log.retain(|line| line.starts_with(verb));
    log
}

fn reject(world: &mut World, request: &str, reason: Reason) {
    world.failures.insert(request.into(), failure(reason, "no"));
}

fn definition() -> Json {
    let mut definition = manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", "widgets.example.com");
    definition["spec"] = json!({"group": "example.com", "names": {"kind": "Widget"}, "scope": "Namespaced"});
    definition
}

#[test]
fn preflight_rejection_changes_nothing() {
    let mut world = World::new();
    let old = [config("a", "1"), config("b", "1"), config("c", "1")];
    world.assign("main/web", in_shop(), &old);
    world.log();
    reject(&mut world, "dry-run ConfigMap shop/c", Reason::Invalid);
    let new = [config("a", "2"), config("b", "1"), config("c", "2")];
    world.assign("main/web", in_shop(), &new);
    world.advance(limits::RETRY_MILLIS_MAX * 3);
    let log = world.log();
    assert!(!log.iter().any(|line| line.starts_with("apply")), "{log:?}");
    // Unchanged objects need no dry-run, and a successful dry-run is not repeated.
    let dry_runs = |name: &str| log.iter().filter(|line| **line == format!("dry-run ConfigMap shop/{name}")).count();
    assert_eq!((dry_runs("a"), dry_runs("b")), (1, 0));
    assert!((2..=4).contains(&dry_runs("c")), "{}", dry_runs("c"));
    assert_eq!(
        world.summary("main/web"),
        "Failed Progressing [final: ConfigMap shop/c was rejected in the preflight dry-run: no]"
    );
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "1");
    // The API server now accepts the object.
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(written(&mut world, "apply"), ["apply ConfigMap shop/a", "apply ConfigMap shop/c"]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

/// A bundle whose change of `a` and `c` has been rejected for `c` several times.
fn rejected_update() -> World {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("c", "1")]);
    world.log();
    reject(&mut world, "dry-run ConfigMap shop/c", Reason::Invalid);
    world.assign("main/web", in_shop(), &[config("a", "2"), config("c", "2")]);
    world.advance(limits::RETRY_MILLIS_MAX * 3);
    world
}

fn assert_unchanged_until_accepted(mut world: World, case: &str) {
    world.advance(limits::RETRY_MILLIS_MAX * 6);
    assert_eq!(written(&mut world, "apply"), [""; 0], "{case}");
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(written(&mut world, "apply"), ["apply ConfigMap shop/a", "apply ConfigMap shop/c"], "{case}");
    assert_eq!(world.summary("main/web"), "Applied Healthy", "{case}");
}

#[test]
fn rejection_stands_while_the_object_is_read_again() {
    let mut world = rejected_update();
    let kind = world.watched.keys().next().unwrap().clone();
    world.step(Event::Observed(Observation::Restarted(kind.clone())));
    world.step(Event::Observed(Observation::Listed(kind)));
    assert_unchanged_until_accepted(world, "a list from before its creation");

    let mut world = rejected_update();
    world.destroy("c");
    assert_unchanged_until_accepted(world, "deleted by hand");
}

#[test]
fn rejection_stands_through_inconclusive_dry_runs() {
    for reason in [Reason::Server, Reason::Webhook, Reason::Conflict] {
        let mut world = rejected_update();
        reject(&mut world, "dry-run ConfigMap shop/c", reason);
        assert_unchanged_until_accepted(world, &format!("{reason:?}"));
    }
}

#[test]
fn dry_runs_every_stage_before_the_first_write() {
    let mut world = World::new();
    reject(&mut world, "dry-run Ingress.networking.k8s.io shop/late", Reason::Forbidden);
    let mut last = config("z", "1");
    last["metadata"]["annotations"] = json!({"drover.dev/order": "9"});
    let objects = [config("a", "1"), manifest("networking.k8s.io/v1", "Ingress", "late"), last];
    world.assign("main/web", in_shop(), &objects);
    world.advance(1_000);
    assert!(world.objects.is_empty());
    assert_eq!(written(&mut world, "dry-run").len(), 3);
}

#[test]
fn rejected_write_does_not_stop_its_stage() {
    let mut world = World::new();
    reject(&mut world, "apply ConfigMap shop/a", Reason::Invalid);
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    assert_eq!(world.summary("main/web"), "Failed Progressing [final: ConfigMap shop/a no]");
    assert_eq!(world.find("b").name, "b");
    // Preflight does not run again after the first write.
    world.log();
    world.advance(limits::RETRY_MILLIS_MAX * 3);
    assert!(!written(&mut world, "dry-run").iter().any(|line| line.contains("shop/b")));
}

#[test]
fn inconclusive_dry_run_does_not_block_the_write() {
    for reason in [
        Reason::Webhook,
        Reason::NoSuchNamespace,
        Reason::NoSuchKind,
        Reason::Quota,
        Reason::Conflict,
        Reason::Terminating,
    ] {
        let mut world = World::new();
        reject(&mut world, "dry-run", reason);
        world.assign("main/web", in_shop(), &[config("a", "1")]);
        assert_eq!(world.summary("main/web"), "Applied Healthy", "{reason:?}");
    }
}

#[test]
fn retries_dry_run_after_transient_errors() {
    for reason in [Reason::Unreachable, Reason::Throttled, Reason::Unauthorized] {
        let mut world = World::new();
        reject(&mut world, "dry-run ConfigMap shop/a", reason);
        world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
        world.advance(limits::RETRY_MILLIS_MAX);
        assert!(world.objects.is_empty(), "{reason:?}");
        assert_eq!(world.summary("main/web"), "Waiting Progressing [ConfigMap shop/a no]");
        assert!(written(&mut world, "dry-run").len() < 20);
        world.failures.clear();
        world.advance(limits::RETRY_MILLIS_MAX * 2);
        assert_eq!(world.summary("main/web"), "Applied Healthy");
    }
    // Persistent server errors on a dry-run do not block the write.
    let mut world = World::new();
    reject(&mut world, "dry-run ConfigMap shop/a", Reason::Server);
    world.assign("main/web", in_shop(), &[config("a", "1")]);
    world.advance(limits::RETRY_MILLIS_MAX);
    assert_eq!(written(&mut world, "dry-run").len() as u32, limits::DRY_RUNS_MAX);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn ignores_dry_run_result_for_superseded_manifest() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1")]);
    world.is_held = true;
    reject(&mut world, "ConfigMap shop/a", Reason::Invalid);
    world.assign("main/web", in_shop(), &[config("a", "bad")]);
    world.release_until("dry-run");
    let dry_runs = world.held.len();
    assert_eq!(dry_runs, 1);
    // The response for the old manifest arrives after the new assignment.
    world.assign("main/web", in_shop(), &[config("a", "good")]);
    let dry_run = world.held.pop_front().unwrap();
    for event in world.run_effect(dry_run) {
        world.step(event);
    }
    world.failures.clear();
    world.release();
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "good");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn restart_and_drift_correction_skip_preflight() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    world.restart();
    world.connect();
    world.advance(60_000);
    assert!(written(&mut world, "dry-run").is_empty());
    world.drift("a");
    world.destroy("b");
    let log = world.log();
    assert!(!log.iter().any(|line| line.starts_with("dry-run")), "{log:?}");
    assert_eq!(log.iter().filter(|line| line.starts_with("apply")).count(), 2);
}

#[test]
fn corrects_drift_while_new_content_is_rejected() {
    let mut world = World::new();
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    reject(&mut world, "ConfigMap shop/b", Reason::Invalid);
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "2")]);
    world.log();
    world.drift("a");
    assert_eq!(written(&mut world, "apply"), ["apply ConfigMap shop/a"]);
}

/// The previous manifests are no longer in the ledger.
#[test]
fn recreates_only_unchanged_objects_while_new_content_is_rejected() {
    let mut world = World::new();
    let old = [config("a", "1"), config("b", "1"), config("c", "1"), config("d", "1")];
    world.assign("main/web", in_shop(), &old);
    reject(&mut world, "dry-run ConfigMap shop/b", Reason::Invalid);
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "2"), config("c", "2")]);
    for name in ["a", "c", "d"] {
        world.destroy(name);
    }
    world.advance(limits::RETRY_MILLIS_MAX * 3);
    let names = |world: &World| world.objects.keys().map(|identity| identity.name.clone()).collect::<Vec<_>>();
    assert_eq!(names(&world), ["a", "b"]);
    // The commit is reverted.
    world.assign("main/web", in_shop(), &old);
    assert_eq!(names(&world), ["a", "b", "c", "d"]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn skips_dry_run_of_objects_whose_namespace_or_crd_is_new() {
    let mut world = World::new();
    let mut inside = config("a", "1");
    inside["metadata"]["namespace"] = "fresh".into();
    let mut widget = manifest("example.com/v1", "Widget", "w");
    widget["metadata"]["namespace"] = "fresh".into();
    let objects = [inside.clone(), widget.clone(), definition(), manifest("v1", "Namespace", "fresh")];
    world.assign("main/web", Settings::default(), &objects);
    let established = json!({"conditions": [{"type": "Established", "status": "True"}]});
    world.set_status("widgets.example.com", established);
    assert_eq!(
        written(&mut world, "dry-run"),
        ["dry-run Namespace fresh", "dry-run CustomResourceDefinition.apiextensions.k8s.io widgets.example.com"]
    );
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    // For the next change, the namespace and the CRD exist.
    inside["data"]["value"] = "2".into();
    widget["spec"] = json!({"size": 2});
    world.assign(
        "main/web",
        Settings::default(),
        &[inside, widget, definition(), manifest("v1", "Namespace", "fresh")],
    );
    assert_eq!(written(&mut world, "dry-run"), ["dry-run ConfigMap fresh/a", "dry-run Widget.example.com fresh/w"]);
}

#[test]
fn ignores_rejection_explained_by_a_crd_change() {
    let mut world = World::new();
    let widget = |size: u32| {
        let mut widget = manifest("example.com/v1", "Widget", "w");
        widget["metadata"]["namespace"] = "shop".into();
        widget["spec"] = json!({"size": size});
        widget
    };
    world.assign("main/web", in_shop(), &[widget(1), definition()]);
    let established = json!({"conditions": [{"type": "Established", "status": "True"}]});
    world.set_status("widgets.example.com", established);
    // The Widget uses a field that only the new CRD defines.
    reject(&mut world, "dry-run Widget", Reason::Invalid);
    let mut newer = definition();
    newer["spec"]["versions"] = json!([{"name": "v2"}]);
    world.assign("main/web", in_shop(), &[widget(2), newer.clone()]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    // With an unchanged CRD, the rejection counts.
    reject(&mut world, "apply Widget", Reason::Invalid);
    world.assign("main/web", in_shop(), &[widget(3), newer]);
    assert!(world.summary("main/web").contains("rejected in the preflight"), "{}", world.summary("main/web"));
}

#[test]
fn ignores_rejection_explained_by_a_prune_first_object() {
    let mut world = World::new();
    let service = |name: &str| {
        let mut service = manifest("v1", "Service", name);
        service["metadata"]["annotations"] = json!({"drover.dev/prune": "first"});
        service["spec"] = json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": 30_080}]});
        service
    };
    world.assign("main/web", in_shop(), &[service("old"), config("a", "1")]);
    // The node port is taken while the old Service exists.
    reject(&mut world, "dry-run Service shop/new", Reason::Invalid);
    reject(&mut world, "dry-run ConfigMap shop/a", Reason::Invalid);
    world.log();
    world.assign_with("main/web", in_shop(), &[service("new"), config("a", "2")], permit(1));
    // The pending deletion does not explain a rejection of another kind, so nothing is deleted.
    assert!(
        world.summary("main/web").contains("ConfigMap shop/a was rejected in the preflight"),
        "{}",
        world.summary("main/web")
    );
    assert!(world.objects.contains_key(&world.find("old")));
    world.failures.remove("dry-run ConfigMap shop/a");
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    let mut log = world.log();
    log.retain(|line| line.starts_with("delete") || line.starts_with("apply"));
    assert_eq!(log, ["delete Service shop/old", "apply ConfigMap shop/a", "apply Service shop/new"]);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn dry_runs_creation_before_deleting_an_immutable_object() {
    let mut world = World::new();
    let job = |image: &str| {
        let mut job = manifest("batch/v1", "Job", "j");
        job["spec"] = json!({"image": image});
        job
    };
    world.assign("main/web", in_shop(), &[job("1")]);
    world.set_status("j", json!({"conditions": [{"type": "Complete", "status": "True"}]}));
    world.immutable.insert("Job".into());
    reject(&mut world, "dry-run Job.batch shop/drover-", Reason::Invalid);
    reject(&mut world, "dry-run creating Job.batch", Reason::Invalid);
    world.log();
    world.assign("main/web", in_shop(), &[job("bad")]);
    world.advance(1_000);
    let log = world.log();
    assert!(!log.iter().any(|line| line.starts_with("delete") || line.starts_with("apply")), "{log:?}");
    assert_eq!(world.object_mut("j").manifest["spec"]["image"], "1");
    world.failures.clear();
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert_eq!(world.object_mut("j").manifest["spec"]["image"], "bad");
    assert!(world.objects.keys().all(|identity| identity.name == "j"));
}

#[test]
fn unmanaged_object_blocks_only_itself() {
    let mut world = World::new();
    world.put(config("a", "theirs"));
    world.assign("main/web", in_shop(), &[config("a", "1"), config("b", "1")]);
    assert_eq!(written(&mut world, "apply"), ["apply ConfigMap shop/b"]);
}

#[test]
fn stops_dry_runs_in_a_missing_namespace() {
    let mut world = World::new();
    reject(&mut world, "dry-run", Reason::NoSuchNamespace);
    let objects: Vec<Json> = (0..50).map(|n| config(&format!("c{n}"), "1")).collect();
    world.assign("main/web", in_shop(), &objects);
    world.advance(1_000);
    let log = world.log();
    let count = |verb: &str| log.iter().filter(|line| line.starts_with(verb)).count();
    assert_eq!(count("apply"), 50);
    // Only the dry-runs sent before the first response.
    assert!(count("dry-run") <= limits::API_REQUESTS_MAX, "{log:?}");
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

#[test]
fn unrecorded_recreation_does_not_block_preflight_after_a_restart() {
    let mut world = World::new();
    let widget = |size: u32| {
        let mut widget = manifest("example.com/v1", "Widget", "w");
        (widget["metadata"]["namespace"], widget["spec"]) = ("shop".into(), json!({"size": size}));
        widget
    };
    world.assign("main/web", in_shop(), &[definition(), widget(1)]);
    world.set_status("widgets.example.com", json!({"conditions": [{"type": "Established", "status": "True"}]}));
    assert_eq!(world.summary("main/web"), "Applied Healthy");
    world.is_held = true;
    world.destroy("widgets.example.com");
    world.release_until("apply CustomResourceDefinition");
    world.assign("main/web", in_shop(), &[definition(), widget(2)]);
    let apply = world.held.pop_front().expect("an apply");
    world.lose(apply);
    world.is_held = false;
    world.restart();
    world.connect();
    world.set_status("widgets.example.com", json!({"conditions": [{"type": "Established", "status": "True"}]}));
    world.advance(60_000);
    assert_eq!(world.summary("main/web"), "Applied Healthy");
}

/// Adds `earlier`, a ConfigMap that admission denies, and a bystander.
fn denied_after(mut earlier: Json, annotations: Json) -> World {
    let mut world = World::new();
    let mut denial = failure(Reason::Invalid, "no grant");
    denial.is_admission_denial = true;
    world.failures.insert("dry-run ConfigMap shop/bucket".into(), denial);
    earlier["metadata"]["annotations"] = annotations;
    world.assign("main/web", in_shop(), &[earlier, config("bucket", "1"), config("other", "1")]);
    world
}

#[test]
fn a_denial_is_checked_again_after_the_objects_with_a_lower_order() {
    for is_granted in [true, false] {
        let mut world = denied_after(config("grant", "1"), json!({"drover.dev/order": "-1"}));
        assert_eq!(written(&mut world, "apply"), ["apply ConfigMap shop/grant"]);
        assert_eq!(world.summary("main/web"), "Waiting Progressing [ConfigMap shop/bucket no grant]");
        world.failures.retain(|_, _| !is_granted);
        world.advance(10_000);
        let (summary, objects) = if is_granted { ("Applied Healthy", 3) } else { ("Failed", 1) };
        assert!(world.summary("main/web").starts_with(summary), "{}", world.summary("main/web"));
        assert_eq!(world.objects.len(), objects);
    }
}

#[test]
fn a_denial_stands_without_a_declared_order() {
    for (earlier, annotations, ending) in [
        (manifest("example.com/v1", "Grant", "grant"), json!({}), "give that a lower drover.dev/order]"),
        (config("grant", "1"), json!({"drover.dev/order": "1"}), "no grant]"),
        (manifest("batch/v1", "Job", "migrate"), json!({"helm.sh/hook": "pre-install"}), "no grant]"),
    ] {
        let world = denied_after(earlier, annotations);
        let summary = world.summary("main/web");
        assert!(world.objects.is_empty() && summary.starts_with("Failed") && summary.ends_with(ending), "{summary}");
    }
}

#[test]
fn a_claim_that_was_expanded_by_hand_is_reported_with_its_size() {
    let mut world = World::new();
    let mut claim = manifest("v1", "PersistentVolumeClaim", "data");
    claim["spec"] = json!({"resources": {"requests": {"storage": "1Gi"}}});
    world.assign("main/web", in_shop(), &[claim]);
    world.failures.insert("apply".into(), failure(Reason::Invalid, "field can not be less than status.capacity"));
    world.object_mut("data").manifest["spec"]["resources"]["requests"]["storage"] = "5Gi".into();
    world.drift("data");
    let summary = world.summary("main/web");
    assert!(summary.contains("raise it to 5Gi in Git, or `ignore` /spec/resources/requests/storage"), "{summary}");
}

#[test]
fn rejection_survives_a_restart() {
    for reason in [Reason::Server, Reason::Webhook] {
        let mut world = rejected_update();
        reject(&mut world, "dry-run ConfigMap shop/c", reason);
        world.restart();
        world.step(Event::Connected);
        world.welcome(true);
        assert_unchanged_until_accepted(world, &format!("{reason:?}"));
    }
}

/// A Job in the place of an operator, a Widget, and a role for this resource.
fn with_operator(version: u32, resource: &str, widget_order: &str) -> [Json; 3] {
    let mut operator = manifest("batch/v1", "Job", &format!("operator-{version}"));
    operator["metadata"]["namespace"] = "shop".into();
    let mut widget = manifest("example.com/v1", "Widget", "w");
    widget["metadata"]["annotations"] = json!({"drover.dev/order": widget_order});
    widget["spec"] = json!({"size": version});
    let mut role = manifest("rbac.authorization.k8s.io/v1", "ClusterRole", "operator");
    role["rules"] = json!([{"apiGroups": ["*"], "resources": [resource], "verbs": ["get", "patch"]}]);
    [operator, widget, role]
}

fn complete(world: &mut World, job: &str) {
    world.set_status(job, json!({"conditions": [{"type": "Complete", "status": "True"}]}));
}

#[test]
fn schema_error_is_checked_again_after_an_earlier_object_that_may_change_the_crd() {
    let cases = [("pods", "1", true), ("customresourcedefinitions", "0", true), ("pods", "0", false)];
    for ((resource, order, is_deferred), is_extended) in
        cases.into_iter().flat_map(|case| [(case, true), (case, false)])
    {
        let mut world = World::new();
        world.assign("main/web", in_shop(), &with_operator(1, resource, order));
        complete(&mut world, "operator-1");
        world.log();
        reject(&mut world, "dry-run Widget", Reason::Invalid);
        world.assign_with("main/web", in_shop(), &with_operator(2, resource, order), permit(1));
        world.advance(limits::RETRY_MILLIS_MAX);
        assert_eq!(written(&mut world, "apply").len(), usize::from(is_deferred), "{resource} {order}");
        assert_eq!(world.summary("main/web").starts_with("Failed"), !is_deferred);
        if !is_deferred {
            continue;
        }
        complete(&mut world, "operator-2");
        world.advance(5_000);
        assert!(world.summary("main/web").starts_with("Waiting"), "the controller gets time to change the CRD");
        world.failures.retain(|_, _| !is_extended);
        world.advance(limits::RETRY_MILLIS_MAX * 2);
        assert_eq!(world.object_mut("w").manifest["spec"]["size"], if is_extended { 2 } else { 1 });
        assert!(world.summary("main/web").starts_with(if is_extended { "Applied Healthy" } else { "Failed" }));
    }
}

#[test]
fn schema_error_is_checked_again_after_a_pre_upgrade_hook() {
    let objects = |version: u32, event: &str| {
        let [mut hook, widget, _] = with_operator(version, "pods", "0");
        hook["metadata"]["name"] = "upgrade-crds".into();
        hook["metadata"]["annotations"] = json!({"helm.sh/hook": event});
        [hook, widget, config("a", &version.to_string())]
    };
    for (event, is_extended) in [("pre-upgrade", true), ("pre-upgrade", false), ("post-upgrade", false)] {
        let mut world = World::new();
        world.assign("main/web", in_shop(), &objects(1, event));
        world.log();
        reject(&mut world, "dry-run Widget", Reason::Invalid);
        world.assign("main/web", in_shop(), &objects(2, event));
        world.advance(limits::RETRY_MILLIS_MAX);
        let runs_first = event == "pre-upgrade";
        assert_eq!(written(&mut world, "apply").len(), usize::from(runs_first), "{event}");
        assert_eq!(world.summary("main/web").starts_with("Failed"), !runs_first, "{event}");
        if runs_first {
            world.failures.retain(|_, _| !is_extended);
            complete(&mut world, "upgrade-crds");
        }
        world.advance(limits::RETRY_MILLIS_MAX * 2);
        assert!(world.summary("main/web").starts_with(if is_extended { "Applied Healthy" } else { "Failed" }));
        assert_eq!(world.object_mut("w").manifest["spec"]["size"], if is_extended { 2 } else { 1 });
        assert_eq!(world.object_mut("a").manifest["data"]["value"], if is_extended { "2" } else { "1" });
    }
}

#[test]
fn immutable_field_is_checked_again_after_a_hook_that_may_delete_the_object() {
    let objects = |version: u32, resource: &str| {
        let [mut hook, _, mut role] = with_operator(version, resource, "0");
        hook["metadata"]["name"] = "delete-old".into();
        role["rules"][0]["verbs"] = json!(["delete"]);
        for object in [&mut hook, &mut role] {
            object["metadata"]["annotations"] = json!({"helm.sh/hook": "pre-upgrade"});
        }
        [hook, role, config("a", &version.to_string())]
    };
    for (resource, is_deleted) in [("configmaps", true), ("configmaps", false), ("pods", false)] {
        let mut world = World::new();
        world.assign("main/web", in_shop(), &objects(1, resource));
        world.failures.insert("dry-run ConfigMap".into(), failure(Reason::Invalid, "field is immutable"));
        world.assign("main/web", in_shop(), &objects(2, resource));
        world.advance(limits::RETRY_MILLIS_MAX);
        let has_run = world.objects.keys().any(|identity| identity.name == "delete-old");
        assert_eq!(has_run, resource == "configmaps", "{}", world.summary("main/web"));
        if is_deleted {
            world.destroy("a");
            world.failures.clear();
        }
        if has_run {
            complete(&mut world, "delete-old");
        }
        world.advance(limits::RETRY_MILLIS_MAX * 2);
        let summary = world.summary("main/web");
        assert!(summary.starts_with(if is_deleted { "Applied Healthy" } else { "Failed" }), "{resource}: {summary}");
        assert_eq!(world.object_mut("a").manifest["data"]["value"], if is_deleted { "2" } else { "1" });
    }
}

#[test]
fn schema_error_is_not_final_while_a_dependency_is_updating() {
    let mut world = World::new();
    let depends_on = vec![Dependency { bundle: "main/operator".into(), until: Until::Installed }];
    let settings = Settings { depends_on, ..in_shop() };
    let [operator, widget, _] = with_operator(1, "pods", "0");
    world.assign("main/operator", in_shop(), &[operator]);
    complete(&mut world, "operator-1");
    world.assign("main/web", settings.clone(), &[widget, config("a", "1")]);

    let [operator, widget, _] = with_operator(2, "pods", "0");
    reject(&mut world, "dry-run Widget", Reason::Invalid);
    world.assign_with("main/operator", in_shop(), &[operator], permit(1));
    world.assign("main/web", settings, &[widget, config("a", "2")]);
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert!(world.summary("main/web").contains("[Widget.example.com shop/w waits for bundle main/operator"));
    complete(&mut world, "operator-2");
    world.advance(limits::RETRY_MILLIS_MAX * 2);
    assert!(world.summary("main/web").starts_with("Failed"));
    assert_eq!(world.object_mut("a").manifest["data"]["value"], "1");
}
