//! Stores the spoke's identity: its private key, its certificates and the hub that issued them.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use proto_model::join::{ENROLLMENT_FILE, KEY_FILE};
use proto_model::token::{JoinToken, is_hub_address};
use proto_model::{limits, name};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData as _};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};

use crate::clock::Clock;
use crate::identity::hub_clock::HubClock;
use crate::identity::roots::is_same_hub;
use crate::identity::secret::SecretError;
use crate::identity::state_dir::{DirError, StateDir};

const HOLDER_FILE: &str = "holder";

/// The result of joining a hub. Stored as one file, so that it is written atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(crate) struct Enrollment {
    pub(crate) cluster: String,
    pub(crate) hub_id: String,
    /// Distinguishes clusters that have had the same name.
    pub(crate) incarnation: u64,
    /// Addresses of the hub's replicas.
    pub(crate) addresses: Vec<String>,
    /// PEM, leaf first.
    pub(crate) certificates: String,
    /// A renewed chain (PEM) that the hub has not yet accepted on a stream.
    pub(crate) next: Option<String>,
    /// The CAs to trust, PEM.
    pub(crate) roots: String,
    /// Id of the token that the spoke joined with.
    pub(crate) token_id: String,
}

impl Enrollment {
    /// The validity of the renewed chain if there is one, and otherwise of the current one.
    pub(crate) fn newest_validity(&self) -> Option<Validity> {
        Validity::of(self.next.as_ref().unwrap_or(&self.certificates))
    }
}

/// The spoke's key and, once it has joined, its enrollment.
#[derive(Debug)]
pub(crate) struct Identity {
    dir: StateDir,
    cluster: String,
    key: KeyPair,
    enrollment: Option<Enrollment>,
    clock: Arc<HubClock>,
}

impl Identity {
    /// Loads the identity. A missing key is generated and stored before any request to a hub, so that a spoke that
    /// crashes while joining can retry with the same key.
    pub(crate) fn open(dir: StateDir, cluster: &str, token: Option<&JoinToken>) -> Result<Self, DirError> {
        let key = match dir.read(KEY_FILE)? {
            Some(pem) => String::from_utf8(pem)
                .ok()
                .and_then(|pem| KeyPair::from_pem(&pem).ok())
                .ok_or_else(|| dir.corrupt(KEY_FILE, "no valid private key"))?,
            None => {
                let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
                dir.write(KEY_FILE, key.serialize_pem().as_bytes())?;
                key
            }
        };
        let enrollment = match dir.read(ENROLLMENT_FILE)? {
            Some(bytes) => Some(
                serde_json::from_slice::<Enrollment>(&bytes)
                    .map_err(|error| dir.corrupt(ENROLLMENT_FILE, error.to_string()))?,
            ),
            None => None,
        };
        let clock = Arc::new(HubClock::new(Clock::new()));
        let mut identity = Self { dir, cluster: cluster.to_owned(), key, enrollment, clock };
        identity.update_time_floor();
        identity.apply_token(token)?;
        Ok(identity)
    }

    /// Checks the token and cluster name against the enrollment. A token from the same hub adds its addresses.
    fn apply_token(&mut self, token: Option<&JoinToken>) -> Result<(), DirError> {
        let dir = || self.dir.path().to_owned();
        let Some(mut enrollment) = self.enrollment.clone() else {
            return if token.is_some() { Ok(()) } else { Err(DirError::NoToken(dir())) };
        };
        if enrollment.cluster != self.cluster {
            let (found, wanted) = (enrollment.cluster, self.cluster.clone());
            return Err(DirError::OtherCluster { dir: dir(), found, wanted });
        }
        let Some(token) = token else { return Ok(()) };
        if !is_same_hub(&enrollment, token) {
            return Err(DirError::OtherHub(dir()));
        }
        // Keep the addresses learned from the hub as well.
        if let Some(more) = missing(&enrollment.addresses, &token.addresses) {
            enrollment.addresses.splice(0..0, more);
            enrollment.addresses.truncate(limits::HUB_ADDRESSES_MAX);
            self.save(enrollment)?;
        }
        Ok(())
    }

