//! The JSON document of `drover get versions`. The compatibility rules of [`super::document`] apply.

use proto_wire::status as wire;
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;

/// Output of `drover get versions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Versions {
    /// Sorted by bundle and group.
    pub cells: Vec<VersionCell>,
    /// The number of selected deployments with an incomplete version, which --image may fail to find.
    pub incomplete_deployments: u32,
}

/// One bundle in one group of clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct VersionCell {
    /// Full name of the bundle.
    pub bundle: String,
    /// The value of the label of --group-by, or the cluster's name with --by-cluster; otherwise null.
    pub group: Option<String>,
    /// The number of selected clusters. With --image, of those that match.
    pub clusters: u32,
    /// The number of those that have not reported applying any of the bundle.
    pub unreported: u32,
    /// At most 10: applied ones before partial ones, and then those of the most clusters first.
    pub versions: Vec<Version>,
    /// The number of further versions.
    pub versions_omitted: u32,
}

/// The images, charts and commit that some clusters share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Version {
    /// As written in the manifests; `***` if it depends on a secret value. With --image, only those that match.
    pub images: Vec<String>,
    /// Such as `podinfo-6.5.0`.
    pub charts: Vec<String>,
    /// The commit that last changed the content; null if it is unknown.
    pub commit: Option<String>,
    /// Whether there may be other images.
    pub incomplete: bool,
    /// Whether the clusters began to apply it and have not finished. They also count for their last complete version.
    pub partial: bool,
    /// The number of clusters.
    pub clusters: u32,
    /// At most 3 of them.
    pub example_clusters: Vec<String>,
    /// The number that are offline.
    pub offline: u32,
    /// The number that have a newer assignment, have drifted, or have not connected since a hub recovery.
    pub unconfirmed: u32,
    /// The number in which no Pod runs one of the images.
    pub not_running: u32,
    /// Those images, in one such cluster.
    pub not_running_images: Vec<String>,
}

impl From<&wire::VersionCell> for VersionCell {
    fn from(cell: &wire::VersionCell) -> Self {
        let versions = cell.versions.iter().map(|version| Version {
            images: version.images.clone(),
            charts: version.charts.clone(),
            commit: non_empty(&version.commit),
            incomplete: version.incomplete,
            partial: version.partial,
            clusters: version.clusters,
            example_clusters: version.example_clusters.clone(),
            offline: version.offline,
            unconfirmed: version.unconfirmed,
            not_running: version.not_running,
            not_running_images: version.not_running_images.clone(),
        });
        Self {
            bundle: cell.bundle.clone(),
            group: non_empty(&cell.group),
            clusters: cell.clusters,
            unreported: cell.unreported,
            versions: versions.collect(),
            versions_omitted: cell.versions_omitted,
        }
    }
}
