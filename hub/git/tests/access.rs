//! Authentication and sandboxing: tokens, private CAs, client certificates and SSH.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

use crate::common;

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};

use common::{Behavior, Mirror, Repo, fetch, fetcher, serve, serve_over};
use hub_git::{FetchError, Fetcher};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use tempfile::TempDir;

/// `x-access-token:s3cret`.
const TOKEN: &str = "Basic eC1hY2Nlc3MtdG9rZW46czNjcmV0";
/// `me:s3cret`.
const USER: &str = "Basic bWU6czNjcmV0";
/// A key used only by these tests.
const KEY: &str = include_str!("keys/signer");

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate and key for a name.
    fn issue(&self, name: &str) -> (rcgen::Certificate, KeyPair) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        (params.signed_by(&key, &self.0).unwrap(), key)
    }

    /// Serves over TLS. With `clients`, requires a client certificate from that CA.
    fn serve(&self, behavior: Behavior, clients: Option<&Self>) -> SocketAddr {
        let (certificate, key) = self.issue("localhost");
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap();
        let config = match clients {
            None => config.with_no_client_auth(),
            Some(clients) => {
                let mut roots = rustls::RootCertStore::empty();
                roots.add(clients.0.der().clone()).unwrap();
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
                config.with_client_cert_verifier(verifier.build().unwrap())
            }
        };
        let config = Arc::new(config.with_single_cert(vec![certificate.der().clone()], key).unwrap());
        serve_over(behavior, move |tcp| {
            let session = rustls::ServerConnection::new(Arc::clone(&config)).ok()?;
            Some(Box::new(rustls::StreamOwned::new(session, tcp)))
        })
    }
}

fn git(repo: &Repo, authorization: Option<&'static str>) -> Behavior {
    Behavior::Git { root: repo.path().to_owned(), authorization }
}

fn over_https(address: SocketAddr) -> Mirror {
    Mirror::of(&format!("https://localhost:{}/.git", address.port()), "main")
}

#[tokio::test]
async fn https_with_a_token_and_a_private_ca() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    let authority = Authority::new();
    let mut mirror = over_https(authority.serve(git(&repo, Some(TOKEN)), None));
    let ca = authority.pem();
    mirror.folder(&[("token", "s3cret"), ("ca.pem", &ca)]);
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, head);
    // Rotated credentials take effect immediately.
    mirror.folder(&[("token", "wr0ng"), ("ca.crt", &ca)]);
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::AccessDenied { .. }) && !error.to_string().contains("wr0ng"), "{error}");
    mirror.folder(&[("ca.crt", &ca)]);
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::AccessDenied { .. }), "{error}");

    // Without ca.pem, the system's CAs are used.
    let file = mirror.dir.path().join("ca.pem");
    fs::write(&file, &ca).unwrap();
    mirror.credentials("s3cret");
    let trusting = fetcher().env("SSL_CERT_FILE", &file);
    assert_eq!(trusting.fetch(&mirror.source).await.unwrap().commit, head);
    // SSL_CERT_DIR lists folders of certificates named by hash.
    let folder = mirror.dir.path().join("certificates");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("0123abcd.0"), &ca).unwrap();
    let folders = std::env::join_paths([mirror.dir.path().join("none"), folder]).unwrap();
    let trusting = fetcher().env("SSL_CERT_DIR", &folders);
    assert_eq!(trusting.fetch(&mirror.source).await.unwrap().commit, head);
    // The certificate may be a link out of its folder.
    let link = mirror.dir.path().join("certificates/0123abcd.0");
    fs::remove_file(&link).unwrap();
    std::os::unix::fs::symlink(&file, link).unwrap();
    assert_eq!(trusting.fetch(&mirror.source).await.unwrap().commit, head);
}

#[tokio::test]
async fn redirects_are_not_followed_and_leak_no_credentials() {
    let (authority, logins) = (Authority::new(), Arc::new(Mutex::new(Vec::new())));
    let recorder = authority.serve(Behavior::RecordLogins(Arc::clone(&logins)), None);
    let ca = authority.pem();
    let to = format!("https://localhost:{}", recorder.port());
    let over_tls = over_https(authority.serve(Behavior::Redirect(to.clone()), None));
    let plain = Mirror::of(&format!("http://{}/.git", serve(Behavior::Redirect(to.clone()))), "main");
    for mut mirror in [over_tls, plain] {
        let basic = [("username", "me"), ("password", "s3cret"), ("ca.pem", &ca)];
        for folder in [
            &basic[..],
            &[("token", "s3cret"), ("ca.pem", &ca)],
            &[("bearerToken", "s3cret"), ("ca.pem", &ca)],
            &[("ca.pem", &ca)],
        ] {
            mirror.folder(folder);
            let error = fetch(&mirror.source).await.unwrap_err();
            let expected = FetchError::Redirected { url: mirror.source.url.clone(), to: format!("{to}/.git") };
            assert_eq!(error, expected, "{error}");
        }
    }
    assert_eq!(*logins.lock().unwrap(), [""; 0], "the redirect target got no request");
}

