//! Validates `render.ansible`, and the dependencies that cross spokes.

use proto_model::ansible::{expand, file};
use proto_model::bind::CLUSTER;
use proto_model::variant::{Drift, Until};
use proto_model::{Value, Variables};

use super::Findings;
use crate::limits;
use crate::source::catalog::spec::{AnsibleSpec, BundleSpec};
use crate::source::catalog::{Declared, directory};
use crate::source::selector::check_label;

const FIELD: &str = "spec.render.ansible";

/// Fields that apply only to Kubernetes objects, with the alternative if there is one.
const KUBERNETES_ONLY: [(&str, &str); 23] = [
    ("namespace", ""),
    ("patches", ""),
    ("ignore", ""),
    ("adopt", ""),
    ("serviceAccount", ""),
    ("restartOnChange", ""),
    ("takeOverHelmRelease", ""),
    ("variableSyntax", ""),
    ("preflight", ""),
    ("postHooks", ""),
    ("report", ""),
    ("from", ""),
    ("extraImages", ""),
    ("replaceStuckPods", ""),
    ("replaces", "; to rename a bundle without changing its hosts, drop its removalPlaybook first"),
    ("health", " and use render.ansible.healthPlaybook"),
    ("onRemoval", ", and set render.ansible.removalPlaybook if a removal should change the hosts"),
    ("render.manifests", ""),
    ("render.helm", ", or use a second bundle for the chart"),
    ("render.kustomize", ", or use a second bundle for the kustomization"),
    ("render.kubeVersion", ""),
    ("render.apiVersions", ""),
    ("render.chartCredentials", ""),
];

pub(super) fn check(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    let Some(ansible) = item.spec.ansible() else { return };
    kubernetes_fields(item, findings);
    variables(item, ansible, findings);
    paths(ansible, findings);
    let max = limits::ANSIBLE_DURATION_SECS_MAX;
    for (name, duration, min) in [("timeout", ansible.timeout, 1), ("checkInterval", ansible.check_interval, 0)] {
        if duration.is_some_and(|duration| !(min..=max).contains(&duration.secs)) {
            findings.defect(&format!("{FIELD}.{name}"), format!("{name} must be between {min}s and {}d", max / 86_400));
        }
    }
    if ansible.limit.as_ref().is_some_and(|limit| limit.trim().is_empty() || limit.contains(char::is_control)) {
        findings
            .defect(&format!("{FIELD}.limit"), "limit must be a host pattern on one line; omit it to use all hosts");
    }
}

fn kubernetes_fields(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    let spec = &item.spec;
    let mut fields: Vec<(String, &str)> = KUBERNETES_ONLY.iter().map(|(name, hint)| ((*name).into(), *hint)).collect();
    fields.extend((0..spec.targets.len()).map(|index| (format!("targets.{index}.kustomize"), "")));
    for name in ["values", "valuesFiles", "patches", "components", "helm", "apiVersions"] {
        fields
            .extend((0..spec.overrides.len()).map(|index| (format!("overrides.{index}.{name}"), " and use variables")));
    }
    for option in ["identity", "late", "fallback", "valuesOnly"] {
        fields.extend(spec.variables.keys().map(|name| (format!("variables.{name}.{option}"), "")));
    }
    for (name, hint) in fields {
        let path = format!("spec.{name}");
        if item.lines.contains_key(&path) {
            findings.defect(&path, format!("{name} does not apply to an Ansible bundle; remove it{hint}"));
        }
    }
    if spec.drift == Drift::Strict {
        findings.defect("spec.drift", "drift: strict does not apply to an Ansible bundle; use correct or report");
    }
}

fn variables(item: &Declared<BundleSpec>, ansible: &AnsibleSpec, findings: &mut Findings<'_, BundleSpec>) {
    let listed = &item.spec.variables;
    for name in listed.keys().filter(|name| name.contains(|c: char| !c.is_ascii_alphanumeric() && c != '_')) {
        let message = format!("{name:?} is not a valid Ansible variable name; use only letters, digits and `_`");
        findings.defect(&format!("spec.variables.{name}"), message);
    }
    for (field, text) in [("inventory", &ansible.inventory), ("limit", &ansible.limit)] {
        for name in text.iter().flat_map(|text| references(text)) {
            let is_built_in = name == "cluster.name" || name.starts_with("cluster.labels.");
            let entry = if is_built_in { CLUSTER } else { &name };
            let message = if name == CLUSTER {
                format!("{field} uses ${{cluster}}; write ${{cluster.name}} or ${{cluster.labels.KEY}}")
            } else if !listed.contains_key(entry) {
                format!("{field} uses ${{{name}}}; add {entry:?} to the bundle's variables")
            } else {
                continue;
            };
            findings.defect(&format!("{FIELD}.{field}"), message);
        }
    }
}

/// The names that [`expand`] looks up in a text, within the limit on variables.
fn references(text: &str) -> Vec<String> {
    let mut known = Variables::default();
    while let Err(name) = expand(text, &known)
        && known.0.len() <= limits::VARIABLES_PER_BUNDLE_MAX
    {
        known.0.insert(name, Value::Bool(true));
    }
    known.0.into_keys().collect()
}

fn paths(ansible: &AnsibleSpec, findings: &mut Findings<'_, BundleSpec>) {
    let (encrypted, shared) = (&ansible.encrypted_vars, &ansible.shared);
    findings.at_most(&format!("{FIELD}.encryptedVars"), encrypted.len(), limits::ANSIBLE_ENCRYPTED_FILES_MAX);
    findings.at_most(&format!("{FIELD}.shared"), shared.len(), limits::ANSIBLE_SHARED_PATHS_MAX);
    let inventory = ansible.inventory.iter().map(|path| ("inventory".to_owned(), path.as_str()));
    let targets = shared.iter().enumerate().map(|(index, one)| (format!("shared.{index}.to"), one.to.as_str()));
    for (field, path) in ansible.named_files().into_iter().chain(inventory).chain(targets) {
        if directory("", path).is_none_or(|path| file::check_path(&path).is_err()) {
            let hint = if field.starts_with("shared") { "" } else { "; use `shared` for files from elsewhere" };
            let message = format!("{field} {path:?} must be a relative path inside the bundle's folder{hint}");
            findings.defect(&format!("{FIELD}.{field}"), message);
        }
    }
}

pub(super) fn check_site_dependencies(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    let mut count = 0;
    for (index, dependency) in item.spec.depends_on.iter().enumerate() {
        let Some(label) = &dependency.same_label else { continue };
        let path = format!("spec.dependsOn.{index}");
        count += 1;
        if let Err(error) = check_label(label, "") {
            findings.defect(&format!("{path}.sameLabel"), format!("sameLabel must be a label key: {error}"));
        }
        let until = format!("{path}.until");
        if dependency.until != Until::Current && item.lines.contains_key(&until) {
            findings.defect(&until, "a dependency with sameLabel always waits until `current`; remove `until`");
        }
    }
    if count > limits::SITE_DEPENDENCIES_MAX {
        let max = limits::SITE_DEPENDENCIES_MAX;
        findings.defect("spec.dependsOn", format!("{count} dependencies have sameLabel; the limit is {max}"));
    }
}
