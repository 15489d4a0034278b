//! Creates the successor of a CA, and converts between an [`Authority`] and its encrypted form in the log.
//!
//! The old CA signs the new CA's key. With this cross-certificate in the hub's chain, a client that knows either CA can
//! connect during the overlap, so a client drops the old CA as soon as it has the new one.

use std::time::SystemTime;

use hub_core::state::command::{CaKeys, CaStage, PreviousCa, SealedCa};
use hub_store::SealingKey;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData as _};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

use super::signer::certificate_pem;
use super::{Authority, Error, Request, Unfit, ca_params};
use crate::identity::{AUTHORITY_KEY, Mac, Name};

/// The CA that is being replaced.
pub(super) struct Previous {
    pub(super) authority: Authority,
    pub(super) cross_pem: String,
    pub(super) cross: CertificateDer<'static>,
}

impl Authority {
    /// Generates a self-signed successor; see [`Self::succeeded_by`].
    pub fn successor(&self, sealing: &SealingKey, now: SystemTime) -> Result<CaKeys, Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        // Clients tell the CAs apart by their names.
        let mut params = ca_params(&format!("Drover hub {} CA {}", self.hub_id, self.serial + 2), now);
        // A site whose clock is behind must accept the new CA wherever it accepted the old one.
        params.not_before = params.not_before.min(self.signer.not_before);
        let next = Self::load(&self.hub_id, params.self_signed(&key)?.pem(), &Zeroizing::new(key.serialize_pem()))?;
        self.succeeded_by(&next, sealing, now)
    }

    /// The keys of a rotation to `next`. It takes effect once they are in the log.
    pub fn succeeded_by(&self, next: &Self, sealing: &SealingKey, now: SystemTime) -> Result<CaKeys, Error> {
        // The key is what tells the certificates of the two CAs apart.
        if next.signer.key.der_bytes() == self.signer.key.der_bytes() {
            return Err(Unfit::SameKey.into());
        }
        let mut params = ca_params("", now);
        params.not_before = self.signer.not_before.min(next.signer.not_before);
        params.not_after = next.signer.not_after;
        params.key_identifier_method = next.signer.key_id.clone();
        let cross_certificate =
            certificate_pem(&self.signer.sign(params, &next.signer.key, Some(&next.signer.name))?);
        let previous = PreviousCa { ca: seal(sealing, &self.roots_pem, &self.key_pem)?, cross_certificate };
        let current = seal(sealing, &next.roots_pem, &next.key_pem)?;
        Ok(CaKeys { serial: self.serial + 1, current, previous: Some(previous) })
    }

    /// When the CA that is being replaced expires. `None` outside an overlap.
    pub fn previous_expiry(&self) -> Option<SystemTime> {
        self.previous.as_ref().map(|previous| previous.authority.expiry())
    }

    /// The first certificate in `pem`, if it is for this CA's name and key and lasts longer.
    pub(in crate::identity) fn renewal_in(&self, pem: String) -> Option<String> {
        let renewed = Self::load(&self.hub_id, pem, &self.key_pem).ok()?;
        (renewed.signer.name == self.signer.name && renewed.expiry() > self.expiry()).then_some(renewed.roots_pem)
    }

    pub fn unseal(hub_id: &str, keys: &CaKeys, sealing: &SealingKey) -> Result<Self, Error> {
        let mut authority = open(hub_id, &keys.current, keys.serial, sealing)?;
        if let Some(PreviousCa { ca, cross_certificate }) = &keys.previous {
            let cross = CertificateDer::from_pem_slice(cross_certificate.as_bytes())
                .map_err(|error| Error::BadPem("the cross-certificate", error.to_string()))?;
            let old = open(hub_id, ca, keys.serial.saturating_sub(1), sealing)?;
            authority.roots.extend(old.roots.iter().cloned());
            authority.previous =
                Some(Box::new(Previous { authority: old, cross_pem: cross_certificate.clone(), cross }));
        }
        authority.sealed = Some(keys.clone());
        Ok(authority)
    }

    /// `None` before the first rotation.
    pub fn sealed(&self) -> Option<&CaKeys> {
        self.sealed.as_ref()
    }

    pub fn stage(&self) -> CaStage {
        CaStage { serial: self.serial, is_finished: self.previous.is_none() }
    }

    /// [`Self::roots_pem`], followed by the old CA during an overlap. The order matters: a spoke keeps the first CA that
    /// has the name of its certificate's issuer, and two intermediates can have the same name.
    pub fn trusted_pem(&self) -> String {
        let old = self.previous.as_ref().map_or("", |previous| &previous.authority.roots_pem);
        format!("{}{old}", self.roots_pem)
    }

    /// The serial of the trusted CA that signed a certificate. Does not check expiry.
    pub fn issuer_of(&self, certificate: &CertificateDer<'_>) -> Option<u32> {
        if let Some(old) = self.previous.as_ref().and_then(|previous| previous.authority.issuer_of(certificate)) {
            return Some(old);
        }
        self.signer.has_signed(certificate).then_some(self.serial)
    }

    /// Like [`Self::sign`], with the trusted CA of this serial; `None` if there is none.
    pub fn sign_as(
        &self,
        serial: u32,
        request: &Request,
        name: &Name,
        now: SystemTime,
    ) -> Option<Result<String, Error>> {
        let mut trusted = std::iter::once(self).chain(self.previous.as_ref().map(|previous| &previous.authority));
        trusted.find(|authority| authority.serial == serial).map(|authority| authority.sign(request, name, now))
    }

    /// The key for sessions and sign-in codes; `None` while it is the hub's MAC key. It belongs to the oldest trusted
    /// CA, so that no session outlives the CA of the certificate that opened it.
    pub(in crate::identity) fn session_mac(&self) -> Option<Mac> {
        let oldest = self.previous.as_ref().map_or(self, |previous| &previous.authority);
        (oldest.serial > 0).then(|| Mac::new(&Zeroizing::new(oldest.key_pem.as_bytes().to_vec())))
    }
}

