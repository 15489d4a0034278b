//! The interface between the spoke's I/O-free core and the cluster that it manages.
//!
//! `spoke/kube` implements [`Cluster`] for a real API server, and `spoke/memory` for an in-memory one. Both pass the
//! same conformance suite. Implementations retry only watches and reading the ledger; all other retries are scheduled
//! by the core, because a request that waited in a backend would hold up other bundles.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use proto_model::annotations::{self, Prune};
use proto_model::variant::ServiceAccount;
use proto_model::{Digest, GroupKind, Identity, ObjectPolicy};
use serde_json::{Map, Value as Json, json};

pub use crate::object::contents::Contents;
use crate::object::{competing_manager, managed_fields, scaler};
pub use crate::status::event::{EventSubject, KubeEvent};

/// Label on every object that Drover owns: a hash of hub id, source and bundle, 16 hexadecimal
/// digits.
pub const OWNER_LABEL: &str = "drover.dev/owner";
/// Annotation on every object that Drover owns: JSON of a list of [`OwnerMark`].
pub const OWNER_ANNOTATION: &str = "drover.dev/owned-by";
/// The namespace of the spoke's own objects.
pub const SYSTEM_NAMESPACE: &str = "drover-system";

/// The ConfigMap in [`SYSTEM_NAMESPACE`] that shows the cluster's status.
pub const STATUS_NAME: &str = "drover-status";

/// A boxed future, so that [`Cluster`] can be a trait object.
pub type ClusterFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A kind at one API version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Kind {
    pub kind: GroupKind,
    /// Version within the group, such as `v1`.
    pub version: String,
}

/// One request to the API server.
#[derive(Clone, Debug, PartialEq)]
pub enum Op {
    /// Checks whether a kind exists, and returns its scope.
    Discover(Kind),
    /// Reads one object. [`Reason::NoSuchKind`] means that its kind is not served at any version, so the object does
    /// not exist.
    Get {
        identity: Identity,
        /// The preferred API version. If the server no longer serves it, any other is used.
        version: String,
    },
    /// Server-side apply, with force.
    Apply {
        /// The whole bound manifest, with owner marks.
        manifest: Json,
        manager: String,
        dry_run: bool,
    },
    /// Deletes one object with background propagation. The preconditions guard against a change of owner since it was
    /// checked.
    Delete {
        identity: Identity,
        version: String,
        /// Precondition.
        uid: String,
        /// Precondition.
        resource_version: String,
        /// Whether its dependents are orphaned instead of deleted.
        orphan: bool,
    },
    /// Applies a JSON merge patch (RFC 7386), provided that the object has not changed since it was read.
    Patch {
        identity: Identity,
        version: String,
        /// Precondition.
        uid: String,
        /// Precondition.
        resource_version: String,
        /// The patch, without the preconditions.
        patch: Json,
    },
    /// Lists whole objects of a kind, [`proto_model::limits::LIST_PAGES_MAX`] pages at most.
    List {
        kind: Kind,
        /// Empty for all namespaces.
        namespace: String,
        /// Empty for any name.
        name: String,
        /// Labels that must match.
        labels: BTreeMap<String, String>,
    },
    /// Runs the inner request while impersonating a service account.
    As(ServiceAccount, Box<Self>),
    /// Creates a namespace if it is missing. An existing one is left unchanged.
    EnsureNamespace(String),
    /// Scans for foreign objects that deleting a Namespace or CRD would also delete. Lists the metadata of every
    /// deletable kind, or of the kind that the CRD defines, and stops at the first page with a foreign object.
    Contents {
        /// A Namespace or a CustomResourceDefinition.
        of: Identity,
        /// The uids of all inventoried objects. They and their dependents are not foreign.
        inventoried: Arc<BTreeSet<String>>,
    },
}

/// The result of an [`Op`].
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The kind exists.
    Discovered {
        namespaced: bool,
    },
    /// `None` if the object does not exist.
    Got(Option<Live>),
    /// The object after the apply (or as it would be, for a dry-run).
    Applied(Live),
    /// The deletion was accepted, or the object was already gone.
    Deleted,
    /// The object after the patch.
    Patched(Live),
    Listed(Vec<Arc<Json>>),
    NamespaceReady,
    Contents(Contents),
    Failed(Failure),
}

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub reason: Reason,
    /// For Forbidden, includes the verb, resource and account. Never includes object content.
    pub message: String,
    /// The API server's `Retry-After`.
    pub retry_after_millis: Option<u64>,
}

