//! Decides when a source that is due may contact its server, so that slow and unreachable sources delay no others.
//!
//! | the source | waits for |
//! |---|---|
//! | is the root, whose next commit may fix the others | nothing |
//! | got a webhook, a refresh or an approval | a slot among the requested fetches, or among the requested retries if its last poll failed |
//! | is polled | its turn to start, and then its probe, which takes no slot |
//! | then needs a fetch | a slot among the routine fetches, or among the retries if its last poll failed |

use std::time::{Duration, Instant};

use hub_git::{FetchError, Fetched, Fetcher, Probed, Signers};
use parking_lot::Mutex;

use super::SourceConfig;
use crate::fetch_limiter::{FetchLimiter, FetchPermit};
use crate::{ROOT_SOURCE, limits};

/// Shared by all sources.
#[derive(Default)]
pub(super) struct FetchQueues {
    next_start: Mutex<Option<Instant>>,
    requested: FetchLimiter,
    requested_retries: FetchLimiter,
    pub(super) routine: FetchLimiter,
    retries: FetchLimiter,
}

impl FetchQueues {
    /// Reserves the start of a poll. It spreads the polls that are due together, as all are under a new leader.
    fn reserve_start(&self, now: Instant) -> Instant {
        let mut next = self.next_start.lock();
        let start = next.map_or(now, |next| next.max(now));
        *next = Some(start + Duration::from_millis(limits::POLL_SPACING_MILLIS));
        start
    }
}

pub(super) enum Admitted {
    /// The probe that began at this time makes a fetch unnecessary.
    Probed {
        began_unix_millis: u64,
        result: Result<Fetched, FetchError>,
    },
    Fetch(Option<FetchPermit>),
}

/// The polling state of one source.
#[derive(Default)]
pub(super) struct Admission {
    /// `None` before the first poll.
    has_fetched: Option<bool>,
    /// A server that leaves probes unanswered must not get two requests for each poll.
    probes_paused_until: Option<Instant>,
}

impl Admission {
    pub(super) fn record(&mut self, has_fetched: bool) {
        self.has_fetched = Some(has_fetched);
        // The fault is then not the probe's, and only a probe can read a `Retry-After`.
        if !has_fetched {
            self.probes_paused_until = None;
        }
    }

    pub(super) async fn request(&self, queues: &FetchQueues, spec: &SourceConfig) -> Admitted {
        slot(if self.has_fetched == Some(false) { &queues.requested_retries } else { &queues.requested }, spec).await
    }

    /// Cancel-safe.
    pub(super) async fn poll(
        &mut self,
        queues: &FetchQueues,
        (spec, accepted): (&SourceConfig, Option<String>),
        fetcher: &Fetcher,
    ) -> Admitted {
        if spec.name != ROOT_SOURCE && !spec.is_local() {
            tokio::time::sleep_until(queues.reserve_start(Instant::now()).into()).await;
        }
        let began_unix_millis = crate::runtime::unix_millis();
        if self.probes_paused_until.is_none_or(|end| end <= Instant::now())
            && let Ok(source) = spec.git_source(accepted)
        {
            match fetcher.probe(&source).await {
                Ok(Probed::Unchanged(fetched)) if self.is_verified(spec) => {
                    return Admitted::Probed { began_unix_millis, result: Ok(fetched) };
                }
                Ok(Probed::Unchanged(_) | Probed::NeedsFetch) => {}
                Ok(Probed::Unanswered) => {
                    self.probes_paused_until = Some(Instant::now() + Duration::from_secs(limits::PROBE_PAUSE_SECS));
                }
                Err(error) => return Admitted::Probed { began_unix_millis, result: Err(error) },
            }
        }
        slot(if self.has_fetched == Some(false) { &queues.retries } else { &queues.routine }, spec).await
    }

    /// Whether the mirror's head needs no check of its signature. Other keys restart the poller, but a file can change.
    fn is_verified(&self, spec: &SourceConfig) -> bool {
        match spec.signers {
            None => true,
            Some(Signers::Keys(_)) => self.has_fetched == Some(true),
            Some(Signers::File(_)) => false,
        }
    }
}

async fn slot(limiter: &FetchLimiter, spec: &SourceConfig) -> Admitted {
    Admitted::Fetch(if spec.name == ROOT_SOURCE { None } else { limiter.acquire(&hub_git::host(&spec.url)).await })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_stay_paused_only_while_fetches_succeed() {
        let mut admission = Admission { probes_paused_until: Some(Instant::now()), ..Admission::default() };
        admission.record(true);
        assert!(admission.probes_paused_until.is_some());
        admission.record(false);
        assert_eq!(admission.probes_paused_until, None);
    }

    #[test]
    fn polls_that_are_due_together_are_spread_and_a_lone_one_does_not_wait() {
        let (queues, now) = (FetchQueues::default(), Instant::now());
        let spacing = Duration::from_millis(limits::POLL_SPACING_MILLIS);
        assert_eq!([(); 3].map(|()| queues.reserve_start(now)), [0, 1, 2].map(|place| now + spacing * place));
        assert_eq!(queues.reserve_start(now + spacing * 9), now + spacing * 9);
    }
}
