//! The step at which a join failed, with its cause and the next step.

use std::time::Duration;

use proto_model::printable;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("join failed at step \"{step}\": {message}")]
pub struct Failure {
    pub step: String,
    pub message: String,
    /// How long the failure may last before the command gives up; `None` for as long as --timeout allows.
    pub patience: Option<Duration>,
}

impl Failure {
    /// A failure that waiting does not fix. The text may come from the cluster, so it is sanitized.
    pub fn new(step: &str, message: &str) -> Self {
        Self { step: printable::line(step), message: printable::line(message), patience: Some(Duration::ZERO) }
    }

    pub fn final_after(self, secs: u64) -> Self {
        Self { patience: Some(Duration::from_secs(secs)), ..self }
    }

    pub fn final_if(self, is_final: bool) -> Self {
        Self { patience: is_final.then_some(Duration::ZERO), ..self }
    }
}
