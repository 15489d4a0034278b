//! Reads and writes `drover.lock`, which pins remote charts and Kustomize bases to digests. It is committed with the
//! source, so that a commit always renders the same content.

use core::net::IpAddr;
use std::collections::BTreeMap;

use proto_model::Digest;
use serde::{Deserialize, Serialize};

use crate::source::catalog::spec::HelmSpec;
use crate::source::remote_url::is_digest;
use crate::source::yaml;

/// The path of the lock, relative to the source's path.
pub const LOCK_FILE: &str = "drover.lock";
/// The folder of the archives that `drover lock --vendor-charts` copies.
pub const CHARTS_FOLDER: &str = "drover.vendor/charts";
const API_VERSION: &str = "drover.dev/v1alpha1";
/// Adds resolved version ranges and remote bases. A lock without them keeps the first version, which older releases read.
const API_VERSION_2: &str = "drover.dev/v1alpha2";
const CHART_SCHEMES: [&str; 3] = ["https://", "http://127.0.0.1:", "http://localhost:"];
const KIND: &str = "Lock";

/// The content of `drover.lock`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lock {
    /// In file order.
    pub charts: Vec<Locked>,
    /// Remote Kustomize bases and the content of `from`, by URL.
    pub bases: BTreeMap<String, LockedBase>,
}

/// A remote Kustomize base whose files are stored in the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LockedBase {
    /// The commit or OCI manifest that was fetched; `None` for a single file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// `sha256:…` over the paths and contents of the stored files.
    pub digest: String,
}

/// The remote location of a chart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Origin {
    /// A chart repository, `https://…`. With an empty `chart` and `version`, the archive itself, in a form that older
    /// releases can parse.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repo: Option<String>,
    /// A folder of an OCI registry, `oci://…`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oci: Option<String>,
    pub chart: String,
    /// Its version, the digest of its OCI manifest, or a range for a chart dependency or an entry of `helmCharts`.
    pub version: String,
}

/// A chart pinned to a digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Locked {
    pub origin: Origin,
    /// SHA-256 of the archive.
    pub digest: Digest,
    /// The exact version, if the origin names a range.
    pub resolved: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    api_version: String,
    kind: String,
    charts: Vec<Entry>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    bases: BTreeMap<String, LockedBase>,
}

// Repeats the fields of `Origin`, because `deny_unknown_fields` does not work with `flatten`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Entry {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    repo: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    oci: Option<String>,
    chart: String,
    version: String,
    digest: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resolved: Option<String>,
}

