//! Releases that leave every workload's status Healthy: a port that no longer answers, and an operator's deleted Job.

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};

use super::{Needs, Scenario};
use crate::bundle::{Bundle, Release};
use crate::cluster::eventually;
use crate::manifests::{GOOD, NEXT, SERVE, object};

const CRASH_GRACE_SECS: u64 = 10;

pub(super) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("undeclared-listener", Needs::OwnNode, closed_port_is_rolled_back),
        Scenario::new("vanishing-migration", Needs::Nothing, deleted_job_is_rolled_back),
    ]
}

/// Nothing in the Pod template says where the server listens.
fn closed_port_is_rolled_back(bundle: &Bundle<'_>) -> Result<()> {
    let release = |answer: &str, listener: u16, target: u16| {
        let mut app = bundle.app(answer);
        app.set_script(&format!("{} -f", SERVE.replace("8080", &listener.to_string())));
        app.container()["readinessProbe"] =
            json!({"exec": {"command": ["pidof", "httpd"]}, "periodSeconds": 2, "timeoutSeconds": 5});
        app.service["spec"]["ports"][0]["targetPort"] = target.into();
        Release::of(&app).with_crash_grace(CRASH_GRACE_SECS)
    };
    bundle.deploy(&release(GOOD, 8080, 8080))?;
    bundle.deploy(&release(NEXT, 9090, 9090))?;
    bundle.wait_serving(NEXT, 1)?;
    bundle.ensure_never_failed()?;

    let cause = &["refuse connections to port 9091"];
    bundle.wait_failed(&bundle.commit(&release(NEXT, 9090, 9091))?, cause)?;
    bundle.wait_rolled_back(cause)?;
    bundle.wait_serving(NEXT, 1)
}

/// The test is the operator. Deleting a running Job in the foreground also raises its count of failed Pods.
fn deleted_job_is_rolled_back(bundle: &Bundle<'_>) -> Result<()> {
    let kubectl = |arguments: &[&str]| bundle.site.cluster.run(&[arguments, &["--namespace", bundle.name]].concat());
    let wait_for = |object: &str, field: &str, value: &str| {
        eventually(&format!("{field} of {object}"), || {
            let found = kubectl(&["get", object, &format!("--output=jsonpath={{{field}}}")])?;
            ensure!(found == value, "it is {found:?}");
            Ok(())
        })
    };
    let run_job = |script: &str| {
        let owner = kubectl(&["get", "schema/main", "--output=jsonpath={.metadata.uid}"])?;
        bundle.site.cluster.apply(&[migration(bundle, &owner, script)])
    };
    bundle.deploy(&schema(bundle, 1, 0))?;

    let commit = bundle.commit(&schema(bundle, 2, 60))?;
    wait_for("schema/main", ".spec.version", "2")?;
    run_job("sleep 600")?;
    wait_for("job/migrate", ".status.ready", "1")?;
    kubectl(&["delete", "job/migrate", "--cascade=foreground"])?;
    bundle.wait_succeeded(&commit)?;
    bundle.ensure_never_failed()?;

    let commit = bundle.commit(&schema(bundle, 3, 120).with_deadline(30))?;
    wait_for("schema/main", ".spec.version", "3")?;
    run_job("exit 1")?;
    wait_for("job/migrate", ".status.failed", "1")?;
    kubectl(&["delete", "job/migrate"])?;
    bundle.wait_failed(&commit, &["its Job migrate"])?;
    wait_for("schema/main", ".spec.version", "2")
}

fn schema(bundle: &Bundle<'_>, version: u32, soak_secs: u64) -> Release {
    let mut definition = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", "schemas.jobs.example.com");
    let anything = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    definition["spec"] = json!({"group": "jobs.example.com", "scope": "Namespaced",
        "names": {"kind": "Schema", "plural": "schemas", "singular": "schema"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": anything}]});
    let mut resource = object("jobs.example.com/v1", "Schema", "main");
    resource["spec"] = json!({"version": version});
    let mut release = Release { objects: vec![definition, resource], ..Release::of(&bundle.app(GOOD)) };
    release.policy["waves"][0]["soak"] = format!("{soak_secs}s").into();
    release
}

fn migration(bundle: &Bundle<'_>, owner_uid: &str, script: &str) -> Json {
    let mut job = object("batch/v1", "Job", "migrate");
    job["metadata"]["namespace"] = bundle.name.into();
    job["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "jobs.example.com/v1", "kind": "Schema", "name": "main", "uid": owner_uid}]);
    let container =
        json!({"name": "run", "image": bundle.site.cluster.image("busybox:1"), "command": ["sh", "-c", script]});
    let pod = json!({"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container]});
    job["spec"] = json!({"template": {"spec": pod}});
    job
}
