//! Gives a replica token to a replica that knows the bootstrap secret, and removes the member that it replaces.

use std::sync::Arc;

use hub_core::state::command::{OperatorAction, OperatorRequest};
use proto_model::Digest;
use proto_model::replica_token::ReplicaToken;
use proto_model::token::is_address;
use proto_wire::peer::bootstrap_server::Bootstrap;
use proto_wire::peer::{InviteRequest, InviteResponse};
use tonic::{Request, Response, Status};
use tracing::info;

use crate::identity::{Identity, random_hex};
use crate::leader::LeaderHandle;
use crate::limits;
use crate::replicas::{ReplicaId, Replicas, address};
use crate::runtime::unix_millis;
use crate::status::StatusStore;

/// The name in the audit log.
const ACTOR: &str = "hub bootstrap";

pub(crate) struct Inviter {
    pub(crate) identity: Arc<Identity>,
    pub(crate) replicas: Replicas,
    pub(crate) status: Arc<StatusStore>,
    pub(crate) leader: LeaderHandle,
}

impl Inviter {
    /// The caller has no data, so a member at its address has lost its disk, or never finished joining.
    async fn remove_predecessor(&self, peer_address: &str) -> Result<(), Status> {
        for member in self.replicas.members().into_iter().filter(|one| address::for_peers(&one.address) == peer_address)
        {
            let replica = ReplicaId(member.id);
            if member.id == self.replicas.own_id() || self.status.remote().progress(member.id).is_some() {
                return Err(Status::failed_precondition(format!(
                    "replica {replica} at {peer_address} still responds; give each replica its own --peer-address"
                )));
            }
            self.replicas.change_membership(member.id, None).await?;
            self.audit(OperatorAction::RemoveReplica(member.id), format!("{peer_address} lost its data")).await?;
            info!(%replica, address = peer_address, "removed a replica that lost its data");
        }
        Ok(())
    }

    async fn audit(&self, action: OperatorAction, reason: String) -> Result<(), Status> {
        self.leader
            .operate(OperatorRequest {
                groups: Vec::new(),
                answer: None,
                request: random(16)?,
                actor: ACTOR.into(),
                reason,
                action,
            })
            .await?;
        Ok(())
    }
}

fn random(bytes: usize) -> Result<String, Status> {
    random_hex(bytes).map_err(|error| Status::internal(error.to_string()))
}

#[tonic::async_trait]
impl Bootstrap for Inviter {
    async fn invite(&self, request: Request<InviteRequest>) -> Result<Response<InviteResponse>, Status> {
        let InviteRequest { peer_address } = request.into_inner();
        if !is_address(&peer_address) {
            return Err(Status::invalid_argument("the peer address must be HOST:PORT"));
        }
        // Any other replica could act on an outdated list of members, and each would create a token.
        if !self.replicas.is_leader() {
            return Err(Status::unavailable("this replica has the hub's data, but is not the leader"));
        }
        self.remove_predecessor(&peer_address).await?;
        let (id, secret) = (random(8)?, random(32)?);
        let action = OperatorAction::CreateReplicaToken {
            id: id.clone(),
            secret: Digest::of(secret.as_bytes()),
            expires_unix_millis: unix_millis().saturating_add(limits::BOOTSTRAP_TOKEN_SECS * 1_000),
        };
        self.audit(action, format!("for {peer_address}")).await?;
        let addresses = vec![address::for_peers(&self.replicas.own_address()).to_owned()];
        let token = ReplicaToken { addresses, ca: self.identity.authority().roots_pem().to_owned(), id, secret };
        Ok(Response::new(InviteResponse { token: token.encode() }))
    }
}
