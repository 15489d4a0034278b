//! The JSON documents of `drover get fields`. The compatibility rules of [`super::document`] apply.

use proto_wire::{millis, status as wire};
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;
use super::summary::Counts;
use super::time::rfc3339;

/// Output of `drover get fields`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Fields {
    /// Sorted by cluster and bundle.
    pub fields: Vec<Field>,
}

/// One live field of one bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Field {
    /// Name of the cluster.
    pub cluster: String,
    /// Full name of the bundle.
    pub bundle: String,
    /// Name of the field in the bundle's `report`.
    pub name: String,
    /// A string, or a number or boolean as text; null if there is an error.
    pub value: Option<String>,
    /// Why there is no value.
    pub error: Option<String>,
    /// The code of the error, such as NoObject.
    pub reason: Option<String>,
    /// When the spoke first saw this value or error.
    pub changed: Option<String>,
    /// Whether it is only the last known value or error.
    pub stale: bool,
    /// If it is stale, when it was last known to be current.
    pub seen: Option<String>,
}

impl Field {
    #[must_use]
    pub fn new(deployment: &wire::BundleDeployment, field: &wire::LiveField) -> Self {
        Self {
            cluster: deployment.cluster.clone(),
            bundle: deployment.bundle.clone(),
            name: field.name.clone(),
            value: field.value.clone(),
            error: non_empty(&field.error),
            reason: non_empty(&field.error_reason),
            changed: rfc3339(millis(field.change_time)),
            stale: field.stale,
            seen: rfc3339(millis(field.last_seen_time)),
        }
    }
}

/// Output of `drover get fields --group-by`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FieldGroups {
    /// Sorted by value.
    pub groups: Vec<FieldGroup>,
}

/// The deployments with one value of a live field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FieldGroup {
    /// The value; null for the deployments without one.
    pub value: Option<String>,
    /// The number of deployments whose value is only the last known one.
    pub stale: u32,
    #[serde(flatten)]
    pub counts: Counts,
}

impl From<wire::Group> for FieldGroup {
    fn from(group: wire::Group) -> Self {
        let value = (!group.no_value).then_some(group.name);
        Self { value, stale: group.stale_deployments, counts: group.counts.unwrap_or_default().into() }
    }
}
