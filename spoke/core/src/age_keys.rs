//! The private keys with which the spoke decrypts SOPS files, and its secret variables. The runtime loads them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use proto_model::encrypted::{AgeRecipients, is_classic_recipient};
use proto_model::{Digest, limits};
use proto_sops::{KeyRing, KeySelector, KeySources};

#[derive(Clone, Default, PartialEq, Eq)]
pub struct AgeKeys {
    all: KeyRing,
    /// The keys that may be used. With `sources`, there are none before [`Self::for_bundle`].
    ring: KeyRing,
    own: Vec<String>,
    sources: Vec<KeySources>,
    recipients: AgeRecipients,
    salt: Digest,
    variables: Arc<BTreeMap<String, String>>,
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
        Self {
            all: ring.clone(),
            ring,
            own: own.recipients(),
            sources: Vec::new(),
            recipients,
            salt,
            variables: Arc::default(),
        }
    }

    /// Adds the entries of the cluster's Secret with variables.
    #[must_use]
    pub fn with_variables(self, variables: BTreeMap<String, String>) -> Self {
        Self { variables: Arc::new(variables), ..self }
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    /// Unless `sources` is empty, a key that it does not cover serves no bundle, so a new key is never open to all.
    #[must_use]
    pub fn limited_to(self, sources: &[KeySources]) -> Self {
        Self { ring: self.all.restricted(|_| sources.is_empty()), sources: sources.to_vec(), ..self }
    }

    /// The keys for a bundle, by its full name.
    #[must_use]
    pub fn for_bundle(&self, bundle: &str) -> Self {
        let (source, _) = bundle.split_once('/').unwrap_or_default();
        Self { ring: self.all.restricted(|key| self.sources.is_empty() || self.serves(key, source)), ..self.clone() }
    }

    fn serves(&self, key: &str, source: &str) -> bool {
        let mut selector = KeySelector::Recipient(key.to_owned());
        if self.sources.iter().all(|entry| entry.key != selector) {
            selector = if self.own.iter().any(|own| own == key) { KeySelector::Own } else { KeySelector::Shared };
        }
        self.sources.iter().any(|entry| entry.key == selector && entry.sources.contains(source))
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
