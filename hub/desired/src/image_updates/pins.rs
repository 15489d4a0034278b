//! Decides how `drover.lock` changes with the version of a chart.
//!
//! **Invariant:** pins are added and removed, but no digest is replaced. Only a person accepts an overwritten version.

use std::collections::{BTreeMap, BTreeSet};

use super::Image;
use super::charts::{name_of, origins};
use super::markers::Mark;
use crate::desired::lock::{LOCK_FILE, Lock, Locked, Origin};
use crate::source::image::chart::is_version;

/// The pinned digest of the chart's version, if the repository now has other content under it.
#[must_use]
pub fn overwritten(lock: &Lock, chart: &Image) -> Option<String> {
    let is_same = |pin: &&Locked| {
        let version = pin.resolved.as_ref().unwrap_or(&pin.origin.version);
        name_of(&pin.origin) == chart.name && version.trim_start_matches('v') == chart.tag.trim_start_matches('v')
    };
    lock.charts
        .iter()
        .filter(is_same)
        .map(|pin| format!("sha256:{}", pin.digest))
        .find(|digest| *digest != chart.digest)
}

#[must_use]
pub fn overwritten_message(chart: &Image) -> String {
    format!(
        "version {} was overwritten in its repository, and {LOCK_FILE} keeps the earlier content: publish a new version, \
         or review this one and run `drover lock --update`",
        chart.tag
    )
}

/// Why the chart cannot be written to its marks, which come with their paths.
pub fn refusal<'a>(lock: &Lock, chart: &Image, mut marks: impl Iterator<Item = (String, &'a Mark)>) -> Option<String> {
    if overwritten(lock, chart).is_some() {
        return Some(overwritten_message(chart));
    }
    // A dependency with a copy in charts/ has no pin, and a new version on its line would deploy nothing.
    let (path, mark) = marks.find(|(_, mark)| mark.origins.iter().any(|origin| lock.digest(origin).is_none()))?;
    Some(format!(
        "{}:{}: version {} is not pinned: remove any copy of the chart from charts/, run `drover lock` and commit {LOCK_FILE}",
        mark.at(&path).path,
        mark.line,
        mark.value
    ))
}

/// Pins the chart for a mark that has its version.
pub fn add(lock: &mut Lock, mark: &Mark, chart: &Image) -> Result<(), String> {
    for origin in mark.origins.iter().filter(|origin| origin.version == chart.tag) {
        let digest = chart.digest.strip_prefix("sha256:").and_then(|hex| hex.parse().ok());
        let digest = digest.filter(|_| name_of(origin) == chart.name);
        let digest = digest.ok_or_else(|| format!("{chart} is not a pin for {}", origin.describe()))?;
        if lock.digest(origin).is_none() {
            lock.charts.push(Locked { origin: origin.clone(), digest, resolved: None });
        }
    }
    Ok(())
}

/// Whether policies add and remove this pin. `charts` has full names.
#[must_use]
pub fn is_managed(origin: &Origin, charts: &BTreeSet<String>) -> bool {
    charts.contains(&name_of(origin)) && is_version(&origin.version)
}

/// Whether a file may need a pin. In doubt it does: a spare pin is harmless, and a missing one holds a bundle.
#[must_use]
pub fn is_used(origin: &Origin, bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes).replace('\0', "");
    if !text.contains(&origin.version) && !text.contains("${folder.") {
        return false;
    }
    let Some(found) = origins(bytes) else { return text.contains(origin.url()) };
    let may_be = |written: &str, pinned: &str| written == pinned || written.contains("${");
    found.iter().any(|used| {
        may_be(used.url(), origin.url()) && may_be(&used.chart, &origin.chart) && may_be(&used.version, &origin.version)
    })
}

/// Merges the lock of a proposal's branch into the tracked one, pin by pin. `None` for a conflict.
///
/// The managed pins of both sides stay, because the marked lines decide later which ones are needed.
#[must_use]
pub fn merge(base: &Lock, branch: &Lock, tracked: &Lock, charts: &BTreeSet<String>) -> Option<Lock> {
    let pins = [base, branch, tracked]
        .map(|lock| lock.charts.iter().map(|pin| (pin.origin.clone(), pin.clone())).collect::<BTreeMap<_, _>>());
    let merged = merge_maps(pins.each_ref(), |origin| is_managed(origin, charts))?;
    let bases = merge_maps([&base.bases, &branch.bases, &tracked.bases], |_| false)?;
    Some(Lock { charts: merged.into_values().collect(), bases })
}

fn merge_maps<K: Clone + Ord, V: Clone + PartialEq>(
    sides: [&BTreeMap<K, V>; 3],
    is_kept: impl Fn(&K) -> bool,
) -> Option<BTreeMap<K, V>> {
    let mut merged = BTreeMap::new();
    for key in sides.into_iter().flat_map(BTreeMap::keys) {
        let [base, branch, tracked] = sides.map(|side| side.get(key));
        let (value, other) = if tracked == base { (branch, tracked) } else { (tracked, branch) };
        if other != base && other != value && !is_kept(key) {
            return None;
        }
        merged.extend(value.or(other.filter(|_| is_kept(key))).map(|value| (key.clone(), value.clone())));
    }
    Some(merged)
}
