//! Derives when clusters applied a bundle or changed its health, from the status of its entries.
//!
//! Clusters that report the same change in one entry share a bitmap, and [`thin`] bounds what a flapping cluster leaves.

use std::collections::BTreeMap;

use hub_delivery::facts::{Entries, Status};
use hub_desired::goal::Bits;
use proto_model::{Health, Sync};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::assignments::Changed;
use crate::state::Fleet;

/// The period within which [`thin`] drops repetitions.
pub const HOUR_MILLIS: u64 = 3_600_000;

/// The state that a bundle entered in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reported {
    Applied,
    Failed,
    Removed,
    Health(Health),
}

impl Reported {
    /// Its name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Applied => "Applied",
            Self::Failed => "Failed",
            Self::Removed => "Removed",
            Self::Health(health) => health.as_str(),
        }
    }

    /// The start of a message, which the names of the clusters follow.
    #[must_use]
    pub fn phrase(self) -> String {
        match self {
            Self::Applied => "Applied in".into(),
            Self::Failed => "Failed to apply in".into(),
            Self::Removed => "Removed from".into(),
            Self::Health(health) => format!("Became {health} in"),
        }
    }
}

/// Clusters that reported the same change in one entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterChange {
    /// Its position in the record, which stays the same when others are thinned out.
    pub number: u32,
    pub bundle: String,
    /// Empty if unknown.
    pub commit: String,
    pub state: Reported,
    pub clusters: Bits,
    /// Those of `clusters` for which repetitions were dropped.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub flapping: Bits,
}

/// The changes of one record.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterChanges {
    pub at_unix_millis: u64,
    pub changes: Vec<ClusterChange>,
}

pub(super) fn derive(before: &Fleet, after: &Fleet, changed: &[Changed<'_>]) -> Vec<ClusterChange> {
    let mut groups: BTreeMap<(&str, Reported, &str), Bits> = BTreeMap::new();
    for Changed { name, old, new, bundle } in changed.iter().filter(|changed| changed.old.status != changed.new.status)
    {
        for (state, clusters) in entered(old, new) {
            for cluster in clusters.iter().filter(|cluster| new.released.get(*cluster).is_some()) {
                let commit = bundle.and_then(|bundle| after.delivery().assigned_commit(bundle, cluster));
                groups.entry((name, state, commit.unwrap_or_default())).or_default().0.insert(cluster);
            }
        }
        // A cluster that is replaced, or dropped from the fleet, loses its entries without a report.
        let key = |fleet: &Fleet, cluster| fleet.by_number(cluster).map(|(_, known)| known.key);
        for cluster in old.status.get(&Status::Removing) - new.status.get(&Status::Removing) {
            if !new.generations.contains_key(&cluster) && key(before, cluster) == key(after, cluster) {
                groups.entry((name, Reported::Removed, "")).or_default().0.insert(cluster);
            }
        }
    }
    let changes = groups.into_iter().zip(0..).map(|(((bundle, state, commit), clusters), number)| ClusterChange {
        number,
        bundle: bundle.into(),
        commit: commit.into(),
        state,
        clusters,
        flapping: Bits::default(),
    });
    changes.collect()
}

fn entered(old: &Entries, new: &Entries) -> [(Reported, RoaringBitmap); 6] {
    let gained = |status| new.status.get(&status) - old.status.get(&status);
    let health = |health| gained(Status::Health(health));
    let had_health = old.status.select(|status| matches!(status, Status::Health(own) if *own != Health::Unknown));
    // An assignment clears the status, and every update then starts as Progressing.
    let had_started = old.status.get(&Status::Sync(Sync::Applied)) | &had_health;
    [
        (Reported::Applied, gained(Status::Sync(Sync::Applied))),
        (Reported::Failed, gained(Status::Sync(Sync::Failed))),
        (Reported::Health(Health::Healthy), health(Health::Healthy)),
        (Reported::Health(Health::Degraded), health(Health::Degraded)),
        (Reported::Health(Health::Progressing), health(Health::Progressing) & had_started),
        (Reported::Health(Health::Unknown), health(Health::Unknown) & had_health),
    ]
}

/// Keeps only the first and the last time in each hour that a cluster entered a state with a commit of a bundle, and marks
/// both if there were more. The start of the flapping and its final state remain. `rows` are of one epoch, oldest first.
pub fn thin(rows: &mut [ClusterChanges]) {
    let mut series: BTreeMap<_, Vec<(&mut RoaringBitmap, &mut RoaringBitmap)>> = BTreeMap::new();
    for row in &mut *rows {
        let hour = row.at_unix_millis / HOUR_MILLIS;
        for change in &mut row.changes {
            let key = (hour, change.bundle.clone(), change.commit.clone(), change.state);
            series.entry(key).or_default().push((&mut change.clusters.0, &mut change.flapping.0));
        }
    }
    for mut changes in series.into_values() {
        let (mut earlier, mut repeated) = (RoaringBitmap::new(), Vec::new());
        for (clusters, _) in &changes {
            repeated.push(&**clusters & &earlier);
            earlier |= &**clusters;
        }
        let (mut later, mut dropped) = (RoaringBitmap::new(), RoaringBitmap::new());
        for ((clusters, _), repeated) in changes.iter_mut().zip(repeated).rev() {
            let between = repeated & &later;
            later |= &**clusters;
            **clusters -= &between;
            dropped |= between;
        }
        for (clusters, flapping) in changes {
            *flapping &= &*clusters;
            *flapping |= &*clusters & &dropped;
        }
    }
    for row in rows {
        row.changes.retain(|change| !change.clusters.is_empty());
    }
}
