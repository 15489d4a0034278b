//! Recognizes objects that Kubernetes, OpenShift and common add-ons create in every namespace.
//!
//! Their controllers recreate them, so they must not block the deletion of a namespace. A wrong match deletes a user's
//! object, so a name that a user might also choose needs further evidence.

use proto_model::{GroupKind, Identity};
use serde_json::Value as Json;

const RBAC: &str = "rbac.authorization.k8s.io";
const CONFIG_MAPS: [&str; 4] = ["kube-root-ca.crt", "istio-ca-root-cert", "istio-ca-crl", "openshift-service-ca.crt"];
const OPENSHIFT_BINDINGS: [&str; 3] = ["system:deployers", "system:image-builders", "system:image-pullers"];
/// Annotations that name the service account of a generated Secret.
const ACCOUNT_ANNOTATIONS: [&str; 2] =
    ["kubernetes.io/service-account.name", "openshift.io/internal-registry-auth-token.service-account"];
/// Kubernetes builds the random suffix of a generated name from these characters.
const SUFFIX_ALPHABET: &str = "bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_CHARS: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Injected,
    /// Injected only if this other object, its anchor, exists and may be deleted too.
    InjectedWith(Identity),
    Unknown,
}

impl Origin {
    pub(super) fn of(identity: &Identity, metadata: &Json) -> Self {
        let (name, labels) = (identity.name.as_str(), &metadata["labels"]);
        let with = |group: &str, kind: &str, name: &str| {
            let kind = GroupKind { group: group.to_owned(), kind: kind.to_owned() };
            Self::InjectedWith(Identity { kind, namespace: identity.namespace.clone(), name: name.to_owned() })
        };
        let injected_if = |matches: bool| if matches { Self::Injected } else { Self::Unknown };
        match (identity.kind.group.as_str(), identity.kind.kind.as_str()) {
            ("" | "events.k8s.io", "Event") => Self::Injected,
            ("", "ConfigMap") => {
                injected_if(CONFIG_MAPS.contains(&name) || labels["trust.cert-manager.io/bundle"] == name)
            }
            ("", "ServiceAccount") => match name {
                "builder" => with(RBAC, "RoleBinding", "system:image-builders"),
                "deployer" => with(RBAC, "RoleBinding", "system:deployers"),
                _ => injected_if(name == "default"),
            },
            ("", "Secret") => {
                generated_for(name, metadata).map_or(Self::Unknown, |account| with("", "ServiceAccount", account))
            }
            // OpenShift serves each role binding in both groups.
            (RBAC | "authorization.openshift.io", "RoleBinding") => injected_if(OPENSHIFT_BINDINGS.contains(&name)),
            ("operators.coreos.com", "ClusterServiceVersion") => injected_if(labels["olm.copiedFrom"].is_string()),
            _ => Self::Unknown,
        }
    }
}

/// Whether [`Origin::InjectedWith`] can name an object of this kind.
pub(super) fn can_anchor(kind: &GroupKind) -> bool {
    kind.is("", "ServiceAccount") || kind.is(RBAC, "RoleBinding")
}

/// The service account for which a token or image pull Secret was generated.
fn generated_for<'a>(name: &str, metadata: &'a Json) -> Option<&'a str> {
    let account = ACCOUNT_ANNOTATIONS.iter().find_map(|key| metadata["annotations"][*key].as_str())?;
    let rest = name.strip_prefix(account)?;
    let suffix = rest.strip_prefix("-dockercfg-").or_else(|| rest.strip_prefix("-token-"))?;
    (suffix.len() == SUFFIX_CHARS && suffix.chars().all(|c| SUFFIX_ALPHABET.contains(c))).then_some(account)
}
