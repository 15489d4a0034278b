//! Enrolls spokes and new replicas, and renews spoke certificates that have expired or are from the old CA.
//!
//! These calls need no client certificate: the caller proves itself with a token or with its enrolled key.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hub_core::state::Fleet;
use hub_core::state::command::{Command, RestoreFinding};
use hub_core::sync::admission::check_identity;
use proto_model::Digest;
use proto_model::token::is_address;
use proto_wire::enroll::enroll_server::Enroll;
use proto_wire::enroll::{JoinRequest, JoinResponse, RenewRequest};
use proto_wire::peer::{self, admission_server};
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use super::auth;
use crate::identity::authority::Request as SigningRequest;
use crate::identity::{Identity, Name};
use crate::leader::{CommandError, LeaderHandle};
use crate::limits;
use crate::metrics::Metrics;
use crate::rate_limit::RateLimiter;
use crate::replicas::{ReplicaId, Replicas};
use crate::storage::LogReader;

pub(crate) struct EnrollService {
    identity: Arc<Identity>,
    replicas: Replicas,
    leader: LeaderHandle,
    metrics: Arc<Metrics>,
    log: LogReader,
    /// Shared by clusters and replicas.
    rate: RateLimiter,
}

impl EnrollService {
    pub(crate) fn new(
        identity: Arc<Identity>,
        replicas: Replicas,
        leader: LeaderHandle,
        metrics: Arc<Metrics>,
    ) -> Self {
        let log = replicas.log();
        let rate = RateLimiter::new(limits::ENROLMENTS_PER_SEC_MAX, Instant::now());
        Self { identity, replicas, leader, metrics, log, rate }
    }

    /// Whether a token exists. Before answering no, catches up with the leader: it may just have been created there.
    async fn has_token(&self, is_known: impl Fn(&Fleet) -> bool) -> Result<bool, Status> {
        if is_known(self.log.state().fleet()) {
            return Ok(true);
        }
        let index = self.replicas.leader_index().await.ok_or(CommandError::NoLeader)?;
        Ok(is_known(self.log.state_at(index).await?.fleet()))
    }

    fn check_rate<T>(&self, request: &Request<T>) -> Result<(), Status> {
        if self.rate.take(auth::origin(request), Instant::now()) {
            Ok(())
        } else {
            Err(Status::resource_exhausted("too many join requests; try again in a moment"))
        }
    }

    /// Records the refusal, so that every replica's status has the reason.
    async fn refuse_expired(&self, fleet: &Fleet, cluster: &str, expired: SystemTime) -> Status {
        let reason = "the certificate expired too long ago to be renewed; join again with a new token";
        warn!(cluster, reason, "refused to renew a certificate");
        let is_new = fleet.clusters().get(cluster).is_some_and(|known| known.expired_unix_millis.is_none());
        if is_new {
            let expired_unix_millis =
                expired.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() * 1_000;
            let finding = RestoreFinding::RefusedRenewal { cluster: cluster.to_owned(), expired_unix_millis };
            // After a failure, the spoke's next attempt records it.
            let _ = self.leader.command(Command::Restore(finding)).await;
        }
        Status::permission_denied(reason)
    }

    async fn sign(&self, request: &SigningRequest, cluster: &str) -> Result<Response<JoinResponse>, Status> {
        let state = self.log.state();
        let authority = self.identity.authority_at(state.fleet()).await?;
        let name = Name::Cluster(cluster.to_owned());
        let pem = authority
            .sign(request, &name, SystemTime::now())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let known = state.fleet().clusters().get(cluster);
        self.metrics.enrolments.inc();
        Ok(Response::new(JoinResponse {
            certificates: pem.into_bytes().into(),
            // With the old CA, because a spoke expects the CA of its token among them.
            roots: authority.trusted_pem().into_bytes().into(),
            hub_id: authority.hub_id().to_owned(),
            incarnation: known.map_or(0, |known| known.incarnation),
        }))
    }
}