#[tokio::test]
async fn rejects_a_server_certificate_from_another_ca() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    let (authority, other) = (Authority::new(), Authority::new());
    let mut mirror = over_https(authority.serve(git(&repo, Some(TOKEN)), None));
    mirror.folder(&[("token", "s3cret"), ("ca.pem", &authority.pem())]);
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, head);

    mirror.folder(&[("token", "s3cret"), ("ca.pem", &other.pem())]);
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::Untrusted { .. }), "{error}");
    assert!(error.to_string().contains("ca.pem") && !error.to_string().contains("s3cret"), "{error}");
    // With ca.pem, the system's CAs are ignored.
    let file = mirror.dir.path().join("ca.pem");
    fs::write(&file, authority.pem()).unwrap();
    let trusting = fetcher().env("SSL_CERT_FILE", &file);
    assert!(matches!(trusting.fetch(&mirror.source).await, Err(FetchError::Untrusted { .. })));
    mirror.credentials("s3cret");
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::Untrusted { .. }), "{error}");
    common::still_reads(&mirror, &head).await;
}

#[tokio::test]
async fn presents_a_client_certificate() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    let (authority, clients, others) = (Authority::new(), Authority::new(), Authority::new());
    let mut mirror = over_https(authority.serve(git(&repo, Some(USER)), Some(&clients)));
    let ca = authority.pem();
    let (certificate, key) = clients.issue("drover");
    let (pem, key) = (certificate.pem(), key.serialize_pem());
    mirror.folder(&[("ca.crt", &ca), ("tls.crt", &pem), ("tls.key", &key), ("username", "me"), ("password", "s3cret")]);
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, head);

    mirror.folder(&[("ca.crt", &ca), ("username", "me"), ("password", "s3cret")]);
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::AccessDenied { .. }), "{error}");
    assert!(error.to_string().contains("client.pem and client.key"), "{error}");
    let (certificate, key) = others.issue("drover");
    let (pem, key) = (certificate.pem(), key.serialize_pem());
    mirror.folder(&[("ca.pem", &ca), ("client.pem", &pem), ("client.key", &key)]);
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::AccessDenied { .. } | FetchError::Unreachable { .. }), "{error}");
    common::still_reads(&mirror, &head).await;
}

#[tokio::test]
async fn sends_a_bearer_token_with_every_request() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    let authority = Authority::new();
    let mut mirror = over_https(authority.serve(git(&repo, Some("Bearer s3cret")), None));
    mirror.folder(&[("bearerToken", "s3cret\n"), ("ca.pem", &authority.pem())]);
    assert_eq!(fetch(&mirror.source).await.unwrap().commit, head);
    mirror.folder(&[("bearerToken", "wr0ng"), ("ca.pem", &authority.pem())]);
    let error = fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::AccessDenied { .. }) && !error.to_string().contains("wr0ng"), "{error}");

    let url = format!("http://{}/.git", serve(git(&repo, Some("Bearer s3cret"))));
    let mut plain = Mirror::of(&url, "main");
    plain.folder(&[("bearerToken", "s3cret")]);
    assert_eq!(fetch(&plain.source).await.unwrap().commit, head);
}

#[tokio::test]
async fn rejects_world_readable_credentials() {
    let repo = Repo::new();
    repo.commit("a.yaml", "one");
    let mut mirror = Mirror::of(&format!("http://{}/.git", serve(git(&repo, Some(TOKEN)))), "main");
    mirror.folder(&[("token", "s3cret")]);
    let token = mirror.source.credentials.as_ref().unwrap().join("token");
    fs::set_permissions(&token, fs::Permissions::from_mode(0o644)).unwrap();
    let error = fetch(&mirror.source).await.unwrap_err().to_string();
    assert!(error.contains("chmod") && error.contains("credentials/token"), "{error}");
}

/// A fake ssh that records its arguments, environment and key, then runs the script `then`.
struct FakeSsh(TempDir);

