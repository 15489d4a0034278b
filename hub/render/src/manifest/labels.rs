//! Rejects the labels that the API server would, and the annotations that are misplaced or misspelt so that they protect
//! nothing.

use hub_desired::desired::object_labels::labels;
use hub_desired::desired::{Chart, Engine, RenderInput};
use hub_desired::source::catalog::Defect;
use hub_desired::source::typo::is_typo;
use proto_model::annotations::{self, APPLY, HOOK_DELETE, PRUNE, RECONCILE, REPLACE};
use proto_model::bind::BIND_ANNOTATION;
use proto_model::generated::{GENERATED, KEEP_DATA, TEMPLATE};
use proto_model::object::annotation;
use proto_model::{GroupKind, crd, upgrade_path};
use serde_json::Value as Json;

use crate::manifest::document::Manifest;
use crate::manifest::hooks::{HOOK, ORDER};
use crate::manifest::validate::CERTIFICATE_REVISION;

const OWN_ANNOTATIONS: [&str; 15] = [
    PRUNE,
    APPLY,
    REPLACE,
    HOOK_DELETE,
    RECONCILE,
    HOOK,
    ORDER,
    BIND_ANNOTATION,
    KEEP_DATA,
    CERTIFICATE_REVISION,
    annotations::WAIT_FOR_ENDPOINTS,
    annotations::ALLOW_EMPTY,
    crd::MAY_DROP,
    upgrade_path::ANNOTATION,
    "drover.dev/planned-exits",
];

const FLUX_PRUNE: &str = "kustomize.toolkit.fluxcd.io/prune";
/// The annotations of other tools that keep an object, with the values that do.
const FOREIGN_PROTECTIONS: [(&str, &[&str]); 3] = [
    ("helm.sh/resource-policy", &["keep"]),
    ("argocd.argoproj.io/sync-options", &["Prune=false", "Delete=false", "Prune=confirm", "Delete=confirm"]),
    (FLUX_PRUNE, &["disabled"]),
];

/// Appends the defects of one manifest, which is also given as an object with its kind.
pub(crate) fn check(
    input: &RenderInput,
    manifest: &Manifest,
    (object, kind): (&Json, &GroupKind),
    defects: &mut Vec<Defect>,
) {
    let mut add = |path: &[&str], problem: String| {
        defects.push(manifest.defect(path.iter().copied(), format!("{}: {problem}", manifest.display_name())));
    };
    // Its values may be placeholders.
    let is_template = annotation(object, GENERATED) == Some(TEMPLATE);
    for label in labels(object, kind) {
        // `validate` reports the types of the object's own labels.
        let is_skipped = is_template || label.path == ["metadata", "labels"] && !label.value.is_string();
        if let Some(problem) = label.problem().filter(|_| !is_skipped) {
            add(&Vec::from_iter(label.path.iter().map(String::as_str).chain([label.key])), problem);
        }
    }
    // Nobody can correct the markers of a chart that is taken by version, and Helm ignores the same slips.
    let is_remote = matches!(&input.engine, Engine::Helm(helm) if matches!(helm.chart, Chart::Archive { .. }));
    for field in ["labels", "annotations"] {
        for (key, value) in object["metadata"][field].as_object().into_iter().flatten() {
            let foreign =
                || foreign_slip(object, field, key, value.as_str().unwrap_or_default()).filter(|_| !is_remote);
            if let Some(problem) = own_slip(field, key).or_else(foreign) {
                add(&["metadata", field, key], problem);
            }
        }
        for key in [PRUNE, APPLY, REPLACE].into_iter().filter(|key| annotation(object, key).is_none()) {
            if object["spec"]["template"]["metadata"][field].get(key).is_some() {
                let problem =
                    format!("{key} has no effect on a template; move it to the object's metadata.annotations");
                add(&["spec", "template", "metadata", field, key], problem);
            }
        }
    }
}

/// `validate` reports unknown annotations that have Drover's prefix.
fn own_slip(field: &str, key: &str) -> Option<String> {
    if field == "annotations" && key.starts_with("drover.dev/") {
        return None;
    }
    let is_meant = |known: &&str| {
        let has_other_domain = key.split_once('/').is_some_and(|(domain, name)| {
            domain.split('.').next() == Some("drover") && known.strip_prefix("drover.dev/") == Some(name)
        });
        key == *known
            || has_other_domain
            || is_typo(key, known)
            || key.replace(['.', '-', '_'], "/") == known.replace(['.', '-'], "/")
    };
    let known = OWN_ANNOTATIONS.into_iter().find(is_meant)?;
    Some(format!("{key} in metadata.{field} has no effect; write {known} in metadata.annotations"))
}

fn foreign_slip(object: &Json, field: &str, key: &str, value: &str) -> Option<String> {
    let (known, values) = FOREIGN_PROTECTIONS.into_iter().find(|(known, _)| key == *known || is_typo(key, known))?;
    if key != known || field == "labels" && known != FLUX_PRUNE {
        let problem = format!("{key} in metadata.{field} has no effect; write {known} in metadata.annotations");
        return annotation(object, known).is_none().then_some(problem);
    }
    let is_near = |written: &str, meant: &str| {
        let [written, meant] = [written.trim(), meant].map(|text| text.to_lowercase().replace('=', "."));
        written != meant && is_typo(&written, &meant)
    };
    let meant = values.iter().find(|meant| value.split(',').any(|written| is_near(written, meant)))?;
    Some(format!("{key} has a misspelt value, so it does not keep the object; write {meant}"))
}
