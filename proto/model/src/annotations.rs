//! Parses the annotations that control how an object is applied and pruned.
//!
//! The hub and the spoke share this one parser, so the deletion guard counts exactly what the spoke will delete. The
//! equivalent Helm, Argo CD and Flux annotations are honoured too.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::stored::is_default;
use crate::{GroupKind, assign, object};

/// Selects the [`Prune`] policy.
pub const PRUNE: &str = "drover.dev/prune";
/// With `createOnly`, the object is created but never updated.
pub const APPLY: &str = "drover.dev/apply";
/// Selects the [`Replace`] policy.
pub const REPLACE: &str = "drover.dev/replace";
/// When to delete a finished hook: `succeeded`, `failed`, or both, separated by a comma.
pub const HOOK_DELETE: &str = "drover.dev/hook-delete";
/// On a live object, `disabled` stops Drover from changing it.
pub const RECONCILE: &str = "drover.dev/reconcile";

/// On a webhook configuration, `false`: create it without waiting for its Service.
pub const WAIT_FOR_ENDPOINTS: &str = "drover.dev/wait-for-endpoints";
/// `"true"` on a Service that a release may leave without endpoints, or a DaemonSet that it may leave without nodes.
pub const ALLOW_EMPTY: &str = "drover.dev/allow-empty";

/// Offset of the `drover.dev/order` of pre hooks (negative) and post hooks (positive) from that of ordinary objects.
pub const HOOK_ORDER_OFFSET: i32 = 1_000_000;

const HELM_POLICY: &str = "helm.sh/resource-policy";
const ARGO_OPTIONS: &str = "argocd.argoproj.io/sync-options";
const FLUX_PRUNE: &str = "kustomize.toolkit.fluxcd.io/prune";
const FLUX_APPLY: &str = "kustomize.toolkit.fluxcd.io/ssa";
const FLUX_FORCE: &str = "kustomize.toolkit.fluxcd.io/force";
const FLUX_RECONCILE: &str = "kustomize.toolkit.fluxcd.io/reconcile";

/// Every annotation that [`ObjectPolicy::read`] reads.
pub const POLICY_ANNOTATIONS: [&str; 9] =
    [PRUNE, APPLY, REPLACE, HOOK_DELETE, HELM_POLICY, ARGO_OPTIONS, FLUX_PRUNE, FLUX_APPLY, FLUX_FORCE];

/// A file that keeps an object from being deleted has one of these in its text.
pub const KEEP_WORDS: [&str; 8] =
    [PRUNE, HELM_POLICY, FLUX_PRUNE, "Prune=false", "Delete=false", "Prune=confirm", "Delete=confirm", "onRemoval"];

/// How to prune an object that was removed from its bundle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Prune {
    /// Delete it once the new objects are Healthy.
    #[default]
    Delete,
    /// Delete it before the new objects are applied, for example to free a port or a volume.
    First,
    /// Delete it only after an operator approves.
    Confirm,
    /// Leave it in the cluster without an owner.
    Keep,
}

/// How to handle a change to an immutable field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Replace {
    /// Report the error and leave the object unchanged.
    Never,
    /// Delete and recreate the object.
    Recreate,
    /// Recreate the object but orphan its dependents (pods), so that the new object adopts them.
    Orphan,
}

/// Per-object apply and prune options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectPolicy {
    #[serde(default, skip_serializing_if = "is_default")]
    pub prune: Prune,
    #[serde(default, skip_serializing_if = "is_default")]
    pub create_only: bool,
    /// `None` selects the default for the object's kind.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replace: Option<Replace>,
    /// Delete this hook after it succeeds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delete_succeeded: bool,
    /// Delete this hook after it fails.
    #[serde(default, skip_serializing_if = "is_default")]
    pub delete_failed: bool,
}

/// A Drover annotation with an unknown value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("annotation {annotation}: invalid value {value:?}; expected one of: {known}")]
pub struct InvalidAnnotation {
    pub annotation: &'static str,
    pub value: String,
    /// The valid values, separated by commas.
    pub known: &'static str,
}

