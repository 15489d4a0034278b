//! The spoke tells a removed field that a webhook puts back from one that the API server defaults.

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value as Json, json};
use tests_cluster::https_server;
use tests_cluster::site::{Site, admin_config};
use tests_tools::{Options, fleet};

const NAME: &str = "defaults";

/// Git first takes on every field that the API server and the webhook have added, and then removes them all.
#[test]
#[ignore = "needs an API server"]
fn only_the_field_that_a_webhook_puts_back_gets_a_note() -> Result<()> {
    let site = Site::joined(Options::bare("removed-fields"))?;
    let port = https_server::serve(&site.cluster, add_pool)?;
    let authority = &admin_config(&site.cluster)?["clusters"][0]["cluster"]["certificate-authority-data"];
    let client = json!({"url": format!("https://127.0.0.1:{port}/"), "caBundle": authority});
    site.bundle(NAME, &format!("  namespace: {NAME}\n"))?;
    let minimal = [workloads(), other_built_ins(), custom(&client)].concat();
    release(&site, "minimal", minimal.clone())?;

    let mut explicit = Vec::new();
    for object in &minimal {
        let mut stored = stored(&site, object)?;
        stored["metadata"] = object["metadata"].clone();
        if let Some(fields) = stored.as_object_mut() {
            fields.remove("status");
        }
        if object["kind"] == "Cache" {
            // The Cache may have been created before its webhook.
            stored["spec"]["pool"] = "shared".into();
        }
        explicit.push(stored);
    }
    release(&site, "explicit", explicit)?;
    release(&site, "removed", minimal)?;
    site.wait_explained("main/defaults", &["does not have Git's value at /spec/pool (removed in Git);"])?;
    site.wait_sync("main/defaults", "Applied")?;
    let explained = site.wait_explained("main/defaults", &["(removed in Git)"])?;
    ensure!(explained.lines().all(|line| !line.contains("Git's value") || line.contains("/spec/pool")), "{explained}");
    Ok(())
}

fn add_pool(review: &Json) -> (u16, Json) {
    let patch = json!([{"op": "add", "path": "/spec/pool", "value": "shared"}]).to_string();
    let response = json!({"uid": review["request"]["uid"], "allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch)});
    (200, json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}))
}

fn stored(site: &Site, object: &Json) -> Result<Json> {
    let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
    site.object(&text(&object["kind"]), &text(&object["metadata"]["name"]), NAME)
}

/// The workloads never become Healthy in this cluster, so this waits only for the applies.
fn release(site: &Site, label: &str, mut objects: Vec<Json>) -> Result<()> {
    objects.iter_mut().for_each(|object| object["metadata"]["labels"] = json!({"release": label}));
    site.write("defaults/all.yaml", &json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string())?;
    site.fleet.repo.commit(label)?;
    for object in &objects {
        let is_applied = || Ok(stored(site, object).is_ok_and(|live| live["metadata"]["labels"]["release"] == label));
        if let Err(error) = fleet::wait_for(&format!("{} of release {label}", object["kind"]), is_applied) {
            return Err(error.context(site.wait_explained("main/defaults", &[])?));
        }
    }
    Ok(())
}

fn object(api_version: &str, kind: &str, mut fields: Json) -> Json {
    fields["apiVersion"] = api_version.into();
    fields["kind"] = kind.into();
    fields["metadata"] = json!({"name": NAME});
    fields
}

fn claim() -> Json {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
}

fn workloads() -> Vec<Json> {
    let env = json!([{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}}]);
    let containers = json!([{"name": "tagged", "image": "web:1", "env": env, "ports": [{"containerPort": 80}],
        "readinessProbe": {"httpGet": {"port": 80}}, "livenessProbe": {"grpc": {"port": 81}}}, {"name": "latest", "image": "web"}]);
    let volumes = json!([{"name": "config", "configMap": {"name": NAME}}, {"name": "host", "hostPath": {"path": "/tmp"}},
        {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}},
        {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {"spec": claim()}}}]);
    let pod = json!({"containers": containers, "volumes": volumes, "serviceAccountName": NAME});
    let template = json!({"metadata": {"labels": {"app": NAME}}, "spec": pod});
    let spec = json!({"selector": {"matchLabels": {"app": NAME}}, "template": template});
    let mut stateful = spec.clone();
    stateful["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim()}]);
    let mut job = json!({"template": template});
    job["template"]["spec"]["restartPolicy"] = "Never".into();
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "other"});
    let scaler =
        json!({"scaleTargetRef": target, "maxReplicas": 2, "behavior": {"scaleDown": {"selectPolicy": "Min"}}});
    vec![
        object("apps/v1", "Deployment", json!({"spec": spec})),
        object("apps/v1", "DaemonSet", json!({"spec": spec})),
        object("apps/v1", "StatefulSet", json!({"spec": stateful})),
        object("batch/v1", "CronJob", json!({"spec": {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job}}})),
        object("autoscaling/v2", "HorizontalPodAutoscaler", json!({"spec": scaler})),
    ]
}

fn other_built_ins() -> Vec<Json> {
    let service = json!({"type": "LoadBalancer", "sessionAffinity": "ClientIP", "ports": [{"port": 80}]});
    let binding = json!({"roleRef": {"kind": "Role", "name": NAME}, "subjects": [{"kind": "User", "name": "ann"}]});
    let policy = json!({"podSelector": {}, "egress": [{"ports": [{"port": 53}]}]});
    vec![
        object("v1", "Namespace", json!({})),
        object("v1", "Service", json!({"spec": service})),
        object("v1", "Secret", json!({})),
        object("v1", "PersistentVolumeClaim", json!({"spec": claim()})),
        object("v1", "LimitRange", json!({"spec": {"limits": [{"type": "Container", "max": {"cpu": "1"}}]}})),
        object("networking.k8s.io/v1", "NetworkPolicy", json!({"spec": policy})),
        object("rbac.authorization.k8s.io/v1", "RoleBinding", binding),
        object("scheduling.k8s.io/v1", "PriorityClass", json!({"value": 1})),
        object("storage.k8s.io/v1", "StorageClass", json!({"provisioner": "example.com/disks"})),
        object("storage.k8s.io/v1", "CSIDriver", json!({"spec": {}})),
    ]
}

fn custom(client: &Json) -> Vec<Json> {
    let tls = json!({"type": "object", "default": {}, "properties": {"mode": {"type": "string", "default": "off"}}});
    let fields = json!({"pool": {"type": "string"}, "size": {"type": "integer", "default": 1}, "tls": tls});
    let schema = json!({"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}});
    let version = json!({"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}});
    let names = json!({"kind": "Cache", "plural": "caches"});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]});
    let mut crd = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", json!({"spec": spec}));
    crd["metadata"]["name"] = "caches.example.com".into();
    let rule =
        json!({"apiGroups": ["example.com"], "apiVersions": ["v1"], "resources": ["caches"], "operations": ["*"]});
    let webhook = json!({"name": "pool.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": client, "rules": [rule]});
    vec![
        crd,
        object("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", json!({"webhooks": [webhook]})),
        object("example.com/v1", "Cache", json!({"spec": {"size": 2}})),
    ]
}
