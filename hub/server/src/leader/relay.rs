//! Forwards a follower's commands and reports to the leader.
//!
//! **Invariant:** a report is resent until this replica's own Fleet reflects it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::leader::proposals::{affected_reports, changes_fleet};
use hub_core::state::command::{Command, Entry};
use hub_core::state::{Fleet, SessionId};
use proto_model::Report;
use proto_wire::peer::command_response::Outcome;
use proto_wire::peer::{CommandRequest, ReportRequest};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;
use tracing::debug;

use super::{CommandError, CommandOutput};
use crate::limits;
use crate::replicas::{Replicas, report_codec, with_timeout};
use crate::status::StatusStore;
use crate::storage::{Applied, FleetState};

/// A cluster and a bundle.
type ReportKey = (String, String);

struct PendingReport {
    session: SessionId,
    report: Arc<Report>,
    sent: Option<Sent>,
}

#[derive(Clone, Copy)]
struct Sent {
    leader: u64,
    at: Instant,
    /// Doubles each time, because a leader that is behind still has the report in its queue.
    retry_after: Duration,
}

impl PendingReport {
    fn is_due(&self, to: u64, now: Instant) -> bool {
        self.sent.is_none_or(|sent| sent.leader != to || now >= sent.at + sent.retry_after)
    }

    fn mark_sent(&mut self, leader: u64, at: Instant) {
        let [shortest, longest] = [limits::RELAY_RETRY_SECS, limits::RELAY_RETRY_SECS_MAX].map(Duration::from_secs);
        let earlier = self.sent.filter(|sent| sent.leader == leader);
        let retry_after = earlier.map_or(shortest, |sent| longest.min(2 * sent.retry_after));
        self.sent = Some(Sent { leader, at, retry_after });
    }
}

pub(crate) struct Relay {
    replicas: Replicas,
    applied: watch::Receiver<Applied>,
    status: Arc<StatusStore>,
    /// Reports that this replica's Fleet did not reflect when they were last due.
    pending: BTreeMap<ReportKey, PendingReport>,
    /// A state that reflects every stored report that is not pending.
    checked: Option<Fleet>,
}

impl Relay {
    pub(crate) fn new(replicas: Replicas, applied: watch::Receiver<Applied>, status: Arc<StatusStore>) -> Self {
        Self { replicas, applied, status, pending: BTreeMap::new(), checked: None }
    }

    /// Queues reports for forwarding.
    pub(crate) fn enqueue(&mut self, reports: impl IntoIterator<Item = (String, SessionId, Arc<Report>)>) {
        for (cluster, session, report) in reports {
            self.pending.insert((cluster, report.bundle.clone()), PendingReport { session, report, sent: None });
        }
    }

    /// Requeues reports that Fleet does not reflect. An older report may have reached the leader after a newer one.
    fn requeue_unapplied(&mut self, fleet: &Fleet) {
        let before = self.checked.replace(fleet.clone());
        let reports = match before.as_ref().map(|before| affected_reports(before, fleet)) {
            Some(affected) => {
                affected.into_iter().filter_map(|(cluster, bundle)| self.status.own_report(cluster, bundle)).collect()
            }
            None => self.status.reports(),
        };
        for (cluster, session, report) in reports {
            if changes_fleet(fleet, &cluster, session, &report) {
                let key = (cluster, report.bundle.clone());
                self.pending.entry(key).or_insert(PendingReport { session, report, sent: None });
            }
        }
    }

    /// Sends the reports that are due, after dropping those that Fleet already reflects or does not need.
    pub(crate) async fn send_reports(&mut self, to: u64) {
        let state = FleetState::of(&self.applied.borrow());
        // A report leaves `pending` only in a state that the next comparison starts from.
        self.requeue_unapplied(state.fleet());
        let now = Instant::now();
        // Comparing all pending reports for each batch would be quadratic while the leader is behind.
        self.pending.retain(|(cluster, _), one| {
            !one.is_due(to, now) || changes_fleet(state.fleet(), cluster, one.session, &one.report)
        });
        let due = self.pending.iter().filter(|(_, one)| one.is_due(to, now));
        let due: Vec<ReportKey> = due.map(|(key, _)| key.clone()).collect();
        for part in due.chunks(limits::RELAYED_REPORTS_MAX) {
            let reports = part.iter().filter_map(|key| {
                let one = self.pending.get(key)?;
                report_codec::encode(&key.0, one.session, &one.report, 0)
            });
            let request = ReportRequest { reports: reports.collect() };
            if let Err(status) = forward_reports(&self.replicas, to, request).await {
                debug!(reason = status.message(), "cannot forward reports to the leader; will retry");
                return;
            }
            for key in part {
                if let Some(one) = self.pending.get_mut(key) {
                    one.mark_sent(to, Instant::now());
                }
            }
        }
    }
}

/// Forwards a command and waits until this replica has applied it. After `NoLeader` the result is unknown, and the
/// caller may retry.
pub(super) async fn command(replicas: Replicas, to: u64, command: Command) -> Result<CommandOutput, CommandError> {
    let mut applied = replicas.log().subscribe();
    let forward = async {
        let done = forward_command(&replicas, to, command).await?;
        let applied_here = applied.wait_for(|now| now.index >= done.index).await;
        applied_here.map(|_| done).map_err(|_| CommandError::Stopped)
    };
    timeout(Duration::from_secs(limits::RELAY_SECS_MAX), forward).await.unwrap_or(Err(CommandError::NoLeader))
}

async fn forward_command(replicas: &Replicas, to: u64, command: Command) -> Result<CommandOutput, CommandError> {
    let entry = Entry { parent: 0, at_unix_millis: 0, commands: vec![command] }.encode();
    let mut client = replicas.client(to).map_err(|_| CommandError::NoLeader)?;
    let response = client.command(CommandRequest { entry: entry.into() }).await;
    match response.map(|response| response.into_inner().outcome) {
        Ok(Some(Outcome::Done(done))) => Ok(CommandOutput { index: done.applied_index, message: done.message }),
        Ok(Some(Outcome::Refused(reason))) => Err(CommandError::Rejected(reason)),
        Ok(None) | Err(_) => Err(CommandError::NoLeader),
    }
}

async fn forward_reports(replicas: &Replicas, to: u64, request: ReportRequest) -> Result<(), Status> {
    let mut client = replicas.client(to)?;
    with_timeout(client.report(request)).await.map(drop)
}
