//! Fetch and read errors. No message contains a credential.

use std::path::{Path, PathBuf};

use proto_model::time::utc;
use serde::{Deserialize, Serialize};

/// A source could not be fetched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum FetchError {
    /// The URL or ref is not supported.
    #[error("{url}: {reason}")]
    Unsupported {
        /// The URL, without user and password.
        url: String,
        reason: String,
    },
    #[error("credentials {path}: {reason}", path = .path.display())]
    Credentials { path: PathBuf, reason: String },
    /// The location does not exist or is not a Git repository.
    #[error("{url} is not a Git repository{reason}: check the path or URL, and that the credentials may read it")]
    NotARepository {
        url: String,
        /// Details with leading punctuation, or empty.
        reason: String,
    },
    #[error("{url} is empty: commit something, for example a drover.yaml")]
    Empty { url: String },
    #[error("{url} has no branch, tag or commit {reference:?}{}", hint(.found))]
    MissingRef {
        url: String,
        reference: String,
        /// Some of the branches that exist.
        found: Vec<String>,
    },
    /// The server rejected the credentials, or requires some.
    #[error("{url} denied access{reason}: add a token or key with read access to the source's credentials")]
    #[serde(rename = "Refused")]
    AccessDenied {
        url: String,
        /// Details with leading punctuation, or empty.
        reason: String,
    },
    /// The server's certificate or host key could not be verified.
    #[error("{url} cannot be trusted: {reason}")]
    Untrusted { url: String, reason: String },
    /// The server sent a redirect, which is not followed because it would receive the credentials.
    #[error(
        "{url} redirects to {to}; redirects are not followed because they would receive the credentials. If \
             that location is correct, use it as the source's URL"
    )]
    #[serde(rename = "Moved")]
    Redirected {
        url: String,
        /// The redirect target, without user and password.
        to: String,
    },
    /// A network or server error.
    #[error("{url} cannot be reached: {reason}")]
    Unreachable { url: String, reason: String },
    /// The server has asked for a pause, in its answer for this source or for another.
    #[error(
        "{url} is on a server that limits requests, so none is sent before {}; if this recurs, raise `poll` of its \
         sources and use webhooks",
        utc(*.until_unix_millis)
    )]
    Throttled { url: String, until_unix_millis: u64 },
    /// The fetch timed out. The child was killed and the mirror is unchanged.
    #[error("fetching {url} timed out after {secs} s; it will be retried")]
    #[serde(rename = "Deadline")]
    TimedOut { url: String, secs: u64 },
    /// The download exceeded the size limit and was discarded.
    #[error(
        "{url} exceeds the download limit of {max} bytes per fetch: keep large files out of the repository, \
             or move the files that Drover reads to a separate repository"
    )]
    TooLarge {
        url: String,
        /// The limit, in bytes of pack files.
        max: u64,
    },
    /// The child exceeded its memory limit. The download was discarded.
    #[error(
        "fetching {url} needs more than {max} bytes of memory: look for a file that is very large when \
             uncompressed, and remove it from the repository, or raise the hub's memory limit if it is nearly used up"
    )]
    TooMuchMemory { url: String, max: u64 },
    /// The server's response or its objects are invalid.
    #[error("{url} cannot be fetched: {reason}")]
    Failed { url: String, reason: String },
    #[error("invalid signer keys: {0}")]
    Signers(String),
    /// The head is not signed by an allowed signer, so it is not read.
    #[error("signature verification failed for {object}: {reason}")]
    Unverified {
        /// The commit or tag.
        object: String,
        reason: SignatureError,
    },
    #[error("cannot use the Git mirror in {dir}: {reason}", dir = .dir.display())]
    Mirror { dir: PathBuf, reason: String },
    /// The child process could not be started, or crashed.
    #[error("the fetch process for {url} failed: {reason}")]
    Child { url: String, reason: String },
}

impl From<hub_credentials::Error> for FetchError {
    fn from(hub_credentials::Error { path, reason }: hub_credentials::Error) -> Self {
        Self::Credentials { path, reason }
    }
}

pub(crate) fn invalid_credentials(path: &Path, reason: impl ToString) -> FetchError {
    FetchError::Credentials { path: path.to_owned(), reason: reason.to_string() }
}

/// The reason why a signature is rejected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SignatureError {
    #[error("it is not signed: sign it with one of the source's signer keys (`git commit -S`)")]
    Unsigned,
    /// Holds the key's fingerprint.
    #[error("it is signed with unknown key {0}: if you trust that key, add it to the source's signers")]
    UnknownKey(String),
    /// The signature is malformed or does not match the content.
    #[error("its signature is invalid ({0}): check whether it was tampered with, then sign it again")]
    #[serde(rename = "Bad")]
    Invalid(String),
    /// The key or the signature has expired. Holds the key's fingerprint.
    #[error(
        "signing key {0} has expired or is not valid yet: update its public key in the source's signers, or sign \
         with another key"
    )]
    Expired(String),
    /// Holds the key's fingerprint.
    #[error("signing key {0} was revoked: sign with another key")]
    Revoked(String),
    /// The tag was signed under a different name. Holds that name.
    #[error("it was signed as tag {0:?}: create and sign a tag with the name that the source follows")]
    OtherTag(String),
    /// The signature format or hash algorithm is not supported.
    #[error("its signature is not supported ({0}): sign with an SSH or OpenPGP key and SHA-256 or stronger")]
    Unsupported(String),
}

