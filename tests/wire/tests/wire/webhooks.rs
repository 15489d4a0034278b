//! Tests valid, forged, replayed, oversized and slow webhooks against a real hub.

use std::fs::{self, Permissions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_server::limits;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use rustls_pki_types::CertificateDer;
use serde_json::json;
use tempfile::TempDir;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::webhook::{self, HookResponse, address, connect, metric, push_payload, signed_headers};

pub(crate) const SECRET: &str = "shared webhook secret";
const GITHUB: &str = "/hooks/github";

/// Starts a hub that polls once a day, so that only a webhook can make it fetch during a test.
fn start(extra_args: &[&str]) -> Result<(Hub, TempDir)> {
    let dir = tempfile::tempdir()?;
    let secret = write_private_file(dir.path(), "secret", SECRET)?;
    let mut args = vec!["--poll", "1d", "--hooks", "127.0.0.1:0", "--metrics", "127.0.0.1:0"];
    args.extend(["--hook-secret-file", &secret]);
    args.extend(extra_args);
    let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
    let hub = Hub::start_with_args(&files, &args)?;
    wait_for_commit(&hub, &hub.head()?)?;
    Ok((hub, dir))
}

pub(crate) fn write_private_file(dir: &Path, name: &str, text: &str) -> Result<String> {
    let path = dir.join(name);
    fs::write(&path, text)?;
    fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    Ok(path.to_str().context("the path is not UTF-8")?.to_owned())
}

fn wait_for_commit(hub: &Hub, commit: &str) -> Result<()> {
    hub.fleet.wait("the commit is seen", |status| status["sources"][0]["commit"] == commit).map(drop)
}

fn url(hub: &Hub) -> String {
    hub.fleet.repo.dir().display().to_string()
}

fn send(hub: &Hub, headers: &str, body: &str) -> Result<HookResponse> {
    webhook::post(&mut connect(address(hub, "hooks")?)?, GITHUB, headers, body)
}

#[test]
#[ignore = "slow end-to-end test"]
fn push_triggers_a_fetch_before_the_next_poll() -> Result<()> {
    let (hub, dir) = start(&[])?;
    let body = push_payload(&url(&hub), "main");
    let second = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    let (status, response) = send(&hub, &signed_headers(SECRET, "push", &body), &body)?;
    ensure!(status == 202 && response["outcome"] == "poked" && response["sources"] == json!(["main"]), "{response}");
    wait_for_commit(&hub, &second)?;

    // A rotated secret works immediately, and the old one works while it is still in the file.
    write_private_file(dir.path(), "secret", &format!("another\n{SECRET}\n"))?;
    for secret in ["another", SECRET] {
        let commit = hub.commit("web/web.yaml", &config_map("web", secret))?;
        ensure!(send(&hub, &signed_headers(secret, "push", &body), &body)?.0 == 202);
        wait_for_commit(&hub, &commit)?;
    }
    let ping = send(&hub, &signed_headers(SECRET, "ping", "{}"), "{}")?;
    ensure!(ping.0 == 200 && ping.1["outcome"] == "ping", "{ping:?}");
    let other = push_payload(&url(&hub), "other");
    let unmatched = send(&hub, &signed_headers(SECRET, "push", &other), &other)?;
    ensure!(unmatched.0 == 202 && unmatched.1["outcome"] == "unmatched", "{unmatched:?}");
    ensure!(unmatched.1["message"].as_str().is_some_and(|message| message.contains("ref")), "{unmatched:?}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn bitbucket_and_azure_devops_trigger_a_fetch() -> Result<()> {
    let (hub, _dir) = start(&[])?;
    let post = |provider: &str, headers: &str, body: &str| -> Result<(u16, String)> {
        let mut stream = connect(address(&hub, "hooks")?)?;
        let (status, response) = webhook::post(&mut stream, &format!("/hooks/{provider}"), headers, body)?;
        Ok((status, response["outcome"].as_str().unwrap_or_default().to_owned()))
    };
    let bitbucket = |secret: &str, key: &str, body: &str| {
        let headers = signed_headers(secret, key, body).replace("X-GitHub-Event", "X-Event-Key");
        post("bitbucket", &headers.replace("Signature-256", "Signature"), body)
    };
    let azure = |secret: &str, _: &str, body: &str| {
        post("azure-devops", &format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("drover:{secret}"))), body)
    };
    // The last two folders of the local source stand for the project and the repository.
    let url = url(&hub);
    let names: Vec<&str> = url.rsplit('/').collect();
    let data_center = json!({"repository": {"slug": names[0], "project": {"key": names[1].to_uppercase()}},
        "changes": [{"refId": "refs/heads/main"}]});
    let service_hook = json!({"eventType": "git.push",
        "resource": {"refUpdates": [{"name": "refs/heads/main"}], "repository": {"remoteUrl": url}}});
    type Sender<'a> = &'a dyn Fn(&str, &str, &str) -> Result<(u16, String)>;
    let senders: [(Sender<'_>, _, _); 2] = [(&bitbucket, "bitbucket", data_center), (&azure, "azure", service_hook)];
    for (send, name, body) in senders {
        let commit = hub.commit("web/web.yaml", &config_map("web", name))?;
        ensure!(send("a guess", "repo:refs_changed", &body.to_string())? == (401, "refused".into()), "{name}");
        ensure!(send(SECRET, "repo:refs_changed", &body.to_string())? == (202, "poked".into()), "{name}");
        wait_for_commit(&hub, &commit)?;
    }
    let cloud = json!({"repository": {"full_name": "acme/other"},
        "push": {"changes": [{"new": {"type": "branch", "name": "main"}}]}});
    ensure!(bitbucket(SECRET, "repo:push", &cloud.to_string())? == (202, "unmatched".into()));

    // Only the connection test may lack a signature, and a wrong one is still refused.
    let test = r#"{"test": true}"#;
    ensure!(bitbucket(SECRET, "diagnostics:ping", test)? == (200, "ping".into()));
    ensure!(bitbucket("a guess", "diagnostics:ping", test)? == (401, "refused".into()));
    ensure!(post("bitbucket", "X-Event-Key: diagnostics:ping\r\n", "")? == (200, "ping".into()));
    ensure!(post("bitbucket", "X-Event-Key: repo:push\r\n", "")? == (401, "refused".into()));
    ensure!(post("azure-devops", "X-Event-Key: diagnostics:ping\r\n", "")? == (401, "refused".into()));
    ensure!(!hub.fleet.hub_log().contains(SECRET), "the secret is in the log");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn rejects_forged_webhooks_without_fetching() -> Result<()> {
    let (hub, _dir) = start(&[])?;
    let before = metric(&hub, "drover_hub_fetches_total")?;
    let body = push_payload(&url(&hub), "main");
    let elsewhere = push_payload("https://example.com/else.git", "main");
    let good = signed_headers(SECRET, "push", &body);
    let mut responses = Vec::new();
    for (headers, body) in [
        (signed_headers("a guess", "push", &body), &body),
        (signed_headers("", "push", &body), &body),
        (String::new(), &body),
        ("X-GitHub-Event: push\r\nX-Hub-Signature-256: sha256=\r\n".to_owned(), &body),
        // A valid signature for a different body.
        (good, &elsewhere),
        (format!("X-Gitlab-Token: {SECRET}\r\n"), &body),
    ] {
        let (status, response) = send(&hub, &headers, body)?;
        ensure!(status == 401, "{status} {response}");
        responses.push(response);
    }
    responses.dedup();
    ensure!(responses.len() == 1, "the responses reveal why authentication failed: {responses:?}");
    ensure!(metric(&hub, "drover_hub_hooks_total{provider=\"github\",outcome=\"refused\"}")? == 6);

    // Any fetch triggered by a forged webhook would run before the valid webhook's fetch.
    let commit = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    ensure!(send(&hub, &signed_headers(SECRET, "push", &body), &body)?.0 == 202);
    wait_for_commit(&hub, &commit)?;
    let fetches = metric(&hub, "drover_hub_fetches_total")? - before;
    ensure!(fetches == 1, "{fetches} fetches for one good webhook");
    ensure!(!hub.fleet.hub_log().contains(SECRET), "the secret is in the log");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn coalesces_fetches_for_replayed_webhooks() -> Result<()> {
    const REPLAYS: u64 = 40;
    let (hub, _dir) = start(&[])?;
    let (before, started) = (metric(&hub, "drover_hub_fetches_total")?, Instant::now());
    let body = push_payload(&url(&hub), "main");
    let headers = signed_headers(SECRET, "push", &body);
    for _ in 0..REPLAYS {
        let (status, response) = send(&hub, &headers, &body)?;
        ensure!(status == 202, "{status} {response}");
    }
    let commit = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    ensure!(send(&hub, &headers, &body)?.0 == 202);
    wait_for_commit(&hub, &commit)?;
    let fetches = metric(&hub, "drover_hub_fetches_total")? - before;
    // One immediate fetch, one for all webhooks that arrived during it, and as many as the minimum interval allows.
    let spaced = u64::try_from(started.elapsed().as_millis())? / hub_git::limits::WEBHOOK_FETCH_MILLIS_MIN;
    ensure!(fetches <= 2 + spaced, "{fetches} fetches for {REPLAYS} replays");
    ensure!(2 + spaced < REPLAYS, "the machine is too slow for this test to be conclusive");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn rejects_oversized_webhooks() -> Result<()> {
    let (hub, _dir) = start(&[])?;
    let to = address(&hub, "hooks")?;
    let headers = signed_headers(SECRET, "push", "");
    // With Content-Length, the hub rejects the request without reading the body.
    let mut stream = connect(to)?;
    let length = limits::WEBHOOK_BYTES_MAX + 1;
    write!(stream, "POST {GITHUB} HTTP/1.1\r\nHost: hub\r\nContent-Length: {length}\r\n{headers}\r\n")?;
    let (status, response) = webhook::read_response(&mut stream)?;
    ensure!(status == 413 && response["outcome"] == "tooLarge", "{status} {response}");

    // Chunked, so the size is not known in advance.
    let mut stream = connect(to)?;
    write!(stream, "POST {GITHUB} HTTP/1.1\r\nHost: hub\r\nTransfer-Encoding: chunked\r\n{headers}\r\n")?;
    let chunk = vec![b' '; 1024 * 1024];
    for _ in 0..=limits::WEBHOOK_BYTES_MAX / chunk.len() {
        write!(stream, "{:x}\r\n", chunk.len())?;
        stream.write_all(&chunk)?;
        stream.write_all(b"\r\n")?;
    }
    let (status, response) = webhook::read_response(&mut stream)?;
    ensure!(status == 413 && response["outcome"] == "tooLarge", "{status} {response}");

    // Oversized headers.
    let mut stream = connect(to)?;
    write!(stream, "POST {GITHUB} HTTP/1.1\r\nHost: hub\r\nX-Long: {}", "x".repeat(limits::WEBHOOK_HEADER_BYTES_MAX))?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    ensure!(response.starts_with("HTTP/1.1 431"), "{response:?}");

    // The hub still accepts valid webhooks.
    let body = push_payload(&url(&hub), "main");
    ensure!(send(&hub, &signed_headers(SECRET, "push", &body), &body)?.0 == 202);
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn malformed_webhooks_get_a_descriptive_error() -> Result<()> {
    let (hub, _dir) = start(&[])?;
    let request = |head: &str| -> Result<HookResponse> {
        let mut stream = connect(address(&hub, "hooks")?)?;
        write!(stream, "{head}Host: hub\r\nContent-Length: 0\r\n\r\n")?;
        webhook::read_response(&mut stream)
    };
    for (head, status) in [
        ("GET /hooks/github HTTP/1.1\r\n", 405),
        ("POST /hooks/other HTTP/1.1\r\n", 404),
        ("POST / HTTP/1.1\r\n", 404),
        ("POST /hooks/gitea HTTP/1.1\r\nContent-Type: application/x-www-form-urlencoded\r\n", 415),
    ] {
        let (found, response) = request(head)?;
        ensure!(found == status && response["message"].is_string(), "{head:?}: {found} {response}");
    }
    let (status, response) = send(&hub, &signed_headers(SECRET, "push", "[1"), "[1")?;
    ensure!(status == 400 && response["outcome"] == "invalid", "{status} {response}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn accepts_webhooks_over_tls() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let CertifiedKey { cert, signing_key } = generate_simple_self_signed(["hub.example.com".to_owned()])?;
    let certificate = write_private_file(dir.path(), "tls.pem", &cert.pem())?;
    let key = write_private_file(dir.path(), "tls.key", &signing_key.serialize_pem())?;
    let (hub, _dir) = start(&["--hooks-tls", &format!("{certificate},{key}")])?;
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(cert))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let client = ClientConnection::new(Arc::new(config), "hub.example.com".try_into()?)?;
    let mut stream = StreamOwned::new(client, connect(address(&hub, "hooks")?)?);
    let body = push_payload(&url(&hub), "main");
    let commit = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    let (status, response) = webhook::post(&mut stream, GITHUB, &signed_headers(SECRET, "push", &body), &body)?;
    ensure!(status == 202 && response["outcome"] == "poked", "{status} {response}");
    wait_for_commit(&hub, &commit)
}
