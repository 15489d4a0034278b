//! Delivers one receiver's queue in order, and removes the messages that are done from the log.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hub_core::state::Fleet;
use hub_core::state::notifications::{Notify, QueuedMessage};
use hub_desired::source::catalog::spec::ReceiverSpec;
use hub_git::AppTokens;
use hub_views::notifications::{self, Verdict};
use tokio::task::spawn_blocking;
use tracing::{info, warn};

use super::client::Client;
use super::{Notifier, Queues};
use crate::limits;
use crate::metrics::notifications::Outcome;
use crate::rate_limit::random_below;
use crate::runtime::{panicked, unix_millis};

pub(super) struct Delivery {
    receiver: String,
    spec: ReceiverSpec,
    credentials_dir: Option<PathBuf>,
    web_url: Option<String>,
    app_tokens: AppTokens,
    queues: Queues,
    /// Attempts since the receiver last gave a final answer.
    failures: u32,
    /// The reason of the last failure, until a message is delivered.
    problem: Option<String>,
}

impl Delivery {
    pub(super) fn new(receiver: &str, spec: &ReceiverSpec, notifier: &Notifier) -> Self {
        let Notifier { credentials_dir, web_url, queues, .. } = notifier.clone();
        queues.metrics.notifications.add(receiver);
        Self {
            receiver: receiver.into(),
            spec: spec.clone(),
            credentials_dir,
            web_url,
            app_tokens: AppTokens::default(),
            queues,
            failures: 0,
            problem: None,
        }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(mut self, queued: Arc<tokio::sync::Notify>, checks: Arc<tokio::sync::Mutex<()>>) {
        // Report unusable credentials when the receiver is declared, not at its first message.
        let turn = tokio::select! {
            turn = checks.lock() => Some(turn),
            () = queued.notified() => None,
        };
        if let Err(reason) = self.client().await {
            warn!(receiver = self.receiver, reason, "cannot use the receiver");
        }
        drop(turn);
        loop {
            while !self.has_messages(self.queues.log.state().fleet()) {
                queued.notified().await;
            }
            let (done, delay) = self.send_batch().await;
            if let Some(through) = done {
                while !self.queues.propose(Notify::Dequeue { receiver: self.receiver.clone(), through }).await {
                    tokio::time::sleep(Duration::from_secs(limits::NOTIFICATION_BACKOFF_SECS_MIN)).await;
                }
            }
            tokio::time::sleep(delay).await;
        }
    }

    fn has_messages(&self, fleet: &Fleet) -> bool {
        fleet.recovery().is_none() && fleet.notifications().queues.contains_key(&self.receiver)
    }

    /// Returns the number of the last message that is done, and how long to wait before the next batch.
    async fn send_batch(&mut self) -> (Option<u64>, Duration) {
        // The credentials are read for each batch, so that rotating them needs no restart.
        let client = self.client().await;
        let (state, mut done) = (self.queues.log.state(), None);
        let queue = state.fleet().notifications().queues.get(&self.receiver).into_iter().flatten();
        for queued in queue.take(limits::NOTIFICATIONS_PER_BATCH_MAX) {
            if notifications::is_expired(queued, unix_millis()) {
                warn!(
                    receiver = self.receiver,
                    commit = queued.message.commit,
                    "dropped a notification that is too old"
                );
                self.queues.metrics.notifications.count(&self.receiver, Outcome::Dropped, 1);
            } else {
                let verdict = self.send(client.as_ref(), state.fleet(), queued).await;
                if let Some(delay) = self.record(verdict, queued) {
                    return (done, delay);
                }
            }
            done = Some(queued.number);
        }
        (done, Duration::ZERO)
    }

    async fn client(&self) -> Result<Client, String> {
        let (spec, dir) = (self.spec.clone(), self.credentials_dir.clone());
        spawn_blocking(move || Client::load(&spec, dir.as_deref()))
            .await
            .map_err(|_| panicked("reading credentials"))?
    }

    async fn send(&self, client: Result<&Client, &String>, fleet: &Fleet, queued: &QueuedMessage) -> Verdict {
        let request = match notifications::request(fleet, &self.spec, queued, self.web_url.as_deref()) {
            Ok(request) => request,
            Err(reason) => return Verdict::Rejected(reason),
        };
        let response = match client {
            Ok(client) => client.send(&notifications::delivery_id(fleet, queued), &request, &self.app_tokens).await,
            Err(reason) => Err(Verdict::Retry { reason: reason.clone(), after_secs: None }),
        };
        match response {
            Ok(response) => notifications::verdict(self.spec.protocol, &response),
            Err(verdict) => verdict,
        }
    }

    /// Logs and counts an attempt. Returns the delay if the message must be sent again.
    fn record(&mut self, verdict: Verdict, queued: &QueuedMessage) -> Option<Duration> {
        let (receiver, before) = (&self.receiver, self.problem.take());
        let failures = std::mem::take(&mut self.failures).saturating_add(1);
        let (outcome, delay) = match verdict {
            Verdict::Delivered => {
                if before.is_some() {
                    info!(receiver, "delivering notifications again");
                }
                (Outcome::Delivered, None)
            }
            Verdict::Rejected(reason) => {
                warn!(receiver, commit = queued.message.commit, reason, "dropped a notification that was rejected");
                self.problem = Some(reason);
                (Outcome::Rejected, None)
            }
            Verdict::Retry { reason, after_secs } => {
                if before.as_ref() != Some(&reason) {
                    warn!(receiver, reason, "cannot deliver a notification; will retry");
                }
                (self.problem, self.failures) = (Some(reason), failures);
                let millis = notifications::retry_delay_secs(failures, after_secs) * 1_000;
                (Outcome::Retried, Some(Duration::from_millis(millis + random_below(millis / 4))))
            }
        };
        self.queues.metrics.notifications.count(receiver, outcome, 1);
        self.queues.metrics.notifications.set_failing(receiver, self.problem.is_some());
        delay
    }
}