/// The class of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// 400 or 422: the object is invalid. This includes changes to immutable fields.
    Invalid,
    /// 403 from RBAC or an admission policy.
    Forbidden,
    /// 403 from a resource quota.
    Quota,
    /// The kind does not exist (yet).
    NoSuchKind,
    /// The namespace does not exist (yet).
    NoSuchNamespace,
    /// The namespace is terminating.
    Terminating,
    /// 409: a conflict, or a failed uid precondition.
    Conflict,
    /// The record to overwrite was deleted by another client.
    Gone,
    /// There is no space for a ledger record. Neither it nor any later record of that write was stored.
    NoRoom,
    /// 401.
    Unauthorized,
    /// An admission webhook is unreachable.
    Webhook,
    /// 429.
    Throttled,
    /// 5xx.
    Server,
    /// No response: the connection was refused, was closed or timed out.
    Unreachable,
}

impl Reason {
    /// True if retrying will not help.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Invalid | Self::Forbidden)
    }
}

/// One entry of the owner annotation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct OwnerMark {
    pub hub: String,
    /// Full name of the bundle.
    pub bundle: String,
    /// Incarnation of the cluster.
    pub incarnation: u64,
}

/// The parts of a live object that the spoke uses.
#[derive(Clone, Debug, PartialEq)]
pub struct Live {
    pub identity: Identity,
    /// API version at which it was read.
    pub version: String,
    pub uid: String,
    pub resource_version: String,
    pub deleting: bool,
    pub finalizers: Vec<String>,
    /// The entries of the owner annotation; empty if it is missing or invalid.
    pub owners: Vec<OwnerMark>,
    /// For each `drover/` field manager that owns fields, a digest of its field set (managedFields with operation
    /// Apply).
    pub managed: BTreeMap<String, Digest>,
    /// Whether an annotation on the object disables reconciliation.
    pub reconcile_disabled: bool,
    /// The prune policy in its annotations.
    pub prune: Prune,
    /// Whether an autoscaler set its replicas.
    pub scaled: bool,
    /// Whether a deployment tool, such as kubectl or Helm, shares ownership of fields with a bundle.
    pub has_shared_fields: bool,
    /// Whether a bundle owns `spec.replicas`.
    pub owns_replicas: bool,
    /// Fields that were set with kubectl and that no bundle owns.
    pub manual_fields: Vec<FieldPath>,
    /// The hook run that created it.
    pub hook_run: Option<String>,
    /// The last field manager other than Drover to write to it.
    pub changed_by: Option<String>,
    /// Whether its kind has a status subresource. Set in responses to Get and Apply; always `false` from watches and
    /// lists.
    pub has_status: bool,
    /// The whole object; `None` if only metadata was read.
    pub object: Option<Arc<Json>>,
}

/// A field, as the steps of `managedFields`: `f:NAME` for a key, `k:{…}` for a list item.
pub type FieldPath = Vec<String>;

impl Live {
    /// Parses an object returned by the API server. `kind` is passed separately because metadata watches do not report
    /// it.
    /// `object` is the whole object, if that was read.
    #[must_use]
    pub fn read(kind: &Kind, metadata: &Json, object: Option<Arc<Json>>) -> Self {
        let text = |key: &str| metadata.get(key).and_then(Json::as_str).unwrap_or_default().to_owned();
        let marks = metadata.get("annotations").and_then(|a| a.get(OWNER_ANNOTATION));
        Self {
            identity: Identity { kind: kind.kind.clone(), namespace: text("namespace"), name: text("name") },
            version: kind.version.clone(),
            uid: text("uid"),
            resource_version: text("resourceVersion"),
            deleting: metadata.get("deletionTimestamp").is_some_and(|time| !time.is_null()),
            finalizers: items(metadata, "finalizers").filter_map(|name| name.as_str().map(Into::into)).collect(),
            owners: marks.and_then(Json::as_str).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default(),
            managed: digests(metadata),
            reconcile_disabled: annotations::is_reconcile_disabled(metadata),
            prune: prune(metadata),
            scaled: scaler::is_autoscaled(metadata),
            has_shared_fields: managed_fields::has_shared_fields(metadata),
            owns_replicas: managed_fields::is_owned_by_bundle(metadata, &["f:spec", "f:replicas"]),
            manual_fields: crate::object::manual_fields::find(metadata),
            hook_run: metadata["annotations"][proto_model::hook::RUN].as_str().map(str::to_owned),
            changed_by: competing_manager::last_writer(metadata),
            has_status: false,
            object,
        }
    }

