//! Authenticates gRPC callers by their client certificate or bearer token, and enforces `hub_core::access`.
//!
//! Enrollment is authorized by join tokens instead, and webhooks by their signatures. The health service is open to all.

mod caller;
mod machines;
mod sessions;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hub_core::access::{Bearer, Claims, Denial, Principal, Subject, SubjectKind};
use hub_core::state::Fleet;
use hub_listener::{Origin, Slot};
use hub_raft::Leader;
use proto_model::Digest;
use proto_wire::access::Authentication;
use tonic::{Request, Status};

use crate::identity::{Identity, Name, Peer};
use crate::leader::CommandError;
use crate::limits;
use crate::replicas::Replicas;
use crate::runtime::unix_millis;
use crate::storage::FleetState;
use crate::tls::Remote;

pub(super) use caller::{Caller, Guarded, end_on};
pub(super) use hub_core::access::Action;
pub(crate) use machines::only_replicas;
pub(super) use machines::{require_cluster, require_member};
pub(crate) use sessions::Session;

/// Delay between attempts to reach the leader.
const LEADER_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The entry point for every call by an operator, an API token or a session.
#[derive(Clone)]
pub(crate) struct Authenticator {
    identity: Arc<Identity>,
    replicas: Replicas,
}

/// A credential that this hub issued. It may have expired or been revoked.
enum Presented {
    Certificate(Principal),
    Bearer(Bearer),
}

impl Authenticator {
    pub(crate) fn new(identity: Arc<Identity>, replicas: Replicas) -> Self {
        Self { identity, replicas }
    }

    /// Authorizes a request against everything that the leader has applied.
    pub(super) async fn require<T: Sync>(&self, request: &Request<T>, action: Action<'_>) -> Result<Caller, Status> {
        self.require_at(request, action, 0).await
    }

    /// Authorizes a request against a state at or after `min_applied_index`, from which it must also be answered. With
    /// 0, that is everything the leader has applied.
    pub(super) async fn require_at<T: Sync>(
        &self,
        request: &Request<T>,
        action: Action<'_>,
        min_applied_index: u64,
    ) -> Result<Caller, Status> {
        let caller = self.identify(request, action, min_applied_index).await?;
        caller.authorize(action).map_err(to_status)?;
        Ok(caller)
    }

    /// Like [`Self::require_at`], but leaves [`Caller::authorize`] to the handler.
    pub(super) async fn identify<T: Sync>(
        &self,
        request: &Request<T>,
        action: Action<'_>,
        min_applied_index: u64,
    ) -> Result<Caller, Status> {
        let presented = self.presented(request)?;
        // Its state is stale, and no leader will come, so the caller must move on at once.
        if self.replicas.awaits_upgrade_of_others() {
            return Err(Status::unavailable(
                "this replica is upgraded, and serves once a majority is; upgrade the next replica, or list the \
                 addresses of the others in your context file",
            ));
        }
        let (state, is_stale) = match action.is_privileged() {
            true => (self.current_state().await?, false),
            false => self.state_at(min_applied_index).await?,
        };
        Caller::new(presented, state, is_stale)
    }

    /// An interceptor for services that do no authorization of their own.
    pub(crate) fn only_operators(self) -> impl FnMut(Request<()>) -> Result<Request<()>, Status> + Clone {
        move |request| Caller::new(self.presented(&request)?, self.replicas.log().state(), false).map(|_| request)
    }

    /// An interceptor that refuses a request without a credential of this hub. The handler still has to authorize it.
    pub(crate) fn require_credential(self) -> impl FnMut(Request<()>) -> Result<Request<()>, Status> + Clone {
        move |request| self.presented(&request).map(|_| request)
    }

    /// An interceptor that refuses nothing, but lifts the limits of an anonymous connection if there is a credential.
    pub(crate) fn allow_anonymous(self) -> impl FnMut(Request<()>) -> Result<Request<()>, Status> + Clone {
        move |request| {
            let _ = self.presented(&request);
            Ok(request)
        }
    }

    /// The state to read from, and whether it may be stale because no leader answered.
    pub(super) async fn state_at(&self, min_applied_index: u64) -> Result<(FleetState, bool), Status> {
        let (min_applied_index, is_stale) = match min_applied_index {
            0 => self.replicas.leader_index().await.map_or((0, true), |index| (index, false)),
            seen => (seen, *self.replicas.leader().borrow() == Leader::Unknown),
        };
        Ok((self.replicas.log().state_at(min_applied_index).await?, is_stale))
    }

    /// Waits for a leader. A replica that is cut off or has just started may not know of a revocation yet.
    async fn current_state(&self) -> Result<FleetState, Status> {
        let deadline = Instant::now() + Duration::from_secs(limits::LEADERLESS_SECS_MAX);
        while Instant::now() < deadline {
            if let Some(index) = self.replicas.leader_index().await {
                return self.replicas.log().state_at(index).await;
            }
            tokio::time::sleep(LEADER_RETRY_DELAY).await;
        }
        Err(CommandError::NoLeader.into())
    }