impl FakeSsh {
    fn new(then: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let script = format!(
            r#"#!/bin/sh
# All that it may write.
cd "$HOME"
printf '%s\n' "$@" >args
env >environment
for word; do
  case "$word" in
    UserKnownHostsFile=*) cat "${{word#*=}}" >known_hosts ;;
  esac
  [ "$before" = -i ] && cat "$word" >key && stat -L -c %a "$word" >mode
  before=$word
done
{then}
"#
        );
        fs::write(dir.path().join("ssh"), script).unwrap();
        fs::set_permissions(dir.path().join("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
        Self(dir)
    }

    fn fetcher(&self) -> Fetcher {
        let path = std::env::var("PATH").unwrap();
        fetcher().env("PATH", format!("{}:{path}", self.0.path().display()))
    }
}

/// Copies a repository into the mirror's directory, the only place that the sandboxed fake ssh can read.
fn served(repo: &Repo, mirror: &Mirror) -> String {
    let path = mirror.source.dir.join("served").to_str().unwrap().to_owned();
    if !Path::new(&path).exists() {
        repo.git(&["init", "-q", "--bare", &path]);
    }
    repo.git(&["push", "-q", &path, "main"]);
    format!("exec git-upload-pack '{path}'")
}

/// Reads a file that the fake ssh recorded.
fn recorded(mirror: &Mirror, name: &str) -> String {
    fs::read_to_string(mirror.source.dir.join(name)).unwrap()
}

fn over_ssh(path: &Path) -> Mirror {
    let mut mirror = Mirror::of(&format!("ssh://git@git.example.com:2222{}", path.display()), "main");
    mirror.folder(&[("ssh-key", KEY), ("known_hosts", "git.example.com ssh-ed25519 AAAA")]);
    mirror
}

#[tokio::test]
async fn ssh_gets_a_key_and_known_hosts_and_nothing_else() {
    let repo = Repo::new();
    let first = repo.commit("a.yaml", "one");
    let mut mirror = over_ssh(repo.path());
    let ssh = FakeSsh::new(&served(&repo, &mirror));
    assert_eq!(ssh.fetcher().fetch(&mirror.source).await.unwrap().commit, first);
    assert!(mirror.git_dir().join("shallow").exists(), "the first fetch is shallow");
    let second = repo.commit("a.yaml", "two");
    served(&repo, &mirror);
    assert_eq!(ssh.fetcher().fetch(&mirror.source).await.unwrap().commit, second);
    assert!(ssh.fetcher().fetch(&mirror.source).await.unwrap().unchanged);

    assert_eq!((recorded(&mirror, "key").as_str(), recorded(&mirror, "mode").trim()), (KEY, "600"));
    assert_eq!(recorded(&mirror, "known_hosts").trim(), "git.example.com ssh-ed25519 AAAA");
    let args = recorded(&mirror, "args").replace('\n', " ");
    for flag in ["-F none", "-o StrictHostKeyChecking=yes", "-o BatchMode=yes", "-o IdentitiesOnly=yes"] {
        assert!(args.contains(flag), "{args}");
    }
    let end = format!("-p2222 git@git.example.com git-upload-pack '{}' ", repo.path().display());
    assert!(args.ends_with(&end), "{args}");
    let secret = KEY.lines().nth(1).unwrap();
    assert!(!args.contains(secret) && !recorded(&mirror, "environment").contains(secret));
    assert!(!recorded(&mirror, "environment").contains("SSH_AUTH_SOCK"));

    mirror.source.url = format!("git@git.example.com:{}", repo.path().display());
    assert!(ssh.fetcher().fetch(&mirror.source).await.unwrap().unchanged);
    assert!(recorded(&mirror, "args").contains("\ngit@git.example.com\n"));
}

#[tokio::test]
async fn ssh_without_known_hosts_is_refused_before_anything_is_sent() {
    let repo = Repo::new();
    repo.commit("a.yaml", "one");
    let ssh = FakeSsh::new("exit 1");
    let mut mirror = over_ssh(repo.path());
    mirror.folder(&[("ssh-key", KEY)]);
    let error = ssh.fetcher().fetch(&mirror.source).await.unwrap_err().to_string();
    assert!(error.contains("`ssh-keyscan -p 2222 git.example.com`"), "{error}");
    mirror.source.credentials = None;
    let error = ssh.fetcher().fetch(&mirror.source).await.unwrap_err().to_string();
    assert!(error.contains("ssh-key and known_hosts"), "{error}");
    assert!(!mirror.source.dir.join("args").exists(), "ssh was not started");
}

#[tokio::test]
async fn distinguishes_ssh_failures() {
    let repo = Repo::new();
    let head = repo.commit("a.yaml", "one");
    let mirror = over_ssh(repo.path());
    let good = FakeSsh::new(&served(&repo, &mirror));
    good.fetcher().fetch(&mirror.source).await.unwrap();

    let denied = FakeSsh::new("echo 'git@git.example.com: Permission denied (publickey).' >&2; exit 255");
    let error = denied.fetcher().fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::AccessDenied { .. }), "{error}");
    let host = FakeSsh::new("echo 'Host key verification failed.' >&2; exit 255");
    let error = host.fetcher().fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::Untrusted { .. }), "{error}");
    let absent = FakeSsh::new("echo 'ERROR: Repository not found.' >&2; exit 1");
    let error = absent.fetcher().fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::NotARepository { .. }), "{error}");
    let down = FakeSsh::new("echo 'ssh: connect to host git.example.com port 2222: Connection refused' >&2; exit 255");
    let error = down.fetcher().fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::Unreachable { .. }), "{error}");
    common::still_reads(&mirror, &head).await;
}

