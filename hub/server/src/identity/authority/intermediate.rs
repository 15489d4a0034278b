//! Makes a company's intermediate CA the hub's CA, after checking that it is fit for that.
//!
//! The intermediate itself is the trust anchor. The certificates above it are checked and then dropped, because trusting
//! the company's root would let every other CA below that root issue identities in Drover.

use std::sync::Arc;
use std::time::SystemTime;

use proto_model::time::utc;
use rcgen::KeyPair;
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, TrustAnchor, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;
use zeroize::Zeroizing;

use super::signer::{certificate_pem, has_key, is_root, parse, private_key_pem};
use super::{Authority, SERVER_NAME};
use crate::identity::{Error, Name};

/// An intermediate CA as an operator supplies it, in PEM. It has no `Debug`, which would print the key.
pub struct Intermediate {
    /// Its certificate, and optionally those above it, in any order.
    pub certificates: Zeroizing<String>,
    pub key: Zeroizing<String>,
}

/// Why an intermediate is refused. A `String` is the name of a CA; no variant holds any part of a key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unfit {
    #[error(
        "--ca-cert has no readable certificate in PEM; give the file with `BEGIN CERTIFICATE`, or convert one in DER with \
         `openssl x509 -inform der`"
    )]
    NoCertificate,
    #[error("--ca-key has no readable private key in PEM; give the file with `PRIVATE KEY` in its first line")]
    NoKey,
    #[error("--ca-key is encrypted; decrypt it with `openssl pkey -in FILE`. The hub encrypts its own copy")]
    EncryptedKey,
    #[error(
        "--ca-key has an unsupported type; use RSA with 2,048 to 8,192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519"
    )]
    UnsupportedKey,
    #[error("--ca-key belongs to no certificate in --ca-cert; give the key that the intermediate was requested with")]
    KeyMismatch,
    #[error("`{0}` is not a CA; ask for a certificate with `basicConstraints = CA:TRUE`")]
    NotACa(String),
    #[error(
        "`{0}` is a root, so every certificate below it could be an identity in Drover; ask for an intermediate that only \
         this hub uses"
    )]
    Root(String),
    #[error("`{0}` may not sign certificates; ask for one with `keyUsage = keyCertSign`")]
    NoCertSign(String),
    #[error(
        "the path length of `{ca}` is {allowed}, but this chain needs {needed}; ask a CA nearer to the root for the \
         intermediate"
    )]
    PathLength { ca: String, allowed: u32, needed: u32 },
    #[error("`{ca}` expired on {}; ask for a new one", utc(*.unix_millis))]
    Expired { ca: String, unix_millis: u64 },
    #[error("`{ca}` is not valid before {}; wait until then, or correct the hub's clock", utc(*.unix_millis))]
    NotYetValid { ca: String, unix_millis: u64 },
    #[error(
        "the extended key usage of `{0}` excludes Drover's certificates; ask for one without it, or with both serverAuth \
         and clientAuth"
    )]
    ExtendedKeyUsage(String),
    #[error(
        "the name constraints of `{0}` exclude Drover's certificates; ask for a chain that permits the hub's hosts and the \
         DNS names {SERVER_NAME} and localhost, and constrains neither URIs nor directory names"
    )]
    NameConstraints(String),
    #[error("`{ca}` has the critical extension {oid}, which Drover cannot enforce; ask for one without it")]
    CriticalExtension { ca: String, oid: String },
    #[error("TLS rejects the certificates that `{ca}` issues ({reason}); ask for one with only the usual extensions")]
    Rejected { ca: String, reason: String },
    #[error("the hub's current CA has the same key; ask for an intermediate for a new key")]
    SameKey,
}

