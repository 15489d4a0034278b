//! Tests the hub's `/healthz` and `/readyz`.

use anyhow::{Context as _, Result, ensure};
use tests_tools::fleet::{Fleet, wait_for};
use tests_tools::prometheus::get;
use tests_wire::hub::{DECLARATIONS, Hub, config_map};
use tests_wire::replicas::Replicas;

const METRICS: [&str; 2] = ["--metrics", "127.0.0.1:0"];

fn probe(fleet: &Fleet, path: &str) -> Result<(u16, String)> {
    get(&format!("{}{path}", fleet.endpoint("metrics")?))
}

fn gauge(fleet: &Fleet, name: &str) -> Result<u64> {
    let (text, prefix) = (probe(fleet, "/metrics")?.1, format!("drover_hub_{name} "));
    Ok(text.lines().find_map(|line| line.strip_prefix(&prefix)).with_context(|| format!("no {name}"))?.parse()?)
}

fn wait_readiness(fleet: &Fleet, status: u16) -> Result<()> {
    wait_for(&format!("/readyz to answer {status}"), || Ok(probe(fleet, "/readyz")?.0 == status))
}

#[test]
#[ignore = "slow end-to-end test"]
fn sole_replica_is_ready_without_clusters() -> Result<()> {
    let hub = Hub::start_with_args(&[], &METRICS)?;
    wait_readiness(&hub.fleet, 200)?;
    ensure!(probe(&hub.fleet, "/healthz")? == (200, "ok\n".to_owned()) && gauge(&hub.fleet, "ready")? == 1);
    for (path, has_fleet) in [("/metrics", true), ("/metrics?fleet=false", false)] {
        let text = probe(&hub.fleet, path)?.1;
        ensure!(text.contains("drover_hub_ready 1") && text.contains("drover_hub_clusters{") == has_fleet, "{text}");
        ensure!(text.ends_with("# EOF\n") && text.matches("# EOF").count() == 1, "{text}");
    }
    let (status, body) = probe(&hub.fleet, "/health")?;
    ensure!(status == 404 && body.contains("/healthz"), "{status} {body}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn replica_is_ready_only_with_a_quorum_and_after_catching_up() -> Result<()> {
    let files: [(&str, &str); 2] = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Replicas::start_with(3, &files, &METRICS)?;
    wait_readiness(&hub.fleet, 200)?;

    hub.kill(2);
    hub.kill(3);
    wait_readiness(&hub.fleet, 503)?;
    let (_, body) = probe(&hub.fleet, "/readyz")?;
    ensure!(body.starts_with("not ready: no leader is reachable"), "{body}");
    ensure!(probe(&hub.fleet, "/healthz")?.0 == 200 && gauge(&hub.fleet, "ready")? == 0);
    hub.start_replica(2)?;
    hub.start_replica(3)?;
    wait_readiness(&hub.fleet, 200)?;

    // The first replica misses a commit, and then starts before the others.
    hub.kill(1);
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let commit = hub.fleet.repo.commit("second")?;
    hub.fleet.wait("the commit to be published", |status| status["sources"][0]["commit"] == *commit)?;
    let members = hub.members()?;
    let applied =
        members.iter().filter_map(|replica| replica["applied_index"].as_u64()).max().context("no applied index")?;
    hub.kill(2);
    hub.kill(3);
    hub.start_replica(1)?;
    ensure!(probe(&hub.fleet, "/healthz")?.0 == 200 && probe(&hub.fleet, "/readyz")?.0 == 503);
    hub.start_replica(2)?;
    hub.start_replica(3)?;
    wait_readiness(&hub.fleet, 200)?;
    ensure!(gauge(&hub.fleet, "applied_index")? >= applied && gauge(&hub.fleet, "bodies_missing")? == 0);
    Ok(())
}
