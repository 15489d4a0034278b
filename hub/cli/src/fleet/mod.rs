//! Commands that inspect or suspend the clusters and bundles of a running fleet.

pub mod compare;
pub mod diff;
pub mod events;
pub mod explain;
pub mod failures;
pub mod fields;
pub mod freeze;
pub mod get;
pub mod images;
pub mod inventory;
pub mod logs;
pub mod objects;
pub mod records;
pub mod selection;
pub mod stages;
pub mod status;
pub mod summary;
pub mod suspend;
pub mod versions;

use proto_model::spoke_version::describe_outdated;
use proto_wire::status::{ClusterDetails, DeploymentDetails, Health, SyncState};

pub use crate::names::qualify_bundle;
use crate::output::table::Tone;

/// The colour of a sync or health state.
#[must_use]
pub fn tone(state: &str) -> Tone {
    match state {
        "Applied" | "Healthy" => Tone::Good,
        "Failed" | "Degraded" => Tone::Bad,
        _ => Tone::Busy,
    }
}

/// Abbreviates a commit id or digest.
#[must_use]
pub fn short(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

/// Like [`short`], but returns "none" for an empty id.
#[must_use]
pub fn short_or_none(id: &str) -> &str {
    if id.is_empty() { "none" } else { short(id) }
}

/// The commit that tables show: the last one that changed the content, or else the newest that has it.
pub(crate) fn shown_commit<'a>(change_commit: &'a str, commit: &'a str) -> &'a str {
    if change_commit.is_empty() { commit } else { change_commit }
}

/// Names the first cluster whose spoke must be upgraded, and counts them all.
#[must_use]
pub fn outdated_spokes_note(clusters: &[ClusterDetails]) -> Option<String> {
    let mut outdated =
        clusters.iter().filter_map(|cluster| Some((&cluster.name, describe_outdated(&cluster.spoke_version)?)));
    let (name, warning) = outdated.next()?;
    Some(match 1 + outdated.count() {
        1 => format!("cluster {name}: {warning}"),
        count => format!("cluster {name}: {warning}. {count} spokes are that old, see `drover get clusters -o wide`"),
    })
}

/// `--unhealthy` selects the others.
pub(crate) fn is_healthy(bundle: &DeploymentDetails) -> bool {
    bundle.sync() == SyncState::Applied && bundle.health() == Health::Healthy
}

/// Whether the spoke has stored its latest assignments; `None` if it has not connected since the hub started.
fn is_delivered(cluster: &ClusterDetails) -> Option<bool> {
    (cluster.connected || cluster.acked_generation > 0).then_some(cluster.acked_generation >= cluster.generation)
}
