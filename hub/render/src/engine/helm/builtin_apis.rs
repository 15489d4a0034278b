//! The APIs that each Kubernetes version serves by default.

use std::ops::Range;

use proto_model::GroupKind;

const NEVER: u32 = u32::MAX;

/// API version, the minor versions of Kubernetes from its introduction to its removal, and its kinds.
const APIS: &[(&str, Range<u32>, &str)] = &[
    ("v1", 0..NEVER, "Binding ComponentStatus ConfigMap Endpoints Event LimitRange Namespace Node"),
    ("v1", 0..NEVER, "PersistentVolume PersistentVolumeClaim Pod PodTemplate ReplicationController"),
    ("v1", 0..NEVER, "ResourceQuota Secret Service ServiceAccount"),
    ("admissionregistration.k8s.io/v1", 16..NEVER, "MutatingWebhookConfiguration ValidatingWebhookConfiguration"),
    ("admissionregistration.k8s.io/v1", 30..NEVER, "ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding"),
    ("admissionregistration.k8s.io/v1", 36..NEVER, "MutatingAdmissionPolicy MutatingAdmissionPolicyBinding"),
    ("admissionregistration.k8s.io/v1beta1", 0..22, "MutatingWebhookConfiguration ValidatingWebhookConfiguration"),
    ("apiextensions.k8s.io/v1", 16..NEVER, "CustomResourceDefinition"),
    ("apiextensions.k8s.io/v1beta1", 0..22, "CustomResourceDefinition"),
    ("apiregistration.k8s.io/v1", 0..NEVER, "APIService"),
    ("apiregistration.k8s.io/v1beta1", 0..22, "APIService"),
    ("apps/v1", 0..NEVER, "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet"),
    ("apps/v1beta1", 0..16, "Deployment StatefulSet"),
    ("apps/v1beta2", 0..16, "DaemonSet Deployment ReplicaSet StatefulSet"),
    ("authentication.k8s.io/v1", 0..NEVER, "TokenReview"),
    ("authentication.k8s.io/v1", 28..NEVER, "SelfSubjectReview"),
    ("authorization.k8s.io/v1", 0..NEVER, "LocalSubjectAccessReview SelfSubjectAccessReview"),
    ("authorization.k8s.io/v1", 0..NEVER, "SelfSubjectRulesReview SubjectAccessReview"),
    ("autoscaling/v1", 0..NEVER, "HorizontalPodAutoscaler"),
    ("autoscaling/v2", 23..NEVER, "HorizontalPodAutoscaler"),
    ("autoscaling/v2beta1", 0..25, "HorizontalPodAutoscaler"),
    ("autoscaling/v2beta2", 0..26, "HorizontalPodAutoscaler"),
    ("batch/v1", 0..NEVER, "Job"),
    ("batch/v1", 21..NEVER, "CronJob"),
    ("batch/v1beta1", 0..25, "CronJob"),
    ("certificates.k8s.io/v1", 19..NEVER, "CertificateSigningRequest"),
    ("certificates.k8s.io/v1", 37..NEVER, "ClusterTrustBundle PodCertificateRequest"),
    ("coordination.k8s.io/v1", 0..NEVER, "Lease"),
    ("discovery.k8s.io/v1", 21..NEVER, "EndpointSlice"),
    ("discovery.k8s.io/v1beta1", 17..25, "EndpointSlice"),
    ("events.k8s.io/v1", 19..NEVER, "Event"),
    ("events.k8s.io/v1beta1", 0..25, "Event"),
    ("extensions/v1beta1", 0..16, "DaemonSet Deployment NetworkPolicy PodSecurityPolicy ReplicaSet"),
    ("extensions/v1beta1", 0..22, "Ingress"),
    ("flowcontrol.apiserver.k8s.io/v1", 29..NEVER, "FlowSchema PriorityLevelConfiguration"),
    ("flowcontrol.apiserver.k8s.io/v1beta1", 20..26, "FlowSchema PriorityLevelConfiguration"),
    ("flowcontrol.apiserver.k8s.io/v1beta2", 23..29, "FlowSchema PriorityLevelConfiguration"),
    ("flowcontrol.apiserver.k8s.io/v1beta3", 26..32, "FlowSchema PriorityLevelConfiguration"),
    ("networking.k8s.io/v1", 0..NEVER, "NetworkPolicy"),
    ("networking.k8s.io/v1", 19..NEVER, "Ingress IngressClass"),
    ("networking.k8s.io/v1", 33..NEVER, "IPAddress ServiceCIDR"),
    ("networking.k8s.io/v1beta1", 0..22, "Ingress IngressClass"),
    ("node.k8s.io/v1", 20..NEVER, "RuntimeClass"),
    ("node.k8s.io/v1beta1", 0..25, "RuntimeClass"),
    ("policy/v1", 21..NEVER, "PodDisruptionBudget"),
    ("policy/v1beta1", 0..25, "PodDisruptionBudget PodSecurityPolicy"),
    ("rbac.authorization.k8s.io/v1", 0..NEVER, "ClusterRole ClusterRoleBinding Role RoleBinding"),
    ("rbac.authorization.k8s.io/v1beta1", 0..22, "ClusterRole ClusterRoleBinding Role RoleBinding"),
    ("resource.k8s.io/v1", 34..NEVER, "DeviceClass ResourceClaim ResourceClaimTemplate ResourceSlice"),
    ("resource.k8s.io/v1", 37..NEVER, "DeviceTaintRule"),
    ("scheduling.k8s.io/v1", 0..NEVER, "PriorityClass"),
    ("scheduling.k8s.io/v1beta1", 0..22, "PriorityClass"),
    ("storage.k8s.io/v1", 0..NEVER, "StorageClass VolumeAttachment"),
    ("storage.k8s.io/v1", 18..NEVER, "CSIDriver CSINode"),
    ("storage.k8s.io/v1", 24..NEVER, "CSIStorageCapacity"),
    ("storage.k8s.io/v1", 34..NEVER, "VolumeAttributesClass"),
    ("storage.k8s.io/v1beta1", 0..22, "CSIDriver CSINode StorageClass VolumeAttachment"),
    ("storage.k8s.io/v1beta1", 21..27, "CSIStorageCapacity"),
    ("storagemigration.k8s.io/v1", 37..NEVER, "StorageVersionMigration"),
];