impl ObjectPolicy {
    /// Parses a manifest's annotations. Drover's take precedence; among those of other tools, the safest wins.
    pub fn read(manifest: &Json) -> Result<Self, InvalidAnnotation> {
        let own = |name| object::annotation(manifest, name);
        let bad =
            |annotation, value: &str, known| Err(InvalidAnnotation { annotation, value: value.to_owned(), known });
        let foreign = Self::from_other_tools(manifest);
        let prune = match own(PRUNE) {
            None => foreign.prune,
            Some("keep") => Prune::Keep,
            Some("confirm") => Prune::Confirm,
            Some("first") => Prune::First,
            Some(value) => return bad(PRUNE, value, "keep, confirm, first"),
        };
        let create_only = match own(APPLY) {
            None => foreign.create_only,
            Some("createOnly") => true,
            Some(value) => return bad(APPLY, value, "createOnly"),
        };
        let replace = match own(REPLACE) {
            None => foreign.replace,
            Some("never") => Some(Replace::Never),
            Some("recreate") => Some(Replace::Recreate),
            Some("orphan") => Some(Replace::Orphan),
            Some(value) => return bad(REPLACE, value, "never, recreate, orphan"),
        };
        let (mut delete_succeeded, mut delete_failed) = (false, false);
        for expected in own(HOOK_DELETE).into_iter().flat_map(|value| value.split(',')) {
            match expected.trim() {
                "succeeded" => delete_succeeded = true,
                "failed" => delete_failed = true,
                value => return bad(HOOK_DELETE, value, "succeeded, failed"),
            }
        }
        Ok(Self { prune, create_only, replace, delete_succeeded, delete_failed })
    }

    fn from_other_tools(manifest: &Json) -> Self {
        let has_value = |name, expected: &str| {
            object::annotation(manifest, name).is_some_and(|value| value_matches(value, expected))
        };
        // Flux accepts each of its keys as a label too.
        let flux = |name, expected| {
            has_value(name, expected)
                || object::label(manifest, name).is_some_and(|value| value_matches(value, expected))
        };
        let options = object::annotation(manifest, ARGO_OPTIONS).unwrap_or_default();
        let has = |option: &str| options.split(',').any(|item| value_matches(item, option));
        let prune = if has_value(HELM_POLICY, "keep")
            || flux(FLUX_PRUNE, "disabled")
            || has("Prune=false")
            || has("Delete=false")
        {
            Prune::Keep
        } else if has("Prune=confirm") || has("Delete=confirm") {
            Prune::Confirm
        } else {
            Prune::Delete
        };
        // `Replace=true` alone means `kubectl replace`, which deletes nothing.
        let is_replaced = has("Force=true") || flux(FLUX_FORCE, "enabled");
        Self {
            prune,
            create_only: flux(FLUX_APPLY, "IfNotPresent"),
            replace: is_replaced.then_some(Replace::Recreate),
            ..Self::default()
        }
    }

    /// Parses a live object's annotations, which may ask for more protection than Git does. If a Drover annotation is
    /// invalid, only those of other tools are used.
    #[must_use]
    pub fn read_live(object: &Json) -> Self {
        Self::read(object).unwrap_or_else(|_| Self::from_other_tools(object))
    }

    /// The effective [`Replace`] policy. Protected kinds are never replaced, because that would delete data or other
    /// objects.
    #[must_use]
    pub fn replace_policy(&self, kind: &GroupKind) -> Replace {
        if assign::is_protected(kind) {
            return Replace::Never;
        }
        let by_kind = if is_recreated_by_default(kind) { Replace::Recreate } else { Replace::Never };
        self.replace.unwrap_or(by_kind)
    }
}

/// Whether a live object's metadata disables reconciliation.
#[must_use]
pub fn is_reconcile_disabled(metadata: &Json) -> bool {
    let has_value = |map: &str, name: &str, expected| {
        metadata[map][name].as_str().is_some_and(|value| value_matches(value, expected))
    };
    let flux = |map| has_value(map, FLUX_RECONCILE, "disabled") || has_value(map, FLUX_APPLY, "Ignore");
    has_value("annotations", RECONCILE, "disabled") || flux("annotations") || flux("labels")
}

/// Whether a kind is recreated by default when an immutable field changes. The manifest fully restores these kinds.
#[must_use]
pub fn is_recreated_by_default(kind: &GroupKind) -> bool {
    kind.is("batch", "Job")
        || kind.is("rbac.authorization.k8s.io", "RoleBinding")
        || kind.is("rbac.authorization.k8s.io", "ClusterRoleBinding")
}

