//! Verifies OpenPGP signatures made by Git with gpg.
//!
//! The `pgp` crate checks the cryptography. Key usage, expiry and revocation are derived here from the key's
//! self-signatures.

use pgp::composed::{Deserializable as _, DetachedSignature, SignedPublicKey, SignedPublicSubKey};
use pgp::crypto::hash::HashAlgorithm;
use pgp::packet::{KeyFlags, Signature, SignatureType};
use pgp::types::{KeyDetails, Tag};
use proto_model::limits;

use crate::error::SignatureError;

pub(super) type Key = SignedPublicKey;

/// Parses the keys in an armored block.
pub(super) fn parse(block: &str) -> Result<Vec<Key>, String> {
    let invalid = |error: pgp::errors::Error| format!("invalid OpenPGP key: {error}");
    let (keys, _) = SignedPublicKey::from_armor_many(block.as_bytes()).map_err(invalid)?;
    let keys = keys.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    if keys.is_empty() { Err("this block contains no OpenPGP key".to_owned()) } else { Ok(keys) }
}

/// Checks that one of the keys signed `payload` and is still valid at `now` (Unix seconds).
pub(super) fn verify(keys: &[Key], signature: &str, payload: &[u8], now: i64) -> Result<(), SignatureError> {
    let invalid = |error: pgp::errors::Error| SignatureError::Invalid(error.to_string());
    let (signature, _) = DetachedSignature::from_armor_single(signature.as_bytes()).map_err(invalid)?;
    let signature = signature.signature;
    if !matches!(signature.typ(), Some(SignatureType::Binary | SignatureType::Text)) {
        return Err(SignatureError::Invalid("it is not a document signature".to_owned()));
    }
    if !signature.hash_alg().is_some_and(is_strong) {
        return Err(SignatureError::Unsupported("its hash is weaker than SHA-256".to_owned()));
    }
    let mut results = Vec::new();
    for key in keys {
        let subkeys = key.public_subkeys.iter().filter(|subkey| is_issuer(&signature, &subkey.key));
        for subkey in subkeys {
            let verified = signature.verify(&subkey.key, payload).map_err(invalid);
            results.push(verified.and_then(|()| check_key(key, keys, Some(subkey), &signature, now)));
        }
        if is_issuer(&signature, &key.primary_key) {
            let verified = signature.verify(&key.primary_key, payload).map_err(invalid);
            results.push(verified.and_then(|()| check_key(key, keys, None, &signature, now)));
        }
    }
    combine(results, || issuer(&signature))
}

/// Combines the results for several copies of a key. A revocation in any copy wins; otherwise one valid copy is enough.
fn combine(results: Vec<Result<(), SignatureError>>, issuer: impl FnOnce() -> String) -> Result<(), SignatureError> {
    let is_revoked = |one: &Result<(), SignatureError>| matches!(one, Err(SignatureError::Revoked(_)));
    let deciding = results.iter().position(is_revoked).or_else(|| results.iter().position(Result::is_ok)).unwrap_or(0);
    results.into_iter().nth(deciding).unwrap_or_else(|| Err(SignatureError::UnknownKey(issuer())))
}

fn is_strong(hash: HashAlgorithm) -> bool {
    matches!(
        hash,
        HashAlgorithm::Sha256
            | HashAlgorithm::Sha384
            | HashAlgorithm::Sha512
            | HashAlgorithm::Sha3_256
            | HashAlgorithm::Sha3_512
    )
}

/// Whether the signature names this key as its issuer.
fn is_issuer(signature: &Signature, key: &impl KeyDetails) -> bool {
    let fingerprints = signature.issuer_fingerprint();
    if fingerprints.is_empty() {
        return signature.issuer_key_id().into_iter().any(|id| *id == key.legacy_key_id());
    }
    fingerprints.into_iter().any(|fingerprint| *fingerprint == key.fingerprint())
}

/// The issuer's fingerprint or key id.
fn issuer(signature: &Signature) -> String {
    let fingerprint = signature.issuer_fingerprint().first().map(ToString::to_string);
    let id = || signature.issuer_key_id().first().map(ToString::to_string);
    fingerprint.or_else(id).unwrap_or_else(|| "(unnamed)".to_owned())
}

