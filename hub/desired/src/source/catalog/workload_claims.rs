//! Classifies the claims that GitHub Actions and GitLab document for their ID tokens.
//!
//! Anyone can get a signed token from these services, so a binding must require a claim that names the job's owner.

use std::collections::BTreeMap;

/// Ordered by how well the claim restricts a binding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    /// A job in a stranger's repository can have the same value.
    Common,
    Unknown,
    /// It names the repository, or its organization.
    Owner,
}

const GITHUB_OWNER: &[&str] = &[
    "enterprise",
    "enterprise_id",
    "repository",
    "repository_id",
    "repository_owner",
    "repository_owner_id",
    "workflow_ref",
];
const GITLAB_OWNER: &[&str] = &[
    "ci_config_ref_uri",
    "namespace_id",
    "namespace_path",
    "project_id",
    "project_path",
    "job_namespace_id",
    "job_namespace_path",
    "job_project_id",
    "job_project_path",
    "source_namespace_id",
    "source_namespace_path",
    "source_project_id",
    "source_project_path",
];
/// A fork has the same commits, anyone can call a public reusable workflow, and a person can trigger a stranger's job.
const GITHUB_COMMON: &[&str] = &[
    "actor",
    "base_ref",
    "environment",
    "event_name",
    "head_ref",
    "job_workflow_ref",
    "job_workflow_sha",
    "ref",
    "ref_protected",
    "ref_type",
    "repository_visibility",
    "run_attempt",
    "run_number",
    "runner_environment",
    "sha",
    "workflow",
    "workflow_sha",
];
/// Each organization defines its own properties.
const GITHUB_PROPERTY_PREFIX: &str = "repo_property_";
const GITLAB_COMMON: &[&str] = &[
    "ci_config_sha",
    "deployment_tier",
    "environment",
    "environment_action",
    "environment_protected",
    "groups_direct",
    "job_config",
    "job_source",
    "pipeline_source",
    "project_visibility",
    "ref",
    "ref_path",
    "ref_protected",
    "ref_type",
    "runner_environment",
    "sha",
    "user_access_level",
    "user_email",
    "user_identities",
    "user_login",
];
/// Numbers of a run, a runner or a person. With a value that is no number, the claim is another issuer's.
const COMMON_NUMBERS: &[&str] =
    &["actor_id", "check_run_id", "job_id", "pipeline_id", "run_id", "runner_id", "user_id"];

impl Claim {
    fn of(name: &str, value: &str) -> Self {
        if name == "sub" || GITHUB_OWNER.contains(&name) || GITLAB_OWNER.contains(&name) {
            return Self::Owner;
        }
        let is_common = GITHUB_COMMON.contains(&name)
            || GITLAB_COMMON.contains(&name)
            || name.starts_with(GITHUB_PROPERTY_PREFIX)
            || (COMMON_NUMBERS.contains(&name) && value.bytes().all(|byte| byte.is_ascii_digit()));
        if is_common { Self::Common } else { Self::Unknown }
    }

    pub(super) fn strongest(claims: &BTreeMap<String, String>) -> Self {
        claims.iter().map(|(name, value)| Self::of(name, value)).max().unwrap_or(Self::Common)
    }
}
