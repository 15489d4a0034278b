//! Generates the JSON Schemas of all declaration kinds from their spec types.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Value as Json, json};

use super::API_VERSION;
use super::spec::{BundleSpec, ClusterSpec, HealthCheckSpec, RolloutPolicySpec, SourceSpec, VariableSetSpec};

#[must_use]
pub fn schemas() -> BTreeMap<&'static str, Json> {
    [
        ("Bundle", schema::<BundleSpec>("Bundle")),
        ("Cluster", schema::<ClusterSpec>("Cluster")),
        ("Freeze", schema::<super::spec::FreezeSpec>("Freeze")),
        ("HealthCheck", schema::<HealthCheckSpec>("HealthCheck")),
        ("ImagePolicy", schema::<super::spec::ImagePolicySpec>("ImagePolicy")),
        ("Notification", schema::<super::spec::NotificationSpec>("Notification")),
        ("Receiver", schema::<super::spec::ReceiverSpec>("Receiver")),
        ("RoleBinding", schema::<super::spec::RoleBindingSpec>("RoleBinding")),
        ("RolloutPolicy", schema::<RolloutPolicySpec>("RolloutPolicy")),
        ("Source", schema::<SourceSpec>("Source")),
        ("VariableSet", schema::<VariableSetSpec>("VariableSet")),
    ]
    .into()
}

fn schema<S: JsonSchema>(kind: &str) -> Json {
    let generator = SchemaSettings::draft2020_12().into_generator();
    let mut spec = generator.into_root_schema_for::<S>().to_value();
    let (mut dialect, mut definitions) = (Json::Null, Json::Null);
    if let Some(fields) = spec.as_object_mut() {
        dialect = fields.remove("$schema").unwrap_or_default();
        definitions = fields.remove("$defs").unwrap_or_else(|| json!({}));
    }
    let description = spec.get("description").cloned().unwrap_or_default();
    let string_map = json!({"type": "object", "additionalProperties": {"type": "string"}});
    json!({
        "$schema": dialect,
        "title": kind,
        "description": description,
        "type": "object",
        "additionalProperties": false,
        "required": ["apiVersion", "kind", "metadata"],
        "properties": {
            "apiVersion": {"const": API_VERSION},
            "kind": {"const": kind},
            "metadata": {
                "type": "object",
                "additionalProperties": false,
                "required": ["name"],
                "properties": {
                    "name": {"type": "string", "maxLength": 63, "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"},
                    "labels": string_map,
                    "annotations": string_map,
                },
            },
            "spec": spec,
        },
        "$defs": definitions,
    })
}
