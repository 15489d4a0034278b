//! The event loop: feeds events from the cluster, the hub and the admin socket to the agent, and dispatches the agent's
//! effects to the components that execute them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto_model::delta::ToHub;
use proto_model::name::InvalidName;
use proto_model::profile::{KUBERNETES_PATCH, Profile};
use spoke_core::AgeKeys;
use spoke_core::agent::{Agent, Effect, Event, Now, RuntimeErrors};
use spoke_core::ledger::suspension::SuspensionRequest;
use spoke_core::port::{KubeEvent, Outcome, marked};
use spoke_core::status::local::{AdminRequest, AdminResponse};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinError;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::admin::server::{AdminServer, Call, Reply};
use crate::clock::Clock;
use crate::hub::connection::HubConnection;
use crate::identity::state_dir::DirError;
use crate::monitoring::{self, Monitor, Snapshot};
use crate::runtime::executor::{Completion, Executor};
use crate::runtime::lease::Lease;
use crate::runtime::logs::Logs;
use crate::runtime::playbooks::Playbooks;
use crate::runtime::prepull::Prepulls;
use crate::runtime::recorder::Recorder;
use crate::runtime::tree_read;
use crate::runtime::watch_queue::WatchQueue;
use crate::{action_log, limits};

/// The spoke cannot start or continue.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The cluster name is invalid.
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error("cannot listen on {address}; pass another address to --metrics")]
    Metrics { address: SocketAddr, source: io::Error },
    /// The agent stopped permanently.
    #[error("{0}")]
    Halted(String),
    /// A task panicked. Restarting the spoke is safe.
    #[error("an internal task failed: {0}")]
    TaskFailed(JoinError),
}

pub(crate) struct EventLoop {
    agent: Agent,
    clock: Clock,
    /// When the agent wants its next tick.
    wake_at: Option<u64>,
    executor: Executor,
    lease: Lease,
    hub: HubConnection,
    admin: AdminServer,
    monitor: Monitor,
    recorder: Recorder,
    playbooks: Playbooks,
    logs: Logs,
    prepulls: Prepulls,
    watches: Arc<WatchQueue>,
    age_keys: mpsc::Receiver<AgeKeys>,
    profile: watch::Receiver<Profile>,
}

impl EventLoop {
    pub(crate) fn new(
        agent: Agent,
        clock: Clock,
        executor: Executor,
        lease: Lease,
        hub: HubConnection,
        admin: AdminServer,
        monitor: Monitor,
    ) -> Self {
        let (recorder, playbooks, watches) = (Recorder::default(), Playbooks::default(), Arc::default());
        let (_, age_keys) = mpsc::channel(1);
        Self {
            agent,
            clock,
            wake_at: None,
            executor,
            lease,
            hub,
            admin,
            monitor,
            recorder,
            playbooks,
            logs: Logs::default(),
            prepulls: Prepulls::default(),
            watches,
            age_keys,
            profile: watch::channel(Profile::default()).1,
        }
    }

    pub(crate) fn with_age_keys(self, age_keys: mpsc::Receiver<AgeKeys>) -> Self {
        Self { age_keys, ..self }
    }

    pub(crate) fn with_logs(self, logs: Logs) -> Self {
        Self { logs, ..self }
    }

    pub(crate) fn with_playbooks(self, playbooks: Playbooks) -> Self {
        Self { playbooks, ..self }
    }

    pub(crate) fn with_profile(self, profile: watch::Receiver<Profile>) -> Self {
        Self { profile, ..self }
    }

    pub(crate) async fn run(mut self, stop: impl Future<Output = ()> + Send) -> Result<(), RunError> {
        let result = self.run_until(stop).await;
        match &result {
            Ok(()) => self.shut_down().await,
            Err(RunError::Halted(cause)) => {
                self.hub.report_ledger_failure(cause.clone());
                // The hub may be unreachable.
                let _ = timeout(Duration::from_secs(limits::HALT_REPORT_SECS_MAX), self.hub.failure_reported()).await;
            }
            Err(_) => {}
        }
        result
    }

