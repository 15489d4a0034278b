//! Commands that inspect or suspend the clusters and bundles of a running fleet.

pub mod diff;
pub mod explain;
pub mod get;
pub mod records;
pub mod status;
pub mod suspend;

use crate::output::table::Tone;

/// The colour of a sync or health state.
#[must_use]
pub fn tone(word: &str) -> Tone {
    match word {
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
