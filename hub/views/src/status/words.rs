//! Phrases that many views share.

use proto_model::plural::counted;

/// Replaces the cause of a stop for a caller who may see only some of the clusters.
pub(super) const STOPPED: &str = "the rollout has stopped; it includes clusters outside your scope";

/// `1 cluster` or `2 clusters`.
pub(super) fn count_clusters(count: u64) -> String {
    counted(count, "cluster")
}

/// Appends the number of other clusters that `text` does not name.
pub(super) fn with_more(text: String, others: u64) -> String {
    match others {
        0 => text,
        _ => format!("{text} (and {})", counted(others, "more cluster")),
    }
}

pub(super) fn attributed_to(actor: &str, reason: &str) -> String {
    if reason.is_empty() { format!("by {actor}") } else { format!("by {actor}: {reason}") }
}