    async fn run_until(&mut self, stop: impl Future<Output = ()> + Send) -> Result<(), RunError> {
        tokio::pin!(stop);
        let first_keys = self.age_keys.try_recv().ok();
        self.step_if_some(first_keys.map(Event::AgeKeys))?;
        self.profile.mark_changed();
        loop {
            self.poll_lease()?;
            self.poll_timer()?;
            let wake_at = [self.wake_at, self.lease.wake_at()].into_iter().flatten().min();
            // Tokio's timers stop while the machine is suspended, so the delay is recomputed in every iteration.
            let delay = wake_at.map(|at| Duration::from_millis(at.saturating_sub(self.clock.millis())));
            // Not `biased`: ready branches are picked at random, so that a busy source cannot starve the others.
            tokio::select! {
                () = &mut stop => return Ok(()),
                Some(completion) = self.executor.next_completion() => self.on_completion(completion)?,
                Some(event) = self.hub.next_event() => {
                    let event = self.hub.handle(event);
                    self.step_if_some(event)?;
                }
                Some(keys) = self.age_keys.recv() => self.step([Event::AgeKeys(keys)])?,
                Ok(()) = self.profile.changed() => {
                    let version = self.profile.borrow_and_update().facts.get(KUBERNETES_PATCH).cloned();
                    self.step_if_some(version.map(Event::ServerVersion))?;
                }
                Some(call) = self.admin.next_call() => self.on_admin_call(call)?,
                Some(probe) = self.monitor.next_probe() => drop(probe.send(self.snapshot())),
                observations = self.watches.next(limits::OBSERVATIONS_PER_TURN_MAX) => {
                    self.step(observations.into_iter().map(Event::Observed))?;
                }
                () = sleep(delay.unwrap_or_default()), if delay.is_some() => {}
            }
        }
    }

