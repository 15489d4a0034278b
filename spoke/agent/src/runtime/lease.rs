//! Tracks whether this spoke holds the cluster's Lease and when to renew it. Does no I/O; times are monotonic
//! milliseconds.

use spoke_core::agent::Event;
use spoke_core::port::{Failure, Reason};
use tracing::{debug, info, warn};

#[derive(Debug)]
pub(crate) struct Lease {
    holder: String,
    secs: u32,
    schedule: Schedule,
    /// Why the Lease is not held, as last logged.
    wait_reason: String,
    is_standby: bool,
    has_reported_error: bool,
}

impl Lease {
    pub(crate) fn new(holder: String, secs: u32) -> Self {
        Self {
            holder,
            secs,
            schedule: Schedule::new(secs),
            wait_reason: String::new(),
            is_standby: false,
            has_reported_error: false,
        }
    }

    pub(crate) fn wake_at(&self) -> Option<u64> {
        self.schedule.wake_at()
    }

    /// Our holder identity, if we hold the Lease.
    pub(crate) fn held_as(&self) -> Option<&str> {
        self.schedule.is_held().then_some(&self.holder)
    }

    /// Whether another spoke held the Lease when the API server last answered.
    pub(crate) fn is_standby(&self) -> bool {
        self.is_standby
    }

    /// Why the Lease is not held; empty while it is.
    pub(crate) fn wait_reason(&self) -> &str {
        if self.schedule.is_held() { "" } else { &self.wait_reason }
    }

    /// Returns the holder and duration to send if a renewal is due. Its result goes to [`Self::complete_renewal`].
    pub(crate) fn start_renewal(&mut self, now: u64) -> Option<(String, u32)> {
        self.schedule.start_if_due(now).then(|| (self.holder.clone(), self.secs))
    }

    /// Returns the event for the agent, once, when the Lease expires without renewal.
    pub(crate) fn take_expiry(&mut self, now: u64) -> Option<Event> {
        self.schedule.take_expiry(now).then(|| {
            warn!("could not renew the cluster lease in time; reconciliation is paused until it is renewed");
            Event::Lease(false)
        })
    }

    /// Returns the event for the agent if the Lease was acquired or lost.
    pub(crate) fn complete_renewal(&mut self, sent_at: u64, now: u64, result: &Result<bool, Failure>) -> Option<Event> {
        match result {
            Ok(true) => self.wait_reason.clear(),
            Ok(false) => self.log_wait("another spoke holds the cluster lease".into()),
            Err(failure) => self.log_wait(format!("cannot acquire or renew the cluster lease: {failure}")),
        }
        if let Ok(is_ours) = result {
            self.is_standby = !is_ours;
        }
        let change = self.schedule.complete(sent_at, now, result.as_ref().ok().copied());
        if let Err(Failure { retry_after_millis: Some(millis), .. }) = result {
            self.schedule.retry_after(now, *millis);
        }
        let is_held = change?;
        if is_held {
            info!("acquired the cluster lease");
        } else {
            warn!("lost the cluster lease; reconciliation is paused");
        }
        Some(Event::Lease(is_held))
    }

    /// The cause of a failed renewal, for the hub. It is sent at once, because the session ends with the Lease. An empty
    /// text withdraws it.
    pub(crate) fn error_report(&mut self, result: &Result<bool, Failure>) -> Option<String> {
        let had_error = std::mem::replace(&mut self.has_reported_error, result.is_err());
        let Err(failure) = result else { return had_error.then(String::new) };
        Some(match failure.reason {
            Reason::Unauthorized => {
                format!(
                    "the API server rejects its credentials ({failure}); renew its kubeconfig or service account token"
                )
            }
            _ => format!("cannot renew its Lease ({failure}); run `drover-spoke status` at the site"),
        })
    }

    /// A spoke without the Lease does nothing, so it warns once per reason. A failed renewal is harmless while the
    /// Lease is still held.
    fn log_wait(&mut self, reason: String) {
        if self.schedule.is_held() {
            debug!("{reason}");
        } else if self.wait_reason != reason {
            warn!("not reconciling: {reason}");
            self.wait_reason = reason;
        }
    }
}

/// The timing of renewals and expiry.
#[derive(Debug)]
struct Schedule {
    /// How long one renewal lasts.
    duration_millis: u64,
    /// Until when the Lease is certainly held; `None` while it is not held.
    held_until: Option<u64>,
    /// When to send the next renewal; `None` while one is in flight.
    renew_at: Option<u64>,
}

impl Schedule {
    fn new(secs: u32) -> Self {
        Self { duration_millis: u64::from(secs) * 1000, held_until: None, renew_at: Some(0) }
    }

    fn wake_at(&self) -> Option<u64> {
        [self.renew_at, self.held_until].into_iter().flatten().min()
    }

    /// Whether a renewal is due. If so, it counts as in flight until [`Schedule::complete`].
    fn start_if_due(&mut self, now: u64) -> bool {
        let is_due = self.renew_at.is_some_and(|at| at <= now);
        if is_due {
            self.renew_at = None;
        }
        is_due
    }

    /// Returns true once when the Lease expires without renewal.
    fn take_expiry(&mut self, now: u64) -> bool {
        let is_expired = self.held_until.is_some_and(|until| until <= now);
        if is_expired {
            self.held_until = None;
        }
        is_expired
    }