    /// API tokens are recorded and revocable, so unlike sessions they outlive a CA.
    fn verify(&self, token: &str) -> Option<Bearer> {
        let api_token = Bearer::verify(&self.identity.mac, token).filter(|one| matches!(one, Bearer::ApiToken(..)));
        let session = || Bearer::verify(&self.identity.session_mac(), token);
        api_token.or_else(|| session().filter(|one| matches!(one, Bearer::Session(_))))
    }

    /// A token takes precedence, and an invalid one is not replaced by the certificate. After a valid one, its
    /// connection no longer counts as anonymous.
    fn presented<T>(&self, request: &Request<T>) -> Result<Presented, Status> {
        if let Some(header) = request.metadata().get("authorization") {
            let parts = header.to_str().ok().and_then(|text| text.split_once(' '));
            let token =
                parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, token)| token.trim());
            let bearer = token.and_then(|token| self.verify(token));
            if let Some(slot) = request.extensions().get::<Slot>().filter(|_| bearer.is_some()) {
                slot.release();
            }
            return bearer.map(Presented::Bearer).ok_or_else(|| {
                let hint = match self.identity.authority().sealed() {
                    Some(_) => ". Sessions end with the overlap of a CA rotation; sign in again",
                    None => "",
                };
                Status::unauthenticated(format!(
                    "invalid bearer token; check that it was copied completely and belongs to this hub{hint}"
                ))
            });
        }
        let Some(peer) = certificate(request) else {
            return Err(Status::unauthenticated(
                "a bearer token is required, or over gRPC an operator's client certificate; specify a context file, and in CI \
                 set $DROVER_ID_TOKEN or $DROVER_API_TOKEN",
            ));
        };
        let Name::Operator { role, name } = &peer.name else {
            return Err(match peer.is_valid_at(SystemTime::now()) {
                true => Status::permission_denied(
                    "this call requires an operator's certificate, not a cluster's or a replica's",
                ),
                false => Status::unauthenticated("client certificate expired"),
            });
        };
        Ok(Presented::Certificate(Principal {
            subject: Subject::new(SubjectKind::Operator, name),
            groups: Vec::new(),
            matched: Vec::new(),
            role: role.granted(),
            credential: Some(credential_id(peer.key)),
            issued_unix_millis: to_unix_millis(peer.not_before) + limits::CERTIFICATE_BACKDATE_SECS * 1_000,
            // A resumed TLS session skips certificate verification, so every request checks this again.
            expires_unix_millis: to_unix_millis(peer.not_after),
        }))
    }
}

impl Presented {
    /// The principal, with the times of what was presented.
    fn into_claims(self, fleet: &Fleet) -> Result<(Claims, Authentication), Status> {
        let (principal, authentication) = match self {
            Self::Bearer(Bearer::Session(claims)) if claims.expires_unix_millis <= unix_millis() => {
                let date = proto_model::time::utc(claims.expires_unix_millis);
                return Err(Status::unauthenticated(format!("the session expired on {date}; sign in again")));
            }
            Self::Bearer(Bearer::Session(claims)) => return Ok((claims, Authentication::Session)),
            Self::Certificate(principal) => (principal, Authentication::Certificate),
            Self::Bearer(Bearer::ApiToken(id, created)) => {
                let record = fleet.access().credentials.get(&id).filter(|one| one.created_unix_millis == created);
                let record = record.ok_or_else(|| {
                    Status::unauthenticated(
                        "the API token expired long ago, or is newer than this replica's state; create a new one \
                         with `drover token create`",
                    )
                })?;
                let principal = Principal {
                    subject: record.subject.clone(),
                    groups: Vec::new(),
                    matched: Vec::new(),
                    role: None,
                    credential: Some(id),
                    issued_unix_millis: record.created_unix_millis,
                    expires_unix_millis: record.expires_unix_millis,
                };
                (principal, Authentication::ApiToken)
            }
        };
        let Principal { issued_unix_millis, expires_unix_millis, .. } = principal;
        Ok((Claims { principal, issued_unix_millis, expires_unix_millis }, authentication))
    }
}

pub(super) fn certificate<T>(request: &Request<T>) -> Option<&Arc<Peer>> {
    request.extensions().get::<Remote>()?.peer.as_ref()
}

pub(super) fn origin<T>(request: &Request<T>) -> Origin {
    request.extensions().get::<Remote>().map(|remote| Origin::from(remote.address)).unwrap_or_default()
}

/// The id under which a credential is recorded. For a certificate, `digest` is that of its public key.
pub(super) fn credential_id(digest: Digest) -> String {
    hex::encode(&digest.0[..8])
}

fn to_unix_millis(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs() * 1_000)
}

pub(super) fn to_status(denial: Denial) -> Status {
    match denial {
        Denial::Unauthenticated(message) => Status::unauthenticated(message),
        Denial::Forbidden(message) => Status::permission_denied(message),
        Denial::NotFound(message) => Status::not_found(message),
    }
}
