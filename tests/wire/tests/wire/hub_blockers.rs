//! Tests that `drover hub status` fails with a remedy when the hub cannot deploy, and what replicas tell each other.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use proto_model::delta::Refusal;
use proto_wire::control::BackupRequest;
use tests_tools::fleet::{run, wait_for};
use tests_wire::hub::Hub;
use tests_wire::runbook::{Runbook, commands};

const STATUS: &str = "drover hub status";
const RUN: &str = "drover-hub run --dir /var/lib/drover-hub/hub --listen 0.0.0.0:7443";

fn copy(from: &Path, to: &Path) -> Result<()> {
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(from).arg(to);
    run(copy).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn leader_that_cannot_fetch_is_named() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let repository = runbook.hub.fleet.repo.dir().to_owned();
    let away = repository.with_extension("away");
    fs::rename(&repository, &away)?;
    runbook.until(STATUS, 1, "the leader cannot read source main")?;
    runbook.expect(&format!("{STATUS} -o json"), 1, "SourceUnavailable")?;
    fs::rename(&away, &repository)?;
    runbook.until(STATUS, 0, "").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn replica_without_its_directory_leaves_the_hub_to_the_others() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let leader = runbook.hub.leader()?;
    let id = runbook.id(leader)?;
    let dir = runbook.hub.dir(leader);
    fs::rename(&dir, dir.with_extension("gone"))?;
    wait_for("the replica to stop", || Ok(!runbook.hub.is_running(leader)?))?;
    ensure!(runbook.hub.log(leader).contains("deleted or unmounted"), "{}", runbook.hub.log(leader));
    runbook.until(STATUS, 1, &format!("`drover hub remove {id}`"))?;
    runbook.deploy().map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn only_replica_without_its_directory_can_still_be_backed_up() -> Result<()> {
    let mut runbook = Runbook::start_with(1)?;
    wait_for("the deletion", || Ok(fs::remove_dir_all(runbook.hub.dir(1)).is_ok()))?;
    runbook.until(STATUS, 1, "run `drover hub backup` now")?;
    runbook.expect("drover hub backup --unencrypted rescued", 0, "Wrote").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn copy_of_a_replica_is_named_and_does_not_take_its_place() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let leader = runbook.hub.leader()?;
    for (original, number) in [(leader % 3 + 1, 4), (leader, 5)] {
        let id = runbook.id(original)?;
        copy(&runbook.hub.dir(original), &runbook.hub.dir(number))?;
        runbook.at(number)?.follow(&[format!("{RUN} --advertise copy.example.com:7443 --source …")])?;
        runbook.until(STATUS, 1, &format!("replica {id} runs twice: a process at {}", runbook.address(number)?))?;
        assert_eq!(runbook.id(original)?, id);
        runbook.deploy()?;
        runbook.hub.kill(number);
        runbook.until(STATUS, 0, "")?;
    }
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn clone_of_a_site_is_noticed_on_another_replica() -> Result<()> {
    let mut runbook = Runbook::start_with(1)?;
    let fleet = &mut runbook.hub.fleet;
    let (site, image) = (fleet.spoke_dir("a"), fleet.dir().join("image"));
    fleet.kill_spoke("a");
    copy(&site, &image)?;
    fleet.start_spoke("a")?;
    runbook.deploy()?;
    runbook.hub.fleet.kill_spoke("a");

    // The image has the token of the session before, and only the first replica has seen the newer one confirmed.
    for number in [2, 3] {
        runbook.at(number)?.follow(&commands("docs/guides/operating-the-hub.md", "Add replicas")?)?;
    }
    runbook.wait_for_voters(3)?;
    runbook.hub.update_context_addresses()?;
    runbook.hub.wait_on_each("the last session", |status| status["clusters"][1]["connected"] == true)?;
    let enrollment = image.join("enrolment.json");
    fs::write(&enrollment, fs::read_to_string(&enrollment)?.replace(&runbook.address(1)?, &runbook.address(2)?))?;
    fs::remove_dir_all(&site)?;
    fs::rename(&image, &site)?;
    runbook.hub.fleet.start_spoke("a")?;
    runbook.until("drover explain a -o wide", 0, "with a new key")?;
    let refusal = Refusal::DuplicateIdentity.message();
    wait_for("the refusal", || Ok(runbook.hub.fleet.spoke_log("a").contains(refusal)))?;
    ensure!(runbook.hub.log(2).contains("identity quarantined"), "{}", runbook.hub.log(2));
    Ok(())
}

#[tokio::test]
#[ignore = "slow end-to-end test"]
async fn backup_of_a_client_that_cannot_confirm_counts_once_it_is_sent() -> Result<()> {
    let hub = Hub::start()?;
    for (will_confirm, shown) in [(true, "Last backup: none"), (false, "Last backup: 2")] {
        let request = BackupRequest { request_id: will_confirm.to_string(), will_confirm, ..BackupRequest::default() };
        let mut parts = hub.control(Some(&hub.admin()))?.backup(request).await?.into_inner();
        while parts.message().await?.is_some() {}
        let status = hub.fleet.drover(&["hub", "status"])?;
        ensure!(status.contains(shown), "{status}");
    }
    Ok(())
}