    fn now(&self) -> Now {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let unix_millis = u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX);
        Now { mono_millis: self.clock.millis(), unix_millis }
    }

    fn snapshot(&self) -> Snapshot {
        Snapshot {
            agent: self.agent.statistics(),
            has_lease: self.lease.held_as().is_some(),
            is_standby: self.lease.is_standby(),
            reconnects: self.hub.reconnects(),
            api_requests: self.monitor.api_requests(),
        }
    }

    fn poll_lease(&mut self) -> Result<(), RunError> {
        let now = self.clock.millis();
        let expiry = self.lease.take_expiry(now);
        self.step_if_some(expiry)?;
        if let Some((holder, secs)) = self.lease.start_renewal(now) {
            self.executor.renew_lease(holder, secs, now);
        }
        if self.lease.held_as().is_some() {
            self.prepulls.poll(&mut self.executor, now);
        }
        Ok(())
    }

    fn poll_timer(&mut self) -> Result<(), RunError> {
        let due = self.wake_at.take_if(|at| *at <= self.clock.millis());
        self.step_if_some(due.map(|_| Event::Tick))
    }

    fn on_completion(&mut self, completion: Result<Completion, JoinError>) -> Result<(), RunError> {
        match completion {
            // A ledger load that was replaced by a newer one.
            Err(error) if error.is_cancelled() => Ok(()),
            Err(error) => Err(RunError::TaskFailed(error)),
            Ok(Completion::Agent(event)) if matches!(*event, Event::Done { .. }) => self.on_responses(*event),
            Ok(Completion::Agent(event)) => {
                if let Event::Published(result) = &*event {
                    self.recorder.status_published(result);
                }
                let is_ledger_loaded = matches!(*event, Event::LedgerLoaded { .. });
                self.step([*event])?;
                if is_ledger_loaded {
                    self.hub.set_ready();
                }
                Ok(())
            }
            Ok(Completion::LeaseRenewal { sent_at, result }) => {
                self.monitor.api_requests().count("lease", result.as_ref().err());
                if let Some(error) = self.lease.error_report(&result).filter(|_| self.agent.statistics().is_connected) {
                    self.hub.send(ToHub::ClusterError(error));
                }
                self.report_load_error();
                let change = self.lease.complete_renewal(sent_at, self.clock.millis(), &result);
                self.step_if_some(change)
            }
            Ok(Completion::EventRecorded(result)) => {
                self.recorder.event_finished(&result);
                Ok(())
            }
        }
    }

    fn report_load_error(&mut self) {
        let error = self.executor.load_error();
        if !error.is_empty() {
            self.hub.report_ledger_failure(format!("the ledger cannot be read: {error}"));
        }
    }

    /// Passes an API response to the agent in one batch with those that are ready right after it.
    fn on_responses(&mut self, first: Event) -> Result<(), RunError> {
        let mut responses = vec![first];
        while let Some(completion) = self.executor.try_next_completion() {
            match completion {
                Ok(Completion::Agent(event)) if matches!(*event, Event::Done { .. }) => responses.push(*event),
                other => {
                    self.step(responses)?;
                    return self.on_completion(other);
                }
            }
        }
        self.step(responses)
    }

    /// Answers a query immediately. Suspend and resume go to the agent, which replies with an effect.
    fn on_admin_call(&mut self, Call { request, reply }: Call) -> Result<(), RunError> {
        let now = self.now();
        let response = match request {
            AdminRequest::Status => {
                let errors = RuntimeErrors {
                    lease_error: self.lease.wait_reason().to_owned(),
                    ledger_error: self.executor.ledger_error(),
                    hub_error: match self.lease.held_as() {
                        None if self.hub.is_open() => "the hub answers, but a session needs the Lease".to_owned(),
                        _ => self.hub.last_error().to_owned(),
                    },
                };
                Ok(AdminResponse::Status(Box::new(self.agent.status(&errors, now))))
            }
            AdminRequest::Explain { bundle } => {
                self.agent.explain(bundle.as_deref(), now).map(AdminResponse::Explained)
            }
            AdminRequest::Inventory { bundle } => self.agent.inventory(bundle.as_deref()).map(AdminResponse::Inventory),
            AdminRequest::Suspend { bundle, secs, reason } => {
                let by = "drover-spoke suspend".to_owned();
                return self.submit(
                    SuspensionRequest::Suspend { bundle, duration_millis: secs.saturating_mul(1_000), reason, by },
                    reply,
                );
            }
            AdminRequest::Resume { bundle } => return self.submit(SuspensionRequest::Resume { bundle }, reply),
        };
        let _ = reply.send(response);
        Ok(())
    }

    fn submit(&mut self, command: SuspensionRequest, reply: Reply) -> Result<(), RunError> {
        let event = self.admin.submit(command, reply);
        self.step([event])
    }

    fn step_if_some(&mut self, event: Option<Event>) -> Result<(), RunError> {
        event.map_or(Ok(()), |event| self.step([event]))
    }

    /// Passes events to the agent and dispatches its effects. The process can be paused at any point and for any length
    /// of time, so an expired Lease is always reported before the other events.
    fn step(&mut self, events: impl IntoIterator<Item = Event>) -> Result<(), RunError> {
        let now = self.now();
        let expiry = self.lease.take_expiry(now.mono_millis);
        let effects = self.agent.step_batch(expiry.into_iter().chain(events), now);
        self.agent.take_trace().into_iter().for_each(super::trace::write);
        for effect in effects {
            self.dispatch(effect)?;
        }
        Ok(())
    }

    fn dispatch(&mut self, effect: Effect) -> Result<(), RunError> {
        action_log::write(&effect);
        let executor = &mut self.executor;
        match effect {
            Effect::Load { id } => executor.load_ledger(id),
            Effect::Store { token, write } => {
                let requests = self.monitor.api_requests();
                executor.spawn(|ledger| async move {
                    let result = ledger.store(write).await;
                    requests.count("write_ledger", result.as_ref().err());
                    Event::Stored { token, result }.into()
                });
            }
            Effect::Execute { id, op } => {
                let (requests, verb) = (self.monitor.api_requests(), monitoring::verb(&op));
                executor.spawn_in_cluster(|cluster| async move {
                    let outcome = cluster.execute(op).await;
                    requests.count(verb, if let Outcome::Failed(failure) = &outcome { Some(failure) } else { None });
                    Event::Done { id, outcome }.into()
                });
            }
            Effect::Compare { token, comparison } => {
                executor.spawn_in_cluster(|cluster| super::comparison::run(cluster, token, comparison))
            }
            Effect::DryRun { token, dry_run } => {
                executor.spawn_in_cluster(|cluster| super::dry_run::run(cluster, token, dry_run))
            }
            Effect::ReadTree { token, read } => {
                executor.spawn_in_cluster(|cluster| tree_read::run(cluster, token, read))
            }
            Effect::Recover { only } => {
                executor
                    .spawn_in_cluster(|cluster| async move { Event::Recovered(marked(&*cluster, only).await).into() });
            }
            // A host spoke has no ConfigMap for its status.
            Effect::Publish { .. } if !executor.has_cluster() => {
                executor.spawn(|_| async { Event::Published(Ok(())).into() })
            }
            Effect::Publish { data } => {
                executor.spawn_in_cluster(|cluster| async move {
                    Event::Published(cluster.publish_status(data).await).into()
                });
            }
            Effect::RecordEvent(event) => self.record_event(event),
            Effect::Prepull { token, prepull } => self.prepulls.start(executor, token, prepull),
            Effect::RunPlaybook(run) => self.playbooks.start(executor, *run),
            Effect::CancelPlaybook => self.playbooks.cancel(),
            Effect::Watch(kinds) => executor.watch(kinds, self.watches.sink()),
            Effect::Send(message) => self.hub.send(message),
            Effect::Probe { id } => self.probe_hub(id),
            Effect::SendLog { id, job } => {
                let (cluster, now) = (executor.cluster(), self.now());
                self.hub.send(ToHub::Answer { id, result: self.logs.start(cluster, *job, now.unix_millis) });
            }
            Effect::KeepLog { bundle, job } => {
                let now = self.now().unix_millis;
                self.executor.spawn_in_cluster(|cluster| super::logs::keep(cluster, bundle, job, now));
            }
            Effect::EndSession { reason } => self.hub.close_session(&reason),
            Effect::SuspensionResponse { id, result } => self.admin.complete(id, result),
            Effect::Wake { at_mono_millis } => self.wake_at = at_mono_millis,
            Effect::Halt { reason } => return Err(RunError::Halted(reason)),
        }
        Ok(())
    }

    /// A host spoke logs its Events.
    fn record_event(&mut self, event: KubeEvent) {
        if !self.executor.has_cluster() {
            match event.is_warning {
                true => warn!(reason = event.reason, "{}", event.message),
                false => info!(reason = event.reason, "{}", event.message),
            }
        } else if self.recorder.try_start_event() {
            self.executor.spawn_in_cluster(|cluster| async move {
                Completion::EventRecorded(cluster.record_event(event).await)
            });
        }
    }

    fn probe_hub(&mut self, id: u64) {
        let probe = self.hub.probe(id);
        self.executor.spawn(|_| async move { probe.await.into() });
    }

    /// Starts nothing new, lets the requests in flight finish, and then releases the Lease to the next spoke.
    async fn shut_down(mut self) {
        info!("shutting down");
        self.hub.shut_down();
        self.playbooks.cancel();
        self.executor.watch(BTreeMap::new(), self.watches.sink());
        self.executor.shut_down(self.lease.held_as()).await;
    }
}

#[cfg(test)]
mod tests;
