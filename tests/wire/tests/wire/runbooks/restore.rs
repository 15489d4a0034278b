//! Restoring a backup that is older than a release, a rollback, an abort and a suspension.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use tests_tools::Program;
use tests_tools::fleet::{bundle, wait_for_value};
use tests_wire::hub::config_map;
use tests_wire::replicas::Replicas;
use tests_wire::runbook::{HUB_ARGS, Runbook, commands, find};

use super::DISASTER_RECOVERY;
use super::replicas::add_replica;

const CLUSTERS: [&str; 3] = ["lab", "store", "repair"];
/// Each is named after what happens to it between the backup and the loss of the hub.
const BUNDLES: [&str; 5] = ["passed", "pinned", "aborted", "partial", "unseen"];
const RESUME: &str = "Resume after a restore or recovery";

/// With an approval, a release stays in the lab until the test lets it go on.
fn declarations(stores: &str) -> String {
    let declare = |kind: &str, name: &str, rest: &str| {
        format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}, labels: {{site: {name}}}}}\n{rest}\n"
        )
    };
    let policy = |name: &str, stores: &str| {
        declare(
            "RolloutPolicy",
            name,
            &format!("spec: {{waves: [{{selector: {{matchLabels: {{site: lab}}}}, soak: 0s}}, {stores}]}}"),
        )
    };
    let bundle = |name: &str| {
        let rollout = if ["aborted", "partial"].contains(&name) { "gated" } else { "open" };
        declare(
            "Bundle",
            name,
            &format!("spec: {{path: {name}, namespace: shop, rollout: {rollout}, targets: [{{selector: {{}}}}]}}"),
        )
    };
    let clusters = CLUSTERS.map(|name| declare("Cluster", name, "")).concat();
    [clusters, policy("open", "{name: stores}"), policy("gated", stores), BUNDLES.map(bundle).concat()].concat()
}

/// The releases of a bundle that a cluster's own store has had, in order.
pub(super) fn trail(runbook: &Runbook, cluster: &str, bundle: &str) -> Result<Vec<u32>> {
    let journal = fs::read(runbook.hub.fleet.spoke_dir(cluster).join("cluster/cluster.journal"))?;
    let (text, prefix) = (String::from_utf8_lossy(&journal), format!("{bundle}-release-"));
    let mut numbers = Vec::from_iter(text.split(&prefix).skip(1).filter_map(|rest| rest.get(..1)?.parse().ok()));
    numbers.dedup();
    Ok(numbers)
}

pub(super) fn wait_for_trail(runbook: &Runbook, clusters: &[&str], bundle: &str, wanted: &[u32]) -> Result<()> {
    for cluster in clusters {
        let goal = format!("{bundle} to have had {wanted:?} in {cluster}");
        wait_for_value(&goal, || trail(runbook, cluster, bundle), |held| held == wanted)?;
    }
    Ok(())
}

pub(super) fn push(runbook: &Runbook, bundle: &str, release: u32) -> Result<String> {
    let repo = &runbook.hub.fleet.repo;
    repo.write(&format!("{bundle}/map.yaml"), &config_map(bundle, &format!("{bundle}-release-{release}")))?;
    repo.commit(bundle)
}

fn ship(runbook: &mut Runbook, bundle: &str, release: u32) -> Result<()> {
    let commit = push(runbook, bundle, release)?;
    runbook.follow(&[format!("drover wait --commit {commit} --bundle {bundle} --timeout 2m")]).map(drop)
}

/// Returns once the hub is lost, and Git has a release that no cluster has seen.
fn lose_the_hub() -> Result<Runbook> {
    let first = BUNDLES.map(|name| (format!("{name}/map.yaml"), config_map(name, &format!("{name}-release-1"))));
    let open = declarations("{name: stores}");
    let files = first.iter().map(|(path, text)| (&**path, &**text)).chain([("drover.yaml", &*open)]);
    let mut runbook = Runbook::new(Replicas::start_with(3, &Vec::from_iter(files), &HUB_ARGS)?)?;
    runbook.hub.fleet.join_all(&CLUSTERS)?;
    BUNDLES.iter().try_for_each(|bundle| wait_for_trail(&runbook, &CLUSTERS, bundle, &[1]))?;
    ship(&mut runbook, "pinned", 2)?;
    runbook.hub.fleet.repo.write("drover.yaml", &declarations("{name: stores, approval: required}"))?;

    let steps = commands(DISASTER_RECOVERY, "Back up")?;
    let printed = runbook.with_program(Program::AgeKeygen).follow(&[find(&steps, "age-keygen")?])?;
    runbook.set("age1…", printed.split_whitespace().find(|word| word.starts_with("age1")).context("no public key")?);
    runbook.follow(&[find(&steps, "hub backup")?])?;

    ship(&mut runbook, "passed", 2)?;
    ship(&mut runbook, "pinned", 3)?;
    runbook.follow(&["drover rollback pinned --reason bad"])?;
    wait_for_trail(&runbook, &CLUSTERS, "pinned", &[1, 2, 3, 2])?;
    for bundle in ["aborted", "partial"] {
        push(&runbook, bundle, 2)?;
        wait_for_trail(&runbook, &["lab"], bundle, &[1, 2])?;
    }
    runbook.follow(&["drover rollout abort aborted --reason bad", "drover suspend repair --for 5h --reason repair"])?;
    push(&runbook, "passed", 3)?;
    wait_for_trail(&runbook, &["lab", "store"], "passed", &[1, 2, 3])?;
    let spoke = format!("drover-spoke status --dir {}", runbook.hub.fleet.spoke_dir("repair").display());
    runbook.until(&spoke, 0, "by admin at the hub: repair")?;
    for number in 1..=3 {
        runbook.hub.kill(number);
        fs::remove_dir_all(runbook.hub.dir(number))?;
    }
    // Without the approval, only the hold of the restore keeps these releases from the stores.
    runbook.hub.fleet.repo.write("drover.yaml", &open)?;
    push(&runbook, "unseen", 2)?;
    Ok(runbook)
}

