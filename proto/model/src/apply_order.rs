//! The order in which a bundle's objects are applied, shared by the spoke and `drover render`.

use serde_json::Value as Json;

use crate::annotations::HOOK_ORDER_OFFSET;
use crate::{GroupKind, Identity, object};

/// Annotation that sets an object's stage within its bundle: an integer, 0 by default.
pub const ORDER_ANNOTATION: &str = "drover.dev/order";
/// Argo CD's equivalent of [`ORDER_ANNOTATION`].
pub const SYNC_WAVE_ANNOTATION: &str = "argocd.argoproj.io/sync-wave";

/// The major steps of an apply, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    Namespaces,
    Definitions,
    /// Ordinary objects, and the hooks that run before them.
    Main,
    /// Admission webhooks and policies without an order annotation.
    Webhooks,
    /// Hooks that run after everything else.
    PostHooks,
}

/// An object's sort key. Objects with equal keys are applied concurrently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub class: Class,
    /// The order annotation, or 0 in classes that ignore it.
    pub order: i32,
    /// The kind's place among objects of the same order.
    pub rank: u8,
}

/// The position of an object with this kind and order annotation.
#[must_use]
pub fn position(kind: &GroupKind, order: i32) -> Position {
    let (class, order) = match (kind.group.as_str(), kind.kind.as_str()) {
        ("", "Namespace") => (Class::Namespaces, 0),
        ("apiextensions.k8s.io", "CustomResourceDefinition") => (Class::Definitions, 0),
        _ if is_admission(kind) && (order == 0 || order.saturating_abs() >= HOOK_ORDER_OFFSET / 2) => {
            (Class::Webhooks, 0)
        }
        _ if order >= HOOK_ORDER_OFFSET / 2 => (Class::PostHooks, order),
        _ => (Class::Main, order),
    };
    Position { class, order, rank: rank(kind) }
}

/// Sorts manifests into apply order, keeping the given order among equals. An invalid annotation counts as 0.
pub fn sort(manifests: &mut [Json]) {
    manifests.sort_by_cached_key(position_of);
}

#[must_use]
pub fn position_of(manifest: &Json) -> Position {
    let names = [ORDER_ANNOTATION, SYNC_WAVE_ANNOTATION];
    let annotation = names.into_iter().find_map(|name| object::annotation(manifest, name));
    let order = annotation.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
    let field = |name: &str| manifest.get(name).and_then(Json::as_str).unwrap_or_default();
    let found = position(&GroupKind::of(field("apiVersion"), field("kind")), order);
    let is_explicit_zero = annotation.is_some() && order == 0;
    if found.class == Class::Webhooks && is_explicit_zero { Position { class: Class::Main, ..found } } else { found }
}

#[must_use]
pub fn is_admission(kind: &GroupKind) -> bool {
    kind.group == "admissionregistration.k8s.io"
}

/// Whether the author put `earlier` before `later`, so that admission may accept the second only after the first.
///
/// A hook Job and its account do not count: they come with every release of a chart, which would never fail its preflight.
#[must_use]
pub fn is_declared_before(earlier: (&GroupKind, i32), later: (&GroupKind, i32)) -> bool {
    let runs_hook = |(kind, order): (&GroupKind, i32)| {
        let is_account = kind.is("", "ServiceAccount") || kind.group == "rbac.authorization.k8s.io";
        order.saturating_abs() >= HOOK_ORDER_OFFSET / 2 && (is_account || kind.is("batch", "Job") || kind.is("", "Pod"))
    };
    let [first, second] = [earlier, later].map(|(kind, order)| position(kind, order));
    first < second && first.order < second.order && !runs_hook(earlier) && !runs_hook(later)
}

/// Kinds share a rank when none of them needs another to exist first.
fn rank(kind: &GroupKind) -> u8 {
    match (kind.group.as_str(), kind.kind.as_str()) {
        ("scheduling.k8s.io" | "storage.k8s.io" | "node.k8s.io" | "policy", _)
        | ("networking.k8s.io", "NetworkPolicy" | "IngressClass")
        | (
            "",
            "ResourceQuota"
            | "LimitRange"
            | "ServiceAccount"
            | "Secret"
            | "ConfigMap"
            | "PersistentVolume"
            | "PersistentVolumeClaim",
        )
        | ("rbac.authorization.k8s.io", "Role" | "ClusterRole") => 0,
        ("rbac.authorization.k8s.io", _) | ("", "Service") => 1,
        ("", "Pod" | "ReplicationController") | ("apps" | "autoscaling", _) => 2,
        ("batch", _) => 3,
        ("networking.k8s.io", _) | ("apiregistration.k8s.io", _) => 4,
        _ if is_admission(kind) => 6,
        _ => 5,
    }
}

/// Whether the API server may reject `object` only because `other`, which comes earlier in the order, has not been
/// applied yet.
#[must_use]
pub fn may_depend_on(object: &Identity, other: &Identity) -> bool {
    if other.kind.is("apiextensions.k8s.io", "CustomResourceDefinition") {
        let group = other.name.split_once('.').map_or("", |(_, group)| group);
        return object.kind.group == group;
    }
    if other.kind.is("", "Namespace") {
        return object.namespace == other.name;
    }
    let is_any_of = |kind: &GroupKind, all: &[(&str, &str)]| all.iter().any(|(group, name)| kind.is(group, name));
    match (object.kind.group.as_str(), object.kind.kind.as_str()) {
        ("rbac.authorization.k8s.io", _) => is_any_of(
            &other.kind,
            &[("rbac.authorization.k8s.io", "Role"), ("rbac.authorization.k8s.io", "ClusterRole")],
        ),
        ("", "Pod") => is_any_of(
            &other.kind,
            &[
                ("", "ServiceAccount"),
                ("", "LimitRange"),
                ("scheduling.k8s.io", "PriorityClass"),
                ("node.k8s.io", "RuntimeClass"),
            ],
        ),
        ("", "PersistentVolumeClaim") => {
            is_any_of(&other.kind, &[("", "LimitRange"), ("storage.k8s.io", "StorageClass")])
        }
        _ => false,
    }
}
