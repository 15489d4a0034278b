//! The leader's loop: the only proposer, with one entry under way. What waits (reports, commands,
//! publishes) is folded by `hub_core::leader::proposals`, which decides what the next entry is.
//!
//! It runs at every replica. While another one leads, what is asked here is brought there
//! ([`follow`]); who begins to lead begins anew, with nothing but Fleet and what its spokes said.

mod forward;
mod handle;
pub(crate) mod membership;
mod monitor;
mod publisher;
pub(crate) mod relay;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::leader::proposals::{Next, Waiting};
use hub_core::source::catalog::Guard;
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry};
use hub_raft::{Leader as Leads, ProposeError};
use proto_model::{Report, limits};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use crate::metrics::Metrics;
use crate::replicas::Replicas;
use crate::status::{StatusStore, unix_millis};
use crate::storage::body_cache::Bodies;
use crate::storage::state_machine::{Applied, FleetState, Outcome, Raft};

pub use crate::storage::defects::{Defects, RenderNote};
pub use handle::{CommandError, CommandOutput, LeaderHandle};
pub use publisher::{MissingRenderings, PreparedCommit, RenderRequest, assignable};

use handle::{LeaderRequest, ReportQueue};
use monitor::RolloutMonitor;
use publisher::Publisher;

/// Index of an entry that took effect, and what was done for operators, by request id.
type Settled = (u64, Vec<(String, String)>);
type Responder = oneshot::Sender<Result<CommandOutput, CommandError>>;

/// Why a loop ends.
enum End {
    /// Another replica leads, or may.
    Lost,
    /// Nothing more can be done here, and why.
    Failed(String),
}

impl From<String> for End {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

/// What the leader works with.
pub struct Leader {
    raft: Raft,
    replicas: Replicas,
    leads: watch::Receiver<Leads>,
    /// Counts how often this replica began to lead, while it does.
    terms: watch::Sender<Option<u64>>,
    begun: u64,
    /// What was asked here while nobody led.
    carried: Vec<LeaderRequest>,
    missing: watch::Sender<MissingRenderings>,
    applied: watch::Receiver<Applied>,
    bodies: Arc<BodyCache>,
    metrics: Arc<Metrics>,
    guard: Guard,
    requests: mpsc::Receiver<LeaderRequest>,
    reports: Arc<ReportQueue>,
    waiting: Waiting,
    monitor: RolloutMonitor,
    /// Who waits for each of the commands that wait, in their order.
    answers: VecDeque<Option<Responder>>,
    publisher: Publisher,
    status: Arc<StatusStore>,
    /// When the oldest report that was not proposed yet arrived.
    oldest_report: Option<Instant>,
    /// The beginning of its time.
    start: Instant,
    /// When something becomes due by the clock.
    requeue_unapplied: Duration,
}

impl Leader {
    /// A leader over a log, and the handle by which others reach it.
    #[must_use]
    pub fn new(
        raft: Raft,
        replicas: Replicas,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        metrics: Arc<Metrics>,
    ) -> (Self, LeaderHandle) {
        let (missing, missed) = watch::channel(MissingRenderings::new());
        let (terms, is_leading) = watch::channel(None);
        let (handle, requests, reports) = LeaderHandle::new(missed, is_leading);
        let guard = Guard::default();
        let publisher = publisher(&bodies, &status, &metrics, &guard, &missing);
        let leader = Self {
            applied: raft.applied(),
            leads: raft.leader(),
            raft,
            replicas,
            terms,
            begun: 0,
            carried: Vec::new(),
            missing,
            publisher,
            status,
            bodies,
            metrics,
            guard,
            requests,
            reports,
            waiting: Waiting::new(),
            monitor: RolloutMonitor::default(),
            answers: VecDeque::new(),
            oldest_report: None,
            start: Instant::now(),
            requeue_unapplied: Duration::ZERO,
        };
        (leader, handle)
    }

    /// Leads whenever this replica does, and brings what is asked here to whoever leads when it does
    /// not, until the log stops or every handle is gone; says why it ended.
    pub async fn run(mut self) -> String {
        loop {
            let is_mine = matches!(*self.leads.borrow_and_update(), Leads::This { .. });
            let end = if is_mine { self.lead().await } else { self.follow().await };
            if let End::Failed(reason) = end {
                return reason;
            }
        }
    }

    /// Leads until another replica does.
    async fn lead(&mut self) -> End {
        self.begin();
        std::mem::take(&mut self.carried).into_iter().for_each(|request| self.take(request));
        let end = self.keep_leading().await;
        self.terms.send_replace(None);
        self.metrics.follows();
        info!("this replica leads no more");
        settle(self.answers.drain(..).collect(), &Err(CommandError::NoLeader));
        end
    }

