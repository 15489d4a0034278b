//! The outcome of a log entry: an output for each command, or the reason why it was refused.

/// The result of one command, returned to its proposer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommandOutput {
    Done,
    Operator { request: String, message: String },
}

/// The reason why an entry was refused. A refused entry has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    /// The entry was built from another revision of the state.
    #[error("the entry was built from revision {made_from}, but the fleet state is at revision {now}")]
    StaleParent { made_from: u64, now: u64 },
    #[error("there is no {kind} {name:?}")]
    Unknown {
        /// For example `cluster`, `bundle` or `source`.
        kind: &'static str,
        name: String,
    },
    /// Any other reason. The text includes the next step for the operator.
    #[error("{0}")]
    Invalid(String),
}

impl Refused {
    pub(super) fn unknown(what: &'static str, name: &str) -> Self {
        Self::Unknown { kind: what, name: name.into() }
    }
}
