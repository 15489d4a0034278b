//! Compatibility with earlier releases. Each module records one kind of fixture and checks the current code against it.
//! `README.md` lists the fixtures and explains how to add a release.

pub mod baseline;
mod delivery_log;
pub mod deployment;
pub mod host_records;
pub mod interface;
pub mod kube_ledger;
pub mod migration;
pub mod records;
pub mod replay;
pub mod serde_names;
pub mod simulation;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The root of the checkout.
#[must_use]
pub fn checkout() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The folder that holds one folder of fixtures for each release.
#[must_use]
pub fn fixtures() -> PathBuf {
    checkout().join("tests/compat/fixtures")
}

/// Runs a check against the fixtures of every release.
///
/// # Errors
/// The check fails, or a release that upgrades start from has no fixtures.
pub fn for_each_release(check: impl Fn(&Path) -> Result<()>) -> Result<()> {
    for baseline in baseline::ALL {
        ensure!(fixtures().join(baseline.fixtures).is_dir(), "the fixtures of {} are missing", baseline.commit);
    }
    for entry in fs::read_dir(fixtures())? {
        let entry = entry?;
        let release = entry.file_name();
        check(&entry.path())
            .with_context(|| format!("incompatible with {}; see tests/compat/README.md", release.display()))?;
    }
    Ok(())
}

/// Like [`for_each_release`], for a slow check. The sample is the last release.
pub fn sweep_releases(check: impl Fn(&Path) -> Result<()>) -> Result<()> {
    let [.., last] = baseline::ALL;
    let is_whole = tests_sweep::sample_or_whole(false, true);
    for_each_release(|folder| if is_whole || folder.ends_with(last.fixtures) { check(folder) } else { Ok(()) })
}

fn save(path: &Path, value: &impl Serialize) -> Result<()> {
    let mut bytes = Vec::new();
    ciborium::into_writer(value, &mut bytes)?;
    Ok(fs::write(path, zstd::encode_all(bytes.as_slice(), 19)?)?)
}

fn load<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let file = fs::File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    Ok(ciborium::from_reader(zstd::decode_all(file)?.as_slice())?)
}

fn save_list(path: &Path, lines: &BTreeSet<String>) -> Result<()> {
    Ok(fs::write(path, lines.iter().map(|line| format!("{line}\n")).collect::<String>())?)
}

/// The entries of `removed.txt`, which released lists may lose.
fn removed() -> Result<BTreeSet<String>> {
    let text = fs::read_to_string(checkout().join("tests/compat/removed.txt"))?;
    Ok(text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect())
}

/// A released list may grow. It may lose a line only if `removed.txt` has it, or what it is a part of.
fn check_list(path: &Path, current: &BTreeSet<String>) -> Result<()> {
    let released = fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(!released.is_empty(), "{} is empty", path.display());
    let removed = removed()?;
    let is_removed = |line: &str| {
        let mut rests = removed.iter().filter_map(|whole| line.strip_prefix(whole));
        rests.any(|rest| rest.is_empty() || rest.starts_with([' ', '.', '[']))
    };
    let missing: Vec<&str> = released.lines().filter(|line| !current.contains(*line) && !is_removed(line)).collect();
    ensure!(missing.is_empty(), "removed or renamed since {}:\n{}", path.display(), missing.join("\n"));
    Ok(())
}
