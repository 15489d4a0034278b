//! Runs one term as leader: queues commands, reports and published commits, and proposes one log entry at a time.
//!
//! `hub_core::leader::proposals` decides what goes into each entry.
//!
//! **Invariant:** a term starts from nothing but Fleet and the reports of this replica's own spokes, because other
//! replicas may have led since the last one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::leader::callers::Callers;
use hub_core::leader::proposals::{Proposal, ProposalQueue, changes_fleet};
use hub_core::state::Fleet;
use hub_core::state::command::{Command, Entry};

use hub_raft::{Leader as Role, ProposeError};

use proto_model::Report;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use super::handle::LeaderRequest;
use super::monitor::{self, RolloutMonitor};
use super::publisher::{MissingRenderings, Publisher};
use super::{CommandError, CommandOutput, End, LeaderLoop, Responder};
use crate::limits;
use crate::runtime::panicked;
use crate::storage::{FleetState, Outcome};

/// Clusters whose stored reports are compared with Fleet between two entries.
const CLUSTERS_PER_STEP: usize = 500;

/// The index of an applied entry, and the results for operators by request id.
type Settled = (u64, Vec<(String, String)>);

/// Everything that is discarded when leadership ends.
pub(super) struct LeaderTerm<'a> {
    shared: &'a mut LeaderLoop,
    queue: ProposalQueue,
    /// `None` for the publisher's commands.
    responders: Callers<Option<Responder>>,
    publisher: Publisher,
    monitor: RolloutMonitor,
    /// When the oldest report that has not been proposed arrived.
    oldest_report: Option<Instant>,
    /// How long the loop may sleep before a timer is due.
    next_tick: Duration,
    /// Clusters whose stored reports may be missing from Fleet. Spokes report only on change.
    unchecked: Vec<String>,
}

impl<'a> LeaderTerm<'a> {
    pub(super) fn begin(shared: &'a mut LeaderLoop) -> Self {
        let LeaderLoop { bodies, replicas, status, metrics, guard, missing, .. } = &*shared;
        missing.send_replace(MissingRenderings::new());
        let publisher = Publisher::new(
            (Arc::clone(bodies), replicas.clone()),
            Arc::clone(status),
            Arc::clone(metrics),
            guard.clone(),
            missing.clone(),
        );
        let term = Self {
            unchecked: shared.status.own_clusters(),
            shared,
            queue: ProposalQueue::new(),
            responders: Callers::default(),
            publisher,
            monitor: RolloutMonitor::default(),
            oldest_report: None,
            next_tick: Duration::ZERO,
        };
        term.shared.terms_started += 1;
        term.shared.metrics.leads.set(1);
        info!("became leader");
        // This starts the source pollers.
        term.shared.terms.send_replace(Some(term.shared.terms_started));
        term
    }

    /// Leads until the role changes, and then fails the commands that are still queued.
    pub(super) async fn run(mut self) -> End {
        std::mem::take(&mut self.shared.carried).into_iter().for_each(|request| self.enqueue(request));
        let end = self.serve().await;
        self.shared.terms.send_replace(None);
        self.shared.backfills.send_replace(Vec::new());
        self.shared.metrics.clear_leader_metrics();
        info!("lost leadership");
        respond_all(self.responders.into_vec(), &Err(CommandError::NoLeader));
        end
    }

    async fn serve(&mut self) -> End {
        let mut replan = tokio::time::interval(Duration::from_secs(limits::REPLAN_INTERVAL_SECS));
        loop {
            // Finish queued work first; new events are taken in between entries.
            match self.step().await {
                Ok(true) => {}
                Ok(false) if !self.unchecked.is_empty() => tokio::task::yield_now().await,
                Ok(false) => {
                    let next_tick = self.next_tick;
                    tokio::select! {
                        request = self.shared.requests.recv() => match request {
                            Some(request) => self.enqueue(request),
                            None => return End::Failed("the hub is stopping".into()),
                        },
                        () = self.shared.reports.queued() => {}
                        () = self.publisher.planned() => {}
                        () = tokio::time::sleep(next_tick) => {}
                        () = lost_leadership(&mut self.shared.role) => return End::RoleChanged,
                        _ = replan.tick() => {
                            self.queue.plan_all();
                            self.publisher.retry();
                        }
                    }
                }
                Err(end) => return end,
            }
            while let Ok(request) = self.shared.requests.try_recv() {
                self.enqueue(request);
            }
            self.take_reports();
        }
    }

    /// Returns the hub's time in Unix milliseconds, and tells the queue how far to trust it.
    fn read_clock(&mut self) -> u64 {
        let now = self.shared.replicas.now();
        self.queue.set_trust(now.trust);
        now.unix_millis
    }

