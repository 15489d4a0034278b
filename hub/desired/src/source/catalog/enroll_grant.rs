//! The right of a management cluster to enroll other clusters.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::permissions::matcher;

/// A group of Cluster API clusters that a management cluster may add to the fleet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct EnrollGrant {
    /// Glob patterns of the clusters' names in the fleet.
    pub names: Vec<String>,
    /// Glob patterns of the namespaces of their Cluster API objects. Defaults to all namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespaces: Option<Vec<String>>,
    /// Labels that each of these clusters gets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Labels that a Cluster API object may request, with glob patterns of their values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub allowed_labels: BTreeMap<String, Vec<String>>,
}

impl EnrollGrant {
    /// Every enrolled cluster gets this label, with the name of its management cluster.
    pub const MANAGER_LABEL: &str = "drover.dev/enrolled-by";

    #[must_use]
    pub fn covers(&self, cluster: &str, namespace: &str) -> bool {
        matches_any(&self.names, cluster) && self.namespaces.as_ref().is_none_or(|globs| matches_any(globs, namespace))
    }

    #[must_use]
    pub fn allows_label(&self, key: &str, value: &str) -> bool {
        match self.labels.get(key) {
            Some(fixed) => fixed == value,
            None => self.allowed_labels.get(key).is_some_and(|globs| matches_any(globs, value)),
        }
    }
}

/// Validation rejects invalid globs. Here they match nothing.
fn matches_any(globs: &[String], text: &str) -> bool {
    globs.iter().any(|glob| matcher(glob).is_some_and(|glob| glob.is_match(text)))
}
