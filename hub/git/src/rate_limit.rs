//! Remembers how long a Git server or its API has asked the hub to wait.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use reqwest::Url;

use crate::error::FetchError;
use crate::limits;

/// The requests that a rate limit stops.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Account {
    /// All Git requests to an origin. Its answer does not say whether it counts by login or by address.
    Git { origin: String },
    /// The requests to an origin's API with one folder of credentials.
    Api { origin: String, credentials: PathBuf },
}

impl Account {
    fn git(url: &str) -> Option<Self> {
        let origin = Url::parse(url).ok()?.origin();
        origin.is_tuple().then(|| Self::Git { origin: origin.ascii_serialization() })
    }

    pub(crate) fn origin(&self) -> &str {
        let (Self::Git { origin } | Self::Api { origin, .. }) = self;
        origin
    }
}

/// When each rate limit ends. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct RateLimits(Arc<Mutex<BTreeMap<Account, Instant>>>);

impl RateLimits {
    /// Returns the time until the pause ends. The answer to a concurrent request cannot shorten it.
    pub(crate) fn pause(&self, account: &Account, asked_secs: Option<u64>) -> Duration {
        let secs = asked_secs.unwrap_or(limits::RETRY_AFTER_SECS_DEFAULT).min(limits::RETRY_AFTER_SECS_MAX);
        let now = Instant::now();
        let mut ends = self.0.lock();
        let end = ends.entry(account.clone()).or_insert(now);
        *end = (now + Duration::from_secs(secs)).max(*end);
        *end - now
    }

    pub(crate) fn remaining(&self, account: &Account) -> Option<Duration> {
        let now = Instant::now();
        let mut ends = self.0.lock();
        ends.retain(|_, end| *end > now);
        Some(*ends.get(account)? - now)
    }

    /// Stops the Git requests to the server of `url`, and returns the error for the one that it refused.
    pub(crate) fn pause_git(&self, url: &str, asked_secs: Option<u64>) -> FetchError {
        throttled(url, Account::git(url).map(|account| self.pause(&account, asked_secs)).unwrap_or_default())
    }

    /// Fails while the server of `url` must get no Git request.
    pub(crate) fn check_git(&self, url: &str) -> Result<(), FetchError> {
        match Account::git(url).and_then(|account| self.remaining(&account)) {
            Some(remaining) => Err(throttled(url, remaining)),
            None => Ok(()),
        }
    }
}

pub(crate) fn throttled(url: &str, remaining: Duration) -> FetchError {
    let until = (SystemTime::now() + remaining).duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let until_unix_millis = u64::try_from(until.as_millis()).unwrap_or(u64::MAX);
    FetchError::Throttled { url: url.to_owned(), until_unix_millis }
}
