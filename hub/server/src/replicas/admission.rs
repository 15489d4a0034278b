//! How a new replica joins: it trades a token for the hub's keys, and the others learn where it is.

use std::sync::Arc;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hub_core::state::Fleet;
use hub_core::state::command::Command;
use hub_store::SealingKey;
use proto_model::token::is_address;
use proto_model::{Digest, limits};
use proto_wire::SERVER_NAME;
use proto_wire::peer::admission_client::AdmissionClient;
use proto_wire::peer::{JoinRequest, JoinResponse, admission_server};
use serde::{Deserialize, Serialize};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};
use tonic::{Request, Response, Status};
use tracing::info;

use super::bodies::Id;
use crate::dir::Dir;
use crate::hub::Hub;
use crate::identity::{self, Error, Keys};
use crate::leader::Refused;

const PREFIX: &str = "drvr1.";

/// All that a new replica needs, as one string: `drvr1.` and base64url of JSON.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaToken {
    /// Where the replicas of the hub listen, `host:port`.
    pub addresses: Vec<String>,
    /// The hub's CA certificate, PEM: it and no other is trusted.
    pub ca: String,
    /// Names the token at the hub.
    pub id: String,
    /// Proves that the token was given to whoever presents it.
    pub secret: String,
}

impl ReplicaToken {
    /// The token as one string.
    #[must_use]
    pub fn encode(&self) -> String {
        // Writing plain texts to memory has no way to fail; an empty result would not parse.
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default()))
    }

    /// Reads a token; white space around it is ignored.
    ///
    /// # Errors
    /// The text is none, or names no address.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let body = text.trim().strip_prefix(PREFIX).filter(|body| body.len() <= limits::JOIN_TOKEN_BYTES_MAX);
        let json = body.and_then(|body| URL_SAFE_NO_PAD.decode(body).ok());
        let token: Option<Self> = json.and_then(|json| serde_json::from_slice(&json).ok());
        let is_good = |token: &Self| !token.addresses.is_empty() && token.addresses.iter().all(|one| is_address(one));
        token.filter(is_good).ok_or(Error::BadToken)
    }
}

/// The service that new replicas call.
#[derive(Clone)]
pub struct Admission {
    hub: Arc<Hub>,
}

impl Admission {
    /// The service of a hub.
    #[must_use]
    pub fn new(hub: Arc<Hub>) -> Self {
        Self { hub }
    }
}

#[tonic::async_trait]
impl admission_server::Admission for Admission {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        if !self.hub.enrolments.take(Instant::now()) {
            return Err(Status::resource_exhausted("many join at once; try again in a moment"));
        }
        let JoinRequest { token_id, secret, replica, address } = request.into_inner();
        let secret = Digest::of(secret.as_bytes());
        let is_known = |fleet: &Fleet| fleet.replica_tokens.get(&token_id).is_some_and(|known| known.secret == secret);
        // One answer for an unknown token and a wrong secret: it helps nobody to guess.
        if !self.hub.confirms(is_known).await? {
            return Err(Status::permission_denied(
                "the replica token is not known here or has run out; make a new one with `drover hub add`",
            ));
        }
        if !is_address(&address) || replica == 0 {
            return Err(Status::invalid_argument("a replica needs an id and an address, HOST:PORT"));
        }
        let command = Command::JoinReplica { token: token_id, replica };
        self.hub.leader.command(command).await.map_err(|refused| match refused {
            Refused::Because(reason) => Status::failed_precondition(reason),
            other => Status::unavailable(other.to_string()),
        })?;
        self.hub.replicas.change(replica, Some(&address)).await?;
        info!(replica = %Id(replica), address, "a replica joined the hub");
        let identity = &self.hub.identity;
        Ok(Response::new(JoinResponse {
            hub_id: identity.hub.hub_id.clone(),
            roots: identity.authority.roots_pem().as_bytes().to_vec().into(),
            authority_key: identity.keys.authority.to_vec().into(),
            mac_key: identity.keys.mac.to_vec().into(),
        }))
    }
}

/// Makes the directory of a replica that joins a hub, with a token. Interrupted, it can be called again with the
/// directory removed, and another token.
///
/// # Errors
/// The directory holds something, no replica of the hub can be reached, or the hub refuses.
pub async fn join(dir: &Dir, advertise: &[String], token: &ReplicaToken) -> Result<String, Error> {
    let address = identity::begin(dir, advertise)?;
    let replica = crate::log::join(dir).await?;
    let request = JoinRequest { token_id: token.id.clone(), secret: token.secret.clone(), replica, address };
    let mut reasons = Vec::new();
    for address in &token.addresses {
        match ask(address, token, request.clone()).await {
            Ok(answer) => {
                let JoinResponse { hub_id, roots, authority_key, mac_key } = answer;
                let keys = Keys { authority: authority_key.to_vec().into(), mac: mac_key.to_vec().into() };
                identity::finish(dir, &hub_id, advertise, &roots, &keys, &SealingKey::create(&dir.sealing_key())?)?;
                return Ok(hub_id);
            }
            Err(status) => reasons.push(format!("{address}: {}", status.message())),
        }
    }
    Err(Error::NotAdmitted(reasons.join("; ")))
}

async fn ask(address: &str, token: &ReplicaToken, request: JoinRequest) -> Result<JoinResponse, Status> {
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&token.ca)).domain_name(SERVER_NAME);
    let unreachable = |error: tonic::transport::Error| Status::unavailable(error.to_string());
    let endpoint = Endpoint::from_shared(format!("https://{address}")).and_then(|one| one.tls_config(tls));
    let limit = std::time::Duration::from_secs(limits::RELAY_SECS_MAX);
    let channel = endpoint.map_err(unreachable)?.connect_timeout(limit).connect().await.map_err(unreachable)?;
    super::within(AdmissionClient::new(channel).join(request)).await.map(Response::into_inner)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn a_token_is_one_string() {
        let token = ReplicaToken {
            addresses: vec!["hub-1:7443".into()],
            ca: "PEM".into(),
            id: "t".into(),
            secret: "swordfish".into(),
        };
        let text = token.encode();
        assert_eq!(ReplicaToken::parse(&format!(" {text}\n")).unwrap().id, "t");
        assert!(ReplicaToken::parse(&text[..text.len() - 5]).is_err() && ReplicaToken::parse("drv1.x").is_err());
        let nowhere = ReplicaToken { addresses: vec!["hub-1".into()], ..token };
        assert!(ReplicaToken::parse(&nowhere.encode()).is_err());
    }
}
