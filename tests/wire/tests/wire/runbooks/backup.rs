//! Taking a backup.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use tests_tools::Program;
use tests_wire::runbook::{Runbook, commands, find};

use super::DISASTER_RECOVERY;

const STATUS: &str = "drover hub status";
const FILE: &str = "hub.tar.zst.age";

/// Creates the key, and returns the guide's command for the backup.
fn prepare(runbook: &mut Runbook) -> Result<String> {
    let steps = commands(DISASTER_RECOVERY, "Back up")?;
    let printed = runbook.with_program(Program::AgeKeygen).follow(&[find(&steps, "age-keygen")?])?;
    runbook.set("age1…", printed.split_whitespace().find(|word| word.starts_with("age1")).context("no public key")?);
    Ok(find(&steps, &format!("hub backup {FILE}"))?.to_owned())
}

/// The backup counts, and the guide's command restores both clusters from it.
fn back_up(runbook: &mut Runbook, backup: &str) -> Result<()> {
    runbook.expect(backup, 0, "encrypted for 1 recipient")?;
    runbook.expect(STATUS, 0, "Last backup: 2")?;
    runbook.deploy()?;
    let restore = commands(DISASTER_RECOVERY, "Restore a backup")?;
    runbook.at(4)?.expect(find(&restore, "hub restore")?, 0, "with 2 clusters").map(drop)
}

#[test]
#[ignore = "slow end-to-end test"]
fn back_up_to_a_file() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let backup = prepare(&mut runbook)?;
    back_up(&mut runbook, &backup)
}

#[test]
#[ignore = "slow end-to-end test"]
fn back_up_to_a_missing_folder_or_a_full_disk() -> Result<()> {
    let mut runbook = Runbook::start()?;
    let backup = prepare(&mut runbook)?;
    runbook.expect(&backup.replace(FILE, "missing/hub"), 1, "cannot write missing/hub")?;
    runbook.expect(&backup.replace(FILE, "- > /dev/full"), 1, "cannot write the backup")?;
    // This fails last of all, when the complete file gets its name.
    fs::create_dir(runbook.folder().join("taken"))?;
    runbook.expect(&backup.replace(FILE, "taken"), 1, "cannot write taken")?;
    ensure!(!runbook.folder().join("taken.new").exists());
    runbook.deploy()?;
    runbook.expect(STATUS, 0, "Last backup: none recorded")?;
    // The keys have left the hub all the same.
    let audit = runbook.follow(&["drover get audit"])?;
    ensure!(audit.lines().filter(|line| line.contains("back")).count() == 2, "{audit}");
    back_up(&mut runbook, &backup)
}