    #[must_use]
    pub fn with_status(self, has_status: bool) -> Self {
        Self { has_status, ..self }
    }
}

fn items<'a>(metadata: &'a Json, key: &str) -> impl Iterator<Item = &'a Json> {
    metadata.get(key).and_then(Json::as_array).into_iter().flatten()
}

/// Uses only metadata, because many kinds are watched by metadata alone.
fn prune(metadata: &Json) -> Prune {
    let known = |map: &str| -> Map<String, Json> {
        annotations::POLICY_ANNOTATIONS
            .iter()
            .filter_map(|name| Some(((*name).to_owned(), metadata.get(map)?.get(name)?.clone())))
            .collect()
    };
    let (annotations, labels) = (known("annotations"), known("labels"));
    if annotations.is_empty() && labels.is_empty() {
        return Prune::default();
    }
    ObjectPolicy::read_live(&json!({"metadata": {"annotations": annotations, "labels": labels}})).prune
}

/// Digests the field set of each Drover manager. Just after an API version change a manager has one entry per version;
/// those are combined.
fn digests(metadata: &Json) -> BTreeMap<String, Digest> {
    let mut sets: BTreeMap<String, BTreeSet<Digest>> = BTreeMap::new();
    for entry in items(metadata, "managedFields") {
        let text = |key: &str| entry.get(key).and_then(Json::as_str).unwrap_or_default();
        let fields = entry.get("fieldsV1").filter(|f| f.as_object().is_some_and(|f| !f.is_empty()));
        let manager = text("manager");
        let ours = manager.starts_with("drover/") && text("operation") == "Apply";
        if let (true, Some(fields)) = (ours, fields) {
            sets.entry(manager.into()).or_default().insert(Digest::of_json(fields));
        }
    }
    let fold = |digests: BTreeSet<Digest>| match digests.first() {
        Some(only) if digests.len() == 1 => *only,
        _ => Digest::of_parts(digests.iter().map(|digest| &digest.0[..])),
    };
    sets.into_iter().map(|(manager, digests)| (manager, fold(digests))).collect()
}

/// A watch event.
#[derive(Clone, Debug, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "nearly all values are `Seen`, so a box would only add allocations")]
pub enum Observation {
    /// An object was added or changed.
    Seen(Live),
    /// An object was deleted or lost our label. Read it before acting on this.
    Gone {
        identity: Identity,
        /// Its last known uid.
        uid: String,
    },
    /// The initial list of a kind is complete. Any object not seen since the last `Restarted` of that kind does not
    /// exist.
    Listed(Kind),
    /// The watch of a kind restarted. Its objects follow, and then `Listed`.
    Restarted(Kind),
    /// The watch failed. The backend keeps retrying.
    Lost { kind: Kind, failure: Failure },
}

/// How much of each object a watch receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Depth {
    /// Metadata only, which is enough to detect drift.
    Metadata,
    /// Whole objects: for kinds whose health is read from their status.
    Whole,
}

/// A write to the ledger. Puts run in order, each durable before the next, followed by the deletes. After a failure, a
/// prefix of these operations has taken effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Write {
    /// Keys and contents. Keys consist of lower-case letters, digits, `-`, `.` and `/`.
    pub puts: Vec<(String, Vec<u8>)>,
    /// Keys to delete; a missing record is not an error.
    pub deletes: Vec<String>,
}

/// Receives watch events. Must never block.
pub type Sink = Arc<dyn Fn(Observation) + Send + Sync>;

