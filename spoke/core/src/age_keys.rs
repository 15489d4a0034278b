//! The private keys with which the spoke decrypts SOPS files. The runtime loads them.

use std::fmt;

use proto_model::encrypted::{AgeRecipients, is_classic_recipient};
use proto_model::{Digest, limits};
use proto_sops::KeyRing;

#[derive(Clone, Default, PartialEq, Eq)]
pub struct AgeKeys {
    ring: KeyRing,
    recipients: AgeRecipients,
    salt: Digest,
}

impl AgeKeys {
    /// `own` is empty until the spoke's key is stored durably. `salt` is secret and outlasts changes of the keys.
    #[must_use]
    pub fn new(own: &KeyRing, shared: &KeyRing, salt: Digest) -> Self {
        let reported = |ring: &KeyRing| ring.recipients().into_iter().filter(|key| is_classic_recipient(key));
        let recipients = AgeRecipients {
            own: reported(own).next(),
            shared: reported(shared).take(limits::SHARED_RECIPIENTS_MAX).collect(),
        };
        let mut ring = own.clone();
        ring.extend(shared);
        Self { ring, recipients, salt }
    }

    #[must_use]
    pub fn ring(&self) -> &KeyRing {
        &self.ring
    }

    #[must_use]
    pub fn recipients(&self) -> &AgeRecipients {
        &self.recipients
    }

    /// A digest of plaintext that may be published: without the salt, nobody can test a guess against it.
    #[must_use]
    pub fn fingerprint(&self, plaintext: &[u8]) -> Digest {
        Digest::of_parts([&self.salt.0[..], &Digest::of(plaintext).0[..]])
    }
}

impl fmt::Debug for AgeKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AgeKeys").field("recipients", &self.recipients).finish_non_exhaustive()
    }
}
