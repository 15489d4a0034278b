//! The step at which a join failed, with its cause and the next step.

use std::time::Duration;

use proto_model::printable;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("join failed at step \"{step}\": {message}")]
pub(super) struct Failure {
    pub(super) step: String,
    pub(super) message: String,
    /// How long the failure may last before the command gives up; `None` for as long as --timeout allows.
    pub(super) patience: Option<Duration>,
}

impl Failure {
    /// A failure that waiting does not fix. The text may come from the cluster, so it is sanitized.
    pub(super) fn new(step: &str, message: &str) -> Self {
        Self { step: printable::line(step), message: printable::line(message), patience: Some(Duration::ZERO) }
    }

    pub(super) fn final_after(self, secs: u64) -> Self {
        Self { patience: Some(Duration::from_secs(secs)), ..self }
    }

    pub(super) fn final_if(self, is_final: bool) -> Self {
        Self { patience: is_final.then_some(Duration::ZERO), ..self }
    }
}
