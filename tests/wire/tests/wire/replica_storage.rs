//! Tests a replica's log and snapshots with real processes: after a long absence, after damage, and on a full disk.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use proto_model::token::JoinToken;
use proto_wire::control::control_client::ControlClient;
use proto_wire::control::execute_request::Command;
use proto_wire::control::{ExecuteRequest, RevokeJoinToken};
use tests_tools::fleet::wait_for;
use tests_wire::faults::FaultConfig;
use tests_wire::hub::{Credentials, DECLARATIONS, channel, config_map};
use tests_wire::replicas::Replicas;
use tests_wire::runbook::{CLUSTERS, Runbook};

/// A few more than the entries between two snapshots.
const ENTRIES: u64 = 5_100;

/// Fills the log with a command that can be repeated, and that no cluster notices.
#[tokio::main]
async fn fill_log(runbook: &Runbook, leader: usize) -> Result<()> {
    let id = JoinToken::parse(runbook.hub.fleet.drover(&["cluster", "join-token", "--cluster", "unused"])?.trim())?.id;
    let context: hub_server::identity::Context = serde_json::from_slice(&fs::read(runbook.hub.fleet.context())?)?;
    let admin = Credentials { certificate: context.certificate.clone(), key: context.key.clone() };
    let mut control = ControlClient::new(channel(&context, &runbook.address(leader)?, Some(&admin))?);
    for number in 0..ENTRIES {
        let command = Some(Command::RevokeJoinToken(RevokeJoinToken { id: id.clone() }));
        let request = ExecuteRequest { request_id: format!("filler-{number}"), reason: String::new(), command };
        if control.execute(request).await?.into_inner().applied_index >= ENTRIES {
            break;
        }
    }
    Ok(())
}

fn snapshot(runbook: &Runbook, number: usize) -> Result<Option<PathBuf>> {
    let mut files = fs::read_dir(runbook.hub.dir(number).join("raft/snapshots"))?.flatten().map(|file| file.path());
    Ok(files.find(|path| path.extension().is_some_and(|extension| extension == "snapshot")))
}

fn expect_advice_to_replace(runbook: &mut Runbook, number: usize, cause: &str) -> Result<()> {
    let run = "drover-hub run --dir /var/lib/drover-hub/hub --listen 0.0.0.0:7443 --source …";
    let log = runbook.at(number)?.expect(run, 1, cause)?.stderr;
    ensure!(log.contains("replace this replica with `drover hub remove`") && !log.contains("hub init"), "{log}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn follower_that_missed_5000_entries_gets_a_snapshot_and_refuses_a_damaged_one() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let leader = runbook.hub.leader()?;
    let follower = if leader == 3 { 2 } else { 3 };
    runbook.hub.kill(follower);
    runbook.deploy()?;
    fill_log(&runbook, leader)?;
    wait_for("the leader's snapshot", || Ok(snapshot(&runbook, leader)?.is_some()))?;
    runbook.deploy()?;

    runbook.hub.start_replica(follower)?;
    runbook.wait_for_voters(3)?;
    runbook.hub.wait_converged()?;
    let received = snapshot(&runbook, follower)?.context("the follower has no snapshot")?;
    let sent = snapshot(&runbook, leader)?.context("the leader has no snapshot")?;
    ensure!(fs::read(&received)? == fs::read(sent)?, "the follower has built its own snapshot");

    // It restarts from that snapshot, and the hub needs it for a majority.
    runbook.hub.kill(follower);
    runbook.hub.start_replica(follower)?;
    runbook.hub.kill(leader);
    runbook.deploy()?;

    runbook.hub.kill(follower);
    let mut bytes = fs::read(&received)?;
    *bytes.last_mut().context("the snapshot is empty")? ^= 1;
    fs::write(&received, bytes)?;
    expect_advice_to_replace(&mut runbook, follower, "the snapshot is corrupt")?;
    fs::remove_file(&received)?;
    expect_advice_to_replace(&mut runbook, follower, "a snapshot file is missing")?;
    fs::remove_file(runbook.hub.dir(follower).join("raft/log.redb"))?;
    expect_advice_to_replace(&mut runbook, follower, "log.redb is missing")
}

#[test]
#[ignore = "slow end-to-end test"]
fn full_disk_on_the_leader_loses_and_doubles_no_write() -> Result<()> {
    let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "none"))];
    let mut runbook = Runbook::new(Replicas::start_with_faults(3, &files)?)?;
    runbook.hub.fleet.join_all(&CLUSTERS)?;
    runbook.deploy()?;
    let written = ["before the disk is full", "on the full disk", "without the leader"].map(String::from);
    let write = |hub: &Replicas, reason: &str| {
        hub.fleet.drover(&["cluster", "join-token", "--names", "edge-*", "--reason", reason])
    };
    write(&runbook.hub, &written[0])?;

    let leader = runbook.hub.leader()?;
    let full = FaultConfig { write_errno: libc::ENOSPC, ..FaultConfig::default() };
    runbook.hub.fault_injector()?.set(leader, full)?;
    write(&runbook.hub, &written[1])?;
    wait_for("the leader exits", || Ok(!runbook.hub.is_running(leader)?))?;
    let log = runbook.hub.log(leader);
    let last =
        log.rsplit_once("the Raft log stopped").and_then(|(_, rest)| rest.lines().next()).context(log.clone())?;
    ensure!(last.contains("log.redb") && last.contains("No space left on device"), "{last}");
    ensure!(last.contains("free some space") && !last.contains("::"), "{last}");
    write(&runbook.hub, &written[2])?;
    runbook.deploy()?;

    runbook.hub.fault_injector()?.set(leader, FaultConfig::default())?;
    runbook.hub.kill(leader);
    runbook.hub.start_replica(leader)?;
    runbook.until("drover hub status", 0, "")?;
    runbook.hub.check_consistency(&written, &CLUSTERS, &[])
}
