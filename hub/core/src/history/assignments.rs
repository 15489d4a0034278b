//! Groups a bundle's assignments by commit.

use std::collections::BTreeMap;

use hub_desired::goal::Bits;
use imbl::ordmap::DiffItem;

use super::Assigned;
use crate::state::{Bundle, Column, Fleet};

/// The assignments that differ between two states of a bundle. `fleet` is the later state.
pub(super) fn changes(fleet: &Fleet, old: Option<&Bundle>, new: Option<&Bundle>) -> Vec<Assigned> {
    let none = Column::new();
    let (from, to) = (old.map_or(&none, |old| old.assigned()), new.map_or(&none, |new| new.assigned()));
    let changed = from.diff(to).map(|change| match change {
        DiffItem::Remove(cluster, _) => (*cluster, None),
        DiffItem::Add(cluster, _) | DiffItem::Update { new: (cluster, _), .. } => {
            let commit = new.and_then(|bundle| fleet.delivery().assigned_commit(bundle, *cluster));
            (*cluster, Some(commit.unwrap_or_default()))
        }
    });
    group(changed, fleet.at_unix_millis())
}

/// All assignments of a bundle. `Fleet` does not know when they were made.
pub(super) fn current(fleet: &Fleet, bundle: &Bundle) -> Vec<Assigned> {
    let commit = |cluster: u32| fleet.delivery().assigned_commit(bundle, cluster).unwrap_or_default();
    group(bundle.assigned().keys().map(|cluster| (*cluster, Some(commit(*cluster)))), 0)
}

fn group<'a>(commits: impl Iterator<Item = (u32, Option<&'a str>)>, at_unix_millis: u64) -> Vec<Assigned> {
    let mut groups: BTreeMap<Option<&str>, Bits> = BTreeMap::new();
    for (cluster, commit) in commits {
        groups.entry(commit).or_default().0.insert(cluster);
    }
    let groups = groups.into_iter();
    groups.map(|(commit, clusters)| Assigned { commit: commit.map(str::to_owned), at_unix_millis, clusters }).collect()
}
