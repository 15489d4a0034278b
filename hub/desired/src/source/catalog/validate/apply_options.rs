//! Validates a bundle's apply options: `ignore`, `serviceAccount`, `takeOverHelmRelease` and `replaces`.

use proto_model::{json_pointer, name};

use super::Findings;
use crate::limits;
use crate::source::catalog::spec::{BundleSpec, Ignore};
use crate::source::catalog::{Declared, full_name, service_account};

/// The fields that identify an object, which cannot be ignored.
const IDENTITY: [&[&str]; 4] = [&["apiVersion"], &["kind"], &["metadata", "name"], &["metadata", "namespace"]];

pub(super) fn check(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    findings.at_most("spec.ignore", item.spec.ignore.len(), limits::IGNORES_PER_BUNDLE_MAX);
    for (index, ignore) in item.spec.ignore.iter().enumerate() {
        check_ignore(ignore, &format!("spec.ignore.{index}"), findings);
    }
    if let Some(text) = &item.spec.service_account
        && let Err(message) = service_account(text, item.spec.namespace.as_deref())
    {
        findings.defect("spec.serviceAccount", message);
    }
    if let Some(release) = &item.spec.take_over_helm_release {
        let field = "spec.takeOverHelmRelease";
        if release.len() > 53 || release.split('.').any(|part| name::check_label("release", part, 53).is_err()) {
            findings.defect(field, format!("{release:?} is not a Helm release name; use the name from `helm list`"));
        }
        if item.spec.namespace.is_none() {
            findings.defect(field, "takeOverHelmRelease needs `namespace`; set it to the namespace of the release");
        }
    }
    check_replaces(item, findings);
}

fn check_ignore(ignore: &Ignore, path: &str, findings: &mut Findings<'_, BundleSpec>) {
    let target = &ignore.target;
    for (field, text) in [("kind", &target.kind), ("namespace", &target.namespace), ("name", &target.name)] {
        if text.as_deref() == Some("") {
            findings.defect(
                &format!("{path}.target.{field}"),
                format!("target.{field} is empty; omit it to match any {field}"),
            );
        }
    }
    if let Some(selector) = &target.label_selector {
        findings.selector(&format!("{path}.target.labelSelector"), selector);
    }
    let index = format!("{path}.fields");
    if ignore.fields.is_empty() && !ignore.drift_only {
        findings.defect(&index, "`fields` is empty; list the fields to ignore, such as /spec/replicas");
    }
    findings.at_most(&index, ignore.fields.len(), limits::IGNORED_FIELDS_MAX);
    for (number, pointer) in ignore.fields.iter().enumerate() {
        if let Err(reason) = check_pointer(pointer) {
            findings.defect(&format!("{index}.{number}"), reason);
        }
    }
}

/// Validates the JSON pointer of an ignored field.
fn check_pointer(pointer: &str) -> Result<(), String> {
    const MAX: usize = limits::IGNORED_FIELD_BYTES_MAX;
    if pointer.len() > MAX {
        return Err(format!("the JSON pointer is longer than {MAX} bytes"));
    }
    let error = |reason: &str| Err(format!("{pointer:?} {reason}"));
    if pointer.is_empty() {
        return error(
            "would ignore the whole object; omit `fields` and set `driftOnly: true`, or remove the object from the bundle",
        );
    }
    let Some(rest) = pointer.strip_prefix('/') else {
        return error(
            "is not a JSON pointer (RFC 6901); write it like /spec/replicas, with ~1 for a slash within a key",
        );
    };
    let steps: Vec<&str> = rest.split('/').collect();
    if steps.contains(&"") {
        return error("has an empty segment; write it like /spec/replicas");
    }
    if !steps.iter().all(|step| json_pointer::is_valid_step(step)) {
        return error("has a ~ that is neither ~0 (for ~) nor ~1 (for /)");
    }
    let covers = |identity_field: &&&[&str]| {
        steps.len() <= identity_field.len()
            && steps.iter().zip(identity_field.iter()).all(|(step, key)| *step == "*" || step == key)
    };
    match IDENTITY.iter().find(covers) {
        Some(identity_field) => {
            error(&format!("would ignore /{}, which identifies the object; be more specific", identity_field.join("/")))
        }
        None => Ok(()),
    }
}

fn check_replaces(item: &Declared<BundleSpec>, findings: &mut Findings<'_, BundleSpec>) {
    findings.at_most("spec.replaces", item.spec.replaces.len(), limits::REPLACES_PER_BUNDLE_MAX);
    for (index, old) in item.spec.replaces.iter().enumerate() {
        if let Err(error) = name::check_full_bundle(&full_name("x", old)) {
            findings.defect(&format!("spec.replaces.{index}"), error.to_string());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::check_pointer;

    #[test]
    fn validates_ignored_field_pointers() {
        for good in [
            "/spec/replicas",
            "/data/*",
            "/spec/template/spec/containers/*/resources",
            "/metadata/annotations/a~1b~0c",
            "/metadata/labels",
            "/status",
            "/kinds",
        ] {
            assert_eq!(check_pointer(good), Ok(()), "{good}");
        }
        for (bad, expected) in [
            ("", "whole object"),
            ("spec/replicas", "not a JSON pointer"),
            ("/", "empty segment"),
            ("/spec//replicas", "empty segment"),
            ("/spec/", "empty segment"),
            ("/a~2b", "neither"),
            ("/a~", "neither"),
            ("/kind", "ignore /kind,"),
            ("/apiVersion", "ignore /apiVersion,"),
            ("/metadata", "ignore /metadata/name,"),
            ("/metadata/name", "ignore /metadata/name,"),
            ("/metadata/namespace", "ignore /metadata/namespace,"),
            ("/metadata/*", "ignore /metadata/name,"),
            ("/*", "ignore /apiVersion,"),
            ("/*/namespace", "ignore /metadata/namespace,"),
        ] {
            assert!(check_pointer(bad).is_err_and(|why| why.contains(expected)), "{bad}: {:?}", check_pointer(bad));
        }
    }
}
