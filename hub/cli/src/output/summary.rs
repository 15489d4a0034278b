//! The document that `drover status --summary` prints with `-o json` and `-o yaml`.

use std::collections::BTreeMap;

use proto_wire::status as wire;
use schemars::JsonSchema;
use serde::Serialize;

use super::document::StatusSource;
use super::non_empty;

/// Output of `drover status --summary` and `drover status --group-by`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Summary {
    /// Counts of everything that matches the filters.
    pub total: Counts,
    /// One entry per bundle or label value, worst first; empty without `--group-by`.
    pub groups: Vec<Group>,
    /// The most frequent errors, at most 20.
    pub errors: Vec<ErrorCount>,
    /// Number of distinct errors that are not listed.
    pub errors_more: u32,
    /// Sources, sorted by name.
    pub sources: Vec<StatusSource>,
    /// Whether a restored or recovered hub waits for `drover hub resume`.
    pub recovering: bool,
}

/// Counts of clusters and their deployments. A deployment is one bundle in one cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Counts {
    /// Number of clusters.
    pub clusters: u32,
    /// Clusters with a deployment that is not both Applied and Healthy.
    pub unhealthy_clusters: u32,
    /// Clusters whose spoke is connected.
    pub connected_clusters: u32,
    /// Clusters whose spoke has joined but is not connected.
    pub offline_clusters: u32,
    /// Clusters that are declared in Git, but whose spoke has not joined.
    pub not_joined_clusters: u32,
    /// Number of deployments.
    pub deployments: u32,
    /// Deployments that are assigned the content in Git.
    pub up_to_date: u32,
    /// Deployments with an object that was changed outside Drover.
    pub drifted: u32,
    /// Deployments by health. Always has Degraded, Healthy, Progressing and Unknown.
    pub health: BTreeMap<&'static str, u32>,
    /// Deployments by sync state. Always has Applied, Applying, Failed, Pending, Removing and Waiting.
    pub sync: BTreeMap<&'static str, u32>,
    /// Deployments by the kind of their hold, such as guard or offline. Has only the kinds that occur.
    pub holds: BTreeMap<String, u32>,
    /// Deployments by the commit that introduced their release. Has the 10 most common commits.
    pub commits: BTreeMap<String, u32>,
}

/// The counts of one bundle or label value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Group {
    /// Full bundle name or label value; null for the clusters without the label.
    pub name: Option<String>,
    /// The same fields as in `total`.
    #[serde(flatten)]
    pub counts: Counts,
}

/// One error and the clusters that report it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ErrorCount {
    /// Full bundle name.
    pub bundle: String,
    /// Description of the error.
    pub message: String,
    /// The start of `message`.
    #[serde(skip)]
    pub cause: String,
    /// Number of clusters that report it.
    pub clusters: u32,
    /// Up to 3 of these clusters.
    pub example_clusters: Vec<String>,
    /// A code for the error, such as CrashLoop or ImagePull. Omitted if none applies. Releases may add codes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Omitted if fewer than 3 clusters fail, or if nothing separates them from the healthy ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<ErrorHint>,
}

/// The label, fact or other bundle's release that best separates failing from healthy clusters on the same revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ErrorHint {
    /// The hint as one line for people.
    pub message: String,
    /// Full key of a label or fact; null if `bundle` is set.
    pub label: Option<String>,
    /// Value of that label or fact; null if `bundle` is set.
    pub value: Option<String>,
    /// Full name of another bundle; null if `label` is set.
    pub bundle: Option<String>,
    /// Full id of the commit that last changed that bundle in these clusters; null if `label` is set.
    pub commit: Option<String>,
    /// Failing clusters with that label or release.
    pub failing: u32,
    /// Failing and healthy clusters with it.
    pub clusters: u32,
    /// Failing clusters without it.
    pub other_failing: u32,
    /// Failing and healthy clusters without it.
    pub other_clusters: u32,
    /// Clusters with it that are on another revision and await an update.
    pub waiting: u32,
}

impl Summary {
    /// Joins the pages of one `GetSummary` call. The totals are those of the first page.
    #[must_use]
    pub fn new(pages: Vec<wire::GetSummaryResponse>, sources: &[wire::SourceDetails]) -> Self {
        let mut pages = pages.into_iter();
        let first = pages.next().unwrap_or_default();
        let groups = first.groups.into_iter().chain(pages.flat_map(|page| page.groups));
        let group = |group: wire::Group| Group {
            name: non_empty(&group.name),
            counts: group.counts.unwrap_or_default().into(),
        };
        Self {
            total: first.total.unwrap_or_default().into(),
            groups: groups.map(group).collect(),
            errors: first.errors.into_iter().map(ErrorCount::from).collect(),
            errors_more: first.errors_omitted,
            sources: sources.iter().map(StatusSource::from).collect(),
            recovering: first.recovering,
        }
    }
}

impl From<wire::ErrorCount> for ErrorCount {
    fn from(error: wire::ErrorCount) -> Self {
        let wire::ErrorCount { bundle, message, cause, clusters, example_clusters, reason, hint } = error;
        let (reason, hint) = (non_empty(&reason), hint.map(Into::into));
        Self { bundle, message, cause, clusters, example_clusters, reason, hint }
    }
}

impl From<wire::ErrorHint> for ErrorHint {
    fn from(hint: wire::ErrorHint) -> Self {
        Self {
            message: hint.message,
            label: non_empty(&hint.label),
            // A label's value may be empty.
            value: (!hint.label.is_empty()).then_some(hint.value),
            bundle: non_empty(&hint.bundle),
            commit: non_empty(&hint.commit),
            failing: hint.failing,
            clusters: hint.clusters,
            other_failing: hint.other_failing,
            other_clusters: hint.other_clusters,
            waiting: hint.waiting,
        }
    }
}

impl From<wire::Counts> for Counts {
    fn from(counts: wire::Counts) -> Self {
        let (health, sync) = (counts.health.unwrap_or_default(), counts.sync.unwrap_or_default());
        let connection = counts.connection.unwrap_or_default();
        let mut holds = BTreeMap::new();
        for hold in &counts.holds {
            *holds.entry(hold.kind().name()).or_default() += hold.deployments;
        }
        Self {
            clusters: counts.clusters,
            unhealthy_clusters: counts.unhealthy_clusters,
            connected_clusters: connection.connected,
            offline_clusters: connection.offline,
            not_joined_clusters: connection.not_joined,
            deployments: counts.deployments,
            up_to_date: counts.up_to_date,
            drifted: counts.drifted,
            health: BTreeMap::from([
                ("Degraded", health.degraded),
                ("Healthy", health.healthy),
                ("Progressing", health.progressing),
                ("Unknown", health.unknown),
            ]),
            sync: BTreeMap::from([
                ("Applied", sync.applied),
                ("Applying", sync.applying),
                ("Failed", sync.failed),
                ("Pending", sync.pending),
                ("Removing", sync.removing),
                ("Waiting", sync.waiting),
            ]),
            holds,
            commits: counts.commits.into_iter().map(|one| (one.commit, one.deployments)).collect(),
        }
    }
}
