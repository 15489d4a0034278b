//! Encrypts short-lived values that pass through the browser, so that any replica can continue a sign-in.

use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A value that can be sealed.
pub(crate) trait Sealed: Serialize + DeserializeOwned {
    /// Keeps a value of one type from being accepted as another.
    const PURPOSE: &str;
    const LIFETIME: Duration;
}

pub(crate) struct Sealer(RandomizedNonceKey);

impl Sealer {
    pub(crate) fn new(key: &[u8]) -> anyhow::Result<Self> {
        RandomizedNonceKey::new(&AES_256_GCM, key).map(Self).map_err(|_| anyhow!("the sign-in key is not 32 bytes"))
    }

    pub(crate) fn seal<T: Sealed>(&self, value: &T, now: SystemTime) -> anyhow::Result<String> {
        let mut bytes = serde_json::to_vec(&(now + T::LIFETIME, value))?;
        let nonce = self.0.seal_in_place_append_tag(Aad::from(T::PURPOSE), &mut bytes);
        bytes.extend_from_slice(nonce.map_err(|_| anyhow!("encryption failed"))?.as_ref());
        Ok(URL_SAFE_NO_PAD.encode(bytes))
    }

    /// `None` if the value has expired, or was not sealed by this hub.
    pub(crate) fn open<T: Sealed>(&self, text: &str, now: SystemTime) -> Option<T> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (sealed, nonce) = bytes.split_last_chunk_mut::<NONCE_LEN>()?;
        let plain = self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(T::PURPOSE), sealed).ok()?;
        let (expires, value): (SystemTime, T) = serde_json::from_slice(plain).ok()?;
        (now < expires).then_some(value)
    }
}

/// The SHA-256 of `text` in URL-safe base64, as PKCE defines it.
pub(crate) fn sha256(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, text.as_bytes()))
}

/// Compares secrets in constant time.
pub(crate) fn is_equal(left: &str, right: &str) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(left.as_bytes(), right.as_bytes()).is_ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    impl Sealed for u32 {
        const PURPOSE: &str = "one";
        const LIFETIME: Duration = Duration::from_secs(60);
    }

    impl Sealed for u64 {
        const PURPOSE: &str = "another";
        const LIFETIME: Duration = Duration::from_secs(60);
    }

    #[test]
    fn opens_only_with_the_same_key_and_purpose_before_expiry() {
        let (sealer, now) = (Sealer::new(&[1; 32]).unwrap(), SystemTime::now());
        let text = sealer.seal(&7_u32, now).unwrap();
        assert_eq!(sealer.open(&text, now + Duration::from_secs(59)), Some(7_u32));
        assert_eq!(sealer.open::<u32>(&text, now + Duration::from_secs(60)), None);
        assert_eq!(sealer.open::<u64>(&text, now), None);
        assert_eq!(Sealer::new(&[2; 32]).unwrap().open::<u32>(&text, now), None);
        for broken in ["", "AAAA", &text[4..]] {
            assert_eq!(sealer.open::<u32>(broken, now), None);
        }
    }
}
