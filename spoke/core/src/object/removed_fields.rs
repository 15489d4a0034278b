//! Finds the fields that Git has removed and that the stored object still has, because a mutating webhook has put them back.
//!
//! In the response to an apply, such a field looks like a default: it was not sent, and it has no manager. So only the fields
//! that the API server never defaults are followed. Outside its labels and annotations, a custom resource has none of those,
//! because its CRD can give any field a default.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use proto_model::GroupKind;
use serde_json::Value as Json;

use crate::object::ignore::{self, Path, Segment};
use crate::object::{field_rules, health, lost_fields};

/// In built-in kinds, neither these fields nor any below them have a default.
const WITHOUT_DEFAULTS: [&str; 24] = [
    "affinity",
    "annotations",
    "args",
    "automountServiceAccountToken",
    "binaryData",
    "command",
    "data",
    "dnsConfig",
    "envFrom",
    "hostAliases",
    "hostIPC",
    "hostNetwork",
    "hostPID",
    "imagePullSecrets",
    "labels",
    "name",
    "nodeSelector",
    "priorityClassName",
    "resources",
    "securityContext",
    "tolerations",
    "topologySpreadConstraints",
    "value",
    "volumeMounts",
];

/// The API server gives every Namespace this label.
const NAME_LABEL: &str = "/metadata/labels/kubernetes.io~1metadata.name";

/// The fields of a manifest that have no default. The spoke keeps one for each object, so it holds only sorted hashes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSet(Box<[u32]>);

impl FieldSet {
    pub(crate) fn of(kind: &GroupKind, object: &Json) -> Self {
        Self::from_hashes(fields(kind, object).into_iter().map(|(hash, _)| hash))
    }

    fn from_hashes(hashes: impl Iterator<Item = u32>) -> Self {
        Self(hashes.collect::<BTreeSet<_>>().into_iter().collect())
    }

    fn contains(&self, hash: u32) -> bool {
        self.0.binary_search(&hash).is_ok()
    }

    /// Updates a set of removed fields for a change of the manifest.
    pub(crate) fn add_removed(&mut self, old: &Self, new: &Self) {
        *self = Self::from_hashes(self.0.iter().chain(&old.0).copied().filter(|hash| !new.contains(*hash)));
    }

    /// Keeps the removed fields that an apply has stored again, and returns their JSON pointers.
    pub(crate) fn retain_restored(&mut self, kind: &GroupKind, apply: &Apply<'_>) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let Apply { sent, stored, manager, ignored } = *apply;
        let sent = Self::of(kind, sent);
        let maintained = field_rules::maintained_annotations(stored);
        let pointers = ignored.iter().chain(&maintained).map(String::as_str).chain([NAME_LABEL]);
        let skipped = Vec::from_iter(pointers.flat_map(|pointer| ignore::paths(stored, pointer)));
        let mut restored = fields(kind, stored);
        restored.retain(|(hash, path)| {
            self.contains(*hash)
                && !sent.contains(*hash)
                && !skipped.iter().any(|start| path.starts_with(start))
                && ignore::depth_owned_by_other(stored, stored, manager, path).is_none()
        });
        *self = Self::from_hashes(restored.iter().map(|(hash, _)| *hash));
        restored.iter().map(|(_, path)| lost_fields::pointer(path)).collect()
    }
}

/// An apply that has succeeded.
#[derive(Clone, Copy)]
pub(crate) struct Apply<'a> {
    pub(crate) sent: &'a Json,
    pub(crate) stored: &'a Json,
    pub(crate) manager: &'a str,
    /// JSON pointers.
    pub(crate) ignored: &'a [String],
}

/// The position of a value, in a form that does not depend on the order of lists.
#[derive(Clone, Default)]
struct Place {
    hasher: DefaultHasher,
    has_no_default: bool,
    /// Only its values identify such an item.
    is_in_unnamed_item: bool,
}

impl Place {
    fn field(&self, key: &str, value: &Json) -> Self {
        let mut place = self.clone();
        key.hash(&mut place.hasher);
        place.has_no_default |= WITHOUT_DEFAULTS.contains(&key) || key == "replicas" && value != 1;
        place
    }

    fn item(&self, item: &Json) -> Self {
        let mut place = self.clone();
        let name = item["name"].as_str();
        name.hash(&mut place.hasher);
        place.is_in_unnamed_item |= name.is_none();
        place
    }
}

fn fields(kind: &GroupKind, object: &Json) -> Vec<(u32, Path)> {
    // Pods and Jobs get generated values, and the schema of a CRD is large.
    let is_excluded = ["Pod", "Job", "CustomResourceDefinition"].contains(&kind.kind.as_str());
    let has_known_defaults = health::is_built_in(&kind.group) && !is_excluded;
    let mut found = Vec::new();
    for (key, value) in object.as_object().into_iter().flatten() {
        if key == "metadata" || has_known_defaults && key != "status" {
            collect(value, &Place::default().field(key, value), &mut vec![Segment::Key(key.clone())], &mut found);
        }
    }
    found
}

fn collect(value: &Json, place: &Place, path: &mut Path, found: &mut Vec<(u32, Path)>) {
    match value {
        Json::Object(map) => {
            for (key, child) in map {
                path.push(Segment::Key(key.clone()));
                collect(child, &place.field(key, child), path, found);
                path.pop();
            }
        }
        Json::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                path.push(Segment::Index(index));
                collect(item, &place.item(item), path, found);
                path.pop();
            }
        }
        _ if !place.has_no_default || value.is_null() || value == "" => {}
        _ => {
            let mut hasher = place.hasher.clone();
            if place.is_in_unnamed_item {
                value.to_string().hash(&mut hasher);
            }
            found.push((hasher.finish() as u32, path.clone()));
        }
    }
}
