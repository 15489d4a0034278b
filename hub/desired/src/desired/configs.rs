//! Finds the ConfigMaps and Secrets that a variant's Pods read.

use std::collections::BTreeMap;

use proto_model::bind::{self, config_digest, used_configs};
use proto_model::variant::Binds;
use proto_model::{Digest, Identity, Variables};
use serde_json::{Value as Json, json};

/// An object's part in restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ConfigRole {
    /// A ConfigMap or Secret, with the digest of its data before binding.
    Data(Digest),
    /// A workload, with the kind and name of each ConfigMap and Secret that its Pods read.
    Reader(Vec<(&'static str, String)>),
}

impl ConfigRole {
    pub(super) fn of(identity: &Identity, manifest: &Json) -> Option<Self> {
        if identity.kind.is("", "ConfigMap") || identity.kind.is("", "Secret") {
            return Some(Self::Data(config_digest(manifest)));
        }
        let reads = Vec::from_iter(used_configs(manifest, "").into_iter().map(|(kind, _, name)| (kind, name)));
        (!reads.is_empty()).then_some(Self::Reader(reads))
    }
}

/// A workload's reference to a ConfigMap or Secret, before binding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConfigReference<'a> {
    pub(super) kind: &'static str,
    pub(super) namespace: &'a str,
    pub(super) name: &'a str,
}

impl ConfigReference<'_> {
    pub(super) fn is(&self, object: &Identity) -> bool {
        object.kind.is("", self.kind) && object.namespace == self.namespace && object.name == self.name
    }

    /// Whether it names the object for some values of their variables.
    pub(super) fn may_be(&self, object: &Identity) -> bool {
        let may_equal = |one: &str, other: &str| one == other || one.contains("${") || other.contains("${");
        object.kind.is("", self.kind)
            && may_equal(&object.namespace, self.namespace)
            && may_equal(&object.name, self.name)
    }

    /// The name of its [variable](proto_model::shared_config) in a cluster; `None` if a value is missing there.
    pub(super) fn variable(&self, variables: &Variables, binds: &BTreeMap<String, Binds>) -> Option<String> {
        let bound = bind::bind(&json!({"spec": [self.namespace, self.name]}), variables, binds).ok()?;
        Some(proto_model::shared_config::variable(self.kind, bound["spec"][0].as_str()?, bound["spec"][1].as_str()?))
    }
}
