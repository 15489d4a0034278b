//! Client of the hub's Enroll service: joins with a token and renews an expired certificate.

use std::time::Duration;

use proto_dial::Tls;
use proto_model::token::JoinToken;
use proto_model::{Digest, limits};
use proto_wire::enroll::enroll_client::EnrollClient;
use proto_wire::enroll::{JoinRequest, JoinResponse, RenewRequest};
use tonic::Status;
use tonic::transport::Channel;

use crate::hub::channel::Candidates;
use crate::hub::tls;
use crate::identity::roots;
use crate::identity::state_dir::DirError;
use crate::identity::store::{Enrollment, Identity, Validity, certificates};

#[derive(Debug, thiserror::Error)]
pub(crate) enum EnrollError {
    /// The hub is unreachable, or its CA is not the expected one.
    #[error(transparent)]
    Connect(#[from] proto_dial::Error),
    #[error("the hub rejected enrollment: {}", .0.message())]
    Refused(Status),
    #[error("timed out waiting for the hub to issue a certificate")]
    TimedOut,
    #[error("invalid enrollment response from the hub: {0}")]
    InvalidResponse(&'static str),
    #[error("cannot use the stored certificates: {0}")]
    Tls(#[from] rustls::Error),
    #[error(transparent)]
    StateDir(#[from] DirError),
}

/// Exchanges the token for a certificate for the spoke's key. Safe to retry: the same token and key yield another
/// certificate.
pub(crate) async fn join(identity: &mut Identity, token: &JoinToken, hub: &mut Candidates) -> Result<(), EnrollError> {
    let request = JoinRequest {
        token_id: token.id.clone(),
        secret: token.secret.clone(),
        cluster: identity.cluster().to_owned(),
        csr: identity.signing_request().map_err(DirError::from)?.into(),
    };
    let mut client = client(hub, tls::joining(token.ca, identity.clock())?).await?;
    let response = answer(Box::pin(client.join(request))).await?;
    let response = validate(identity, &response)?;
    if !certificates(&response.roots).iter().any(|root| Digest::of(root) == token.ca) {
        return Err(EnrollError::InvalidResponse("its roots do not include the token's CA"));
    }
    let before = identity.enrollment();
    if before.is_some_and(|before| before.hub_id != response.hub_id) {
        return Err(EnrollError::InvalidResponse("it comes from a different hub"));
    }
    let roots = roots::updated(before.map_or("", |before| &before.roots), &response.roots, &response.certificates);
    identity.save(Enrollment {
        cluster: identity.cluster().to_owned(),
        roots,
        addresses: token.addresses.clone(),
        token_id: token.id.clone(),
        ..response
    })?;
    Ok(())
}

/// Renews a certificate that has expired or is from the old CA, by proving possession of its key.
pub(crate) async fn renew(identity: &mut Identity, hub: &mut Candidates) -> Result<(), EnrollError> {
    let Some(current) = identity.enrollment().cloned() else {
        return Err(EnrollError::InvalidResponse("there is no certificate to renew"));
    };
    let request = RenewRequest {
        certificate: current.next.as_ref().unwrap_or(&current.certificates).clone().into(),
        csr: identity.signing_request().map_err(DirError::from)?.into(),
    };
    let mut client = client(hub, tls::enrolled(&current.roots, None, identity.clock())?).await?;
    let response = answer(Box::pin(client.renew(request))).await?;
    let response = validate(identity, &response)?;
    if response.hub_id != current.hub_id {
        return Err(EnrollError::InvalidResponse("it comes from a different hub"));
    }
    let Enrollment { certificates, roots, incarnation, .. } = response;
    let roots = roots::updated(&current.roots, &roots, &certificates);
    identity.save(Enrollment { certificates, roots, incarnation, next: None, ..current })?;
    identity.clock().record_renewal();
    Ok(())
}

type Client = EnrollClient<Channel>;

async fn client(hub: &mut Candidates, tls: Tls) -> Result<Client, EnrollError> {
    let channel = hub.connect(tls).await?;
    Ok(EnrollClient::new(channel).max_decoding_message_size(limits::CONTROL_MESSAGE_BYTES_MAX))
}

/// A replica that hangs must not keep the spoke from the others.
async fn answer(
    call: impl Future<Output = tonic::Result<tonic::Response<JoinResponse>>>,
) -> Result<JoinResponse, EnrollError> {
    let answered = tokio::time::timeout(Duration::from_secs(limits::WELCOME_SECS_MAX), call).await;
    Ok(answered.map_err(|_| EnrollError::TimedOut)?.map_err(EnrollError::Refused)?.into_inner())
}

/// Validates a response and converts it. The fields that come from the request are left empty.
fn validate(identity: &Identity, response: &JoinResponse) -> Result<Enrollment, EnrollError> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap_or_default();
    let (chain, roots) = (text(&response.certificates), text(&response.roots));
    if !identity.owns(&chain) || Validity::of(&chain).is_none() {
        return Err(EnrollError::InvalidResponse("its certificate is not for this spoke's key"));
    }
    if certificates(&roots).is_empty() {
        return Err(EnrollError::InvalidResponse("it contains no CA certificate"));
    }
    if response.hub_id.is_empty() {
        return Err(EnrollError::InvalidResponse("it contains no hub id"));
    }
    Ok(Enrollment {
        cluster: String::new(),
        hub_id: response.hub_id.clone(),
        incarnation: response.incarnation,
        addresses: Vec::new(),
        certificates: chain,
        next: None,
        roots,
        token_id: String::new(),
    })
}
