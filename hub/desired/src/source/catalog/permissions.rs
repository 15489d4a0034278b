//! Checks a source's declarations and rendered objects against the permissions (`may`) that the root source grants it.
//!
//! **Invariant:** permissions are enforced only in this crate: when the catalog is parsed and when goals are computed.
//! Before a merge, when no cluster is known, `desired::forbidden_objects` checks the renderings instead.
//! `live_plan` checks each unmerged object that is sent to a cluster.

use globset::{Glob, GlobMatcher};
use proto_model::{Identity, kind_name};

use super::document::Kind;
use super::namespaces::{self, EncryptedFor};
use super::source_spec::{Declarable, May};
use super::spec::{BundleSpec, PrometheusSpec, RolloutPolicySpec, Watch};
use super::{Catalog, Declared, Defect, service_account};
use crate::source::kind_scope::{Scope, scope};

/// Used when neither an object nor its bundle names a namespace.
const DEFAULT_NAMESPACE: &str = "default";

impl May {
    /// Why the source may not declare `kind`; `None` if it may.
    pub(super) fn forbids(&self, kind: Kind) -> Option<String> {
        let declarable = match kind {
            Kind::Cluster | Kind::Source | Kind::Receiver | Kind::RoleBinding | Kind::Freeze => {
                return Some(format!("a {kind:?} can only be declared in the root source; move the document there"));
            }
            // `receivers` decides which notifications are allowed, and `images` which image policies.
            Kind::Notification | Kind::ImagePolicy => return None,
            Kind::RolloutPolicy if self.rollouts.is_some() => {
                let cause = "this source must use the root source's rollout policies (may.rollouts of its Source)";
                return Some(format!("{cause}; remove the document, and choose among: {}", self.permitted_policies()));
            }
            Kind::VariableSet => Declarable::VariableSet,
            Kind::Bundle => Declarable::Bundle,
            Kind::RolloutPolicy => Declarable::RolloutPolicy,
            Kind::HealthCheck => Declarable::HealthCheck,
        };
        (!self.declare.contains(&declarable)).then(|| {
            let wanted: Vec<&Declarable> = self.declare.iter().chain([&declarable]).collect();
            format!(
                "this source may not declare a {kind:?}; set `may: {{declare: {wanted:?}}}` in its Source, or move the \
                 document to the root source"
            )
        })
    }

    /// Checks a bundle's declaration.
    pub(crate) fn check(&self, item: &Declared<BundleSpec>) -> Vec<Defect> {
        let mut defects = Vec::new();
        if self.namespaces.is_none() && item.spec.ansible().is_none() {
            let message = missing_namespaces(item.spec.namespace.as_deref().unwrap_or("NAME"));
            defects.push(item.defect("spec.namespace", message));
        } else if let Some(namespace) = item.spec.namespace.as_deref().filter(|entry| !self.allows_namespace(entry)) {
            defects.push(item.defect("spec.namespace", self.namespace_error(namespace)));
        }
        if item.spec.ansible().is_some() && !self.ansible {
            let message = "this source may not run playbooks; set may.ansible in its Source, and limit the spokes with \
                           may.clusters";
            defects.push(item.defect("spec.render.ansible", message));
        }
        let helm = item.spec.render.as_ref().and_then(|render| render.helm.as_ref());
        if let Some(name) =
            helm.and_then(|helm| helm.credentials.as_ref()).filter(|name| !self.credentials.contains(*name))
        {
            let message = format!(
                "this source may not use credentials {name}; add the name to may.credentials of its Source, \
                     or use a chart that does not need them"
            );
            defects.push(item.defect("spec.render.helm.credentials", message));
        }
        let names = item.spec.render.iter().flat_map(|render| render.chart_credentials.values());
        let from = item.spec.from.iter().flat_map(|from| &from.credentials).map(|name| ("spec.from.credentials", name));
        let names = names.map(|name| ("spec.render.chartCredentials", name)).chain(from);
        for (field, name) in names.filter(|(_, name)| !self.credentials.contains(*name)) {
            let message =
                format!("this source may not use credentials {name}; add the name to may.credentials of its Source");
            defects.push(item.defect(field, message));
        }
        if let Some(name) =
            item.spec.rollout.as_ref().filter(|_| self.rollouts.is_some() && self.policy_for(&item.spec).is_none())
        {
            let message = format!(
                "this source may not use rollout policy {name} (may.rollouts of its Source); choose among: {}",
                self.permitted_policies()
            );
            defects.push(item.defect("spec.rollout", message));
        }
        defects.extend(self.account_problem(&item.spec).map(|message| item.defect("spec.serviceAccount", message)));
        defects
    }

    /// The name of the root's policy that a bundle gets. `None` without `rollouts`, or if the bundle names another.
    pub(crate) fn policy_for(&self, spec: &BundleSpec) -> Option<&str> {
        let mut permitted = self.rollouts.iter().flatten().map(String::as_str);
        match &spec.rollout {
            Some(name) => permitted.find(|one| *one == name.strip_prefix("main/").unwrap_or(name)),
            None => permitted.next(),
        }
    }

