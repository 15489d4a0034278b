//! Carries bootstrap calls over mutual TLS, with one key that all replicas derive from their shared secret.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use proto_model::limits;
use proto_wire::peer::InviteRequest;
use proto_wire::peer::bootstrap_client::BootstrapClient;
use proto_wire::peer::bootstrap_server::{Bootstrap, BootstrapServer};
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use rustls_pki_types::PrivatePkcs8KeyDer;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig};
use tracing::error;
use zeroize::Zeroizing;

use super::Answer;

const TLS_NAME: &str = "drover-hub-bootstrap";
/// The PKCS #8 encoding of an Ed25519 key, up to its 32-byte seed (RFC 8410).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const TIMEOUT: Duration = Duration::from_secs(limits::REPLICA_RESPONSE_SECS_MAX);

/// A self-signed certificate that is both each side's identity and the only one it trusts.
pub(crate) struct SharedSecret {
    certificate: Certificate,
    identity: Identity,
}

impl SharedSecret {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let read = std::fs::read(path).with_context(|| format!("read the bootstrap secret {}", path.display()));
        let (text, min) = (Zeroizing::new(read?), limits::BOOTSTRAP_SECRET_BYTES_MIN);
        let secret = text.trim_ascii();
        ensure!(
            secret.len() >= min,
            "the bootstrap secret {} is shorter than {min} bytes; create one with `openssl rand -hex 32`",
            path.display()
        );
        let seed = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"drover bootstrap key");
        let der = Zeroizing::new([PKCS8_PREFIX, seed.as_ref()].concat());
        let key = KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(der.as_slice()), &PKCS_ED25519)?;
        let certificate = CertificateParams::new([TLS_NAME.to_owned()])?.self_signed(&key)?.pem();
        let identity = Identity::from_pem(&certificate, key.serialize_pem());
        Ok(Self { certificate: Certificate::from_pem(certificate), identity })
    }

    /// Binds `address`, and returns the future that serves it.
    pub(crate) async fn serve<S: Bootstrap>(
        &self,
        address: SocketAddr,
        service: S,
    ) -> Result<impl Future<Output = ()> + Send + use<S>> {
        let listener = TcpListener::bind(address).await.with_context(|| format!("listen for replicas on {address}"))?;
        let tls = ServerTlsConfig::new().identity(self.identity.clone()).client_ca_root(self.certificate.clone());
        let service = BootstrapServer::new(service).max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX);
        let router = Server::builder().tls_config(tls.timeout(TIMEOUT))?.add_service(service);
        Ok(async move {
            if let Err(error) = router.serve_with_incoming(TcpListenerStream::new(listener)).await {
                error!(%error, %address, "the bootstrap listener failed");
            }
        })
    }

    pub(super) async fn invite(&self, peer: &str, request: InviteRequest) -> Answer {
        let call = async {
            let tls = ClientTlsConfig::new().ca_certificate(self.certificate.clone()).identity(self.identity.clone());
            let endpoint = Endpoint::from_shared(format!("https://{peer}"))?.tls_config(tls.domain_name(TLS_NAME))?;
            let response = BootstrapClient::new(endpoint.connect().await?).invite(request).await;
            response.map_err(|status| anyhow::Error::msg(status.message().to_owned()))
        };
        match tokio::time::timeout(TIMEOUT, call).await {
            Ok(Ok(response)) => Ok(Some(response.into_inner().token).filter(|token| !token.is_empty())),
            Ok(Err(error)) if error.root_cause().to_string().contains("invalid peer certificate") => Err(format!(
                "{peer} has a different bootstrap secret; give all replicas the same one, and restart those that \
                 started with another"
            )),
            Ok(Err(error)) => Err(format!("{peer}: {}", error.root_cause())),
            Err(_) => Err(format!("{peer} did not answer within {} s", TIMEOUT.as_secs())),
        }
    }
}
