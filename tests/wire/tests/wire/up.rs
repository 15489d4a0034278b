//! Tests `drover up`: its events, its exit codes, and that it leaves no processes behind.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::wait_for;
use tests_tools::sys;
use tests_tools::web_client::WebClient;
use tests_wire::hub::config_map;
use tests_wire::up::{Up, Workspace, wait_all_exited};

/// Declares two clusters.
const DECLARED: &str = tests_wire::hub::DECLARATIONS;
/// Declares no clusters.
const NONE_DECLARED: &str = "\
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec:
  path: web
  namespace: shop
  targets: [{name: local, selector: {matchLabels: {drover.dev/local: \"true\"}}}]
";

fn workspace(declarations: &str) -> Result<Workspace> {
    Workspace::new(&[("drover.yaml", declarations), ("web/web.yaml", &config_map("web", "one"))])
}

fn settled(up: &mut Up) -> Result<()> {
    up.wait("everything settled", |event| event["kind"] == "settled").map(drop)
}

#[test]
fn follows_the_branch_of_a_checkout_and_names_uncommitted_edits() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    workspace.repo.git(&["branch", "--move", "master"])?;
    let mut up = workspace.up(&[])?;
    settled(&mut up)?;
    ensure!(up.stderr().contains("Branch       master") && !up.stderr().contains("uncommitted"), "{}", up.stderr());
    workspace.repo.write("web/web.yaml", &config_map("web", "two"))?;
    wait_for("the warning", || Ok(up.stderr().contains("uncommitted changes, such as web/web.yaml")))?;
    let commit = workspace.repo.commit("two")?;
    up.wait("the commit", |event| event["commit"] == *commit && event["health"] == "Healthy")?;
    ensure!(up.stderr().matches("uncommitted").count() == 1, "{}", up.stderr());
    Ok(())
}

#[test]
fn sigkill_leaves_no_orphans() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    let mut up = workspace.up(&[])?;
    settled(&mut up)?;
    let processes = up.processes()?;
    ensure!(processes.len() >= 4, "expected drover up, a hub and two spokes: {processes:?}");
    up.kill()?;
    wait_all_exited(&processes)
}

#[test]
fn sigkill_during_startup_leaves_no_orphans() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    let mut up = workspace.up(&[])?;
    up.wait("a spoke started", |event| event["kind"] == "cluster_started")?;
    let processes = up.processes()?;
    up.kill()?;
    wait_all_exited(&processes)?;
    // Leftover files do not prevent the next run.
    let mut up = workspace.up(&["--until-settled", "300s"])?;
    ensure!(up.wait_exit()?.code() == Some(0), "{}", up.stderr());
    Ok(())
}

#[test]
fn ctrl_c_stops_all_child_processes() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    let mut up = workspace.up(&[])?;
    settled(&mut up)?;
    let processes = up.processes()?;
    up.interrupt()?;
    ensure!(up.wait_exit()?.code() == Some(0), "{}", up.stderr());
    wait_all_exited(&processes)?;
    let last = up.events()?.pop().context("no event")?;
    ensure!(last["kind"] == "ended", "{last}");
    Ok(())
}

#[test]
fn prints_a_link_that_signs_in_to_the_console() -> Result<()> {
    let mut workspace = workspace(NONE_DECLARED)?;
    let mut up = workspace.up(&["--clusters", "1"])?;
    up.wait("a spoke started", |event| event["kind"] == "cluster_started")?;
    let stderr = up.stderr();
    let link = stderr.split_whitespace().find(|word| word.contains("/login/link#")).context(stderr.clone())?;
    let mut client = WebClient::new(&[])?;
    let signed_in = client.open_sign_in_link(link)?;
    let home = client.follow(signed_in)?;
    ensure!((home.url.path(), home.status) == ("/", 200), "{home:?}");
    let elsewhere = format!("{:?}{}", up.events()?, std::fs::read_to_string(workspace.work().join("logs/hub.log"))?);
    ensure!(!elsewhere.contains("drover_code_"), "the code is in an event or in the log: {elsewhere}");
    Ok(())
}

