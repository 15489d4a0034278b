//! The answer of a Git server or a receiver of notifications, as far as it decides whether to try again.

#[derive(Clone, Debug, Default)]
pub struct Response {
    pub status: u16,
    /// How long the receiver asks to wait, from `Retry-After` or an exhausted rate limit.
    pub retry_after_secs: Option<u64>,
    /// The start of the body.
    pub body: String,
}

impl Response {
    /// GitHub also answers 403 at a rate limit.
    #[must_use]
    pub fn is_rate_limited(&self) -> bool {
        self.status == 429
            || (self.status == 403 && (self.retry_after_secs.is_some() || self.body.contains("rate limit")))
    }
}
