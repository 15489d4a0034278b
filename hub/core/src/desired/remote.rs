//! Describes the remote charts and Kustomize bases that a source references, and parses base URLs.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::Digest;

use super::lock::Origin;
use super::paths::join;
use crate::source::catalog::check_url;
use crate::source::tree::VENDOR_FOLDER;

/// The remote content that the files of bundles name, pinned or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remotes {
    /// Charts, each with the name of its credentials.
    pub charts: BTreeMap<Origin, Option<String>>,
    /// URLs of Kustomize bases.
    pub bases: BTreeSet<String>,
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
        self.bases.extend(other.bases);
        self.is_partial |= other.is_partial;
    }
}

/// A remote entry of a kustomization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteBase {
    /// The URL of the repository or the file.
    pub url: String,
    /// The Git branch, tag or commit; `None` for a single file.
    pub reference: Option<String>,
    /// The folder in the repository, or the name of the file.
    pub path: String,
    /// The folder of the source that stores its files.
    pub folder: String,
}

impl RemoteBase {
    /// Parses the URL forms of Kustomize. The error does not quote the URL, because it may contain a password.
    pub fn parse(written: &str) -> Result<Self, &'static str> {
        const INVALID: &str = "a remote base needs an https or ssh URL without a password, such as \
                               https://HOST/ORG/REPO//PATH?ref=TAG";
        const SCHEMES: [&str; 5] = ["https://", "ssh://", "git@", "http://127.0.0.1:", "http://localhost:"];
        let hash: String = Digest::of(written.as_bytes()).to_string().chars().take(16).collect();
        let folder = format!("{VENDOR_FOLDER}/{hash}");
        let url = written.strip_prefix("git::").unwrap_or(written);
        let url =
            if url.contains("://") || url.starts_with("git@") { url.to_owned() } else { format!("https://{url}") };
        let scheme =
            SCHEMES.iter().find(|scheme| url.starts_with(**scheme) && check_url(&url).is_ok()).ok_or(INVALID)?;
        let (address, query) = url.split_once('?').unwrap_or((&url, ""));
        let separator = if *scheme == "git@" && address.contains(':') { ':' } else { '/' };
        let (_, rest) = address[scheme.len()..].split_once(separator).ok_or(INVALID)?;
        let reference = query.split('&').find_map(|pair| pair.strip_prefix("ref=").or(pair.strip_prefix("version=")));
        if scheme.starts_with("http") && [".yaml", ".yml", ".json"].iter().any(|end| rest.ends_with(end)) {
            let path = rest.rsplit('/').next().unwrap_or(rest).to_owned();
            return Ok(Self { url, reference: None, path, folder });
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