#[test]
fn diff_compares_a_bundle_with_live_objects() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    let mut up = workspace.up(&[])?;
    settled(&mut up)?;
    let known = workspace.drover(&["get", "clusters", "-o", "json"])?;
    let cluster = known["clusters"][0]["cluster"].as_str().context("no cluster")?.to_owned();
    let diff = workspace.drover(&["diff", &cluster, "web", "-o", "json"])?;
    ensure!(diff["objects"].as_array().is_some_and(Vec::is_empty), "{diff}");
    ensure!(diff["in_sync"] == 1 && diff["unchecked"] == 0 && diff["bundle"] == "main/web", "{diff}");
    Ok(())
}

/// The canaries of examples/edge-waves.
const CANARIES: [&str; 2] = ["edge-seoul-20", "edge-seoul-11"];

/// The command suggested in the hold message releases the hold.
#[test]
fn suggested_approve_command_releases_the_example_rollout() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/edge-waves");
    let mut up = workspace.up_from(&example, &[])?;
    let needs_approval =
        |event: &Json| event["message"].as_str().is_some_and(|message| message.contains("is waiting for approval"));
    let hold = up.wait("the canaries to wait for approval", needs_approval)?;
    let message = hold["message"].as_str().unwrap_or_default();
    let command =
        message.split('`').nth(1).and_then(|command| command.strip_prefix("drover ")).context("no command")?;
    ensure!(command.contains("--commit"), "{command}");
    let args: Vec<&str> = command.split(' ').chain(["-o", "json"]).collect();
    workspace.drover(&args)?;
    // At any time of day, some shop is in its nightly window.
    let is_shop = |event: &Json| event["cluster"].as_str().is_some_and(|name| !CANARIES.contains(&name));
    let is_updated = |event: &Json| event["sync"] == "Applied" && event["health"] == "Healthy";
    up.wait("a shop to be updated in its nightly window", |event| is_shop(event) && is_updated(event)).map(drop)
}

#[test]
fn restart_in_the_same_folder_resends_nothing() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    let mut first = workspace.up(&["--until-settled", "300s"])?;
    ensure!(first.wait_exit()?.code() == Some(0), "{}", first.stderr());
    let mut second = workspace.up(&[])?;
    settled(&mut second)?;
    let known = workspace.drover(&["get", "clusters", "-o", "json"])?;
    let clusters = known["clusters"].as_array().context("no clusters")?;
    ensure!(clusters.len() == 2, "{known}");
    for cluster in clusters {
        ensure!(cluster["connected"] == true && cluster["sent_delta_bytes"] == 0, "{cluster}");
    }
    second.interrupt()?;
    ensure!(second.wait_exit()?.success());
    Ok(())
}

#[test]
fn until_settled_exits_with_0_and_events_have_full_commit_ids() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    let head = workspace.repo.git(&["rev-parse", "HEAD"])?.trim().to_owned();
    ensure!(head.len() == 40);
    let mut up = workspace.up(&["--until-settled", "300s"])?;
    ensure!(up.wait_exit()?.code() == Some(0), "{}", up.stderr());
    let events = up.events()?;
    let kinds: Vec<&str> = events.iter().filter_map(|event| event["kind"].as_str()).collect();
    ensure!(kinds.len() == events.len(), "each event has a kind: {events:?}");
    for kind in ["started", "ready", "source_changed", "cluster_started", "cluster_connected", "settled", "ended"] {
        ensure!(kinds.contains(&kind), "{kind} in {kinds:?}");
    }
    let changed = |event: &&Json| event["kind"] == "bundle_changed";
    let clusters: Vec<&Json> = events.iter().filter(changed).map(|event| &event["cluster"]).collect();
    ensure!(clusters.iter().any(|item| **item == "a") && clusters.iter().any(|item| **item == "b"), "{clusters:?}");
    for event in events.iter().filter(|event| !event["commit"].is_null()) {
        ensure!(event["commit"] == head.as_str(), "{event}");
    }
    let source = events.iter().find(|event| event["kind"] == "source_changed").context("no source")?;
    ensure!(source["commit"] == head.as_str(), "{source}");
    let applied = |event: &&Json| event["sync"] == "Applied" && event["health"] == "Healthy";
    let done = events.iter().find(applied).context("no bundle Applied and Healthy")?;
    ensure!(done["bundle"] == "main/web" && done["commit"] == head.as_str(), "{done}");
    Ok(())
}

