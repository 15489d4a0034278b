//! Sets the most common API server defaults on built-in kinds.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value as Json, json};

use crate::validate;

/// Sets the defaults of a built-in kind. Idempotent. `revision` is used to allocate distinct cluster IPs.
pub(crate) fn set_defaults(kind: &str, object: &mut Json, revision: u64) {
    match kind {
        "Namespace" => namespace(object),
        "Secret" => secret(object),
        "Service" => service(object, revision),
        "Deployment" => {
            set(object, "/spec", "replicas", 1);
            set(object, "/spec", "revisionHistoryLimit", 10);
            set(object, "/spec", "progressDeadlineSeconds", 600);
            rolling(object, "strategy", &json!({"maxUnavailable": "25%", "maxSurge": "25%"}));
            pod_template(object, "/spec/template", "Always");
        }
        "StatefulSet" => {
            set(object, "/spec", "replicas", 1);
            set(object, "/spec", "revisionHistoryLimit", 10);
            set(object, "/spec", "podManagementPolicy", "OrderedReady");
            rolling(object, "updateStrategy", &json!({"partition": 0}));
            pod_template(object, "/spec/template", "Always");
        }
        "DaemonSet" => {
            set(object, "/spec", "revisionHistoryLimit", 10);
            rolling(object, "updateStrategy", &json!({"maxUnavailable": 1, "maxSurge": 0}));
            pod_template(object, "/spec/template", "Always");
        }
        "ReplicaSet" => {
            set(object, "/spec", "replicas", 1);
            pod_template(object, "/spec/template", "Always");
        }
        "Job" => job(object),
        "CronJob" => {
            set(object, "/spec", "concurrencyPolicy", "Allow");
            set(object, "/spec", "suspend", false);
            set(object, "/spec", "successfulJobsHistoryLimit", 3);
            set(object, "/spec", "failedJobsHistoryLimit", 1);
            pod_template(object, "/spec/jobTemplate/spec/template", "");
        }
        "Pod" => pod(object, "/spec", "Always"),
        "PersistentVolumeClaim" => {
            set(object, "/spec", "volumeMode", "Filesystem");
            set(object, "", "status", json!({"phase": "Pending"}));
        }
        "HorizontalPodAutoscaler" => set(object, "/spec", "minReplicas", 1),
        "NetworkPolicy" => set(object, "/spec", "policyTypes", json!(["Ingress"])),
        "RoleBinding" | "ClusterRoleBinding" => subjects(object),
        "StorageClass" => {
            set(object, "", "reclaimPolicy", "Delete");
            set(object, "", "volumeBindingMode", "Immediate");
        }
        _ => {}
    }
}

fn map_at<'v>(object: &'v mut Json, pointer: &str) -> Option<&'v mut Map<String, Json>> {
    object.pointer_mut(pointer)?.as_object_mut()
}

/// Sets a field of the map at `pointer` if the map exists and the field does not.
fn set(object: &mut Json, pointer: &str, key: &str, value: impl Into<Json>) {
    if let Some(map) = map_at(object, pointer) {
        map.entry(key).or_insert(value.into());
    }
}

/// Defaults the update strategy in `spec.<field>` to a rolling update with these `values`.
fn rolling(object: &mut Json, field: &str, values: &Json) {
    let pointer = &format!("/spec/{field}");
    set(object, "/spec", field, json!({}));
    set(object, pointer, "type", "RollingUpdate");
    if object["spec"][field]["type"] != "RollingUpdate" {
        return;
    }
    set(object, pointer, "rollingUpdate", json!({}));
    let below = format!("{pointer}/rollingUpdate");
    for (key, value) in values.as_object().into_iter().flatten() {
        set(object, &below, key, value.clone());
    }
}

fn namespace(object: &mut Json) {
    let name = object.pointer("/metadata/name").cloned().unwrap_or_default();
    set(object, "/metadata", "labels", json!({}));
    if let Some(labels) = map_at(object, "/metadata/labels") {
        labels.insert("kubernetes.io/metadata.name".into(), name);
    }
    set(object, "", "spec", json!({}));
    set(object, "/spec", "finalizers", json!(["kubernetes"]));
    set(object, "", "status", json!({"phase": "Active"}));
}

/// Removes line breaks from `data`, and moves `stringData` into it.
fn secret(object: &mut Json) {
    set(object, "", "type", "Opaque");
    let Some(map) = object.as_object_mut() else {
        return;
    };
    let data = map.get_mut("data").and_then(Json::as_object_mut);
    for (_, value) in data.into_iter().flatten() {
        if let Some(bytes) = value.as_str().and_then(validate::decode) {
            *value = STANDARD.encode(bytes).into();
        }
    }
    let Some(Json::Object(plain)) = map.remove("stringData") else {
        return;
    };
    let data = map.entry("data").or_insert_with(|| json!({}));
    for (key, value) in plain {
        if let (Some(data), Some(text)) = (data.as_object_mut(), value.as_str()) {
            data.insert(key, STANDARD.encode(text).into());
        }
    }
}

