//! Queues [notifications](hub_views::notifications) in the log and delivers them.
//!
//! **Invariant:** only the leader sends, with one task per receiver, and nothing else waits for those tasks.

mod catalogs;
mod client;
mod delivery;
mod signature;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hub_core::state::command::Command;
use hub_core::state::notifications::Notify;
use hub_desired::source::catalog::spec::ReceiverSpec;
use hub_views::notifications::{self, Scan, Subscriptions};
use hub_views::status::HeadDefects;
use proto_model::Digest;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tracing::{debug, error, warn};

use crate::leader::LeaderHandle;
use crate::limits;
use crate::metrics::Metrics;
use crate::metrics::notifications::Outcome;
use crate::runtime::{panicked, unix_millis};
use crate::status::StatusStore;
use crate::storage::{BodyCache, FleetState, LogReader};

use catalogs::Catalogs;
use delivery::Delivery;

/// Scans take at most about one part in this many of a CPU core.
const SCAN_PAUSE_FACTOR: u32 = 10;

#[derive(Clone)]
pub(crate) struct Notifier {
    bodies: Arc<BodyCache>,
    status: Arc<StatusStore>,
    queues: Queues,
    credentials_dir: Option<PathBuf>,
    /// The origin of the console, for links.
    web_url: Option<String>,
}

/// Access to the queues in the log.
#[derive(Clone)]
struct Queues {
    log: LogReader,
    leader: LeaderHandle,
    metrics: Arc<Metrics>,
}

impl Queues {
    /// Returns whether the command is now part of this replica's state.
    async fn propose(&self, command: Notify) -> bool {
        match self.leader.command(Command::Notify(command)).await {
            Ok(output) => self.log.state_at(output.index).await.is_ok(),
            Err(error) => {
                debug!(%error, "cannot record notifications; will retry");
                false
            }
        }
    }
}

impl Notifier {
    pub(crate) fn new(
        log: LogReader,
        bodies: Arc<BodyCache>,
        status: Arc<StatusStore>,
        leader: LeaderHandle,
        metrics: Arc<Metrics>,
        credentials_dir: Option<PathBuf>,
        web_url: Option<String>,
    ) -> Self {
        Self { bodies, status, queues: Queues { log, leader, metrics }, credentials_dir, web_url }
    }

    /// Works during each term as leader, until the leader loop ends.
    pub(crate) async fn run(self) {
        let mut terms = self.queues.leader.terms();
        while let Ok(term) = terms.wait_for(Option::is_some).await.map(|term| *term) {
            let mut deliveries = Deliveries::default();
            tokio::select! {
                () = self.lead(&mut deliveries) => {}
                _ = terms.wait_for(|now| *now != term) => {}
            }
            deliveries.tasks.shutdown().await;
            deliveries.running.keys().for_each(|name| self.queues.metrics.notifications.forget(name));
        }
    }

    async fn lead(&self, deliveries: &mut Deliveries) {
        let mut catalogs = Catalogs::default();
        loop {
            let (notifier, state, started) = (self.clone(), self.queues.log.state(), Instant::now());
            let mut known = std::mem::take(&mut catalogs);
            let scanning = spawn_blocking(move || {
                let subscriptions = known.subscriptions(state.fleet(), &notifier.bodies);
                let command = subscriptions.as_ref().and_then(|subscriptions| notifier.scan(&state, subscriptions));
                (known, state, subscriptions, command)
            });
            match scanning.await {
                Ok((known, state, subscriptions, command)) => {
                    catalogs = known;
                    if let Some(subscriptions) = subscriptions {
                        deliveries.reconcile(subscriptions.receivers(), self, &state);
                    }
                    if let Some(command) = command
                        && self.record(&state, command).await
                    {
                        continue;
                    }
                }
                Err(_) => error!("{}", panicked("looking for notifications")),
            }
            let interval = Duration::from_millis(limits::NOTIFICATION_SCAN_MILLIS);
            let pause = (started.elapsed() * SCAN_PAUSE_FACTOR).clamp(interval, interval * SCAN_PAUSE_FACTOR * 2);
            tokio::time::sleep(pause).await;
        }
    }

    fn scan(&self, state: &FleetState, subscriptions: &Subscriptions) -> Option<Notify> {
        let read_defects = &|body: &Digest| self.bodies.defects(body).map(HeadDefects::from);
        let (fleet, replica) = (state.fleet(), &*self.status);
        notifications::scan(&Scan { fleet, replica, subscriptions, read_defects, now_unix_millis: unix_millis() })
    }

    async fn record(&self, state: &FleetState, command: Notify) -> bool {
        let overflow = notifications::overflow(state.fleet(), &command);
        let is_recorded = self.queues.propose(command).await;
        for (receiver, count) in overflow.into_iter().filter(|_| is_recorded) {
            warn!(receiver, count, "dropped the oldest notifications, because the receiver's queue is full");
            self.queues.metrics.notifications.count(&receiver, Outcome::Dropped, count as u64);
        }
        is_recorded
    }
}

/// The task of each receiver.
#[derive(Default)]
struct Deliveries {
    tasks: JoinSet<()>,
    running: BTreeMap<String, Running>,
    /// Receivers check their credentials one at a time, because each check reads the system's CAs.
    checks: Arc<tokio::sync::Mutex<()>>,
}

struct Running {
    spec: ReceiverSpec,
    task: AbortHandle,
    /// Signals that its queue has messages. Watching the log would wake every receiver for each entry.
    queued: Arc<tokio::sync::Notify>,
}

impl Deliveries {
    /// A changed receiver gets a new task, which does not wait out the backoff of the old one.
    fn reconcile(&mut self, receivers: &BTreeMap<String, ReceiverSpec>, notifier: &Notifier, state: &FleetState) {
        let metrics = &notifier.queues.metrics.notifications;
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|name, Running { spec, task, .. }| {
            let is_current = receivers.get(name) == Some(spec) && !task.is_finished();
            if !is_current {
                task.abort();
                metrics.forget(name);
            }
            is_current
        });
        for (name, spec) in receivers {
            let length = state.fleet().notifications().queues.get(name).map_or(0, imbl::Vector::len);
            metrics.set_queued(name, length);
            let running = self.running.entry(name.clone()).or_insert_with(|| {
                let (delivery, queued) = (Delivery::new(name, spec, notifier), Arc::default());
                let task = self.tasks.spawn(delivery.run(Arc::clone(&queued), Arc::clone(&self.checks)));
                Running { spec: spec.clone(), task, queued }
            });
            if length > 0 {
                running.queued.notify_one();
            }
        }
    }
}
