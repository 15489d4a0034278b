//! Carries bootstrap calls over mutual TLS, with one key that all replicas derive from their shared secret.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use hub_listener::{Listener, Pool, Slot};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use proto_wire::peer::InviteRequest;
use proto_wire::peer::bootstrap_client::BootstrapClient;
use proto_wire::peer::bootstrap_server::{Bootstrap, BootstrapServer};
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};
use tracing::debug;
use zeroize::Zeroizing;

use super::Answer;
use crate::limits;
use crate::runtime::spawn;

const TLS_NAME: &str = "drover-hub-bootstrap";
/// The PKCS #8 encoding of an Ed25519 key, up to its 32-byte seed (RFC 8410).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const TIMEOUT: Duration = Duration::from_secs(limits::REPLICA_RESPONSE_SECS_MAX);

/// A self-signed certificate that is both each side's identity and the only one it trusts.
pub(crate) struct SharedSecret {
    certificate: Certificate,
    identity: Identity,
    acceptor: TlsAcceptor,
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
        let certificate = CertificateParams::new([TLS_NAME.to_owned()])?.self_signed(&key)?;
        let acceptor = acceptor(certificate.der(), &key)?;
        let identity = Identity::from_pem(certificate.pem(), key.serialize_pem());
        Ok(Self { certificate: Certificate::from_pem(certificate.pem()), identity, acceptor })
    }

    /// Binds `address`, and returns the future that serves it.
    pub(crate) fn serve<S: Bootstrap>(
        &self,
        address: SocketAddr,
        service: S,
    ) -> Result<impl Future<Output = ()> + Send + use<S>> {
        let socket = hub_listener::bind(address).with_context(|| format!("listen for replicas on {address}"))?;
        let pool = Pool::new(limits::BOOTSTRAP_HANDSHAKES_MAX, Duration::from_millis(limits::BOOTSTRAP_GRACE_MILLIS));
        let (mut listener, acceptor) = (Listener::new(socket, pool), self.acceptor.clone());
        let service = BootstrapServer::new(service).max_decoding_message_size(limits::ENROL_MESSAGE_BYTES_MAX);
        Ok(async move {
            loop {
                let (socket, address, slot) = listener.accept().await;
                let served = Box::pin(connection(socket, slot, acceptor.clone(), service.clone()));
                spawn(async move {
                    if let Err(error) = served.await {
                        debug!(%address, %error, "bootstrap connection failed");
                    }
                });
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
        match timeout(TIMEOUT, call).await {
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

fn acceptor(certificate: &CertificateDer<'static>, key: &KeyPair) -> Result<TlsAcceptor> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone())?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider)).build()?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(vec![certificate.clone()], PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

async fn connection<S: Bootstrap>(
    socket: TcpStream,
    slot: Slot,
    acceptor: TlsAcceptor,
    service: BootstrapServer<S>,
) -> Result<()> {
    let handshake = timeout(Duration::from_secs(limits::TLS_HANDSHAKE_SECS_MAX), acceptor.accept(socket));
    let stream = slot.run(handshake).await.context("closed to make room for another handshake")???;
    slot.release();
    let mut http = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    http.max_concurrent_streams(limits::STREAMS_PER_CONNECTION_MAX).max_header_list_size(limits::HEADER_BYTES_MAX);
    let served = http.serve_connection(TokioIo::new(stream), TowerToHyperService::new(service));
    Ok(timeout(Duration::from_secs(limits::BOOTSTRAP_CONNECTION_SECS_MAX), served).await??)
}
