//! Computes one page of a comparison for the hub, within the time that the hub waits.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto_model::query::Answer;
use spoke_core::agent::Event;
use spoke_core::compare::Comparison;
use spoke_core::port::Cluster;
use spoke_core::port::read_only::ReadOnly;
use tokio::time::timeout;

use super::executor::Completion;
use crate::limits;

pub(super) async fn run(cluster: Arc<dyn Cluster>, token: u64, comparison: Box<Comparison>) -> Completion {
    let (cluster, started, secs) = (ReadOnly(cluster), Instant::now(), limits::COMPARISON_PAGE_SECS_MAX);
    let is_late = move || started.elapsed().as_secs() >= limits::COMPARISON_PAGE_SECS;
    let result = timeout(Duration::from_secs(secs), Box::pin(comparison.run(&cluster, &is_late))).await;
    let result = result
        .unwrap_or_else(|_| Err(format!("one step took longer than {secs} s; check the API server and its webhooks")));
    Event::Answered { token, result: result.map(Answer::Comparison) }.into()
}