    /// Samples the planner inputs, handles timers, and sets `next_tick`.
    fn tick(&mut self, fleet: &Fleet) {
        let mono_millis = u64::try_from(self.shared.start.elapsed().as_millis()).unwrap_or(u64::MAX / 2);
        let handles = (&*self.shared.status, &self.shared.replicas, &*self.shared.bodies);
        self.monitor.sample(fleet, &mut self.queue, handles, mono_millis);
        if let Some(departures) = self.monitor.departures(fleet, &self.shared.status, mono_millis) {
            self.push(departures, None);
        }
        let now = self.read_clock();
        let was_overloaded = self.queue.is_overloaded();
        let due_millis = self.queue.poll_timers(fleet, now, mono_millis).unwrap_or(u64::MAX);
        if self.queue.is_timing() && self.queue.is_overloaded() && !was_overloaded {
            info!("the log is behind the spokes' reports, so soaks and deadlines wait until it has caught up");
        }
        // Cap the wait, because the wall clock may be changed in the meantime.
        let max_wait = monitor::INTERVAL;
        self.next_tick =
            max_wait.min(Duration::from_millis(due_millis)).min(self.publisher.due_in().unwrap_or(max_wait));
        self.shared.status.set_planner_inputs(self.queue.inputs());
        self.shared.metrics.rollouts(fleet);
        let is_impaired = self.queue.inputs().connectivity.is_impaired;
        self.shared
            .metrics
            .impaired
            .set(i64::from(is_impaired && fleet.bundles().any(|(name, _)| fleet.is_running(name))));
    }

    fn enqueue(&mut self, request: LeaderRequest) {
        match request {
            LeaderRequest::Command(command, responder) => {
                let state = FleetState::of(&self.shared.applied.borrow());
                if self.queue.repeats_session(state.fleet(), &command) {
                    let _ =
                        responder.send(Err(CommandError::Rejected("the spoke has opened this session already".into())));
                } else {
                    self.push(command, Some(responder));
                }
            }
            LeaderRequest::Operate(act, responder) => {
                if self.queue.push_request(act) {
                    self.responders.push_request(Some(responder));
                } else {
                    let _ = responder.send(Err(CommandError::Busy));
                }
            }
            LeaderRequest::Publish(prepared) => self.publisher.prepared(prepared),
            LeaderRequest::Forget(source) => self.publisher.forget(&source),
            LeaderRequest::StopPlanning => {
                self.shared.metrics.planning_stopped.set(1);
                self.queue.stop_planning();
            }
        }
    }

    fn take_reports(&mut self) {
        for ((cluster, _), one) in self.shared.reports.take() {
            self.oldest_report = Some(self.oldest_report.map_or(one.since, |oldest| oldest.min(one.since)));
            self.queue.report(cluster, one.session, one.report);
        }
    }

    fn push(&mut self, command: Command, responder: Option<Responder>) {
        self.responders.push(&command, responder);
        self.queue.push(command);
    }

    /// Proposes the next entry. Returns whether there is more to do at once.
    async fn step(&mut self) -> Result<bool, End> {
        let state = FleetState::of(&self.shared.applied.borrow_and_update());
        if let Some((commands, mut publication)) = self.publisher.next(&state).map_err(End::Failed)? {
            for command in commands {
                self.responders.push(&command, None);
                match (publication.take_if(|_| matches!(command, Command::Publish(_))), command) {
                    (Some(goals), Command::Publish(publish)) => self.queue.push_publication(publish, goals),
                    (_, command) => self.queue.push(command),
                }
            }
        }
        self.requeue_reports(state.fleet());
        self.tick(state.fleet());
        if self.queue.is_empty() {
            return Ok(false);
        }
        match self.plan_entry(state).await.map_err(End::Failed)? {
            Some(next) => self.propose(next).await?,
            None => self.oldest_report = None,
        }
        Ok(true)
    }

    /// Runs on the blocking pool, because planning may read many bodies from disk. It stores the bodies that it makes.
    async fn plan_entry(&mut self, state: FleetState) -> Result<Option<Proposal>, String> {
        let now = self.read_clock();
        let mut queue = std::mem::take(&mut self.queue);
        let (status, bodies) = (Arc::clone(&self.shared.status), Arc::clone(&self.shared.bodies));
        let work = spawn_blocking(move || {
            let next = queue.next(state.fleet(), &*status, now);
            let stored = next.as_ref().map_or(Ok(()), |next| bodies.put_made(&next.bodies));
            (queue, stored.map(|()| next))
        });
        let (queue, next) = work.await.map_err(|_| panicked("planning"))?;
        self.queue = queue;
        if *self.shared.backfills.borrow() != self.queue.backfills() {
            self.shared.backfills.send_replace(self.queue.backfills().to_vec());
        }
        next.map_err(|error| format!("cannot store the content of a log entry: {error}"))
    }

