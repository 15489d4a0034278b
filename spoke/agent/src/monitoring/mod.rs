//! Prometheus metrics and Kubernetes probes.
//!
//! Every HTTP request asks the event loop for a [`Snapshot`], so an answer also proves that the loop is running.

mod metrics;
mod server;

use spoke_core::status::statistics::Statistics;
use tokio::sync::{mpsc, oneshot};

pub(crate) use metrics::{ApiRequests, verb};
pub(crate) use server::Server;

/// A request for the event loop's state. The client may have disconnected by the time of the reply.
pub(crate) type Probe = oneshot::Sender<Snapshot>;

#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) agent: Statistics,
    pub(crate) has_lease: bool,
    /// Another spoke holds the Lease.
    pub(crate) is_standby: bool,
    pub(crate) reconnects: u64,
    pub(crate) api_requests: ApiRequests,
}

impl Snapshot {
    /// The hub plays no part, because a spoke works without it. A standby is ready, or a rolling update would never
    /// stop the spoke that holds the Lease.
    pub(crate) fn is_ready(&self) -> bool {
        self.agent.is_ledger_loaded || self.is_standby
    }
}

/// The event loop's side of monitoring.
pub(crate) struct Monitor {
    probes: mpsc::Receiver<Probe>,
    api_requests: ApiRequests,
}

impl Monitor {
    pub(crate) fn new(probes: mpsc::Receiver<Probe>) -> Self {
        Self { probes, api_requests: ApiRequests::default() }
    }

    /// Returns `None` if there is no server. Cancel safe.
    pub(crate) async fn next_probe(&mut self) -> Option<Probe> {
        self.probes.recv().await
    }

    pub(crate) fn api_requests(&self) -> ApiRequests {
        self.api_requests.clone()
    }
}
