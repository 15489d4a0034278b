//! JSON documents for variable origins, suspensions and live diffs. The compatibility rules of [`super::document`]
//! apply.

use proto_wire::{millis, status as wire};
use schemars::JsonSchema;
use serde::Serialize;

use super::time::rfc3339;
use super::{non_empty, non_zero};

/// A variable's value and where it is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Variable {
    /// Full name of the bundle that uses the variable.
    pub bundle: String,
    /// Variable name.
    pub name: String,
    /// Effective value, as text; null if the variable is not set.
    pub value: Option<String>,
    /// Where the value is set: default, VariableSet NAME, override N, Cluster NAME or the cluster itself; null if the
    /// variable is not set.
    pub origin: Option<String>,
    /// File that sets the value, relative to the source's path; null if no file sets it.
    pub file: Option<String>,
    /// Line in that file, starting at 1; null if unknown.
    pub line: Option<u32>,
    /// Overridden values, highest precedence first.
    pub overridden: Vec<VariableValue>,
    /// The value that the cluster is assigned, if it is not the one in Git, as during a rollback; otherwise null.
    pub assigned_value: Option<String>,
}

/// A value that is overridden by one with higher precedence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct VariableValue {
    /// The value, as text.
    pub value: String,
    /// Where the value is set.
    pub origin: String,
    /// File that sets the value, relative to the source's path; null if no file sets it.
    pub file: Option<String>,
    /// Line in that file, starting at 1; null if unknown.
    pub line: Option<u32>,
}

/// A temporary stop of all changes to a bundle or cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Suspension {
    /// Where the suspension was created: hub or cluster.
    pub at: String,
    /// Whether it covers the whole cluster; also false if unknown.
    pub whole_cluster: bool,
    /// When it ends; null if only `message` has this information.
    pub until: Option<String>,
    /// Who created it; null if only `message` has this information.
    pub by: Option<String>,
    /// The reason given; null if there is none or only `message` has it.
    pub reason: Option<String>,
    /// Human-readable description, including how to end the suspension.
    pub message: String,
}

impl From<&wire::Suspension> for Suspension {
    fn from(suspension: &wire::Suspension) -> Self {
        Self {
            at: if suspension.at_hub { "hub" } else { "cluster" }.into(),
            whole_cluster: suspension.whole_cluster,
            until: rfc3339(millis(suspension.end_time)),
            by: non_empty(&suspension.actor),
            reason: non_empty(&suspension.reason),
            message: suspension.message.clone(),
        }
    }
}

/// Output of `drover diff`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Diff {
    /// Cluster name.
    pub cluster: String,
    /// Full bundle name, source/bundle.
    pub bundle: String,
    /// The generation in which the cluster was assigned the compared variant.
    pub generation: u64,
    /// SHA-256 of the compared variant, in hexadecimal; null if the bundle is being removed.
    pub variant: Option<String>,
    /// Objects that differ from the desired state or could not be compared.
    pub objects: Vec<DiffObject>,
    /// Number of objects that match the desired state.
    pub in_sync: u64,
    /// Number of objects that were not checked because the object or time limit was reached.
    pub unchecked: u64,
    /// A release or rollback that the cluster does not have yet, and that was not compared; otherwise null.
    pub waiting: Option<WaitingRelease>,
}

/// Content for a cluster that it does not have yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct WaitingRelease {
    /// Full id of its commit; null if not recorded.
    pub commit: Option<String>,
    /// Whether it is queued behind the current rollout or a pin.
    pub queued: bool,
    /// The explanation and the next step.
    pub message: String,
}

/// An object that differs from the desired state or could not be compared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DiffObject {
    /// Kind, namespace and name.
    pub object: String,
    /// One of: missing (would be created), unwanted (would be deleted), fields (would be updated), unknown (could not
    /// be compared).
    pub change: String,
    /// Fields that an apply would change.
    pub fields: Vec<DiffField>,
    /// Number of changed fields that are not listed.
    pub fields_more: u64,
    /// Why the object could not be compared; otherwise null.
    pub message: Option<String>,
}

/// A field that an apply would change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct DiffField {
    /// JSON pointer to the field.
    pub pointer: String,
    /// Live value as JSON text, truncated to 512 bytes; *** in Secrets; null if the field is absent.
    pub live: Option<String>,
    /// Desired value, in the same format; null if the field would be removed.
    pub desired: Option<String>,
}

impl From<&wire::VariableOrigin> for Variable {
    fn from(variable: &wire::VariableOrigin) -> Self {
        Self {
            assigned_value: variable.assigned_value.clone(),
            bundle: variable.bundle.clone(),
            name: variable.name.clone(),
            value: (!variable.missing).then(|| variable.value.clone()),
            origin: (!variable.missing).then(|| variable.origin.clone()),
            file: non_empty(&variable.file),
            line: non_zero(variable.line),
            overridden: variable.overridden.iter().map(VariableValue::from).collect(),
        }
    }
}

impl From<&wire::VariableValue> for VariableValue {
    fn from(hidden: &wire::VariableValue) -> Self {
        let (file, line) = (non_empty(&hidden.file), non_zero(hidden.line));
        Self { value: hidden.value.clone(), origin: hidden.origin.clone(), file, line }
    }
}

impl Diff {
    #[must_use]
    pub fn new(cluster: String, bundle: String, response: wire::GetLiveDiffResponse) -> Self {
        Self {
            cluster,
            bundle,
            generation: response.generation,
            variant: non_empty(&response.variant),
            objects: response.objects.into_iter().map(DiffObject::from).collect(),
            in_sync: response.in_sync.into(),
            unchecked: response.unchecked.into(),
            waiting: response.waiting.map(|wire::WaitingRelease { commit, queued, message }| WaitingRelease {
                commit: non_empty(&commit),
                queued,
                message,
            }),
        }
    }
}

impl From<wire::ObjectDiff> for DiffObject {
    fn from(diff: wire::ObjectDiff) -> Self {
        let change = match diff.kind() {
            wire::ChangeKind::Added => "missing",
            wire::ChangeKind::Removed => "unwanted",
            wire::ChangeKind::Changed => "fields",
            wire::ChangeKind::Unspecified => "unknown",
        };
        let field = |diff: wire::FieldDiff| DiffField { pointer: diff.pointer, live: diff.live, desired: diff.desired };
        Self {
            object: diff.object,
            change: change.into(),
            fields: diff.fields.into_iter().map(field).collect(),
            fields_more: diff.fields_omitted.into(),
            message: non_empty(&diff.message),
        }
    }
}
