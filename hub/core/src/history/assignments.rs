//! Groups the entries that spokes are told to run by their commit.

use std::collections::BTreeMap;

use hub_delivery::Delivery;
use hub_delivery::facts::{Bundle, Entries};
use hub_desired::goal::Bits;
use imbl::ordmap::DiffItem;

use super::Assigned;
use crate::state::Fleet;

/// The entries of one name before and after a log entry.
pub(super) struct Changed<'a> {
    pub(super) name: &'a str,
    pub(super) old: &'a Entries,
    pub(super) new: &'a Entries,
    /// `None` once the bundle is gone.
    pub(super) bundle: Option<&'a Bundle>,
}

/// The entries of the bundles that differ between two states. `none` stands for those that a state lacks.
pub(super) fn changed<'a>(before: &'a Delivery, after: &'a Delivery, none: &'a Entries) -> Vec<Changed<'a>> {
    let mut all = BTreeMap::new();
    for item in before.bundles.diff(&after.bundles) {
        let (old, new) = match item {
            DiffItem::Add(_, new) => (None, Some(new)),
            DiffItem::Update { old: (_, old), new: (_, new) } => (Some(old), Some(new)),
            DiffItem::Remove(_, old) => (Some(old), None),
        };
        let unknown = |name| Changed { name, old: none, new: none, bundle: None };
        for (name, entries) in old.into_iter().flat_map(|bundle| &bundle.entries) {
            all.entry(name).or_insert_with(|| unknown(name.as_str())).old = entries;
        }
        for (name, entries) in new.into_iter().flat_map(|bundle| &bundle.entries) {
            let changed = all.entry(name).or_insert_with(|| unknown(name.as_str()));
            (changed.new, changed.bundle) = (entries, new.map(|bundle| &**bundle));
        }
    }
    all.into_values().collect()
}

/// `fleet` is the later state.
pub(super) fn changes(fleet: &Fleet, Changed { old, new, bundle, .. }: &Changed<'_>) -> Vec<Assigned> {
    let differing = old.released.differences(&new.released).into_iter();
    let commits = differing.filter_map(|cluster| {
        let pair = new.released.get(cluster);
        let commit = || bundle.and_then(|bundle| fleet.delivery().assigned_commit(bundle, cluster)).unwrap_or_default();
        (pair != old.released.get(cluster)).then(|| (cluster, pair.map(|_| commit())))
    });
    group(commits, fleet.at_unix_millis())
}

/// All assignments, by name. `Fleet` does not know when they were made.
pub(super) fn current(fleet: &Fleet) -> BTreeMap<String, Vec<Assigned>> {
    let delivery = fleet.delivery();
    let mut all = BTreeMap::new();
    for bundle in delivery.bundles.values() {
        for (name, entries) in bundle.entries.iter().filter(|(_, entries)| !entries.released.is_empty()) {
            let commit = |cluster| (cluster, Some(delivery.assigned_commit(bundle, cluster).unwrap_or_default()));
            all.insert(name.clone(), group(entries.released.clusters().into_iter().map(commit), 0));
        }
    }
    all
}

fn group<'a>(commits: impl Iterator<Item = (u32, Option<&'a str>)>, at_unix_millis: u64) -> Vec<Assigned> {
    let mut groups: BTreeMap<Option<&str>, Bits> = BTreeMap::new();
    for (cluster, commit) in commits {
        groups.entry(commit).or_default().0.insert(cluster);
    }
    let groups = groups.into_iter();
    groups.map(|(commit, clusters)| Assigned { commit: commit.map(str::to_owned), at_unix_millis, clusters }).collect()
}
