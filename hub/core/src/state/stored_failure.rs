//! The cause of a cluster's failure, as the log and the snapshots have it.

use std::borrow::Cow;
use std::sync::Arc;

use proto_model::failure::Failure;
use proto_model::old_text;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum StoredFailure {
    /// As a release before 0.5.0 has stored it. Empty if the cause is not known.
    Sentence(String),
    Fields(Arc<Failure>),
}

impl Default for StoredFailure {
    fn default() -> Self {
        Self::Sentence(String::new())
    }
}

impl From<Failure> for StoredFailure {
    fn from(failure: Failure) -> Self {
        Self::Fields(Arc::new(failure))
    }
}

impl StoredFailure {
    #[must_use]
    pub fn cause(&self) -> Option<Cow<'_, Failure>> {
        match self {
            Self::Sentence(sentence) if sentence.is_empty() => None,
            Self::Sentence(sentence) => Some(Cow::Owned(old_text::failure(sentence))),
            Self::Fields(failure) => Some(Cow::Borrowed(failure)),
        }
    }

    #[must_use]
    pub fn is_by_metric_gate(&self) -> bool {
        matches!(self.cause().as_deref(), Some(Failure::MetricGate { .. }))
    }

    /// The failure of a dependency, where this one is that of its dependent `bundle`.
    pub(crate) fn in_same_commit(bundle: &str, cause: Option<&Self>) -> Self {
        let cause = cause.and_then(Self::cause).map(|cause| Box::new(cause.into_owned()));
        Failure::InSameCommit { bundle: bundle.into(), cause }.into()
    }
}

#[cfg(test)]
mod tests {
    use proto_model::failure::ReportedProblem;
    use proto_model::{Health, ProblemParts, Sync};

    use super::*;

    #[test]
    fn both_forms_are_read_back() {
        let parts = ProblemParts { pod: "web-1".into(), detail: "exit code 1".into(), ..ProblemParts::default() };
        let problem = Some(Box::new(ReportedProblem { object: "Job s/j".into(), parts, ..ReportedProblem::default() }));
        let crash = Failure::Reported { sync: Sync::Applied, health: Health::Degraded, problem };
        let shared = Failure::InSameCommit { bundle: "m/w".into(), cause: Some(Box::new(crash.clone())) };
        for failure in [Failure::Offline, crash, shared] {
            for stored in [StoredFailure::Sentence(old_text::failure_sentence(&failure)), failure.clone().into()] {
                let mut bytes = Vec::new();
                assert!(ciborium::into_writer(&stored, &mut bytes).is_ok());
                assert_eq!(ciborium::from_reader(&*bytes).ok(), Some(stored.clone()));
                assert_eq!(stored.cause().as_deref(), Some(&failure));
            }
        }
    }
}
