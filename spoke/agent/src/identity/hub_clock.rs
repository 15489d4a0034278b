//! The hub's time, by which certificates are issued and expire. The machine's clock may be days or decades off.
//!
//! Nothing here comes from the machine's clock, so a wrong one leaves no trace once it is corrected.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use proto_dial::{KnownTime, TimeSource};
use proto_model::time::clock_skew_secs;
use rustls_pki_types::UnixTime;

use crate::clock::Clock;
use crate::limits;

pub(crate) struct HubClock {
    elapsed: Clock,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    /// The start of the newest stored certificate.
    floor: Option<SystemTime>,
    /// The hub's time at the start of the last stream, and the elapsed milliseconds at that moment.
    heard: Option<(SystemTime, u64)>,
    /// The elapsed milliseconds at the last renewal.
    renewed_at: Option<u64>,
}

impl HubClock {
    pub(crate) fn new(elapsed: Clock) -> Self {
        Self { elapsed, state: Mutex::default() }
    }

    /// An earlier floor replaces a later one, which a hub with a wrong clock may have issued.
    pub(super) fn set_floor(&self, floor: Option<SystemTime>) {
        self.state.lock().floor = floor;
    }

    pub(crate) fn hear(&self, hub_unix_secs: u64) {
        self.state.lock().heard = Some((UNIX_EPOCH + Duration::from_secs(hub_unix_secs), self.elapsed.millis()));
    }

    /// The machine's time until a hub has sent its own.
    pub(crate) fn now(&self) -> SystemTime {
        self.hub_time().unwrap_or_else(SystemTime::now)
    }

    /// How far `own` is ahead of the hub's time; 0 if that is unknown or within the tolerance.
    pub(crate) fn skew_secs(&self, own: SystemTime) -> i64 {
        self.hub_time().map_or(0, |hub| clock_skew_secs(unix_secs(own), unix_secs(hub)))
    }

    pub(crate) fn record_renewal(&self) {
        self.state.lock().renewed_at = Some(self.elapsed.millis());
    }

    /// Whether enough time has elapsed since the last renewal. A new certificate can look due at once, by a wrong clock
    /// or because its CA is about to expire.
    pub(crate) fn may_renew(&self) -> bool {
        let renewed_at = self.state.lock().renewed_at;
        renewed_at.is_none_or(|at| self.since(at).as_secs() >= limits::RENEWAL_RETRY_SECS)
    }

    fn hub_time(&self) -> Option<SystemTime> {
        let (time, at) = self.state.lock().heard?;
        Some(time + self.since(at))
    }

    fn since(&self, millis: u64) -> Duration {
        Duration::from_millis(self.elapsed.millis().saturating_sub(millis))
    }
}

impl TimeSource for HubClock {
    fn known_time(&self) -> KnownTime {
        let convert = |time| UnixTime::since_unix_epoch(Duration::from_secs(unix_secs(time)));
        match self.hub_time() {
            Some(time) => KnownTime::Exact(convert(time)),
            None => self.state.lock().floor.map_or(KnownTime::Unknown, |floor| KnownTime::AtLeast(convert(floor))),
        }
    }
}

impl std::fmt::Debug for HubClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HubClock").field("state", &self.state).finish_non_exhaustive()
    }
}

pub(crate) fn unix_secs(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    /// A clock, and its elapsed seconds.
    fn clock() -> (HubClock, Arc<AtomicU64>) {
        let secs = Arc::new(AtomicU64::new(0));
        let read = Arc::clone(&secs);
        (HubClock::new(Clock::with_source(move || Duration::from_secs(read.load(Ordering::Relaxed)))), secs)
    }

    fn second(secs: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(secs)
    }

    #[test]
    fn hubs_time_replaces_the_floor_and_advances_with_elapsed_time() {
        let (clock, elapsed) = clock();
        let unix = |secs| UnixTime::since_unix_epoch(Duration::from_secs(secs));
        assert_eq!((clock.known_time(), clock.skew_secs(second(0))), (KnownTime::Unknown, 0));
        clock.set_floor(Some(second(9_000)));
        clock.set_floor(Some(second(7_000)));
        assert_eq!(clock.known_time(), KnownTime::AtLeast(unix(7_000)));
        elapsed.store(50, Ordering::Relaxed);
        clock.hear(5_000);
        elapsed.store(150, Ordering::Relaxed);
        assert_eq!((clock.known_time(), clock.now()), (KnownTime::Exact(unix(5_100)), second(5_100)));
        assert_eq!([0, 5_070, 5_130, 5_131].map(|own| clock.skew_secs(second(own))), [-5_100, 0, 0, 31]);
    }

    #[test]
    fn renewals_are_paced_by_elapsed_time_alone() {
        let (clock, elapsed) = clock();
        assert!(clock.may_renew());
        clock.record_renewal();
        clock.hear(u64::from(u32::MAX));
        elapsed.store(limits::RENEWAL_RETRY_SECS - 1, Ordering::Relaxed);
        assert!(!clock.may_renew());
        elapsed.store(limits::RENEWAL_RETRY_SECS, Ordering::Relaxed);
        assert!(clock.may_renew());
    }
}
