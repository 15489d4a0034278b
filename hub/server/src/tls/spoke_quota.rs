//! Limits the connections of spokes, so that a full replica still serves its peers and operators.
//!
//! A spoke above the limit completes its handshake, because only its certificate tells it from an operator, and because
//! `revertIfCutOff` takes a failed handshake for a broken network. Its requests then fail, and it tries the next address.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;
use tracing::warn;

use crate::limits;
use crate::metrics::Metrics;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct SpokeQuota {
    capacity: usize,
    free: Semaphore,
    warned_at: Mutex<Option<Instant>>,
}

impl SpokeQuota {
    /// The spokes' share of this many connections.
    pub(super) fn of(connections: usize) -> Self {
        let capacity = connections - limits::CONNECTIONS_RESERVED.min(connections / 8);
        Self { capacity, free: Semaphore::new(capacity), warned_at: Mutex::default() }
    }

    /// `None` if the replica is full.
    pub(super) fn admit(&self, metrics: &Metrics) -> Option<SemaphorePermit<'_>> {
        let permit = self.free.try_acquire().ok();
        if permit.is_none() {
            metrics.connections_refused.inc();
            self.warn();
        }
        permit
    }

    fn warn(&self) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            warn!(
                "this replica is at its limit of {} spokes and turns further ones away; start or add another replica, \
                 or raise the hard limit on open files if it is below {}",
                self.capacity,
                limits::CONNECTIONS_MAX as u64 + limits::OPEN_FILES_RESERVED
            );
        }
    }
}

/// The answer to each request of a spoke that was not admitted.
pub(super) fn refusal() -> Status {
    Status::unavailable("this hub replica is at its limit of spokes; check the others with `drover hub status`")
}
