//! Tests the `--web` listener: sessions from links, CSRF protection, headers, TLS and the JSON API.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use hub_web::limits;
use serde_json::{Value as Json, json};
use tests_tools::fleet::{program, wait_for};
use tests_tools::web_client::WebClient;
use tests_tools::{gitea, process, sys};
use tests_wire::hub::Hub;
use tests_wire::web::{WebHub, cli_link, csrf_token, session};

#[test]
#[ignore = "slow end-to-end test"]
fn link_starts_a_session_that_survives_a_restart_until_it_is_revoked() -> Result<()> {
    let mut web = WebHub::start()?;
    let url = web.url.clone();
    check_anonymous(&url)?;
    let link = web.hub.fleet.drover(&["ui", "--print"])?;
    let mut client = WebClient::new(&[])?;
    let refused = client.open_sign_in_link(&link.replace('#', "#x"))?;
    ensure!(refused.status == 403 && refused.text.contains("invalid sign-in code"), "{refused:?}");
    ensure!(client.cookies.is_empty());
    let signed_in = client.open_sign_in_link(&link)?;
    let cookie = signed_in.header("set-cookie");
    ensure!(cookie.starts_with("drover-") && cookie.contains("; HttpOnly; SameSite=Lax; Path=/;"), "{cookie}");
    let home = client.follow(signed_in)?;
    ensure!((home.url.path(), home.status) == ("/", 200), "{home:?}");
    ensure!(!web.hub.fleet.hub_log().contains("drover_"), "a secret is in the log: {}", web.hub.fleet.hub_log());
    check_forms(&url, client)?;

    let mut viewer = web.sign_in_with(&web.api_token("viewer", "ROLE_VIEWER")?)?;
    web.hub.restart()?;
    ensure!(web.hub.fleet.endpoint("web")? == url, "the port has changed");
    wait_for("the session works again", || {
        let page = viewer.get(&url)?;
        ensure!(matches!(page.status, 200 | 503), "{page:?}");
        Ok(page.status == 200)
    })?;
    let revoke = json!({"requestId": "revoke", "kind": "SUBJECT_KIND_TOKEN", "name": "viewer"});
    let revoked = web.call(session(&web.admin)?, "access.v1.AccessService/RevokeCredentials", &revoke)?;
    ensure!(revoked.0 == 200, "{revoked:?}");
    ensure!(viewer.get(&url)?.header("location") == "/login");
    Ok(())
}

fn check_anonymous(url: &str) -> Result<()> {
    let mut client = WebClient::new(&[])?;
    let redirect = client.get(&format!("{url}/clusters?selector=a%3Db"))?;
    ensure!(redirect.header("location") == "/login?next=%2Fclusters%3Fselector%3Da%253Db", "{redirect:?}");
    let fetched = client.send(client.request("GET", url)?.header("sec-fetch-mode", "cors"))?;
    ensure!(fetched.status == 401 && client.get(&format!("{url}/live"))?.status == 401, "{fetched:?}");
    let rebound = client.send(client.request("GET", &format!("{url}/login"))?.header("host", "other.example"))?;
    ensure!(rebound.status == 421, "{rebound:?}");
    let login = client.get(&format!("{url}/login"))?;
    ensure!(login.text.contains("drover ui") && !login.text.contains("/login/oidc"), "{login:?}");
    for page in [redirect, fetched, rebound, login] {
        let policy = page.header("content-security-policy");
        ensure!(policy.starts_with("default-src 'none'") && policy.contains("frame-ancestors 'none'"), "{page:?}");
        ensure!(!policy.contains("unsafe") && page.header("x-content-type-options") == "nosniff", "{page:?}");
        ensure!(page.header("referrer-policy") == "same-origin" && page.header("cache-control") == "no-store");
    }
    Ok(())
}