impl Authority {
    /// `hosts` are the advertised hosts, for a trial of the server certificate.
    pub fn from_intermediate(
        hub_id: &str,
        intermediate: &Intermediate,
        hosts: &[String],
        now: SystemTime,
    ) -> Result<Self, Error> {
        let ders = CertificateDer::pem_slice_iter(without_bom(&intermediate.certificates));
        // The parser's message is left out, because the file may have the key too.
        let ders: Vec<_> = ders.collect::<Result<_, _>>().map_err(|_| Unfit::NoCertificate)?;
        let parsed = ders.iter().map(|der| parse(der).map(|certificate| Link { der, certificate }));
        let links: Vec<_> = parsed.collect::<Result<_, _>>().map_err(|_| Unfit::NoCertificate)?;
        if links.is_empty() {
            return Err(Unfit::NoCertificate.into());
        }
        let (key, key_pem) = read_key(&intermediate.key)?;
        let own = newest(&links, |certificate| has_key(certificate, &key)).ok_or(Unfit::KeyMismatch)?;
        own.check_may_issue()?;
        let chain = own.chain(&links);
        for (cas_below, link) in (0..).zip(&chain) {
            link.check_path_length(cas_below)?;
            link.check_limits(now)?;
        }
        let authority = Self::load(hub_id, certificate_pem(own.der), &key_pem)?;
        authority.try_out(own, &chain, hosts, now)?;
        Ok(authority)
    }

    /// Verifies a server's and a client's certificate as TLS will, under the name constraints of each CA in `chain`.
    fn try_out(&self, own: &Link<'_>, chain: &[&Link<'_>], hosts: &[String], now: SystemTime) -> Result<(), Error> {
        let server = self.server(hosts, now)?;
        let (client, _) = self.issue(&Name::Replica(0), now)?;
        let client =
            CertificateDer::from_pem_slice(client.as_bytes()).map_err(|error| Error::Tls(error.to_string()))?;
        let verify = |anchor: &TrustAnchor<'static>| {
            verify_server(anchor, &server.key.cert, now).and_then(|()| verify_client(anchor, &client, now))
        };
        let rejected = |error: rustls::Error| Unfit::Rejected { ca: own.name(), reason: error.to_string() };
        let unconstrained = TrustAnchor { name_constraints: None, ..anchor(own.der).map_err(rejected)? };
        verify(&unconstrained).map_err(rejected)?;
        for link in chain {
            let name_constraints = anchor(link.der).map_err(rejected)?.name_constraints;
            verify(&TrustAnchor { name_constraints, ..unconstrained.clone() })
                .map_err(|_| Unfit::NameConstraints(link.name()))?;
        }
        Ok(())
    }

    /// Whether the name constraints of the trusted CAs allow a server certificate for `host`.
    pub(super) fn permits(&self, host: &str, now: SystemTime) -> Result<bool, Error> {
        let anchors = self.roots.iter().filter_map(|root| anchor(root).ok());
        for constrained in anchors.filter(|anchor| anchor.name_constraints.is_some()) {
            if verify_server(&constrained, &self.server_for(&[host], now)?.cert, now).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// One of the supplied certificates.
struct Link<'a> {
    der: &'a CertificateDer<'static>,
    certificate: X509Certificate<'a>,
}

impl Link<'_> {
    fn name(&self) -> String {
        self.certificate.subject().to_string()
    }

    fn check_may_issue(&self) -> Result<(), Unfit> {
        if !self.certificate.is_ca() {
            return Err(Unfit::NotACa(self.name()));
        }
        if is_root(&self.certificate) {
            return Err(Unfit::Root(self.name()));
        }
        // Without the extension, every usage is allowed.
        match self.certificate.key_usage() {
            Ok(None) => Ok(()),
            Ok(Some(usage)) if usage.value.key_cert_sign() => Ok(()),
            _ => Err(Unfit::NoCertSign(self.name())),
        }
    }

    /// RFC 5280, section 6.1.4. Like OpenSSL, this applies a root's path length too.
    fn check_path_length(&self, cas_below: u32) -> Result<(), Unfit> {
        let constraints = self.certificate.basic_constraints().ok().flatten();
        match constraints.and_then(|constraints| constraints.value.path_len_constraint) {
            Some(allowed) if allowed < cas_below => {
                Err(Unfit::PathLength { ca: self.name(), allowed, needed: cas_below })
            }
            _ => Ok(()),
        }
    }

    /// Checks the limits that a CA passes on to all certificates below it.
    fn check_limits(&self, now: SystemTime) -> Result<(), Unfit> {
        let millis = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0) * 1_000;
        let (validity, now) = (self.certificate.validity(), unix_time(now).as_secs() * 1_000);
        if millis(validity.not_after) <= now {
            return Err(Unfit::Expired { ca: self.name(), unix_millis: millis(validity.not_after) });
        }
        if now < millis(validity.not_before) {
            return Err(Unfit::NotYetValid { ca: self.name(), unix_millis: millis(validity.not_before) });
        }
        // TLS reads no such extension of a trust anchor, and would ignore the restriction.
        let mut critical = self.certificate.extensions().iter().filter(|extension| extension.critical);
        if let Some(unknown) = critical.find(|extension| extension.parsed_extension().unsupported()) {
            return Err(Unfit::CriticalExtension { ca: self.name(), oid: unknown.oid.to_id_string() });
        }
        // OpenSSL does not take `anyExtendedKeyUsage` for either.
        match self.certificate.extended_key_usage() {
            Ok(None) => Ok(()),
            Ok(Some(usage)) if usage.value.server_auth && usage.value.client_auth => Ok(()),
            _ => Err(Unfit::ExtendedKeyUsage(self.name())),
        }
    }

    /// This certificate and its issuers, as far as `links` has them.
    fn chain<'a>(&'a self, links: &'a [Self]) -> Vec<&'a Self> {
        let issuer = |link: &&'a Self| {
            let name = link.certificate.issuer().as_raw();
            if is_root(&link.certificate) { None } else { newest(links, |other| other.subject().as_raw() == name) }
        };
        // CAs can sign each other.
        std::iter::successors(Some(self), issuer).take(links.len()).collect()
    }
}

