//! Decides which CAs a spoke trusts as the hub rotates its CA.
//!
//! The spoke keeps only the CA of its own certificate, which also signs the hub's. It remembers the digests of former
//! CAs, because the token that it joined with usually stays in its configuration. They are stored as explanatory text
//! in the PEM, which every release ignores.

use pem::{EncodeConfig, LineEnding, Pem};
use proto_model::Digest;
use proto_model::token::JoinToken;
use rustls_pki_types::CertificateDer;

use crate::identity::store::{Enrollment, certificates};

const FORMER: &str = "Former CA: ";

/// The roots to store with the certificate `chain`, from those that the hub sent with it and those stored `before`.
pub(crate) fn updated(before: &str, sent: &str, chain: &str) -> String {
    let (sent_roots, leaf) = (certificates(sent), certificates(chain).into_iter().next());
    let Some(issuer) = sent_roots.iter().find(|root| leaf.as_ref().is_some_and(|leaf| has_issued(root, leaf))) else {
        return sent.to_owned();
    };
    let mut former: Vec<Digest> = known(before).chain(known(sent)).filter(|one| *one != Digest::of(issuer)).collect();
    former.sort_unstable();
    former.dedup();
    if former.is_empty() {
        return sent.to_owned();
    }
    former.iter().map(|digest| format!("{FORMER}{digest}\n")).collect::<String>() + &pem(issuer)
}

/// Whether `ca` is the one CA in `roots`.
pub(crate) fn is_only(roots: &str, ca: Digest) -> bool {
    certificates(roots).iter().map(|root| Digest::of(root)).eq([ca])
}

/// Whether the token pins a CA that this spoke trusts or used to trust.
pub(crate) fn knows_ca(enrollment: &Enrollment, token: &JoinToken) -> bool {
    known(&enrollment.roots).any(|ca| ca == token.ca)
}

/// Whether the hub of this enrollment issued the token, possibly after a rotation that the spoke missed.
pub(crate) fn is_same_hub(enrollment: &Enrollment, token: &JoinToken) -> bool {
    knows_ca(enrollment, token) || token.hub_id() == Some(enrollment.hub_id.as_str())
}

fn known(roots: &str) -> impl Iterator<Item = Digest> {
    let former = roots.lines().filter_map(|line| line.strip_prefix(FORMER)?.parse().ok());
    certificates(roots).into_iter().map(|root| Digest::of(&root)).chain(former)
}

/// Two intermediates can have the same name. The hub therefore sends the CA that signs first.
fn has_issued(root: &CertificateDer<'_>, leaf: &CertificateDer<'_>) -> bool {
    match (x509_parser::parse_x509_certificate(root), x509_parser::parse_x509_certificate(leaf)) {
        (Ok((_, root)), Ok((_, leaf))) => root.subject().as_raw() == leaf.issuer().as_raw(),
        _ => false,
    }
}

fn pem(certificate: &CertificateDer<'_>) -> String {
    pem::encode_config(
        &Pem::new("CERTIFICATE", certificate.to_vec()),
        EncodeConfig::new().set_line_ending(LineEnding::LF),
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use rcgen::{CertificateParams, DnType, Issuer, KeyPair};

    use super::*;

    /// A CA in PEM, its digest, and a certificate that it issued.
    fn ca(name: &str) -> (String, Digest, String) {
        let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
        params.distinguished_name.push(DnType::CommonName, name);
        let root = params.self_signed(&key).unwrap();
        let leaf = CertificateParams::default().signed_by(&KeyPair::generate().unwrap(), &Issuer::new(params, key));
        (root.pem(), Digest::of(root.der()), leaf.unwrap().pem())
    }

    #[test]
    fn trusts_only_the_newest_ca_and_remembers_the_others() {
        let [first, second, third] = ["1", "2", "3"].map(ca);
        let joined = updated("", &first.0, &first.2);
        assert_eq!(joined, first.0, "unchanged without a rotation");
        let both = format!("{}{}", second.0, first.0);
        assert!(!is_only(&both, second.1));
        let moved = updated(&joined, &both, &second.2);
        assert!(is_only(&moved, second.1));
        assert_eq!(updated(&moved, &second.0, &second.2), moved);
        let again = updated(&moved, &third.0, &third.2);
        assert!(is_only(&again, third.1));
        assert!([first.1, second.1, third.1].iter().all(|digest| known(&again).any(|one| one == *digest)));
        assert_eq!(known(&again).count(), 3);
    }
}