impl Origin {
    /// The origin of a chart dependency or of an entry of `helmCharts`. An empty version means the newest.
    pub(super) fn in_repository(url: &str, chart: &str, version: &str) -> Result<Self, &'static str> {
        let (repo, oci) = if url.starts_with("oci://") { (None, Some(url.into())) } else { (Some(url.into()), None) };
        // A bundle's own chart needs an exact version; every other rule applies here too.
        let spec = HelmSpec { repo, oci, chart: chart.into(), version: Some("0".into()), ..HelmSpec::default() };
        let origin = Self::of(&spec).ok().flatten();
        let origin =
            origin.ok_or("the chart needs a name and an https:// or oci:// repository URL without credentials")?;
        Ok(Self {
            version: if version.is_empty() { "*".into() } else { version.replace(char::is_control, " ") },
            ..origin
        })
    }

    /// The URL of the repository or registry folder.
    #[must_use]
    pub fn url(&self) -> &str {
        self.repo.as_deref().or(self.oci.as_deref()).unwrap_or_default()
    }

    /// The origin of a bundle's chart; `None` if the chart is stored in the source. An error names the field below
    /// `spec.render.helm`.
    pub fn of(spec: &HelmSpec) -> Result<Option<Self>, (&'static str, String)> {
        if spec.digest.is_some() && (spec.oci.is_none() || spec.version.is_some()) {
            return Err(("digest", "digest requires oci, and replaces version; remove one of them".into()));
        }
        if let Some(url) = &spec.url {
            return Self::of_archive(url, spec).map(Some).map_err(|message| ("url", message.into()));
        }
        let (repo, oci) = (spec.repo.clone(), spec.oci.clone());
        match (&repo, &oci) {
            (None, None) => {
                return match (&spec.version, &spec.credentials) {
                    (Some(_), _) => Err((
                        "version",
                        "version requires repo or oci; a chart in Git takes its version from Chart.yaml".into(),
                    )),
                    (None, Some(_)) => {
                        Err(("credentials", "credentials requires repo or oci; a chart in Git needs none".into()))
                    }
                    (None, None) => Ok(None),
                };
            }
            (Some(_), Some(_)) => return Err(("oci", "set only one of repo and oci".into())),
            (Some(url), None) if !is_safe(url, &CHART_SCHEMES) => {
                return Err(("repo", format!("repo {url:?} must be an https:// URL without credentials")));
            }
            (None, Some(url)) if !is_safe(url, &["oci://"]) => {
                return Err(("oci", format!("oci {url:?} must be an oci:// URL without credentials")));
            }
            _ => {}
        }
        let is_name = |text: &str| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
            !text.is_empty() && text.bytes().all(is_allowed) && !text.starts_with(['.', '-'])
        };
        if !is_name(&spec.chart) {
            return Err((
                "chart",
                format!("{:?} is not a valid chart name; with repo or oci, give the name and not a path", spec.chart),
            ));
        }
        let is_exact = |text: &str| {
            text.starts_with(|first: char| first.is_ascii_digit() || first == 'v')
                && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-+.".contains(&byte))
        };
        match spec.version.as_deref().or(spec.digest.as_deref()) {
            None => Err(("version", "version is required with repo or oci; set the chart's exact version".into())),
            Some(digest) if spec.digest.is_some() && !is_digest(digest) => {
                Err(("digest", "digest must be `sha256:` followed by 64 hex digits".into()))
            }
            Some(version) if spec.digest.is_none() && !is_exact(version) => {
                Err(("version", format!("{version:?} is not an exact version; ranges are not supported here")))
            }
            Some(version) => Ok(Some(Self { repo, oci, chart: spec.chart.clone(), version: version.into() })),
        }
    }

    fn of_archive(url: &str, spec: &HelmSpec) -> Result<Self, &'static str> {
        if spec.repo.is_some() || spec.oci.is_some() || spec.version.is_some() || !matches!(&*spec.chart, "" | ".") {
            return Err("url names the archive itself; remove chart, version, repo and oci");
        }
        if !is_safe(url, &CHART_SCHEMES) {
            return Err("url must be an https:// URL without credentials");
        }
        Ok(Self { repo: Some(url.into()), oci: None, chart: String::new(), version: String::new() })
    }

    /// The URL of the archive, if the chart is in no repository.
    #[must_use]
    pub fn archive_url(&self) -> Option<&str> {
        self.repo.as_deref().filter(|_| self.chart.is_empty())
    }

    /// The digest of the OCI manifest, if it selects the chart.
    #[must_use]
    pub fn manifest_digest(&self) -> Option<&str> {
        Some(&*self.version).filter(|version| self.oci.is_some() && is_digest(version))
    }

    /// Whether the host is a loopback or link-local address. Services there tend to trust any caller, so write access
    /// to a repository must not be enough to make the hub call them. Malformed numeric hosts also count, because some
    /// resolvers read them as addresses.
    #[must_use]
    pub fn is_local_host(&self) -> bool {
        let host = self.host();
        match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
            Ok(IpAddr::V4(v4)) => v4.is_loopback() || v4.is_unspecified() || v4.is_link_local(),
            Ok(IpAddr::V6(v6)) => v6.is_loopback() || v6.is_unspecified() || v6.is_unicast_link_local(),
            Err(_) => {
                let last = host.rsplit('.').next().unwrap_or_default();
                last == "localhost" || last.starts_with(|first: char| first.is_ascii_digit())
            }
        }
    }

    /// The host in lower case, without the port.
    #[must_use]
    pub fn host(&self) -> String {
        let url = self.url();
        let authority =
            url.split_once("://").map_or(url, |(_, rest)| rest).split(['/', '?', '#']).next().unwrap_or_default();
        let host = match authority.strip_prefix('[') {
            Some(rest) => rest.split(']').next().unwrap_or_default(),
            None => authority.split(':').next().unwrap_or_default(),
        };
        host.trim_end_matches('.').to_ascii_lowercase()
    }

    /// Describes the chart for messages.
    #[must_use]
    pub fn describe(&self) -> String {
        let url = self.url();
        if self.archive_url().is_some() {
            return format!("chart {url}");
        }
        format!("chart {} {} from {url}", self.chart, self.version)
    }
}

