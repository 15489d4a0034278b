//! Serves `RefreshSource`. Only the leader fetches sources, so other replicas forward the request to it.

use std::sync::Arc;
use std::time::Duration;

use hub_core::state::Fleet;
use hub_raft::Leader;
use prost::Message as _;
use proto_wire::control::{RefreshOutcome, RefreshSourceRequest, RefreshSourceResponse};
use proto_wire::peer;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::{Code, Status};

use crate::limits;
use crate::replicas::Replicas;
use crate::sources::{PollResult, Triggers};
use crate::storage::state_machine;

/// How often to look for the poller of a source, which a new leader may not have started yet.
const POLLER_RETRY_DELAY: Duration = Duration::from_millis(100);
/// A commit may never be published, for example if a later one overtakes it.
const PUBLISH_WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Clone)]
pub(crate) struct SourceRefresher {
    triggers: Arc<Triggers>,
    replicas: Replicas,
}

impl SourceRefresher {
    pub(crate) fn new(triggers: Arc<Triggers>, replicas: Replicas) -> Self {
        Self { triggers, replicas }
    }

    /// The caller must be authorized.
    pub(super) async fn refresh(&self, request: &RefreshSourceRequest) -> Result<RefreshSourceResponse, Status> {
        let leader = *self.replicas.leader().borrow();
        let Leader::Other(id) = leader else { return self.refresh_on_leader(request).await };
        let limit = wait(request) + Duration::from_secs(limits::REPLICA_RESPONSE_SECS_MAX);
        let forwarded = peer::RefreshRequest { request: request.encode_to_vec().into() };
        let mut client = self.replicas.client(id)?;
        let answer = timeout(limit, client.refresh(forwarded)).await.map_err(|_| no_leader())?;
        let answer = answer.map_err(|status| match status.code() {
            Code::NotFound | Code::FailedPrecondition => Status::new(status.code(), status.message()),
            _ => no_leader(),
        })?;
        RefreshSourceResponse::decode(answer.into_inner().response).map_err(|error| Status::internal(error.to_string()))
    }

    pub(super) async fn refresh_for_peer(&self, asked: peer::RefreshRequest) -> Result<peer::RefreshResponse, Status> {
        let request = RefreshSourceRequest::decode(asked.request);
        let request = request.map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok(peer::RefreshResponse { response: self.refresh_on_leader(&request).await?.encode_to_vec().into() })
    }

    async fn refresh_on_leader(&self, request: &RefreshSourceRequest) -> Result<RefreshSourceResponse, Status> {
        let (name, deadline) = (request.source.as_str(), Instant::now() + wait(request));
        let (accepted, _) = self.heads(name)?;
        let mut response = RefreshSourceResponse::default();
        let outcome = match timeout_at(deadline, self.poll(name)).await.ok().transpose()? {
            None if self.triggers.get(name).is_none() => {
                let cause = format!("the hub is not polling source {name}; see its errors with `drover get sources`");
                return Err(Status::failed_precondition(cause));
            }
            None => RefreshOutcome::Pending,
            Some(Err(error)) => {
                response.error = error;
                RefreshOutcome::Failed
            }
            Some(Ok(commit)) => {
                response.commit = commit;
                let (_, held) = self.heads(name)?;
                match Some(&response.commit) {
                    found if found == held.as_ref() => RefreshOutcome::AwaitingApproval,
                    found if found == accepted.as_ref() => RefreshOutcome::Unchanged,
                    _ => {
                        let deadline = deadline.min(Instant::now() + PUBLISH_WAIT_MAX);
                        let _ = timeout_at(deadline, self.published(name, &response.commit)).await;
                        RefreshOutcome::NewCommit
                    }
                }
            }
        };
        response.set_outcome(outcome);
        Ok(response)
    }

    /// Asks again if the poller is replaced, as it is when the source's declaration changes.
    async fn poll(&self, source: &str) -> Result<PollResult, Status> {
        while self.replicas.is_leader() {
            let requested = self.triggers.get(source).map(|trigger| trigger.request_poll());
            if let Some(requested) = requested
                && let Ok(result) = requested.await
            {
                return Ok(result);
            }
            sleep(POLLER_RETRY_DELAY).await;
        }
        Err(no_leader())
    }

    /// Lets the caller's next command find the commit in the log, on any replica.
    async fn published(&self, source: &str, commit: &str) {
        let is_head = |fleet: &Fleet| {
            fleet.sources().get(source).and_then(|known| known.head.as_ref()).is_some_and(|head| head.commit == commit)
        };
        // It fails only if the hub is stopping.
        let _ = self.replicas.log().subscribe().wait_for(|applied| is_head(state_machine::fleet(applied))).await;
    }

    /// The accepted commit, and the one that awaits approval.
    fn heads(&self, name: &str) -> Result<(Option<String>, Option<String>), Status> {
        let state = self.replicas.log().state();
        let source = state.fleet().sources().get(name).ok_or_else(|| {
            let name: String = name.chars().take(200).collect();
            Status::not_found(format!("source {name:?} not found; list sources with `drover get sources`"))
        })?;
        let held = source.rewind.as_ref().filter(|rewind| !rewind.approved);
        Ok((source.head.as_ref().map(|head| head.commit.clone()), held.map(|rewind| rewind.commit.clone())))
    }
}

fn wait(request: &RefreshSourceRequest) -> Duration {
    Duration::from_secs(match request.wait_secs {
        0 => limits::REFRESH_WAIT_SECS,
        secs => u64::from(secs).min(limits::REFRESH_WAIT_SECS_MAX),
    })
}

fn no_leader() -> Status {
    Status::unavailable("only the hub's leader fetches sources, and it is not available; try again")
}
