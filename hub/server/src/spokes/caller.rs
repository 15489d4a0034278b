//! Sends operators' queries to spokes, and turns each way that they can fail into a gRPC status.

use std::sync::Arc;
use std::time::Duration;

use hub_core::state::Fleet;
use prost::Message as _;
use proto_model::query::{Answer, Query, QueryKind, Question};
use proto_wire::convert::query::{read_answer, read_query, write_answer, write_query};
use proto_wire::{peer, sync};
use tokio::time::timeout;
use tonic::Status;

use super::log_relay::LogRelay;
use super::query_queue::Outcome;
use super::registry::{SpokeRegistry, StreamHandle};
use crate::limits;
use crate::replicas::Replicas;
use crate::status::{ClusterSnapshot, StatusStore};

#[derive(Debug, thiserror::Error)]
pub(crate) enum QueryError {
    #[error("the spoke's answer does not fit the question; check its version with `drover get clusters -o wide`")]
    WrongAnswer,
    #[error(transparent)]
    Other(#[from] Status),
}

impl From<QueryError> for Status {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::WrongAnswer => Self::internal(error.to_string()),
            QueryError::Other(status) => status,
        }
    }
}

#[derive(Clone)]
pub(crate) struct SpokeCaller {
    status: Arc<StatusStore>,
    registry: Arc<SpokeRegistry>,
    replicas: Replicas,
    logs: LogRelay,
    may_forward: bool,
}

impl SpokeCaller {
    pub(crate) fn new(status: Arc<StatusStore>, registry: Arc<SpokeRegistry>, replicas: Replicas) -> Self {
        Self { status, registry, replicas, logs: LogRelay::default(), may_forward: true }
    }

    /// For requests from other replicas, which could otherwise go round in a circle.
    pub(crate) fn without_forwarding(self) -> Self {
        Self { may_forward: false, ..self }
    }

    pub(crate) fn replicas(&self) -> &Replicas {
        &self.replicas
    }

    pub(crate) fn logs(&self) -> LogRelay {
        self.logs.clone()
    }

    /// The replica to forward a request to, if the spoke is connected to another one.
    pub(super) fn remote_replica(&self, cluster: &str) -> Option<u64> {
        let connected = |replica, one: &ClusterSnapshot| one.connection.connected.then_some(replica);
        let remote = self.status.remote().with_cluster(cluster, connected).flatten();
        remote.filter(|_| self.may_forward && self.registry.stream(cluster).is_none())
    }

    /// Only the replica that a spoke is connected to knows which queries it answers.
    pub(crate) fn may_answer(&self, cluster: &str, kind: QueryKind) -> bool {
        match self.registry.stream(cluster) {
            Some(stream) => stream.capabilities.kinds.contains(&kind),
            None => self.remote_replica(cluster).is_some(),
        }
    }

    /// Asks a cluster's spoke about a bundle, through the replica that the spoke is connected to.
    pub(crate) async fn ask(&self, cluster: &str, bundle: &str, question: Question) -> Result<Arc<Answer>, QueryError> {
        let query = Query { bundle: deployed_bundle(self.replicas.log().state().fleet(), cluster, bundle)?, question };
        self.send(cluster, query).await
    }

    /// Like [`Self::ask`], without resolving the bundle's name.
    pub(crate) async fn send(&self, cluster: &str, query: Query) -> Result<Arc<Answer>, QueryError> {
        let what = query.kind().noun();
        let outcome = match self.remote_replica(cluster) {
            Some(replica) => self.forward(replica, cluster, &query).await?,
            None => call(cluster, &*self.stream(cluster)?, query).await?,
        };
        let refused = |reason| format!("the spoke of {cluster} refused the {what}: {reason}");
        outcome.map_err(|reason| Status::failed_precondition(refused(reason)).into())
    }

