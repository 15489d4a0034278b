//! Downloads a chart with `helm pull`. The sandbox allows the network, and the host's DNS configuration and CA
//! certificates.
//!
//! **Invariant:** a secret reaches Helm only through a pipe or a file in this run's work directory. It never appears in
//! an argument, an environment variable or an error.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use hub_desired::desired::lock::Origin;
use hub_desired::source::credentials::{Access, Login, SYSTEM_CA_PATHS, basic_auth};
use hub_desired::source::image::is_docker_hub;
use serde_json::{Map, json};
use zeroize::Zeroizing;

use super::child::NetworkAccess;
use super::run::{Failure, Secret};
use super::work_dir::WorkDir;
use super::{Programs, Tool};
use crate::limits;
use crate::redact::one_line;

/// DNS configuration and CA certificates. Missing paths are skipped.
const NETWORK_FILES: [&str; 8] = [
    "/etc/resolv.conf",
    "/etc/hosts",
    "/etc/nsswitch.conf",
    "/etc/ssl",
    "/etc/pki",
    "/usr/share/ca-certificates",
    "/usr/local/share/ca-certificates",
    "/run/systemd/resolve",
];
/// The variables that Go reads for proxies and custom CAs.
const NETWORK_VARIABLES: [&str; 8] =
    ["SSL_CERT_FILE", "SSL_CERT_DIR", "HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY", "https_proxy", "http_proxy", "no_proxy"];
/// Helm's registry login file, relative to its home.
const REGISTRIES: &str = "helm/config/registry/config.json";
/// The name under which a repository with credentials is added to Helm.
const REPOSITORY: &str = "private";
/// Docker Hub's key in login files.
const DOCKER_HUB_KEY: &str = "https://index.docker.io/v1/";

impl Programs {
    /// Downloads a chart's archive. Blocks while Helm runs.
    pub fn pull(&self, origin: &Origin, access: Option<&Access>) -> Result<Vec<u8>, String> {
        let reason = match self.try_pull(origin, access) {
            Ok(archive) => return Ok(archive),
            Err(Failure::Start(reason) | Failure::Stderr(reason)) => reason,
            Err(other) => format!("helm {other}"),
        };
        let reason = first_line(&reason);
        let next_step = if is_auth_error(&reason) {
            auth_advice(origin, access) + &access.map(Access::denial_hint).unwrap_or_default()
        } else if reason.contains("x509: ") {
            ca_advice(origin, access)
        } else {
            String::new()
        };
        // Redact before truncating, or part of a secret could survive.
        Err(one_line(&without_secret(reason, access)) + &next_step)
    }

    fn try_pull(&self, origin: &Origin, access: Option<&Access>) -> Result<Vec<u8>, Failure> {
        let work_dir = self.work_dir()?;
        let folder = work_dir.home().join("charts");
        let failed = |error: io::Error| Failure::Start(format!("{}: {error}", folder.display()));
        std::fs::create_dir_all(&folder).map_err(failed)?;
        let mut tls_args = Vec::new();
        if let Some(access) = access {
            tls_args = write_credentials(&work_dir, origin, access).map_err(failed)?;
            if let Some(url) = origin.archive_url() {
                register_archive(&work_dir, url, access)?;
            } else if let Some(repo) = &origin.repo {
                let (args, password) = repo_add_arguments(repo, access, &tls_args)?;
                self.run_online(Tool::Helm, &work_dir, args, network_access(), password)?;
                // `helm repo add` has stored the TLS flags.
                tls_args.clear();
            }
        }
        let args = arguments(origin, access.is_some(), &folder).into_iter().chain(tls_args).collect();
        self.run_online(Tool::Helm, &work_dir, args, network_access(), None)?;
        let mut files = std::fs::read_dir(&folder).map_err(failed)?.flatten().map(|entry| entry.path());
        let archive = files.find(|path| path.is_file());
        let archive = archive.ok_or_else(|| Failure::Stderr("helm pull produced no archive".into()))?;
        let length = std::fs::metadata(&archive).map_err(failed)?.len();
        let max = limits::FILE_BYTES_MAX;
        if usize::try_from(length).is_ok_and(|length| length <= max) {
            return std::fs::read(&archive).map_err(failed);
        }
        Err(Failure::Stderr(format!("the chart's archive has {length} bytes; the limit is {max}")))
    }
}

