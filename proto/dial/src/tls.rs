//! TLS to a hub. The handshake announces the dialled host (SNI), so that routers can select a backend, and verifies
//! [`SERVER_NAME`] against the hub's own CA, so that the hub's addresses can change.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use proto_model::Digest;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ClientConfig, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, RootCertStore, SignatureScheme};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::address::Address;
use crate::error::{Error, Step, timed_out};
use crate::known_time::{KnownTimeVerifier, TimeSource};
use crate::tunnel::Transport;
use crate::{PRIORITY_PROTOCOL, SERVER_NAME, keepalive};

pub(crate) const CHECK_CLOCK: &str = "check the clocks of this machine and of the hub";
const CHECK_SERVER: &str = "the server is not this hub; check the address, and that load balancers and proxies pass \
                            TLS through instead of terminating it, or else use a wss:// address";
const CHECK_PREAMBLE: &str = "the server could not read the handshake; turn off the PROXY protocol on the load balancer, \
                              and check that the address is the hub's";
pub(crate) const CHECK_BACKEND: &str =
    "check that the hub is running, and that load balancers and firewalls pass TLS for this host name (SNI) to it";

/// The CAs that may have signed the hub's certificate.
#[derive(Clone, Copy, Debug)]
pub enum Trust<'a> {
    /// One or more certificates, in PEM.
    Roots(&'a str),
    /// The CA with this digest, which the server must include in its chain. A join token holds only the digest.
    Digest(Digest),
}

/// A client certificate and its key.
pub struct Identity<'a> {
    pub chain_pem: &'a str,
    pub key: PrivateKeyDer<'static>,
}

impl<'a> Identity<'a> {
    pub fn from_pem(chain_pem: &'a str, key_pem: &str) -> Result<Self, rustls::Error> {
        // The parser's message is left out because it could quote the key.
        let key = PrivateKeyDer::from_pem_slice(key_pem.as_bytes());
        Ok(Self { chain_pem, key: key.map_err(|_| rustls::Error::General("the private key is not valid PEM".into()))? })
    }
}

/// A client configuration. Clones share their session tickets.
#[derive(Clone, Debug)]
pub struct Tls {
    config: Arc<ClientConfig>,
    verifier: Arc<HubVerifier>,
    pub(crate) time_source: Option<Arc<dyn TimeSource>>,
    pub(crate) keepalive: Option<Duration>,
}

impl Tls {
    pub fn new(trust: Trust<'_>, identity: Option<Identity<'_>>) -> Result<Self, rustls::Error> {
        let verifier = Arc::new(HubVerifier::new(trust)?);
        let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone());
        let mut config = match identity {
            None => builder.with_no_client_auth(),
            Some(Identity { chain_pem, key }) => builder.with_client_auth_cert(certificates(chain_pem)?, key)?,
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Self { config: Arc::new(config), verifier, time_source: None, keepalive: None })
    }

    /// For operators and replicas; see [`PRIORITY_PROTOCOL`].
    #[must_use]
    pub fn with_priority(mut self) -> Self {
        Arc::make_mut(&mut self.config).alpn_protocols.push(PRIORITY_PROTOCOL.to_vec());
        self
    }

    /// Both ends ping an idle connection at this interval. A hub grants that only to spokes.
    #[must_use]
    pub fn with_keepalive(mut self, interval: Duration) -> Self {
        Arc::make_mut(&mut self.config).alpn_protocols.push(keepalive::protocol(interval));
        Self { keepalive: Some(interval), ..self }
    }

    /// Uses `source` where the machine's clock rejects a certificate, including the outer one of a WebSocket.
    #[must_use]
    pub fn with_time_source(mut self, source: Arc<dyn TimeSource>) -> Self {
        let verifier = KnownTimeVerifier { inner: self.verifier.clone(), source: Arc::clone(&source) };
        Arc::make_mut(&mut self.config).dangerous().set_certificate_verifier(Arc::new(verifier));
        Self { time_source: Some(source), ..self }
    }

    #[must_use]
    pub fn connector(&self) -> TlsConnector {
        TlsConnector::from(Arc::clone(&self.config))
    }

    pub(crate) async fn handshake(
        &self,
        address: &Address,
        stream: Transport,
        limit: Duration,
    ) -> Result<TlsStream<Transport>, Error> {
        let failed = |cause: String, hint| Error::new(address, Step::Tls, cause, hint);
        let name = announced_name(&address.host).map_err(|error| failed(error.to_string(), CHECK_BACKEND))?;
        let handshake = Box::pin(self.connector().connect(name, stream));
        let stream = timeout(limit, handshake).await.map_err(|_| failed(timed_out(limit), CHECK_BACKEND))?;
        stream.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => failed("the server closed the connection".into(), CHECK_BACKEND),
            _ => failed(error.to_string(), hint(&error)),
        })
    }
}

