//! The names and versions of the Helm charts that policies watch.

use super::range;
use super::repository::{Repository, is_host, is_tag};

const NAME_BYTES_MAX: usize = 255;
const URL_RULE: &str = "a chart's repository must be an https:// or oci:// URL without credentials or a query, as in the \
                        bundle's `repo` or `oci`";

/// Where a policy finds its tags or versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location {
    pub repository: Repository,
    /// Whether it is a chart repository with an `index.yaml`, and not a registry.
    pub has_index: bool,
    pub is_plain_http: bool,
}

/// `URL/CHART`, which identifies a chart in permissions, commit trailers and status.
#[must_use]
pub fn full_name(url: &str, chart: &str) -> String {
    format!("{}/{chart}", url.trim_end_matches('/'))
}

/// Checks a [`full_name`]. The error never quotes it, because it may contain a password.
pub fn locate(name: &str) -> Result<Location, String> {
    let (scheme, rest) = name.split_once("://").ok_or(URL_RULE)?;
    let (host, path) = rest.split_once('/').ok_or(URL_RULE)?;
    // Permissions compare prefixes, so no segment may lead out of one. GitLab's URLs have an encoded slash.
    let is_segment = |segment: &str| {
        !segment.chars().all(|c| c == '.') && segment.chars().all(|c| c.is_ascii_alphanumeric() || "._-~+".contains(c))
    };
    if !is_host(host) || !path.to_ascii_lowercase().replace("%2f", "/").split('/').all(is_segment) {
        return Err(URL_RULE.into());
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("the chart's URL is longer than {NAME_BYTES_MAX} bytes"));
    }
    let is_plain_http = scheme == "http" && (host.starts_with("127.0.0.1:") || host.starts_with("localhost:"));
    if scheme == "https" || is_plain_http {
        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        return Ok(Location { repository: Repository::of_index(host, folder), has_index: true, is_plain_http });
    }
    match scheme {
        "oci" if host.contains(['.', ':']) => {
            Ok(Location { repository: rest.parse()?, has_index: false, is_plain_http })
        }
        // As an image's name, it would be on Docker Hub.
        "oci" => Err("the registry needs a full host name or a port, as in oci://registry.example.com/charts".into()),
        _ => Err(URL_RULE.into()),
    }
}

/// Whether the text is one semantic version, and therefore safe in YAML and in a commit message.
#[must_use]
pub fn is_version(text: &str) -> bool {
    !text.contains('_') && is_tag(&text.replace('+', "_")) && range::version(text).is_some()
}

/// Helm ignores a leading `v` and build metadata, so neither makes a version newer.
#[must_use]
pub fn is_same_version(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|text| text.trim_start_matches('v').split('+').next());
    one == other
}
