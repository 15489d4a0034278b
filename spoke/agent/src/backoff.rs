//! Exponential backoff with full jitter, for reconnecting to the hub and for loading the ledger. Randomness is passed
//! in as a number from 0 to 1.

use std::time::Duration;

use proto_model::backoff::exponential;

use crate::limits;

#[derive(Debug, Default)]
pub struct Backoff {
    attempts: u32,
}

impl Backoff {
    /// Returns the delay before the next attempt.
    pub fn next(&mut self, random: f64) -> Duration {
        let ceiling = exponential(limits::RECONNECT_MILLIS_MIN, self.attempts.min(16), limits::RECONNECT_MILLIS_MAX);
        self.attempts = self.attempts.saturating_add(1);
        Duration::from_millis(ceiling).mul_f64(random.clamp(0.0, 1.0))
    }

    /// Like [`Self::next`], but skips the two shortest delays.
    pub fn busy(&mut self, random: f64) -> Duration {
        self.attempts = self.attempts.max(2);
        self.next(random)
    }

    /// Returns a delay near the maximum, for failures that an early retry cannot fix.
    pub(crate) fn slow(&mut self, random: f64) -> Duration {
        self.attempts = 16;
        Duration::from_millis(limits::RECONNECT_MILLIS_MAX).mul_f64(0.5 + random.clamp(0.0, 1.0) / 2.0)
    }

    pub fn reset(&mut self) {
        self.attempts = 0;
    }

    /// Whether no attempt has failed since the last reset.
    pub(crate) fn is_first(&self) -> bool {
        self.attempts == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_doubles_up_to_the_limit_and_resets() {
        let mut backoff = Backoff::default();
        let max = Duration::from_millis(limits::RECONNECT_MILLIS_MAX);
        let first = backoff.next(1.0);
        assert_eq!(first, Duration::from_millis(limits::RECONNECT_MILLIS_MIN));
        assert_eq!(backoff.next(1.0), first * 2);
        assert_eq!(backoff.next(0.0), Duration::ZERO);
        for _ in 0..40 {
            backoff.next(0.5);
        }
        assert_eq!(backoff.next(1.0), max);
        backoff.reset();
        assert_eq!(backoff.next(1.0), first);
        assert_eq!([backoff.busy(1.0), backoff.busy(1.0)], [first * 4, first * 8]);
        assert!(backoff.slow(0.0) >= max / 2 && backoff.slow(1.0) <= max);
    }
}