    async fn forward(&self, replica: u64, cluster: &str, query: &Query) -> Result<Outcome, QueryError> {
        let query = write_query(0, query).encode_to_vec().into();
        let request = peer::QueryRequest { cluster: cluster.to_owned(), query };
        // No timeout here: the other replica limits how long it waits for the spoke.
        let answer = self.replicas.client(replica)?.query(request).await?.into_inner().answer;
        let result = sync::Answer::decode(answer).ok().and_then(|answer| read_answer(answer).ok());
        Ok(result.ok_or(QueryError::WrongAnswer)?.map(Arc::new))
    }

    /// Answers a query that another replica forwarded.
    pub(crate) async fn ask_for_peer(&self, request: peer::QueryRequest) -> Result<peer::QueryResponse, Status> {
        let query = sync::Query::decode(request.query).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let query = read_query(query).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let outcome = call(&request.cluster, &*self.stream(&request.cluster)?, query).await?;
        Ok(peer::QueryResponse { answer: write_answer(0, outcome.as_deref()).encode_to_vec().into() })
    }

    fn stream(&self, cluster: &str) -> Result<Arc<StreamHandle>, Status> {
        self.registry.stream(cluster).ok_or_else(|| {
            Status::failed_precondition(format!(
                "cannot read live objects or logs: the spoke of {cluster} is not connected. Its workloads keep running; \
                 `drover explain {cluster}` shows when it was last seen"
            ))
        })
    }
}

/// The full name of a bundle that the cluster runs, is removing or has as a stray. The source may be omitted if the rest is unique.
pub(crate) fn deployed_bundle(fleet: &Fleet, cluster: &str, name: &str) -> Result<String, Status> {
    let Some(known) = fleet.clusters().get(cluster) else {
        return Err(Status::not_found(format!(
            "cluster {cluster:?} not found; list clusters with `drover get clusters`"
        )));
    };
    // After a rename, a cluster has the former name until its next update.
    let is_named = |full: &str| full == name || full.split_once('/').is_some_and(|(_, short)| short == name);
    let mut matches = fleet.delivery().bundles.values().filter_map(|bundle| {
        let other = || bundle.entries.iter().find(|(_, entries)| entries.generations.contains_key(&known.number));
        bundle.running(known.number).or_else(other).filter(|(own, _)| is_named(own) || is_named(&bundle.spec.name))
    });
    match (matches.next(), matches.next()) {
        (Some((only, _)), None) => Ok(only.clone()),
        (Some((first, _)), Some((second, _))) => Err(Status::invalid_argument(format!(
            "bundle name {name:?} is ambiguous ({first} or {second}); use the full name"
        ))),
        (None, _) if known.key.is_none() => Err(Status::not_found(format!(
            "cluster {cluster} has not joined, so it has no live objects; add it with `drover cluster join {cluster}`"
        ))),
        (None, _) => Err(Status::not_found(format!(
            "cluster {cluster} does not run bundle {name:?}; list its bundles with `drover explain {cluster}`"
        ))),
    }
}

async fn call(cluster: &str, stream: &StreamHandle, query: Query) -> Result<Outcome, Status> {
    let what = query.kind().noun();
    if !stream.capabilities.kinds.contains(&query.kind()) {
        if query.kind() == QueryKind::DryRun {
            let message = format!("the spoke of {cluster} answers no dry-runs; run a current one with `--ask plan`");
            return Err(Status::failed_precondition(message));
        }
        return Err(Status::failed_precondition(format!(
            "the spoke of {cluster} is too old to support {what} requests; upgrade it (`drover get clusters -o wide` \
             shows its version)"
        )));
    }
    let Some(answer) = stream.queries.request(query) else {
        return Err(Status::resource_exhausted(format!(
            "too many {what} requests are waiting for the spoke of {cluster}; try again"
        )));
    };
    stream.changed.notify_one();
    match timeout(Duration::from_secs(limits::QUERY_TIMEOUT_SECS), answer).await {
        Ok(Ok(outcome)) => Ok(outcome),
        Ok(Err(_)) => {
            Err(Status::aborted(format!("the spoke of {cluster} disconnected before it answered; try again")))
        }
        Err(_) => Err(Status::aborted(format!(
            "the spoke of {cluster} did not answer within {} s; try again",
            limits::QUERY_TIMEOUT_SECS
        ))),
    }
}
