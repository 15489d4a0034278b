//! Measures fleet time on the leader's monotonic clock. It stops while the hub cannot judge anything.

use crate::limits;

/// All times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// `None` before this leader's first reading.
    now: Option<u64>,
    /// Fleet time that is not in the log yet.
    elapsed: u64,
    /// Since when commands or reports have been queued without a break.
    backlog_since: Option<u64>,
}

impl Clock {
    pub(super) fn advance(&mut self, now: u64, has_backlog: bool, is_impaired: bool) {
        let before = self.now.unwrap_or(now);
        let now = *self.now.insert(before.max(now));
        self.backlog_since = has_backlog.then(|| self.backlog_since.unwrap_or(now));
        if !is_impaired && !self.is_overloaded() {
            self.elapsed += now - before;
        }
    }

    pub(super) fn end_backlog(&mut self) {
        self.backlog_since = None;
    }

    pub(super) fn is_overloaded(&self) -> bool {
        self.backlog_since.zip(self.now).is_some_and(|(since, now)| now - since >= limits::BACKLOG_SECS_MAX * 1_000)
    }

    pub(super) fn elapsed(&self) -> u64 {
        self.elapsed
    }

    pub(super) fn take_elapsed(&mut self) -> u64 {
        std::mem::take(&mut self.elapsed)
    }

    /// Until the elapsed time needs an entry of its own.
    pub(super) fn millis_until_due(&self) -> u64 {
        (limits::CLOCK_CHECKPOINT_SECS * 1_000).saturating_sub(self.elapsed)
    }
}
