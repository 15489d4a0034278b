//! Tests notifications against mock receivers. `alert_rules` tests commit statuses in a real Gitea.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tempfile::TempDir;
use tests_tools::fleet::{Repo, wait_for};
use tests_tools::prometheus::get;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::receiver::{OK, Received, Receiver, Reply};
use tests_wire::replicas::Replicas;

const KEY: &[u8] = b"a signing key of thirty-two byte";
const TOKEN: &str = "token-hunter2";
const SECRET_PATH: &str = "/services/hunter2";

pub(super) fn document(kind: &str, name: &str, spec: &str) -> String {
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n")
}

/// A credentials directory with these files.
pub(super) fn credentials(files: &[(&str, &str)]) -> Result<TempDir> {
    let dir = tempfile::tempdir()?;
    for (name, text) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().context("no folder")?)?;
        fs::write(&path, text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
    }
    Ok(dir)
}

fn signing_secret() -> String {
    format!("whsec_{}\n", STANDARD.encode(KEY))
}

fn webhook(name: &str, receiver: &Receiver) -> String {
    document("Receiver", name, &format!("type: webhook, address: '{}/hook', credentials: signed", receiver.url()))
}

fn notification(receiver: &str, fields: &str) -> String {
    document("Notification", receiver, &format!("receiver: {receiver}, {fields}"))
}

fn verify(request: &Received) -> Result<()> {
    let content =
        format!("{}.{}.{}", request.headers["webhook-id"], request.headers["webhook-timestamp"], request.body);
    let signature = STANDARD.decode(request.headers["webhook-signature"].strip_prefix("v1,").context("no v1")?)?;
    let key = hmac::Key::new(hmac::HMAC_SHA256, KEY);
    hmac::verify(&key, content.as_bytes(), &signature).ok().context("the signature is wrong")
}

fn field(requests: &[Received], name: &str) -> Vec<String> {
    requests.iter().map(|request| request.json[name].as_str().unwrap_or_default().to_owned()).collect()
}

