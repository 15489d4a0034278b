//! Live objects and API failures, as the spoke sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::annotations::{self, Prune};
use proto_model::{Digest, GroupKind, Identity, ObjectPolicy};
use serde_json::{Map, Value as Json, json};

use super::{competing_manager, managed_fields, scaler};

/// Label on every object that Drover owns: a hash of hub id, source and bundle, 16 hexadecimal
/// digits.
pub const OWNER_LABEL: &str = "drover.dev/owner";

/// Annotation on every object that Drover owns: JSON of a list of [`OwnerMark`].
pub const OWNER_ANNOTATION: &str = "drover.dev/owned-by";

/// A kind at one API version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Kind {
    pub kind: GroupKind,
    /// Version within the group, such as `v1`.
    pub version: String,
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
    /// Whether an admission webhook or policy denied the request. These choose their own status code.
    pub is_admission_denial: bool,
    pub admission: Option<Box<Admission>>,
}

/// The admission webhook or policy that denied a request, or could not be called for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    Webhook(String),
    /// `kind` is that of the policy.
    Policy {
        kind: &'static str,
        name: String,
        binding: String,
    },
}

impl Failure {
    #[must_use]
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into(), retry_after_millis: None, is_admission_denial: false, admission: None }
    }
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
    /// The UIDs in its `ownerReferences`.
    pub owner_uids: Box<[String]>,
    /// The entries of the owner annotation; empty if it is missing or invalid.
    pub owners: Vec<OwnerMark>,
    /// For each `drover/` field manager that owns fields, a digest of its field set (managedFields with operation
    /// Apply).
    pub managed: BTreeMap<String, Digest>,
    /// Set if an annotation on the object disables reconciliation: the message that names it.
    pub reconcile_disabled: Option<Box<str>>,
    /// The prune policy in its annotations.
    pub prune: Prune,
    /// Whether an autoscaler set its replicas.
    pub scaled: bool,
    /// Whether a deployment tool, such as kubectl or Helm, shares ownership of fields with a bundle.
    pub has_shared_fields: bool,
    /// For a webhook configuration, the names of its webhooks.
    pub webhooks: Box<[String]>,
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
            owner_uids: owner_uids(metadata),
            owners: marks.and_then(Json::as_str).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default(),
            managed: digests(metadata),
            reconcile_disabled: disabled_message(metadata),
            prune: prune(metadata),
            scaled: scaler::is_autoscaled(metadata),
            has_shared_fields: managed_fields::has_shared_fields(metadata),
            webhooks: webhook_names(metadata),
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

pub(crate) fn owner_uids(metadata: &Json) -> Box<[String]> {
    items(metadata, "ownerReferences").filter_map(|owner| owner["uid"].as_str().map(Into::into)).collect()
}

/// Flagger marks the objects that it controls, so that Flux leaves them alone. Drover keeps Flagger's fields by itself, and
/// must still update the rest.
pub(crate) fn disabled_message(metadata: &Json) -> Option<Box<str>> {
    if !annotations::is_reconcile_disabled(metadata) {
        return None;
    }
    for (map, noun) in [("annotations", "annotation"), ("labels", "label")] {
        for (key, value) in metadata[map].as_object().into_iter().flatten() {
            let mut flagger = managed_fields::entries_of(metadata).filter(|entry| entry.manager() == "flagger");
            let is_from_flagger = flagger.any(|entry| {
                entry
                    .fields()
                    .is_some_and(|fields| fields["f:metadata"][format!("f:{map}")][format!("f:{key}")].is_object())
            });
            if !is_from_flagger && annotations::is_reconcile_disabled(&json!({map: {key: value}})) {
                let value = value.as_str().unwrap_or_default().trim();
                return Some(format!("is not reconciled because it has the {noun} {key}: {value}").into());
            }
        }
    }
    None
}

/// From `managedFields`, because webhook configurations are watched by metadata alone.
fn webhook_names(metadata: &Json) -> Box<[String]> {
    let sets = items(metadata, "managedFields").filter_map(|entry| entry["fieldsV1"]["f:webhooks"].as_object());
    let keys = sets.flat_map(Map::keys).filter_map(|step| serde_json::from_str::<Json>(step.strip_prefix("k:")?).ok());
    keys.filter_map(|key| Some(key["name"].as_str()?.to_owned())).collect()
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

/// How much of each object a watch receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Depth {
    /// Metadata only, which is enough to detect drift.
    Metadata,
    /// Whole objects: for kinds whose health is read from their status.
    Whole,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_prune_and_reconcile_annotations_from_metadata() {
        let kind = Kind { kind: GroupKind::of("v1", "Secret"), version: "v1".into() };
        let policy_of = |annotations: Json| {
            let live = Live::read(&kind, &json!({"name": "n", "annotations": annotations}), None);
            (live.prune, live.reconcile_disabled.is_some())
        };
        assert_eq!(policy_of(Json::Null), (Prune::Delete, false));
        assert_eq!(policy_of(json!({"drover.dev/prune": "keep", "other": "x"})), (Prune::Keep, false));
        assert_eq!(policy_of(json!({"helm.sh/resource-policy": "keep"})), (Prune::Keep, false));
        assert_eq!(policy_of(json!({"drover.dev/reconcile": "disabled"})), (Prune::Delete, true));
    }

    #[test]
    fn names_the_mark_that_disables_reconciliation_unless_flagger_has_left_it() {
        let flux = "kustomize.toolkit.fluxcd.io/reconcile";
        let marked_by = |manager: &str| {
            let fields = json!({"f:metadata": {"f:annotations": {format!("f:{flux}"): {}}}});
            let entry = json!({"manager": manager, "operation": "Update", "fieldsV1": fields});
            json!({"annotations": {flux: "disabled"}, "managedFields": [entry]})
        };
        let named = format!("is not reconciled because it has the annotation {flux}: disabled");
        assert_eq!(disabled_message(&marked_by("kubectl-annotate")), Some(named.into()));
        let mut metadata = marked_by("flagger");
        assert_eq!(disabled_message(&metadata), None);
        metadata["annotations"][annotations::RECONCILE] = "disabled".into();
        assert!(disabled_message(&metadata).is_some_and(|message| message.contains(annotations::RECONCILE)));
    }
}