fn service(object: &mut Json, revision: u64) {
    set(object, "", "status", json!({"loadBalancer": {}}));
    set(object, "/spec", "type", "ClusterIP");
    set(object, "/spec", "sessionAffinity", "None");
    if object["spec"]["type"] != "ExternalName" {
        let address = format!("10.{}.{}.{}", 64 + (revision >> 16) % 64, (revision >> 8) % 256, revision % 256);
        set(object, "/spec", "clusterIP", address);
        let address = object.pointer("/spec/clusterIP").cloned().unwrap_or_default();
        set(object, "/spec", "clusterIPs", json!([address]));
        set(object, "/spec", "ipFamilies", json!(["IPv4"]));
        set(object, "/spec", "ipFamilyPolicy", "SingleStack");
        set(object, "/spec", "internalTrafficPolicy", "Cluster");
    }
    let ports = object.pointer_mut("/spec/ports").and_then(Json::as_array_mut);
    for port in ports.into_iter().flatten().filter_map(Json::as_object_mut) {
        port.entry("protocol").or_insert_with(|| json!("TCP"));
        let target = port.get("port").cloned().unwrap_or_default();
        port.entry("targetPort").or_insert(target);
    }
}

fn job(object: &mut Json) {
    set(object, "/spec", "parallelism", 1);
    set(object, "/spec", "completions", 1);
    set(object, "/spec", "backoffLimit", 6);
    set(object, "/spec", "completionMode", "NonIndexed");
    set(object, "/spec", "suspend", false);
    set(object, "/spec", "manualSelector", false);
    set(object, "/spec", "podReplacementPolicy", "TerminatingOrFailed");
    if object["spec"]["manualSelector"] == false
        && let (Some(uid), Some(name)) =
            (object.pointer("/metadata/uid").cloned(), object.pointer("/metadata/name").cloned())
    {
        set(object, "/spec", "selector", json!({"matchLabels": {"batch.kubernetes.io/controller-uid": uid}}));
        set(object, "/spec/template", "metadata", json!({}));
        set(object, "/spec/template/metadata", "labels", json!({}));
        for (key, value) in [
            ("batch.kubernetes.io/controller-uid", &uid),
            ("batch.kubernetes.io/job-name", &name),
            ("controller-uid", &uid),
            ("job-name", &name),
        ] {
            set(object, "/spec/template/metadata/labels", key, value.clone());
        }
    }
    pod_template(object, "/spec/template", "");
}

fn pod_template(object: &mut Json, pointer: &str, restart: &str) {
    set(object, pointer, "metadata", json!({}));
    pod(object, &format!("{pointer}/spec"), restart);
}

fn pod(object: &mut Json, pointer: &str, restart: &str) {
    if !restart.is_empty() {
        set(object, pointer, "restartPolicy", restart);
    }
    set(object, pointer, "dnsPolicy", "ClusterFirst");
    set(object, pointer, "schedulerName", "default-scheduler");
    set(object, pointer, "securityContext", json!({}));
    set(object, pointer, "terminationGracePeriodSeconds", 30);
    if let Some(name) = object.pointer(&format!("{pointer}/serviceAccountName")).cloned() {
        set(object, pointer, "serviceAccount", name);
    }
    for list in ["containers", "initContainers"] {
        let found = object.pointer_mut(&format!("{pointer}/{list}")).and_then(Json::as_array_mut);
        for container in found.into_iter().flatten() {
            self::container(container);
        }
    }
}

fn container(container: &mut Json) {
    set(container, "", "resources", json!({}));
    set(container, "", "terminationMessagePath", "/dev/termination-log");
    set(container, "", "terminationMessagePolicy", "File");
    let image = container["image"].as_str().unwrap_or_default();
    let tag = image.rsplit_once('/').map_or(image, |(_, last)| last);
    let pull =
        if tag.contains('@') || (tag.contains(':') && !tag.ends_with(":latest")) { "IfNotPresent" } else { "Always" };
    set(container, "", "imagePullPolicy", pull);
    let ports = container.get_mut("ports").and_then(Json::as_array_mut);
    for port in ports.into_iter().flatten() {
        set(port, "", "protocol", "TCP");
    }
    for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let at = format!("/{probe}");
        for (key, value) in
            [("timeoutSeconds", 1), ("periodSeconds", 10), ("successThreshold", 1), ("failureThreshold", 3)]
        {
            set(container, &at, key, value);
        }
        set(container, &format!("{at}/httpGet"), "scheme", "HTTP");
    }
}

fn subjects(object: &mut Json) {
    let subjects = object.get_mut("subjects").and_then(Json::as_array_mut);
    for subject in subjects.into_iter().flatten() {
        if matches!(subject["kind"].as_str(), Some("User" | "Group")) {
            set(subject, "", "apiGroup", "rbac.authorization.k8s.io");
        }
    }
    set(object, "/roleRef", "apiGroup", "rbac.authorization.k8s.io");
}
