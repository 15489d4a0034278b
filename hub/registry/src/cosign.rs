//! Verifies cosign signatures with a given public key. No certificate and no transparency log is consulted.
//!
//! **Invariant:** an image counts as signed only by a payload that the key has signed and that names the image's digest.
//! Annotations and media types only say where to look.

use aws_lc_rs::signature::{self, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::source::image::{KeyType, PublicKey};
use serde_json::Value as Json;

use crate::manifests::Descriptor;
use crate::{Client, Error, ImageDigest, limits};

const SIGNATURE_ANNOTATION: &str = "dev.cosignproject.cosign/signature";
const SIMPLE_SIGNING_TYPE: &str = "cosign container image signature";
/// The start of the media type of every version of a Sigstore bundle.
const BUNDLE_TYPE: &str = "application/vnd.dev.sigstore.bundle";
/// In the tag that stands in for the referrers API, a bundle is listed under the type of its empty config.
const EMPTY_TYPE: &str = "application/vnd.oci.empty.v1+json";
const PREDICATE_ANNOTATION: &str = "dev.sigstore.bundle.predicateType";
/// Other predicates are attestations, such as a list of vulnerabilities, and do not approve the image.
const SIGN_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";
const STATEMENT_TYPE: &str = "application/vnd.in-toto+json";

impl Client<'_> {
    /// Whether `key` has signed the image, in the `.sig` tag of cosign 2 or in a bundle of cosign 3.
    pub async fn is_signed(&mut self, image: &ImageDigest, key: &PublicKey) -> Result<bool, Error> {
        Ok(self.has_signature_tag(image, key).await? || self.has_bundle(image, key).await?)
    }

    async fn has_signature_tag(&mut self, image: &ImageDigest, key: &PublicKey) -> Result<bool, Error> {
        let layers = self.manifest(&format!("sha256-{}.sig", image.hex())).await?.layers.unwrap_or_default();
        // New signatures are appended.
        for layer in layers.iter().rev().take(limits::REGISTRY_SIGNATURES_MAX) {
            let Some(signature) = layer.annotation(SIGNATURE_ANNOTATION) else { continue };
            if self.blob(layer).await?.is_some_and(|payload| is_valid_payload(&payload, signature, image, key)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_bundle(&mut self, image: &ImageDigest, key: &PublicKey) -> Result<bool, Error> {
        let referrers = self.referrers(image).await?;
        let digests: Vec<ImageDigest> = referrers
            .iter()
            .rev()
            .filter(|one| may_be_signature(one))
            .filter_map(|one| ImageDigest::parse(&one.digest))
            .collect();
        for digest in digests.iter().take(limits::REGISTRY_SIGNATURES_MAX) {
            let layers = self.manifest(&digest.to_string()).await?.layers.unwrap_or_default();
            let Some(layer) = layers.iter().find(|layer| layer.media_type.starts_with(BUNDLE_TYPE)) else { continue };
            if self.blob(layer).await?.is_some_and(|bundle| is_valid_bundle(&bundle, image, key)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn may_be_signature(referrer: &Descriptor) -> bool {
    referrer.artifact_type.as_deref().is_none_or(|kind| kind.starts_with(BUNDLE_TYPE) || kind == EMPTY_TYPE)
        && referrer.annotation(PREDICATE_ANNOTATION).is_none_or(|predicate| predicate == SIGN_PREDICATE)
}

fn is_valid_payload(payload: &[u8], signature: &str, image: &ImageDigest, key: &PublicKey) -> bool {
    let claims: Json = serde_json::from_slice(payload).unwrap_or_default();
    verify(key, payload, signature)
        && claims["critical"]["type"] == SIMPLE_SIGNING_TYPE
        && claims["critical"]["image"]["docker-manifest-digest"] == image.to_string()
}

fn is_valid_bundle(bundle: &[u8], image: &ImageDigest, key: &PublicKey) -> bool {
    let bundle: Json = serde_json::from_slice(bundle).unwrap_or_default();
    let envelope = &bundle["dsseEnvelope"];
    let Some(payload) = envelope["payload"].as_str().and_then(|text| STANDARD.decode(text).ok()) else { return false };
    // DSSE signs the payload together with its type.
    let header = format!("DSSEv1 {} {STATEMENT_TYPE} {} ", STATEMENT_TYPE.len(), payload.len());
    let message = [header.as_bytes(), &payload].concat();
    let statement: Json = serde_json::from_slice(&payload).unwrap_or_default();
    let signatures = envelope["signatures"].as_array().into_iter().flatten().take(limits::REGISTRY_SIGNATURES_MAX);
    signatures.filter_map(|one| one["sig"].as_str()).any(|signature| verify(key, &message, signature))
        && statement["predicateType"] == SIGN_PREDICATE
        && statement["subject"].as_array().into_iter().flatten().any(|one| one["digest"]["sha256"] == image.hex())
}

fn verify(key: &PublicKey, message: &[u8], encoded: &str) -> bool {
    // Older versions of cosign hash with SHA-256 on every curve.
    let algorithms: Vec<&'static dyn VerificationAlgorithm> = match key.key_type {
        KeyType::P256 => vec![&signature::ECDSA_P256_SHA256_ASN1],
        KeyType::P384 => vec![&signature::ECDSA_P384_SHA384_ASN1, &signature::ECDSA_P384_SHA256_ASN1],
        KeyType::P521 => vec![&signature::ECDSA_P521_SHA512_ASN1, &signature::ECDSA_P521_SHA256_ASN1],
        KeyType::Rsa => vec![&signature::RSA_PKCS1_2048_8192_SHA256],
    };
    let Ok(signature) = STANDARD.decode(encoded) else { return false };
    algorithms.into_iter().any(|one| UnparsedPublicKey::new(one, &key.der).verify(message, &signature).is_ok())
}
