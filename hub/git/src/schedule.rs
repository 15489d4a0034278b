//! Decides when to poll a source next. Pure: the caller supplies times in milliseconds, and random numbers.

use proto_model::backoff;

use crate::limits;

/// Maximum backoff of a local source, in poll intervals. Retries are cheap, and a user is probably waiting.
const LOCAL_BACKOFF_POLLS: u64 = 10;
/// Initial backoff of a remote source.
const REMOTE_BACKOFF_MILLIS_MIN: u64 = 5_000;
/// Waits vary by up to this fraction, so that hubs do not poll in step.
const JITTER: f64 = 0.2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Locality {
    /// Polled every [`limits::POLL_LOCAL_SECS`].
    Local,
    /// Polled about every [`limits::POLL_REMOTE_SECS`].
    Remote,
}

/// A run of consecutive failures, with the latest reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub reason: String,
    /// Time of the first failure in the run.
    pub since_millis: u64,
    pub count: u32,
}

/// The poll schedule of one source. A new schedule is due immediately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    locality: Locality,
    poll_millis: Option<u64>,
    next_millis: u64,
    last_poll_millis: Option<u64>,
    failure: Option<Failure>,
}

impl Schedule {
    #[must_use]
    pub fn new(place: Locality) -> Self {
        Self { locality: place, poll_millis: None, next_millis: 0, last_poll_millis: None, failure: None }
    }

    /// Sets the poll interval, clamped to [`limits::POLL_SECS_MIN`] and [`limits::POLL_SECS_MAX`].
    #[must_use]
    pub fn polled_every(self, millis: u64) -> Self {
        let millis = millis.clamp(limits::POLL_SECS_MIN * 1000, limits::POLL_SECS_MAX * 1000);
        Self { poll_millis: Some(millis), ..self }
    }

    #[must_use]
    pub fn due(&self, now_millis: u64) -> bool {
        self.next_millis <= now_millis
    }

    #[must_use]
    pub fn next_millis(&self) -> u64 {
        self.next_millis
    }

    /// The current failure; `None` after a success.
    #[must_use]
    pub fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// Makes the source due immediately.
    pub fn poll_now(&mut self) {
        self.next_millis = 0;
    }

    /// Makes the source due, but no sooner than [`limits::WEBHOOK_FETCH_MILLIS_MIN`] after the last poll. A burst of
    /// webhooks causes one poll.
    pub fn on_webhook(&mut self) {
        let soonest = self.last_poll_millis.map_or(0, |at| at.saturating_add(limits::WEBHOOK_FETCH_MILLIS_MIN));
        self.next_millis = self.next_millis.min(soonest);
    }

    /// Records a successful fetch. `random` is a random number from 0 to 1.
    pub fn succeeded(&mut self, now_millis: u64, random: f64) {
        self.failure = None;
        self.last_poll_millis = Some(now_millis);
        let wait = match (self.locality, self.poll_millis) {
            (_, Some(millis)) => jittered(millis, random),
            (Locality::Local, None) => limits::POLL_LOCAL_SECS * 1000,
            (Locality::Remote, None) => jittered(limits::POLL_REMOTE_SECS * 1000, random),
        };
        self.next_millis = now_millis.saturating_add(wait);
    }

    /// Records a failed fetch. `random` is a random number from 0 to 1.
    pub fn failed(&mut self, now_millis: u64, reason: &str, random: f64) {
        self.last_poll_millis = Some(now_millis);
        let failure = self.failure.take();
        let since_millis = failure.as_ref().map_or(now_millis, |failure| failure.since_millis);
        let count = failure.map_or(0, |failure| failure.count).saturating_add(1);
        let (first, longest) = match self.locality {
            Locality::Local => (limits::POLL_LOCAL_SECS * 1000, LOCAL_BACKOFF_POLLS * limits::POLL_LOCAL_SECS * 1000),
            Locality::Remote => (REMOTE_BACKOFF_MILLIS_MIN, limits::POLL_BACKOFF_SECS_MAX * 1000),
        };
        let wait = backoff::exponential(first, count - 1, longest);
        self.next_millis = now_millis.saturating_add(jittered(wait, random));
        self.failure = Some(Failure { reason: reason.to_owned(), since_millis, count });
    }