pub(super) fn restore(runbook: &mut Runbook) -> Result<()> {
    runbook.at(1)?.follow(&commands(DISASTER_RECOVERY, "Restore a backup")?).map(drop)
}

/// Only a bundle that runs Git's head follows Git by itself. Each other one waits for a person, or for a revert.
fn check_only_expected_moves(runbook: &mut Runbook) -> Result<()> {
    push(runbook, "passed", 4)?;
    wait_for_trail(runbook, &["lab", "store"], "passed", &[1, 2, 3, 4])?;
    for cluster in CLUSTERS {
        assert_eq!(trail(runbook, cluster, "pinned")?, [1, 2, 3, 2], "{cluster}");
        assert_eq!(trail(runbook, cluster, "unseen")?, [1], "{cluster}");
    }
    for (cluster, bundle) in [("store", "aborted"), ("store", "partial"), ("repair", "partial")] {
        assert_eq!(trail(runbook, cluster, bundle)?, [1], "{bundle} in {cluster}");
    }
    runbook.expect("drover explain store partial", 0, "held (recovery)")?;

    let steps = commands(DISASTER_RECOVERY, RESUME)?;
    for bundle in ["partial", "unseen"] {
        runbook.set("BUNDLE", bundle).follow(&[find(&steps, "rollout resume")?])?;
        wait_for_trail(runbook, &["lab", "store"], bundle, &[1, 2])?;
    }
    let revert = push(runbook, "pinned", 2)?;
    runbook.hub.fleet.wait("the revert", |status| status["sources"][0]["commit"] == *revert)?;
    push(runbook, "pinned", 4)?;
    wait_for_trail(runbook, &["lab", "store"], "pinned", &[1, 2, 3, 2, 4])?;
    assert_eq!(trail(runbook, "store", "aborted")?, [1]);
    assert_eq!((trail(runbook, "repair", "passed")?, trail(runbook, "repair", "unseen")?), (vec![1, 2], vec![1]));
    Ok(())
}

#[test]
#[ignore = "slow end-to-end test"]
fn restore_a_backup() -> Result<()> {
    let mut runbook = lose_the_hub()?;
    restore(&mut runbook)?;
    let steps = commands(DISASTER_RECOVERY, RESUME)?;
    let is_complete = |text: &String| text.contains("main/unseen in lab") && !text.contains("have not reported");
    let listed = wait_for_value("all reports", || Ok(runbook.run(find(&steps, "--dry-run")?)?.stderr), is_complete)?;
    for line in [
        "main/aborted in store: update",
        "main/partial in store: update",
        "main/pinned in lab, store: update",
        "main/unseen in lab, store: update",
        "main/unseen in repair: stay, suspended",
    ] {
        ensure!(listed.contains(line), "{line:?} is not in: {listed}");
    }
    runbook.follow(&[find(&steps, "--reason")?])?;
    check_only_expected_moves(&mut runbook)?;
    [2, 3].into_iter().try_for_each(|number| add_replica(&mut runbook, number))?;
    runbook.wait_for_voters(3)?;
    runbook.follow(&["drover hub backup --unencrypted new.tar.zst"]).map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn restore_and_resume_before_any_cluster_has_reported() -> Result<()> {
    let mut runbook = lose_the_hub()?;
    let signal = |runbook: &mut Runbook, signal: &str, cluster: &str| {
        let pid = runbook.hub.fleet.spoke_pid(cluster).context("no spoke")?;
        runbook.follow(&[format!("kill -{signal} {pid}")]).map(drop)
    };
    CLUSTERS.iter().try_for_each(|cluster| signal(&mut runbook, "STOP", cluster))?;
    restore(&mut runbook)?;
    let steps = commands(DISASTER_RECOVERY, RESUME)?;
    runbook.until(find(&steps, "--dry-run")?, 0, "main/unseen")?;
    runbook.expect(find(&steps, "--reason")?, 0, "have not reported yet")?;
    CLUSTERS.iter().try_for_each(|cluster| signal(&mut runbook, "CONT", cluster))?;
    runbook.hub.fleet.wait("all reports", |status| {
        ["lab", "store"]
            .iter()
            .all(|name| bundle(status, name, "main/passed").is_some_and(|own| own["up_to_date"] == true))
    })?;
    check_only_expected_moves(&mut runbook)
}
