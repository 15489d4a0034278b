//! Validates a manifest: rejects duplicate list keys, non-string labels and annotations, SOPS ciphertext, and
//! annotations that are unknown or do not belong in Git.

use hub_desired::source::catalog::Defect;
use hub_desired::source::yaml::{Data, Node};
use proto_model::annotations::{self, RECONCILE, REPLACE};
use proto_model::assign::is_protected;
use proto_model::bind::{BIND_ANNOTATION, STAMP_ANNOTATION};
use proto_model::generated::{GENERATED, TEMPLATE};
use proto_model::protected_kinds::stands_for_machines_or_data;
use proto_model::upgrade_path::{self, UpgradePath};
use proto_model::{GroupKind, ObjectPolicy, crd};

use crate::manifest::document::Manifest;
use crate::manifest::hooks::{HOOK, ORDER, SYNC_WAVE};
use crate::manifest::{ciphertext, list_keys};

/// Changing this annotation on an object replaces the bundle's generated certificates.
pub(crate) const CERTIFICATE_REVISION: &str = "drover.dev/certificate-revision";
/// Flux annotations that suspend reconciliation of an object.
const FLUX_RECONCILE: &str = "kustomize.toolkit.fluxcd.io/reconcile";
const FLUX_APPLY: &str = "kustomize.toolkit.fluxcd.io/ssa";

/// Appends the defects of one manifest.
pub(crate) fn check(manifest: &Manifest, kind: &GroupKind, defects: &mut Vec<Defect>) {
    for field in ["labels", "annotations"] {
        check_string_map(manifest, field, defects);
    }
    if let Some(Node { data: Data::Map(entries), .. }) = manifest.node.at(["metadata", "annotations"]) {
        for (key, value) in entries {
            if let Some(message) = annotation(manifest, &key.text, value.text().unwrap_or_default()) {
                defects.push(manifest.defect(["metadata", "annotations", &key.text], message));
            }
        }
    }
    check_policy(manifest, kind, defects);
    if let Some(field) = ciphertext::find(&manifest.node) {
        let message = format!("{}: {field} {}", manifest.display_name(), ciphertext::MISPLACED);
        defects.push(manifest.defect(field.split('/').skip(1), message));
    }
    for duplicate in list_keys::duplicates(kind, &manifest.node) {
        let list_keys::DuplicateKey { list, key, line, first } = duplicate;
        let object = manifest.display_name();
        // Output of Helm or Kustomize has no lines.
        let location = if first == 0 { String::new() } else { format!(", first in line {first}") };
        let message = format!("{object}: {list} has {key} twice{location}");
        defects.push(Defect { line, ..manifest.defect([], message) });
    }
}

/// Labels and annotations must be strings. Null counts as the empty string.
fn check_string_map(manifest: &Manifest, field: &str, defects: &mut Vec<Defect>) {
    let object = manifest.display_name();
    match manifest.node.at(["metadata", field]).map(|node| &node.data) {
        None | Some(Data::Null) => {}
        Some(Data::Map(entries)) => {
            for (key, value) in entries.iter().filter(|(_, value)| value.text().is_none() && !value.is_null()) {
                let message = format!("{object}: metadata.{field}.{} must be a string; quote it", key.text);
                defects.push(Defect { line: value.line, ..manifest.defect([], message) });
            }
        }
        Some(_) => {
            defects.push(manifest.defect(["metadata", field], format!("{object}: metadata.{field} must be a map")));
        }
    }
}

