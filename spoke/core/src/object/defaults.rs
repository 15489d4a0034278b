//! Tells whether the API server itself can have given a field its value.
//!
//! A custom resource's defaults are in its CRD. The API server does not publish most defaults of built-in kinds, so the tables
//! follow `pkg/apis/*/v1/defaults.go`, the `+default` markers, the registry strategies and the default admission plugins of
//! Kubernetes 1.34. `tests/cluster` checks them against the API server.

use proto_model::GroupKind;
use serde_json::Value as Json;

use crate::object::ignore::{Path, Segment};
use crate::object::lost_fields::get_path;

/// The last keys of a field's path, and its defaults in any built-in kind.
const CONSTANT: &[(&str, &[&str])] = &[
    // Pod templates.
    ("dnsPolicy", &["ClusterFirst"]),
    ("spec/restartPolicy", &["Always"]),
    ("schedulerName", &["default-scheduler"]),
    ("terminationGracePeriodSeconds", &["30"]),
    ("terminationMessagePath", &["/dev/termination-log"]),
    ("terminationMessagePolicy", &["File"]),
    ("protocol", &["TCP"]),
    ("timeoutSeconds", &["1", "10", "10800"]),
    ("periodSeconds", &["10"]),
    ("successThreshold", &["1"]),
    ("failureThreshold", &["3"]),
    ("httpGet/path", &["/"]),
    ("httpGet/scheme", &["HTTP"]),
    ("fieldRef/apiVersion", &["v1"]),
    ("resourceFieldRef/divisor", &["0"]),
    ("fileKeyRef/optional", &["false"]),
    // Volumes.
    ("defaultMode", &["420"]),
    ("serviceAccountToken/expirationSeconds", &["3600"]),
    ("volumeMode", &["Filesystem"]),
    ("volumeClaimTemplates/apiVersion", &["v1"]),
    ("volumeClaimTemplates/kind", &["PersistentVolumeClaim"]),
    ("volumeClaimTemplates/status/phase", &["Pending"]),
    ("azureDisk/cachingMode", &["ReadWrite"]),
    ("azureDisk/fsType", &["ext4"]),
    ("azureDisk/kind", &["Shared"]),
    ("azureDisk/readOnly", &["false"]),
    ("iscsi/iscsiInterface", &["default"]),
    ("iscsi/lun", &["0"]),
    ("rbd/keyring", &["/etc/ceph/keyring"]),
    ("rbd/pool", &["rbd"]),
    ("rbd/user", &["admin"]),
    ("scaleIO/fsType", &["xfs"]),
    ("scaleIO/storageMode", &["ThinProvisioned"]),
    // Workloads.
    ("replicas", &["1"]),
    ("revisionHistoryLimit", &["10"]),
    ("progressDeadlineSeconds", &["600"]),
    ("rollingUpdate/maxSurge", &["25%", "0"]),
    ("rollingUpdate/maxUnavailable", &["25%", "1"]),
    ("rollingUpdate/partition", &["0"]),
    ("podManagementPolicy", &["OrderedReady"]),
    ("whenDeleted", &["Retain"]),
    ("whenScaled", &["Retain"]),
    ("minReplicas", &["1"]),
    ("targetCPUUtilizationPercentage", &["80"]),
    // Jobs and CronJobs.
    ("backoffLimit", &["6", "2147483647"]),
    ("completionMode", &["NonIndexed"]),
    ("completions", &["1"]),
    ("parallelism", &["1"]),
    ("manualSelector", &["false"]),
    ("podReplacementPolicy", &["Failed", "TerminatingOrFailed"]),
    ("onPodConditions/status", &["True"]),
    ("suspend", &["false"]),
    ("concurrencyPolicy", &["Allow"]),
    ("failedJobsHistoryLimit", &["1"]),
    ("successfulJobsHistoryLimit", &["3"]),
    // Services.
    ("allocateLoadBalancerNodePorts", &["true"]),
    ("externalTrafficPolicy", &["Cluster"]),
    ("internalTrafficPolicy", &["Cluster"]),
    ("sessionAffinity", &["None"]),
    // Admission, CRDs and API services.
    ("failurePolicy", &["Fail"]),
    ("matchPolicy", &["Equivalent"]),
    ("reinvocationPolicy", &["Never"]),
    ("service/port", &["443"]),
    ("conversion/strategy", &["None"]),
    // Storage.
    ("persistentVolumeReclaimPolicy", &["Retain"]),
    ("reclaimPolicy", &["Delete"]),
    ("volumeBindingMode", &["Immediate"]),
    ("attachRequired", &["true"]),
    ("fsGroupPolicy", &["ReadWriteOnceWithFSType"]),
    ("podInfoOnMount", &["false"]),
    ("requiresRepublish", &["false"]),
    ("seLinuxMount", &["false"]),
    ("storageCapacity", &["false"]),
    ("volumeLifecycleModes", &["Persistent"]),
    // Priorities and devices.
    ("preemptionPolicy", &["PreemptLowerPriority"]),
    ("matchingPrecedence", &["1000"]),
    ("nominalConcurrencyShares", &["0", "30"]),
    ("lendablePercent", &["0"]),
    ("queuing/handSize", &["8"]),
    ("queuing/queueLengthLimit", &["50"]),
    ("queuing/queues", &["64"]),
    ("allocationMode", &["ExactCount"]),
    ("count", &["1"]),
    ("exactly/tolerations/operator", &["Equal"]),
    ("firstAvailable/tolerations/operator", &["Equal"]),
    // Several kinds.
    ("apiGroup", &["rbac.authorization.k8s.io"]),
    ("finalizers", &["kubernetes", "kubernetes.io/pv-protection", "kubernetes.io/pvc-protection"]),
    ("scope", &["*", "Cluster"]),
    ("type", &["ClusterIP", "Opaque", "RollingUpdate"]),
];

