//! TLS client configurations. An enrolled spoke trusts the hub's stored CAs; a joining spoke trusts only the CA whose
//! digest is in its token.

use std::sync::Arc;

use proto_dial::{Identity, Tls, Trust};
use proto_model::Digest;
use rustls::Error;
use rustls_pki_types::PrivatePkcs8KeyDer;

use crate::identity::hub_clock::HubClock;

/// Configuration for joining: trusts only the CA with this digest, which the server must include in its chain.
pub(crate) fn joining(ca: Digest, clock: &Arc<HubClock>) -> Result<Tls, Error> {
    Ok(Tls::new(Trust::Digest(ca), None)?.with_time_source(clock.clone()))
}

/// Configuration for an enrolled spoke: trusts the CAs in `roots` (PEM). `client_auth` is the certificate chain (PEM)
/// and key (PKCS#8 DER) to present, if any.
pub(crate) fn enrolled(roots: &str, client_auth: Option<(&str, Vec<u8>)>, clock: &Arc<HubClock>) -> Result<Tls, Error> {
    let identity =
        client_auth.map(|(chain_pem, key)| Identity { chain_pem, key: PrivatePkcs8KeyDer::from(key).into() });
    Ok(Tls::new(Trust::Roots(roots), identity)?.with_time_source(clock.clone()))
}