#[tonic::async_trait]
impl Enroll for EnrollService {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        self.check_rate(&request)?;
        let JoinRequest { token_id, secret, cluster, csr } = request.into_inner();
        let secret = Digest::of(secret.as_bytes());
        let is_known = |fleet: &Fleet| fleet.tokens().get(&token_id).is_some_and(|known| known.token.secret == secret);
        // An unknown token and a wrong secret get the same error, so that token ids cannot be probed.
        if !self.has_token(is_known).await? {
            return Err(Status::permission_denied(
                "the join token is unknown or expired; create a new one with `drover cluster join-token`",
            ));
        }
        let request = SigningRequest::parse(&csr).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let command = Command::Enrol { cluster: cluster.clone(), token: token_id, key: request.key() };
        self.leader.command(command).await?;
        info!(cluster, "cluster joined");
        self.sign(&request, &cluster).await
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<JoinResponse>, Status> {
        self.check_rate(&request)?;
        let RenewRequest { certificate, csr } = request.into_inner();
        let peer = self
            .identity
            .authority()
            .read(&certificate)
            .map_err(|error| Status::permission_denied(error.to_string()))?;
        let Name::Cluster(cluster) = &peer.name else {
            return Err(Status::permission_denied(
                "only cluster certificates can be renewed; issue an operator certificate with `drover-hub \
                     operator`",
            ));
        };
        let request = SigningRequest::parse(&csr).map_err(|error| Status::invalid_argument(error.to_string()))?;
        if request.key() != peer.key {
            return Err(Status::permission_denied("the signing request is not for the enrolled key"));
        }
        let state = self.log.state();
        check_identity(state.fleet(), cluster, peer.key)
            .inspect_err(|refusal| warn!(cluster, reason = refusal.message(), "refused to renew a certificate"))
            .map_err(|refusal| Status::permission_denied(refusal.message()))?;
        if SystemTime::now() > peer.not_after + Duration::from_secs(limits::CERTIFICATE_GRACE_SECS) {
            return Err(self.refuse_expired(state.fleet(), cluster, peer.not_after).await);
        }
        info!(cluster, "cluster renewed its certificate");
        self.sign(&request, cluster).await
    }
}

#[tonic::async_trait]
impl admission_server::Admission for EnrollService {
    async fn join(&self, request: Request<peer::JoinRequest>) -> Result<Response<peer::JoinResponse>, Status> {
        self.check_rate(&request)?;
        let peer::JoinRequest { token_id, secret, replica, address } = request.into_inner();
        let secret = Digest::of(secret.as_bytes());
        let is_known =
            |fleet: &Fleet| fleet.replica_tokens().get(&token_id).is_some_and(|known| known.secret == secret);
        // An unknown token and a wrong secret get the same error, so that token ids cannot be probed.
        if !self.has_token(is_known).await? {
            return Err(Status::permission_denied(
                "the replica token is unknown or expired; create a new one with `drover hub add`",
            ));
        }
        if !is_address(&address) || replica == 0 {
            return Err(Status::invalid_argument("a joining replica needs a non-zero id and a HOST:PORT address"));
        }
        let command = Command::JoinReplica { token: token_id, replica };
        self.leader.command(command).await?;
        self.replicas.change_membership(replica, Some(&address)).await?;
        info!(replica = %ReplicaId(replica), address, "a replica joined the hub");
        let (identity, state) = (&self.identity, self.log.state());
        let authority = identity.authority_at(state.fleet()).await?;
        let (keys, rotated_ca) = (identity.keys(&authority), authority.sealed().map(serde_json::to_vec).transpose());
        Ok(Response::new(peer::JoinResponse {
            hub_id: identity.hub.hub_id.clone(),
            roots: authority.roots_pem().as_bytes().to_vec().into(),
            authority_key: keys.authority.to_vec().into(),
            mac_key: keys.mac.to_vec().into(),
            rotated_ca: rotated_ca.map_err(|error| Status::internal(error.to_string()))?.unwrap_or_default().into(),
        }))
    }
}