/// A commit could not be read from the mirror.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The mirror cannot be opened. The next fetch recreates it.
    #[error("the mirror in {dir} cannot be read: {reason}; the next fetch repairs it", dir = .dir.display())]
    Mirror { dir: PathBuf, reason: String },
    #[error("commit {commit} is not in the Git mirror: it must be fetched first")]
    NoCommit { commit: String },
    /// A local repository has no such ref.
    #[error("{dir} has no commit {reference:?}: use a branch, a tag or a commit id that `git log` shows there", dir = .dir.display())]
    NoRef { dir: PathBuf, reference: String },
    #[error("commit {commit} has no folder {path:?}: check the source's path")]
    NoFolder { commit: String, path: String },
    #[error(
        "the source's path {path:?} is in a Git submodule of commit {commit}, which Drover does not read: use that \
         repository's URL for the source"
    )]
    InSubmodule { commit: String, path: String },
    #[error("commit {commit} has more than {max} paths below {path:?}: choose a narrower path for the source")]
    TooManyPaths { commit: String, path: String, max: usize },
    /// The commit or one of its trees exceeds the size limit.
    #[error("commit {commit} is too large to read: {reason}")]
    TooLarge {
        commit: String,
        /// The oversized object and the limit.
        reason: String,
    },
    /// The fetched history is too short to tell whether one commit descends from the other.
    #[error(
        "cannot tell whether {new} descends from {old}: the history search stops at {max} commits, or at the \
             limits of one fetch"
    )]
    HistoryTooLong { old: String, new: String, max: usize },
    /// An object is missing or corrupt.
    #[error("commit {commit} cannot be read: {reason}; the next fetch rebuilds the mirror if it is damaged")]
    Corrupt { commit: String, reason: String },
}

pub(crate) const SHA256_UNSUPPORTED: &str =
    "the repository has SHA-256 object ids, which Drover cannot read; use one with SHA-1, which is Git's default";

impl ReadError {
    /// The message for a user's own checkout, which no fetch repairs and which must not be removed.
    #[must_use]
    pub fn in_checkout(&self, checkout: &Path) -> String {
        let place = checkout.display();
        let is_promisor =
            |entry: std::fs::DirEntry| entry.path().extension().is_some_and(|extension| extension == "promisor");
        let packs = crate::mirror::open_any(checkout)
            .ok()
            .and_then(|repository| repository.common_dir().join("objects/pack").read_dir().ok());
        let is_partial = packs.is_some_and(|packs| packs.flatten().any(is_promisor));
        match self {
            Self::Mirror { reason, .. } if reason.contains("sha256") || reason.contains("objectFormat") => {
                format!("{place}: {SHA256_UNSUPPORTED}")
            }
            Self::Corrupt { commit, .. } | Self::NoCommit { commit } if is_partial => {
                format!(
                    "{place} is a partial clone and lacks files of commit {commit}; clone without --filter, or run `git fetch --refetch --no-filter`"
                )
            }
            Self::Mirror { reason, .. } | Self::Corrupt { reason, .. } => {
                format!("the Git repository in {place} cannot be read: {reason}; check it with `git fsck`")
            }
            Self::NoCommit { commit } => format!("{place} has no commit {commit}; run `git fetch`"),
            other => other.to_string(),
        }
    }
}

fn hint(found: &[String]) -> String {
    if found.is_empty() {
        return ": check the source's ref (a commit id must be complete)".to_owned();
    }
    format!(": existing branches include {}", found.join(", "))
}

/// Formats a gix error as one short line. A long chain keeps its first cause (the operation) and its last ones (the
/// root cause).
pub(crate) fn explain(error: &gix::Error) -> String {
    let mut parts = causes(error);
    if parts.len() > CAUSES_MAX {
        parts.drain(1..=parts.len() - CAUSES_MAX);
    }
    parts.join(": ")
}

/// Maximum length of a child process's stderr in an error.
pub(crate) const STDERR_CHARS_MAX: usize = 300;

/// Truncates untrusted text and replaces its control characters with spaces.
pub(crate) fn printable(text: &str, chars_max: usize) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(chars_max).collect()
}

/// Maximum number of causes in a message.
const CAUSES_MAX: usize = 4;

/// Returns all causes of a gix error, outermost first and without control characters.
pub(crate) fn causes(error: &gix::Error) -> Vec<String> {
    let mut parts: Vec<String> = Vec::new();
    for cause in error.iter_errors() {
        let text: String = cause.to_string().chars().filter(|c| !c.is_control()).take(300).collect();
        if !text.is_empty() && !parts.iter().any(|part| part.contains(&text)) {
            parts.push(text);
        }
    }
    parts
}
