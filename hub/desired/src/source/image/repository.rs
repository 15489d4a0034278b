//! Parses the name of an image repository, with Docker's defaults.

use std::fmt;
use std::str::FromStr;

const DOCKER_HUB: &str = "docker.io";
const DOCKER_HUB_API: &str = "registry-1.docker.io";
/// The limits of the OCI distribution specification.
const NAME_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// A repository in its canonical form, so that `nginx` equals `docker.io/library/nginx`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Repository {
    /// `HOST` or `HOST:PORT`, in lower case.
    host: String,
    path: String,
}

impl Repository {
    /// A chart repository, whose path can be empty and is case-sensitive.
    pub(super) fn of_index(host: &str, path: &str) -> Self {
        Self { host: host.to_ascii_lowercase(), path: path.to_owned() }
    }

    /// The host and port of the registry's API.
    #[must_use]
    pub fn api_host(&self) -> &str {
        if self.host == DOCKER_HUB { DOCKER_HUB_API } else { &self.host }
    }

    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Whether a webhook's `name`, with or without a host, can mean this repository. The host is not compared, because
    /// a registry often knows itself by another name than its clients use. A URL must match in full.
    #[must_use]
    pub fn is_named(&self, name: &str) -> bool {
        if let Some((_, url)) = name.split_once("://") {
            return url.trim_end_matches('/').eq_ignore_ascii_case(self.to_string().trim_end_matches('/'));
        }
        let name = name.to_ascii_lowercase();
        name == self.path || name.parse::<Self>().is_ok_and(|named| named.path == self.path)
    }
}

impl FromStr for Repository {
    type Err = String;

    /// The error never quotes a name with `@` or a scheme, which may contain a password.
    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains("://") {
            return Err("repository must not have a scheme; write it as in a Pod, such as ghcr.io/acme/web".into());
        }
        if text.len() > NAME_BYTES_MAX {
            return Err(format!("repository is longer than {NAME_BYTES_MAX} bytes"));
        }
        let (host, path) = match text.split_once('/') {
            Some((first, rest)) if first.contains(['.', ':']) || first == "localhost" => (first, rest),
            _ => (DOCKER_HUB, text),
        };
        if text.contains('@') || path.contains(':') {
            return Err("repository must not have a tag, a digest or a user; to follow one tag, set `tag`".into());
        }
        if !is_host(host) {
            return Err(format!("repository has an invalid registry {host:?}; expected HOST or HOST:PORT"));
        }
        if !path.split('/').all(is_component) {
            return Err(format!(
                "repository has an invalid path {path:?}; use lower-case letters and digits, separated by . _ - or /"
            ));
        }
        let host = if is_docker_hub(host) { DOCKER_HUB.to_owned() } else { host.to_ascii_lowercase() };
        let is_official = host == DOCKER_HUB && !path.contains('/');
        Ok(Self { host, path: if is_official { format!("library/{path}") } else { path.to_owned() } })
    }
}

impl fmt::Display for Repository {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.host, self.path)
    }
}

/// Whether `host` is one of Docker Hub's names.
#[must_use]
pub fn is_docker_hub(host: &str) -> bool {
    [DOCKER_HUB, "index.docker.io", DOCKER_HUB_API].iter().any(|name| name.eq_ignore_ascii_case(host))
}

pub(super) fn is_host(text: &str) -> bool {
    let name = match text.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) && port.parse::<u16>().is_ok() => name,
        _ => text,
    };
    match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.contains(':') && address.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b':'),
        None => name
            .split('.')
            .all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')),
    }
}

fn is_component(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    text.starts_with(is_plain) && text.ends_with(is_plain) && text.chars().all(|c| is_plain(c) || "._-".contains(c))
}

/// Whether `text` is a valid tag, and therefore safe in a URL, a manifest and a commit message.
#[must_use]
pub fn is_tag(text: &str) -> bool {
    (1..=TAG_BYTES_MAX).contains(&text.len())
        && !text.starts_with(['.', '-'])
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
