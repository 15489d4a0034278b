//! Finds duplicate keys in the associative lists of built-in kinds. Server-side apply rejects them, so they are
//! reported before anything is sent.
//!
//! The tables come from the OpenAPI document of Kubernetes 1.36 (`x-kubernetes-list-map-keys`).

use std::collections::BTreeMap;

use hub_desired::source::yaml::{Data, Node};
use proto_model::GroupKind;

/// The path of the pod spec in each kind that has one.
const POD_SPECS: &[(&str, &str, &str)] = &[
    ("", "Pod", "spec"),
    ("", "PodTemplate", "template.spec"),
    ("", "ReplicationController", "spec.template.spec"),
    ("apps", "DaemonSet", "spec.template.spec"),
    ("apps", "Deployment", "spec.template.spec"),
    ("apps", "ReplicaSet", "spec.template.spec"),
    ("apps", "StatefulSet", "spec.template.spec"),
    ("batch", "CronJob", "spec.jobTemplate.spec.template.spec"),
    ("batch", "Job", "spec.template.spec"),
];

/// Lists of a pod spec and their keys. `*` is any entry of a list.
const POD_LISTS: &[(&str, &[&str])] = &[
    ("containers", &["name"]),
    ("containers.*.env", &["name"]),
    ("containers.*.ports", &["containerPort", "protocol"]),
    ("containers.*.resources.claims", &["name"]),
    ("containers.*.volumeDevices", &["devicePath"]),
    ("containers.*.volumeMounts", &["mountPath"]),
    ("ephemeralContainers", &["name"]),
    ("ephemeralContainers.*.env", &["name"]),
    ("ephemeralContainers.*.ports", &["containerPort", "protocol"]),
    ("ephemeralContainers.*.resources.claims", &["name"]),
    ("ephemeralContainers.*.volumeDevices", &["devicePath"]),
    ("ephemeralContainers.*.volumeMounts", &["mountPath"]),
    ("hostAliases", &["ip"]),
    ("imagePullSecrets", &["name"]),
    ("initContainers", &["name"]),
    ("initContainers.*.env", &["name"]),
    ("initContainers.*.ports", &["containerPort", "protocol"]),
    ("initContainers.*.resources.claims", &["name"]),
    ("initContainers.*.volumeDevices", &["devicePath"]),
    ("initContainers.*.volumeMounts", &["mountPath"]),
    ("resourceClaims", &["name"]),
    ("resources.claims", &["name"]),
    ("schedulingGates", &["name"]),
    ("topologySpreadConstraints", &["topologyKey", "whenUnsatisfiable"]),
    ("volumes", &["name"]),
];

/// The other lists, by group, kind and path.
const LISTS: &[(&str, &str, &str, &[&str])] = &[
    ("", "Service", "spec.ports", &["port", "protocol"]),
    ("", "ServiceAccount", "secrets", &["name"]),
    ("admissionregistration.k8s.io", "MutatingAdmissionPolicy", "spec.matchConditions", &["name"]),
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration", "webhooks", &["name"]),
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration", "webhooks.*.matchConditions", &["name"]),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy", "spec.matchConditions", &["name"]),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy", "spec.variables", &["name"]),
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration", "webhooks", &["name"]),
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration", "webhooks.*.matchConditions", &["name"]),
    (
        "apiextensions.k8s.io",
        "CustomResourceDefinition",
        "spec.versions.*.schema.openAPIV3Schema.x-kubernetes-validations",
        &["rule"],
    ),
    ("scheduling.k8s.io", "PodGroup", "spec.resourceClaims", &["name"]),
    ("scheduling.k8s.io", "Workload", "spec.podGroupTemplates", &["name"]),
    ("scheduling.k8s.io", "Workload", "spec.podGroupTemplates.*.resourceClaims", &["name"]),
    ("storage.k8s.io", "CSINode", "spec.drivers", &["name"]),
];

/// A list entry with the same key as an earlier one.
pub(crate) struct DuplicateKey {
    /// The path of the list, for messages.
    pub(crate) list: String,
    pub(crate) key: String,
    pub(crate) line: u32,
    /// The line of the earlier entry.
    pub(crate) first: u32,
}

