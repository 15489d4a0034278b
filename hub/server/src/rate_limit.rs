//! A token bucket rate limiter, and random jitter.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Allows `per_sec` events per second, with a burst of one second's worth.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    per_sec: f64,
    state: Mutex<(f64, Instant)>,
}

impl RateLimiter {
    pub(crate) fn new(per_sec: u32, now: Instant) -> Self {
        Self { per_sec: f64::from(per_sec), state: Mutex::new((f64::from(per_sec), now)) }
    }

    /// Takes a token if one is available.
    pub(crate) fn take(&self, now: Instant) -> bool {
        self.reserve(now, Duration::ZERO).is_some()
    }

    /// Takes the next token that becomes available within `wait_max`, and returns the time until then.
    pub(crate) fn reserve(&self, now: Instant, wait_max: Duration) -> Option<Duration> {
        let mut state = self.state.lock();
        let (level, at) = &mut *state;
        let passed = now.saturating_duration_since(*at);
        *level = (*level + passed.as_secs_f64() * self.per_sec).min(self.per_sec);
        *at = now.max(*at);
        let wait = Duration::try_from_secs_f64((1.0 - *level).max(0.0) / self.per_sec).ok()?;
        if wait > wait_max {
            return None;
        }
        *level -= 1.0;
        Some(wait)
    }
}

/// A random number below `max`; zero if the system has no randomness.
pub(crate) fn random_below(max: u64) -> u64 {
    let mut bytes = [0; 8];
    if max == 0 || aws_lc_rs::rand::fill(&mut bytes).is_err() {
        return 0;
    }
    u64::from_le_bytes(bytes) % max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_refills_up_to_one_second_of_tokens() {
        let start = Instant::now();
        let rate = RateLimiter::new(3, start);
        let taken = |at| (0..10).filter(|_| rate.take(at)).count();
        assert_eq!(taken(start), 3);
        assert_eq!(taken(start + Duration::from_millis(400)), 1);
        assert_eq!(taken(start + Duration::from_secs(60)), 3);
        // A clock that goes backwards adds no tokens.
        assert_eq!(taken(start), 0);
    }

    #[test]
    fn reservations_queue_up_to_the_longest_wait() {
        let (start, longest) = (Instant::now(), Duration::from_secs(1));
        let rate = RateLimiter::new(2, start);
        let waits: Vec<_> = (0..6).map(|_| rate.reserve(start, longest).map(|wait| wait.as_millis())).collect();
        assert_eq!(waits, [Some(0), Some(0), Some(500), Some(1_000), None, None]);
        assert_eq!(rate.reserve(start + longest, longest), Some(longest / 2), "a refusal takes no token");
    }
}
