//! Measures how long a message from another replica has waited, so that a delay is not taken for a wrong clock.
//!
//! Both sides count milliseconds on their monotonic clocks, from the start of a stream. The quickest message so far
//! counts as not delayed:
//!
//! | sent | received | delay |
//! |---|---|---|
//! | 0 | 0 | 0 |
//! | 2,000 | 38,000 | about 36 s |
//! | 40,000 | 40,000 | 0 |

/// A clock may lose one millisecond in this many. NTP corrects at most half of that.
const DRIFT_PERIOD_MILLIS: u64 = 1_000;

/// The receiver's side of one stream.
#[derive(Debug, Default)]
pub struct Transit {
    least_millis: i64,
}

impl Transit {
    pub fn delay_millis(&mut self, sent_millis: u64, received_millis: u64) -> u64 {
        let without_drift = received_millis - received_millis / DRIFT_PERIOD_MILLIS;
        let difference = without_drift.wrapping_sub(sent_millis).cast_signed();
        self.least_millis = self.least_millis.min(difference);
        difference.abs_diff(self.least_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_a_delay_from_the_first_message_on() {
        let mut transit = Transit::default();
        let messages = [(0, 20_000), (2_000, 38_000), (4_000, 38_000), (40_000, 40_000)];
        assert_eq!(messages.map(|(sent, received)| transit.delay_millis(sent, received)), [19_980, 35_962, 33_962, 0]);
    }

    #[test]
    fn a_late_start_and_a_drifting_clock_are_no_delay() {
        for sent_per_hour in [3_599_000, 3_601_000] {
            let mut transit = Transit::default();
            assert!((0..1_000).all(|hour| transit.delay_millis(5_000 + hour * sent_per_hour, hour * 3_600_000) == 0));
        }
    }
}
