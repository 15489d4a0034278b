//! The spec of a bundle's live fields.

use proto_model::live_fields::{FieldDefinition, ObjectPattern};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A scalar that each cluster computes from one live object and reports to the hub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportedField {
    /// Name of the field in queries.
    pub name: String,
    /// Selects exactly one object of the bundle.
    pub target: FieldTarget,
    /// CEL expression over `object` that gives a string, a number or a boolean.
    pub value: String,
}

/// Selects one object of a bundle. All fields that are set must match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FieldTarget {
    /// API group; empty for the core group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Object kind, spelled as for kubectl. Secrets cannot be read.
    pub kind: String,
    /// Namespace; supports the wildcards `*` and `?`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Object name; supports the wildcards `*` and `?`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

impl ReportedField {
    /// The form that spokes receive.
    #[must_use]
    pub fn definition(&self) -> FieldDefinition {
        let FieldTarget { group, kind, namespace, name } = self.target.clone();
        let [group, namespace, name] = [group, namespace, name].map(|part| part.unwrap_or_else(|| "*".into()));
        FieldDefinition::new(&self.name, ObjectPattern { group, kind, namespace, name }, &self.value)
    }
}