#[tokio::test]
async fn the_cause_of_an_ssh_failure_survives_a_long_banner() {
    let repo = Repo::new();
    let mirror = over_ssh(repo.path());
    let ssh = FakeSsh::new("yes . | head -n 10000 >&2; echo 'Host key verification failed.' >&2; exit 255");
    let error = ssh.fetcher().fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::Untrusted { .. }), "{error}");
}

#[tokio::test]
async fn a_hanging_ssh_is_killed_at_the_timeout() {
    let repo = Repo::new();
    repo.commit("a.yaml", "one");
    let ssh = FakeSsh::new("echo $$ >pid; exec sleep 600");
    let mirror = over_ssh(repo.path());
    let fetching = ssh.fetcher().deadline(std::time::Duration::from_secs(3));
    let error = fetching.fetch(&mirror.source).await.unwrap_err();
    assert!(matches!(error, FetchError::TimedOut { .. }), "{error}");
    let status = format!("/proc/{}/stat", recorded(&mirror, "pid").trim());
    // A killed process still needs to be scheduled once to exit.
    for _ in 0..100 {
        let state = fs::read_to_string(&status).unwrap_or_default();
        if !state.rsplit(") ").next().is_some_and(|rest| rest.starts_with(['S', 'R', 'D'])) {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    panic!("ssh still runs: {status}");
}

#[tokio::test]
async fn the_fetch_process_is_confined_to_its_mirror() {
    let repo = Repo::new();
    repo.commit("a.yaml", "one");
    let elsewhere = tempfile::tempdir().unwrap();
    let (secret, target) = (elsewhere.path().join("secret"), elsewhere.path().join("target"));
    fs::write(&secret, "s3cret").unwrap();
    let (read, write) = (secret.display(), target.display());
    let ssh = FakeSsh::new(&format!("cat '{read}' >stolen; echo x >'{write}'; echo done >tried; exit 1"));
    let mirror = over_ssh(repo.path());
    assert!(ssh.fetcher().fetch(&mirror.source).await.is_err());
    assert_eq!(recorded(&mirror, "tried"), "done\n");
    // Landlock came with Linux 5.13.
    assert_eq!(recorded(&mirror, "stolen"), "", "files outside the mirror are unreadable");
    assert!(!target.exists(), "nothing is written outside the mirror");
}

/// A local source may read most of the file system, but not the hub's keys.
#[tokio::test]
async fn the_fetch_process_cannot_read_the_hub_directory() {
    let repo = Repo::new();
    repo.commit("a.yaml", "one");
    let mirror = Mirror::main(&repo);
    let hub = mirror.dir.path();
    fs::create_dir_all(hub.join("keys")).unwrap();
    fs::write(hub.join("keys/secret"), "s3cret").unwrap();
    let (programs, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    fs::write(elsewhere.path().join("shared"), "objects").unwrap();
    let (hidden, shared) = (hub.join("keys/secret"), elsewhere.path().join("shared"));
    let script = format!(
        "#!/bin/sh\ncd \"$HOME\"\ncat '{}' >stolen\ncat '{}' >shared\nexit 1\n",
        hidden.display(),
        shared.display()
    );
    let program = programs.path().join("git-upload-pack");
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", programs.path().display(), std::env::var("PATH").unwrap());
    assert!(fetcher().private(hub).env("PATH", path).fetch(&mirror.source).await.is_err());
    assert_eq!((recorded(&mirror, "shared").as_str(), recorded(&mirror, "stolen").as_str()), ("objects", ""));
    assert!(fetcher().private(hub).fetch(&mirror.source).await.is_ok());
}
