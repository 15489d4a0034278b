//! The JSON document of `drover rollout diff` and `drover rollback --dry-run`. The compatibility rules of
//! [`super::document`] apply.

use proto_wire::{millis, status as wire};
use schemars::JsonSchema;
use serde::Serialize;

use super::non_empty;
use super::time::rfc3339;

/// Output of `drover rollout diff` and `drover rollback --dry-run`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Preview {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// SHA-256 of the release that is deployed, in hexadecimal.
    pub release: String,
    /// Full id of its commit; null if not recorded.
    pub commit: Option<String>,
    /// The newest commit up to that one that touches the bundle, or else that one; null if unknown.
    pub title: Option<Commit>,
    /// Whether the changes are those of a rollback.
    pub is_rollback: bool,
    /// Whether a release is queued behind the current rollout or a pin.
    pub has_queued: bool,
    /// Full id of the commit of the release that is replaced; null if there is none or it is unknown.
    pub base_commit: Option<String>,
    /// The commits between the two releases that touch the bundle, newest first.
    pub commits: Vec<Commit>,
    /// Whether those commits are undone, not deployed.
    pub commits_undone: bool,
    /// Whether commits may be missing.
    pub commits_incomplete: bool,
    /// Up to 100 groups of clusters with the same changes.
    pub changes: Vec<ChangeSet>,
    /// Number of clusters whose changes are not listed.
    pub clusters_more: u32,
    /// Up to 50 changes to variables.
    pub variables: Vec<VariableChange>,
    /// Number of such changes that are not listed.
    pub variables_more: u32,
    /// Up to 50 clusters that would not be updated now.
    pub unreached: Vec<Unreached>,
    /// Number of such clusters that are not listed.
    pub unreached_more: u32,
    /// Warnings for the approver: a newer commit reverts the rollout, or no earlier stage or wave has run it.
    pub notes: Vec<String>,
}

/// A Git commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Commit {
    /// Full id.
    pub id: String,
    /// The author's name.
    pub author: String,
    /// The first line of its message.
    pub subject: String,
    /// When it was committed; null if unknown.
    pub time: Option<String>,
    /// Its page on the Git host; null for a local source.
    pub url: Option<String>,
}

/// The changes that some clusters share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ChangeSet {
    /// Number of clusters.
    pub clusters: u32,
    /// The names of up to 3 of them.
    pub example_clusters: Vec<String>,
    /// The names of all of them.
    pub cluster_names: Vec<String>,
    /// The cluster whose variables the objects show, if those of the others differ; otherwise null.
    pub values_from_cluster: Option<String>,
    /// Up to 100 objects.
    pub objects: Vec<ObjectChange>,
    /// Number of objects that are not listed.
    pub objects_more: u32,
    /// Up to 100 workloads whose Pods are replaced.
    pub restarts: Vec<String>,
    /// Number of such workloads that are not listed.
    pub restarts_more: u32,
    /// Changes to the bundle's own settings.
    pub settings: Vec<FieldChange>,
    /// Whether the hub could not compare the content.
    pub incomplete: bool,
}

/// A change to one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ObjectChange {
    /// Kind, namespace and name.
    pub object: String,
    /// One of: added, changed, removed (leaves the bundle).
    pub change: String,
    /// Up to 50 differing fields of a changed object.
    pub fields: Vec<FieldChange>,
    /// Number of fields that are not listed.
    pub fields_more: u32,
}

/// A changed value, as text. Long values are cut, and those of Secrets are masked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FieldChange {
    /// Path of the field, or name of the variable.
    pub path: String,
    /// Old value; null if it is added.
    pub before: Option<String>,
    /// New value; null if it is removed.
    pub after: Option<String>,
}

/// A change to a variable in some clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct VariableChange {
    /// Its name and values.
    pub change: FieldChange,
    /// Number of clusters.
    pub clusters: u32,
    /// The names of up to 3 of them.
    pub example_clusters: Vec<String>,
    /// The names of all of them.
    pub cluster_names: Vec<String>,
}