fn annotation(manifest: &Manifest, name: &str, value: &str) -> Option<String> {
    let object = manifest.display_name();
    match name {
        ORDER | SYNC_WAVE => {
            value.parse::<i32>().is_err().then(|| format!("{object}: annotation {name} must be a quoted integer"))
        }
        BIND_ANNOTATION => {
            (value != "disabled").then(|| format!("{object}: annotation {name} accepts only the value `disabled`"))
        }
        // Already validated when hooks were mapped.
        HOOK => None,
        CERTIFICATE_REVISION | upgrade_path::ANNOTATION => None,
        crd::MAY_DROP => (manifest.node.get("kind").and_then(Node::text) != Some(crd::KIND))
            .then(|| format!("{object}: annotation {name} applies only to a {}; remove it", crd::KIND)),
        GENERATED if value == TEMPLATE && manifest.line == 0 => None,
        annotations::WAIT_FOR_ENDPOINTS | annotations::ALLOW_EMPTY => (!matches!(value, "true" | "false"))
            .then(|| format!("{object}: annotation {name} must be \"true\" or \"false\"")),
        STAMP_ANNOTATION => Some(format!("{object}: annotation {name} is set by Drover; remove it")),
        "drover.dev/planned-exits" => {
            Some(format!("{object}: annotation {name} belongs on the Pod template; move it to spec.template.metadata"))
        }
        RECONCILE => Some(suspend_annotation_error(&object, name)),
        FLUX_RECONCILE if value.eq_ignore_ascii_case("disabled") => Some(suspend_annotation_error(&object, name)),
        FLUX_APPLY if value.eq_ignore_ascii_case("ignore") => Some(suspend_annotation_error(&object, name)),
        _ if annotations::POLICY_ANNOTATIONS.contains(&name) => value.contains("${").then(|| {
            format!("{object}: annotation {name} is read before variables are substituted, so it cannot be {value:?}")
        }),
        _ if name.starts_with("drover.dev/") => {
            let own = annotations::POLICY_ANNOTATIONS.into_iter().filter(|known| known.starts_with("drover.dev/"));
            let known: Vec<&str> =
                own.chain([ORDER, HOOK, BIND_ANNOTATION, upgrade_path::ANNOTATION, crd::MAY_DROP]).collect();
            Some(format!("{object}: {}", hub_desired::source::yaml::unknown("annotation", name, &known)))
        }
        _ => None,
    }
}

/// In Git, such an annotation would reach every cluster and block all later updates of the object.
fn suspend_annotation_error(object: &str, name: &str) -> String {
    format!(
        "{object}: annotation {name} suspends one object in one cluster, so set it on the live object and not \
             in Git; to stop deploying the object, remove it from the bundle"
    )
}

/// A cluster would stop halfway at a minor version that the path leaves out.
fn check_upgrade_steps(object: &serde_json::Value) -> Result<(), String> {
    let Ok(Some(path)) = UpgradePath::read(object) else { return Ok(()) };
    let listed = || path.steps.iter().map(|step| step.minor);
    let mut following = listed().map(|(major, minor)| (major, minor.saturating_add(1)));
    match following.find(|next| *next < path.target.minor && listed().all(|step| step != *next)) {
        Some((major, minor)) => {
            Err(format!("annotation {} skips {major}.{minor}; add a version of it", upgrade_path::ANNOTATION))
        }
        None => Ok(()),
    }
}

/// Checks that the apply and prune annotations have known values and are allowed for the kind.
fn check_policy(manifest: &Manifest, kind: &GroupKind, defects: &mut Vec<Defect>) {
    let mut defect = |annotation, message: String| {
        defects.push(
            manifest.defect(["metadata", "annotations", annotation], format!("{}: {message}", manifest.display_name())),
        );
    };
    let object = manifest.node.to_json();
    if let Err(message) = UpgradePath::check(&object).and_then(|()| check_upgrade_steps(&object)) {
        defect(upgrade_path::ANNOTATION, message);
    }
    match ObjectPolicy::read(&object) {
        // Already reported by `annotation`.
        Err(error) if error.value.contains("${") => {}
        Err(error) => defect(error.annotation, error.to_string()),
        Ok(_) => {
            let own = manifest.node.at(["metadata", "annotations", REPLACE]).and_then(Node::text);
            // Releases up to 0.4.0 accepted it on machines and data, so it is only a note there.
            if is_protected(kind) && !stands_for_machines_or_data(kind) && own.is_some_and(|value| value != "never") {
                let message = format!(
                    "annotation {REPLACE}: a {} is never deleted and recreated, because its contents would \
                         be lost; remove the annotation",
                    kind.kind
                );
                defect(REPLACE, message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_path_has_every_minor_version_up_to_its_target() {
        for (path, is_whole) in [("", true), ("1.33.1, 1.34.1", true), ("1.33.1", false), ("1.32.1, 1.34.1", false)] {
            let plan = serde_json::json!({"apiVersion": "upgrade.cattle.io/v1", "kind": "Plan",
                "metadata": {"annotations": {upgrade_path::ANNOTATION: path}}, "spec": {"version": "1.35.0"}});
            assert_eq!(check_upgrade_steps(&plan).is_ok(), is_whole, "{path}");
        }
    }
}
