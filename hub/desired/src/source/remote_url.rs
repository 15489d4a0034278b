//! Checks the addresses of the Git repositories and OCI artifacts that `drover lock` copies from.

use super::catalog::check_url;
use super::image::{Repository, is_tag};

pub const OCI_SCHEME: &str = "oci://";

/// The beginning of a URL that Git or curl may fetch; `None` for any other URL, and for one with a password.
pub(crate) fn scheme(url: &str) -> Option<&'static str> {
    const SCHEMES: [&str; 5] = ["https://", "ssh://", "git@", "http://127.0.0.1:", "http://localhost:"];
    SCHEMES.into_iter().find(|scheme| url.starts_with(scheme) && check_url(url).is_ok())
}

pub(crate) fn is_git_reference(text: &str) -> bool {
    let is_reserved = |c: char| c.is_whitespace() || c.is_control() || "~^:?*[\\<>&".contains(c);
    !text.is_empty() && !text.starts_with(['-', '+']) && !text.contains(is_reserved)
}

/// The repository of an `oci://` URL.
#[must_use]
pub fn artifact_repository(url: &str) -> Option<Repository> {
    let name = url.strip_prefix(OCI_SCHEME)?.trim_end_matches('/');
    // Any other first segment would be read as a user of Docker Hub.
    name.split_once('/').filter(|(host, _)| host.contains(['.', ':']) || *host == "localhost")?;
    name.parse().ok()
}

pub(crate) fn is_artifact(url: &str) -> bool {
    artifact_repository(url).is_some()
}

#[must_use]
pub fn is_artifact_reference(text: &str) -> bool {
    is_tag(text) || is_digest(text)
}

pub(crate) fn is_digest(text: &str) -> bool {
    let is_hex = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix("sha256:").is_some_and(|hex| hex.len() == 64 && hex.bytes().all(is_hex))
}
