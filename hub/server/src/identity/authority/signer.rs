//! Signs certificates with a CA's key, and checks such signatures.
//!
//! A certificate must name its issuer byte for byte. rcgen keeps one value for each attribute of a name, so it would turn
//! `DC=example,DC=com` into `DC=com`. It therefore only drafts a certificate; the names are put in here, before signing.

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, Issuer, KeyIdMethod, KeyPair, PublicKeyData, SignatureAlgorithm, SigningKey};
use rustls_pki_types::CertificateDer;
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::der_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::extensions::ParsedExtension;
use zeroize::Zeroizing;

use crate::identity::Error;

const SEQUENCE: u8 = 0x30;
const BIT_STRING: u8 = 0x03;
/// Positions in a TBSCertificate (RFC 5280, section 4.1).
const ISSUER_FIELD: usize = 3;
const SUBJECT_FIELD: usize = 5;
const PEM_LINE_CHARS: usize = 64;

/// The algorithm that rcgen signs with, for each type of key.
static ALGORITHMS: [&dyn VerificationAlgorithm; 5] = [
    &signature::ECDSA_P256_SHA256_ASN1,
    &signature::ECDSA_P384_SHA384_ASN1,
    &signature::ECDSA_P521_SHA512_ASN1,
    &signature::RSA_PKCS1_2048_8192_SHA256,
    &signature::ED25519,
];

pub(super) struct Signer {
    pub(super) key: KeyPair,
    /// The CA's distinguished name, in DER.
    pub(super) name: Vec<u8>,
    pub(super) key_id: KeyIdMethod,
    pub(super) not_before: OffsetDateTime,
    pub(super) not_after: OffsetDateTime,
    /// The name of the CA above an intermediate.
    pub(super) parent: Option<String>,
}

impl Signer {
    pub(super) fn new(certificate: &CertificateDer<'_>, key: KeyPair) -> Result<Self, Error> {
        let certificate = parse(certificate)?;
        if !has_key(&certificate, &key) {
            return Err(Error::BadPem("the CA's certificate", "it does not belong to the CA's key".into()));
        }
        let key_id = certificate.iter_extensions().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(KeyIdMethod::PreSpecified(id.0.to_vec())),
            _ => None,
        });
        Ok(Self {
            key,
            name: certificate.subject().as_raw().to_vec(),
            key_id: key_id.unwrap_or(KeyIdMethod::Sha256),
            not_before: certificate.validity().not_before.to_datetime(),
            not_after: certificate.validity().not_after.to_datetime(),
            parent: (!is_root(&certificate)).then(|| certificate.issuer().to_string()),
        })
    }

    /// The certificate ends no later than the CA. `subject`, in DER, replaces the name in `params`.
    pub(super) fn sign(
        &self,
        mut params: CertificateParams,
        key: &impl PublicKeyData,
        subject: Option<&[u8]>,
    ) -> Result<CertificateDer<'static>, Error> {
        params.not_after = params.not_after.min(self.not_after);
        params.not_before = params.not_before.min(params.not_after);
        params.use_authority_key_identifier_extension = true;
        let mut issuer = CertificateParams::default();
        issuer.key_identifier_method = self.key_id.clone();
        let draft = params.signed_by(key, &Issuer::new(issuer, Unsigned(&self.key)))?;

        let malformed = || Error::Certificate(rcgen::Error::CouldNotParseCertificate);
        let parts = fields(draft.der()).ok_or_else(malformed)?;
        let [content, algorithm, _] = parts[..] else { return Err(malformed()) };
        let mut content = fields(content).filter(|fields| fields.len() > SUBJECT_FIELD).ok_or_else(malformed)?;
        content[ISSUER_FIELD] = &self.name;
        if let Some(subject) = subject {
            content[SUBJECT_FIELD] = subject;
        }
        let content = encode(SEQUENCE, &content);
        // A bit string starts with the number of its unused bits.
        let signature = encode(BIT_STRING, &[&[0], &self.key.sign(&content)?]);
        Ok(encode(SEQUENCE, &[&content, algorithm, &signature]).into())
    }

    pub(super) fn has_signed(&self, certificate: &CertificateDer<'_>) -> bool {
        let Ok(certificate) = parse(certificate) else { return false };
        ALGORITHMS.iter().any(|algorithm| {
            let key = UnparsedPublicKey::new(*algorithm, self.key.der_bytes());
            key.verify(certificate.tbs_certificate.as_ref(), &certificate.signature_value.data).is_ok()
        })
    }
}

/// Stands in for a key while rcgen drafts a certificate.
struct Unsigned<'a>(&'a KeyPair);

impl PublicKeyData for Unsigned<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.0.algorithm()
    }
}

impl SigningKey for Unsigned<'_> {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(vec![0])
    }
}

pub(super) fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    parsed.map(|(_, certificate)| certificate).map_err(|error| Error::BadPem("the certificate", error.to_string()))
}

pub(super) fn has_key(certificate: &X509Certificate<'_>, key: &KeyPair) -> bool {
    *certificate.public_key().subject_public_key.data == *key.der_bytes()
}

pub(super) fn is_root(certificate: &X509Certificate<'_>) -> bool {
    certificate.subject().as_raw() == certificate.issuer().as_raw()
}

pub(super) fn certificate_pem(certificate: &CertificateDer<'_>) -> String {
    pem::encode_config(
        &Pem::new("CERTIFICATE", certificate.to_vec()),
        EncodeConfig::new().set_line_ending(LineEnding::LF),
    )
}

/// The `pem` crate would leave copies of the key in memory.
pub(super) fn private_key_pem(label: &str, der: &[u8]) -> String {
    let encoded = Zeroizing::new(STANDARD.encode(der));
    // Growing would leave copies of a key behind.
    let mut text = String::with_capacity(2 * (encoded.len() + PEM_LINE_CHARS));
    text.extend(["-----BEGIN ", label, "-----\n"]);
    for line in encoded.as_bytes().chunks(PEM_LINE_CHARS) {
        text.extend(line.iter().copied().map(char::from).chain(['\n']));
    }
    text.extend(["-----END ", label, "-----\n"]);
    text
}

/// The encoded elements of a DER sequence.
fn fields(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        fields.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(fields)
}

/// A DER element with the concatenation of `parts` as its content.
fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    let header = match length[..] {
        [] => vec![tag, 0],
        [short @ ..0x80] => vec![tag, short],
        _ => [vec![tag, 0x80 | length.len() as u8], length].concat(),
    };
    [header, content].concat()
}
