//! Decides whether a message was delivered, and when to try again.

use hub_core::state::notifications::QueuedMessage;
use hub_desired::http_response::Response;
use hub_desired::source::catalog::spec::ReceiverType;
use proto_model::backoff;

use crate::limits;

/// The reasons are for the log. They never quote the response, which may repeat a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Delivered,
    /// The message is dropped, so that it does not block the later ones.
    Rejected(String),
    Retry {
        reason: String,
        after_secs: Option<u64>,
    },
}

#[must_use]
pub fn verdict(protocol: ReceiverType, response: &Response) -> Verdict {
    let (status, is_gitlab) = (response.status, protocol == ReceiverType::Gitlab);
    let retry = || Verdict::Retry { reason: format!("HTTP status {status}"), after_secs: response.retry_after_secs };
    let rejected = |next: &str| Verdict::Rejected(format!("HTTP status {status}; {next}"));
    match status {
        200..=299 => Verdict::Delivered,
        // GitLab refuses the state that a commit already has, as after a repeated delivery.
        400 if is_gitlab && response.body.contains("Cannot transition status") => Verdict::Delivered,
        // GitLab is still processing another status of the commit.
        409 if is_gitlab => retry(),
        _ if response.is_rate_limited() => retry(),
        408 | 425 | 500.. => retry(),
        300..=399 => rejected("redirects are not followed, so set the receiver's address to the final URL"),
        403 if is_gitlab => rejected("the token needs the scope api, and a role that may merge or push to the branch"),
        401 | 403 => rejected("check the receiver's credentials and their permissions"),
        404 if protocol.is_commit_status() => {
            rejected("check the address, the repository and the token's access to it")
        }
        _ => rejected("check the receiver's type and address"),
    }
}

/// The delay after `failures` consecutive failures, without jitter.
#[must_use]
pub fn retry_delay_secs(failures: u32, retry_after_secs: Option<u64>) -> u64 {
    let (min, max) = (limits::NOTIFICATION_BACKOFF_SECS_MIN, limits::NOTIFICATION_BACKOFF_SECS_MAX);
    let asked = retry_after_secs.unwrap_or(0).min(limits::NOTIFICATION_RETRY_AFTER_SECS_MAX);
    backoff::exponential(min, failures.saturating_sub(1), max).max(asked)
}

#[must_use]
pub fn is_expired(queued: &QueuedMessage, now_unix_millis: u64) -> bool {
    now_unix_millis.saturating_sub(queued.at_unix_millis) > limits::NOTIFICATION_AGE_SECS_MAX * 1_000
}