fn seal(sealing: &SealingKey, certificate: &str, key_pem: &str) -> Result<SealedCa, Error> {
    let sealed_key = hex::encode(sealing.seal(AUTHORITY_KEY, key_pem.as_bytes())?);
    Ok(SealedCa { certificate: certificate.to_owned(), sealed_key })
}

fn open(hub_id: &str, ca: &SealedCa, serial: u32, sealing: &SealingKey) -> Result<Authority, Error> {
    let bad = |reason: String| Error::BadPem("the CA's key", reason);
    let key = sealing.open(AUTHORITY_KEY, &hex::decode(&ca.sealed_key).map_err(|error| bad(error.to_string()))?)?;
    let key = std::str::from_utf8(&key).map_err(|error| bad(error.to_string()))?;
    Ok(Authority { serial, ..Authority::load(hub_id, ca.certificate.clone(), key)? })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use rustls::RootCertStore;
    use rustls::client::verify_server_cert_signed_by_trust_anchor;
    use rustls::server::ParsedCertificate;
    use rustls_pki_types::UnixTime;

    use super::*;

    fn sealing(byte: u8) -> SealingKey {
        Mac::new(&vec![byte; 32].into()).sealing_key().unwrap()
    }

    /// The CA before, during and after a rotation.
    fn rotate(old: Authority) -> [Authority; 3] {
        let keys = old.successor(&sealing(1), SystemTime::now()).unwrap();
        let text = serde_json::to_string(&keys).unwrap();
        assert!(!text.contains("PRIVATE") && !text.contains(&hex::encode("PRIVATE")));
        assert!(Authority::unseal("ab12", &keys, &sealing(2)).is_err());
        let during = Authority::unseal("ab12", &keys, &sealing(1)).unwrap();
        [old, during, Authority::unseal("ab12", &CaKeys { previous: None, ..keys }, &sealing(1)).unwrap()]
    }

    fn first() -> Authority {
        Authority::create("ab12", SystemTime::now()).unwrap().0
    }

    fn trusts(client: &Authority, server: &Authority) -> bool {
        let mut roots = RootCertStore::empty();
        roots.add(client.roots()[0].clone()).unwrap();
        let chain = server.server(&[], SystemTime::now()).unwrap().key.cert.clone();
        let algorithms = rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms.all;
        let leaf = ParsedCertificate::try_from(&chain[0]).unwrap();
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, &chain[1..], UnixTime::now(), algorithms).is_ok()
    }

    #[test]
    fn both_cas_are_trusted_only_during_the_overlap() {
        let [old, during, after] = rotate(first());
        assert!(trusts(&old, &during) && trusts(&after, &during) && trusts(&after, &after));
        assert!(!trusts(&old, &after) && !trusts(&after, &old));
        let issue = |ca: &Authority| ca.issue(&Name::Cluster("a".into()), SystemTime::now()).unwrap().0;
        let serial = |ca: &Authority, pem: &str| ca.read(pem.as_bytes()).ok().map(|peer| peer.ca_serial);
        assert_eq!((serial(&during, &issue(&old)), serial(&during, &issue(&during))), (Some(0), Some(1)));
        assert_eq!((serial(&after, &issue(&old)), serial(&after, &issue(&during))), (None, Some(1)));
        assert!(old.stage() < during.stage() && during.stage() < after.stage());
    }

    #[test]
    fn renewal_on_a_stream_keeps_the_ca_that_the_spoke_knows() {
        let [old, during, after] = rotate(first());
        let pem = rcgen::CertificateParams::default()
            .serialize_request(&KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .pem();
        let (request, name) = (Request::parse(pem.unwrap().as_bytes()).unwrap(), Name::Cluster("a".into()));
        let renewed = during.sign_as(0, &request, &name, SystemTime::now()).unwrap().unwrap();
        assert!(old.read(renewed.as_bytes()).is_ok());
        assert!(after.sign_as(0, &request, &name, SystemTime::now()).is_none());
    }

    #[test]
    fn session_key_changes_when_an_overlap_ends() {
        let key = |ca: &Authority| ca.session_mac().map(|mac| mac.sign_in_key());
        let [old, during, after] = rotate(first());
        assert_eq!((key(&old), key(&during)), (None, None));
        let [after, again, last] = rotate(after);
        assert!(key(&after).is_some() && key(&after) == key(&again) && key(&again) != key(&last));
    }
}
