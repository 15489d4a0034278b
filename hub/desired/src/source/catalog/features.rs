//! Finds the features that a catalog uses. A replica that lacks one cannot decode the catalog.
//!
//! Fields that were added after the first release are stored only when they are set, so the stored form shows their use.

use serde_json::Value as Json;

use super::Catalog;
use crate::feature::Feature;

/// Each kind, with the member of the stored catalog that holds its declarations. Role bindings are stored in `Fleet`.
const KINDS: [(&str, &str); 10] = [
    ("Bundle", "bundles"),
    ("Cluster", "clusters"),
    ("Freeze", "freezes"),
    ("HealthCheck", "health_checks"),
    ("ImagePolicy", "image_policies"),
    ("Notification", "notifications"),
    ("Receiver", "receivers"),
    ("RolloutPolicy", "policies"),
    ("Source", "sources"),
    ("VariableSet", "variable_sets"),
];

impl Catalog {
    /// The features that it uses and that a fleet at this level lacks.
    #[must_use]
    pub fn features_above(&self, level: u32) -> Vec<Feature> {
        let mut features: Vec<Feature> = Feature::ALL.iter().copied().filter(|one| one.level() > level).collect();
        if !features.is_empty() {
            let stored = serde_json::to_value(self).unwrap_or_default();
            // An older leader would read a fact as a label that no cluster has, and a variable as part of a file's name.
            let is_in_text = |feature: &Feature| match feature {
                Feature::Profiles => !self.used_facts().is_empty(),
                Feature::PathVariables => self.bundles.values().any(|item| !item.spec.path_variables().is_empty()),
                // It would drop the declarations past its limits, and remove the bundles of such a source.
                Feature::ManyTeams => {
                    self.sources.len() > crate::limits::SOURCES_BEFORE_UPGRADE_MAX
                        || self.receivers.len() > crate::limits::RECEIVERS_BEFORE_UPGRADE_MAX
                        || self.role_bindings.len() > crate::limits::ROLE_BINDINGS_BEFORE_UPGRADE_MAX
                }
                _ => false,
            };
            features.retain(|feature| is_in_text(feature) || feature.fields().iter().any(|field| uses(&stored, field)));
        }
        features
    }
}

fn uses(catalog: &Json, field: &str) -> bool {
    let (path, value) = field.split_once('=').map_or((field, None), |(path, value)| (path, Some(value)));
    let path: Vec<&str> = path.split('.').collect();
    let Some((kind, path)) = path.split_first() else { return false };
    let declarations: Vec<&Json> = match KINDS.iter().find(|(name, _)| name == kind).map(|(_, key)| &catalog[key]) {
        Some(Json::Array(items)) => items.iter().collect(),
        Some(Json::Object(items)) => items.values().collect(),
        _ => Vec::new(),
    };
    // A catalog also holds the `may` of its own Source.
    let is_granted = *kind == "Source" && path.first() == Some(&"may") && is_set(catalog, path, value);
    is_granted || declarations.iter().any(|one| is_set(&one["spec"], path, value))
}

fn is_set(node: &Json, path: &[&str], value: Option<&str>) -> bool {
    match (node, path.split_first()) {
        (Json::Null, _) => false,
        (_, None) => value.is_none_or(|value| node == value),
        (Json::Array(items), _) => items.iter().any(|item| is_set(item, path, value)),
        (Json::Object(map), Some((&"*", rest))) => map.values().any(|item| is_set(item, rest, value)),
        (_, Some((name, rest))) => is_set(&node[name], rest, value),
    }
}
