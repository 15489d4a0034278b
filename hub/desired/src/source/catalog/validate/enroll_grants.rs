//! Validates a Cluster's `mayEnroll`.

use globset::Glob;
use proto_model::name;

use super::Findings;
use crate::limits;
use crate::source::catalog::spec::{ClusterSpec, EnrollGrant};
use crate::source::selector::check_label;

pub(super) fn check(findings: &mut Findings<'_, ClusterSpec>, grants: &[EnrollGrant]) {
    findings.at_most("spec.mayEnroll", grants.len(), limits::ENROLL_GRANT_ENTRIES_MAX);
    for (index, grant) in grants.iter().enumerate() {
        if let Err(problem) = check_grant(grant) {
            findings.defect(&format!("spec.mayEnroll.{index}"), format!("mayEnroll: {problem}"));
        }
    }
}

fn check_grant(grant: &EnrollGrant) -> Result<(), String> {
    check_globs("names", &grant.names)?;
    // A literal that is not a valid cluster name is a typo.
    for literal in grant.names.iter().filter(|glob| !glob.contains(['*', '?', '[', '{', '\\'])) {
        name::check_cluster(literal).map_err(|error| error.to_string())?;
    }
    if let Some(globs) = &grant.namespaces {
        check_globs("namespaces", globs)?;
    }
    // The hub adds one label itself.
    if grant.labels.len() + grant.allowed_labels.len() >= limits::CLUSTER_LABELS_MAX {
        return Err(format!("labels and allowedLabels may have {} keys in all", limits::CLUSTER_LABELS_MAX - 1));
    }
    grant.labels.iter().try_for_each(|(key, value)| check_label(key, value))?;
    for (key, globs) in &grant.allowed_labels {
        check_label(key, "")?;
        check_globs(&format!("allowedLabels.{key}"), globs)?;
        if grant.labels.contains_key(key) {
            return Err(format!("{key} is in both labels and allowedLabels; remove it from one"));
        }
    }
    let reserved = EnrollGrant::MANAGER_LABEL;
    if grant.labels.contains_key(reserved) || grant.allowed_labels.contains_key(reserved) {
        return Err(format!("the hub sets the label {reserved} itself; remove it"));
    }
    Ok(())
}

fn check_globs(field: &str, globs: &[String]) -> Result<(), String> {
    if globs.is_empty() {
        return Err(format!("{field} is empty, so it matches nothing; add a pattern, such as \"*\""));
    }
    if globs.len() > limits::ENROLL_GRANT_ENTRIES_MAX {
        return Err(format!("{field} has {} entries; the limit is {}", globs.len(), limits::ENROLL_GRANT_ENTRIES_MAX));
    }
    globs.iter().try_for_each(|glob| Glob::new(glob).map(drop).map_err(|error| format!("{field}: {error}")))
}
