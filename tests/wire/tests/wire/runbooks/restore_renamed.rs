//! Restoring a backup that is older than the release that the clusters run, when its bundle has since been renamed.

use std::fs;

use anyhow::{Context as _, Result};
use tests_tools::Program;
use tests_tools::fleet::wait_for_value;
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;
use tests_wire::runbook::{HUB_ARGS, Runbook, commands, find};

use super::DISASTER_RECOVERY;
use super::restore::{push, restore, trail, wait_for_trail};
use super::restore_moved::{declare, wait_until_withdrawn};

const CLUSTERS: [&str; 3] = ["lab", "store", "newcomer"];
/// Release 2 of each has passed, and release 3 is withdrawn as the name says. Each then becomes `NAME-2`.
const BUNDLES: [&str; 2] = ["aborted", "pinned"];
const OPEN: &str = "{name: stores}";
const GATED: &str = "{name: stores, approval: required}";

fn declarations(clusters: &[&str], is_renamed: bool, stores: &str) -> String {
    let bundles = BUNDLES.map(|path| {
        let (name, replaces) = if is_renamed { (format!("{path}-2"), path) } else { (path.into(), "") };
        let rest = "namespace: shop, rollout: waves, targets: [{selector: {}}]";
        declare("Bundle", &name, &format!("spec: {{path: {path}, replaces: [{replaces}], {rest}}}"))
    });
    let waves = format!("spec: {{waves: [{{selector: {{matchLabels: {{site: lab}}}}}}, {stores}]}}");
    let clusters = String::from_iter(clusters.iter().map(|name| declare("Cluster", name, "")));
    [clusters, declare("RolloutPolicy", "waves", &waves), bundles.concat()].concat()
}

fn lose_the_hub() -> Result<Runbook> {
    let joined = &CLUSTERS[..2];
    let first = BUNDLES.map(|name| (format!("{name}/map.yaml"), config_map(name, &format!("{name}-release-1"))));
    let open = declarations(joined, false, OPEN);
    let files = first.iter().map(|(path, text)| (&**path, &**text)).chain([("drover.yaml", &*open)]);
    let mut runbook = Runbook::new(Replicas::start_with(1, &Vec::from_iter(files), &HUB_ARGS)?)?;
    runbook.hub.fleet.join_all(joined)?;
    let commit = runbook.hub.fleet.repo.git(&["rev-parse", "HEAD"])?;
    runbook.follow(&[format!("drover wait --commit {} --timeout 2m", commit.trim())])?;

    let steps = commands(DISASTER_RECOVERY, "Back up")?;
    let printed = runbook.with_program(Program::AgeKeygen).follow(&[find(&steps, "age-keygen")?])?;
    runbook.set("age1…", printed.split_whitespace().find(|word| word.starts_with("age1")).context("no public key")?);
    runbook.follow(&[find(&steps, "hub backup")?])?;

    for bundle in BUNDLES {
        let commit = push(&runbook, bundle, 2)?;
        runbook.follow(&[format!("drover wait --commit {commit} --bundle {bundle} --timeout 2m")])?;
    }
    runbook.hub.fleet.repo.write("drover.yaml", &declarations(joined, false, GATED))?;
    for bundle in BUNDLES {
        push(&runbook, bundle, 3)?;
        wait_for_trail(&runbook, &["lab"], bundle, &[1, 2, 3])?;
    }
    runbook.follow(&["drover rollout abort aborted --reason bad", "drover rollback pinned --reason bad"])?;
    wait_for_trail(&runbook, &["lab"], "pinned", &[1, 2, 3, 2])?;
    runbook.hub.fleet.repo.write("drover.yaml", &declarations(joined, true, GATED))?;
    runbook.hub.fleet.repo.commit("rename")?;
    wait_until_withdrawn(&mut runbook, "aborted")?;
    // A spoke has the receipts from before a suspension by the time that it shows that. With all its clusters suspended, the
    // removal of the former name ends.
    for cluster in joined {
        runbook.follow(&[format!("drover suspend {cluster} --for 5h --reason sync")])?;
        let spoke = format!("drover-spoke status --dir {}", runbook.hub.fleet.spoke_dir(cluster).display());
        runbook.until(&spoke, 0, "by admin at the hub: sync")?;
    }
    runbook.until("drover rollout list", 0, "incomplete")?;
    runbook.hub.kill(1);
    fs::remove_dir_all(runbook.hub.dir(1))?;
    Ok(runbook)
}

#[test]
#[ignore = "slow end-to-end test"]
fn renamed_bundle_keeps_the_release_that_passed_after_the_backup() -> Result<()> {
    let mut runbook = lose_the_hub()?;
    restore(&mut runbook)?;
    runbook.until("drover history pinned", 0, "rollback by admin: bad")?;
    runbook.follow(&["drover hub resume --reason restored"])?;
    wait_until_withdrawn(&mut runbook, "aborted")?;
    runbook.hub.fleet.repo.write("drover.yaml", &declarations(&CLUSTERS, true, GATED))?;
    runbook.hub.fleet.repo.commit("a new store")?;
    runbook.hub.fleet.join_all(&["newcomer"])?;
    for bundle in BUNDLES {
        let read = || trail(&runbook, "newcomer", bundle);
        assert_eq!(wait_for_value("the first installation", read, |held| !held.is_empty())?, [2], "{bundle}");
    }
    // The rollback has undone release 3, which the backup lacks.
    let history = runbook.follow(&["drover history pinned"])?;
    assert!(history.contains("succeeded") && !history.contains("rolled back by"), "{history}");
    Ok(())
}