    /// Records the result of the renewal sent at `sent_at`: `Some(true)` if we hold the Lease, `Some(false)` if another
    /// spoke does, `None` if the request failed. Returns whether the Lease is held, if that has changed.
    fn complete(&mut self, sent_at: u64, now: u64, is_ours: Option<bool>) -> Option<bool> {
        let was_held = self.held_until.is_some();
        match is_ours {
            Some(true) => {
                // Count from when the request was sent: a competing spoke cannot start counting earlier. Stop early, so
                // that a request started at the last moment ends before another spoke may take over. The values in
                // `limits` are chosen to guarantee this.
                self.held_until = Some(sent_at + self.duration_millis * 3 / 5);
                self.renew_at = Some(sent_at + self.duration_millis / 3);
            }
            Some(false) => {
                self.held_until = None;
                self.renew_at = Some(now + self.duration_millis / 6);
            }
            None => self.renew_at = Some(now + self.duration_millis / 12),
        }
        let is_held = self.held_until.is_some_and(|until| until > now);
        if !is_held {
            self.held_until = None;
        }
        (was_held != is_held).then_some(is_held)
    }

    /// Honours the API server's Retry-After, but not so far that the Lease would expire.
    fn retry_after(&mut self, now: u64, millis: u64) {
        let last = self.held_until.map_or(u64::MAX, |until| until.saturating_sub(self.duration_millis / 12));
        if let Some(at) = &mut self.renew_at {
            *at = now.saturating_add(millis).min(last).max(*at);
        }
    }

    fn is_held(&self) -> bool {
        self.held_until.is_some()
    }
}

#[cfg(test)]
mod tests {
    use crate::limits;

    use super::*;

    #[test]
    fn renews_after_a_third_of_the_duration() {
        let mut lease = Schedule::new(30);
        assert!(lease.start_if_due(0) && !lease.start_if_due(0));
        assert_eq!(lease.complete(0, 50, Some(true)), Some(true));
        assert_eq!(lease.wake_at(), Some(10_000));
        assert!(!lease.start_if_due(9_999) && lease.start_if_due(10_000));
        assert_eq!(lease.complete(10_000, 10_100, Some(true)), None);
        assert_eq!(lease.wake_at(), Some(20_000));
    }

    #[test]
    fn expires_locally_before_another_spoke_can_take_over() {
        let mut lease = Schedule::new(30);
        assert!(lease.start_if_due(0));
        assert_eq!(lease.complete(0, 0, Some(true)), Some(true));
        assert!(lease.start_if_due(10_000));
        assert_eq!(lease.complete(10_000, 12_000, None), None);
        assert_eq!(lease.wake_at(), Some(14_500));
        assert!(!lease.take_expiry(17_999));
        assert!(lease.take_expiry(18_000) && !lease.is_held());
        assert!(!lease.take_expiry(18_001), "expiry is reported once");
        // A response that took longer than the Lease lasts does not count.
        assert!(lease.start_if_due(20_000));
        assert_eq!(lease.complete(20_000, 45_000, Some(true)), None);
        assert!(!lease.is_held());
    }

    #[test]
    fn honours_retry_after_unless_the_lease_would_expire() {
        let mut lease = Schedule::new(60);
        assert!(lease.start_if_due(0));
        assert_eq!(lease.complete(0, 0, None), None);
        lease.retry_after(0, 1_000);
        assert_eq!(lease.wake_at(), Some(5_000), "Retry-After never shortens the delay");
        lease.retry_after(0, 30_000);
        assert_eq!(lease.wake_at(), Some(30_000));
        assert!(lease.start_if_due(30_000));
        assert_eq!(lease.complete(30_000, 30_000, Some(true)), Some(true));
        assert!(lease.start_if_due(50_000));
        assert_eq!(lease.complete(50_000, 50_000, None), None);
        lease.retry_after(50_000, 300_000);
        assert_eq!(lease.wake_at(), Some(61_000), "the Lease expires at 66 s");
    }

    #[test]
    fn waits_for_another_holder() {
        let mut lease = Schedule::new(30);
        assert!(lease.start_if_due(0));
        assert_eq!(lease.complete(0, 0, Some(false)), None);
        assert_eq!(lease.wake_at(), Some(5_000));
        assert!(lease.start_if_due(5_000));
        assert_eq!(lease.complete(5_000, 5_000, Some(true)), Some(true));
        assert!(lease.start_if_due(15_000));
        assert_eq!(lease.complete(15_000, 15_000, Some(false)), Some(false));
    }

    #[test]
    fn is_a_standby_only_behind_another_holder() {
        let mut lease = Lease::new("a".into(), 30);
        let failure = Failure::new(Reason::Forbidden, "no");
        for (result, is_standby) in
            [(Err(failure.clone()), false), (Ok(false), true), (Err(failure), true), (Ok(true), false)]
        {
            lease.complete_renewal(0, 0, &result);
            assert_eq!(lease.is_standby(), is_standby, "{result:?}");
        }
    }

    #[test]
    fn last_request_ends_before_takeover_is_possible() {
        let mut lease = Schedule::new(limits::LEASE_SECS);
        assert_eq!(lease.complete(0, 0, Some(true)), Some(true));
        let free_at = u64::from(limits::LEASE_SECS) * 1_000;
        assert!(lease.take_expiry(free_at - limits::API_REQUEST_SECS_MAX * 1_000));
    }

    #[test]
    fn failed_renewal_is_reported_and_withdrawn_once() {
        let mut lease = Lease::new("a".into(), 30);
        let report = lease.error_report(&Err(Failure::new(Reason::Unauthorized, "Unauthorized")));
        assert!(report.is_some_and(|text| text.contains("rejects its credentials (Unauthorized)")));
        assert_eq!(lease.error_report(&Ok(true)), Some(String::new()));
        assert_eq!(lease.error_report(&Ok(true)), None);
    }
}
