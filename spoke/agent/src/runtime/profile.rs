//! Polls the cluster's facts and variables. The sync stream sends each change to the hub.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto_model::profile::Profile;
use spoke_core::facts::facts;
use spoke_core::port::{Cluster, Failure, Nodes, Reason};
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::warn;

use super::variables::Reported;
use crate::limits;

pub(super) async fn poll(cluster: Arc<dyn Cluster>, mut variables: Reported, changes: watch::Sender<Profile>) {
    let (mut reader, mut fact_error) = (FactReader::default(), None);
    loop {
        let error = Box::pin(reader.refresh(&*cluster)).await.err().map(|failure| failure.message);
        warn_once(&mut fact_error, error);
        let profile = Profile { facts: reader.facts.clone(), variables: variables.borrow_and_update().clone() };
        changes.send_if_modified(|sent| std::mem::replace(sent, profile) != *sent);
        tokio::select! {
            () = tokio::time::sleep(Duration::from_secs(limits::PROFILE_POLL_SECS)) => {}
            Ok(()) = variables.changed() => {}
        }
    }
}

fn warn_once(last: &mut Option<String>, error: Option<String>) {
    if let Some(error) = error.as_ref().filter(|_| last.is_none()) {
        warn!("cannot report the cluster's facts, so the hub keeps the previous ones: {error}");
    }
    *last = error;
}

#[derive(Default)]
struct FactReader {
    facts: BTreeMap<String, String>,
    read_at: Option<Instant>,
    /// `None` until they are listed, and while the spoke may not list them.
    nodes: Option<Nodes>,
    listed_at: Option<Instant>,
}

impl FactReader {
    /// Keeps the previous facts after a failure.
    async fn refresh(&mut self, cluster: &dyn Cluster) -> Result<(), Failure> {
        let is_due = |last: Option<Instant>, secs: u64| last.is_none_or(|last| last.elapsed().as_secs() >= secs);
        if !is_due(self.read_at, limits::VERSION_POLL_SECS) {
            return Ok(());
        }
        let version = cluster.version().await?;
        if is_due(self.listed_at, limits::NODES_POLL_SECS) {
            let listed_at = self.listed_at.replace(Instant::now());
            match cluster.nodes().await {
                Ok(nodes) => self.nodes = Some(nodes),
                Err(failure) if failure.reason == Reason::Forbidden => {
                    if self.nodes.take().is_some() || listed_at.is_none() {
                        warn!("the cluster's architectures and node count are unknown; allow the spoke to list nodes");
                    }
                }
                // The version must not wait for the nodes.
                Err(failure) => {
                    warn!("cannot list the cluster's nodes; will retry: {}", failure.message);
                    self.listed_at = listed_at;
                }
            }
        }
        (self.facts, self.read_at) = (facts(&version, self.nodes.as_ref()), Some(Instant::now()));
        Ok(())
    }
}
