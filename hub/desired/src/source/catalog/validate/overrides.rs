//! Validates overrides: their selectors, which alone may use cluster facts, and their choice of a chart.

use super::Findings;
use crate::source::catalog::spec::{BundleSpec, HelmOverride};

pub(super) fn check(spec: &BundleSpec, findings: &mut Findings<'_, BundleSpec>) {
    for (index, extra) in spec.overrides.iter().enumerate() {
        let path = format!("spec.overrides.{index}");
        if let Err(message) = extra.selector.check_with_facts() {
            findings.defect(&path, message);
        }
        if let Some(problem) = extra.helm.as_ref().and_then(|helm| helm_problem(spec, helm)) {
            findings.defect(&format!("{path}.helm"), problem);
        }
        findings.api_versions(&format!("{path}.apiVersions"), &extra.api_versions);
        if !extra.selector.uses_facts() {
            continue;
        }
        if spec.ansible().is_some() {
            findings.defect(&path, "a host spoke reports no facts; select by a label");
        }
        // Otherwise one spoke could leave the variable unset, and so hold the bundle for all clusters.
        for name in
            extra.variables.keys().filter(|name| spec.variables.get(*name).is_some_and(|one| one.default.is_none()))
        {
            findings.defect(
                &path,
                format!("variable {name} is set by a fact, so it needs a default for clusters with other facts"),
            );
        }
    }
}

fn helm_problem(spec: &BundleSpec, helm: &HelmOverride) -> Option<String> {
    if spec.render.as_ref().is_none_or(|render| render.helm.is_none()) {
        return Some("the override changes `render.helm`, which the bundle does not have; add it".into());
    }
    if spec.targets.iter().any(|target| target.kustomize.is_some()) {
        return Some("the override sets a chart, but a target has a kustomization; use a bundle for each".into());
    }
    if *helm == HelmOverride::default() {
        return Some("helm is empty; set chart, version, digest or releaseName".into());
    }
    let release = helm.release_name.as_ref()?;
    proto_model::name::check_label("releaseName", release, 53).err().map(|error| error.to_string())
}