    /// Records a poll that a rate limit has stopped. The next one follows the server's pause, without a backoff.
    pub fn throttled(&mut self, now_millis: u64, pause_millis: u64, random: f64) {
        self.last_poll_millis = Some(now_millis);
        let wait = pause_millis.saturating_add(jittered(REMOTE_BACKOFF_MILLIS_MIN, random));
        self.next_millis = now_millis.saturating_add(wait);
    }
}

fn jittered(millis: u64, random: f64) -> u64 {
    let share = 1.0 + JITTER * (2.0 * random.clamp(0.0, 1.0) - 1.0);
    // Waits are minutes long, so f64 keeps millisecond precision.
    (millis as f64 * share) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_source_is_polled_about_every_minute() {
        let mut schedule = Schedule::new(Locality::Remote);
        assert!(schedule.due(0));
        for (random, wait) in [(0.0, 48_000), (0.5, 60_000), (1.0, 72_000), (7.0, 72_000)] {
            schedule.succeeded(1_000, random);
            assert_eq!(schedule.next_millis(), 1_000 + wait);
        }
        assert!(!schedule.due(72_999) && schedule.due(73_000));
        schedule.poll_now();
        assert!(schedule.due(0));
    }

    #[test]
    fn a_local_source_is_polled_every_second() {
        let mut schedule = Schedule::new(Locality::Local);
        schedule.succeeded(5_000, 1.0);
        assert_eq!(schedule.next_millis(), 6_000);
    }

    #[test]
    fn a_source_can_set_its_poll_interval() {
        let mut schedule = Schedule::new(Locality::Remote).polled_every(300_000);
        for (random, wait) in [(0.0, 240_000), (0.5, 300_000), (1.0, 360_000)] {
            schedule.succeeded(1_000, random);
            assert_eq!(schedule.next_millis(), 1_000 + wait);
        }
        let mut schedule = Schedule::new(Locality::Remote).polled_every(1);
        schedule.succeeded(0, 0.5);
        assert_eq!(schedule.next_millis(), limits::POLL_SECS_MIN * 1000);
    }

    #[test]
    fn webhooks_are_coalesced_and_rate_limited() {
        let mut schedule = Schedule::new(Locality::Remote);
        schedule.on_webhook();
        assert!(schedule.due(0));
        schedule.succeeded(10_000, 0.5);
        schedule.on_webhook();
        schedule.on_webhook();
        assert_eq!(schedule.next_millis(), 10_000 + limits::WEBHOOK_FETCH_MILLIS_MIN);
        // A webhook cuts a backoff short and never delays a poll.
        for _ in 0..9 {
            schedule.failed(20_000, "down", 0.5);
        }
        schedule.on_webhook();
        assert_eq!(schedule.next_millis(), 20_000 + limits::WEBHOOK_FETCH_MILLIS_MIN);
        schedule.poll_now();
        schedule.on_webhook();
        assert!(schedule.due(0));
    }

    #[test]
    fn failures_back_off_and_keep_their_reason_and_start_time() {
        let mut schedule = Schedule::new(Locality::Remote);
        let mut now = 10_000;
        let mut waits = Vec::new();
        for n in 0..10 {
            schedule.failed(now, &format!("reason {n}"), 0.5);
            waits.push((schedule.next_millis() - now) / 1000);
            now = schedule.next_millis();
        }
        assert_eq!(waits, [5, 10, 20, 40, 80, 160, 320, 600, 600, 600]);
        let expected = Failure { reason: "reason 9".to_owned(), since_millis: 10_000, count: 10 };
        assert_eq!(schedule.failure(), Some(&expected));
        schedule.succeeded(now, 0.5);
        assert_eq!(schedule.failure(), None);
        schedule.failed(now, "again", 0.5);
        assert_eq!(schedule.next_millis() - now, 5_000);
    }

    #[test]
    fn a_throttled_source_is_polled_soon_after_the_pause() {
        let mut schedule = Schedule::new(Locality::Remote);
        for (pause, wait) in [(3_600_000, 3_605_000), (40_000, 45_000), (0, 5_000)] {
            schedule.throttled(1_000, pause, 0.5);
            assert_eq!(schedule.next_millis(), 1_000 + wait);
        }
    }

    #[test]
    fn a_local_source_has_a_short_backoff() {
        let mut schedule = Schedule::new(Locality::Local);
        for _ in 0..100 {
            schedule.failed(0, "no such path", 0.5);
        }
        assert_eq!(schedule.next_millis(), 10_000);
    }
}