fn arguments(origin: &Origin, is_registered: bool, folder: &Path) -> Vec<String> {
    let mut args = vec!["pull".to_owned()];
    match (&origin.repo, &origin.oci) {
        (Some(url), _) if origin.archive_url().is_some() => args.push(url.clone()),
        (Some(_), _) if is_registered => args.push(format!("{REPOSITORY}/{}", origin.chart)),
        (Some(repo), _) => args.extend([origin.chart.clone(), "--repo".into(), repo.clone()]),
        (None, oci) => {
            let folder = oci.as_deref().unwrap_or_default().trim_end_matches('/');
            let digest = origin.manifest_digest().map(|digest| format!("@{digest}")).unwrap_or_default();
            args.push(format!("{folder}/{}{digest}", origin.chart));
        }
    }
    if origin.archive_url().or(origin.manifest_digest()).is_none() {
        args.extend(["--version".into(), origin.version.clone()]);
    }
    args.extend(["--destination".into(), folder.to_string_lossy().into_owned()]);
    args
}

/// Writes the credential files, and returns the flags for those that have no default location.
fn write_credentials(work_dir: &WorkDir, origin: &Origin, access: &Access) -> io::Result<Vec<String>> {
    let mut args = Vec::new();
    let mut name = |flag: &str, path: PathBuf| args.extend([flag.to_owned(), path.to_string_lossy().into_owned()]);
    if let Some(authorities) = &access.ca_certificates {
        name("--ca-file", work_dir.write_private("keys/ca.pem", authorities)?);
    }
    if let Some((certificate, key)) = &access.client_identity {
        name("--cert-file", work_dir.write_private("keys/client.pem", certificate)?);
        name("--key-file", work_dir.write_private("keys/client.key", key)?);
    }
    if let (Some(oci), Some(login)) = (&origin.oci, &access.login) {
        work_dir.write_private(REGISTRIES, registry_config(oci, login).as_bytes())?;
    }
    Ok(args)
}

/// `helm pull URL` takes a password only as an argument, or from a known repository whose index lists the URL. This
/// writes such a repository.
fn register_archive(work_dir: &WorkDir, url: &str, access: &Access) -> Result<(), Failure> {
    let (user, password) = match &access.login {
        None => return Ok(()),
        Some(Login::Basic { user, password }) => (user, password),
        Some(Login::Bearer(_)) => return Err(bearer_error(access)),
    };
    let known = json!({"repositories": [{"name": REPOSITORY, "url": url, "username": user, "password": **password}]});
    let chart = json!({"apiVersion": "v2", "name": "archive", "version": "1.0.0", "urls": [url]});
    let index = json!({"apiVersion": "v1", "entries": {"archive": [chart]}});
    let index_path = format!("helm/cache/repository/{REPOSITORY}-index.yaml");
    for (path, content) in [("helm/config/repositories.yaml", known), (index_path.as_str(), index)] {
        let written = work_dir.write_private(path, Zeroizing::new(content.to_string()).as_bytes());
        written.map_err(|error| Failure::Start(format!("cannot write {path}: {error}")))?;
    }
    Ok(())
}

fn bearer_error(Access { name, location: place, .. }: &Access) -> Failure {
    Failure::Stderr(format!(
        "credentials {name} ({place}) have a bearerToken, which Helm supports only for OCI registries; provide \
         username and password, or a token"
    ))
}

/// A Docker config file with a login for this registry only.
fn registry_config(oci: &str, login: &Login) -> Zeroizing<String> {
    let host = oci.strip_prefix("oci://").unwrap_or(oci).split('/').next().unwrap_or_default();
    let entry = match login {
        Login::Basic { user, password } => json!({"auth": *basic_auth(user, password)}),
        Login::Bearer(token) => json!({"registrytoken": **token}),
    };
    let names = [host].into_iter().chain(is_docker_hub(host).then_some(DOCKER_HUB_KEY));
    let entries: Map<String, _> = names.map(|name| (name.to_owned(), entry.clone())).collect();
    Zeroizing::new(json!({"auths": entries}).to_string())
}

/// The arguments of `helm repo add`, and the password for its stdin. It fetches the index at once, so invalid
/// credentials fail here.
fn repo_add_arguments(
    repo: &str,
    access: &Access,
    tls_args: &[String],
) -> Result<(Vec<String>, Option<Secret>), Failure> {
    let mut args: Vec<String> = ["repo", "add", REPOSITORY, repo].map(ToOwned::to_owned).into();
    args.extend(tls_args.iter().cloned());
    match &access.login {
        None => Ok((args, None)),
        Some(Login::Basic { user, password }) => {
            args.extend([format!("--username={user}"), "--password-stdin".into()]);
            Ok((args, Some(Zeroizing::new(password.as_bytes().to_vec()))))
        }
        Some(Login::Bearer(_)) => Err(bearer_error(access)),
    }
}

