//! Tests Namespaces and CRDs that several bundles share, and failed hooks.

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_cluster::site::{Site, config_map};
use tests_tools::{Options, fleet};

const SHARED: &str = r#"
apiVersion: v1
kind: Namespace
metadata: {name: shared}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Widget, plural: widgets, singular: widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"#;

/// The shared Namespace and CRD as (kind, name, namespace).
const BOTH: [(&str, &str, &str); 2] = [("namespace", "shared", ""), ("crd", "widgets.example.com", "")];

#[test]
#[ignore = "needs an API server"]
fn shared_objects_and_failed_hooks() -> Result<()> {
    let mut site = Site::joined(Options::full("claims"))?;
    last_owner_deletes_shared_object_unless_it_has_foreign_contents(&site)?;
    failed_hook_runs_once_per_version(&mut site)
}

/// The bundles listed in the object's owner annotation.
fn owners(object: &Json) -> Vec<String> {
    let text = object["metadata"]["annotations"]["drover.dev/owned-by"].as_str().unwrap_or("[]");
    let entries: Json = serde_json::from_str(text).unwrap_or_default();
    let all = entries.as_array().map(Vec::as_slice).unwrap_or_default();
    all.iter().filter_map(|entry| entry["bundle"].as_str()).map(str::to_owned).collect()
}

fn last_owner_deletes_shared_object_unless_it_has_foreign_contents(site: &Site) -> Result<()> {
    for name in ["one", "two"] {
        site.bundle(name, &format!("  namespace: {name}\n"))?;
        site.write(&format!("{name}/own.yaml"), &config_map("own", "1"))?;
        site.write(&format!("{name}/shared.yaml"), SHARED)?;
    }
    site.settle("add two bundles with shared objects")?;
    let mut uids = Vec::new();
    for object in BOTH {
        // The first bundle updates the annotation once the second has been applied.
        let has_both_owners = |found: Option<&Json>| found.is_some_and(|item| owners(item) == ["main/one", "main/two"]);
        site.wait_object("both bundles are listed as owners", object, has_both_owners)?;
        uids.push(site.object(object.0, object.1, "")?["metadata"]["uid"].clone());
    }
    site.kubectl(&["create", "configmap", "theirs", "-n", "shared"])?;
    let widget = "apiVersion: example.com/v1\nkind: Widget\nmetadata: {name: theirs, namespace: default}\n";
    site.cluster.kubectl_text(["create", "-f", "-"], widget)?;

    site.remove("one/shared.yaml")?;
    site.settle("remove the shared objects from the first bundle")?;
    for object in BOTH {
        let has_second_owner = |found: Option<&Json>| found.is_some_and(|item| owners(item) == ["main/two"]);
        site.wait_object("only the second bundle is listed as owner", object, has_second_owner)?;
    }

    site.remove("two/shared.yaml")?;
    site.fleet.repo.commit("remove the shared objects from the second bundle")?;
    site.fleet.wait("the guard holds the deletion", |status| {
        fleet::bundle(status, "claims", "main/two").is_some_and(|two| two["hold"]["kind"] == "guard")
    })?;
    site.fleet.drover(&["rollout", "approve", "main/two", "--deletions", "--reason", "meant"])?;

    // The CRD is deleted before the Namespace, so it is checked first.
    let theirs = [("widget", "Widget.example.com default/theirs"), ("configmap", "ConfigMap shared/theirs")];
    for ((kind, named), (object, uid)) in theirs.into_iter().zip(BOTH.into_iter().rev().zip(uids.iter().rev())) {
        site.wait_explained("main/two", &["contains objects that Drover does not manage", named])?;
        let metadata = site.object(object.0, object.1, "")?["metadata"].clone();
        ensure!(metadata["uid"] == *uid && metadata["deletionTimestamp"].is_null(), "{metadata}");
        let namespace = if kind == "widget" { "default" } else { "shared" };
        site.kubectl(&["delete", kind, "theirs", "-n", namespace])?;
        site.wait_object("the empty shared object is deleted", object, |found| found.is_none())?;
    }
    Ok(())
}

/// A hook Job that is schedulable only if `can_run`. `annotation` is appended to its annotations.
fn hook(image: u32, can_run: bool, annotation: &str) -> String {
    let (deadline, selector) = if can_run { (60, "") } else { (1, "nobody: has") };
    format!(
        r#"
apiVersion: batch/v1
kind: Job
metadata: {{name: migrate, annotations: {{drover.dev/hook: pre{annotation}}}}}
spec:
  activeDeadlineSeconds: {deadline}
  template:
    spec:
      restartPolicy: Never
      nodeSelector: {{{selector}}}
      containers: [{{name: run, image: "registry.example/migrate:{image}"}}]
"#
    )
}

fn hook_run_count(site: &Site) -> Result<usize> {
    let audit = site.cluster.audit()?;
    let created = audit.iter().filter(|item| item.resource == "jobs" && item.namespace == "hooked" && item.code == 201);
    Ok(created.filter(|item| !item.uri.contains("dryRun")).count())
}

/// Applies a change to another bundle, to make sure that the spoke has processed all earlier work.
fn apply_unrelated_change(site: &Site, value: &str) -> Result<()> {
    site.write("one/own.yaml", &config_map("own", value))?;
    site.fleet.repo.commit("something else")?;
    site.wait_object("something else changes", ("configmap", "own", "one"), |found| {
        found.is_some_and(|item| item["data"]["key"] == value)
    })
}

fn failed_hook_runs_once_per_version(site: &mut Site) -> Result<()> {
    let cleaned = ["Job.batch hooked/migrate: failed and was deleted"];
    site.bundle("hooked", "  namespace: hooked\n")?;
    site.write("hooked/own.yaml", &config_map("own", "1"))?;
    site.write("hooked/hook.yaml", &hook(1, false, ", drover.dev/hook-delete: failed"))?;
    site.fleet.repo.commit("add a failing hook that is deleted on failure")?;
    site.wait_explained("main/hooked", &cleaned)?;
    ensure!(site.get("job", "migrate", "hooked")?.is_none());
    apply_unrelated_change(site, "2")?;
    site.kill_spoke()?;
    site.start_spoke()?;
    apply_unrelated_change(site, "3")?;
    site.wait_explained("main/hooked", &cleaned)?;
    ensure!(hook_run_count(site)? == 1, "the unchanged hook ran again");
    ensure!(site.get("configmap", "own", "hooked")?.is_none(), "later objects did not wait for the hook");

    site.write("hooked/hook.yaml", &hook(2, false, ""))?;
    site.fleet.repo.commit("add a failing hook that is kept")?;
    site.wait_explained("main/hooked", &["Job.batch hooked/migrate", "DeadlineExceeded"])?;
    apply_unrelated_change(site, "4")?;
    ensure!(hook_run_count(site)? == 2, "a changed hook must run exactly once");
    site.write("hooked/hook.yaml", &hook(3, true, ""))?;
    site.settle("make the hook schedulable")?;
    ensure!(hook_run_count(site)? == 3);
    site.object("configmap", "own", "hooked").map(drop)
}
