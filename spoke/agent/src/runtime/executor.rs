//! Runs requests to the cluster and the ledger as tasks and collects their results.
//!
//! **Invariant:** only `spoke_core` retries requests, because a retry here would hold a slot that other bundles are
//! waiting for. The exceptions are loading the ledger and watches.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use spoke_core::agent::Event;
use spoke_core::port::{Cluster, Depth, Failure, Kind, LedgerStorage, Sink};
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::{Instrument as _, debug, warn};

use crate::backoff::Backoff;
use crate::limits;

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(limits::SPOKE_SHUTDOWN_SECS_MAX);

/// The result of a task.
pub(crate) enum Completion {
    /// An event for the agent.
    Agent(Box<Event>),
    LeaseRenewal {
        sent_at: u64,
        result: Result<bool, Failure>,
    },
    /// A Kubernetes Event was written, or failed.
    EventRecorded(Result<(), Failure>),
}

impl From<Event> for Completion {
    fn from(event: Event) -> Self {
        Self::Agent(Box::new(event))
    }
}

pub(crate) struct Executor {
    ledger: Arc<dyn LedgerStorage>,
    /// `None` in a host spoke.
    cluster: Option<Arc<dyn Cluster>>,
    tasks: JoinSet<Completion>,
    /// The most recent ledger load.
    load_task: Option<AbortHandle>,
    /// Why the last attempt to load the ledger failed; empty if it succeeded.
    load_error: Arc<Mutex<String>>,
}

impl Executor {
    pub(crate) fn new(ledger: Arc<dyn LedgerStorage>, cluster: Option<Arc<dyn Cluster>>) -> Self {
        Self { ledger, cluster, tasks: JoinSet::new(), load_task: None, load_error: Arc::default() }
    }

    pub(crate) fn spawn<F>(&mut self, request: impl FnOnce(Arc<dyn LedgerStorage>) -> F)
    where
        F: Future<Output = Completion> + Send + 'static,
    {
        self.tasks.spawn(request(Arc::clone(&self.ledger)).in_current_span());
    }

    /// Does nothing in a host spoke.
    pub(crate) fn spawn_in_cluster<F>(&mut self, request: impl FnOnce(Arc<dyn Cluster>) -> F)
    where
        F: Future<Output = Completion> + Send + 'static,
    {
        self.tasks.extend(self.cluster.clone().map(|cluster| request(cluster).in_current_span()));
    }

    pub(crate) fn cluster(&self) -> Option<Arc<dyn Cluster>> {
        self.cluster.clone()
    }

    pub(crate) fn has_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    pub(crate) fn renew_lease(&mut self, holder: String, secs: u32, sent_at: u64) {
        let cluster = self.cluster.clone();
        self.tasks.spawn(async move {
            // A host spoke has no competitor, because it locks its state folder.
            let result = if let Some(cluster) = cluster { cluster.lease(holder, secs).await } else { Ok(true) };
            Completion::LeaseRenewal { sent_at, result }
        });
    }

    /// Starts loading the ledger and cancels any earlier load.
    pub(crate) fn load_ledger(&mut self, id: u64) {
        let (ledger, error) = (Arc::clone(&self.ledger), Arc::clone(&self.load_error));
        let task = self.tasks.spawn(async move { load_with_retry(id, &*ledger, &error).await.into() });
        if let Some(previous) = self.load_task.replace(task) {
            previous.abort();
        }
    }

    /// Why the ledger's load keeps failing; empty if it does not.
    pub(crate) fn load_error(&self) -> String {
        self.load_error.lock().clone()
    }

    /// Why the ledger cannot be loaded from or written to the cluster; empty if it can.
    pub(crate) fn ledger_error(&self) -> String {
        let error = self.load_error();
        if error.is_empty() { self.ledger.ledger_spill_reason() } else { error }
    }

    pub(crate) fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink) {
        if let Some(cluster) = &self.cluster {
            cluster.watch(kinds, sink);
        }
    }

    /// Waits for a task to finish, or returns `None` if there is none. Cancel safe.
    pub(crate) async fn next_completion(&mut self) -> Option<Result<Completion, JoinError>> {
        self.tasks.join_next().await
    }

    pub(crate) fn try_next_completion(&mut self) -> Option<Result<Completion, JoinError>> {
        self.tasks.try_join_next()
    }

    /// Waits for the requests in flight, then releases the Lease if it is held as `lease_holder`.
    pub(crate) async fn shut_down(&mut self, lease_holder: Option<&str>) {
        if let Some(task) = self.load_task.take() {
            task.abort();
        }
        let drain = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(SHUTDOWN_TIMEOUT, drain).await.is_err() {
            warn!("timed out waiting for requests to the cluster; letting the lease expire instead of releasing it");
            // The API server may still execute them, and another spoke must not act before that.
            self.tasks.shutdown().await;
        } else if let Some((holder, cluster)) = lease_holder.zip(self.cluster.as_ref()) {
            // If releasing fails, the Lease expires on its own.
            let _ = timeout(SHUTDOWN_TIMEOUT, cluster.lease(holder.to_owned(), 0)).await;
        }
    }
}

/// Reads the cluster's uid and the ledger, retrying until both succeed.
async fn load_with_retry(id: u64, ledger: &dyn LedgerStorage, error: &Mutex<String>) -> Event {
    let mut backoff = Backoff::default();
    loop {
        let read = async { Ok::<_, Failure>((ledger.uid().await?, ledger.load().await?)) };
        let failure = match read.await {
            Ok((cluster_uid, records)) => {
                error.lock().clear();
                return Event::LedgerLoaded { id, records, cluster_uid };
            }
            Err(failure) => failure,
        };
        match backoff.is_first() {
            true => warn!(%failure, "cannot load the ledger; retrying"),
            false => debug!(%failure, "cannot load the ledger; retrying"),
        }
        *error.lock() = failure.to_string();
        let retry_after = Duration::from_millis(failure.retry_after_millis.unwrap_or(0));
        sleep(backoff.next(rand::random()).max(retry_after)).await;
    }
}