fn network_access() -> NetworkAccess {
    let variables = NETWORK_VARIABLES.iter();
    let variables: Vec<(String, String)> =
        variables.filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))).collect();
    let authorities: Vec<PathBuf> = SYSTEM_CA_PATHS.iter().map(PathBuf::from).chain(ca_paths(&variables)).collect();
    let mut read: Vec<PathBuf> = NETWORK_FILES.iter().map(PathBuf::from).chain(authorities.clone()).collect();
    read.extend(linked_files(&authorities, &read));
    NetworkAccess { read, variables }
}

/// The files outside `allowed` that entries of `folders` link to.
fn linked_files(folders: &[PathBuf], allowed: &[PathBuf]) -> BTreeSet<PathBuf> {
    let allowed: Vec<PathBuf> = allowed.iter().filter_map(|path| path.canonicalize().ok()).collect();
    let entries = folders.iter().filter_map(|folder| std::fs::read_dir(folder).ok()).flatten().flatten();
    let targets = entries.filter_map(|entry| entry.path().canonicalize().ok());
    targets.filter(|target| target.is_file() && !allowed.iter().any(|path| target.starts_with(path))).collect()
}

/// The CA paths in the environment. `SSL_CERT_DIR` may be a list.
fn ca_paths(variables: &[(String, String)]) -> Vec<PathBuf> {
    let paths = |(name, value): &(String, String)| match name.as_str() {
        "SSL_CERT_FILE" => vec![PathBuf::from(value)],
        "SSL_CERT_DIR" => value.split(':').filter(|path| !path.is_empty()).map(PathBuf::from).collect(),
        _ => Vec::new(),
    };
    variables.iter().flat_map(paths).collect()
}

/// Helm's error line, without the `Error: ` prefix.
fn first_line(text: &str) -> String {
    // Warnings may precede the error.
    let lines = || text.lines().filter(|line| !line.trim().is_empty());
    let line = lines().find(|line| line.starts_with("Error: ")).or_else(|| lines().next());
    line.unwrap_or("helm failed without an error message").trim_start_matches("Error: ").to_owned()
}

/// Whether the error means missing or rejected credentials.
fn is_auth_error(reason: &str) -> bool {
    const WORDS: [&str; 5] = ["401", "403", "unauthorized", "forbidden", "denied"];
    let reason = reason.to_lowercase();
    // Match whole words, because ports and digests can contain these numbers.
    let mut words = reason.split(|character: char| !character.is_ascii_alphanumeric());
    words.any(|word| WORDS.contains(&word)) || reason.contains("credential not found")
}

fn auth_advice(origin: &Origin, access: Option<&Access>) -> String {
    match access {
        Some(Access { name, location: place, .. }) => format!(
            "; the server rejected credentials {name} ({place}): provide a user and token that may read this \
                 chart"
        ),
        None => format!("; if the server requires authentication, set {}", credentials_field(origin)),
    }
}

/// The next step for a certificate from an unknown CA.
fn ca_advice(origin: &Origin, access: Option<&Access>) -> String {
    match access {
        Some(Access { name, location: place, .. }) => {
            format!("; add the server's CA certificate to ca.pem of credentials {name} ({place})")
        }
        None => format!(
            "; if the server uses a private CA, add it to ca.pem in a credentials folder, and set {}",
            credentials_field(origin)
        ),
    }
}

fn credentials_field(origin: &Origin) -> String {
    if origin.archive_url().is_some() {
        return "`credentials: NAME` beside url".into();
    }
    format!(
        "`render.chartCredentials: {{URL: NAME}}` for a dependency or helmCharts, or otherwise `credentials: \
             NAME` beside {}",
        if origin.repo.is_some() { "repo" } else { "oci" }
    )
}

