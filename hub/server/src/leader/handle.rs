//! The handle through which other components send commands and reports to the leader loop.
//!
//! Both queues are bounded, and only the newest report per cluster and bundle is kept. Reports are handed out in
//! batches, so that many of them share a log entry or a request to the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use hub_core::leader::report_pacing::pause_after;
use hub_core::state::SessionId;
use hub_core::state::command::{Command, OperatorRequest};
use hub_delivery::Backfill;
use parking_lot::Mutex;
use proto_model::Report;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tonic::Status;

use super::Responder;
use super::publisher::{MissingRenderings, PreparedCommit};
use crate::limits;

/// The result of an applied command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandOutput {
    /// Index of the log entry.
    pub(crate) index: u64,
    /// The result, for operators.
    pub(crate) message: String,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("the hub's command queue is full; try again in a moment")]
    Busy,
    #[error("the hub is stopping; try again")]
    Stopped,
    /// The command may or may not have been applied.
    #[error(
        "the hub has no leader: it has no quorum, or an election is in progress; try again, or see `drover hub status`"
    )]
    NoLeader,
    /// Fleet rejected the command; the message is for operators.
    #[error("{0}")]
    Rejected(String),
}

impl From<CommandError> for Status {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Rejected(reason) => Self::failed_precondition(reason),
            other => Self::unavailable(other.to_string()),
        }
    }
}

pub(super) enum LeaderRequest {
    Command(Command, Responder),
    Operate(OperatorRequest, Responder),
    Publish(Arc<PreparedCommit>),
    Forget(String),
    StopPlanning,
}

#[derive(Clone)]
pub(crate) struct LeaderHandle {
    requests: mpsc::Sender<LeaderRequest>,
    reports: Arc<ReportQueue>,
    missing: watch::Receiver<MissingRenderings>,
    backfills: watch::Receiver<Vec<Backfill>>,
    terms: watch::Receiver<Option<u64>>,
}

impl LeaderHandle {
    pub(super) fn new(
        missing: watch::Receiver<MissingRenderings>,
        backfills: watch::Receiver<Vec<Backfill>>,
        terms: watch::Receiver<Option<u64>>,
    ) -> (Self, mpsc::Receiver<LeaderRequest>, Arc<ReportQueue>) {
        let (requests, receiver) = mpsc::channel(limits::LEADER_REQUESTS_QUEUED_MAX);
        let reports = Arc::new(ReportQueue::default());
        (Self { requests, reports: Arc::clone(&reports), missing, backfills, terms }, receiver, reports)
    }

    /// `Some(n)` during this replica's nth term as leader, otherwise `None`.
    pub(crate) fn terms(&self) -> watch::Receiver<Option<u64>> {
        self.terms.clone()
    }

    /// Proposes a command and waits until it is applied.
    pub(crate) async fn command(&self, command: Command) -> Result<CommandOutput, CommandError> {
        self.call(|responder| LeaderRequest::Command(command, responder)).await
    }

    /// Like [`Self::command`], but fails with `Busy` if too many operator requests are queued.
    pub(crate) async fn operate(&self, act: OperatorRequest) -> Result<CommandOutput, CommandError> {
        self.call(|responder| LeaderRequest::Operate(act, responder)).await
    }

    /// Submits a rendered commit for publishing.
    pub(crate) async fn prepared(&self, prepared: Arc<PreparedCommit>) -> Result<(), CommandError> {
        self.requests.send(LeaderRequest::Publish(prepared)).await.map_err(|_| CommandError::Stopped)
    }

    /// Discards the commit last submitted for a source.
    pub(crate) async fn forget(&self, source: &str) {
        // A stopped loop publishes nothing, so the error does not matter.
        let _ = self.requests.send(LeaderRequest::Forget(source.to_owned())).await;
    }

    /// The additional renderings that the publisher needs from each source.
    pub(crate) fn missing(&self) -> watch::Receiver<MissingRenderings> {
        self.missing.clone()
    }

    /// The earlier commits that clusters wait for. Empty unless this replica leads.
    pub(crate) fn backfills(&self) -> watch::Receiver<Vec<Backfill>> {
        self.backfills.clone()
    }

    /// Stops all planning, because a spoke has a newer generation than this hub ever issued.
    pub(crate) async fn stop_planning(&self) {
        // A stopped loop plans nothing, so the error does not matter.
        let _ = self.requests.send(LeaderRequest::StopPlanning).await;
    }

    /// Queues a report; waits while the queue is full.
    pub(crate) async fn report(&self, cluster: &str, session: SessionId, report: Report, at: Instant) {
        self.reports.put(cluster, session, report, at).await;
    }