#[test]
fn until_settled_exits_with_1_and_a_reason_for_each_cluster() -> Result<()> {
    let mut workspace = workspace(DECLARED)?;
    // A kind that no cluster knows.
    workspace.repo.write("web/odd.yaml", "apiVersion: example.com/v1\nkind: Unheard\nmetadata: {name: odd}\n")?;
    workspace.repo.commit("an odd object")?;
    let mut up = workspace.up(&["--until-settled", "15s"])?;
    ensure!(up.wait_exit()?.code() == Some(1), "{}", up.stderr());
    let events = up.events()?;
    for cluster in ["a", "b"] {
        let reason = events.iter().rev().find(|event| event["kind"] == "unsettled" && event["cluster"] == cluster);
        let reason = reason.with_context(|| format!("no reason for {cluster} in {events:?}"))?;
        let message = reason["message"].as_str().context("the event has no message")?;
        ensure!(message.contains("main/web"), "{message}");
        ensure!(up.stderr().contains(&format!("{cluster}: ")), "{}", up.stderr());
    }
    Ok(())
}

#[test]
fn starts_local_clusters_when_none_are_declared() -> Result<()> {
    let mut workspace = workspace(NONE_DECLARED)?;
    let mut up = workspace.up(&["--clusters", "2"])?;
    settled(&mut up)?;
    let known = workspace.drover(&["get", "clusters", "-o", "json"])?;
    let clusters = known["clusters"].as_array().context("no clusters")?;
    let names: Vec<&str> = clusters.iter().filter_map(|item| item["cluster"].as_str()).collect();
    ensure!(names == ["local-1", "local-2"], "{names:?}");
    for cluster in clusters {
        ensure!(cluster["declared"] == false && cluster["labels"]["drover.dev/local"] == "true", "{cluster}");
    }
    // The bundle selects them by that label only.
    let status = workspace.drover(&["status", "-o", "json"])?;
    for cluster in status["clusters"].as_array().context("no clusters")? {
        ensure!(cluster["bundles"][0]["sync"] == "Applied", "{cluster}");
    }
    Ok(())
}

#[test]
fn survives_a_request_that_exceeds_the_request_timeout() -> Result<()> {
    let mut workspace = workspace(NONE_DECLARED)?;
    let mut up = workspace.up(&["--clusters", "1", "--request-timeout", "2s"])?;
    settled(&mut up)?;
    let is_hub = |pid: &u32| std::fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"drover-hub\n");
    let hub = up.processes()?.iter().map(|process| process.pid).find(is_hub).context("no hub")?;

    // After an outage, `drover up` requests a token for a spoke that has no enrolment.
    let spokes = workspace.work().join("spokes");
    let outage = std::fs::File::create(spokes.join("local-1.outage"))?;
    outage.lock()?;
    up.wait("the outage", |event| event["kind"] == "cluster_disconnected")?;
    let enrolment = spokes.join("local-1/enrolment.json");
    std::fs::rename(&enrolment, spokes.join("hidden"))?;
    let timeouts = || up.stderr().matches("did not answer within 2s; retrying").count();
    let before = timeouts();
    sys::send_signal(hub, libc::SIGSTOP)?;
    drop(outage);
    let warned = wait_for("the warning", || Ok(timeouts() > before));
    let restored = std::fs::rename(spokes.join("hidden"), &enrolment);
    sys::send_signal(hub, libc::SIGCONT)?;
    warned.with_context(|| up.stderr())?;
    restored?;

    workspace.repo.write("web/web.yaml", &config_map("web", "after-the-timeout"))?;
    workspace.repo.commit("a change")?;
    wait_for("the change in the cluster", || {
        let live = workspace.text(&["get", "objects", "local-1", "web", "cm/web", "--manifest"]);
        Ok(live.is_ok_and(|text| text.contains("after-the-timeout")))
    })
}
