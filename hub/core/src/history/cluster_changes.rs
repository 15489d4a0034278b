//! Derives when clusters applied a bundle or changed its health, from the batches of reports that the log has anyway.
//!
//! Clusters that report the same change in one entry share a bitmap, and [`thin`] bounds what a flapping cluster leaves.

use std::collections::BTreeMap;

use hub_desired::goal::Bits;
use proto_model::{Health, Sync};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::{Command, Entry, Observation, Observed};
use crate::state::{Bundle, Fleet};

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

/// Reports are about the assignments in `before`, which the same entry may replace.
pub(super) fn derive(before: &Fleet, entry: &Entry) -> Vec<ClusterChange> {
    let mut groups: BTreeMap<(&str, Reported, &str), Bits> = BTreeMap::new();
    for command in &entry.commands {
        let Command::Observe(reports) = command else { continue };
        for report in &reports.items {
            let Some(name) = reports.bundles.get(report.bundle as usize) else { continue };
            let Some(bundle) = before.bundles().get(name) else { continue };
            for state in entered(bundle, report).into_iter().flatten() {
                let commit = before.delivery().assigned_commit(bundle, report.cluster);
                groups.entry((name.as_str(), state, commit.unwrap_or_default())).or_default().0.insert(report.cluster);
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

fn entered(bundle: &Bundle, &Observation { cluster, generation, status, .. }: &Observation) -> [Option<Reported>; 2] {
    match status {
        _ if bundle.reports.is_stale_report(cluster, generation) => [None, None],
        None => [bundle.assignments.removing().contains(cluster).then_some(Reported::Removed), None],
        Some(_) if !bundle.assigned().contains_key(&cluster) => [None, None],
        Some(Observed(sync, health, _)) => {
            let (old_sync, old_health) = (bundle.reports.sync(cluster), bundle.reports.health(cluster));
            let outcome = match sync {
                Sync::Applied => Some(Reported::Applied),
                Sync::Failed => Some(Reported::Failed),
                _ => None,
            };
            // An assignment resets the health, and every update then starts as Progressing.
            let is_starting =
                old_sync != Sync::Applied && old_health == Health::Unknown && health == Health::Progressing;
            let has_changed = health != old_health && !is_starting;
            [outcome.filter(|_| sync != old_sync), has_changed.then_some(Reported::Health(health))]
        }
    }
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
