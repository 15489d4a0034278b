//! Refuses a key without a value, unless it is known to be harmless.
//!
//! ```yaml
//! may:
//!   namespaces:
//!   # - shop
//! ```
//!
//! YAML reads this as null, serde reads null as absent, and an absent limit means "all". Only harmless fields are listed,
//! so a new field is refused until someone has thought about it.

use super::document::Kind;
use super::validate::Finding;
use crate::source::yaml::{Data, Node};

/// Fields below `spec` whose absence permits nothing more and opens no gate. `.*` includes all that is below the field.
fn harmless(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Bundle => &[
            "folders.name",
            "from",
            "from.credentials",
            "from.git",
            "from.oci",
            "from.path",
            "namespace",
            "overrides.patches.*",
            "overrides.values.*",
            "overrides.variables.*",
            "patches.*",
            "render",
            "render.ansible",
            "render.ansible.checkInterval",
            "render.ansible.inventory",
            "render.ansible.removalPlaybook",
            "render.ansible.timeout",
            "render.apiVersions",
            "render.helm",
            "render.helm.chart",
            "render.helm.credentials",
            "render.helm.oci",
            "render.helm.releaseName",
            "render.helm.repo",
            "render.helm.url",
            "render.helm.values.*",
            "render.helm.version",
            "render.kubeVersion",
            "render.kustomize.*",
            "render.manifests",
            "report.*",
            "targets.kustomize.*",
            "targets.name",
            "variables.*",
        ],
        Kind::Cluster => &["mayEnroll", "variables.*"],
        Kind::Freeze => &["from", "until"],
        Kind::ImagePolicy => &[
            "chart",
            "credentials",
            "extract",
            "git.author.*",
            "git.credentials",
            "git.forge",
            "interval",
            "order",
            "tag",
        ],
        Kind::Notification => &["maxOffline"],
        Kind::Receiver => &["address", "repository"],
        Kind::RolloutPolicy => &["prometheus.*", "waves.name"],
        Kind::Source => &[
            "credentials",
            "decryptionKey",
            "may.images",
            "may.images.repositories.credentials",
            "may.prometheus.*",
            "poll",
        ],
        Kind::VariableSet => &["examples.*", "variables.*"],
        Kind::HealthCheck | Kind::RoleBinding => &[],
    }
}

/// A patch has no schema. Without one of these fields, its `target` selects more objects, which the patch may delete.
const PATCH_TARGET_FIELDS: [&str; 5] = ["annotationSelector", "kind", "labelSelector", "name", "namespace"];

fn is_harmless(kind: Kind, path: &str) -> bool {
    let target_field = path.trim_start_matches("overrides.").strip_prefix("patches.target.");
    if target_field.is_some_and(|field| PATCH_TARGET_FIELDS.contains(&field)) {
        return false;
    }
    harmless(kind).iter().any(|field| match field.strip_suffix(".*") {
        Some(parent) => path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')),
        None => *field == path,
    })
}

/// Checks `node`, which is at `path` below `spec`.
pub(super) fn check(kind: Kind, node: &Node, path: &str) -> Result<(), Finding> {
    let Data::Map(entries) = &node.data else {
        return node.items().iter().try_for_each(|item| check(kind, item, path));
    };
    for (key, value) in entries {
        let path = if path.is_empty() { key.written.clone() } else { format!("{path}.{}", key.written) };
        if value.is_null() && !is_harmless(kind, &path) {
            let advice = match &*key.written {
                "selector" | "labelSelector" => "write {matchLabels: {KEY: VALUE}}, or {} to select all",
                "matchLabels" => "write {KEY: VALUE}, or {} to select all",
                _ => "give it one ([] for an empty list), or remove the key if you mean its default",
            };
            return Err(Finding::defect(key.line, format!("{path} has no value; {advice}")));
        }
        check(kind, value, &path)?;
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use serde_json::{Value as Json, json};

    use super::super::{API_VERSION, document, schemas};
    use super::*;
    use crate::source::yaml;

    /// For each field of a schema, its path and a value in which only that field is null.
    fn blanks(root: &Json, schema: &Json) -> Vec<(String, Json)> {
        let mut all = Vec::new();
        let referenced = schema["$ref"].as_str().and_then(|target| root.pointer(&target[1..]));
        let choices = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array()).flatten();
        all.extend(choices.chain(referenced).flat_map(|other| blanks(root, other)));
        all.extend(
            schema
                .get("items")
                .into_iter()
                .flat_map(|item| blanks(root, item))
                .map(|(path, value)| (path, json!([value]))),
        );
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            all.push((name.clone(), json!({name: null})));
            all.extend(
                blanks(root, field).into_iter().map(|(path, value)| (format!("{name}.{path}"), json!({name: value}))),
            );
        }
        all
    }

    #[test]
    fn every_field_of_the_schemas_is_refused_when_blank_or_listed_as_harmless() {
        let mut refused = Vec::new();
        for (name, schema) in schemas() {
            let fields = blanks(&schema, &schema["properties"]["spec"]);
            for (path, spec) in &fields {
                let text = json!({"apiVersion": API_VERSION, "kind": name, "metadata": {"name": "a"}, "spec": spec})
                    .to_string();
                let parsed = document::read(&yaml::read(text.as_bytes()).unwrap()[0]);
                let kind = parsed.kind.unwrap();
                let is_refused =
                    parsed.item.is_none() && parsed.findings[0].message.starts_with(&format!("{path} has no value;"));
                assert_ne!(is_refused, is_harmless(kind, path), "{name}.{path}");
                refused.extend(is_refused.then(|| format!("{name}.{path}")));
                for listed in harmless(kind) {
                    assert!(
                        fields.iter().any(|(path, _)| path == listed.trim_end_matches(".*")),
                        "{name} has no {listed}"
                    );
                }
            }
        }
        for field in [
            "Source.may.namespaces",
            "Source.may.clusters",
            "Source.may.serviceAccount",
            "Bundle.promotedFrom",
            "Bundle.from.ref",
            "Bundle.rollout",
            "Bundle.serviceAccount",
            "RolloutPolicy.waves.windows",
            "RolloutPolicy.waves.selector",
            "ImagePolicy.cosignKey",
            "RoleBinding.sources",
        ] {
            assert!(refused.iter().any(|one| one == field), "{field}");
        }
    }
}
