//! Decides which time the hub goes by, and how far to trust it.
//!
//! | this replica | the others | time | trust |
//! |---|---|---|---|
//! | 12:00 | 12:00, 17:00 | 12:00 | `Confirmed` |
//! | 17:00 | 12:00, 12:00 | 12:00 | `Skewed` |
//! | 17:00 | 12:00, down | 17:00 | `Skewed` |
//! | 17:00, a moment after 12:00 | none, or the same | 17:00 | `Jumped`, for a minute |

use crate::limits;
use crate::state::Fleet;

pub const SKEW_MILLIS_MAX: u64 = limits::CLOCK_SKEW_SECS_MAX * 1_000;

/// Only a confirmed time ends or deletes anything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    #[default]
    Confirmed,
    Jumped,
    /// No majority of the voters has this replica's time.
    Skewed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reading {
    pub unix_millis: u64,
    pub trust: Trust,
}

/// The clocks of the reachable voters at one moment, in Unix milliseconds.
#[derive(Clone, Debug)]
pub struct Clocks {
    pub times: Vec<u64>,
    pub voters: usize,
}

impl Clocks {
    fn has_majority(&self, time: u64) -> bool {
        2 * self.times.iter().filter(|other| other.abs_diff(time) <= SKEW_MILLIS_MAX).count() > self.voters
    }

    fn agreed(&self) -> Option<u64> {
        let mut agreeing = Vec::from_iter(self.times.iter().copied().filter(|time| self.has_majority(*time)));
        agreeing.sort_unstable();
        agreeing.get(agreeing.len() / 2).copied()
    }

    /// How far a clock is ahead of the majority or, without one, of the most distant clock.
    #[must_use]
    pub fn skew_millis(&self, time: u64) -> i64 {
        let most_distant = || self.times.iter().copied().max_by_key(|other| other.abs_diff(time));
        time.wrapping_sub(self.agreed().or_else(most_distant).unwrap_or(time)).cast_signed()
    }
}

/// Compares the wall clock with the monotonic one. An *origin* is the wall-clock time at which that read 0.
#[derive(Debug, Default)]
pub struct WallClock {
    origin: Option<u64>,
    jump: Option<Jump>,
}

#[derive(Clone, Copy, Debug)]
struct Jump {
    origin: u64,
    at_mono_millis: u64,
}

impl WallClock {
    pub fn read(&mut self, own_unix_millis: u64, clocks: &Clocks, mono_millis: u64) -> Reading {
        if !clocks.has_majority(own_unix_millis) {
            return Reading { unix_millis: clocks.agreed().unwrap_or(own_unix_millis), trust: Trust::Skewed };
        }
        let origin = own_unix_millis.saturating_sub(mono_millis);
        let is_same = |other: u64| other.abs_diff(origin) <= SKEW_MILLIS_MAX;
        let jump =
            self.jump.filter(|jump| is_same(jump.origin)).unwrap_or(Jump { origin, at_mono_millis: mono_millis });
        let has_settled = mono_millis >= jump.at_mono_millis + limits::CLOCK_SETTLE_SECS * 1_000;
        if self.origin.is_none_or(is_same) || has_settled {
            *self = Self { origin: Some(origin), jump: None };
            return Reading { unix_millis: own_unix_millis, trust: Trust::Confirmed };
        }
        self.jump = Some(jump);
        Reading { unix_millis: own_unix_millis, trust: Trust::Jumped }
    }
}

/// Whether either this time is wrong, or an earlier leader's was.
#[must_use]
pub fn is_log_ahead(fleet: &Fleet, now_unix_millis: u64) -> bool {
    fleet.at_unix_millis() > now_unix_millis.saturating_add(SKEW_MILLIS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_800_000_000_000;
    const EVENING: u64 = NOON + 5 * 3_600_000;

    #[test]
    fn the_majority_decides_the_time() {
        for (times, unix_millis, trust, skew_hours) in [
            (vec![NOON, NOON, EVENING], NOON, Trust::Confirmed, 0),
            (vec![EVENING, NOON, NOON], NOON, Trust::Skewed, 5),
            (vec![NOON, EVENING], NOON, Trust::Skewed, -5),
            (vec![NOON], NOON, Trust::Skewed, 0),
        ] {
            let own = times[0];
            let clocks = Clocks { times, voters: 3 };
            assert_eq!(WallClock::default().read(own, &clocks, 0), Reading { unix_millis, trust });
            assert_eq!(clocks.skew_millis(own), skew_hours * 3_600_000);
        }
    }

    #[test]
    fn a_jump_is_doubted_until_it_is_undone_or_has_lasted() {
        let mut clock = WallClock::default();
        for (origin, secs, trust) in [
            (NOON, 0, Trust::Confirmed),
            (EVENING, 10, Trust::Jumped),
            (NOON, 20, Trust::Confirmed),
            (EVENING, 100, Trust::Jumped),
            (EVENING, 159, Trust::Jumped),
            (EVENING, 160, Trust::Confirmed),
            (NOON, 161, Trust::Jumped),
        ] {
            let now = origin + secs * 1_000;
            assert_eq!(clock.read(now, &Clocks { times: vec![now], voters: 1 }, secs * 1_000).trust, trust, "{secs}");
        }
    }
}
