//! Tests what `drover hub status` says about a broken link, whichever replica answers it.

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::fleet::wait_for_value;
use tests_tools::process;
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;
use tests_wire::runbook::HUB_ARGS;

fn address(hub: &Replicas, number: usize) -> Result<String> {
    hub.fault_injector()?.network.address(number).context("no such replica")
}

fn id(hub: &Replicas, number: usize) -> Result<String> {
    let (address, members) = (address(hub, number)?, hub.members()?);
    let member = members.iter().find(|member| member["address"] == *address);
    Ok(member.and_then(|member| member["replica"].as_str()).context("the replica is not listed")?.to_owned())
}

/// Runs `drover hub status` with a context that has only this replica's address, and without the cache of the others.
fn status_at(hub: &Replicas, number: usize) -> Result<(Option<i32>, String)> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("context.json");
    let mut context: Json = serde_json::from_slice(&std::fs::read(hub.fleet.context())?)?;
    context["addresses"] = vec![address(hub, number)?].into();
    // The copy has the same private mode.
    std::fs::copy(hub.fleet.context(), &file)?;
    std::fs::write(&file, context.to_string())?;
    let mut command = hub.fleet.command("drover");
    command.args(["hub", "status"]).env("DROVER_CONTEXT", &file).env("XDG_CACHE_HOME", folder.path());
    let output = process::output(command)?;
    Ok((output.status.code(), String::from_utf8(output.stdout)?))
}

#[test]
#[ignore = "slow end-to-end test"]
fn every_replica_names_a_broken_link() -> Result<()> {
    let files = [("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))];
    let hub = Replicas::start_with_faults_and_args(3, &files, &HUB_ARGS)?;
    let network = &hub.fault_injector()?.network;
    let leader = hub.leader()?;
    let follower = leader % 3 + 1;
    for (from, to) in [(follower, leader), (leader, follower)] {
        let link = format!("replica {} cannot connect to replica {}, which is running", id(&hub, from)?, id(&hub, to)?);
        network.cut(from, to);
        for number in 1..=3 {
            // A replica knows whether another is ready only if it reaches that one.
            let sees_follower = (number, follower) != (from, to);
            let is_named =
                |(_, text): &(_, String)| text.contains(&link) && (text.contains("cut off") || !sees_follower);
            let (code, text) = wait_for_value(&link, || status_at(&hub, number), is_named)?;
            let wrong = ["majority", "does not answer", "hub remove", "clock"].map(|cause| text.contains(cause));
            ensure!(code == Some(1) && wrong == [false; 4], "replica {number} exits {code:?} with\n{text}");
        }
        network.heal();
        for number in 1..=3 {
            wait_for_value("a healthy hub", || status_at(&hub, number), |(code, _)| *code == Some(0))?;
        }
    }
    Ok(())
}
