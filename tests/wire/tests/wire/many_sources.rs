//! Tests the polling of team repositories over HTTP, beside more unreachable ones than a hub has slots for.

use std::fmt::Write as _;

use anyhow::{Result, ensure};
use tests_tools::fleet::{Backend, Repo, bundle, wait_for};
use tests_wire::git_http::GitServer;
use tests_wire::hub::{Hub, config_map};

const CLUSTER: &str = "apiVersion: drover.dev/v1alpha1\nkind: Cluster\nmetadata: {name: a}\n";
const APP: &str = "apiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {name: app}\n\
    spec: {path: app, namespace: team, targets: [{selector: {}}]}\n";
const SILENT: usize = 100;

#[test]
#[ignore = "slow end-to-end test"]
fn unreachable_repositories_on_the_same_server_delay_no_other() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (server, team) = (GitServer::start(dir.path().to_owned())?, Repo::new(dir.path().join("team"))?);
    team.write("drover.yaml", APP)?;
    let silent = Vec::from_iter((0..SILENT).map(|number| format!("silent-{number}")));
    silent.iter().for_each(|name| server.silence(name));
    let mut declared = CLUSTER.to_owned();
    // The team's sorts last, so it is the last to start.
    for name in silent.iter().map(String::as_str).chain(["team"]) {
        let may = format!("{{clusters: {{selector: {{}}}}, namespaces: [{name}]}}");
        let spec = format!("{{url: \"{}\", poll: 1s, may: {may}}}", server.url(name));
        write!(
            declared,
            "---\napiVersion: drover.dev/v1alpha1\nkind: Source\nmetadata: {{name: {name}}}\nspec: {spec}\n"
        )?;
    }
    let push = |value: &str| team.write("app/app.yaml", &config_map("app", value)).and_then(|()| team.commit(value));
    let first = push("one")?;
    let mut hub = Hub::start_with_args(&[("drover.yaml", &declared)], &[])?;
    hub.fleet.join("a", Backend::Memory)?;
    // In a common queue, each of these waits would last 25 timeouts.
    let applied = |commit: &str| {
        hub.fleet.wait("the team's commit is applied", |status| {
            bundle(status, "a", "team/app").is_some_and(|app| app["commit"] == commit && app["sync"] == "Applied")
        })
    };
    applied(&first)?;
    applied(&push("two")?)?;

    // A fetch starts with a GET. The first polls may still have begun before the commit was accepted.
    let mut probes = 0;
    wait_for("several polls in a row are one request each", || {
        for method in server.take_requests("team") {
            probes = if method == "POST" { probes + 1 } else { 0 };
        }
        Ok(probes > 4)
    })?;
    wait_for("every silent source is named", || {
        let sources = hub.fleet.drover(&["get", "sources", "-o", "json"])?;
        Ok(sources.matches("cannot be reached: no answer within 30 s").count() >= SILENT)
    })?;
    // Each of these fetches goes on for 30 seconds.
    for name in &silent[..=hub_server::limits::FETCHES_PER_HOST_MAX] {
        ensure!(hub.fleet.drover(&["source", "refresh", name, "--request-timeout", "1s"]).is_err());
    }
    let third = push("three")?;
    hub.fleet.drover(&["source", "refresh", "team", "--request-timeout", "15s"])?;
    applied(&third).map(drop)
}
