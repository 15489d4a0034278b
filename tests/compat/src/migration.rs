//! Logs of 0.5.0 and earlier releases: each must replay to its digests, and convert without loss.

use anyhow::{Context as _, Result, ensure};
use ciborium::Value;
use hub_core::state::Fleet;
use hub_migrate::{OldFleet, Replayed, old_text};
use proto_model::Digest;

use crate::replay::Log;

/// The level of 0.5.0. A conversion adds to a bundle of a lower level what an upgrade to 0.5.0 would have added.
const LAST_LEVEL: u32 = 12;
/// A log is converted at its end, and at every such number of entries before that.
const CONVERSION_ENTRIES: usize = 5;
/// The parts of a bundle that say what its clusters run, and what people have decided.
const DECISIONS: [&str; 8] = ["goal", "assigned", "removing", "held", "approved", "permits", "pin", "rollout"];

pub(crate) fn check(log: &Log) -> Result<()> {
    let mut old = OldFleet::read(&mut log.snapshot.as_slice())?;
    ensure!(snapshot(&old)? == log.snapshot, "the snapshot is written differently now");
    for (index, (entry, digest)) in log.entries.iter().enumerate() {
        ensure!(matches!(old.replay(entry)?, Replayed::Applied(_)), "entry {index} is refused now");
        let state = snapshot(&old)?;
        ensure!(Digest::of(&state).short() == *digest, "entry {index} gives a different state now");
        // The digest matches, so these are the released bytes. A replica that starts from them must agree.
        let replayed = std::mem::replace(&mut old, OldFleet::read(&mut state.as_slice())?);
        if (log.entries.len() - 1 - index).is_multiple_of(CONVERSION_ENTRIES) {
            let converted = replayed.convert()?;
            ensure!(old.convert()? == converted, "after entry {index}, the snapshot converts differently from the log");
            check_conversion(&state, &converted).with_context(|| format!("the conversion after entry {index}"))?;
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
fn check_conversion(old: &[u8], converted: &Fleet) -> Result<()> {
    let new = converted.encode();
    ensure!(Fleet::decode(&new)? == *converted, "the converted state does not survive a snapshot");
    let (old, new): (Value, Value) = (ciborium::from_reader(&old[1..])?, ciborium::from_reader(&new[1..])?);
    let is_last_level = part(&old, "level") == Some(&LAST_LEVEL.into());
    for (name, value) in parts(&old)? {
        match name {
            "level" => {}
            "bundles" if !is_last_level => check_decisions(value, part(&new, name).context("no bundles")?)?,
            "bundles" => ensure!(part(&new, name).is_some_and(|new| is_same(new, value)), "the bundles have changed"),
            _ => ensure!(part(&new, name) == Some(value), "{name} has changed"),
        }
    }
    Ok(())
}

fn check_decisions(old: &Value, new: &Value) -> Result<()> {
    ensure!(parts(old)?.len() == parts(new)?.len(), "the number of bundles has changed");
    for (name, old) in parts(old)? {
        let new = part(new, name).with_context(|| format!("{name} is gone"))?;
        for key in DECISIONS {
            ensure!(has(part(new, key), part(old, key)), "{key} of {name} has changed");
        }
    }
    Ok(())
}

/// Whether `new` equals `old`, except for added fields.
fn has(new: Option<&Value>, old: Option<&Value>) -> bool {
    match (new, old.and_then(|old| parts(old).ok())) {
        (Some(new), Some(fields)) if !fields.is_empty() => {
            fields.into_iter().all(|(name, old)| has(part(new, name), Some(old)))
        }
        _ => new.zip(old).map_or(new == old, |(new, old)| is_same(new, old)),
    }
}

/// Whether `new` equals `old`, except that the sentence of a failure has become fields that say the same.
fn is_same(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| is_same(new, old))
        }
        (Value::Map(new), Value::Map(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| new.0 == old.0 && is_same(&new.1, &old.1))
        }
        (Value::Map(_), Value::Text(sentence)) => {
            new.deserialized().is_ok_and(|failure| old_text::failure_sentence(&failure) == *sentence)
        }
        (Value::Null, Value::Text(sentence)) => sentence.is_empty(),
        _ => new == old,
    }
}

fn parts(value: &Value) -> Result<Vec<(&str, &Value)>> {
    let pairs = value.as_map().context("not a map")?.iter();
    pairs.map(|(name, value)| Ok((name.as_text().context("not a name")?, value))).collect()
}

fn part<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    value.as_map()?.iter().find(|(key, _)| key.as_text() == Some(name)).map(|(_, value)| value)
}