/// By kind, the fields in which the API server allocates values, or computes them from other fields and objects.
const GENERATED: &[(&str, &[&str])] = &[
    ("CertificateSigningRequest", &["spec/extra", "spec/groups", "spec/uid", "spec/username"]),
    ("CustomResourceDefinition", &["spec/names/listKind", "spec/names/singular"]),
    ("HorizontalPodAutoscaler", &["spec/behavior", "spec/metrics"]),
    ("Ingress", &["spec/ingressClassName"]),
    ("Job", &["spec/selector", "spec/template/metadata/labels"]),
    ("LimitRange", &["spec/limits/default", "spec/limits/defaultRequest"]),
    ("Namespace", &["metadata/labels/kubernetes.io/metadata.name"]),
    ("NetworkPolicy", &["spec/policyTypes"]),
    ("PersistentVolumeClaim", &["spec/dataSource", "spec/dataSourceRef", "spec/storageClassName"]),
    ("Pod", &["spec"]),
    ("PriorityClass", &["value"]),
    ("ReplicationController", &["spec/selector"]),
    (
        "Service",
        &[
            "spec/clusterIP",
            "spec/clusterIPs",
            "spec/healthCheckNodePort",
            "spec/ipFamilies",
            "spec/ipFamilyPolicy",
            "spec/ports/nodePort",
        ],
    ),
];

/// Whether the value at `path` of a stored object of a built-in kind can be a default.
pub(crate) fn is_built_in_default(kind: &GroupKind, sent: &Json, stored: &Json, path: &Path) -> bool {
    let Some(value) = get_path(stored, path) else { return false };
    let keys = Vec::from_iter(path.iter().filter_map(key));
    let field = format!("/{}/", keys.join("/"));
    let mut generated = GENERATED.iter().filter(|(name, _)| *name == kind.kind).flat_map(|(_, fields)| *fields);
    if generated.any(|start| field.starts_with(&format!("/{start}/"))) {
        return true;
    }
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match keys.last().copied() {
        Some("imagePullPolicy") => text == pull_policy(sibling(stored, path, "image")),
        Some("pullPolicy") => text == pull_policy(sibling(stored, path, "reference")),
        Some("targetPort") => value == sibling(stored, path, "port"),
        // Each is an alias of the other.
        Some("serviceAccount") => value == sibling(sent, path, "serviceAccountName"),
        Some("serviceAccountName") => value == sibling(sent, path, "serviceAccount"),
        _ => CONSTANT.iter().any(|(end, values)| values.contains(&&*text) && field.ends_with(&format!("/{end}/"))),
    }
}

fn key(segment: &Segment) -> Option<&str> {
    if let Segment::Key(key) = segment { Some(key) } else { None }
}

fn sibling<'a>(object: &'a Json, path: &[Segment], name: &str) -> &'a Json {
    let parent = path.split_last().and_then(|(_, parent)| get_path(object, &parent.to_vec()));
    parent.map_or(&Json::Null, |parent| &parent[name])
}

fn pull_policy(image: &Json) -> &'static str {
    let last = image.as_str().and_then(|image| image.rsplit('/').next()).unwrap_or_default();
    let name = last.split('@').next().unwrap_or_default();
    if name.ends_with(":latest") || !last.contains(':') { "Always" } else { "IfNotPresent" }
}

/// Whether a CRD gives a resource the value at `path`. Any version counts, because the storage version's defaults apply too.
pub(crate) fn is_crd_default(crd: &Json, stored: &Json, path: &Path) -> bool {
    let Some(value) = get_path(stored, path) else { return false };
    let mut versions = crd["spec"]["versions"].as_array().into_iter().flatten();
    versions.any(|version| has_default(&version["schema"]["openAPIV3Schema"], path, value))
}

/// The default of a map or list covers the fields in it.
fn has_default(schema: &Json, path: &[Segment], value: &Json) -> bool {
    if get_path(&schema["default"], &path.to_vec()) == Some(value) {
        return true;
    }
    match path {
        [Segment::Key(key), rest @ ..] => {
            has_default(schema["properties"].get(key).unwrap_or(&schema["additionalProperties"]), rest, value)
        }
        [Segment::Index(_), rest @ ..] => has_default(&schema["items"], rest, value),
        [] => false,
    }
}