/// Answers as GitLab does to a state that the commit already has, and as GitHub does to a long description.
fn git_server(request: &Received) -> Reply {
    let length = request.json["description"].as_str().unwrap_or_default().chars().count();
    match request.json["state"].as_str() {
        _ if request.headers.get("authorization") != Some(&format!("Bearer {TOKEN}")) => Reply::Status(401, "", ""),
        Some("running") => Reply::Status(400, "", r#"{"message":"Cannot transition status via :run from :running"}"#),
        _ if request.path.starts_with("/repos/") && length > 140 => Reply::Status(422, "", ""),
        _ => Reply::Status(201, "", "{}"),
    }
}

#[test]
#[ignore = "slow end-to-end test"]
fn each_event_is_sent_once_whatever_other_receivers_do() -> Result<()> {
    let (hook, git) = (Receiver::start(|_| OK)?, Receiver::start(git_server)?);
    let hanging = Receiver::start(|_| Reply::Hang)?;
    let mut first_replies =
        vec![Reply::Status(307, "location: /moved\r\n", ""), Reply::Status(429, "retry-after: 3\r\n", "")];
    let chat = Receiver::start(move |_| first_replies.pop().unwrap_or(OK))?;
    let address = chat.url() + SECRET_PATH;
    let dir =
        credentials(&[("signed/signing-secret", &signing_secret()), ("chat/address", &address), ("git/token", TOKEN)])?;
    let forge = |name: &str, repository: &str| {
        let spec = format!("type: {name}, address: '{}', credentials: git, repository: {repository}", git.url());
        document("Receiver", name, &spec) + &notification(name, "")
    };
    let receivers = [
        webhook("hook", &hook) + &notification("hook", "events: [started, awaitingApproval, succeeded, defects]"),
        webhook("hanging", &hanging) + &notification("hanging", "events: [started]"),
        document("Receiver", "chat", "type: slack, credentials: chat") + &notification("chat", ""),
        forge("github", "acme/fleet"),
        forge("gitlab", "acme/ops/fleet"),
    ];
    let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
    let args = ["--credentials-dir", &dir.path().to_string_lossy(), "--metrics", "127.0.0.1:0", "--web=127.0.0.1:0"];
    let mut hub = Hub::start_with_args(&files, &args)?;
    hub.fleet.join_all(&["a", "b"])?;
    let old = hub.head()?;
    hub.fleet.drover(&["wait", "--commit", &old, "--timeout", "3m"])?;

    hub.fleet.repo.write("notifications.drover.yaml", &receivers.concat())?;
    let waves = document("RolloutPolicy", "default", "waves: [{take: 1, soak: 0s}, {approval: required}]");
    hub.fleet.repo.write("rollout.drover.yaml", &waves)?;
    let commit = hub.commit("web/web.yaml", &config_map("web", "two"))?;
    hanging.wait(&commit, |_| true)?;
    hook.wait(&commit, |request| request.json["type"] == "awaitingApproval")?;
    git.wait(&commit, |request| request.json["state"] == "running")?;
    hub.fleet.drover(&["rollout", "approve", "web", "--reason", "a test"])?;
    hook.wait(&commit, |request| request.json["type"] == "succeeded")?;
    git.wait(&commit, |request| request.json["state"] == "success")?;
    let broken = hub.commit(&format!("web/<!channel>{}.yaml", "x".repeat(150)), "kind: [")?;

    hook.wait(&broken, |_| true)?;
    let events = hook.about("");
    ensure!(field(&events, "type") == ["started", "awaitingApproval", "succeeded", "defects"], "{events:#?}");
    events.iter().try_for_each(verify)?;
    ensure!(events[2].json["data"]["url"] == hub.fleet.endpoint("web")? + "/rollouts/main/web", "{events:#?}");
    ensure!(
        events[2].json["data"]["bundle"] == "main/web" && events[2].body.contains("2 clusters healthy"),
        "{events:#?}"
    );
    for (path, states) in [
        ("/repos/acme/fleet/statuses/", ["pending", "success"]),
        ("/api/v4/projects/acme%2Fops%2Ffleet/statuses/", ["running", "success"]),
    ] {
        git.wait(&format!("{path}{broken}"), |request| request.status == 201 && request.body.contains("error in Git"))?;
        let statuses = git.about(&format!("{path}{commit}"));
        ensure!(field(&statuses, "state") == states && git.about(&old).is_empty(), "{:#?}", git.about(path));
    }
    chat.wait("&lt;!channel&gt;", |_| true)?;
    let sent = chat.about("");
    ensure!(
        sent.iter().map(|one| (one.status, &*one.path)).eq([429, 307, 200, 200].map(|status| (status, SECRET_PATH))),
        "{sent:#?}"
    );
    ensure!(
        sent[0].body == sent[1].body && sent[1].at - sent[0].at >= Duration::from_secs(3),
        "Retry-After was ignored"
    );
    check_failures_are_visible(&hub)
}

fn check_failures_are_visible(hub: &Hub) -> Result<()> {
    let url = hub.fleet.endpoint("metrics")? + "/metrics";
    for series in [
        r#"drover_hub_notifications_total{receiver="chat",outcome="rejected"} 1"#,
        r#"drover_hub_notifications_total{receiver="gitlab",outcome="rejected"} 0"#,
        r#"drover_hub_notifications_queued{receiver="hanging"} 1"#,
        r#"drover_hub_receiver_failing{receiver="chat"} 0"#,
    ] {
        wait_for(series, || Ok(get(&url)?.1.contains(series)))?;
    }
    let log = hub.fleet.hub_log();
    ensure!(log.contains("redirects are not followed") && !log.contains("hunter2"), "{log}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn undelivered_messages_survive_a_leader_kill() -> Result<()> {
    let is_up = Arc::new(AtomicBool::new(true));
    let hook = Receiver::start({
        let is_up = Arc::clone(&is_up);
        move |_| if is_up.load(Ordering::Relaxed) { OK } else { Reply::Status(503, "", "") }
    })?;
    let dir = credentials(&[("signed/signing-secret", &signing_secret())])?;
    let declarations =
        [DECLARATIONS, &webhook("hook", &hook), &notification("hook", "events: [started, succeeded]")].concat();
    let files = [("drover.yaml", &*declarations), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Replicas::start_with(3, &files, &["--credentials-dir", &dir.path().to_string_lossy()])?;
    hub.fleet.join_all(&["a", "b"])?;
    hook.wait("", |request| request.json["type"] == "succeeded")?;

    is_up.store(false, Ordering::Relaxed);
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let commit = hub.fleet.repo.commit("two")?;
    let refused = hook.wait(&commit, |request| request.status == 503)?;
    hub.fleet.wait_settled(&commit)?;
    hub.kill(hub.leader()?);
    is_up.store(true, Ordering::Relaxed);

    let mut delivered = hook.wait(&commit, |request| request.json["type"] == "succeeded")?;
    delivered.retain(|request| request.status == 200);
    delivered.iter().try_for_each(verify)?;
    // Another election on a busy machine may repeat a message, but only under its id.
    let mut ids = std::collections::BTreeSet::new();
    delivered.retain(|request| ids.insert(request.headers["webhook-id"].clone()));
    ensure!(field(&delivered, "type") == ["started", "succeeded"], "{delivered:#?}");
    ensure!(
        delivered[0].headers["webhook-id"] == refused[0].headers["webhook-id"] && delivered[0].body == refused[0].body
    );
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn tenant_uses_only_allowed_receivers_and_sees_only_its_own_events() -> Result<()> {
    let (allowed, platform) = (Receiver::start(|_| OK)?, Receiver::start(|_| OK)?);
    let dir = credentials(&[("signed/signing-secret", &signing_secret())])?;
    let team = Repo::new(dir.path().join("repository"))?;
    let own = [notification("team", "events: [started, defects]"), notification("platform", "events: [defects]")];
    team.write("drover.yaml", &own.concat())?;
    let commit = team.commit("use both receivers")?;
    let source = format!("url: '{}', may: {{namespaces: [], receivers: [team]}}", team.dir().display());
    let receivers = webhook("team", &allowed) + &webhook("platform", &platform) + &notification("platform", "");
    let declarations = [DECLARATIONS, &receivers, &document("Source", "team", &source)].concat();
    let files = [("drover.yaml", &*declarations), ("web/web.yaml", &config_map("web", "one"))];
    let hub = Hub::start_with_args(&files, &["--credentials-dir", &dir.path().to_string_lossy()])?;

    let refusal = "drover.yaml:10: defect: this source may not use receiver platform";
    allowed.wait(refusal, |request| request.json["data"]["commit"] == *commit)?;
    let mut lint = hub.fleet.command("drover");
    lint.arg("lint").arg(team.dir()).arg("--root").arg(hub.fleet.repo.dir()).args(["--as", "team"]);
    let linted = format!("{:#}", tests_tools::fleet::run(lint).err().context("lint found no defect")?);
    ensure!(linted.contains("drover.yaml:10") && linted.contains("may not use receiver platform"), "{linted}");

    // Each queue is in order, so a later message shows that nothing came before it.
    let broken = hub.commit("web/web.yaml", "kind: [")?;
    platform.wait(&broken, |_| true)?;
    allowed.wait(&team.commit("again")?, |_| true)?;
    for (receiver, source) in [(&allowed, "team"), (&platform, "main")] {
        let requests = receiver.about("");
        ensure!(requests.iter().all(|request| request.json["data"]["source"] == source), "{requests:#?}");
    }
    Ok(())
}