    fn permitted_policies(&self) -> String {
        self.rollouts.as_deref().unwrap_or_default().join(", ")
    }

    fn account_problem(&self, spec: &BundleSpec) -> Option<String> {
        let parse = |text: &str| service_account(text, spec.namespace.as_deref());
        let named = spec.service_account.as_deref().and_then(|text| parse(text).ok());
        let Some(required) = self.required_account(spec) else {
            // Impersonating a service account of another namespace would gain that account's permissions.
            let foreign = named.filter(|account| !self.allows_namespace(&account.namespace))?;
            return Some(self.namespace_error(&foreign.namespace));
        };
        let next_step = match parse(required) {
            Err(_) => "set the bundle's namespace to the one that has this account",
            Ok(account) if named.as_ref().is_some_and(|named| *named != account) => {
                "remove the bundle's serviceAccount"
            }
            Ok(_) => return None,
        };
        Some(format!(
            "this source must deploy as service account {required} (may.serviceAccount of its Source); {next_step}"
        ))
    }

    /// The service account that a bundle must use. Playbooks have none.
    pub(crate) fn required_account(&self, spec: &BundleSpec) -> Option<&str> {
        self.service_account.as_deref().filter(|_| spec.ansible().is_none())
    }

    /// Checks a policy's Prometheus server, because the hub connects to it with its own network access and credentials.
    pub(super) fn check_policy(&self, item: &Declared<RolloutPolicySpec>) -> Option<Defect> {
        if item.spec.watch == Some(Watch::All) {
            let message =
                "only the root source can watch all bundles; remove watch, or use one of its policies (may.rollouts)";
            return Some(item.defect("spec.watch", message));
        }
        let wanted = item.spec.prometheus.as_ref()?;
        let is_same = |allowed: &PrometheusSpec| {
            allowed.url.trim_end_matches('/') == wanted.url.trim_end_matches('/')
                && (&allowed.credentials, &allowed.tenant) == (&wanted.credentials, &wanted.tenant)
        };
        let message = "this source may not query that Prometheus server; add the same url, credentials and tenant to \
                       may.prometheus of its Source";
        (!self.prometheus.iter().any(is_same)).then(|| item.defect("spec.prometheus", message))
    }

    /// Why the source may not deploy an object; `None` if it may.
    pub(crate) fn problem(&self, identity: &Identity) -> Option<String> {
        let kind = &identity.kind;
        let is_namespaced = match scope(kind) {
            Some(Scope::Namespaced) => true,
            Some(Scope::Cluster) => false,
            // `metadata.namespace` proves nothing for a custom kind: it is dropped if the kind is cluster-scoped.
            None => self.namespaced_kinds.iter().any(|text| kind_name::names_with_group(text, kind)),
        };
        if !is_namespaced && !self.cluster_scoped {
            return Some(match scope(kind) {
                Some(_) => format!(
                    "{identity}: this source may not deploy cluster-scoped objects; set may.clusterScoped in its \
                     Source"
                ),
                None => format!(
                    "{identity}: the hub does not know whether {kind} is namespaced; add it to \
                         may.namespacedKinds of the Source, or set may.clusterScoped"
                ),
            });
        }
        let is_namespace = kind.group.is_empty() && kind.kind == "Namespace";
        let namespace = match scope(kind) {
            _ if is_namespace && namespaces::is_reserved(&identity.name) => &identity.name,
            Some(Scope::Cluster) => return None,
            // A kind of unknown scope may be namespaced as well.
            _ if !identity.namespace.is_empty() => &identity.namespace,
            _ if is_namespaced => DEFAULT_NAMESPACE,
            _ => return None,
        };
        (!self.allows_namespace(namespace)).then(|| format!("{identity}: {}", self.namespace_error(namespace)))
    }

    /// Why a spoke may not decrypt a file for the source; `None` if it may.
    pub(crate) fn decryption_problem(&self, path: &str, owner: &EncryptedFor) -> Option<String> {
        owner.problem(self.allowed_namespaces()).map(|cause| format!("{path} {cause}"))
    }

    pub(crate) fn allowed_namespaces(&self) -> &[String] {
        self.namespaces.as_deref().unwrap_or_default()
    }

    pub(crate) fn allows_namespace(&self, namespace: &str) -> bool {
        namespaces::allows(self.allowed_namespaces(), namespace)
    }

    fn namespace_error(&self, namespace: &str) -> String {
        namespaces::refusal(self.allowed_namespaces(), namespace)
    }
}

fn missing_namespaces(example: &str) -> String {
    format!("the Source has no may.namespaces; add `may: {{namespaces: [{example}]}}` to it in the root source")
}

