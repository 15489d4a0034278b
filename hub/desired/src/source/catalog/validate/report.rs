//! Validates a bundle's live fields.

use proto_model::health_check::{Expression, glob_matches};
use proto_model::live_fields::{ObjectPattern, check_name};

use super::Findings;
use crate::limits;
use crate::source::catalog::spec::{BundleSpec, ReportedField};

pub(super) fn check(fields: &[ReportedField], findings: &mut Findings<'_, BundleSpec>) {
    findings.at_most("spec.report", fields.len(), limits::LIVE_FIELDS_PER_BUNDLE_MAX);
    for (index, field) in fields.iter().enumerate().take(limits::LIVE_FIELDS_PER_BUNDLE_MAX) {
        let mut defect = |part: &str, message: String| {
            // Lines are recorded only down to a certain depth.
            let deep =
                Some(format!("spec.report.{index}.{part}")).filter(|path| findings.item.lines.contains_key(path));
            findings.defect(&deep.unwrap_or_else(|| format!("spec.report.{index}")), message);
        };
        if let Err(message) = check_name(&field.name) {
            defect("name", message);
        } else if fields.iter().take(index).any(|earlier| earlier.name == field.name) {
            defect("name", format!("two fields are named {:?}; rename one", field.name));
        }
        if let Err(message) = check_target(&field.definition().target) {
            defect("target", message);
        }
        if let Err(error) = Expression::compile_scalar(&field.value) {
            defect("value", format!("value {error}"));
        }
    }
}

fn check_target(ObjectPattern { group, kind, namespace, name }: &ObjectPattern) -> Result<(), String> {
    let max = limits::LIVE_FIELD_BYTES_MAX;
    for (part, text) in [("group", group), ("kind", kind), ("namespace", namespace), ("name", name)] {
        if text.len() > max || text.is_empty() && part != "group" {
            return Err(format!("target.{part} must have 1 to {max} bytes"));
        }
        if text.contains("${") {
            return Err(format!("target.{part} cannot use a variable; write `*` in its place"));
        }
    }
    if kind == "Secret" && glob_matches(group, "") {
        return Err("a field cannot read a Secret; read the object that manages it, such as its Certificate".into());
    }
    Ok(())
}
