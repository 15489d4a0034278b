//! Derives when clusters applied a bundle or changed its health, from the batches of reports that the log has anyway.
//!
//! Clusters that report the same change in one entry share a bitmap, and [`thin`] bounds what a flapping cluster leaves.

use std::collections::BTreeMap;

use crate::feature::Feature;
use hub_desired::goal::Bits;
use proto_model::{Health, Sync};
use serde::{Deserialize, Serialize};

use crate::state::command::{Command, Entry, Observation, Observed};
use crate::state::{Bundle, Fleet};

/// The state that a bundle entered in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Reported {
    Applied,
    Failed,
    Removed,
    Health(Health),
}

/// Clusters that reported the same change in one entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ClusterChange {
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

/// Reports are about the assignments in `before`, which the same entry may replace.
pub(super) fn derive(before: &Fleet, entry: &Entry) -> Vec<ClusterChange> {
    // Below this level, a cluster's commit is only inferred.
    let knows_commits = before.supports(Feature::Revisions);
    let mut groups: BTreeMap<(&str, Reported, &str), Bits> = BTreeMap::new();
    for command in &entry.commands {
        let Command::Observe(reports) = command else { continue };
        for report in &reports.items {
            let Some(name) = reports.bundles.get(report.bundle as usize) else { continue };
            let Some(bundle) = before.bundles().get(name) else { continue };
            for state in entered(bundle, report).into_iter().flatten() {
                let commit = before.delivery().assigned_commit(bundle, report.cluster).filter(|_| knows_commits);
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