    pub(crate) fn dir(&self) -> &StateDir {
        &self.dir
    }

    pub(crate) fn cluster(&self) -> &str {
        &self.cluster
    }

    pub(crate) fn enrollment(&self) -> Option<&Enrollment> {
        self.enrollment.as_ref()
    }

    pub(crate) fn save(&mut self, enrollment: Enrollment) -> Result<(), DirError> {
        let bytes = serde_json::to_vec_pretty(&enrollment)
            .map_err(|error| self.dir.corrupt(ENROLLMENT_FILE, error.to_string()))?;
        self.dir.write(ENROLLMENT_FILE, &bytes)?;
        self.enrollment = Some(enrollment);
        self.update_time_floor();
        Ok(())
    }

    pub(crate) fn clock(&self) -> &Arc<HubClock> {
        &self.clock
    }

    fn update_time_floor(&self) {
        let validity = self.enrollment.as_ref().and_then(Enrollment::newest_validity);
        self.clock.set_floor(validity.map(|validity| validity.not_before));
    }

    /// Stores the current addresses of the hub's replicas.
    pub(crate) fn update_addresses(&mut self, addresses: &[String]) -> Result<(), DirError> {
        let addresses = addresses.iter().filter(|text| is_hub_address(text)).take(limits::HUB_ADDRESSES_MAX);
        let addresses: Vec<String> = addresses.cloned().collect();
        match self.enrollment.clone() {
            // Ignore the order: each replica lists itself first.
            Some(current) if !addresses.is_empty() && !same_addresses(&current.addresses, &addresses) => {
                self.save(Enrollment { addresses, ..current })
            }
            _ => Ok(()),
        }
    }

    /// Stores a renewed chain next to the current one, which is kept until the hub has accepted the new one.
    pub(crate) fn save_renewed(&mut self, chain: String) -> Result<(), DirError> {
        match self.enrollment.clone() {
            Some(enrollment) => self.save(Enrollment { next: Some(chain), ..enrollment }),
            None => Ok(()),
        }
    }

    /// Replaces the current chain with the renewed one, after the hub has accepted it on a stream.
    pub(crate) fn promote_renewed(&mut self) -> Result<(), DirError> {
        match self.enrollment.clone() {
            Some(Enrollment { next: Some(certificates), .. }) => {
                let Some(enrollment) = self.enrollment.clone() else { return Ok(()) };
                self.save(Enrollment { certificates, next: None, ..enrollment })
            }
            _ => Ok(()),
        }
    }

    /// The private key, PKCS#8 DER.
    pub(crate) fn key_der(&self) -> Vec<u8> {
        self.key.serialize_der()
    }

    /// A certificate signing request, PEM.
    pub(crate) fn signing_request(&self) -> Result<String, rcgen::Error> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, self.cluster.as_str());
        params.serialize_request(&self.key)?.pem()
    }

    /// Whether the chain's leaf certifies this spoke's key.
    pub(crate) fn owns(&self, chain: &str) -> bool {
        certificates(chain).first().is_some_and(|leaf| {
            x509_parser::parse_x509_certificate(leaf)
                .is_ok_and(|(_, leaf)| leaf.public_key().raw == self.key.subject_public_key_info().as_slice())
        })
    }

    /// Stores earlier changes, if the identity is kept in a Secret.
    pub(crate) async fn flush(&self) -> Result<(), SecretError> {
        self.dir.flush().await
    }

    /// Like [`Self::flush`], for callers that continue either way and call it again later.
    pub(crate) async fn flush_or_warn(&self) {
        if let Err(error) = self.flush().await {
            tracing::warn!("cannot store a change to the identity: {error}");
        }
    }

    /// The `holderIdentity` for the cluster's Lease. It survives restarts and is unique to the state directory.
    /// It is never in the Secret: two Pods share that during a rolling update, and only one may hold the Lease.
    pub(crate) fn holder(&self) -> Result<String, DirError> {
        if let Some(bytes) = self.dir.read_local(HOLDER_FILE)? {
            match String::from_utf8(bytes) {
                Ok(holder) if name::check_label("holder", &holder, 80).is_ok() => return Ok(holder),
                // The name is random, so a new one only costs the wait for the old one's Lease.
                _ => tracing::warn!("{} is damaged; replacing it", self.dir.path().join(HOLDER_FILE).display()),
            }
        }
        let holder = format!("{}-{:016x}", self.cluster, rand::random::<u64>());
        self.dir.write_local(HOLDER_FILE, holder.as_bytes())?;
        Ok(holder)
    }
}

