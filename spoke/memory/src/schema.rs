//! The schema information that server-side apply needs: how the lists and maps of a kind are merged.

use proto_model::GroupKind;
use serde_json::Value as Json;

/// A position in a kind's schema.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Schema<'a> {
    /// A position in a built-in kind, identified by the names of the field and its parent.
    Builtin {
        kind: &'a GroupKind,
        /// Empty at the top level.
        parent: &'a str,
        /// Empty at the top level and for list items.
        name: &'a str,
    },
    /// A position in the `openAPIV3Schema` of a custom kind.
    Custom {
        kind: &'a GroupKind,
        schema: &'a Json,
        /// Whether this is the top level, where `metadata` follows the built-in schema.
        root: bool,
    },
    /// No schema: maps are merged and lists are atomic.
    Free,
}

/// The merge strategy of a list, as in `x-kubernetes-list-type`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum List {
    /// As one value.
    Atomic,
    /// As a set of scalars.
    Set,
    /// Item by item, matched by these keys.
    Map(Vec<String>),
}

/// Atomic maps of built-in kinds: selectors and references.
const ATOMIC_MAPS: &[&str] = &[
    "selector",
    "nodeSelector",
    "podSelector",
    "namespaceSelector",
    "labelSelector",
    "objectSelector",
    "roleRef",
    "configMapKeyRef",
    "secretKeyRef",
    "fieldRef",
    "resourceFieldRef",
    "dataSource",
    "scopeSelector",
    "scaleTargetRef",
    "requiredDuringSchedulingIgnoredDuringExecution",
];

impl<'a> Schema<'a> {
    pub(crate) fn builtin(kind: &'a GroupKind) -> Self {
        Self::Builtin { kind, parent: "", name: "" }
    }

    pub(crate) fn field(self, name: &'a str) -> Self {
        match self {
            Self::Builtin { kind, parent, name: own } => {
                Self::Builtin { kind, parent: if own.is_empty() { parent } else { own }, name }
            }
            Self::Custom { kind, root: true, .. } if name == "metadata" => Self::Builtin { kind, parent: "", name },
            Self::Custom { kind, schema, .. } => {
                let child = schema
                    .get("properties")
                    .and_then(|p| p.get(name))
                    .or_else(|| schema.get("additionalProperties").filter(|a| a.is_object()));
                child.map_or(Self::Free, |schema| Self::Custom { kind, schema, root: false })
            }
            Self::Free => Self::Free,
        }
    }

    pub(crate) fn item(self) -> Self {
        match self {
            Self::Builtin { kind, name, .. } => Self::Builtin { kind, parent: name, name: "" },
            Self::Custom { kind, schema, .. } => {
                schema.get("items").map_or(Self::Free, |schema| Self::Custom { kind, schema, root: false })
            }
            Self::Free => Self::Free,
        }
    }

    pub(crate) fn list(self) -> List {
        match self {
            Self::Builtin { kind, parent, name } => builtin_list(kind, parent, name),
            Self::Custom { schema, .. } => match text(schema, "x-kubernetes-list-type") {
                Some("set") => List::Set,
                Some("map") => List::Map(
                    schema
                        .get("x-kubernetes-list-map-keys")
                        .and_then(Json::as_array)
                        .into_iter()
                        .flatten()
                        .filter_map(|key| key.as_str().map(Into::into))
                        .collect(),
                ),
                _ => List::Atomic,
            },
            Self::Free => List::Atomic,
        }
    }

    pub(crate) fn is_atomic_map(self) -> bool {
        match self {
            Self::Builtin { parent, name, .. } => {
                ATOMIC_MAPS.contains(&name) && !matches!(parent, "data" | "labels" | "annotations")
            }
            Self::Custom { schema, .. } => text(schema, "x-kubernetes-map-type") == Some("atomic"),
            Self::Free => false,
        }
    }

    /// The default for a list key that an item omits.
    pub(crate) fn key_default(self, key: &str) -> Option<Json> {
        match self {
            Self::Builtin { name: "ports", .. } if key == "protocol" => Some("TCP".into()),
            Self::Custom { schema, .. } => schema.get("items")?.get("properties")?.get(key)?.get("default").cloned(),
            _ => None,
        }
    }
}

fn text<'a>(schema: &'a Json, key: &str) -> Option<&'a str> {
    schema.get(key).and_then(Json::as_str)
}

fn builtin_list(kind: &GroupKind, parent: &str, name: &str) -> List {
    let keys: &[&str] = match (parent, name) {
        ("metadata", "finalizers") => return List::Set,
        ("metadata", "ownerReferences") => &["uid"],
        ("containers" | "initContainers" | "ephemeralContainers", "ports") => &["containerPort", "protocol"],
        ("containers" | "initContainers" | "ephemeralContainers", "env")
        | (_, "containers" | "initContainers" | "ephemeralContainers" | "volumes")
        | (_, "imagePullSecrets" | "resourceClaims" | "schedulingGates" | "webhooks")
        | (_, "matchConditions")
        | ("", "secrets") => &["name"],
        (_, "volumeMounts") => &["mountPath"],
        (_, "volumeDevices") => &["devicePath"],
        (_, "hostAliases") => &["ip"],
        (_, "topologySpreadConstraints") => &["topologyKey", "whenUnsatisfiable"],
        ("status", "conditions") => &["type"],
        ("spec", "ports") if kind.is("", "Service") => &["port", "protocol"],
        _ => return List::Atomic,
    };
    List::Map(keys.iter().map(|key| (*key).into()).collect())
}