/// A cluster, real or in memory. Watches carry only objects with [`OWNER_LABEL`].
pub trait Cluster: Send + Sync + 'static {
    /// uid of the namespace `kube-system`.
    fn uid(&self) -> ClusterFuture<'_, Result<String, Failure>>;

    /// Executes one request.
    fn execute(&self, op: Op) -> ClusterFuture<'_, Outcome>;

    /// Sets the kinds to watch. Existing watches of those kinds continue, and all others stop. Every call passes the
    /// same `sink`.
    fn watch(&self, kinds: BTreeMap<Kind, Depth>, sink: Sink);

    /// Reads all records of the ledger.
    fn load(&self) -> ClusterFuture<'_, Result<BTreeMap<String, Vec<u8>>, Failure>>;

    /// Writes ledger records durably. If another client changed or deleted a record since this backend last read or
    /// wrote it, fails with [`Reason::Conflict`], and the ledger must be reloaded. If the records were deleted and not
    /// replaced, fails with [`Reason::Gone`], and all of them must be written again.
    fn store(&self, write: Write) -> ClusterFuture<'_, Result<(), Failure>>;

    /// The reason that ledger records are spilled to the volume instead of stored in the cluster; empty if none are.
    fn ledger_spill_reason(&self) -> String {
        String::new()
    }

    /// Acquires or renews the Lease in [`SYSTEM_NAMESPACE`] for `secs` seconds. Returns `Ok(false)` while another
    /// holder's lease is valid. With `secs` 0, releases the Lease if `holder` has it, so that the next spoke acquires
    /// it immediately.
    fn lease(&self, holder: String, secs: u32) -> ClusterFuture<'_, Result<bool, Failure>>;

    /// The listable kinds, used to find owned objects when the ledger is lost.
    fn kinds(&self) -> ClusterFuture<'_, Result<BTreeSet<Kind>, Failure>>;

    /// The metadata of all objects of a kind that have [`OWNER_LABEL`].
    fn owned(&self, kind: Kind) -> ClusterFuture<'_, Result<Vec<Live>, Failure>>;

    /// Records a Kubernetes Event, best effort.
    fn record_event(&self, event: KubeEvent) -> ClusterFuture<'_, Result<(), Failure>> {
        drop(event);
        Box::pin(async { Ok(()) })
    }

    /// Writes the ConfigMap [`STATUS_NAME`], best effort.
    fn publish_status(&self, data: BTreeMap<String, String>) -> ClusterFuture<'_, Result<(), Failure>> {
        drop(data);
        Box::pin(async { Ok(()) })
    }
}

/// The result of a search for objects with [`OWNER_LABEL`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Marked {
    /// The matching objects, metadata only.
    pub found: Vec<Live>,
    /// Kinds that could not be listed. They may or may not have matching objects.
    pub unlisted: BTreeMap<Kind, Failure>,
}

/// Searches for objects with [`OWNER_LABEL`] in the kinds in `only`, or in all kinds if that is empty. Fails only if
/// discovery fails.
pub async fn marked(cluster: &dyn Cluster, only: BTreeSet<Kind>) -> Result<Marked, Failure> {
    let kinds = if only.is_empty() { cluster.kinds().await? } else { only };
    let mut marked = Marked::default();
    for kind in kinds {
        match cluster.owned(kind.clone()).await {
            Ok(objects) => marked.found.extend(objects),
            Err(failure) if failure.reason == Reason::NoSuchKind => {}
            Err(failure) => drop(marked.unlisted.insert(kind, failure)),
        }
    }
    Ok(marked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_prune_and_reconcile_annotations_from_metadata() {
        let kind = Kind { kind: GroupKind::of("v1", "Secret"), version: "v1".into() };
        let policy_of = |annotations: Json| {
            let live = Live::read(&kind, &json!({"name": "n", "annotations": annotations}), None);
            (live.prune, live.reconcile_disabled)
        };
        assert_eq!(policy_of(Json::Null), (Prune::Delete, false));
        assert_eq!(policy_of(json!({"drover.dev/prune": "keep", "other": "x"})), (Prune::Keep, false));
        assert_eq!(policy_of(json!({"helm.sh/resource-policy": "keep"})), (Prune::Keep, false));
        assert_eq!(policy_of(json!({"drover.dev/reconcile": "disabled"})), (Prune::Delete, true));
    }
}