/// Signing out stands for every form.
fn check_forms(url: &str, mut client: WebClient) -> Result<()> {
    let logout = format!("{url}/logout");
    let token = csrf_token(&client.get(&format!("{url}{}", cli_link()))?)?;
    let valid = [("csrf", &*token)];
    for (request, status) in [
        (client.form(&logout, &[])?, 403),
        (client.form(&logout, &[("csrf", "wrong")])?, 403),
        (client.form(&logout, &valid)?.header("origin", "http://127.0.0.1:1"), 403),
        (client.form(&logout, &valid)?.header("sec-fetch-site", "same-site"), 403),
        (client.form(&format!("{url}/login/link"), &[])?.header("sec-fetch-site", "cross-site"), 403),
        (client.request("DELETE", url)?, 403),
        // Only the length is declared, so that the refusal does not race with the upload.
        (client.request("POST", &logout)?.header("content-length", limits::WEB_BODY_BYTES_MAX + 1), 413),
    ] {
        let page = client.send(request)?;
        ensure!(page.status == status && page.text.contains("Nothing was changed"), "{page:?}");
    }
    ensure!(client.get(url)?.status == 200);
    let signed_out = client.send(client.form(&logout, &valid)?.header("origin", url))?;
    ensure!(signed_out.header("location") == "/login" && client.cookies.is_empty(), "{signed_out:?}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn json_api_serves_calls_errors_and_streams() -> Result<()> {
    let web = WebHub::start()?;
    let (admin, viewer) = (session(&web.admin)?, &*web.api_token("viewer", "ROLE_VIEWER")?);
    let (status, list) = web.call(viewer, "status.v1.StatusService/ListClusters", &json!({"pageSize": 1}))?;
    ensure!(status == 200 && list["clusters"][0]["name"] == "a" && list["nextPageToken"].is_string(), "{list}");
    let suspend = json!({"requestId": "1", "reason": "a test", "suspend": {"cluster": "a", "spanSecs": "60"}});
    for (token, method, body, expected) in [
        ("wrong", "status.v1.StatusService/GetSummary", json!({}), (401, "UNAUTHENTICATED")),
        (viewer, "control.v1.Control/Execute", suspend.clone(), (403, "PERMISSION_DENIED")),
        (viewer, "status.v1.StatusService/GetCluster", json!({"cluster": "unknown"}), (404, "NOT_FOUND")),
        (viewer, "status.v1.StatusService/GetCluster", json!({"klaster": "a"}), (400, "INVALID_ARGUMENT")),
        (viewer, "status.v1.StatusService/GetCluster", json!([]), (400, "INVALID_ARGUMENT")),
        (admin, "enroll.v1.Enroll/Join", json!({}), (404, "NOT_FOUND")),
        (admin, "peer.v1.PeerV2/Log", json!({}), (404, "NOT_FOUND")),
    ] {
        let (status, body) = web.call(token, method, &body)?;
        ensure!(status == expected.0 && body["error"]["code"] == expected.1, "{method}: {status} {body}");
    }
    let (_, invalid) = web.call(viewer, "status.v1.StatusService/ListEvents", &json!({"pageSize": "many"}))?;
    ensure!(invalid["error"]["message"].as_str().is_some_and(|text| text.contains("pageSize: ")), "{invalid}");
    let (_, invalid) = web.call(viewer, "status.v1.StatusService/ListRollouts", &json!({"states": ["failed"]}))?;
    ensure!(invalid.to_string().contains("ROLLOUT_STATE_FAILED"), "{invalid}");
    let (_, invalid) = web.call(viewer, "control.v1.Control/Execute", &json!({}))?;
    ensure!(invalid.to_string().contains("a command is required"), "{invalid}");
    let token =
        json!({"requestId": "2", "reason": "over HTTP", "createJoinToken": {"names": ["c"], "uses": 1, "ttlSecs": 60}});
    let executed = web.call(admin, "control.v1.Control/Execute", &token)?;
    ensure!(executed.0 == 200 && web.hub.fleet.drover(&["get", "audit"])?.contains("over HTTP"), "{executed:?}");

    let mut client = web.admin.clone();
    let api = |path: &str| format!("{}/api/drover.{path}", web.url);
    let with_cookie = client.get(&api("status.v1.StatusService/GetSummary"))?;
    ensure!(with_cookie.status == 401 && with_cookie.header("www-authenticate") == "Bearer", "{with_cookie:?}");
    let get = |path: &str| anyhow::Ok(WebClient::new(&[])?.request("GET", &api(path))?.bearer_auth(admin));
    let write = client.send(get("control.v1.Control/Execute")?)?;
    ensure!((write.status, write.header("allow")) == (405, "POST"), "{write:?}");
    let compressed = get("status.v1.StatusService/ListEvents")?.header("accept-encoding", "gzip");
    for number in 0..10 {
        web.api_token(&format!("fills-the-history-{number}"), "ROLE_VIEWER")?;
    }
    let mut text = String::new();
    flate2::read::GzDecoder::new(compressed.send()?).read_to_string(&mut text)?;
    ensure!(text.contains("fills-the-history-9"), "{text}");

    let watch = get("status.v1.StatusService/Watch?kinds=RESOURCE_KIND_CLUSTER&filter.clusters=b")?.send()?;
    let mut lines = BufReader::new(watch).lines().map(|line| anyhow::Ok(serde_json::from_str::<Json>(&line?)?));
    let first = lines.next().context("the stream is empty")??;
    ensure!(first["resync"] == true && first["clusters"][0]["name"] == "b", "{first}");
    sys::send_signal(web.hub.pid()?, libc::SIGTERM)?;
    let last = lines.collect::<Result<Vec<_>>>()?.pop().context("the stream ended without an error")?;
    ensure!(last["error"]["code"] == "UNAVAILABLE", "{last}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn serves_over_tls_with_secure_cookies() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let ca = gitea::certificates(dir.path())?;
    let files = format!("{0}/tls.crt,{0}/tls.key", dir.path().display());
    let hub = Hub::start_with_args(&[], &["--web", "127.0.0.1:0", "--web-tls", &files])?;
    let link = hub.fleet.drover(&["ui", "--print"])?;
    ensure!(link.starts_with("https://127.0.0.1:"), "{link}");
    let mut client = WebClient::new(&[&ca])?;
    let signed_in = client.open_sign_in_link(&link)?;
    let cookie = signed_in.header("set-cookie");
    ensure!(cookie.starts_with("__Host-drover-") && cookie.contains("; Secure"), "{cookie}");
    let home = client.follow(signed_in)?;
    ensure!((home.url.path(), home.status) == ("/", 200), "{home:?}");
    Ok(())
}

/// The directory holds no hub, so the process could not get as far as binding even without the check.
#[test]
#[ignore = "slow end-to-end test"]
fn refuses_plain_http_off_loopback() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut command = Command::new(program("drover-hub")?);
    command.args(["run", "--web", "0.0.0.0:0", "--dir"]).arg(dir.path());
    let output = process::output(command)?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.code() == Some(1) && errors.contains("needs TLS; pass --web-tls"), "{errors}");
    Ok(())
}
