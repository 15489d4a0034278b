//! The APIs that each Kubernetes version serves by default.

use std::ops::Range;

use hub_desired::source::kind_scope;
use proto_model::{GroupKind, kind_name};

const NEVER: u32 = u32::MAX;

/// API version, the minor versions of Kubernetes from its introduction to its removal, and its kinds. An empty range
/// only dates a removal: adding a served API would change how charts render.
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
    ("batch/v2alpha1", 21..21, "CronJob"),
    ("certificates.k8s.io/v1", 19..NEVER, "CertificateSigningRequest"),
    ("certificates.k8s.io/v1", 37..NEVER, "ClusterTrustBundle PodCertificateRequest"),
    ("certificates.k8s.io/v1beta1", 22..22, "CertificateSigningRequest"),
    ("coordination.k8s.io/v1", 0..NEVER, "Lease"),
    ("coordination.k8s.io/v1beta1", 22..22, "Lease"),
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
pub(crate) fn served(minor: u32) -> impl Iterator<Item = String> {
    APIS.iter().filter(move |(_, minors, _)| minors.contains(&minor)).flat_map(|(version, _, kinds)| {
        kinds.split(' ').map(move |kind| format!("{version}/{kind}")).chain([(*version).to_owned()])
    })
}

/// Whether an API is in one of Kubernetes' own groups.
pub(crate) fn is_builtin(api: &str) -> bool {
    APIS.iter().any(|(version, ..)| version.split('/').next() == api.split('/').next())
}

/// The minor version in `1.33` or `1.33.1`; without one, a version that has all current APIs.
pub(crate) fn minor_of(kube_version: &str) -> u32 {
    kube_version.split('.').nth(1).and_then(|minor| minor.parse().ok()).unwrap_or(NEVER - 1)
}

/// Each API version and kind, with the minor version of its removal.
fn all() -> impl DoubleEndedIterator<Item = (&'static str, &'static str, u32)> {
    APIS.iter().flat_map(|(version, minors, kinds)| kinds.split(' ').map(move |kind| (*version, kind, minors.end)))
}

/// The minor version of Kubernetes that removed a kind from an API version.
pub(crate) fn removed_in(api_version: &str, kind: &str) -> Option<u32> {
    let mut removed = APIS.iter().filter(|(version, minors, _)| minors.end != NEVER && *version == api_version);
    removed.find(|(.., kinds)| kinds.split(' ').any(|known| known == kind)).map(|(_, minors, _)| minors.end)
}

/// The newest API version of a kind that still exists.
pub(crate) fn current_version(kind: &str) -> Option<&'static str> {
    all().rfind(|(_, known, end)| *known == kind && *end == NEVER).map(|(version, ..)| version)
}

/// The built-in API version and kind that were probably meant, if no cluster can have these.
pub(crate) fn near_miss(api_version: &str, kind: &str) -> Option<(&'static str, &'static str)> {
    let written = GroupKind::of(api_version, kind);
    let group_of = |version: &'static str| version.split_once('/').map_or("", |(group, _)| group);
    // A CRD's group has a dot. `x-k8s.io` is two edits from Kubernetes' own suffix.
    let is_reserved = |group: &str| !written.group.contains('.') || strsim::osa_distance(group, &written.group) <= 1;
    if !APIS.iter().any(|(version, ..)| is_reserved(group_of(version))) {
        return None;
    }
    let has_group = |version: &'static str| group_of(version) == written.group;
    // The table lacks alpha and beta APIs that are off by default.
    let is_preview = ["alpha", "beta"].iter().any(|stage| api_version.contains(stage));
    let is_listed = |version| all().any(|(known, known_kind, _)| known == version && known_kind == kind);
    if is_listed(api_version) || is_preview && kind_scope::scope(&written).is_some() {
        return None;
    }
    let distance = |version: &'static str, known: &str| match kind_name::names(kind, &GroupKind::of(version, known)) {
        true => 0,
        false => strsim::osa_distance(&kind.to_lowercase(), &known.to_lowercase()),
    };
    let current = all().rev().filter(|(version, _, end)| *end == NEVER && is_reserved(group_of(version)));
    let near = current.filter(|(version, known, _)| distance(version, known) <= 1 + usize::from(known.len() >= 8));
    let found =
        near.min_by_key(|(version, known, _)| (distance(version, known), *version != api_version, !has_group(version)));
    found.map(|(version, known, _)| (version, known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_the_built_in_kind_of_a_near_miss() {
        for (written, meant) in [
            ("apps/v1 Deploymnet", "apps/v1 Deployment"),
            ("apps/v1 deployments", "apps/v1 Deployment"),
            ("v1 Deployment", "apps/v1 Deployment"),
            ("app/v1 Deployment", "apps/v1 Deployment"),
            ("apps/v2 Deployment", "apps/v1 Deployment"),
            ("v1 svc", "v1 Service"),
            ("v1 CONFIGMAP", "v1 ConfigMap"),
            ("networking.k8s.io/v1 Ingres", "networking.k8s.io/v1 Ingress"),
            ("networking.k8.io/v1 Ingress", "networking.k8s.io/v1 Ingress"),
            ("autoscaling/v1 HorizontalPodAutoScaler", "autoscaling/v1 HorizontalPodAutoscaler"),
            ("v1 Route", ""),
            ("serving.knative.dev/v1 Service", ""),
            ("networking.x-k8s.io/v1 Ingress", ""),
            ("resource.k8s.io/v1beta1 ResourceClaim", ""),
            ("scheduling.k8s.io/v1 PodGroup", ""),
        ] {
            let (api_version, kind) = written.split_once(' ').unwrap_or_default();
            assert_eq!(near_miss(api_version, kind), meant.split_once(' '), "{written}");
        }
        assert!(all().all(|(version, kind, _)| near_miss(version, kind).is_none()));
    }
}
