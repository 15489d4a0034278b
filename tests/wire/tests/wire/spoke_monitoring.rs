//! Tests a spoke's metrics and probes.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use anyhow::{Context as _, Result, ensure};
use spoke_agent::limits;
use tests_tools::fleet::{Fleet, WAIT, wait_for};
use tests_tools::process::{self, Process};
use tests_wire::hub::Hub;

fn spoke_command(fleet: &Fleet, token: &str, address: &str) -> std::process::Command {
    let mut command = fleet.command("drover-spoke");
    command
        .args(["--cluster", "a", "--memory", "--log", "json", "--metrics", address, "--dir"])
        .arg(fleet.spoke_dir("a"));
    command.env("DROVER_TOKEN", token.trim()).env_remove("RUST_LOG");
    command
}

/// Starts a spoke for cluster `a`, and returns it with the address of its listener.
pub(super) fn start_spoke(fleet: &Fleet, token: &str) -> Result<(Process, String)> {
    let spoke = Process::start("a", spoke_command(fleet, token, "127.0.0.1:0"), &fleet.dir().join("monitored.log"))?;
    let mut address = None;
    wait_for("the spoke logs its address", || {
        let log = std::fs::read_to_string(spoke.log())?;
        let line = log.lines().find(|line| line.contains("serving metrics"));
        let event = line.and_then(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        address = event.and_then(|event| event["fields"]["address"].as_str().map(str::to_owned));
        Ok(address.is_some())
    })?;
    Ok((spoke, address.context("no address")?))
}

fn get(address: &str, path: &str) -> Result<String> {
    let (mut socket, mut response) = (TcpStream::connect(address)?, String::new());
    socket.set_read_timeout(Some(WAIT))?;
    socket.write_all(format!("GET {path} HTTP/1.1\r\nHost: spoke\r\n\r\n").as_bytes())?;
    socket.read_to_string(&mut response)?;
    Ok(response)
}

fn is_ok(address: &str, path: &str) -> Result<bool> {
    Ok(get(address, path)?.starts_with("HTTP/1.1 200"))
}

/// Waits until `/metrics` has all of these samples.
pub(super) fn wait_metrics(address: &str, samples: &[&str]) -> Result<()> {
    let mut text = String::new();
    let result = wait_for("the metrics", || {
        text = get(address, "/metrics")?;
        Ok(samples.iter().all(|sample| text.contains(&format!("\ndrover_spoke_{sample}"))))
    });
    result.with_context(|| format!("expected {samples:?} in {text}"))
}

#[test]
#[ignore = "slow end-to-end test"]
fn metrics_follow_the_spoke_and_probes_ignore_the_hub() -> Result<()> {
    let mut hub = Hub::start()?;
    let token = hub.fleet.drover(&["cluster", "join-token", "--cluster", "a"])?;
    let (_spoke, address) = start_spoke(&hub.fleet, &token)?;
    let samples = [
        "connected 1\n",
        "lease_held 1\n",
        "bundles{sync=\"Applied\",health=\"Healthy\"} 1\n",
        "bundles{sync=\"Failed\",health=\"Degraded\"} 0\n",
        "bundles_drifted 0\n",
        "objects 1\n",
        "generation 1\n",
        "api_requests_total{verb=\"apply\",outcome=\"ok\"} ",
        "reconnects_total 0\n",
    ];
    wait_metrics(&address, &samples)?;

    // Idle connections must not lock the probes out.
    let idle = (0..2 * limits::SPOKE_HTTP_CONNECTIONS_MAX).map(|_| TcpStream::connect(&address));
    let mut idle = idle.collect::<Result<Vec<_>, _>>()?;
    ensure!(is_ok(&address, "/healthz")?);
    idle[0].set_read_timeout(Some(WAIT))?;
    ensure!(idle[0].read(&mut [0])? == 0, "the oldest connection is closed");

    hub.fleet.kill_hub();
    wait_metrics(&address, &["connected 0\n", "objects 1\n"])?;
    ensure!(is_ok(&address, "/healthz")? && is_ok(&address, "/readyz")?);
    hub.fleet.start_hub()?;
    wait_metrics(&address, &["connected 1\n"])?;
    ensure!(!get(&address, "/metrics")?.contains("reconnects_total 0\n"));
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn busy_address_is_an_error() -> Result<()> {
    let hub = Hub::start()?;
    let token = hub.fleet.drover(&["cluster", "join-token", "--cluster", "a"])?;
    let taken = TcpListener::bind("127.0.0.1:0")?;
    let output = process::output(spoke_command(&hub.fleet, &token, &taken.local_addr()?.to_string()))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(!output.status.success() && errors.contains("pass another address to --metrics"), "{errors}");
    Ok(())
}
