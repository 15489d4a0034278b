//! The ConfigMaps, Secrets, claims and service account that a Pod needs in order to restart or be replaced.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::{GroupKind, Identity};
use serde::Deserialize;

use super::Pod;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct Reference {
    #[serde(alias = "secretName", alias = "claimName")]
    name: Box<str>,
    optional: Option<bool>,
}

/// A volume, or a source of a projected one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Volume {
    config_map: Option<Reference>,
    secret: Option<Reference>,
    persistent_volume_claim: Option<Reference>,
    projected: Option<Projection>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct Projection {
    sources: Option<Vec<Volume>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct EnvVariable {
    value_from: Option<Box<EnvSource>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct EnvSource {
    #[serde(alias = "configMapKeyRef")]
    config_map_ref: Option<Reference>,
    #[serde(alias = "secretKeyRef")]
    secret_ref: Option<Reference>,
}

impl Pod {
    pub(crate) fn can_need(kind: &GroupKind) -> bool {
        ["ConfigMap", "Secret", "PersistentVolumeClaim", "ServiceAccount"].iter().any(|name| kind.is("", name))
    }

    /// `object` is in the Pod's namespace. Removing the target of an optional reference is a way to configure a Pod, so
    /// such a reference counts only while one of the `updating` workloads has yet to replace this Pod.
    pub(crate) fn needs(&self, object: &Identity, updating: &[&BTreeMap<String, String>]) -> bool {
        let selects = |labels: &&BTreeMap<String, String>| {
            labels.iter().all(|(key, value)| self.metadata.labels.get(key) == Some(value))
        };
        let counts_optional = updating.iter().any(selects);
        let is_required = |reference: &Reference| {
            *reference.name == object.name && (counts_optional || reference.optional != Some(true))
        };
        match object.kind.kind.as_str() {
            "ConfigMap" => self.config_maps().any(is_required),
            "Secret" => self.secrets().chain(&self.spec.image_pull_secrets).any(is_required),
            "PersistentVolumeClaim" => {
                self.volumes().flat_map(|volume| &volume.persistent_volume_claim).any(is_required)
            }
            "ServiceAccount" => self.spec.service_account_name == object.name,
            _ => false,
        }
    }

    /// The kind and name of each ConfigMap and Secret that its containers read.
    pub(crate) fn configuration(&self) -> Vec<(&'static str, Box<str>)> {
        let config_maps = self.config_maps().map(|reference| ("ConfigMap", reference.name.clone()));
        let secrets = self.secrets().map(|reference| ("Secret", reference.name.clone()));
        Vec::from_iter(config_maps.chain(secrets).collect::<BTreeSet<_>>())
    }

    fn config_maps(&self) -> impl Iterator<Item = &Reference> {
        let mounted = self.volumes().flat_map(|volume| &volume.config_map);
        mounted.chain(self.environment().flat_map(|source| &source.config_map_ref))
    }

    fn secrets(&self) -> impl Iterator<Item = &Reference> {
        let mounted = self.volumes().flat_map(|volume| &volume.secret);
        mounted.chain(self.environment().flat_map(|source| &source.secret_ref))
    }

    fn volumes(&self) -> impl Iterator<Item = &Volume> {
        let volumes = &self.spec.volumes;
        volumes.iter().chain(volumes.iter().filter_map(|volume| volume.projected.as_ref()?.sources.as_ref()).flatten())
    }

    fn environment(&self) -> impl Iterator<Item = &EnvSource> {
        self.spec.init_containers.iter().chain(&self.spec.containers).flat_map(|container| {
            container.env.iter().filter_map(|variable| variable.value_from.as_deref()).chain(&container.env_from)
        })
    }
}
