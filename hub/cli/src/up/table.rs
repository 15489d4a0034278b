//! Builds the live table of `drover up`. If it does not fit the terminal, the most urgent bundles keep their own rows
//! and the rest are folded into one row per cluster.

use std::collections::{BTreeMap, BTreeSet};

use proto_wire::millis;
use proto_wire::status::{ClusterDetails, DeploymentDetails, FleetStatus, Severity};

use crate::fleet::{short, shown_commit, tone};
use crate::output::table::{Cell, DisplayOptions, Table, Tone};

/// A healthy bundle that changed this recently keeps its own row if there is room.
const RECENT_MILLIS: u64 = 30_000;

/// Formats the table in at most `height` lines, but with at least one row per cluster.
#[must_use]
pub fn lines(status: &FleetStatus, clusters: &BTreeSet<String>, height: usize, display: DisplayOptions) -> Vec<String> {
    let shown: Vec<&ClusterDetails> =
        status.clusters.iter().filter(|cluster| clusters.contains(&cluster.name)).collect();
    let unfolded = unfolded_bundles(&shown, height.saturating_sub(1), display.now_unix_millis);
    let mut table = Table::new(&["CLUSTER", "BUNDLE", "COMMIT", "SYNC", "HEALTH", "AGE", "REASON"]);
    for cluster in shown {
        let has_own_row = |bundle: &&DeploymentDetails| {
            unfolded.get(cluster.name.as_str()).is_some_and(|names| names.contains(bundle.bundle.as_str()))
        };
        let (listed, folded): (Vec<&DeploymentDetails>, Vec<&DeploymentDetails>) =
            cluster.deployments.iter().partition(has_own_row);
        for bundle in &listed {
            table.push(row(cluster, bundle, display));
        }
        if !folded.is_empty() || listed.is_empty() {
            table.push(folded_row(cluster, &folded, !listed.is_empty(), display));
        }
    }
    table.lines(display)
}

/// The bundles that get their own row, by cluster. If not all fit, one row is reserved for each cluster, and the
/// remaining rows go to the most urgent bundles, most recently changed first.
fn unfolded_bundles<'a>(
    clusters: &[&'a ClusterDetails],
    height: usize,
    now_unix_millis: u64,
) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut all: Vec<(Severity, &ClusterDetails, &DeploymentDetails)> = Vec::new();
    for cluster in clusters {
        all.extend(cluster.deployments.iter().map(|bundle| (bundle.severity(), *cluster, bundle)));
    }
    let rows_needed = all.len() + clusters.iter().filter(|cluster| cluster.deployments.is_empty()).count();
    let mut free_rows = all.len();
    if rows_needed > height {
        free_rows = height.saturating_sub(clusters.len());
        let recent = now_unix_millis.saturating_sub(RECENT_MILLIS);
        all.retain(|(rank, _, bundle)| *rank != Severity::Settled || millis(bundle.change_time) >= recent);
    }
    all.sort_by_key(|(rank, _, bundle)| (*rank, std::cmp::Reverse(millis(bundle.change_time))));
    let mut unfolded: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (_, cluster, bundle) in all.into_iter().take(free_rows) {
        unfolded.entry(&cluster.name).or_default().insert(&bundle.bundle);
    }
    unfolded
}

fn row(cluster: &ClusterDetails, bundle: &DeploymentDetails, display: DisplayOptions) -> Vec<Cell> {
    vec![
        name(cluster),
        Cell::from(&bundle.bundle),
        Cell::or_dash(Some(short(shown_commit(&bundle.change_commit, &bundle.newest_commit)))),
        Cell::new(bundle.sync().name(), tone(bundle.sync().name())),
        Cell::new(bundle.health().name(), tone(bundle.health().name())),
        Cell::age(millis(bundle.change_time), display),
        Cell::from(bundle.reason()),
    ]
}

/// Summarizes the folded bundles by the state of the worst one. The commit is shown only if they all share it.
fn folded_row(
    cluster: &ClusterDetails,
    folded: &[&DeploymentDetails],
    has_others: bool,
    display: DisplayOptions,
) -> Vec<Cell> {
    let worst = folded.iter().min_by_key(|bundle| bundle.severity());
    let Some(worst) = worst else {
        let is_untargeted = cluster.hold.is_none() && cluster.connected;
        let reason = if is_untargeted { "no bundle targets this cluster" } else { cluster.hold_message() };
        let dash = || Cell::or_dash(None);
        return vec![name(cluster), dash(), dash(), dash(), dash(), dash(), Cell::from(reason)];
    };
    let label = match (folded.len(), has_others) {
        (1, _) => worst.bundle.clone(),
        (count, true) => format!("{count} others"),
        (count, false) => format!("{count} bundles"),
    };
    let is_same_commit = folded
        .iter()
        .all(|bundle| (&bundle.newest_commit, &bundle.change_commit) == (&worst.newest_commit, &worst.change_commit));
    let newest = folded.iter().map(|bundle| millis(bundle.change_time)).max().unwrap_or_default();
    vec![
        name(cluster),
        Cell::new(label, Tone::Faint),
        Cell::or_dash(is_same_commit.then(|| short(shown_commit(&worst.change_commit, &worst.newest_commit)))),
        Cell::new(worst.sync().name(), tone(worst.sync().name())),
        Cell::new(worst.health().name(), tone(worst.health().name())),
        Cell::age(newest, display),
        Cell::from(worst.reason()),
    ]
}

fn name(cluster: &ClusterDetails) -> Cell {
    Cell::new(&cluster.name, if cluster.connected { Tone::Plain } else { Tone::Bad })
}
