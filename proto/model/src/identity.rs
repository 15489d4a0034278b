//! Object identity: group, kind, namespace and name after binding. The API version is not part of it.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GroupKind {
    /// API group without version; empty for the core group.
    pub group: String,
    pub kind: String,
}

impl GroupKind {
    /// From the `apiVersion` and `kind` of a manifest.
    #[must_use]
    pub fn of(api_version: &str, kind: &str) -> Self {
        let group = api_version.split_once('/').map_or("", |(group, _)| group);
        Self { group: group.into(), kind: kind.into() }
    }

    #[must_use]
    pub fn is(&self, group: &str, kind: &str) -> bool {
        self.group == group && self.kind == kind
    }

    /// True for Namespaces and CRDs. Several bundles may own these, and only the last owner may delete them.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.is("", "Namespace") || self.is("apiextensions.k8s.io", "CustomResourceDefinition")
    }
}

impl Ord for GroupKind {
    fn cmp(&self, other: &Self) -> Ordering {
        // The core group is an empty string. With AVX-512, `memcmp` is many times slower on its dangling pointer.
        let groups = match (self.group.is_empty(), other.group.is_empty()) {
            (false, false) => self.group.cmp(&other.group),
            (own, others) => others.cmp(&own),
        };
        groups.then_with(|| self.kind.cmp(&other.kind))
    }
}

impl PartialOrd for GroupKind {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for GroupKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.group.is_empty() { f.write_str(&self.kind) } else { write!(f, "{}.{}", self.kind, self.group) }
    }
}

/// Identifies an object within a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Identity {
    #[serde(flatten)]
    pub kind: GroupKind,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() {
            write!(f, "{} {}", self.kind, self.name)
        } else {
            write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
        }
    }
}
