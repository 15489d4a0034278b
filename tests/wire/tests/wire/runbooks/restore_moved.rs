//! Restoring a backup that is older than an abort, when the aborted release has since moved to another bundle.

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

const CLUSTERS: [&str; 2] = ["lab", "store"];
/// Each becomes `NAME-2`: `late` while the hub is lost, and the others before. `split` keeps one object.
const BUNDLES: [&str; 4] = ["bare", "listed", "split", "late"];

pub(super) fn declare(kind: &str, name: &str, rest: &str) -> String {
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
        "bare" => bundle("bare-2", name, ""),
        "split" => bundle("split-2", name, "") + &bundle(name, "rest", ""),
        _ => bundle(&format!("{name}-2"), name, &format!("replaces: [{name}]")),
    });
    let waves = format!("spec: {{waves: [{{selector: {{matchLabels: {{site: lab}}}}}}, {stores}]}}");
    let clusters = CLUSTERS.map(|name| declare("Cluster", name, "")).concat();
    [clusters, declare("RolloutPolicy", "waves", &waves), bundles.concat()].concat()
}

fn lose_the_hub() -> Result<Runbook> {
    const GATED: &str = "{name: stores, approval: required}";
    let first = BUNDLES.map(|name| (format!("{name}/map.yaml"), config_map(name, &format!("{name}-release-1"))));
    let (open, rest) = (declarations(&[], "{name: stores}"), config_map("rest", "unchanged"));
    let others = [("drover.yaml", &*open), ("split/rest.yaml", &*rest)];
    let files = first.iter().map(|(path, text)| (&**path, &**text)).chain(others);
    let mut runbook = Runbook::new(Replicas::start_with(1, &Vec::from_iter(files), &HUB_ARGS)?)?;
    runbook.hub.fleet.join_all(&CLUSTERS)?;
    BUNDLES.iter().try_for_each(|bundle| wait_for_trail(&runbook, &CLUSTERS, bundle, &[1]))?;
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
    repo.write("drover.yaml", &declarations(&BUNDLES[..3], GATED))?;
    repo.commit("move")?;
    BUNDLES[..3].iter().try_for_each(|bundle| wait_until_withdrawn(&mut runbook, bundle))?;
    // A spoke has the receipts from before a suspension by the time that it shows that.
    runbook.follow(&["drover suspend lab --for 5h --reason sync"])?;
    let spoke = format!("drover-spoke status --dir {}", runbook.hub.fleet.spoke_dir("lab").display());
    runbook.until(&spoke, 0, "by admin at the hub: sync")?;
    runbook.hub.kill(1);
    fs::remove_dir_all(runbook.hub.dir(1))?;
    // Without the approval, only what the hub recalls keeps these releases from the store.
    runbook.hub.fleet.repo.write("drover.yaml", &declarations(&BUNDLES, "{name: stores}"))?;
    runbook.hub.fleet.repo.commit("late")?;
    Ok(runbook)
}

pub(super) fn wait_until_withdrawn(runbook: &mut Runbook, bundle: &str) -> Result<()> {
    let is_withdrawn = |line: &str| line.starts_with(&format!("main/{bundle}-2 ")) && line.contains("aborted");
    let list = || Ok(runbook.run("drover rollout list")?.stdout);
    wait_for_value(&format!("{bundle}-2 to be withdrawn"), list, |text| text.lines().any(is_withdrawn)).map(drop)
}

/// The handover deletes nothing, so it needs no approval.
fn wait_in_store(runbook: &Runbook, bundle: &str, release: u32) -> Result<()> {
    let read = || trail(runbook, "store", bundle);
    let held = wait_for_value(&format!("{bundle} to change"), read, |held| held.last() == Some(&release))?;
    // The journal has the old content once more when the object changes its owner.
    assert_eq!(BTreeSet::from_iter(held), [1, release].into(), "{bundle}");
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn aborted_release_stays_withdrawn_in_its_new_bundle() -> Result<()> {
    let mut runbook = lose_the_hub()?;
    restore(&mut runbook)?;
    runbook.follow(&["drover hub resume --reason restored"])?;
    BUNDLES.iter().try_for_each(|bundle| wait_until_withdrawn(&mut runbook, bundle))?;
    runbook.follow(&["drover resume lab"])?;

    // A fix goes out, and so does a retry.
    for bundle in &BUNDLES[..3] {
        push(&runbook, bundle, 3)?;
        wait_in_store(&runbook, bundle, 3)?;
    }
    assert_eq!(trail(&runbook, "store", "late")?, [1]);
    runbook.follow(&["drover rollout retry late-2"])?;
    wait_in_store(&runbook, "late", 2)
}
