//! Logs of 0.5.0 and earlier releases: each must replay to its digests, and convert without loss.

use anyhow::{Context as _, Result, ensure};
use ciborium::Value;
use hub_core::state::Fleet;
use hub_migrate::{OldFleet, Replayed};
use proto_model::Digest;
use tests_migration::conversion::convert_and_check;

use crate::replay::Log;

/// A log is converted at its end, and at every such number of entries before that.
fn conversion_entries() -> usize {
    tests_sweep::quick_or_full(25, 5)
}
/// The parts of the old state that have become the facts of `hub-delivery`, or that nothing needs any more.
const CONVERTED_PARTS: [&str; 5] = ["level", "bundles", "pairs", "staged", "lost"];

pub(crate) fn check(log: &Log) -> Result<()> {
    let mut old = OldFleet::read(&mut log.snapshot.as_slice())?;
    ensure!(snapshot(&old)? == log.snapshot, "the snapshot is written differently now");
    for (index, (entry, digest)) in log.entries.iter().enumerate() {
        ensure!(matches!(old.replay(entry)?, Replayed::Applied(_)), "entry {index} is refused now");
        let state = snapshot(&old)?;
        ensure!(Digest::of(&state).short() == *digest, "entry {index} gives a different state now");
        // The digest matches, so these are the released bytes. A replica that starts from them must agree.
        let replayed = std::mem::replace(&mut old, OldFleet::read(&mut state.as_slice())?);
        if (log.entries.len() - 1 - index).is_multiple_of(conversion_entries()) {
            let converted = replayed.convert()?;
            ensure!(old.convert()? == converted, "after entry {index}, the snapshot converts differently from the log");
            check_conversion(&old, &state, &converted)
                .with_context(|| format!("the conversion after entry {index}"))?;
        }
    }
    Ok(())
}

fn snapshot(old: &OldFleet) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    old.write(&mut bytes)?;
    Ok(bytes)
}

/// Compares the stored forms, because a decoder silently skips what it does not know.
fn check_conversion(fleet: &OldFleet, old: &[u8], converted: &Fleet) -> Result<()> {
    let new = converted.encode();
    ensure!(Fleet::decode(&new)? == *converted, "the converted state does not survive a snapshot");
    ensure!(convert_and_check(fleet) == *converted.delivery(), "the converted state has other bundles");
    let (old, new): (Value, Value) = (ciborium::from_reader(&old[1..])?, ciborium::from_reader(&new[1..])?);
    for (name, value) in parts(&old)?.into_iter().filter(|(name, _)| !CONVERTED_PARTS.contains(name)) {
        ensure!(part(&new, name) == Some(value), "{name} has changed");
    }
    let has_lost = |state| part(state, "lost").is_some();
    ensure!(has_lost(&old) == has_lost(&new), "the lost content has changed");
    Ok(())
}

fn parts(value: &Value) -> Result<Vec<(&str, &Value)>> {
    let pairs = value.as_map().context("not a map")?.iter();
    pairs.map(|(name, value)| Ok((name.as_text().context("not a name")?, value))).collect()
}

fn part<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    value.as_map()?.iter().find(|(key, _)| key.as_text() == Some(name)).map(|(_, value)| value)
}