/// SNI cannot carry an IP address, so a router then sees [`SERVER_NAME`].
fn announced_name(host: &str) -> Result<ServerName<'static>, rustls::Error> {
    match ServerName::try_from(host.to_owned()) {
        Ok(name @ ServerName::DnsName(_)) => Ok(name),
        _ => hub_name(),
    }
}

fn hub_name() -> Result<ServerName<'static>, rustls::Error> {
    ServerName::try_from(SERVER_NAME).map_err(|error| rustls::Error::General(error.to_string()))
}

fn hint(error: &io::Error) -> &'static str {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. },
        )) => CHECK_CLOCK,
        Some(rustls::Error::AlertReceived(rustls::AlertDescription::DecodeError)) => CHECK_PREAMBLE,
        Some(_) => CHECK_SERVER,
        None => CHECK_BACKEND,
    }
}

pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, rustls::Error> {
    let parsed: Result<Vec<_>, pem::Error> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = parsed.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| rustls::Error::General("a certificate is missing or is not valid PEM".into()))
}

/// Accepts a server certificate for [`SERVER_NAME`] from a trusted CA, whichever host was dialled.
#[derive(Debug)]
pub(crate) struct HubVerifier {
    roots: RootCertStore,
    pinned: Option<Digest>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl HubVerifier {
    pub(crate) fn new(trust: Trust<'_>) -> Result<Self, rustls::Error> {
        let (mut roots, mut pinned) = (RootCertStore::empty(), None);
        match trust {
            Trust::Roots(text) => certificates(text)?.into_iter().try_for_each(|root| roots.add(root))?,
            Trust::Digest(digest) => pinned = Some(digest),
        }
        Ok(Self { roots, pinned, algorithms: aws_lc_rs::default_provider().signature_verification_algorithms })
    }
}

impl ServerCertVerifier for HubVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _dialled: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let mut roots = self.roots.clone();
        if let Some(digest) = self.pinned {
            let ca = intermediates.iter().find(|one| Digest::of(one) == digest);
            roots.add(ca.ok_or(CertificateError::UnknownIssuer)?.clone())?;
        }
        let leaf = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, self.algorithms.all)?;
        verify_server_name(&leaf, &hub_name()?)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _leaf: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("TLS 1.2 is not supported".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

    use super::*;

    const DIALLED: &str = "hub.example.com";

    type Ca = CertifiedIssuer<'static, KeyPair>;

    fn ca() -> Ca {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    fn leaf(ca: &Ca, name: &str, usage: ExtendedKeyUsagePurpose) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.extended_key_usages = vec![usage];
        params.signed_by(&KeyPair::generate().unwrap(), ca).unwrap().der().clone()
    }

    fn accepts(trust: Trust<'_>, leaf: &CertificateDer<'_>, chain: &[&Ca]) -> bool {
        let chain: Vec<_> = chain.iter().map(|ca| ca.der().clone()).collect();
        let name = ServerName::try_from(DIALLED).unwrap();
        HubVerifier::new(trust).unwrap().verify_server_cert(leaf, &chain, &name, &[], UnixTime::now()).is_ok()
    }

    #[test]
    fn trusts_only_the_hubs_name_from_the_hubs_ca() {
        let (ours, other) = (ca(), ca());
        let (good, foreign) = (leaf(&ours, SERVER_NAME, ServerAuth), leaf(&other, SERVER_NAME, ServerAuth));
        let (pinned, pem) = (Trust::Digest(Digest::of(ours.der())), ours.pem());
        for trust in [pinned, Trust::Roots(&pem)] {
            assert!(accepts(trust, &good, &[&ours]));
            assert!(!accepts(trust, &foreign, &[&ours, &other]) && !accepts(trust, &foreign, &[&other]));
            // A spoke's certificate cannot pass as the hub's, nor can one for the dialled host alone.
            assert!(!accepts(trust, &leaf(&ours, SERVER_NAME, ClientAuth), &[&ours]));
            assert!(!accepts(trust, &leaf(&ours, DIALLED, ServerAuth), &[&ours]));
        }
        assert!(!accepts(pinned, &good, &[]));
        let both = other.pem() + &pem;
        assert!(accepts(Trust::Roots(&both), &good, &[]) && accepts(Trust::Roots(&both), &foreign, &[]));
        assert!(Tls::new(Trust::Roots(""), None).is_err());
    }

    #[test]
    fn announces_the_host_unless_it_is_an_ip_address() {
        for (host, announced) in [(DIALLED, DIALLED), ("192.0.2.1", SERVER_NAME), ("::1", SERVER_NAME)] {
            assert_eq!(announced_name(host).unwrap().to_str(), announced);
        }
    }
}
