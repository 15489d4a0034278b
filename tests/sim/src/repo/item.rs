//! Builds the manifests of the objects in simulated bundles.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto_model::ObjectPolicy;
use proto_model::annotations::{self, Prune, Replace};
use serde_json::{Value as Json, json};

use crate::bodies::{REVISION, SITE};

/// Appears in every Secret, and must never appear in a Drover message.
pub(crate) const SECRET_MARKER: &str = "S3CRET";
/// Appears in every ConfigMap, and must never appear in a Drover message.
pub(crate) const CONTENT_MARKER: &str = "C0NTENT";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ItemKind {
    ConfigMap,
    Secret,
    Deployment,
    Job,
    Claim,
    ClusterRole,
    Namespace,
    Definition,
    Widget,
}

impl ItemKind {
    pub(crate) fn is_shared(self) -> bool {
        matches!(self, Self::Namespace | Self::Definition)
    }

    pub(crate) fn is_cluster_wide(self) -> bool {
        self.is_shared() || self == Self::ClusterRole
    }
}

/// Identifies an object within a bundle.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) kind: ItemKind,
    /// `shop` is the namespace of the bundle's settings, and left out of the manifest.
    pub(crate) namespace: String,
    pub(crate) name: String,
    /// Whether the cluster's shard is part of the name.
    pub(crate) is_sharded: bool,
}

/// The content and options of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) revision: u64,
    /// Whether a variable is bound in it.
    pub(crate) binds: bool,
    /// The value of the `drover.dev/order` annotation.
    pub(crate) order: i32,
    /// Apply and prune options, fixed for the object's lifetime.
    pub(crate) policy: ObjectPolicy,
    /// Part of a Deployment's selector, which is immutable.
    pub(crate) selector_revision: u64,
}

/// The namespace that is annotated to be kept in every bundle that declares it.
pub(crate) const KEPT_NAMESPACE: &str = "team-2";

impl Item {
    pub(crate) fn manifest(&self, key: &Key, is_b: bool) -> Json {
        let suffix = if is_b { "-b" } else { "" };
        // All owners of a shared object apply the same content.
        let revision = if key.kind.is_shared() { "shared".to_owned() } else { format!("{}{suffix}", self.revision) };
        let name = if key.is_sharded { format!("{}-${{shard}}", key.name) } else { key.name.clone() };
        let mut manifest = body(key.kind, &name, &revision);
        manifest["metadata"] = json!({"name": name, "annotations": {REVISION: revision}});
        if !key.namespace.is_empty() && key.namespace != "shop" {
            manifest["metadata"]["namespace"] = key.namespace.as_str().into();
        }
        if self.binds {
            manifest["metadata"]["annotations"][SITE] = "${site}".into();
        }
        if self.order != 0 {
            manifest["metadata"]["annotations"]["drover.dev/order"] = self.order.to_string().into();
        }
        if key.kind == ItemKind::Deployment && self.selector_revision != 0 {
            for labels in ["/spec/selector/matchLabels", "/spec/template/metadata/labels"] {
                if let Some(labels) = manifest.pointer_mut(labels) {
                    labels["form"] = format!("f{}", self.selector_revision).into();
                }
            }
        }
        for (name, value) in self.policy_annotations(key) {
            manifest["metadata"]["annotations"][name] = value.into();
        }
        manifest
    }
}

impl Item {
    /// The apply and prune annotations.
    fn policy_annotations(&self, key: &Key) -> impl Iterator<Item = (&'static str, &'static str)> {
        let prune = match self.policy.prune {
            _ if key.kind == ItemKind::Namespace => (key.name == KEPT_NAMESPACE).then_some("keep"),
            Prune::Delete => None,
            Prune::First => Some("first"),
            Prune::Confirm => Some("confirm"),
            Prune::Keep => Some("keep"),
        };
        let replace = self.policy.replace.map(|replace| match replace {
            Replace::Never => "never",
            Replace::Recreate => "recreate",
            Replace::Orphan => "orphan",
        });
        let apply = self.policy.create_only.then_some("createOnly");
        let all = [(annotations::PRUNE, prune), (annotations::REPLACE, replace), (annotations::APPLY, apply)];
        all.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

fn body(kind: ItemKind, name: &str, revision: &str) -> Json {
    let pod = json!({"containers": [{"name": "main", "image": format!("registry.example/app:{revision}")}]});
    match kind {
        ItemKind::ConfigMap => json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "data": {"text": format!("{CONTENT_MARKER}-{revision}")},
        }),
        ItemKind::Secret => json!({
            "apiVersion": "v1", "kind": "Secret",
            "data": {"password": STANDARD.encode(format!("{SECRET_MARKER}-{revision}"))},
        }),
        ItemKind::Deployment => json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "spec": {
                "selector": {"matchLabels": {"app": name}},
                "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
            },
        }),
        ItemKind::Job => {
            let mut pod = pod;
            pod["restartPolicy"] = "Never".into();
            json!({"apiVersion": "batch/v1", "kind": "Job", "spec": {"template": {"spec": pod}}})
        }
        ItemKind::Claim => json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}},
            },
        }),
        ItemKind::ClusterRole => json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
            "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}],
        }),
        ItemKind::Namespace => json!({"apiVersion": "v1", "kind": "Namespace"}),
        ItemKind::Definition => json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "spec": {
                "group": "sim.test", "scope": "Namespaced",
                "names": {"kind": "Widget", "plural": "widgets", "singular": "widget"},
                "versions": [{
                    "name": "v1", "served": true, "storage": true,
                    "schema": {"openAPIV3Schema": {
                        "type": "object",
                        "properties": {"spec": {
                            "type": "object", "properties": {"size": {"type": "string"}},
                        }},
                    }},
                }],
            },
        }),
        ItemKind::Widget => {
            json!({"apiVersion": "sim.test/v1", "kind": "Widget", "spec": {"size": revision}})
        }
    }
}