    async fn call(&self, request: impl FnOnce(Responder) -> LeaderRequest) -> Result<CommandOutput, CommandError> {
        let (responder, response) = oneshot::channel();
        self.requests.send(request(responder)).await.map_err(|_| CommandError::Stopped)?;
        response.await.map_err(|_| CommandError::Stopped)?
    }
}

type PendingReports = BTreeMap<(String, String), PendingReport>;

pub(super) struct PendingReport {
    pub(super) session: SessionId,
    pub(super) report: Report,
    /// When the oldest report that this one replaced arrived.
    pub(super) since: Instant,
}

/// The newest pending report for each cluster and bundle.
#[derive(Default)]
pub(super) struct ReportQueue {
    pending: Mutex<PendingReports>,
    /// The earliest time for the next batch.
    paused_until: Mutex<Option<tokio::time::Instant>>,
    queued: Notify,
    capacity: Notify,
}

impl ReportQueue {
    async fn put(&self, cluster: &str, session: SessionId, report: Report, at: Instant) {
        loop {
            // Register before checking, so that a `take` in between is not missed.
            let capacity = self.capacity.notified();
            {
                let mut pending = self.pending.lock();
                let key = (cluster.to_owned(), report.bundle.clone());
                let known = pending.get(&key).map(|known| (known.session, known.since));
                if known.is_some_and(|(known, _)| known > session) {
                    return;
                }
                if known.is_some() || pending.len() < limits::REPORTS_WAITING_MAX {
                    let since = known.map_or(at, |(_, since)| since);
                    if pending.is_empty() {
                        self.queued.notify_one();
                    }
                    pending.insert(key, PendingReport { session, report, since });
                    return;
                }
            }
            capacity.await;
        }
    }

    /// The next batch; empty during the pause after the last one.
    pub(super) fn take(&self) -> PendingReports {
        let (mut paused_until, now) = (self.paused_until.lock(), tokio::time::Instant::now());
        if paused_until.is_some_and(|end| now < end) {
            return PendingReports::new();
        }
        let drained = std::mem::take(&mut *self.pending.lock());
        *paused_until = (!drained.is_empty()).then(|| now + pause_after(drained.len()));
        if !drained.is_empty() {
            self.capacity.notify_waiters();
        }
        drained
    }

    /// Resolves when [`Self::take`] has a batch. Cancel-safe.
    pub(super) async fn queued(&self) {
        while self.pending.lock().is_empty() {
            self.queued.notified().await;
        }
        let paused_until = *self.paused_until.lock();
        if let Some(end) = paused_until.filter(|end| *end > tokio::time::Instant::now()) {
            tokio::time::sleep_until(end).await;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use proto_model::{Digest, Health, Sync};

    use super::*;

    fn report(bundle: &str, generation: u64) -> Report {
        Report {
            bundle: bundle.into(),
            generation,
            variant: None,
            variables: Digest::of(b""),
            sync: Sync::Applied,
            health: Health::Healthy,
            drifted: false,
            suspended: false,
            installed: true,
            objects: 0,
            problems: Vec::new(),
            problems_more: 0,
            release: Default::default(),
            since_unix_millis: 0,
        }
    }

    #[tokio::test]
    async fn keeps_newest_report_per_cluster_and_bundle() {
        let reports = ReportQueue::default();
        let now = Instant::now();
        let session = |number| SessionId { incarnation: 1, number };
        reports.put("a", session(2), report("main/x", 1), now).await;
        reports.put("a", session(2), report("main/x", 2), now).await;
        // A report from an older session, forwarded late by another replica.
        reports.put("a", session(1), report("main/x", 3), now).await;
        reports.put("b", session(1), report("main/x", 1), now).await;
        reports.queued().await;
        let drained = reports.take();
        assert_eq!(drained.len(), 2);
        assert_eq!(drained[&("a".into(), "main/x".into())].report.generation, 2);
        assert!(reports.take().is_empty());
    }

    #[tokio::test]
    async fn full_queue_blocks_new_keys_but_accepts_updates() {
        let reports = Arc::new(ReportQueue::default());
        let (now, session) = (Instant::now(), SessionId::default());
        for n in 0..limits::REPORTS_WAITING_MAX {
            reports.put(&format!("c{n}"), session, report("main/x", 1), now).await;
        }
        reports.put("c0", session, report("main/x", 2), now).await;
        let late = {
            let reports = Arc::clone(&reports);
            tokio::spawn(async move { reports.put("late", session, report("main/x", 1), now).await })
        };
        tokio::task::yield_now().await;
        assert!(!late.is_finished());
        assert_eq!(reports.take().len(), limits::REPORTS_WAITING_MAX);
        late.await.unwrap();
        // The pause after a batch does not lose the wake-up, even if a wait is cancelled.
        let _ = futures::FutureExt::now_or_never(reports.queued());
        reports.queued().await;
        assert_eq!(reports.take().len(), 1);
    }
}
