//! Extracts a client's identity from its TLS certificate.

use std::time::{Duration, SystemTime};

use proto_model::Digest;
use rustls_pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use super::spiffe::Name;

/// A client with a certificate issued by this hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub name: Name,
    /// SHA-256 of the peer's public key.
    pub key: Digest,
    pub not_before: SystemTime,
    /// A resumed TLS session skips certificate verification, so every request must check this again.
    pub not_after: SystemTime,
    /// The serial of the CA that issued it. [`Self::of`] leaves this to the caller.
    pub ca_serial: u32,
    /// Whether its connection has asked for a long ping interval. Likewise left to the caller.
    pub is_metered: bool,
}

impl Peer {
    /// Reads a verified chain, leaf first. `None` if the leaf has no identity in this hub.
    pub fn of(chain: &[CertificateDer<'_>], hub_id: &str) -> Option<Self> {
        let (_, leaf) = x509_parser::parse_x509_certificate(chain.first()?).ok()?;
        let names = leaf.subject_alternative_name().ok()??;
        let mut uris = names.value.general_names.iter().filter_map(|name| match name {
            GeneralName::URI(uri) => Some(*uri),
            _ => None,
        });
        let name = Name::parse(uris.next()?, hub_id)?;
        if uris.next().is_some() {
            return None;
        }
        Some(Self {
            name,
            key: Digest::of(leaf.tbs_certificate.subject_pki.raw),
            not_before: time_of(leaf.validity().not_before.timestamp()),
            not_after: time_of(leaf.validity().not_after.timestamp()),
            ca_serial: 0,
            is_metered: false,
        })
    }

    pub fn is_valid_at(&self, now: SystemTime) -> bool {
        self.not_before <= now && now <= self.not_after
    }
}

fn time_of(unix_secs: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(unix_secs).unwrap_or(0))
}
