//! The hub's certificate authority. Issues P-256 certificates for spokes, operators, replicas and the server.

mod intermediate;
mod rotation;
mod signer;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use hub_core::state::command::CaKeys;
use proto_model::Digest;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::spiffe::Name;
use super::{Error, Peer};
use crate::limits;
use signer::{Signer, certificate_pem};

pub use intermediate::{Intermediate, Unfit};
pub use proto_dial::SERVER_NAME;

pub struct Authority {
    hub_id: String,
    signer: Signer,
    key_pem: Zeroizing<String>,
    roots_pem: String,
    /// All trusted CAs; the first one signs.
    roots: Vec<CertificateDer<'static>>,
    /// The number of rotations before this CA.
    serial: u32,
    /// Set during the overlap of a rotation.
    previous: Option<Box<rotation::Previous>>,
    sealed: Option<CaKeys>,
}

#[derive(Clone, Debug)]
pub struct ServerCertificate {
    pub key: Arc<CertifiedKey>,
    /// The end of its regular lifetime. It ends earlier if the CA does, which no renewal changes.
    pub not_after: SystemTime,
}

impl Authority {
    /// Creates a CA. Also returns its private key in PEM, for the caller to encrypt.
    pub fn create(hub_id: &str, now: SystemTime) -> Result<(Self, Zeroizing<String>), Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let key_pem = Zeroizing::new(key.serialize_pem());
        let certificate = ca_params(&format!("Drover hub {hub_id}"), now).self_signed(&key)?;
        Ok((Self::load(hub_id, certificate.pem(), &key_pem)?, key_pem))
    }

    /// Only the first certificate in `pem` is trusted. Any others are its issuers.
    pub fn load(hub_id: &str, pem: String, key_pem: &str) -> Result<Self, Error> {
        let root = CertificateDer::from_pem_slice(pem.as_bytes())
            .map_err(|error| Error::BadPem("the CA's certificate", error.to_string()))?;
        Ok(Self {
            hub_id: hub_id.to_owned(),
            signer: Signer::new(&root, KeyPair::from_pem(key_pem)?)?,
            key_pem: Zeroizing::new(key_pem.to_owned()),
            roots_pem: certificate_pem(&root),
            roots: vec![root],
            serial: 0,
            previous: None,
            sealed: None,
        })
    }

    /// The name of the CA that issued this one. `None` if it is self-signed.
    pub fn parent(&self) -> Option<&str> {
        self.signer.parent.as_deref()
    }

    /// No certificate of this CA is valid for longer.
    pub fn expiry(&self) -> SystemTime {
        self.signer.not_after.into()
    }

    pub fn is_expiring(&self, now: SystemTime) -> bool {
        self.expiry() <= now + Duration::from_secs(limits::CA_EXPIRY_WARNING_SECS)
    }

    pub fn check_expiry(&self, now: SystemTime) -> Result<(), Error> {
        if now < self.expiry() { Ok(()) } else { Err(Error::Expired(self.expiry())) }
    }

    /// Logs it if the CA has expired or soon will.
    pub fn log_expiry(&self, now: SystemTime) {
        if let Err(error) = self.check_expiry(now) {
            tracing::error!("{error}");
        } else if self.is_expiring(now) {
            tracing::warn!(
                "the hub's CA expires on {}, and then nobody can connect; replace it with `drover hub rotate-ca`",
                super::utc(self.expiry())
            );
        }
    }

    pub fn hub_id(&self) -> &str {
        &self.hub_id
    }

    pub(super) fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// The CA that new clients should trust.
    pub fn roots_pem(&self) -> &str {
        &self.roots_pem
    }

    pub fn roots(&self) -> &[CertificateDer<'static>] {
        &self.roots
    }

    /// SHA-256 of the signing certificate, which join tokens pin.
    pub fn digest(&self) -> Digest {
        self.roots.first().map_or(Digest::of(b""), |root| Digest::of(root))
    }

    /// Signs a client's key. Everything in the request except the key is ignored.
    pub fn sign(&self, request: &Request, name: &Name, now: SystemTime) -> Result<String, Error> {
        Ok(certificate_pem(&self.signer.sign(self.client_params(name, now)?, &request.params.public_key, None)?))
    }

    /// Like [`Self::sign`], with a chosen end of validity.
    pub fn sign_until(
        &self,
        request: &Request,
        name: &Name,
        now: SystemTime,
        end: SystemTime,
    ) -> Result<String, Error> {
        let mut params = self.client_params(name, now)?;
        params.not_after = OffsetDateTime::from(end);
        Ok(certificate_pem(&self.signer.sign(params, &request.params.public_key, None)?))
    }

    /// Generates a client key and certificate. Returns the certificate and the key, in PEM.
    pub fn issue(&self, name: &Name, now: SystemTime) -> Result<(String, Zeroizing<String>), Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = self.signer.sign(self.client_params(name, now)?, &key, None)?;
        // The leader must reach a replica that does not know the new CA yet, to send it the log.
        let previous = self.previous.as_ref().filter(|_| matches!(name, Name::Replica(_)));
        let chain = certificate_pem(&certificate) + previous.map_or("", |previous| &previous.cross_pem);
        Ok((chain, Zeroizing::new(key.serialize_pem())))
    }

    /// Issues a server certificate for `hosts` (DNS names or IP addresses) and [`SERVER_NAME`]. It leaves out the hosts
    /// that an intermediate's name constraints exclude, because one such name would make it invalid for all.
    pub fn server(&self, hosts: &[String], now: SystemTime) -> Result<ServerCertificate, Error> {
        let mut permitted = Vec::new();
        for host in std::iter::once("localhost").chain(hosts.iter().map(String::as_str)) {
            if self.permits(host, now)? {
                permitted.push(host);
            }
        }
        let not_after = now + Duration::from_secs(limits::SERVER_CERTIFICATE_SECS);
        Ok(ServerCertificate { key: self.server_for(&permitted, now)?, not_after })
    }

    fn server_for(&self, hosts: &[&str], now: SystemTime) -> Result<Arc<CertifiedKey>, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = params(SERVER_NAME, now, limits::SERVER_CERTIFICATE_SECS);
        // Valid since the CA is, so that a spoke whose clock is behind can connect and receive its time settings.
        let roots = self.roots.iter().filter_map(|root| x509_parser::parse_x509_certificate(root).ok());
        params.not_before =
            roots.map(|(_, root)| root.validity().not_before.to_datetime()).fold(params.not_before, Ord::min);
        for &host in [SERVER_NAME].iter().chain(hosts) {
            let name = match host.parse() {
                Ok(address) => SanType::IpAddress(address),
                Err(_) => SanType::DnsName(host.try_into().map_err(|_| Error::BadHost(host.to_owned()))?),
            };
            if !params.subject_alt_names.contains(&name) {
                params.subject_alt_names.push(name);
            }
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        certified(self.signer.sign(params, &key, None)?, self.issuers(), &key)
    }

    /// Parses a certificate and checks that this CA signed it. Does not check expiry.
    pub fn read(&self, pem: &[u8]) -> Result<Peer, Error> {
        let bad = |reason: String| Error::BadPem("the certificate", reason);
        let der = CertificateDer::from_pem_slice(pem).map_err(|error| bad(error.to_string()))?;
        x509_parser::parse_x509_certificate(&der).map_err(|error| bad(error.to_string()))?;
        let ca_serial = self.issuer_of(&der).ok_or_else(|| bad("it was signed by a different CA".into()))?;
        let peer = Peer::of(&[der], &self.hub_id).ok_or_else(|| bad("it has no identity in this hub".into()))?;
        Ok(Peer { ca_serial, ..peer })
    }

    /// The certificates that follow the server's in its chain.
    fn issuers(&self) -> Vec<CertificateDer<'static>> {
        let own = self.roots.iter().take(1);
        let Some(previous) = &self.previous else { return own.cloned().collect() };
        let old = std::iter::once(&previous.cross).chain(&previous.authority.roots);
        // OpenSSL follows only the first issuer that fits. Between two intermediates that should lead to the company's
        // root, because the old one's path length usually forbids the cross-certificate.
        if self.parent().is_some() && previous.authority.parent().is_some() {
            own.chain(old).cloned().collect()
        } else {
            old.chain(own).cloned().collect()
        }
    }

    fn client_params(&self, name: &Name, now: SystemTime) -> Result<CertificateParams, Error> {
        let common_name = name.common_name();
        let secs = match name {
            Name::Cluster(_) => limits::CERTIFICATE_SECS,
            Name::Operator { .. } => limits::OPERATOR_CERTIFICATE_SECS,
            Name::Replica(_) => limits::SERVER_CERTIFICATE_SECS,
        };
        if !super::spiffe::is_valid_name(&common_name) {
            return Err(Error::BadName(common_name));
        }
        let mut params = params(&common_name, now, secs);
        let uri = name.uri(&self.hub_id);
        params.subject_alt_names =
            vec![SanType::URI(uri.as_str().try_into().map_err(|_| Error::BadName(common_name.clone()))?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        Ok(params)
    }
}

/// A certificate signing request with a verified signature, which proves that the sender has the private key.
pub struct Request {
    params: CertificateSigningRequestParams,
    key: Digest,
}

impl Request {
    /// Parses a PEM request and checks that it is signed by its own P-256 key.
    pub fn parse(pem: &[u8]) -> Result<Self, Error> {
        let der = CertificateSigningRequestDer::from_pem_slice(pem)
            .map_err(|error| Error::BadPem("the signing request", error.to_string()))?;
        let params = CertificateSigningRequestParams::from_der(&der)?;
        if params.public_key.algorithm() != &PKCS_ECDSA_P256_SHA256 {
            return Err(Error::BadKey);
        }
        use x509_parser::prelude::FromDer as _;
        let (_, parsed) = x509_parser::certification_request::X509CertificationRequest::from_der(&der)
            .map_err(|error| Error::BadPem("the signing request", error.to_string()))?;
        let key = Digest::of(parsed.certification_request_info.subject_pki.raw);
        Ok(Self { params, key })
    }

    /// SHA-256 of the public key's SubjectPublicKeyInfo.
    pub fn key(&self) -> Digest {
        self.key
    }
}

fn params(common_name: &str, now: SystemTime, secs: u64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = OffsetDateTime::from(now - Duration::from_secs(limits::CERTIFICATE_BACKDATE_SECS));
    params.not_after = OffsetDateTime::from(now + Duration::from_secs(secs));
    params
}

fn ca_params(common_name: &str, now: SystemTime) -> CertificateParams {
    let mut params = params(common_name, now, limits::AUTHORITY_CERTIFICATE_SECS);
    // The one intermediate is the cross-certificate of a rotation.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

// The chain includes the CA certificate, because a joining spoke knows only its digest.
fn certified(
    certificate: CertificateDer<'static>,
    issuers: Vec<CertificateDer<'static>>,
    key: &KeyPair,
) -> Result<Arc<CertifiedKey>, Error> {
    let der = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let signer = any_supported_type(&der).map_err(|error| Error::Tls(error.to_string()))?;
    let chain = std::iter::once(certificate).chain(issuers).collect();
    Ok(Arc::new(CertifiedKey::new(chain, signer)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use super::*;

    fn request(key: &KeyPair) -> Request {
        let pem = CertificateParams::default().serialize_request(key).unwrap().pem().unwrap();
        Request::parse(pem.as_bytes()).unwrap()
    }

    #[test]
    fn signed_certificate_has_cluster_name_and_requested_key() {
        let now = SystemTime::now();
        let (authority, key_pem) = Authority::create("ab12", now).unwrap();
        let loaded = Authority::load("ab12", authority.roots_pem().to_owned(), &key_pem).unwrap();
        assert_eq!(loaded.digest(), authority.digest());
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let request = request(&key);
        let pem = loaded.sign(&request, &Name::Cluster("edge-1".into()), now).unwrap();
        let chain = vec![CertificateDer::from_pem_slice(pem.as_bytes()).unwrap()];
        let peer = Peer::of(&chain, "ab12").unwrap();
        assert_eq!(peer.name, Name::Cluster("edge-1".into()));
        assert_eq!(peer.key, request.key());
        assert!(peer.is_valid_at(now));
        let end = now + Duration::from_secs(limits::CERTIFICATE_SECS + 1);
        assert!(!peer.is_valid_at(end));
        assert!(Peer::of(&chain, "ab13").is_none());
        // Only the issuing CA accepts it.
        assert_eq!(authority.read(pem.as_bytes()).unwrap(), peer);
        let (other, _) = Authority::create("ab12", now).unwrap();
        assert!(matches!(other.read(pem.as_bytes()), Err(Error::BadPem(..))));
    }

    #[test]
    fn rejects_invalid_signing_requests() {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let request = CertificateParams::default().serialize_request(&key).unwrap();
        let mut der = request.der().to_vec();
        let last = der.len() - 1;
        der[last] ^= 1;
        assert!(CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(der)).is_err());
        assert!(matches!(Request::parse(b"nonsense"), Err(Error::BadPem(..))));
        let other = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        let pem = CertificateParams::default().serialize_request(&other).unwrap().pem().unwrap();
        assert!(matches!(Request::parse(pem.as_bytes()), Err(Error::BadKey)));
    }

    #[test]
    fn server_hosts_must_be_names_or_addresses() {
        let now = SystemTime::now();
        let (authority, _) = Authority::create("ab12", now).unwrap();
        let hosts = ["127.0.0.1".to_owned(), "hub.example.com".to_owned()];
        assert!(authority.server(&hosts, now).unwrap().not_after > now);
        assert!(matches!(authority.server(&["hüb".to_owned()], now), Err(Error::BadHost(_))));
    }
}
