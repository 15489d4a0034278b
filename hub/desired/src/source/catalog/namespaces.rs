//! Decides which namespaces a source's `may.namespaces` allows, for its objects and for the files that it has decrypted.

use proto_sops::EncryptedFile;

use super::permissions::matcher;

/// Whoever can write to these, or to Drover's own, can take over the cluster or the fleet.
const KUBERNETES: [&str; 3] = ["kube-system", "kube-public", "kube-node-lease"];

/// Whether only its exact name allows a namespace. A spoke is always in `drover-system`. The hub's namespace is chosen at
/// installation, and `drover lint` cannot know it, so the whole prefix counts.
pub(super) fn is_reserved(namespace: &str) -> bool {
    KUBERNETES.contains(&namespace) || namespace.split('-').next() == Some("drover")
}

pub(super) fn allows(allowed: &[String], namespace: &str) -> bool {
    // Validation of the Source rejects invalid globs. Here they match nothing.
    let matches = |glob: &String| matcher(glob).is_some_and(|glob| glob.is_match(namespace));
    allowed.iter().any(|entry| entry == namespace) || !is_reserved(namespace) && allowed.iter().any(matches)
}

/// Says which line of the Source would allow a namespace.
pub(super) fn refusal(allowed: &[String], namespace: &str) -> String {
    let wanted: Vec<&str> = allowed.iter().map(String::as_str).chain([namespace]).collect();
    let line = format!("`may: {{namespaces: {wanted:?}}}`");
    let reserved = if is_reserved(namespace) { ", and no pattern matches it" } else { "" };
    format!("namespace {namespace} is not allowed for this source{reserved}; to allow it, set {line} in its Source")
}

/// Why a source may not have a file decrypted that names a namespace outside `allowed`; `None` if it names none.
#[must_use]
pub fn foreign_file(allowed: &[String], file: &EncryptedFile) -> Option<String> {
    file.namespaces().into_iter().flatten().find_map(|namespace| foreign(allowed, namespace))
}

fn foreign(allowed: &[String], namespace: &str) -> Option<String> {
    let cause = "is encrypted for another namespace; encrypt a file for one of this source's own";
    (!allows(allowed, namespace)).then(|| format!("{cause} ({})", refusal(allowed, namespace)))
}

/// What an encrypted file proves about the namespace of one of its Secrets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EncryptedFor {
    Namespace(String),
    Unnamed,
    /// The MAC does not cover the namespace.
    Unauthenticated,
}

impl EncryptedFor {
    /// One entry for each document with ciphertext, because a Secret can take its values from any of them.
    pub(crate) fn of(file: &EncryptedFile) -> Vec<Self> {
        if !file.authenticates_plain_values() {
            return vec![Self::Unauthenticated];
        }
        let named = |namespace: Option<&str>| namespace.map_or(Self::Unnamed, |name| Self::Namespace(name.into()));
        file.namespaces().into_iter().map(named).collect()
    }

    /// Why a spoke may not decrypt the file for a source. Its keys serve all sources, so the file must prove its owner.
    pub(super) fn problem(&self, allowed: &[String]) -> Option<String> {
        let cause = match self {
            Self::Namespace(namespace) => return foreign(allowed, namespace),
            Self::Unnamed => {
                "names no namespace, so it could be another source's; set metadata.namespace with `sops edit`"
            }
            Self::Unauthenticated => {
                "is encrypted with mac_only_encrypted, so anyone can change its namespace; encrypt it again without that"
            }
        };
        Some(cause.into())
    }
}
