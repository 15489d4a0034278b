//! Why a cluster has failed a rollout, or does not pass it. The hub stores this with the rollout.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::problem_parts::join;
use crate::stored::is_default;
use crate::{Health, ObjectProblem, ProblemParts, Sync};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", deny_unknown_fields)]
pub enum Failure {
    Offline,
    /// The cluster was healthy.
    MetricGate {
        reason: String,
    },
    /// The bundle's status, with the first problem of its spoke's report.
    Reported {
        sync: Sync,
        health: Health,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        problem: Option<Box<ReportedProblem>>,
    },
    /// The release has broken a bundle that depends on it.
    InDependent {
        bundle: String,
        cause: Box<Failure>,
    },
    /// A dependent's part of the same commit has failed.
    InSameCommit {
        bundle: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cause: Option<Box<Failure>>,
    },
    /// A record from before 0.5.0, in a form that the conversion does not know.
    Undecoded {
        sentence: String,
    },
}

/// An [`ObjectProblem`] as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReportedProblem {
    /// Such as `Deployment.apps shop/web`; empty for the bundle as a whole.
    #[serde(skip_serializing_if = "is_default")]
    pub object: String,
    /// The name of a [`ProblemReason`](crate::ProblemReason), so that a new one needs no fleet level.
    #[serde(skip_serializing_if = "is_default")]
    pub reason: String,
    #[serde(skip_serializing_if = "is_default")]
    pub parts: ProblemParts,
    /// Empty if the parts are complete.
    #[serde(skip_serializing_if = "is_default")]
    pub message: String,
}

impl From<&ObjectProblem> for ReportedProblem {
    fn from(problem: &ObjectProblem) -> Self {
        let parts = problem.parts.as_deref().cloned().unwrap_or_default();
        Self {
            object: problem.object.as_ref().map(ToString::to_string).unwrap_or_default(),
            reason: problem.reason.map(|reason| reason.to_string()).unwrap_or_default(),
            message: if parts.is_complete() { String::new() } else { problem.message.clone() },
            parts,
        }
    }
}

impl ReportedProblem {
    /// Continues the object's name.
    #[must_use]
    pub fn sentence(&self) -> Cow<'_, str> {
        if self.parts.is_complete() { self.parts.sentence().into() } else { self.message.as_str().into() }
    }
}

impl fmt::Display for ReportedProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&join(" ", &[&self.object, &self.sentence()]))
    }
}

impl Failure {
    #[must_use]
    pub fn is_by_metric_gate(&self) -> bool {
        matches!(self, Self::MetricGate { .. })
    }

    /// The cause, and the rest; `None` if it is only a state, such as `Pending`.
    #[must_use]
    pub fn cause_first(&self) -> Option<(String, String)> {
        Some(match self {
            Self::MetricGate { reason } => (reason.clone(), String::new()),
            Self::Reported { problem: Some(problem), .. } if problem.parts.is_complete() => {
                problem.parts.cause_first(&join(" ", &[&problem.object, &problem.parts.place()]))
            }
            Self::Reported { problem: Some(problem), .. } => (problem.to_string(), String::new()),
            Self::InDependent { bundle, cause } => {
                let (cause, rest) = cause.cause_first().unwrap_or_else(|| (cause.to_string(), String::new()));
                (format!("dependent {bundle}: {cause}"), rest)
            }
            Self::InSameCommit { bundle, cause } => {
                let (cause, rest) = cause.as_ref()?.cause_first()?;
                (cause, join("; ", &[&format!("failing in {bundle}, which the same commit changed"), &rest]))
            }
            Self::Offline | Self::Reported { .. } | Self::Undecoded { .. } => return None,
        })
    }
}

/// From the status down to the cause.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline => f.write_str("the spoke was not connected"),
            Self::MetricGate { reason } => write!(f, "Healthy, but {reason}"),
            Self::Reported { sync, health, problem } => {
                f.write_str(if *sync == Sync::Applied { health.as_str() } else { sync.as_str() })?;
                problem.iter().try_for_each(|problem| write!(f, ": {problem}"))
            }
            Self::InDependent { bundle, cause } => write!(f, "unhealthy in its dependent {bundle}: {cause}"),
            Self::InSameCommit { bundle, cause } => {
                write!(f, "failing in {bundle}, which the same commit changed")?;
                cause.iter().try_for_each(|cause| write!(f, ": {cause}"))
            }
            Self::Undecoded { sentence } => f.write_str(sentence),
        }
    }
}