    /// Nothing of before counts: others may have led meanwhile.
    fn begin(&mut self) {
        self.missing.send_replace(MissingRenderings::new());
        self.publisher = publisher(&self.bodies, &self.status, &self.metrics, &self.guard, &self.missing);
        self.waiting = Waiting::new();
        self.monitor = RolloutMonitor::default();
        self.oldest_report = None;
        self.hear_again();
        self.begun += 1;
        self.metrics.leads.set(1);
        info!("this replica leads");
        // From here on sources are read.
        self.terms.send_replace(Some(self.begun));
    }

    async fn keep_leading(&mut self) -> End {
        let mut plan_again = tokio::time::interval(Duration::from_secs(limits::PLAN_AGAIN_SECS));
        loop {
            // What is left to do comes first; events fold in between two entries.
            match self.work().await {
                Ok(true) => {}
                Ok(false) => {
                    let requeue_unapplied = self.requeue_unapplied;
                    tokio::select! {
                        request = self.requests.recv() => match request {
                            Some(request) => self.take(request),
                            None => return End::Failed("the hub stops".into()),
                        },
                        () = self.reports.queued() => {}
                        () = tokio::time::sleep(requeue_unapplied) => {}
                        () = lost(&mut self.leads) => return End::Lost,
                        _ = plan_again.tick() => {
                            self.waiting.plan_all();
                            self.publisher.retry();
                        }
                    }
                }
                Err(end) => return end,
            }
            while let Ok(request) = self.requests.try_recv() {
                self.take(request);
            }
            self.take_reports();
        }
    }

    /// Minds what time alone changes, and who is heard; says when to do so again.
    fn mind_clocks(&mut self, fleet: &Fleet) {
        let mono_millis = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX / 2);
        let with = (&*self.status, &self.replicas, &*self.bodies);
        let has_rollouts = self.monitor.look(fleet, &mut self.waiting, with, mono_millis);
        let left = self.waiting.mind_clocks(fleet, unix_millis(), mono_millis).unwrap_or(u64::MAX);
        // The wall clock may be set meanwhile: it is looked at again soon.
        let soon = if has_rollouts { monitor::INTERVAL } else { Duration::from_secs(limits::PLAN_AGAIN_SECS) };
        self.requeue_unapplied = soon.min(Duration::from_millis(left));
        self.status.set_planner_inputs(self.waiting.around());
        self.metrics.rollouts(fleet);
        self.metrics.impaired.set(i64::from(has_rollouts && self.waiting.around().heard.is_impaired));
    }

    fn take(&mut self, request: LeaderRequest) {
        match request {
            LeaderRequest::Command(command, responder) => self.push(command, Some(responder)),
            LeaderRequest::Operate(act, responder) => {
                if self.waiting.operate(act) {
                    self.answers.push_back(Some(responder));
                } else {
                    let _ = responder.send(Err(CommandError::Busy));
                }
            }
            LeaderRequest::PreparedCommit(prepared) => self.publisher.prepared(prepared),
            LeaderRequest::Forget(source) => self.publisher.forget(&source),
            LeaderRequest::StopPlanning => {
                self.metrics.planning_stopped.set(1);
                self.waiting.stop_planning();
            }
        }
    }

    fn take_reports(&mut self) {
        for ((cluster, _), one) in self.reports.take() {
            self.oldest_report = Some(self.oldest_report.map_or(one.since, |oldest| oldest.min(one.since)));
            self.waiting.report(cluster, one.session, one.report);
        }
    }

    fn push(&mut self, command: Command, responder: Option<Responder>) {
        self.waiting.push(command);
        self.answers.push_back(responder);
    }

    /// Proposes the next entry, if there is one to propose.
    async fn work(&mut self) -> Result<bool, End> {
        let state = FleetState::of(&self.applied.borrow_and_update());
        if let Some(commands) = self.publisher.next(&state).await? {
            for command in commands {
                self.push(command, None);
            }
        }
        self.mind_clocks(state.fleet());
        if self.waiting.is_empty() {
            return Ok(false);
        }
        let Some(next) = self.next(state).await? else {
            self.oldest_report = None;
            return Ok(false);
        };
        for complaint in &next.complaints {
            error!(%complaint, "moves were left out of an entry: a defect of the planner");
        }
        if next.entry.commands.is_empty() {
            return Ok(false);
        }
        self.propose(next.entry).await?;
        Ok(true)
    }

