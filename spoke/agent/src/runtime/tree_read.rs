//! Reads a tree of objects for the hub, within the time that the hub waits.

use std::sync::Arc;
use std::time::Duration;

use proto_model::query::Answer;
use spoke_core::agent::Event;
use spoke_core::port::Cluster;
use spoke_core::tree::TreeRead;
use tokio::time::timeout;

use super::executor::Completion;
use crate::limits;

pub(super) async fn run(cluster: Arc<dyn Cluster>, token: u64, read: TreeRead) -> Completion {
    let secs = limits::TREE_READ_SECS_MAX;
    let result = timeout(Duration::from_secs(secs), read.run(&*cluster)).await.unwrap_or_else(|_| {
        Err(format!("reading from the API server took longer than {secs} s; try again, or ask for one object"))
    });
    Event::Answered { token, result: result.map(Answer::Tree) }.into()
}
