//! Joins a new replica to a hub, by exchanging a replica token for the hub's keys.

use hub_store::SealingKey;
use proto_dial::{Dialer, Tls, Trust};
use proto_model::replica_token::ReplicaToken;
use proto_wire::peer::admission_client::AdmissionClient;
use proto_wire::peer::{JoinRequest, JoinResponse};
use tonic::{Response, Status};

use crate::identity::{self, Error, Keys};
use crate::limits;
use crate::storage::DataDir;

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
                let JoinResponse { hub_id, roots, authority_key, mac_key, rotated_ca } = response;
                if !rotated_ca.is_empty() {
                    let unreadable =
                        |error: serde_json::Error| Error::BadPem("the hub's rotated CA", error.to_string());
                    identity::rotated::write(dir, &serde_json::from_slice(&rotated_ca).map_err(unreadable)?)?;
                }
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
    let tls = Tls::new(Trust::Roots(&token.ca), None)
        .map(Tls::with_priority)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let dialer = Dialer::new(address, tls, std::time::Duration::from_secs(limits::RELAY_SECS_MAX));
    let channel = Box::pin(dialer.connect(|endpoint| endpoint)).await;
    // The caller adds the address.
    let channel = channel.map_err(|error| Status::unavailable(error.reason()))?;
    super::with_timeout(AdmissionClient::new(channel).join(request)).await.map(Response::into_inner)
}
