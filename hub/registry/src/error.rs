//! The errors of a registry. They never contain a secret, or a URL's query, which may be a signed one.

use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("cannot reach {host}: {cause}")]
    Unreachable { host: String, cause: String },
    #[error("{host} denied access ({detail}); {advice}")]
    Denied { host: String, detail: String, advice: String },
    #[error("{0} does not exist in the registry; check the name, and push an image")]
    NotFound(String),
    /// No request may be sent before `retry_after` has passed.
    #[error("{host} limits requests (status {status}); the next poll is in {} s", retry_after.as_secs())]
    Throttled { host: String, status: u16, retry_after: Duration },
    /// An unexpected status, or an answer that is invalid or over a limit.
    #[error("{host} {problem}")]
    Response { host: String, problem: String },
    #[error("{0}")]
    Setup(String),
}