/// The served APIs, as `group/version` and `group/version/Kind`.
pub(super) fn served(minor: u32) -> impl Iterator<Item = String> {
    APIS.iter().filter(move |(_, minors, _)| minors.contains(&minor)).flat_map(|(version, _, kinds)| {
        kinds.split(' ').map(move |kind| format!("{version}/{kind}")).chain([(*version).to_owned()])
    })
}

/// Whether an API is in one of Kubernetes' own groups.
pub(super) fn is_builtin(api: &str) -> bool {
    APIS.iter().any(|(version, ..)| version.split('/').next() == api.split('/').next())
}

/// The built-in kind that differs from this one only in case.
pub(crate) fn respelt(kind: &GroupKind) -> Option<&'static str> {
    let in_group = APIS.iter().filter(|(version, ..)| version.split_once('/').unwrap_or_default().0 == kind.group);
    let mut known = in_group.flat_map(|(.., kinds)| kinds.split(' '));
    known.find(|known| known.eq_ignore_ascii_case(&kind.kind)).filter(|known| *known != kind.kind)
}

/// Whether Kubernetes has removed a kind from an API version.
pub(super) fn is_removed(api_version: &str, kind: &str, minor: u32) -> bool {
    APIS.iter().any(|(version, minors, kinds)| {
        *version == api_version && minors.end <= minor && kinds.split(' ').any(|candidate| candidate == kind)
    })
}