/// Reports the Sources of the root whose bundles are held. They stay valid, because a missing Source has its bundles removed.
pub(super) fn check_sources(root: &Catalog) -> Vec<Defect> {
    let mut defects = Vec::new();
    for (name, item) in &root.sources {
        if item.spec.may.namespaces.is_none() {
            let message = format!(
                "Source {name} has no may.namespaces, so its Kubernetes bundles are held; add `may: {{namespaces: \
                 [NAME]}}` with each namespace that it deploys to"
            );
            defects.push(item.defect("spec.may", message));
        }
        if item.spec.shares_key(root.sources.values().map(|other| &other.spec)) {
            let message = format!(
                "Source {name} shares its decryptionKey with a source that has other namespaces, so it gets no key; \
                 give each its own"
            );
            defects.push(item.defect("spec.decryptionKey", message));
        }
    }
    defects
}

pub(super) fn matcher(glob: &str) -> Option<GlobMatcher> {
    Glob::new(glob).ok().map(|glob| glob.compile_matcher())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use proto_model::GroupKind;

    use super::*;

    fn team() -> May {
        let mut may = May { namespaces: Some(vec!["team-a".into(), "team-a-*".into()]), ..May::default() };
        may.namespaced_kinds.insert("certificates.cert-manager.io".into());
        may
    }

    fn problem(may: &May, api_version: &str, kind: &str, namespace: &str) -> Option<String> {
        let (kind, namespace) = (GroupKind::of(api_version, kind), namespace.into());
        may.problem(&Identity { kind, namespace, name: "x".into() })
    }

    #[test]
    fn allows_only_matching_namespaces() {
        for (namespace, is_allowed) in
            [("team-a", true), ("team-a-web", true), ("team-ab", false), ("kube-system", false), ("", false)]
        {
            assert_eq!(problem(&team(), "v1", "ConfigMap", namespace).is_none(), is_allowed, "{namespace}");
        }
        assert!(problem(&May::default(), "v1", "ConfigMap", "team-a").is_some(), "nothing is allowed by default");
        let may = May { namespaces: Some(vec!["default".into()]), ..May::default() };
        assert_eq!(problem(&may, "v1", "ConfigMap", ""), None, "an object without a namespace is in `default`");
    }

    #[test]
    fn only_its_exact_name_allows_a_reserved_namespace() {
        let may = |entry: &str| May { namespaces: Some(vec![entry.into()]), cluster_scoped: true, ..May::default() };
        for namespace in ["drover-system", "drover-hub", "drover", "kube-system", "kube-public"] {
            let own = Identity { kind: GroupKind::of("v1", "Namespace"), namespace: "".into(), name: namespace.into() };
            for pattern in ["*".to_owned(), format!("{namespace}*"), format!("{{{namespace},shop}}")] {
                let found = problem(&may(&pattern), "v1", "Secret", namespace).unwrap();
                assert!(found.contains(&format!("namespaces: [{pattern:?}, {namespace:?}]")), "{found}");
                assert!(problem(&may(&pattern), "example.com/v1", "Widget", namespace).is_some(), "{pattern}");
                assert!(may(&pattern).problem(&own).is_some(), "{pattern}");
            }
            assert_eq!(problem(&may(namespace), "v1", "Secret", namespace), None);
            assert_eq!(may(namespace).problem(&own), None);
        }
        for namespace in ["drovers", "kube-prometheus", "default"] {
            assert_eq!(problem(&may("*"), "v1", "Secret", namespace), None);
        }
    }

    #[test]
    fn rejects_possibly_cluster_scoped_objects() {
        for (api, kind) in [
            ("v1", "Namespace"),
            ("rbac.authorization.k8s.io/v1", "ClusterRoleBinding"),
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
            // The scope of this kind is unknown, so an allowed namespace is not enough.
            ("cert-manager.io/v1", "ClusterIssuer"),
        ] {
            assert!(problem(&team(), api, kind, "team-a").is_some(), "{kind}");
            assert_eq!(problem(&May { cluster_scoped: true, ..team() }, api, kind, "team-a"), None, "{kind}");
        }
        assert_eq!(problem(&team(), "cert-manager.io/v1", "Certificate", "team-a"), None);
        assert!(problem(&team(), "cert-manager.io/v1", "Certificate", "other").is_some());
        assert!(problem(&team(), "example.com/v1", "Certificate", "team-a").is_some(), "same kind in another group");
    }

    #[test]
    fn restricts_clusters_by_selector() {
        let limit = |text: &str| May { clusters: Some(serde_json::from_str(text).unwrap()), ..May::default() };
        let labels = |team: &str| [("team".to_owned(), team.to_owned())].into();
        let may = limit(r#"{"selector": {"matchLabels": {"team": "a"}}}"#);
        assert!(may.can_target(&labels("a")) && !may.can_target(&labels("b")));
        assert!(limit(r#"{"selector": {}}"#).can_target(&labels("b")) && May::default().can_target(&labels("b")));
    }
}
