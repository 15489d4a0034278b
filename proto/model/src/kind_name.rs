//! Matches a kind as a person writes it, in the spellings that kubectl accepts: `Deployment`, `deployments`, `deploy`,
//! `deployments.apps` and `Deployment.v1.apps`.
//!
//! kubectl asks the cluster for plurals and short names. The hub cannot, so plurals follow from the kind, and only
//! built-in kinds have short names. The text is compared where it is used and never rewritten, because it is part of
//! stored digests.

use crate::GroupKind;

/// Short name, API group and kind, as `kubectl api-resources` lists them.
const SHORT_NAMES: [(&str, &str, &str); 29] = [
    ("cj", "batch", "CronJob"),
    ("cm", "", "ConfigMap"),
    ("crd", "apiextensions.k8s.io", "CustomResourceDefinition"),
    ("crds", "apiextensions.k8s.io", "CustomResourceDefinition"),
    ("csr", "certificates.k8s.io", "CertificateSigningRequest"),
    ("deploy", "apps", "Deployment"),
    ("ds", "apps", "DaemonSet"),
    ("ep", "", "Endpoints"),
    ("ev", "", "Event"),
    ("hpa", "autoscaling", "HorizontalPodAutoscaler"),
    ("ing", "networking.k8s.io", "Ingress"),
    ("ip", "networking.k8s.io", "IPAddress"),
    ("limits", "", "LimitRange"),
    ("netpol", "networking.k8s.io", "NetworkPolicy"),
    ("no", "", "Node"),
    ("ns", "", "Namespace"),
    ("pc", "scheduling.k8s.io", "PriorityClass"),
    ("pdb", "policy", "PodDisruptionBudget"),
    ("po", "", "Pod"),
    ("pv", "", "PersistentVolume"),
    ("pvc", "", "PersistentVolumeClaim"),
    ("quota", "", "ResourceQuota"),
    ("rc", "", "ReplicationController"),
    ("rs", "apps", "ReplicaSet"),
    ("sa", "", "ServiceAccount"),
    ("sc", "storage.k8s.io", "StorageClass"),
    ("sts", "apps", "StatefulSet"),
    ("svc", "", "Service"),
    ("vac", "storage.k8s.io", "VolumeAttributesClass"),
];

/// The endings of a singular and its plural, where that does more than add letters.
const PLURALS: [(&str, &str); 8] = [
    ("y", "ies"),
    ("ex", "ices"),
    ("ix", "ices"),
    ("is", "es"),
    ("um", "a"),
    ("f", "ves"),
    ("erson", "eople"),
    ("hild", "hildren"),
];

/// Whether `text` names the kind. Without a group it names that of any group, and a group may lack its last parts, as in
/// `ingresses.networking`.
#[must_use]
pub fn names(text: &str, kind: &GroupKind) -> bool {
    let is_start_of_group =
        |group: &str| strip_prefix(&kind.group, group).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    match text.split_once('.') {
        None => is_resource(text, kind),
        Some((resource, rest)) => is_resource(resource, kind) && groups(rest).any(is_start_of_group),
    }
}

/// Like [`names`], but `text` must have the whole group. A permission must not reach a namesake in another group.
#[must_use]
pub fn names_with_group(text: &str, kind: &GroupKind) -> bool {
    let (resource, rest) = text.split_once('.').unwrap_or((text, ""));
    is_resource(resource, kind) && groups(rest).any(|group| group.eq_ignore_ascii_case(&kind.group))
}

/// Both readings of `GROUP` or `VERSION.GROUP`, because a group can start like a version.
fn groups(text: &str) -> impl Iterator<Item = &str> {
    let (first, rest) = text.split_once('.').unwrap_or((text, ""));
    let is_version = strip_prefix(first, "v").is_some_and(|number| number.starts_with(|c: char| c.is_ascii_digit()));
    [text].into_iter().chain(is_version.then_some(rest))
}

fn is_resource(text: &str, kind: &GroupKind) -> bool {
    let has_ending =
        |stem: &str, ending: &str| strip_prefix(text, stem).is_some_and(|rest| rest.eq_ignore_ascii_case(ending));
    let takes_es = ["s", "x", "z", "ch", "sh", "o"].iter().any(|ending| kind.kind.ends_with(ending));
    has_ending(&kind.kind, "")
        || has_ending(&kind.kind, "s")
        || takes_es && has_ending(&kind.kind, "es")
        || PLURALS.iter().any(|(one, many)| kind.kind.strip_suffix(one).is_some_and(|stem| has_ending(stem, many)))
        || SHORT_NAMES.iter().any(|(short, group, full)| short.eq_ignore_ascii_case(text) && kind.is(group, full))
}

/// Ignores case.
fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_the_spellings_of_kubectl() {
        for (api_version, kind, accepted, refused) in [
            (
                "v1",
                "Secret",
                "Secret secret SECRETS secrets.v1 Secret.v1. secrets.",
                "secretes Secret.apps v1/Secret é",
            ),
            ("apps/v1", "Deployment", "deploy deployments.apps Deployment.v1.apps deploy.APPS", "deploy.v1 deploy.app"),
            ("networking.k8s.io/v1", "Ingress", "ing ingresses ingresses.networking", "ingres ingress.k8s.io"),
            ("networking.k8s.io/v1", "NetworkPolicy", "netpol networkpolicies", "policies"),
            ("example.com/v1", "Index", "indices.example.com indexes", "indics"),
            ("serving.knative.dev/v1", "Service", "services service.v1beta1.serving.knative.dev", "svc services.v1"),
            ("v1.edp.epam.com/v1", "Gateway", "gateways.v1.edp.epam.com Gateway.v1.v1.edp.epam.com", "gateways.edp"),
        ] {
            let kind = GroupKind::of(api_version, kind);
            accepted.split(' ').for_each(|text| assert!(names(text, &kind), "{text}"));
            refused.split(' ').for_each(|text| assert!(!names(text, &kind), "{text}"));
        }
    }

    #[test]
    fn a_permission_needs_the_whole_group() {
        let kind = GroupKind::of("cert-manager.io/v1", "Certificate");
        assert!(names_with_group("certificates.cert-manager.io", &kind));
        assert!(names_with_group("Certificate.v1.cert-manager.io", &kind));
        assert!(!names_with_group("certificates", &kind) && !names_with_group("certificates.cert-manager", &kind));
    }
}
