//! Secrets that travel as SOPS ciphertext and that only the spoke decrypts, and the public keys of spokes.

use serde::{Deserialize, Serialize};

use crate::limits;

/// The top-level field of a Secret whose `data` or `stringData` has ciphertext. It holds, as JSON text, the encrypted
/// files that the values came from, by path. The spoke removes it before the Secret is applied.
pub const FILES_FIELD: &str = "sopsFiles";
/// The fields of a Secret in which ciphertext is decrypted.
pub const VALUE_FIELDS: [&str; 2] = ["data", "stringData"];
/// The apply rules that such a Secret requires. An older spoke would apply the ciphertext.
pub const APPLY_RULES: u32 = 3;

/// The age public keys that a spoke can decrypt for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgeRecipients {
    /// The key that the spoke generated; `None` until it is stored durably.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own: Option<String>,
    /// Keys that it was given, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared: Vec<String>,
}

impl AgeRecipients {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.own.is_none() && self.shared.is_empty()
    }
}

/// Whether a text has the form of a classic age public key. It does not verify the checksum.
#[must_use]
pub fn is_classic_recipient(text: &str) -> bool {
    text.len() == limits::RECIPIENT_BYTES
        && text.starts_with("age1")
        && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

/// A Secret with shared age keys, written `[NAMESPACE/]NAME`. The default namespace is the spoke's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretName {
    pub namespace: String,
    pub name: String,
}

impl std::str::FromStr for SecretName {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (namespace, name) = text.split_once('/').unwrap_or((crate::join::NAMESPACE, text));
        let is_label = |part: &str| crate::name::check_label("name", part, 253).is_ok();
        if !is_label(namespace) || !name.split('.').all(is_label) {
            return Err("expected NAME or NAMESPACE/NAME of a Secret, such as flux-system/sops-age");
        }
        Ok(Self { namespace: namespace.into(), name: name.into() })
    }
}

impl std::fmt::Display for SecretName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}
