//! The paths of a Bundle that can have variables, and the entries that can be optional.

use std::fmt;

use schemars::JsonSchema;
use serde::de::value::MapAccessDeserializer;
use serde::{Deserialize, Deserializer, Serialize, de};

use super::spec::BundleSpec;
use crate::source::path_template;

/// A path, which may use variables, or a map with `path` and `optional`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum PathEntry {
    /// A path that must exist.
    Short(String),
    /// A path with its settings.
    Long(PathSpec),
}

/// A path with its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PathSpec {
    /// Relative to the bundle's path. It may use variables.
    pub path: String,
    /// Whether the entry is left out if the path does not exist.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

impl PathEntry {
    #[must_use]
    pub fn path(&self) -> &str {
        let (Self::Short(path) | Self::Long(PathSpec { path, .. })) = self;
        path
    }

    #[must_use]
    pub fn is_optional(&self) -> bool {
        matches!(self, Self::Long(PathSpec { optional: true, .. }))
    }
}

// An untagged enum would hide the name of a misspelt field.
impl<'de> Deserialize<'de> for PathEntry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl<'de> de::Visitor<'de> for Visitor {
            type Value = PathEntry;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a path, or a map with path and optional")
            }

            fn visit_str<E: de::Error>(self, path: &str) -> Result<PathEntry, E> {
                Ok(PathEntry::Short(path.into()))
            }

            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<PathEntry, A::Error> {
                PathSpec::deserialize(MapAccessDeserializer::new(map)).map(PathEntry::Long)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

impl BundleSpec {
    /// The values files and components, each with its field.
    pub(crate) fn path_entries(&self) -> Vec<(String, &PathEntry)> {
        let helm = self.render.as_ref().and_then(|render| render.helm.as_ref());
        let mut lists =
            Vec::from_iter(helm.map(|helm| ("spec.render.helm.valuesFiles".to_owned(), &helm.values_files)));
        for (index, extra) in self.overrides.iter().enumerate() {
            lists.push((format!("spec.overrides.{index}.valuesFiles"), &extra.values_files));
            lists.push((format!("spec.overrides.{index}.components"), &extra.components));
        }
        let entries = lists.into_iter().flat_map(|(field, list)| {
            list.iter().enumerate().map(move |(index, entry)| (format!("{field}.{index}"), entry))
        });
        entries.collect()
    }

    pub(crate) fn manifests_path(&self) -> Option<&str> {
        self.render.as_ref()?.manifests.as_ref()?.path.as_deref()
    }

    /// Each field with a path, and a variable that it uses.
    pub(super) fn path_variables(&self) -> Vec<(String, String)> {
        let mut paths: Vec<_> = self.path_entries().into_iter().map(|(field, entry)| (field, entry.path())).collect();
        paths.extend(self.from.as_ref().map(|from| ("spec.from.path".to_owned(), &*from.path)));
        paths.extend(self.manifests_path().map(|path| ("spec.render.manifests".to_owned(), path)));
        let own = self.render.as_ref().and_then(|render| render.kustomize.as_ref());
        paths.extend(own.map(|own| ("spec.render.kustomize".to_owned(), &*own.path)));
        for (index, target) in self.targets.iter().enumerate() {
            paths.extend(target.kustomize.as_ref().map(|own| (format!("spec.targets.{index}.kustomize"), &*own.path)));
        }
        let uses = paths
            .into_iter()
            .flat_map(|(field, path)| path_template::names(path).into_iter().map(move |name| (field.clone(), name)));
        uses.collect()
    }
}