/// Redacts the secret, in case a server echoes it in its error.
fn without_secret(text: String, access: Option<&Access>) -> String {
    let Some(login) = access.and_then(|access| access.login.as_ref()) else { return text };
    let mut text = text.replace(login.secret(), "***");
    if let Login::Basic { user, password } = login {
        text = text.replace(&**basic_auth(user, password), "***");
    }
    text
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn origin(repo: Option<&str>, oci: Option<&str>) -> Origin {
        let (repo, oci) = (repo.map(str::to_owned), oci.map(str::to_owned));
        Origin { repo, oci, chart: "web".into(), version: "1.2.3".into() }
    }

    fn access() -> Access {
        let login = Login::Basic { user: "ada".into(), password: Zeroizing::new("hunter2".into()) };
        Access { name: "charts".into(), location: "/c/charts".into(), login: Some(login), ..Access::default() }
    }

    #[test]
    fn builds_pull_arguments() {
        let of = |origin: &Origin, known| arguments(origin, known, Path::new("/o")).join(" ");
        let repo = origin(Some("https://c.example.com"), None);
        assert_eq!(of(&repo, false), "pull web --repo https://c.example.com --version 1.2.3 --destination /o");
        assert_eq!(of(&repo, true), "pull private/web --version 1.2.3 --destination /o");
        let oci = of(&origin(None, Some("oci://r.example.com/charts/")), true);
        assert_eq!(oci, "pull oci://r.example.com/charts/web --version 1.2.3 --destination /o");
        assert_eq!(first_line("\nWARNING: old\nError: no such chart\nmore"), "no such chart");
        assert_eq!(first_line("no such chart"), "no such chart");
    }

    #[test]
    fn arguments_contain_no_secret() {
        let tls_args = ["--ca-file".to_owned(), "/k/ca.pem".to_owned()];
        let (args, password) = repo_add_arguments("https://c.example.com", &access(), &tls_args).unwrap();
        let args = args.join(" ");
        let expected = "repo add private https://c.example.com --ca-file /k/ca.pem --username=ada --password-stdin";
        assert_eq!(args, expected);
        assert_eq!(password.unwrap().as_slice(), b"hunter2");
        let bearer = Access { login: Some(Login::Bearer(Zeroizing::new("x".into()))), ..access() };
        let error = repo_add_arguments("https://c.example.com", &bearer, &[]).err().unwrap().to_string();
        assert!(error.contains("charts (/c/charts)") && error.contains("username"), "{error}");
    }

    #[test]
    fn registry_config_has_only_that_registry() {
        let login = access().login.unwrap();
        let file = |oci: &str| registry_config(oci, &login).to_string();
        assert_eq!(
            file("oci://r.example.com:5000/a/b"),
            r#"{"auths":{"r.example.com:5000":{"auth":"YWRhOmh1bnRlcjI="}}}"#
        );
        for host in ["docker.io", "index.docker.io", "registry-1.docker.io"] {
            assert!(file(&format!("oci://{host}/x")).contains("https://index.docker.io/v1/"), "{host}");
        }
        let token = Login::Bearer(Zeroizing::new("tok".into()));
        assert_eq!(*registry_config("oci://r/x", &token), r#"{"auths":{"r":{"registrytoken":"tok"}}}"#);
    }

    #[test]
    fn auth_error_names_credentials_but_no_secret() {
        let repo = origin(Some("https://c.example.com"), None);
        assert!(
            is_auth_error("failed to fetch https://x : 401 Unauthorized") && is_auth_error("status code 403: denied")
        );
        assert!(!is_auth_error("dial tcp 127.0.0.1:40123: connection refused") && !is_auth_error("no such host"));
        assert!(auth_advice(&repo, Some(&access())).contains("credentials charts (/c/charts)"));
        assert!(auth_advice(&repo, None).contains("`credentials: NAME` beside repo"));
        assert!(ca_advice(&repo, None).ends_with("otherwise `credentials: NAME` beside repo"));
        assert!(ca_advice(&repo, Some(&access())).ends_with("ca.pem of credentials charts (/c/charts)"));
        let redacted = without_secret("said hunter2 and YWRhOmh1bnRlcjI=".into(), Some(&access()));
        assert_eq!(redacted, "said *** and ***");
    }

    #[test]
    fn allows_the_files_that_ca_folders_link_to() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        let certs = root.join("certs");
        std::fs::create_dir(&certs).unwrap();
        for file in ["certs/own.pem", "outside.pem", "unrelated.key"] {
            std::fs::write(root.join(file), "").unwrap();
        }
        for (link, target) in [("a.0", "own.pem"), ("b.0", "../outside.pem"), ("c.0", "missing"), ("up", "..")] {
            std::os::unix::fs::symlink(target, certs.join(link)).unwrap();
        }
        let folders = [certs];
        assert_eq!(linked_files(&folders, &folders), BTreeSet::from([root.join("outside.pem")]));
        // SUSE links these two to /var/lib.
        let read = network_access().read;
        assert!(read.contains(&"/etc/ssl/ca-bundle.pem".into()) && read.contains(&"/etc/ssl/certs".into()));
    }

    #[test]
    fn request_has_ca_paths_but_no_proxy_password() {
        let variable = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let variables = vec![
            variable("SSL_CERT_FILE", "/a/ca.pem"),
            variable("SSL_CERT_DIR", "/b::/c"),
            variable("HTTPS_PROXY", "http://user:hunter2@proxy:3128"),
        ];
        let read = ca_paths(&variables);
        assert_eq!(read, ["/a/ca.pem", "/b", "/c"].map(PathBuf::from));
        // The request is passed as an argument, which any local user can read.
        let request = serde_json::to_string(&NetworkAccess { read, variables }).unwrap_or_default();
        assert!(request.contains("/b") && !request.contains("hunter2"), "{request}");
    }
}
