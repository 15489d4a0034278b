//! Tests that `drover hub status` names what is wrong with a replica, and that its remedy works.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use tests_tools::fleet::{run, wait_for};
use tests_wire::runbook::Runbook;

use super::replicas::{add_replica, deploy_without};

const STATUS: &str = "drover hub status";

#[test]
#[ignore = "slow end-to-end test"]
fn a_replica_does_not_answer_for_the_lost_one_at_its_address() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let lost = runbook.id(3)?;
    runbook.hub.kill(3);
    fs::remove_dir_all(runbook.hub.dir(3))?;
    add_replica(&mut runbook, 3)?;
    runbook.hub.wait_for("only the lost replica is missed", |all| {
        let is_right = |one: &serde_json::Value| one["reachable"] == (one["replica"] != *lost);
        all.len() == 4 && all.iter().all(|one| one["role"] != "learner" && is_right(one))
    })?;
    let shown = runbook.until(STATUS, 1, &format!("replica {lost} is lost"))?.stdout;
    let remedy = format!("drover hub remove {lost}");
    ensure!(shown.contains(&remedy) && !shown.contains("start it"), "{shown}");

    runbook.follow(&[remedy])?;
    runbook.wait_for_voters(3)?;
    runbook.until(STATUS, 0, "")?;
    deploy_without(&mut runbook, 3)
}

#[test]
#[ignore = "slow end-to-end test"]
fn a_follower_on_an_old_copy_of_its_directory_is_named_and_replaced() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let follower = if runbook.hub.leader()? == 3 { 2 } else { 3 };
    let (id, dir) = (runbook.id(follower)?, runbook.hub.dir(follower));
    let snapshot = dir.with_extension("snapshot");
    runbook.hub.kill(follower);
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(&dir).arg(&snapshot);
    run(copy)?;
    runbook.hub.start_replica(follower)?;
    runbook.deploy()?;
    runbook.hub.wait_converged()?;
    runbook.until(STATUS, 0, "")?;

    runbook.hub.kill(follower);
    fs::remove_dir_all(&dir)?;
    fs::rename(&snapshot, &dir)?;
    runbook.hub.start_replica(follower)?;
    runbook.until(STATUS, 1, &format!("Replica {id} is not ready: its log has gone back"))?;
    wait_for("the replica knows it too", || Ok(runbook.hub.log(follower).contains("its log has gone back")))?;
    runbook.deploy()?;

    runbook.follow(&[format!("drover hub remove {id}")])?;
    runbook.hub.kill(follower);
    fs::remove_dir_all(&dir)?;
    add_replica(&mut runbook, follower)?;
    runbook.wait_for_voters(3)?;
    runbook.until(STATUS, 0, "").map(drop)
}