pub(crate) fn duplicates(kind: &GroupKind, manifest: &Node) -> Vec<DuplicateKey> {
    let mut found = Vec::new();
    for (group, name, prefix) in POD_SPECS {
        if kind.is(group, name) {
            for (path, keys) in POD_LISTS {
                visit(manifest, &format!("{prefix}.{path}"), keys, &mut found);
            }
        }
    }
    for (group, name, path, keys) in LISTS {
        if kind.is(group, name) {
            visit(manifest, path, keys, &mut found);
        }
    }
    found
}

/// Removes environment variables that a container repeats, and returns their names. As in the kubelet, the last wins.
pub(crate) fn dedup_env(manifest: &mut Node) -> Vec<String> {
    let text = |field| manifest.get(field).and_then(Node::text).unwrap_or_default();
    let kind = GroupKind::of(text("apiVersion"), text("kind"));
    let mut names = Vec::new();
    let Some((_, _, path)) = POD_SPECS.iter().find(|(group, name, _)| kind.is(group, name)) else { return names };
    let Some(pod) = path.split('.').try_fold(manifest, Node::get_mut) else { return names };
    for field in ["containers", "initContainers"] {
        let Some(Node { data: Data::List(containers), .. }) = pod.get_mut(field) else { continue };
        for container in containers {
            if let Some(Node { data: Data::List(env), .. }) = container.get_mut("env") {
                *env = without_repeats(std::mem::take(env), &mut names);
            }
        }
    }
    names
}

/// Keeps both entries, and so the defect, if `$(NAME)` reads the earlier of two different values.
fn without_repeats(env: Vec<Node>, repeated: &mut Vec<String>) -> Vec<Node> {
    let mut kept: Vec<Option<Node>> = Vec::new();
    // By name: the index in `kept`, and whether a later entry refers to it.
    let mut seen: BTreeMap<String, (usize, bool)> = BTreeMap::new();
    for entry in env {
        let text = |field| entry.get(field).and_then(Node::text).unwrap_or_default();
        let (name, value) = (text("name").to_owned(), text("value"));
        for (reference, _) in value.split("$(").skip(1).filter_map(|rest| rest.split_once(')')) {
            if let Some((_, is_read)) = seen.get_mut(reference) {
                *is_read = true;
            }
        }
        if let Some(&(index, is_read)) = seen.get(&name) {
            repeated.push(name.clone());
            if !is_read {
                kept[index] = None;
            } else if !value.contains("$(") && kept[index].as_ref().map(Node::to_json) == Some(entry.to_json()) {
                continue;
            }
        }
        seen.insert(name, (kept.len(), false));
        kept.push(Some(entry));
    }
    kept.into_iter().flatten().collect()
}

fn visit(manifest: &Node, path: &str, keys: &[&str], found: &mut Vec<DuplicateKey>) {
    let mut nodes = vec![manifest];
    for step in path.split('.') {
        nodes = match step {
            "*" => nodes.into_iter().flat_map(Node::items).collect(),
            field => nodes.into_iter().filter_map(|node| node.get(field)).collect(),
        };
    }
    for list in nodes {
        let mut seen = BTreeMap::new();
        for item in list.items() {
            let Some(key) = key_of(item, keys) else {
                continue;
            };
            if let Some(first) = seen.get(&key) {
                let list = path.replace(".*", "");
                found.push(DuplicateKey { list, key, line: item.line, first: *first });
            } else {
                seen.insert(key, item.line);
            }
        }
    }
}

/// Describes the key of a list entry. The protocol defaults to TCP. An entry without its key is left for the API server
/// to reject.
fn key_of(item: &Node, keys: &[&str]) -> Option<String> {
    let parts = keys.iter().map(|key| {
        let value = match item.get(key).map(|node| &node.data) {
            Some(Data::Text(text)) => text.clone(),
            Some(Data::Number(number, _)) => number.to_string(),
            None if *key == "protocol" => "TCP".to_owned(),
            _ => return None,
        };
        Some(format!("{key} {value}"))
    });
    Some(parts.collect::<Option<Vec<_>>>()?.join(", "))
}
