//! Restoring a backup that is older than an abort, when the aborted release has since been renamed or moved to another bundle.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result};
use tests_tools::Program;
use tests_tools::fleet::wait_for_value;
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;
use tests_wire::runbook::{HUB_ARGS, Runbook, commands, find};

use super::DISASTER_RECOVERY;
use super::restore::{push, restore, trail, wait_for_trail};

const CLUSTERS: [&str; 3] = ["lab", "store", "newcomer"];
/// Each becomes `NAME-2`: `late` while the hub is lost, and the others before. `split` keeps one object.
const BUNDLES: [&str; 3] = ["listed", "split", "late"];
const OPEN: &str = "{name: stores}";
const GATED: &str = "{name: stores, approval: required}";

fn declare(kind: &str, name: &str, rest: &str) -> String {
    let metadata = format!("{{name: {name}, labels: {{site: {name}}}}}");
    format!("---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {metadata}\n{rest}\n")
}

/// With an approval, a release stays in the lab.
fn declarations(moved: &[&str], stores: &str) -> String {
    let bundle = |name: &str, path: &str, rest: &str| {
        let spec =
            format!("spec: {{path: {path}, namespace: shop, rollout: waves, targets: [{{selector: {{}}}}], {rest}}}");
        declare("Bundle", name, &spec)
    };
    let bundles = BUNDLES.map(|name| match name {
        _ if !moved.contains(&name) => bundle(name, name, ""),
        "split" => bundle("split-2", name, "") + &bundle(name, "rest", ""),
        _ => bundle(&format!("{name}-2"), name, &format!("replaces: [{name}]")),
    });
    let waves = format!("spec: {{waves: [{{selector: {{matchLabels: {{site: lab}}}}, soak: 0s}}, {stores}]}}");
    let clusters = CLUSTERS.map(|name| declare("Cluster", name, "")).concat();
    [clusters, declare("RolloutPolicy", "waves", &waves), bundles.concat()].concat()
}

fn lose_the_hub() -> Result<Runbook> {
    let joined = &CLUSTERS[..2];
    let first = BUNDLES.map(|name| (format!("{name}/map.yaml"), config_map(name, &format!("{name}-release-1"))));
    let (open, rest) = (declarations(&[], OPEN), config_map("rest", "unchanged"));
    let others = [("drover.yaml", &*open), ("split/rest.yaml", &*rest)];
    let files = first.iter().map(|(path, text)| (&**path, &**text)).chain(others);
    let mut runbook = Runbook::new(Replicas::start_with(1, &Vec::from_iter(files), &HUB_ARGS)?)?;
    runbook.hub.fleet.join_all(joined)?;
    BUNDLES.iter().try_for_each(|bundle| wait_for_trail(&runbook, joined, bundle, &[1]))?;
    runbook.hub.fleet.repo.write("drover.yaml", &declarations(&[], GATED))?;

    let steps = commands(DISASTER_RECOVERY, "Back up")?;
    let printed = runbook.with_program(Program::AgeKeygen).follow(&[find(&steps, "age-keygen")?])?;
    runbook.set("age1…", printed.split_whitespace().find(|word| word.starts_with("age1")).context("no public key")?);
    runbook.follow(&[find(&steps, "hub backup")?])?;

    for bundle in BUNDLES {
        push(&runbook, bundle, 2)?;
        wait_for_trail(&runbook, &["lab"], bundle, &[1, 2])?;
        runbook.follow(&[format!("drover rollout abort {bundle} --reason bad")])?;
    }
    let repo = &runbook.hub.fleet.repo;
    fs::remove_file(repo.dir().join("split/rest.yaml"))?;
    repo.write("rest/rest.yaml", &rest)?;
    repo.write("drover.yaml", &declarations(&BUNDLES[..2], GATED))?;
    let moved = repo.commit("move")?;
    runbook.hub.fleet.wait("the move", |status| status["sources"][0]["commit"] == *moved)?;
    runbook.hub.kill(1);
    fs::remove_dir_all(runbook.hub.dir(1))?;
    // Without the approval, only the hold of the restore keeps these releases from the store.
    runbook.hub.fleet.repo.write("drover.yaml", &declarations(&BUNDLES, OPEN))?;
    runbook.hub.fleet.repo.commit("late")?;
    Ok(runbook)
}

/// The handover deletes nothing, so it needs no approval.
fn wait_for_only(runbook: &Runbook, cluster: &str, bundle: &str, releases: &[u32]) -> Result<()> {
    let read = || trail(runbook, cluster, bundle);
    let held = wait_for_value(&format!("{bundle} to change"), read, |held| held.last() == releases.last())?;
    // The journal has the old content once more when the object changes its owner.
    assert_eq!(BTreeSet::from_iter(&held), releases.iter().collect(), "{bundle} in {cluster}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn aborted_release_reaches_no_further_cluster_under_its_new_name() -> Result<()> {
    let mut runbook = lose_the_hub()?;
    restore(&mut runbook)?;
    runbook.hub.fleet.wait("the clusters have reported", |status| status["recovery"]["unreported_clusters"] == 0)?;
    runbook.follow(&["drover hub resume --reason restored"])?;
    runbook.hub.fleet.join_all(&["newcomer"])?;
    for bundle in BUNDLES {
        runbook.until(&format!("drover explain store {bundle}-2"), 0, "held (recovery)")?;
    }

    // A fix goes out once its bundle is resumed, and so does the release itself.
    for bundle in &BUNDLES[..2] {
        let fix = push(&runbook, bundle, 3)?;
        runbook.hub.fleet.wait("the fix", |status| status["sources"][0]["commit"] == *fix)?;
        runbook.follow(&[format!("drover rollout resume {bundle}-2")])?;
        wait_for_only(&runbook, "store", bundle, &[1, 3])?;
        wait_for_only(&runbook, "newcomer", bundle, &[3])?;
    }
    assert_eq!((trail(&runbook, "store", "late")?, trail(&runbook, "newcomer", "late")?), (vec![1], vec![]));
    runbook.follow(&["drover rollout resume late-2"])?;
    wait_for_only(&runbook, "store", "late", &[1, 2])
}
