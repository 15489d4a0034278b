//! The cause of a cluster's failure, as the log and the snapshots have it.

use std::borrow::Cow;
use std::sync::Arc;

use proto_model::failure::Failure;
use serde::{Deserialize, Serialize};

use crate::old_text;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum StoredFailure {
    /// Below level 12. Empty if the cause is not known.
    Sentence(String),
    Fields(Arc<Failure>),
    /// Only in a converted state, which reads it as `None`.
    Unknown,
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
    /// The form that replicas can read below level 12.
    pub(crate) fn sentence(failure: &Failure) -> Self {
        Self::Sentence(old_text::failure_sentence(failure))
    }

    pub(crate) fn cause(&self) -> Option<Cow<'_, Failure>> {
        match self {
            Self::Unknown => None,
            Self::Sentence(sentence) if sentence.is_empty() => None,
            Self::Sentence(sentence) => Some(Cow::Owned(old_text::failure(sentence))),
            Self::Fields(failure) => Some(Cow::Borrowed(failure)),
        }
    }

    /// The form of later releases, which has no sentence.
    pub(crate) fn decoded(&self) -> Self {
        self.cause().map_or(Self::Unknown, |cause| cause.into_owned().into())
    }

    /// The failure of a dependency, where this one is that of its dependent `bundle`.
    pub(crate) fn in_same_commit(bundle: &str, cause: Option<&Self>) -> Self {
        let cause = cause.and_then(Self::cause).map(|cause| Box::new(cause.into_owned()));
        Failure::InSameCommit { bundle: bundle.into(), cause }.into()
    }

    /// The same below level 12. It quotes the sentence as it is, because replicas must store equal bytes.
    pub(crate) fn sentence_in_same_commit(bundle: &str, cause: Option<&Self>) -> Self {
        let cause = cause.and_then(|cause| match cause {
            Self::Sentence(sentence) => Some(Box::new(Failure::Undecoded { sentence: sentence.clone() })),
            Self::Fields(failure) => Some(Box::new(Failure::clone(failure))),
            Self::Unknown => None,
        });
        Self::sentence(&Failure::InSameCommit { bundle: bundle.into(), cause })
    }
}
