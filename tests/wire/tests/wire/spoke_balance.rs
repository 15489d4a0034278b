//! Tests that spokes spread out over the replicas, and that a full replica turns away only spokes.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::{self, Backend, Fleet, wait_for, wait_for_value};
use tests_tools::process::Process;
use tests_wire::replicas::Replicas;
use tests_wire::spoke_pool::SpokePool;
use tokio::net::{TcpListener, TcpStream};

const TOKEN: [&str; 8] = ["cluster", "join-token", "--names", "site-*", "--label", "edge=true", "--uses", "100"];
const STATUS: [&str; 4] = ["hub", "status", "-o", "json"];

/// Waits until `total` spokes are connected, and each replica has `least` or more.
fn wait_for_spokes(status: impl Fn() -> Result<String>, total: u64, least: u64) -> Result<()> {
    let counts = || -> Result<Vec<u64>> {
        let Ok(text) = status() else { return Ok(Vec::new()) };
        let status: Json = serde_json::from_str(&text)?;
        Ok(status["replicas"].as_array().unwrap().iter().map(|one| one["clusters"].as_u64().unwrap()).collect())
    };
    let is_spread = |counts: &Vec<u64>| counts.iter().sum::<u64>() == total && counts.iter().all(|one| *one >= least);
    wait_for_value(&format!("{total} spokes, at least {least} per replica"), counts, is_spread).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn spokes_return_to_a_restarted_replica() -> Result<()> {
    let mut hub = Replicas::start_with(3, &[], &["--rebalance-after", "1s"])?;
    let pool = SpokePool::new(&hub.fleet.dir().join("pool"))?;
    pool.join("site", 24, hub.fleet.drover(&TOKEN)?.trim())?;
    wait_for_spokes(|| hub.fleet.drover(&STATUS), 24, 0)?;
    hub.kill(3);
    hub.wait_for("the others have all spokes", |replicas| {
        let running: Vec<&Json> = replicas.iter().filter(|one| one["reachable"] == true).collect();
        running.len() == 2 && running.iter().filter_map(|one| one["clusters"].as_u64()).sum::<u64>() == 24
    })?;
    hub.start_replica(3)?;
    wait_for("a redirect", || Ok(hub.logs().contains("redirected spokes to a replica that has fewer")))?;
    wait_for_spokes(|| hub.fleet.drover(&STATUS), 24, 3)?;
    hub.check_consistency(&[], &[], &[])
}

#[test]
#[ignore = "slow end-to-end test"]
fn connected_spoke_learns_of_added_replicas() -> Result<()> {
    let mut hub = Replicas::start(1, &[("drover.yaml", tests_wire::hub::DECLARATIONS)])?;
    hub.fleet.join_all(&["a"])?;
    hub.grow_and_fail_over("a")?;
    // It tries the dead replica first.
    let log = hub.fleet.spoke_log("a");
    ensure!(log.lines().any(|line| line.contains("WARN") && line.contains("cannot connect to the hub")), "{log}");
    Ok(())
}

/// Passes each connection to a random one of the first `enabled` backends.
async fn balance(listener: TcpListener, backends: [String; 3], enabled: Arc<AtomicUsize>) {
    let mut seed = 1_usize;
    while let Ok((mut client, _)) = listener.accept().await {
        seed = seed * 48_271 % 0x7fff_ffff;
        let backend = backends[seed % enabled.load(Ordering::Relaxed)].clone();
        tokio::spawn(async move {
            let mut replica = TcpStream::connect(backend).await?;
            tokio::io::copy_bidirectional(&mut client, &mut replica).await
        });
    }
}

#[test]
#[ignore = "slow end-to-end test"]
fn spokes_spread_out_behind_a_load_balancer() -> Result<()> {
    let (mut hub, runtime) = (crate::bootstrap::Replicas::new()?, tokio::runtime::Runtime::new()?);
    let (listener, enabled) = (runtime.block_on(TcpListener::bind("127.0.0.1:0"))?, Arc::new(AtomicUsize::new(2)));
    hub.load_balancer = Some(listener.local_addr()?.to_string());
    runtime.spawn(balance(listener, [0, 1, 2].map(|index| hub.address(index, 0)), Arc::clone(&enabled)));
    let bootstraps = [0, 1, 2].map(|index| hub.start(&format!("bootstrap-{index}"), hub.bootstrap(index, "secret")?));
    let mut running = Vec::new();
    for (index, bootstrap) in bootstraps.into_iter().enumerate() {
        running.push(hub.run_after(index, bootstrap?)?);
    }
    std::fs::copy(hub.path("hub-0/admin.context.json"), hub.path("context.json"))?;
    hub.voters()?;
    let pool = SpokePool::new(&hub.path("pool"))?;
    pool.join("site", 24, hub.cli(&TOKEN)?.trim())?;
    wait_for_spokes(|| hub.cli(&STATUS), 24, 0)?;
    enabled.store(3, Ordering::Relaxed);
    wait_for_spokes(|| hub.cli(&STATUS), 24, 3)
}

#[test]
#[ignore = "slow end-to-end test"]
fn full_replica_turns_spokes_away_and_serves_operators() -> Result<()> {
    let mut fleet = Fleet::new()?;
    fleet.repo.commit("first")?;
    // That leaves 64 connections, of which spokes get 56.
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 128 && exec \"$@\"", "sh"]).arg(fleet::program("drover-hub")?);
    command.args(["run", "--listen", "127.0.0.1:0", "--print-ready", "--dir"]).arg(fleet.hub_dir());
    command.arg("--source").arg(fleet.repo.dir());
    let hub = Process::start("drover-hub", command, &fleet.dir().join("limited.log"))?;
    wait_for("the hub is ready", || Ok(std::fs::read_to_string(hub.log())?.contains("\"ready\":true")))?;
    fleet.connect_admin_directly()?;
    let pool = SpokePool::new(&fleet.dir().join("pool"))?;
    pool.join("site", 56, fleet.drover(&TOKEN)?.trim())?;
    wait_for_spokes(|| fleet.drover(&STATUS), 56, 56)?;

    fleet.join("late", Backend::Memory)?;
    wait_for("the spoke says why", || Ok(fleet.spoke_log("late").contains("replica is at its limit of spokes")))?;
    let log = std::fs::read_to_string(hub.log())?;
    ensure!(log.contains("at its limit of 56 spokes") && !log.contains("Too many open files"), "{log}");
    fleet.drover(&TOKEN)?;
    pool.stop_spokes(&["site-000".to_owned()])?;
    wait_for("the spoke takes the free place", || Ok(fleet.spoke_log("late").contains("connected to the hub")))
}