/// The addresses in `wanted` that are not in `known`, or `None` if there are none.
fn missing(known: &[String], wanted: &[String]) -> Option<Vec<String>> {
    let missing: Vec<String> = wanted.iter().filter(|address| !known.contains(address)).cloned().collect();
    (!missing.is_empty()).then_some(missing)
}

pub(crate) fn same_addresses(one: &[String], other: &[String]) -> bool {
    one.len() == other.len() && one.iter().all(|address| other.contains(address))
}

/// Parses PEM certificates. Returns an empty list if the text is malformed.
pub(crate) fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().unwrap_or_default()
}

/// The validity period of a chain's leaf certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) not_before: SystemTime,
    pub(crate) not_after: SystemTime,
}

impl Validity {
    /// Returns `None` if the chain cannot be parsed.
    pub(crate) fn of(chain: &str) -> Option<Self> {
        let leaf = certificates(chain).into_iter().next()?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&leaf).ok()?;
        let time = |secs: i64| Some(SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(secs).ok()?));
        Some(Self {
            not_before: time(parsed.validity().not_before.timestamp())?,
            not_after: time(parsed.validity().not_after.timestamp())?,
        })
    }

    pub(crate) fn has_expired(&self, now: SystemTime) -> bool {
        now >= self.not_after
    }

    /// When to renew: between 60% and 70% of the lifetime. `random`, from 0 to 1, spreads out a fleet that joined at
    /// the same time.
    pub(crate) fn renew_at(&self, random: f64) -> SystemTime {
        let lifetime = self.not_after.duration_since(self.not_before).unwrap_or_default();
        self.not_before + lifetime.mul_f64(0.6 + random.clamp(0.0, 1.0) / 10.0)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use std::path::Path;

    use proto_model::Digest;

    use super::*;

    fn token(ca: Digest) -> JoinToken {
        JoinToken { addresses: vec!["hub:1".into()], ca, id: "t1".into(), secret: "s".into() }
    }

    fn open(path: &Path, cluster: &str, token: Option<&JoinToken>) -> Result<Identity, DirError> {
        Identity::open(StateDir::open(path)?, cluster, token)
    }

    fn root() -> (String, Digest) {
        let key = KeyPair::generate().unwrap();
        let root = CertificateParams::default().self_signed(&key).unwrap();
        (root.pem(), Digest::of(root.der()))
    }

    fn enrollment(roots: String) -> Enrollment {
        Enrollment {
            cluster: "edge-1".into(),
            hub_id: "h".into(),
            incarnation: 1,
            addresses: vec!["hub:1".into()],
            certificates: "old".into(),
            next: None,
            roots,
            token_id: "t1".into(),
        }
    }

    #[test]
    fn key_is_created_before_joining_and_persists() {
        let root = tempfile::tempdir().unwrap();
        let token = token(Digest::of(b"ca"));
        let first = open(root.path(), "edge-1", Some(&token)).unwrap();
        let (key, holder) = (first.key_der(), first.holder().unwrap());
        drop(first);
        let again = open(root.path(), "edge-1", Some(&token)).unwrap();
        assert_eq!((again.key_der(), again.holder().unwrap()), (key, holder));
        assert!(again.enrollment().is_none());
        drop(again);
        assert!(matches!(open(root.path(), "edge-1", None), Err(DirError::NoToken(_))));
    }

    #[test]
    fn damaged_holder_is_replaced_once_and_the_key_stays() {
        let root = tempfile::tempdir().unwrap();
        let identity = open(root.path(), "edge-1", Some(&token(Digest::of(b"ca")))).unwrap();
        let key = std::fs::read(root.path().join(KEY_FILE)).unwrap();
        for damaged in [&b""[..], b"\0\0\0", b"\xff", b"Not a name"] {
            std::fs::write(root.path().join(HOLDER_FILE), damaged).unwrap();
            let holder = identity.holder().unwrap();
            assert!(holder.starts_with("edge-1-"), "{holder}");
            assert_eq!(identity.holder().unwrap(), holder);
        }
        assert_eq!(std::fs::read(root.path().join(KEY_FILE)).unwrap(), key);
    }

    #[test]
    fn keeps_old_chain_until_renewed_one_is_promoted() {
        let root_dir = tempfile::tempdir().unwrap();
        let (roots, ca) = root();
        let mut identity = open(root_dir.path(), "edge-1", Some(&token(ca))).unwrap();
        identity.save(enrollment(roots)).unwrap();
        identity.promote_renewed().unwrap();
        assert_eq!(identity.enrollment().unwrap().certificates, "old");
        identity.save_renewed("new".into()).unwrap();
        drop(identity);
        let mut identity = open(root_dir.path(), "edge-1", None).unwrap();
        let kept = identity.enrollment().unwrap();
        assert_eq!((kept.certificates.as_str(), kept.next.as_deref()), ("old", Some("new")));
        identity.promote_renewed().unwrap();
        let kept = identity.enrollment().unwrap();
        assert_eq!((kept.certificates.as_str(), kept.next.as_deref()), ("new", None));
    }

    #[test]
    fn token_adds_addresses_and_foreign_token_is_rejected() {
        let root_dir = tempfile::tempdir().unwrap();
        let (roots, ca) = root();
        let mut identity = open(root_dir.path(), "edge-1", Some(&token(ca))).unwrap();
        identity.save(enrollment(roots)).unwrap();
        drop(identity);
        let moved = JoinToken { addresses: vec!["hub:2".into()], ..token(ca) };
        let identity = open(root_dir.path(), "edge-1", Some(&moved)).unwrap();
        assert_eq!(identity.enrollment().unwrap().addresses, ["hub:2", "hub:1"]);
        drop(identity);
        let rotated = |hub_id| JoinToken { secret: JoinToken::secret_of_hub("s", hub_id), ..token(Digest::of(b"new")) };
        assert!(open(root_dir.path(), "edge-1", Some(&rotated("h"))).is_ok());
        assert!(matches!(open(root_dir.path(), "edge-1", Some(&rotated("x"))), Err(DirError::OtherHub(_))));
        let other = token(Digest::of(b"other"));
        assert!(matches!(open(root_dir.path(), "edge-1", Some(&other)), Err(DirError::OtherHub(_))));
        assert!(matches!(open(root_dir.path(), "edge-2", None), Err(DirError::OtherCluster { .. })));
    }

    #[test]
    fn renews_at_about_two_thirds_of_lifetime() {
        let second = |n| SystemTime::UNIX_EPOCH + Duration::from_secs(n);
        let validity = Validity { not_before: second(1000), not_after: second(2000) };
        for random in [0.0, 0.5, 1.0, 7.0] {
            let at = validity.renew_at(random);
            assert!(at >= second(1590) && at <= second(1710), "{random}");
        }
        assert!(validity.has_expired(second(2000)) && !validity.has_expired(second(1999)));
    }

    #[test]
    fn recognizes_chain_for_own_key() {
        let root_dir = tempfile::tempdir().unwrap();
        let identity = open(root_dir.path(), "a", Some(&token(Digest::of(b"")))).unwrap();
        let own = CertificateParams::default().self_signed(&identity.key).unwrap();
        assert!(identity.owns(&own.pem()));
        assert!(!identity.owns(&root().0));
        assert!(!identity.owns("nonsense"));
        assert!(Validity::of(&own.pem()).is_some());
        assert!(identity.signing_request().unwrap().contains("BEGIN CERTIFICATE REQUEST"));
    }
}
