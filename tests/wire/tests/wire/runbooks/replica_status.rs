//! Tests that `drover hub status` names what is wrong with a replica, and that its remedy works.

use std::fs;

use anyhow::{Result, ensure};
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