    fn requeue_reports(&mut self, fleet: &Fleet) {
        for cluster in self.unchecked.split_off(self.unchecked.len().saturating_sub(CLUSTERS_PER_STEP)) {
            let Some((session, reports)) = self.shared.status.session_reports(&cluster) else { continue };
            for report in reports.iter().filter(|report| changes_fleet(fleet, &cluster, session, report)) {
                self.queue.report(cluster.clone(), session, Report::clone(report));
            }
        }
    }

    async fn propose(&mut self, Proposal { entry, bodies, has_reports }: Proposal) -> Result<(), End> {
        let responders = self.responders.take(&entry);

        let (start, bytes) = (Instant::now(), entry.encode());
        self.shared.metrics.entries.inc();
        self.shared.metrics.entry_bytes.inc_by(bytes.len() as u64);
        let proposed = tokio::select! {
            proposed = async {
                // A majority must have the bodies before the entry that references them is proposed.
                if !bodies.is_empty() || entry.commands.iter().any(may_name_new_bodies) {
                    self.shared.replicas.replicate_new(&self.shared.bodies).await;
                }
                self.shared.raft.propose(bytes).await
            } => proposed,
            () = lost_leadership(&mut self.shared.role) => Err(ProposeError::NotLeader { leader: None }),
        };
        self.shared.metrics.propose.observe(start.elapsed().as_secs_f64());
        if let Some(at) = self.oldest_report.take_if(|_| has_reports) {
            self.shared.metrics.report_lag.observe(at.elapsed().as_secs_f64());
        }
        let result = match proposed {
            Ok(proposed) => self.outcome(&entry, proposed.index, &proposed.response),
            Err(ProposeError::Stopped { reason }) => {
                respond_all(responders, &Err(CommandError::Stopped));
                return Err(End::Failed(format!("the Raft log stopped: {reason}")));
            }
            Err(ProposeError::NotLeader { .. }) => {
                respond_all(responders, &Err(CommandError::NoLeader));
                return Err(End::RoleChanged);
            }
            Err(error) => {
                error!(%error, "cannot propose a log entry");
                Err(CommandError::Rejected(error.to_string()))
            }
        };
        if result.is_err() && has_reports {
            self.unchecked = self.shared.status.own_clusters();
        }
        self.publisher.settled(&entry, result.as_ref().err());
        respond_all(responders, &result);
        Ok(())
    }

    fn outcome(&self, entry: &Entry, index: u64, answer: &[u8]) -> Result<Settled, CommandError> {
        match Outcome::decode(answer) {
            Some(Outcome::Done(messages)) => Ok((index, messages)),
            Some(Outcome::Refused(reason)) => {
                self.shared.metrics.entries_refused.inc();
                if !entry.commands.iter().all(|command| has_caller(command) || matches!(command, Command::Pass(_))) {
                    warn!(reason, "the state machine rejected a log entry");
                }
                Err(CommandError::Rejected(reason))
            }
            Some(Outcome::Stale) => {
                self.shared.metrics.entries_refused.inc();
                error!("the state machine rejected a log entry that was computed from a stale state");
                Err(CommandError::Rejected("the fleet changed while the command was processed; try again".into()))
            }
            None => Err(CommandError::Rejected("cannot decode the result of the log entry".into())),
        }
    }
}

async fn lost_leadership(role: &mut watch::Receiver<Role>) {
    // A closed channel means that the log has stopped, which also ends the term.
    let _ = role.wait_for(|role| !matches!(role, Role::This { .. })).await;
}

/// The commands of an incident, and those that are always under way, must not wait for the bodies of a large commit.
fn may_name_new_bodies(command: &Command) -> bool {
    use Command::{Attach, Departed, Enrol, Freeze, Operator, Profile, SpokeRules};
    !command.is_leader_generated()
        && !matches!(
            command,
            Operator(_) | Freeze(_) | Departed(_) | Enrol { .. } | Attach { .. } | SpokeRules { .. } | Profile { .. }
        )
}

/// Whether a caller receives the command's rejection, so that it need not be logged.
fn has_caller(command: &Command) -> bool {
    use Command::{Attach, Enrol, Left, Operator, Quarantine};
    matches!(command, Operator(_) | Enrol { .. } | Attach { .. } | Quarantine { .. } | Left { .. })
        || matches!(command, Command::ProvisionToken(_))
}

fn respond_all(responders: Vec<Option<Responder>>, result: &Result<Settled, CommandError>) {
    for responder in responders.into_iter().flatten() {
        let output = result.as_ref().map(|(index, messages)| CommandOutput {
            index: *index,
            message: messages.first().map(|(_, message)| message.clone()).unwrap_or_default(),
        });
        // The caller may have given up.
        let _ = responder.send(output.map_err(Clone::clone));
    }
}