#[must_use]
pub fn vendored_chart_path(digest: &Digest) -> String {
    format!("{CHARTS_FOLDER}/{digest}.tgz")
}

fn is_safe(url: &str, schemes: &[&str]) -> bool {
    schemes.iter().any(|scheme| url.starts_with(scheme))
        && !url.contains(char::is_whitespace)
        && !url.contains(char::is_control)
        && !url.contains('@')
}

impl Lock {
    /// Parses a lock file. An error has the line and the message.
    pub fn read(bytes: &[u8]) -> Result<Self, (u32, String)> {
        let documents = yaml::read(bytes).map_err(|error| (error.line, error.message))?;
        let mut roots = documents.into_iter().filter(|item| !item.root.is_null());
        let Some(first) = roots.next() else { return Ok(Self::default()) };
        let file: File = yaml::from_node(&first.root).map_err(|error| (error.line, error.message))?;
        if ![API_VERSION, API_VERSION_2].contains(&&*file.api_version) || file.kind != KIND {
            let message =
                format!("unsupported apiVersion or kind of the lock file; `drover lock` writes {API_VERSION} {KIND}");
            return Err((1, message));
        }
        let read = |(index, entry): (usize, Entry)| {
            let line = first.root.line_at(["charts", &index.to_string()]);
            let digest = entry.digest.strip_prefix("sha256:").and_then(|hex| hex.parse().ok());
            let digest = digest.ok_or_else(|| {
                (line, "digest must be `sha256:` followed by 64 hex digits; run `drover lock`".into())
            })?;
            let Entry { repo, oci, chart, version, resolved, .. } = entry;
            Ok(Locked { origin: Origin { repo, oci, chart, version }, digest, resolved })
        };
        let charts = file.charts.into_iter().enumerate().map(read).collect::<Result<_, (u32, String)>>()?;
        Ok(Self { charts, bases: file.bases })
    }

    /// Serializes the lock with one chart per line, sorted.
    #[must_use]
    pub fn write(&self) -> String {
        let mut charts = self.charts.clone();
        charts.sort_by(|a, b| a.origin.cmp(&b.origin));
        let is_first_version = self.bases.is_empty() && charts.iter().all(|chart| chart.resolved.is_none());
        let version = if is_first_version { API_VERSION } else { API_VERSION_2 };
        let mut text = format!("# Written by `drover lock`.\napiVersion: {version}\nkind: {KIND}\ncharts:");
        if charts.is_empty() {
            text.push_str(" []");
        }
        text.push('\n');
        for Locked { origin: Origin { repo, oci, chart, version }, digest, resolved } in charts {
            let digest = format!("sha256:{digest}");
            let entry = Entry { repo, oci, chart, version, digest, resolved };
            // Serializing plain maps cannot fail, and JSON is valid YAML.
            text += &format!("- {}\n", serde_json::to_string(&entry).unwrap_or_default());
        }
        if !self.bases.is_empty() {
            text.push_str("bases:\n");
        }
        for (url, base) in &self.bases {
            text += &format!("  {}: {}\n", serde_json::json!(url), serde_json::json!(base));
        }
        text
    }