    /// The next entry. It may read many bodies, so it is worked out where that harms nobody.
    async fn next(&mut self, state: FleetState) -> Result<Option<Next>, String> {
        let mut waiting = std::mem::take(&mut self.waiting);
        let (status, guard) = (Arc::clone(&self.status), self.guard.clone());
        let work = spawn_blocking(move || {
            let next = waiting.next(state.fleet(), &*status, &guard, unix_millis());
            (waiting, next)
        });
        let (waiting, next) = work.await.map_err(|_| "planning panicked: this is a defect of drover-hub".to_owned())?;
        self.waiting = waiting;
        Ok(next)
    }

    /// What spokes said stays true, and they say it once.
    fn hear_again(&mut self) {
        for (cluster, session, report) in self.status.reports() {
            self.waiting.report(cluster, session, Report::clone(&report));
        }
    }

    async fn propose(&mut self, entry: Entry) -> Result<(), End> {
        let asked = entry.commands.iter().filter(|command| !command.is_the_leaders()).count();
        let answers: Vec<Option<Responder>> = self.answers.drain(..asked.min(self.answers.len())).collect();
        let observes = entry.commands.iter().any(|one| matches!(one, Command::Observe(_)));
        let (start, bytes) = (Instant::now(), entry.encode());
        self.metrics.entries.inc();
        self.metrics.entry_bytes.inc_by(bytes.len() as u64);
        let proposed = tokio::select! {
            proposed = async {
                // What an entry names lies with more than half of the replicas before.
                self.replicas.replicate_new(&self.bodies).await;
                self.raft.propose(bytes).await
            } => proposed,
            () = lost(&mut self.leads) => Err(ProposeError::NotLeader { leader: None }),
        };
        self.metrics.propose.observe(start.elapsed().as_secs_f64());
        if let Some(at) = self.oldest_report.take_if(|_| observes) {
            self.metrics.report_lag.observe(at.elapsed().as_secs_f64());
        }
        let result = match proposed {
            Ok(proposed) => self.outcome(&entry, proposed.index, &proposed.responder),
            Err(ProposeError::Stopped { reason }) => {
                settle(answers, &Err(CommandError::Stopped));
                return Err(End::Failed(format!("the log has stopped: {reason}")));
            }
            Err(ProposeError::NotLeader { .. }) => {
                settle(answers, &Err(CommandError::NoLeader));
                return Err(End::Lost);
            }
            Err(error) => {
                error!(%error, "an entry was not taken");
                Err(CommandError::Rejected(error.to_string()))
            }
        };
        if result.is_err() && observes {
            self.hear_again();
        }
        self.publisher.settled(&entry, result.as_ref().err());
        settle(answers, &result);
        Ok(())
    }

    fn outcome(&self, entry: &Entry, index: u64, responder: &[u8]) -> Result<Settled, CommandError> {
        match Outcome::decode(responder) {
            Some(Outcome::Done(messages)) => Ok((index, messages)),
            Some(Outcome::Refused(reason)) => {
                self.metrics.entries_refused.inc();
                if !entry.commands.iter().all(is_asked_for) {
                    warn!(reason, "Fleet refused an entry");
                }
                Err(CommandError::Rejected(reason))
            }
            Some(Outcome::Stale) => {
                self.metrics.entries_refused.inc();
                error!("Fleet refused an entry as made from another state");
                Err(CommandError::Rejected("the fleet changed meanwhile; try again".into()))
            }
            None => Err(CommandError::Rejected("the log gave an answer that cannot be read".into())),
        }
    }
}

/// Resolves once this replica leads no more, as far as it knows.
async fn lost(leads: &mut watch::Receiver<Leads>) {
    // A log that is gone leads nobody either.
    let _ = leads.wait_for(|leads| !matches!(leads, Leads::This { .. })).await;
}

fn publisher(
    bodies: &Arc<BodyCache>,
    status: &Arc<StatusStore>,
    metrics: &Arc<Metrics>,
    guard: &Guard,
    missing: &watch::Sender<MissingRenderings>,
) -> Publisher {
    Publisher::new(Arc::clone(bodies), Arc::clone(status), Arc::clone(metrics), guard.clone(), missing.clone())
}

/// Whether somebody waits for the command and is told of a refusal.
fn is_asked_for(command: &Command) -> bool {
    use Command::{Attach, Enrol, Left, Operator, Quarantine};
    matches!(command, Operator(_) | Enrol { .. } | Attach { .. } | Quarantine { .. } | Left { .. })
}

fn settle(answers: Vec<Option<Responder>>, result: &Result<Settled, CommandError>) {
    for responder in answers.into_iter().flatten() {
        let told = result.as_ref().map(|(index, messages)| CommandOutput {
            index: *index,
            message: messages.first().map(|(_, message)| message.clone()).unwrap_or_default(),
        });
        // Whoever asked may have gone.
        let _ = responder.send(told.map_err(Clone::clone));
    }
}
