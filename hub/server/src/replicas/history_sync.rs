//! Fills the gaps in this replica's history from the other replicas.
//!
//! A gap appears when a replica skips log entries: it installed a snapshot, ran a release without a history, or lost the
//! file.

use std::sync::Arc;
use std::time::Duration;

use hub_core::history::{Segment, Wanted, decode, encode};
use proto_wire::peer::{HistoryRequest, HistoryResponse};
use tokio::task::spawn_blocking;
use tonic::Status;
use tracing::debug;

use super::{Replicas, Traffic, with_timeout};
use crate::limits;
use crate::runtime::panicked;
use crate::storage::history::{History, Store};

#[derive(Clone)]
pub(crate) struct HistorySync {
    history: History,
    replicas: Replicas,
}

impl HistorySync {
    pub(crate) fn new(history: History, replicas: Replicas) -> Self {
        Self { history, replicas }
    }

    /// Runs until the task is aborted.
    pub(crate) async fn run(self) {
        loop {
            let others = self.replicas.others();
            // A joining replica may not know the members yet.
            let mut wait_secs =
                if others.is_empty() { limits::HISTORY_SYNC_RETRY_SECS } else { limits::HISTORY_SYNC_SECS };
            for member in others {
                if let Err(status) = self.fill_from(member.id).await {
                    debug!(replica = format!("{:016x}", member.id), "cannot fetch history: {}", status.message());
                    wait_secs = limits::HISTORY_SYNC_RETRY_SECS;
                }
            }
            let _ = tokio::time::timeout(Duration::from_secs(wait_secs), self.history.span_started()).await;
        }
    }

    async fn fill_from(&self, replica: u64) -> Result<(), Status> {
        let mut previous = None;
        loop {
            let have = self.with_store(|store| Ok(store.read()?.spans().clone())).await?;
            let since_unix_millis = self.history.cutoff_unix_millis();
            let is_complete = have.all().last().is_none_or(|newest| {
                newest.start_unix_millis <= since_unix_millis || (newest.first == 0 && have.all().len() == 1)
            });
            // The second condition ends the loop if a response added nothing.
            if is_complete || previous.as_ref() == Some(&have) {
                return Ok(());
            }
            previous = Some(have.clone());
            let request = HistoryRequest { wanted: encode(&Wanted { have, since_unix_millis }).into() };
            let response = with_timeout(self.replicas.client_for(replica, Traffic::Bodies)?.history(request)).await?;
            let segment = decode::<Option<Segment>>(&response.get_ref().segment);
            let Some(segment) = segment.map_err(|error| Status::internal(error.to_string()))? else { return Ok(()) };
            self.with_store(move |store| Ok(store.insert(&segment)?)).await?;
        }
    }

    /// Answers another replica's request.
    pub(crate) async fn serve(&self, request: HistoryRequest) -> Result<HistoryResponse, Status> {
        let wanted: Wanted = decode(&request.wanted).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let segment = self.with_store(move |store| Ok(encode(&store.read()?.missing(&wanted)?))).await?;
        Ok(HistoryResponse { segment: segment.into() })
    }

    async fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Store>) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let (history, journal) = (self.history.clone(), self.replicas.log().state().journal());
        let result = spawn_blocking(move || work(history.flushed(&journal)?)).await;
        result.map_err(|_| Status::internal(panicked("accessing the history")))?
    }
}
