//! The requests for one object: whether one is in flight, how far its response can be trusted, and when the next is due.

use crate::retry_state::{Operation, RetryState};

#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// Anyone may ask for a GET, and only a response satisfies that.
    needs_get: bool,
    pub(crate) retry: Option<RetryState>,
    is_in_flight: bool,
    /// The object changed while a request was in flight, so the response may be stale.
    changed_in_flight: bool,
    apply_sent: bool,
    read_since_apply: bool,
    /// When a GET last found no object.
    absent_at: u64,
    /// The next GET, if no watch covers the object.
    poll_at: Option<u64>,
}

impl Requests {
    pub(crate) fn needs_get(&self) -> bool {
        self.needs_get
    }

    pub(crate) fn request_get(&mut self) {
        self.needs_get = true;
    }

    pub(crate) fn request_get_if(&mut self, is_needed: bool) {
        self.needs_get |= is_needed;
    }

    pub(crate) fn on_read_unowned(&mut self) {
        self.needs_get = false;
    }

    /// The deletion begins with a GET of its own.
    pub(crate) fn on_recreation_allowed(&mut self, is_live: bool) {
        self.retry = None;
        self.needs_get = !is_live;
    }

    pub(crate) fn is_in_flight(&self) -> bool {
        self.is_in_flight
    }

    /// Whether an apply was sent and its result is unknown, so that the object may exist.
    pub(crate) fn has_unconfirmed_apply(&self) -> bool {
        self.apply_sent
    }

    pub(crate) fn was_read_since_apply(&self) -> bool {
        self.read_since_apply
    }

    pub(crate) fn millis_since_absent(&self, now: u64) -> u64 {
        now.saturating_sub(self.absent_at)
    }

    pub(crate) fn retry_pending_at(&self, now: u64) -> Option<u64> {
        self.retry.as_ref().map(|retry| retry.retry_at).filter(|at| *at > now)
    }

    pub(crate) fn begin_step(&mut self) {
        self.changed_in_flight = false;
    }

    pub(crate) fn on_sent(&mut self) {
        self.is_in_flight = true;
    }

    pub(crate) fn on_response(&mut self) {
        self.is_in_flight = false;
    }

    pub(crate) fn on_apply_sent(&mut self) {
        (self.apply_sent, self.read_since_apply) = (true, false);
    }

    pub(crate) fn on_applied(&mut self) {
        (self.apply_sent, self.retry) = (false, None);
    }

    /// For an object that no longer needs the apply that failed.
    pub(crate) fn cancel_apply_retry(&mut self) {
        self.retry.take_if(|retry| matches!(retry.operation, Operation::Apply | Operation::Preflight));
    }

    pub(crate) fn on_found(&mut self) {
        (self.needs_get, self.read_since_apply) = (std::mem::take(&mut self.changed_in_flight), true);
    }

    pub(crate) fn on_absent(&mut self, now: u64) {
        (self.absent_at, self.read_since_apply) = (now, true);
        (self.needs_get, self.apply_sent) = (false, false);
        self.retry.take_if(|retry| retry.operation != Operation::Apply);
    }

    /// Requests a GET, for which one that is already in flight does not count.
    pub(crate) fn on_changed(&mut self) {
        (self.needs_get, self.changed_in_flight) = (true, self.is_in_flight);
    }

    pub(crate) fn on_maybe_gone(&mut self) {
        self.needs_get = true;
        // The deletion that it was waiting for may have finished.
        if let Some(retry) = self.retry.as_mut().filter(|retry| retry.operation == Operation::Delete) {
            retry.retry_at = 0;
        }
    }

    /// Requests a GET if one is due, and returns the time of the next.
    pub(crate) fn poll(&mut self, interval: u64, was_just_read: bool, now: u64) -> u64 {
        let due = self.poll_at.get_or_insert(if was_just_read { now + interval } else { now });
        if *due <= now {
            self.needs_get = true;
            *due = now + interval;
        }
        *due
    }
}
