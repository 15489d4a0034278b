//! The last failure of an operation and the time of its next attempt.

use proto_model::ProblemReason;

use crate::port::{Failure, Reason};
use crate::{limits, retry};

/// Backoff restarts when a different operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Discover,
    CreateNamespace,
    Get,
    Preflight,
    CheckEndpoints,
    Apply,
    Delete,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RetryState {
    pub(crate) operation: Operation,
    /// `None` if the operation is blocked without a failed request.
    pub(crate) reason: Option<Reason>,
    /// The code that is reported with `message`.
    pub(crate) problem: Option<ProblemReason>,
    /// The bundle that owns the object.
    pub(crate) other_bundle: Option<String>,
    pub(crate) message: String,
    /// Retrying is unlikely to help: the bundle is reported as Failed and retried at the longest interval.
    pub(crate) is_final: bool,
    pub(crate) attempts: u32,
    pub(crate) retry_at: u64,
}

impl RetryState {
    /// Whether a revert stops waiting for the operation.
    pub(crate) fn is_stuck(&self) -> bool {
        self.is_final || self.attempts >= limits::REVERT_ATTEMPTS_MAX
    }

    /// The state after a failed request. `seed` selects the jitter.
    pub(crate) fn failed(
        previous: Option<&Self>,
        operation: Operation,
        failure: &Failure,
        seed: &str,
        now: u64,
    ) -> Self {
        let is_final = failure.reason.is_final();
        let mut state = Self::blocked(previous, operation, failure.message.clone(), is_final, seed, now);
        state.reason = Some(failure.reason);
        state.retry_at = now + retry::wait_millis(state.attempts, is_final, failure.retry_after_millis, seed);
        state
    }

    /// The state of an operation that cannot proceed although no request failed.
    pub(crate) fn blocked(
        previous: Option<&Self>,
        operation: Operation,
        message: String,
        is_final: bool,
        seed: &str,
        now: u64,
    ) -> Self {
        let previous = previous.filter(|previous| previous.operation == operation);
        let attempts = previous.map_or(0, |previous| previous.attempts).saturating_add(1);
        let retry_at = now + retry::wait_millis(attempts, is_final, None, seed);
        Self { operation, reason: None, problem: None, other_bundle: None, message, is_final, attempts, retry_at }
    }
}
