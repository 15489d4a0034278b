//! Describes the remote charts, Kustomize bases and folders that a source references, and parses base URLs.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Digest;

use super::lock::Origin;
use super::paths::join;
use crate::source::catalog::spec::FromSpec;
use crate::source::remote_url::{OCI_SCHEME, is_artifact, is_artifact_reference, scheme};
use crate::source::tree::VENDOR_FOLDER;

/// The remote content that the files of bundles name, pinned or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remotes {
    /// Charts, each with the name of its credentials.
    pub charts: BTreeMap<Origin, Option<String>>,
    /// By their key in the lock, which for a Kustomize base is its URL.
    pub bases: BTreeMap<String, RemoteBase>,
    /// Whether a file that may name more could not be parsed.
    pub is_partial: bool,
}

impl Remotes {
    /// Adds a chart. The first credentials named for it are used.
    pub fn add_chart(&mut self, origin: Origin, credentials: Option<String>) {
        let known = self.charts.entry(origin).or_default();
        *known = known.take().or(credentials);
    }

    pub(super) fn extend(&mut self, other: Self) {
        for (origin, credentials) in other.charts {
            self.add_chart(origin, credentials);
        }
        for (key, mut base) in other.bases {
            base.credentials = self.bases.remove(&key).and_then(|known| known.credentials).or(base.credentials);
            self.bases.insert(key, base);
        }
        self.is_partial |= other.is_partial;
    }
}

/// A remote entry of a kustomization, or a bundle's `from`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteBase {
    /// The URL of the repository or the file.
    pub url: String,
    /// The branch, tag, commit or digest; `None` for a single file.
    pub reference: Option<String>,
    /// The folder in the repository, or the name of the file.
    pub path: String,
    /// The folder of the source that stores its files.
    pub folder: String,
    /// For `from`, the files and folders of the repository that the bundle names. Empty for a Kustomize base.
    pub reads: BTreeSet<String>,
    /// Those of `reads` that need not exist.
    pub optional: BTreeSet<String>,
    /// The name of the credentials for an OCI registry.
    pub credentials: Option<String>,
}

const DEFAULT_TAG: &str = "latest";
const FROM_PREFIX: &str = "from::";
const READ_PARAMETER: &str = "&read=";

/// The folder of the source that stores the files of a key in the lock.
#[must_use]
pub fn vendor_folder(key: &str) -> String {
    let hash: String = Digest::of(key.as_bytes()).to_string().chars().take(16).collect();
    format!("{VENDOR_FOLDER}/{hash}")
}

/// Whether two keys in the lock are the same `from`, whichever files the bundles read there.
#[must_use]
pub fn is_same_from(a: &str, b: &str) -> bool {
    a.starts_with(FROM_PREFIX) && a.split(READ_PARAMETER).next() == b.split(READ_PARAMETER).next()
}

impl RemoteBase {
    /// A valid `from`, and its key in the lock. The key covers `reads`, so a copy never lacks a file that is named later.
    pub(super) fn of(from: &FromSpec, reads: BTreeSet<String>) -> (String, Self) {
        let url = from.git.as_ref().or(from.oci.as_ref()).cloned().unwrap_or_default();
        let reference = from.reference.as_deref().unwrap_or(if from.git.is_some() { "HEAD" } else { DEFAULT_TAG });
        let path = join("", &from.path).unwrap_or_default();
        let mut key = format!("{FROM_PREFIX}{url}//{path}?ref={reference}");
        if !reads.iter().eq([&path]) {
            // YAML limits a key to 1,024 characters.
            key += READ_PARAMETER;
            key.extend(Digest::of_parts(reads.iter().map(String::as_bytes)).to_string().chars().take(16));
        }
        let (folder, credentials) = (vendor_folder(&key), from.credentials.clone());
        (key, Self { url, reference: Some(reference.to_owned()), path, folder, reads, credentials, ..Self::default() })
    }

    #[must_use]
    pub fn is_artifact(&self) -> bool {
        self.url.starts_with(OCI_SCHEME)
    }

    fn parse_artifact(rest: &str, folder: String) -> Option<Self> {
        let (address, reference) = rest.split_once("?ref=").unwrap_or((rest, DEFAULT_TAG));
        let (name, path) = address.split_once("//").unwrap_or((address, ""));
        let (url, path) = (format!("{OCI_SCHEME}{name}"), join("", path)?);
        let is_valid = is_artifact(&url) && is_artifact_reference(reference) && !path.contains('?');
        is_valid.then(|| Self { url, reference: Some(reference.to_owned()), path, folder, ..Self::default() })
    }

    /// Parses the URL forms of Kustomize. The error does not quote the URL, because it may contain a password.
    pub fn parse(written: &str) -> Result<Self, &'static str> {
        const INVALID: &str = "a remote base needs an https or ssh URL without a password, such as \
                               https://HOST/ORG/REPO//PATH?ref=TAG";
        let folder = vendor_folder(written);
        if let Some(rest) = written.strip_prefix(OCI_SCHEME) {
            return Self::parse_artifact(rest, folder)
                .ok_or("an OCI base needs the form oci://HOST/REPO//PATH?ref=TAG");
        }
        let url = written.strip_prefix("git::").unwrap_or(written);
        let url =
            if url.contains("://") || url.starts_with("git@") { url.to_owned() } else { format!("https://{url}") };
        let scheme = scheme(&url).ok_or(INVALID)?;
        let (address, query) = url.split_once('?').unwrap_or((&url, ""));
        let separator = if scheme == "git@" && address.contains(':') { ':' } else { '/' };
        let (_, rest) = address[scheme.len()..].split_once(separator).ok_or(INVALID)?;
        let reference = query.split('&').find_map(|pair| pair.strip_prefix("ref=").or(pair.strip_prefix("version=")));
        if scheme.starts_with("http") && [".yaml", ".yml", ".json"].iter().any(|end| rest.ends_with(end)) {
            let path = rest.rsplit('/').next().unwrap_or(rest).to_owned();
            return Ok(Self { url, reference: None, path, folder, ..Self::default() });
        }
        let path = &rest[repository_length(rest)..];
        let reference = reference.unwrap_or("HEAD").replace("%2F", "/");
        if reference.is_empty() || reference.starts_with('-') {
            return Err(INVALID);
        }
        Ok(Self {
            url: address[..address.len() - path.len()].to_owned(),
            reference: Some(reference),
            path: join("", path.trim_start_matches('/')).ok_or(INVALID)?,
            folder,
            ..Self::default()
        })
    }
}

/// The length of the part of a URL's path that names the repository.
fn repository_length(path: &str) -> usize {
    if let Some(start) = path.find("_git/").map(|offset| offset + "_git/".len()) {
        return path[start..].find('/').map_or(path.len(), |offset| start + offset);
    }
    let suffix =
        path.find(".git/").map(|offset| offset + ".git".len()).or(path.ends_with(".git").then_some(path.len()));
    path.find("//").or(suffix).or(path.match_indices('/').nth(1).map(|(offset, _)| offset)).unwrap_or(path.len())
}