/// A file can hold both an expired certificate and its renewal.
fn newest<'a, 'der>(
    links: &'a [Link<'der>],
    is_wanted: impl Fn(&X509Certificate<'_>) -> bool,
) -> Option<&'a Link<'der>> {
    let wanted = links.iter().filter(|link| is_wanted(&link.certificate));
    wanted.max_by_key(|link| link.certificate.validity().not_after.timestamp())
}

/// Also returns the key alone in PEM. The parsers' messages are left out, because they can quote the key.
fn read_key(text: &str) -> Result<(KeyPair, Zeroizing<String>), Unfit> {
    if text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(Unfit::EncryptedKey);
    }
    let der = Zeroizing::new(PrivateKeyDer::from_pem_slice(without_bom(text)).map_err(|_| Unfit::NoKey)?);
    let label = match &*der {
        PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
        PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
        _ => "PRIVATE KEY",
    };
    let key_pem = Zeroizing::new(private_key_pem(label, der.secret_der()));
    Ok((KeyPair::from_pem(&key_pem).map_err(|_| Unfit::UnsupportedKey)?, key_pem))
}

/// Editors on Windows start a file with a byte order mark.
fn without_bom(text: &str) -> &[u8] {
    text.trim_start_matches('\u{feff}').as_bytes()
}

fn anchor(certificate: &CertificateDer<'_>) -> Result<TrustAnchor<'static>, rustls::Error> {
    let mut store = RootCertStore::empty();
    store.add(certificate.clone())?;
    store.roots.pop().ok_or(rustls::Error::NoCertificatesPresented)
}

fn verify_server(
    anchor: &TrustAnchor<'static>,
    chain: &[CertificateDer<'_>],
    now: SystemTime,
) -> Result<(), rustls::Error> {
    let (leaf, issuers) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let (leaf, roots) = (ParsedCertificate::try_from(leaf)?, RootCertStore { roots: vec![anchor.clone()] });
    let algorithms = default_provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&leaf, &roots, issuers, unix_time(now), algorithms)
}

fn verify_client(
    anchor: &TrustAnchor<'static>,
    leaf: &CertificateDer<'_>,
    now: SystemTime,
) -> Result<(), rustls::Error> {
    let roots = Arc::new(RootCertStore { roots: vec![anchor.clone()] });
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::new(default_provider())).build();
    let verifier = verifier.map_err(|error| rustls::Error::General(error.to_string()))?;
    verifier.verify_client_cert(leaf, &[], unix_time(now)).map(drop)
}

fn unix_time(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

#[cfg(test)]
mod tests;
