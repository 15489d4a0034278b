//! The spec types of role bindings, and their validation. Their doc comments are the schema descriptions.
//!
//! **Invariant:** a mistake never widens access. An invalid binding grants nothing, not even its last valid version,
//! and a limit that is present but empty is invalid.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use proto_model::{Digest, name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Declared;
use super::source_spec::ClusterLimit;
use super::validate::{Finding, Severity};
use super::workload_claims::Claim;
use crate::limits;
use crate::source::selector::Selector;

/// Grants a role to users, groups, operators, API tokens or workloads. Only the root source can declare one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RoleBindingSpec {
    /// The role to grant.
    pub role: Role,
    /// The users, groups, operators, tokens and workloads that get the role.
    pub subjects: Vec<BindingSubject>,
    /// Limits the role to the bundles of these sources. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sources: Option<BTreeSet<String>>,
    /// Limits the role to some clusters. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clusters: Option<ClusterLimit>,
}

/// A set of permissions. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Role {
    /// Reads status, history and diffs.
    Viewer,
    /// Also runs `drover plan --live`, and changes nothing.
    Planner,
    /// Also controls rollouts, approves deletions, and suspends and resumes.
    Operator,
    /// Also manages clusters and sources. Without a scope, also replicas, backups, join tokens and credentials.
    Admin,
}

/// Someone who gets a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BindingSubject {
    /// The kind of subject.
    pub kind: BindingSubjectKind,
    /// The exact name; case matters. For a Workload, any name to show in the audit log.
    pub name: String,
    /// For a Workload: the https URL of the ID token's issuer, exactly as in its claim `iss`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// For a Workload: the audience that the ID token must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    /// For a Workload: claims that the ID token must have, with their exact values. At least one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, String>,
    /// For a Workload with a private issuer: the name of a folder in the hub's credentials directory with the issuer's
    /// `ca.crt`, and a `bearerToken` if its keys are not public.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<String>,
}

/// Claims that say nothing about which job a token belongs to.
const SHARED_CLAIMS: [&str; 6] = ["iss", "aud", "exp", "iat", "nbf", "jti"];

impl BindingSubject {
    /// Identifies the conditions of a Workload. A session holds those that its ID token met, so editing them ends its access.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        let conditions = serde_json::to_vec(&(&self.issuer, &self.audience, &self.claims)).unwrap_or_default();
        format!("{:.32}", Digest::of(&conditions).to_string())
    }

    fn check(&self) -> Result<(), String> {
        self.kind.check_name(&self.name)?;
        let Self { issuer, audience, claims, credentials, .. } = self;
        if self.kind != BindingSubjectKind::Workload {
            let is_plain = issuer.is_none() && audience.is_none() && claims.is_empty() && credentials.is_none();
            let message = "only a Workload has issuer, audience, claims or credentials; change kind, or remove them";
            return if is_plain { Ok(()) } else { Err(message.into()) };
        }
        let is_url = |rest: &str| !rest.is_empty() && !rest.contains(['@', '?', '#', ' ']);
        if !issuer.as_ref().and_then(|url| url.strip_prefix("https://")).is_some_and(is_url) {
            return Err("a Workload needs an issuer: an https URL, exactly as in the ID token's claim `iss`".into());
        }
        if audience.as_ref().is_none_or(String::is_empty) {
            return Err("a Workload needs an audience; choose one that only this hub accepts, such as its URL".into());
        }
        if let Some(claim) = claims.keys().find(|claim| SHARED_CLAIMS.contains(&claim.as_str())) {
            return Err(format!(
                "the claim `{claim}` does not identify a job; remove it, and require one such as `sub`"
            ));
        }
        if Claim::strongest(claims) == Claim::Common {
            let next_step = "require `sub`, `repository_id` or `project_id`";
            return Err(format!(
                "a Workload needs a claim that names its owner, or anyone's job could sign in; {next_step}"
            ));
        }
        if let Some((claim, _)) = claims.iter().find(|(_, value)| value.is_empty() || value.contains('*')) {
            return Err(format!(
                "the claim `{claim}` needs an exact value, without `*`; add one subject for each value"
            ));
        }
        credentials
            .iter()
            .try_for_each(|name| name::check_label("credentials", name, 63))
            .map_err(|error| error.to_string())
    }
}

/// The kind of a subject. Each kind has its own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum BindingSubjectKind {
    /// A single-sign-on user.
    User,
    /// A group from the identity provider.
    Group,
    /// The holder of a client certificate.
    Operator,
    /// An API token.
    Token,
    /// A CI job or Pod that presents an OpenID Connect ID token.
    Workload,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Audit lines store these words.
        f.write_str(match self {
            Self::Viewer => "viewer",
            Self::Planner => "planner",
            Self::Operator => "operator",
            Self::Admin => "admin",
        })
    }
}

impl BindingSubjectKind {
    pub fn check_name(self, name: &str) -> Result<(), String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let (max, is_allowed, rule) = match self {
            Self::User | Self::Group => {
                (limits::USER_NAME_BYTES_MAX, !name.contains(char::is_control), "bytes without control characters")
            }
            Self::Operator | Self::Token | Self::Workload => {
                (limits::CLUSTER_NAME_BYTES_MAX, name.bytes().all(is_plain), "letters, digits, `-`, `.` and `_`")
            }
        };
        if is_allowed && (1..=max).contains(&name.len()) {
            return Ok(());
        }
        let shown: String = name.chars().take(80).collect();
        Err(format!("invalid name {shown:?}: use 1 to {max} {rule}"))
    }
}

pub(super) fn validate(item: &Declared<RoleBindingSpec>, out: &mut Vec<Finding>) {
    let spec = &item.spec;
    let mut defect = |path: &str, message: String| out.push(Finding::defect(item.line_of(path), message));
    if spec.subjects.is_empty() {
        defect("spec.subjects", "subjects is empty; list a User, Group, Operator, Token or Workload".into());
    }
    for (index, subject) in spec.subjects.iter().enumerate() {
        if let Err(message) = subject.check() {
            defect(&format!("spec.subjects.{index}"), message);
        }
    }
    if spec.sources.as_ref().is_some_and(BTreeSet::is_empty) {
        defect("spec.sources", "sources is empty; list sources, or remove the field to cover all of them".into());
    }
    for error in spec.sources.iter().flatten().filter_map(|source| name::check_source(source).err()) {
        defect("spec.sources", error.to_string());
    }
    let selector = spec.clusters.as_ref().map(|limit| &limit.selector);
    if selector.is_some_and(|one| *one == Selector::default()) {
        defect("spec.clusters", "clusters is empty; give a selector, or remove the field to cover all of them".into());
    }
    if let Some(Err(error)) = selector.map(Selector::check_without_facts) {
        defect("spec.clusters.selector", error);
    }
    let max = limits::ROLE_BINDING_BYTES_MAX;
    if serde_json::to_vec(spec).map_or(usize::MAX, |bytes| bytes.len()) > max {
        defect("spec.subjects", format!("the binding is larger than {max} bytes; split it, or bind a group"));
    }
    for (index, subject) in spec.subjects.iter().enumerate() {
        if subject.check().is_ok() && Claim::strongest(&subject.claims) == Claim::Unknown {
            let message = format!(
                "no claim of the Workload {} is known to name its owner; check that no stranger's job can have these \
                 values, or also require `sub`",
                subject.name
            );
            out.push(Finding {
                line: item.line_of(&format!("spec.subjects.{index}")),
                message,
                severity: Severity::Note,
            });
        }
    }
}
