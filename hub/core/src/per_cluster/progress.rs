//! Words the progress of a bundle that is rendered for each cluster, for its defect and for the status views.

use proto_model::plural::counted;

use super::STILL_RENDERING;

/// The end of such a defect's message, from its colon on. It is only shown.
#[must_use]
pub fn rendering_progress(defect: &str) -> &str {
    defect.split_once(STILL_RENDERING).map_or("", |(_, progress)| progress)
}

/// The progress of a chart that is rendered for each cluster.
#[must_use]
pub fn describe_rendering(unrendered: u64, clusters: u64) -> String {
    format!(
        "generated values are ready for {} of {}",
        clusters.saturating_sub(unrendered),
        counted(clusters, "cluster")
    )
}

/// The progress of the check of a bundle's late values.
#[must_use]
pub fn describe_late_checks(unchecked: u64, clusters: u64) -> String {
    format!("late values are checked for {} of {}", clusters.saturating_sub(unchecked), counted(clusters, "cluster"))
}
