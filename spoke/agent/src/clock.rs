//! The monotonic clock for timers and the Lease. It keeps counting while the machine is suspended, because another
//! spoke may be waiting for the Lease to expire on a machine that is not.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

pub(crate) struct Clock {
    read: Box<dyn Fn() -> Duration + Send + Sync>,
    start: Duration,
}

impl Clock {
    pub(crate) fn new() -> Self {
        Self::with_source(|| {
            let now = clock_gettime(CLOCK);
            let (secs, nanos) = (u64::try_from(now.tv_sec), u32::try_from(now.tv_nsec));
            Duration::new(secs.unwrap_or(0), nanos.unwrap_or(0))
        })
    }

    /// Uses `read` as the time source, so that tests can control it.
    pub(crate) fn with_source(read: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { start: read(), read: Box::new(read) }
    }

    /// Milliseconds since the clock was created.
    pub(crate) fn millis(&self) -> u64 {
        u64::try_from((self.read)().saturating_sub(self.start).as_millis()).unwrap_or(u64::MAX)
    }
}