/// Checks that the key behind a correct signature is valid for signing. `all` may contain other copies of it.
fn check_key(
    key: &Key,
    all: &[Key],
    subkey: Option<&SignedPublicSubKey>,
    signature: &Signature,
    now: i64,
) -> Result<(), SignatureError> {
    let primary = &key.primary_key;
    let name = || subkey.map_or_else(|| primary.fingerprint(), |subkey| subkey.key.fingerprint()).to_string();
    let copies = all.iter().filter(|copy| copy.primary_key.fingerprint() == primary.fingerprint());
    let mut revocations = copies.flat_map(|copy| &copy.details.revocation_signatures);
    if revocations.any(|revocation| revocation.verify_key(primary).is_ok()) {
        return Err(SignatureError::Revoked(name()));
    }
    let self_signed = newest_self_signature(key)
        .ok_or_else(|| SignatureError::Invalid("its key has no valid self-signature".to_owned()))?;
    if has_expired(self_signed, secs(primary.created_at()), now) {
        return Err(SignatureError::Expired(name()));
    }
    let (may_sign, key_created) = match subkey {
        // A key without usage flags may be used for anything.
        None => {
            (self_signed.key_flags().sign() || self_signed.key_flags() == KeyFlags::default(), primary.created_at())
        }
        Some(subkey) => {
            let verified = |binding: &&Signature| binding.verify_subkey_binding(primary, &subkey.key).is_ok();
            let of = |kind| subkey.signatures.iter().filter(move |found| found.typ() == Some(kind)).filter(verified);
            if of(SignatureType::SubkeyRevocation).next().is_some() {
                return Err(SignatureError::Revoked(name()));
            }
            let binding = of(SignatureType::SubkeyBinding).max_by_key(|binding| created(binding));
            let binding =
                binding.ok_or_else(|| SignatureError::Invalid("its subkey is not bound to its key".to_owned()))?;
            if has_expired(binding, secs(subkey.key.created_at()), now) {
                return Err(SignatureError::Expired(name()));
            }
            let back_signature = binding.embedded_signature();
            let is_mutual = back_signature
                .is_some_and(|back_signature| back_signature.verify_primary_key_binding(&subkey.key, primary).is_ok());
            (binding.key_flags().sign() && is_mutual, subkey.key.created_at())
        }
    };
    if !may_sign {
        return Err(SignatureError::Invalid(format!("the key {} is not for signing", name())));
    }
    let signed_at = created(signature);
    if signed_at < secs(key_created) || signed_at > now + limits::CLOCK_SKEW_SECS as i64 {
        return Err(SignatureError::Invalid("it is dated before its key was created, or in the future".to_owned()));
    }
    let lifetime = signature.signature_expiration_time().and_then(|lifetime| lifetime.as_secs()).map_or(0, i64::from);
    if lifetime > 0 && signed_at + lifetime <= now {
        return Err(SignatureError::Expired(name()));
    }
    Ok(())
}

/// The newest valid self-signature, on the key itself or on one of its user ids.
fn newest_self_signature(key: &Key) -> Option<&Signature> {
    let primary = &key.primary_key;
    let direct = key.details.direct_signatures.iter();
    let direct = direct.filter(|found| found.typ() == Some(SignatureType::Key) && found.verify_key(primary).is_ok());
    let named = key.details.users.iter().flat_map(|user| {
        let own = |found: &&Signature| found.verify_certification(primary, Tag::UserId, &user.id).is_ok();
        let own: Vec<&Signature> = user.signatures.iter().filter(own).collect();
        let is_revoked = own.iter().any(|found| found.typ() == Some(SignatureType::CertRevocation));
        own.into_iter().filter(move |_| !is_revoked)
    });
    direct.chain(named).max_by_key(|found| created(found))
}

/// Whether a key created at `key_created` has expired.
fn has_expired(self_signed: &Signature, key_created: i64, now: i64) -> bool {
    let lifetime = self_signed.key_expiration_time().and_then(|lifetime| lifetime.as_secs()).map_or(0, i64::from);
    lifetime > 0 && key_created + lifetime <= now
}

fn created(signature: &Signature) -> i64 {
    signature.created().map_or(0, secs)
}

fn secs(time: pgp::types::Timestamp) -> i64 {
    i64::from(time.as_secs())
}
