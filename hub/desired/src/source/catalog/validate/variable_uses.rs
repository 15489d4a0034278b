//! Validates the variables in a bundle's paths, and those that only its Helm values get.

use proto_model::bind::{CLUSTER, check_name};

use super::{Findings, Severity};
use crate::source::catalog::spec::BundleSpec;
use crate::source::path_template::has_variables;

pub(super) fn check(spec: &BundleSpec, findings: &mut Findings<'_, BundleSpec>) {
    for (field, name) in spec.path_variables() {
        if let Some(problem) = path_problem(spec, &name) {
            findings.defect(&field, format!("the path uses ${{{name}}}{problem}"));
        }
    }
    for (field, _) in spec.charts().filter(|(_, helm)| has_variables(&helm.chart)) {
        findings.defect(&format!("{field}.chart"), "chart takes no variables; set helm.chart in an override");
    }
    for (name, variable) in spec.variables.iter().filter(|(_, variable)| variable.values_only) {
        let field = format!("spec.variables.{name}");
        if variable.late {
            let message =
                format!("variable {name} is late, so it is bound in the rendered objects; remove late or valuesOnly");
            findings.defect(&field, message);
        }
        let references = ['}', '|', '.'].map(|end| format!("${{{name}{end}"));
        let mut patches =
            spec.overrides.iter().flat_map(|extra| &extra.patches).chain(&spec.patches).map(ToString::to_string);
        if patches.any(|patch| references.iter().any(|reference| patch.contains(reference))) {
            let message = format!(
                "a patch refers to variable {name}, which only Helm values get; to fill it in, remove valuesOnly"
            );
            findings.add(&field, Severity::Note, message);
        }
    }
}

/// Worded to follow the reference.
fn path_problem(spec: &BundleSpec, name: &str) -> Option<String> {
    let is_built_in = name == "cluster.name" || name.starts_with("cluster.labels.");
    if !is_built_in && (name == CLUSTER || check_name(name).is_err()) {
        return Some("; write ${NAME}, ${cluster.name} or ${cluster.labels.KEY}, without a type or default".into());
    }
    let entry = if is_built_in { CLUSTER } else { name };
    if !spec.variables.contains_key(entry) {
        return Some(format!("; add `{entry}: {{}}` to the bundle's variables"));
    }
    // A spoke could otherwise choose the files of another cluster.
    let is_chosen =
        spec.overrides.iter().any(|extra| extra.variables.contains_key(name) && extra.selector.uses_facts());
    is_chosen.then(|| ", so a fact cannot choose it; select its override by a label".into())
}
