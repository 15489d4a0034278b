//! Joins a new replica to a hub, by exchanging a replica token for the hub's keys.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hub_store::SealingKey;
use proto_dial::{Dialer, Tls, Trust};
use proto_model::limits;
use proto_model::token::is_address;
use proto_wire::peer::admission_client::AdmissionClient;
use proto_wire::peer::{JoinRequest, JoinResponse};
use serde::{Deserialize, Serialize};
use tonic::{Response, Status};

use crate::identity::{self, Error, Keys};
use crate::storage::DataDir;

const PREFIX: &str = "drvr1.";

/// Everything a new replica needs to join. Encoded as `drvr1.` followed by base64url JSON.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaToken {
    /// Addresses of the existing replicas, as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// The only CA certificate to trust, in PEM.
    pub ca: String,
    pub id: String,
    pub secret: String,
}

impl ReplicaToken {
    pub fn encode(&self) -> String {
        // Serializing to memory cannot fail, and an empty result would be rejected on parsing.
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(serde_json::to_vec(self).unwrap_or_default()))
    }

    /// Ignores surrounding whitespace.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let body = text.trim().strip_prefix(PREFIX).filter(|body| body.len() <= limits::JOIN_TOKEN_BYTES_MAX);
        let json = body.and_then(|body| URL_SAFE_NO_PAD.decode(body).ok());
        let token: Option<Self> = json.and_then(|json| serde_json::from_slice(&json).ok());
        let is_valid = |token: &Self| !token.addresses.is_empty() && token.addresses.iter().all(|one| is_address(one));
        token.filter(is_valid).ok_or(Error::BadToken)
    }
}

/// Creates the data directory of a joining replica and returns the hub id. After an interruption, remove the directory
/// and use a new token.
pub async fn join(
    dir: &DataDir,
    advertise: &[String],
    peer_address: Option<&str>,
    token: &ReplicaToken,
) -> Result<String, Error> {
    let advertised = identity::begin(dir, advertise)?;
    let address = peer_address.map_or(advertised, str::to_owned);
    let replica = crate::storage::state_machine::create_joining_log(dir).await?;
    let request = JoinRequest { token_id: token.id.clone(), secret: token.secret.clone(), replica, address };
    let mut reasons = Vec::new();
    for address in &token.addresses {
        match call_join(address, token, request.clone()).await {
            Ok(response) => {
                let JoinResponse { hub_id, roots, authority_key, mac_key } = response;
                let keys = Keys { authority: authority_key.to_vec().into(), mac: mac_key.to_vec().into() };
                identity::finish(dir, &hub_id, advertise, &roots, &keys, &SealingKey::create(&dir.sealing_key())?)?;
                return Ok(hub_id);
            }
            Err(status) => reasons.push(format!("{address}: {}", status.message())),
        }
    }
    Err(Error::NotAdmitted(reasons.join("; ")))
}

async fn call_join(address: &str, token: &ReplicaToken, request: JoinRequest) -> Result<JoinResponse, Status> {
    let tls = Tls::new(Trust::Roots(&token.ca), None).map_err(|error| Status::invalid_argument(error.to_string()))?;
    let dialer = Dialer::new(address, tls, std::time::Duration::from_secs(limits::RELAY_SECS_MAX));
    let channel = Box::pin(dialer.connect(|endpoint| endpoint)).await;
    // The caller adds the address.
    let channel = channel.map_err(|error| Status::unavailable(error.reason()))?;
    super::with_timeout(AdmissionClient::new(channel).join(request)).await.map(Response::into_inner)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn token_round_trips_and_rejects_damage() {
        let token = ReplicaToken {
            addresses: vec!["hub-1:7443".into()],
            ca: "PEM".into(),
            id: "t".into(),
            secret: "swordfish".into(),
        };
        let text = token.encode();
        assert_eq!(ReplicaToken::parse(&format!(" {text}\n")).unwrap().id, "t");
        assert!(ReplicaToken::parse(&text[..text.len() - 5]).is_err() && ReplicaToken::parse("drv1.x").is_err());
        let without_port = ReplicaToken { addresses: vec!["hub-1".into()], ..token };
        assert!(ReplicaToken::parse(&without_port.encode()).is_err());
    }
}
