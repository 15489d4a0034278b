//! Finds the certificates among generated values, and says what they are for and when they are due for renewal.
//!
//! A CA, the certificates that it has signed, their keys and all copies work only together, so they are one set. A private
//! key without a certificate is not part of it: like a password, it may protect stored data.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

const DAY_SECS: i64 = 24 * 60 * 60;
/// Renewals fall on a grid with this many steps in a lifetime, so that clusters of about one age share a rollout.
const RENEWAL_STEPS: i64 = 30;
/// Shorter base64 cannot hold a PEM block.
const ENCODED_BYTES_MIN: usize = 64;
/// The part of a public key that is searched for in a private key. It is also the length of an Ed25519 key.
const KEY_PART_BYTES: usize = 32;
const ED25519_PRIVATE_KEY_BYTES: usize = 48;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Certificates {
    /// The numbers of the values that hold a certificate, or the private key of one.
    pub numbers: BTreeSet<usize>,
    /// All that a chart can choose: subjects, issuers, names, lifetimes, and the CAs and keys that it was given. Each
    /// starts with the number of its value.
    pub attributes: BTreeSet<String>,
    /// The start and the end of each certificate's validity, in Unix seconds.
    periods: Vec<(i64, i64)>,
}

/// A PEM block in a value.
struct Block {
    number: usize,
    label: String,
    der: Vec<u8>,
}

impl Certificates {
    /// Takes each value with a number of the caller's choice.
    pub fn among<T: AsRef<str>>(values: impl IntoIterator<Item = (usize, T)>) -> Self {
        let mut blocks = Vec::new();
        values.into_iter().for_each(|(number, text)| find_blocks(number, text.as_ref(), &mut blocks));
        let (keys, others): (Vec<Block>, Vec<Block>) =
            blocks.into_iter().partition(|one| one.label.ends_with("PRIVATE KEY"));
        let mut found = Self::default();
        let mut parsed = Vec::new();
        for block in others.iter().filter(|block| block.label == "CERTIFICATE") {
            found.numbers.insert(block.number);
            parsed.extend(x509_parser::parse_x509_certificate(&block.der).map(|(_, one)| (block.number, one)));
        }
        let key_ids: Vec<&[u8]> = parsed.iter().filter_map(|(_, certificate)| key_ids(certificate).0).collect();
        for (number, certificate) in &parsed {
            let own_keys = Vec::from_iter(keys.iter().filter(|key| is_key_of(&key.der, certificate)));
            found.numbers.extend(own_keys.iter().map(|key| key.number));
            let attributes = attributes(certificate, &key_ids, !own_keys.is_empty());
            found.attributes.extend(attributes.into_iter().map(|attribute| format!("{number} {attribute}")));
            found.periods.push(period(certificate));
        }
        found
    }

    /// When the first of them has used two thirds of its lifetime.
    #[must_use]
    pub fn aged_at_unix_secs(&self) -> Option<i64> {
        self.periods.iter().map(|(start, end)| two_thirds(*start, *end)).min()
    }

    /// The last step of the grid before that.
    #[must_use]
    pub fn renews_at_unix_secs(&self) -> Option<i64> {
        let due = |(start, end): &(i64, i64)| {
            let latest = two_thirds(*start, *end);
            latest - latest.rem_euclid((whole_days(*start, *end) * DAY_SECS / RENEWAL_STEPS).max(1))
        };
        self.periods.iter().map(due).min()
    }

    #[must_use]
    pub fn expires_at_unix_secs(&self) -> Option<i64> {
        self.periods.iter().map(|(_, end)| *end).min()
    }

    /// Whether one of them expires as soon as it is issued.
    #[must_use]
    pub fn lacks_lifetime(&self) -> bool {
        self.periods.iter().any(|(start, end)| whole_days(*start, *end) <= 0)
    }
}

fn period(certificate: &X509Certificate<'_>) -> (i64, i64) {
    (certificate.validity().not_before.timestamp(), certificate.validity().not_after.timestamp())
}

/// Helm takes a number of days, and reads the clock once for each end.
fn whole_days(start: i64, end: i64) -> i64 {
    (end - start + DAY_SECS / 2) / DAY_SECS
}

fn two_thirds(start: i64, end: i64) -> i64 {
    start + whole_days(start, end) * DAY_SECS * 2 / 3
}

/// The ids of its own key and of its issuer's.
fn key_ids<'a>(certificate: &'a X509Certificate<'_>) -> (Option<&'a [u8]>, Option<&'a [u8]>) {
    let (mut own, mut issuer) = (None, None);
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => own = Some(id.0),
            ParsedExtension::AuthorityKeyIdentifier(id) => issuer = id.key_identifier.as_ref().map(|id| id.0),
            _ => {}
        }
    }
    (own, issuer)
}

/// A key counts only if it is not generated too.
fn attributes(certificate: &X509Certificate<'_>, generated_key_ids: &[&[u8]], has_generated_key: bool) -> Vec<String> {
    let (start, end) = period(certificate);
    let mut found = vec![
        format!("subject {}", certificate.subject()),
        format!("issuer {}", certificate.issuer()),
        format!("days {}", whole_days(start, end)),
    ];
    if let Ok(Some(names)) = certificate.subject_alternative_name() {
        found.extend(names.value.general_names.iter().map(|name| format!("name {name}")));
    }
    if let Some(id) = key_ids(certificate).1.filter(|id| !generated_key_ids.contains(id)) {
        found.push(format!("CA {}", hex::encode(id)));
    }
    if !has_generated_key && !certificate.is_ca() {
        found.push(format!("key {}", crate::Digest::of(certificate.public_key().raw)));
    }
    found
}

/// An RSA or ECDSA private key contains its public key. One of Ed25519 does not, so only its type is compared.
fn is_key_of(private: &[u8], certificate: &X509Certificate<'_>) -> bool {
    let public: &[u8] = &certificate.public_key().subject_public_key.data;
    if public.len() <= KEY_PART_BYTES {
        return private.len() == ED25519_PRIVATE_KEY_BYTES;
    }
    let middle = &public[(public.len() - KEY_PART_BYTES) / 2..][..KEY_PART_BYTES];
    private.windows(KEY_PART_BYTES).any(|part| part == middle)
}

/// Also finds blocks that are indented, quoted in JSON or encoded in base64, as in a kubeconfig.
fn find_blocks(number: usize, text: &str, found: &mut Vec<Block>) {
    let is_base64 = |character: char| character.is_ascii_alphanumeric() || "+/".contains(character);
    for rest in text.split("-----BEGIN ").skip(1) {
        let Some((label, rest)) = rest.split_once("-----") else { continue };
        let mut body = rest.split('-').next().unwrap_or_default().replace("\\n", "");
        body.retain(is_base64);
        found.push(Block { number, label: label.to_owned(), der: STANDARD_NO_PAD.decode(body).unwrap_or_default() });
    }
    for word in text.split(|character| !is_base64(character)).filter(|word| word.len() > ENCODED_BYTES_MIN) {
        if let Some(inner) = STANDARD_NO_PAD.decode(word).ok().and_then(|bytes| String::from_utf8(bytes).ok()) {
            find_blocks(number, &inner, found);
        }
    }
}
