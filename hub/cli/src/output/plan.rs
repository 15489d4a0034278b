//! The JSON document of `drover plan`. The compatibility rules of [`super::document`] apply.

use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value as Json;

use super::document::SourceDefect;
use super::live_plan::LivePlan;

/// Output of `drover plan`.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Plan {
    /// Full id of the base commit.
    pub against: String,
    /// Full id of the planned commit; null for the working tree.
    pub commit: Option<String>,
    /// Changes by bundle. Clusters with identical changes share one entry.
    pub changes: Vec<Change>,
    /// Changes to encrypted Helm values and generator inputs. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub encrypted_values: Vec<EncryptedValue>,
    /// The changed bundles that have `promotedFrom`. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub promotions: Vec<Promotion>,
    /// The names of the Freezes that are added, changed or removed. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub freezes: Vec<String>,
    /// The bundles that get another rollout policy, or whose policy changes. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<PolicyChange>,
    /// New differences between bundles' copies of a CRD. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_crds: Vec<SharedCrd>,
    /// Deletions that the deletion guard would block.
    pub holds: Vec<GuardHold>,
    /// Bundles that would not be updated because of a defect.
    pub held: Vec<Held>,
    /// Clusters that keep what they have because of an error, while the rest of their bundle changes.
    pub held_clusters: Vec<HeldClusters>,
    /// Defects that the change introduces.
    pub defects: Vec<SourceDefect>,
    /// Notes on likely slips that the change introduces, on maintenance windows and on canaries. They do not affect the exit code. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<SourceDefect>,
    /// Newly declared clusters.
    pub clusters_added: Vec<String>,
    /// Clusters that are no longer declared. Their workloads keep running.
    pub clusters_removed: Vec<String>,
    /// The results of the dry-runs. Omitted without `--live`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<LivePlan>,
}

impl Plan {
    #[must_use]
    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty() || !self.encrypted_values.is_empty() || !self.freezes.is_empty()
    }
}

/// Bundles whose waves, approvals or other rollout settings change in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PolicyChange {
    /// Full name of the RolloutPolicy before the change; null if the source had none for these bundles.
    pub before: Option<String>,
    /// Likewise after the change.
    pub after: Option<String>,
    /// Full bundle names.
    pub bundles: Vec<String>,
}

/// A copy of a CRD that differs from another bundle's in the same clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct SharedCrd {
    /// Name of the CRD.
    pub crd: String,
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The bundle with the other copy.
    pub other: String,
    /// Cluster names.
    pub clusters: Vec<String>,
    /// The fields and versions that only the other copy has. Unless `approved`, only those that still need approval.
    pub missing: Vec<String>,
    /// Whether `drover.dev/may-drop` lets this copy remove them.
    pub approved: bool,
    /// The difference and its effect, for people.
    pub message: String,
}

/// A bundle whose new content waits for promotion. Its removal from a cluster does not wait.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Promotion {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The previous stage.
    pub promoted_from: String,
    /// Whether the plan also changes an earlier stage.
    pub changes_earlier_stage: bool,
}

/// Changes to one bundle that are identical in a set of clusters.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Change {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Cluster names.
    pub clusters: Vec<String>,
    /// The affected objects.
    pub objects: Vec<Object>,
    /// Changes of one bundle that share this number are shown as one block in text and Markdown.
    #[serde(skip)]
    pub fold: usize,
}

/// A change to one object.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Object {
    /// One of: added, changed, removed, kept (stays in the cluster, no longer managed), handedOver (transferred to
    /// another bundle).
    pub change: String,
    /// Kind, namespace and name.
    pub object: String,
    /// For a transfer, the new bundle (handedOver) or the previous bundle (added); otherwise null.
    pub other: Option<String>,
    /// Whether the object is deleted only after an operator's approval.
    pub confirm: bool,
    /// Whether the change replaces the Pods of a Deployment, StatefulSet or DaemonSet.
    pub restarts: bool,
    /// The parts of the change that will not be applied to the existing object, and tolerated edits that will be overwritten.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The differing fields of a changed object.
    pub fields: Vec<Field>,
}

/// A changed field. Secret values are masked.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Field {
    /// Path of the field within the object.
    pub path: String,
    /// Old value; null if the field is added.
    pub before: Option<Json>,
    /// New value; null if the field is removed.
    pub after: Option<Json>,
}

/// An encrypted value whose ciphertext differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct EncryptedValue {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The encrypted file, relative to the source's path.
    pub file: String,
    /// Path of the value within the file; / for a file that is encrypted as a whole.
    pub path: String,
    /// One of: added, changed, removed, reencrypted (every ciphertext of the file is new, so the value may be the same).
    pub change: String,
}

/// Deletions that would wait for an operator's approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GuardHold {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Cluster names.
    pub clusters: Vec<String>,
    /// The largest number of objects that would be deleted from one of these clusters.
    pub objects: usize,
    /// Whether all of the bundle's objects would be deleted.
    pub empties: bool,
    /// A sentence for each limit that the change exceeds, with what counts towards it.
    pub limits: Vec<String>,
}

/// A bundle that would not be updated because of a defect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Held {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// Why the bundle is held.
    #[serde(rename = "why")]
    pub reason: String,
}

/// Clusters in which a bundle would not be updated because of an error that hits only them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct HeldClusters {
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The names of the clusters.
    pub clusters: Vec<String>,
    /// Why they are held.
    pub reason: String,
}