fn value_matches(value: &str, expected: &str) -> bool {
    value.trim().eq_ignore_ascii_case(expected)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use serde_json::json;

    use super::*;

    fn with(annotations: &[(&str, &str)]) -> Json {
        let annotations: Json = annotations.iter().map(|(name, value)| ((*name).to_owned(), json!(value))).collect();
        json!({"metadata": {"name": "x", "annotations": annotations}})
    }

    #[test]
    fn honours_annotations_of_other_tools() {
        let prune = |name, value| ObjectPolicy::read(&with(&[(name, value)])).unwrap().prune;
        assert_eq!(prune(PRUNE, "keep"), Prune::Keep);
        assert_eq!(prune(PRUNE, "confirm"), Prune::Confirm);
        assert_eq!(prune(PRUNE, "first"), Prune::First);
        assert_eq!(prune(HELM_POLICY, "keep"), Prune::Keep);
        assert_eq!(prune(ARGO_OPTIONS, "Validate=false, Prune=false"), Prune::Keep);
        assert_eq!(prune(ARGO_OPTIONS, "Delete=confirm"), Prune::Confirm);
        assert_eq!(prune(FLUX_PRUNE, "disabled"), Prune::Keep);
        assert_eq!(prune(FLUX_PRUNE, "enabled"), Prune::Delete);
        let replace = |name, value| ObjectPolicy::read(&with(&[(name, value)])).unwrap().replace;
        assert_eq!(replace(REPLACE, "orphan"), Some(Replace::Orphan));
        assert_eq!(replace(ARGO_OPTIONS, "Replace=true"), None);
        assert_eq!(replace(ARGO_OPTIONS, "Replace=true,Force=true"), Some(Replace::Recreate));
        let labelled = json!({"metadata": {"labels": {FLUX_PRUNE: "disabled", FLUX_FORCE: "enabled"}}});
        let labelled = ObjectPolicy::read(&labelled).unwrap();
        assert_eq!((labelled.prune, labelled.replace), (Prune::Keep, Some(Replace::Recreate)));
        assert_eq!(replace(FLUX_FORCE, "Enabled"), Some(Replace::Recreate));
        assert!(ObjectPolicy::read(&with(&[(APPLY, "createOnly")])).unwrap().create_only);
        assert!(ObjectPolicy::read(&with(&[(FLUX_APPLY, "IfNotPresent")])).unwrap().create_only);
        assert_eq!(ObjectPolicy::read(&json!({})).unwrap(), ObjectPolicy::default());
    }

    #[test]
    fn own_annotations_take_precedence_and_are_validated() {
        let both = with(&[(HELM_POLICY, "keep"), (PRUNE, "confirm")]);
        assert_eq!(ObjectPolicy::read(&both).unwrap().prune, Prune::Confirm);
        for name in [PRUNE, APPLY, REPLACE, HOOK_DELETE] {
            let bad = ObjectPolicy::read(&with(&[(name, "perhaps")])).unwrap_err();
            assert!(bad.to_string().contains(name), "{bad}");
        }
        // An invalid value on a live object is not the author's error, so it is ignored.
        let live = with(&[(PRUNE, "perhaps"), (HELM_POLICY, "keep")]);
        assert_eq!(ObjectPolicy::read_live(&live).prune, Prune::Keep);
    }

    #[test]
    fn parses_hook_delete_policy() {
        let deletes = |value| {
            let policy = ObjectPolicy::read(&with(&[(HOOK_DELETE, value)])).unwrap();
            (policy.delete_succeeded, policy.delete_failed)
        };
        assert_eq!(deletes("succeeded"), (true, false));
        assert_eq!(deletes("failed"), (false, true));
        assert_eq!(deletes("succeeded, failed"), (true, true));
        assert!(ObjectPolicy::read(&with(&[(HOOK_DELETE, "succeeded,")])).is_err());
    }

    #[test]
    fn never_replaces_protected_kinds() {
        let recreate = ObjectPolicy { replace: Some(Replace::Recreate), ..ObjectPolicy::default() };
        let kind = |api, kind| GroupKind::of(api, kind);
        assert_eq!(recreate.replace_policy(&kind("v1", "PersistentVolumeClaim")), Replace::Never);
        assert_eq!(recreate.replace_policy(&kind("v1", "Namespace")), Replace::Never);
        assert_eq!(recreate.replace_policy(&kind("apps/v1", "StatefulSet")), Replace::Recreate);
        assert_eq!(ObjectPolicy::default().replace_policy(&kind("apps/v1", "StatefulSet")), Replace::Never);
        assert_eq!(ObjectPolicy::default().replace_policy(&kind("batch/v1", "Job")), Replace::Recreate);
        let never = ObjectPolicy { replace: Some(Replace::Never), ..ObjectPolicy::default() };
        assert_eq!(never.replace_policy(&kind("batch/v1", "Job")), Replace::Never);
    }

    #[test]
    fn live_annotation_disables_reconciliation() {
        assert!(is_reconcile_disabled(&with(&[(RECONCILE, "disabled")])["metadata"]));
        assert!(is_reconcile_disabled(&with(&[(FLUX_RECONCILE, "disabled")])["metadata"]));
        assert!(!is_reconcile_disabled(&with(&[(FLUX_RECONCILE, "enabled")])["metadata"]));
        assert!(!is_reconcile_disabled(&json!({})));
    }
}