    #[must_use]
    pub fn digest(&self, origin: &Origin) -> Option<Digest> {
        self.charts.iter().find(|locked| locked.origin == *origin).map(|locked| locked.digest)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn spec(text: &str) -> HelmSpec {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn round_trips_in_sorted_order() {
        let origin = |chart: &str| {
            let text = format!(r#"{{"repo":"https://charts.example.com","chart":"{chart}","version":"1.2.3"}}"#);
            Origin::of(&spec(&text)).unwrap().unwrap()
        };
        let digest = Digest::of(b"chart");
        let locked = |chart| Locked { origin: origin(chart), digest, resolved: None };
        let lock = Lock { charts: vec![locked("b"), locked("a")], ..Lock::default() };
        let text = lock.write();
        let again = Lock::read(text.as_bytes()).unwrap();
        assert_eq!(again.charts, [locked("a"), locked("b")]);
        assert_eq!(again.digest(&origin("b")), Some(digest));
        assert_eq!(again.digest(&origin("c")), None);
        assert_eq!(Lock::read(Lock::default().write().as_bytes()).unwrap(), Lock::default());
    }

    #[test]
    fn reports_line_of_invalid_digest() {
        let text =
            "apiVersion: drover.dev/v1alpha1\nkind: Lock\ncharts:\n- {repo: r, chart: c, version: '1', digest: x}\n";
        assert_eq!(Lock::read(text.as_bytes()).unwrap_err().0, 4);
        assert!(Lock::read(b"kind: Lock\n").is_err());
    }

    #[test]
    fn detects_loopback_and_link_local_hosts() {
        let of = |repo: Option<&str>, oci: Option<&str>| {
            let (repo, oci) = (repo.map(str::to_owned), oci.map(str::to_owned));
            Origin { repo, oci, chart: "c".into(), version: "1".into() }.is_local_host()
        };
        for host in [
            "127.0.0.1:80",
            "127.8.9.1",
            "localhost",
            "LOCALHOST.:9",
            "x.localhost",
            "[::1]:5",
            "[::ffff:127.0.0.1]",
            "0.0.0.0",
            "169.254.169.254",
            "[fe80::1]",
            "2130706433",
            "127.1",
            "0x7f.1",
        ] {
            assert!(of(Some(&format!("https://{host}/charts")), None), "{host}");
            assert!(of(None, Some(&format!("oci://{host}"))), "{host}");
        }
        for host in
            ["charts.example.com", "10.0.0.1:5000", "[2001:db8::1]", "127.0.0.1.example.com", "localhost.example.com"]
        {
            assert!(!of(Some(&format!("https://{host}/charts")), None), "{host}");
        }
    }

    #[test]
    fn requires_exact_version_and_safe_url() {
        let field = |text: &str| Origin::of(&spec(text)).unwrap_err().0;
        assert_eq!(Origin::of(&spec(r#"{"chart":"./chart"}"#)), Ok(None));
        assert_eq!(field(r#"{"chart":"c","version":"1"}"#), "version");
        assert_eq!(field(r#"{"chart":"c","credentials":"x"}"#), "credentials");
        assert_eq!(field(r#"{"repo":"https://x","chart":"c","version":"^1.0"}"#), "version");
        assert_eq!(field(r#"{"repo":"https://x","chart":"c"}"#), "version");
        assert_eq!(field(r#"{"repo":"https://x","chart":"../c","version":"1"}"#), "chart");
        assert_eq!(field(r#"{"repo":"http://x","chart":"c","version":"1"}"#), "repo");
        assert_eq!(field(r#"{"repo":"https://u:p@x","chart":"c","version":"1"}"#), "repo");
        assert_eq!(field(r#"{"repo":"https://x","oci":"oci://x","chart":"c","version":"1"}"#), "oci");
        assert_eq!(field(r#"{"url":"https://x/c.tgz","version":"1"}"#), "url");
        assert_eq!(field(r#"{"url":"https://u:p@x/c.tgz"}"#), "url");
        assert_eq!(field(r#"{"url":"http://x/c.tgz"}"#), "url");
        assert_eq!(field(r#"{"oci":"oci://x","chart":"c","digest":"sha256:1"}"#), "digest");
        assert_eq!(field(&format!(r#"{{"repo":"https://x","chart":"c","digest":"sha256:{:064}"}}"#, 1)), "digest");
        assert_eq!(field(r#"{"oci":"https://x","chart":"c","version":"1"}"#), "oci");
    }
}
