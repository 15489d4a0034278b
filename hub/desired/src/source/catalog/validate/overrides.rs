//! Validates the selectors of overrides, which alone may use cluster facts.

use super::Findings;
use crate::source::catalog::spec::BundleSpec;

pub(super) fn check(spec: &BundleSpec, findings: &mut Findings<'_, BundleSpec>) {
    for (index, extra) in spec.overrides.iter().enumerate() {
        let path = format!("spec.overrides.{index}");
        if let Err(message) = extra.selector.check_with_facts() {
            findings.defect(&path, message);
        }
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
