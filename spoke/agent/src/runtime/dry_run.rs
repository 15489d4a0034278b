//! Dry-runs an unmerged object for the hub, within the time that the hub waits.

use std::sync::Arc;
use std::time::Duration;

use proto_model::dry_run::Verdict;
use proto_model::query::Answer;
use spoke_core::agent::Event;
use spoke_core::dry_run::DryRun;
use spoke_core::port::Cluster;
use spoke_core::port::read_only::ReadOnly;
use tokio::time::timeout;

use super::executor::Completion;
use crate::limits;

pub(super) async fn run(cluster: Arc<dyn Cluster>, token: u64, dry_run: Box<DryRun>) -> Completion {
    let (cluster, secs) = (ReadOnly(cluster), limits::PLAN_OBJECT_SECS_MAX);
    let result = timeout(Duration::from_secs(secs), Box::pin(dry_run.run(&cluster))).await.unwrap_or_else(|_| {
        Ok(Verdict::Unchecked.because(format!("no result within {secs} s; check the API server and its webhooks")))
    });
    Event::Answered { token, result: result.map(Answer::DryRun) }.into()
}
