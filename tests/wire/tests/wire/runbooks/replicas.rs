//! Adding, replacing and moving replicas.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_wire::runbook::{Runbook, commands, find};

use super::{DISASTER_RECOVERY, OPERATING};

pub(super) fn add_replica(runbook: &mut Runbook, number: usize) -> Result<()> {
    runbook.at(number)?.follow(&commands(OPERATING, "Add replicas")?).map(drop)
}

/// Shows that the newest replicas are full members: the hub deploys without another one.
pub(super) fn deploy_without(runbook: &mut Runbook, number: usize) -> Result<()> {
    runbook.hub.stop(number)?;
    runbook.deploy().map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn add_replicas() -> Result<()> {
    let mut runbook = Runbook::start_with(1)?;
    add_replica(&mut runbook, 2)?;
    add_replica(&mut runbook, 3)?;
    runbook.wait_for_voters(3)?;
    deploy_without(&mut runbook, 1)
}

#[test]
#[ignore = "slow end-to-end test"]
fn add_replicas_with_one_token_for_both() -> Result<()> {
    let (mut runbook, steps) = (Runbook::start_with(1)?, commands(OPERATING, "Add replicas")?);
    let token = runbook.at(2)?.expect(&steps[0], 0, "")?.stdout;
    runbook.follow(&steps[1..])?;
    let pasted = format!("--token {}", token.trim());
    runbook.at(3)?.expect(&find(&steps, "join")?.replace("--token -", &pasted), 1, "drover hub add")?;
    runbook.wait_for_voters(2)?;
    runbook.deploy()?;

    fs::remove_dir_all(runbook.hub.dir(3))?;
    add_replica(&mut runbook, 3)?;
    runbook.wait_for_voters(3)?;
    deploy_without(&mut runbook, 1)
}

fn replace_lost_replica(is_first_id_wrong: bool) -> Result<()> {
    let (mut runbook, steps) = (Runbook::start()?, commands(DISASTER_RECOVERY, "Replace a lost replica")?);
    let (status, remove) = (find(&steps, "hub status")?, find(&steps, "hub remove")?);
    let ids = [runbook.id(1)?, runbook.id(2)?, runbook.id(3)?];
    runbook.hub.kill(3);
    fs::remove_dir_all(runbook.hub.dir(3))?;
    let next_step = format!("`drover hub remove {}`", ids[2]);
    if is_first_id_wrong {
        // At once, so that the refusal cannot rely on a replica having been missed already.
        for healthy in &ids[..2] {
            runbook.set("REPLICA", healthy).expect(remove, 1, &next_step)?;
        }
        runbook.deploy()?;
    }
    runbook.until(status, 1, &next_step)?;
    runbook.set("REPLICA", &ids[2]).follow(&[remove])?;
    add_replica(&mut runbook, 3)?;
    runbook.wait_for_voters(3)?;
    runbook.until(status, 0, "")?;
    deploy_without(&mut runbook, 1)
}

#[test]
#[ignore = "slow end-to-end test"]
fn replace_a_lost_replica() -> Result<()> {
    replace_lost_replica(false)
}

#[test]
#[ignore = "slow end-to-end test"]
fn replace_a_lost_replica_with_the_wrong_id() -> Result<()> {
    replace_lost_replica(true)
}

fn edit_context(runbook: &Runbook) -> Result<()> {
    let file = runbook.hub.fleet.context();
    let mut context: Json = serde_json::from_slice(&fs::read(&file)?)?;
    context["addresses"] = (1..=3).map(|number| runbook.address(number)).collect::<Result<Vec<_>>>()?.into();
    Ok(fs::write(file, context.to_string())?)
}

fn move_one_at_a_time(runbook: &mut Runbook) -> Result<()> {
    let steps = commands(OPERATING, "Move the hub")?;
    for number in 1..=3 {
        runbook.hub.stop(number)?;
        runbook.set_port(number, runbook.free_port()?);
        runbook.at(number)?.follow(&[find(&steps, "drover-hub run")?])?;
        runbook.until(find(&steps, "hub status")?, 0, &runbook.address(number)?)?;
    }
    edit_context(runbook)?;
    runbook.wait_for_voters(3)?;
    runbook.deploy().map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn move_the_hub() -> Result<()> {
    move_one_at_a_time(&mut Runbook::start()?)
}

#[test]
#[ignore = "slow end-to-end test"]
fn move_the_hub_all_at_once() -> Result<()> {
    let (mut runbook, steps) = (Runbook::start()?, commands(OPERATING, "Move the hub")?);
    let restart_all = |runbook: &mut Runbook, ports: [u16; 3]| {
        (1..=3).for_each(|number| runbook.hub.kill(number));
        let mut previous = ports;
        for (number, port) in (1..).zip(&mut previous) {
            *port = runbook.set_port(number, *port).context("no port")?;
            runbook.at(number)?.follow(&[find(&steps, "drover-hub run")?])?;
        }
        edit_context(runbook)?;
        anyhow::Ok(previous)
    };
    let new_ports = [runbook.free_port()?, runbook.free_port()?, runbook.free_port()?];
    let old_ports = restart_all(&mut runbook, new_ports)?;
    let (release, remedy) = (runbook.push()?, "on their previous addresses and move one at a time");
    runbook.until(find(&steps, "hub status")?, 1, remedy)?;
    tests_tools::fleet::wait_for("the remedy in the log", || Ok(runbook.hub.log(1).contains(remedy)))?;
    ensure!(runbook.releases_in("a")? == [release - 1]);

    restart_all(&mut runbook, old_ports)?;
    runbook.wait_for_release(release)?;
    runbook.wait_for_voters(3)?;
    move_one_at_a_time(&mut runbook)
}
