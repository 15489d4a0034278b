//! Changes to credentials, as stored in the log.

use std::fmt;

use hub_desired::source::catalog::spec::{BindingSubjectKind, Role};
use serde::{Deserialize, Serialize};

/// Someone who can call the hub. Each kind has its own names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Subject {
    pub kind: SubjectKind,
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum SubjectKind {
    /// The holder of a client certificate.
    Operator,
    /// The holder of an API token.
    Token,
    /// A single-sign-on user.
    User,
    /// A job with an ID token. It only has sessions, so it is never stored.
    Workload,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum AccessAction {
    /// Records a certificate or an API token.
    Issue { id: String, subject: Subject, role: Option<Role>, ttl_secs: u64 },
    /// Revokes one recorded credential or, without an id, everything that was issued to the subject until now.
    Revoke { subject: Subject, id: Option<String> },
}

impl Subject {
    pub(crate) fn new(kind: SubjectKind, name: impl Into<String>) -> Self {
        Self { kind, name: name.into() }
    }

    /// The name in the audit log. It is unique, because an operator's name has no colon.
    pub(crate) fn actor(&self) -> String {
        match self.kind {
            SubjectKind::Operator => self.name.clone(),
            SubjectKind::Token => format!("token:{}", self.name),
            SubjectKind::User => format!("user:{}", self.name),
            SubjectKind::Workload => format!("workload:{}", self.name),
        }
    }

    /// The inverse of [`Self::actor`].
    pub(crate) fn from_actor(actor: &str) -> Self {
        match actor.split_once(':') {
            Some(("token", name)) => Self::new(SubjectKind::Token, name),
            Some(("user", name)) => Self::new(SubjectKind::User, name),
            Some(("workload", name)) => Self::new(SubjectKind::Workload, name),
            _ => Self::new(SubjectKind::Operator, actor),
        }
    }
}

impl From<SubjectKind> for BindingSubjectKind {
    fn from(kind: SubjectKind) -> Self {
        match kind {
            SubjectKind::Operator => Self::Operator,
            SubjectKind::Token => Self::Token,
            SubjectKind::User => Self::User,
            SubjectKind::Workload => Self::Workload,
        }
    }
}

/// Audit lines store this text.
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = match self.kind {
            SubjectKind::Operator => "operator",
            SubjectKind::Token => "API token",
            SubjectKind::User => "user",
            SubjectKind::Workload => "workload",
        };
        write!(f, "{noun} {}", self.name)
    }
}
