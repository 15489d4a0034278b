//! Parses the PEM public key that must have signed an image.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::limits;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyType {
    P256,
    P384,
    P521,
    Rsa,
}

/// The DER encoding of the object identifier that marks each type.
const IDENTIFIERS: [(KeyType, &[u8]); 4] = [
    (KeyType::P256, &[0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07]),
    (KeyType::P384, &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x22]),
    (KeyType::P521, &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23]),
    (KeyType::Rsa, &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01]),
];
/// Each of those identifiers ends within this many bytes of the key's start.
const HEADER_BYTES: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PublicKey {
    pub key_type: KeyType,
    /// An X.509 SubjectPublicKeyInfo. Its content is checked when a signature is verified.
    pub der: Vec<u8>,
}

impl FromStr for PublicKey {
    type Err = &'static str;

    fn from_str(pem: &str) -> Result<Self, Self::Err> {
        if pem.contains("PRIVATE KEY") {
            return Err(
                "cosignKey is a private key; use the content of cosign.pub, and replace the key if it was pushed",
            );
        }
        let body = pem.trim().strip_prefix("-----BEGIN PUBLIC KEY-----");
        let body = body.and_then(|rest| rest.strip_suffix("-----END PUBLIC KEY-----"));
        let body = body.filter(|body| body.len() <= limits::IMAGE_KEY_BYTES_MAX);
        let der = body.and_then(|body| STANDARD.decode(body.split_whitespace().collect::<String>()).ok());
        let der = der.ok_or("cosignKey must be one public key in PEM, such as the content of cosign.pub")?;
        let header = der.get(..HEADER_BYTES).unwrap_or_default();
        let found = IDENTIFIERS.iter().find(|(_, id)| header.windows(id.len()).any(|bytes| bytes == *id));
        let (key_type, _) = found.ok_or(
            "cosignKey must be an ECDSA (P-256, P-384, P-521) or RSA key; create one with `cosign generate-key-pair`",
        )?;
        Ok(Self { key_type: *key_type, der })
    }
}