/// A cluster that would not be updated now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Unreached {
    /// Cluster name.
    pub cluster: String,
    /// One of: nothing_to_return_to, not_cleared, skipped, unsupported, guard, held, frozen, suspended, offline, not_joined.
    pub reason: String,
    /// The reason in words.
    pub message: String,
}

impl Preview {
    /// The commits after a rollback's target, and those that only the clusters which go further back lose.
    #[must_use]
    pub fn commits_around_target(&self) -> (&[Commit], &[Commit]) {
        let is_target = |commit: &Commit| self.title.as_ref().is_some_and(|title| title.id == commit.id);
        let target = self.commits.iter().position(is_target).filter(|_| self.commits_undone);
        self.commits.split_at(target.unwrap_or(self.commits.len()))
    }

    #[must_use]
    pub fn new(bundle: String, response: wire::GetRolloutChangesResponse) -> Self {
        let range = response.commit_range.unwrap_or_default();
        let variables = response.variables.into_iter().map(|variable| VariableChange {
            change: variable.change.unwrap_or_default().into(),
            clusters: variable.clusters,
            example_clusters: examples(&variable.example_clusters),
            cluster_names: variable.example_clusters,
        });
        let unreached = |wire::UnreachedCluster { cluster, reason, message }| Unreached { cluster, reason, message };
        Self {
            bundle,
            release: response.release,
            commit: non_empty(&response.commit),
            title: response.title.map(Into::into),
            is_rollback: response.is_rollback,
            has_queued: response.has_queued,
            base_commit: non_empty(&range.base_commit),
            commits: range.commits.into_iter().map(Into::into).collect(),
            commits_undone: range.undone,
            commits_incomplete: range.incomplete,
            changes: response.change_sets.into_iter().map(Into::into).collect(),
            clusters_more: response.clusters_omitted,
            variables: variables.collect(),
            variables_more: response.variables_omitted,
            unreached: response.unreached_clusters.into_iter().map(unreached).collect(),
            unreached_more: response.unreached_clusters_omitted,
            notes: response.notes,
        }
    }
}

impl From<wire::Commit> for Commit {
    fn from(wire::Commit { id, author, subject, time, url, .. }: wire::Commit) -> Self {
        Self { id, author, subject, time: rfc3339(millis(time)), url: non_empty(&url) }
    }
}

impl From<wire::ChangeSet> for ChangeSet {
    fn from(set: wire::ChangeSet) -> Self {
        Self {
            clusters: set.clusters,
            example_clusters: examples(&set.example_clusters),
            cluster_names: set.example_clusters,
            values_from_cluster: non_empty(&set.values_from_cluster),
            objects: set.objects.into_iter().map(Into::into).collect(),
            objects_more: set.objects_omitted,
            restarts: set.restarts,
            restarts_more: set.restarts_omitted,
            settings: set.settings.into_iter().map(Into::into).collect(),
            incomplete: set.incomplete,
        }
    }
}

impl From<wire::ObjectChange> for ObjectChange {
    fn from(object: wire::ObjectChange) -> Self {
        let change = match object.kind() {
            wire::ChangeKind::Added => "added",
            wire::ChangeKind::Removed => "removed",
            wire::ChangeKind::Changed | wire::ChangeKind::Unspecified => "changed",
        };
        let fields = object.fields.into_iter().map(Into::into).collect();
        Self { object: object.object, change: change.into(), fields, fields_more: object.fields_omitted }
    }
}

impl From<wire::FieldChange> for FieldChange {
    fn from(wire::FieldChange { path, before, after }: wire::FieldChange) -> Self {
        Self { path, before, after }
    }
}

fn examples(names: &[String]) -> Vec<String> {
    names.iter().take(proto_model::limits::SUMMARY_EXAMPLE_CLUSTERS_MAX).cloned().collect()
}
