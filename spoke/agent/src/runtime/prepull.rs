//! Runs the hub's pre-pull queries, and deletes the Pods of bundles that it has stopped asking about.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use proto_model::query::Answer;
use spoke_core::agent::Event;
use spoke_core::prepull::{Prepull, sweep};
use tokio::time::timeout;
use tracing::warn;

use super::executor::Executor;
use crate::limits;

#[derive(Default)]
pub(super) struct Prepulls {
    /// The bundles that the hub has asked about since the last sweep.
    active: BTreeSet<String>,
    sweep_at: Option<u64>,
    /// Whether the last sweep left no Pod. It starts as false, because an earlier process may have left some.
    is_clean: Arc<AtomicBool>,
}

impl Prepulls {
    pub(super) fn start(&mut self, executor: &mut Executor, token: u64, prepull: Box<Prepull>) {
        self.active.insert(prepull.bundle.clone());
        executor.spawn_in_cluster(|cluster| async move {
            let secs = limits::PREPULL_STEP_SECS_MAX;
            let result = match timeout(Duration::from_secs(secs), Box::pin(prepull.run(&*cluster))).await {
                Ok(result) => result.map(Answer::Prepull).map_err(|failure| failure.message),
                Err(_) => Err(format!("no result within {secs} s; check the API server and its webhooks")),
            };
            Event::Answered { token, result }.into()
        });
    }

    /// Call it while the Lease is held. It needs no timer, because each renewal wakes the event loop.
    pub(super) fn poll(&mut self, executor: &mut Executor, now_millis: u64) {
        let next = now_millis + limits::PREPULL_SWEEP_SECS * 1_000;
        if now_millis < *self.sweep_at.get_or_insert(next) {
            return;
        }
        self.sweep_at = Some(next);
        let (active, is_clean) = (std::mem::take(&mut self.active), Arc::clone(&self.is_clean));
        if active.is_empty() && is_clean.load(Ordering::Relaxed) {
            return;
        }
        executor.spawn_in_cluster(|cluster| async move {
            let result = Box::pin(sweep(&*cluster, &active)).await;
            is_clean.store(result.is_ok() && active.is_empty(), Ordering::Relaxed);
            if let Err(failure) = result {
                warn!(%failure, "cannot clean up pre-pull Pods; retrying in an hour");
            }
            Event::Tick.into()
        });
    }
}
