//! The spec types of role bindings, and their validation. Their doc comments are the schema descriptions.
//!
//! **Invariant:** a mistake never widens access. An invalid binding grants nothing, not even its last valid version,
//! and a limit that is present but empty is invalid.

use std::collections::BTreeSet;
use std::fmt;

use proto_model::name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Declared;
use super::source_spec::ClusterLimit;
use super::validate::Finding;
use crate::limits;
use crate::source::selector::Selector;

/// Grants a role to users, groups, operators or API tokens. Only the root source can declare one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RoleBindingSpec {
    /// The role to grant.
    pub role: Role,
    /// The users, groups, operators and tokens that get the role.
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
    /// The exact name; case matters.
    pub name: String,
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
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Audit lines store these words.
        f.write_str(match self {
            Self::Viewer => "viewer",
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
            Self::Operator | Self::Token => {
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
        defect("spec.subjects", "subjects is empty; list a User, Group, Operator or Token".into());
    }
    for (index, subject) in spec.subjects.iter().enumerate() {
        if let Err(message) = subject.kind.check_name(&subject.name) {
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
}
