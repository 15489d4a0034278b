//! The fields that somebody else may own, as one table. An update keeps their live values.

use std::collections::BTreeSet;

use proto_model::variant::Ignore;
use proto_model::{Identity, json_pointer};
use serde_json::Value as Json;

use crate::object::ignore::{self, REPLICAS};
use crate::object::progressive::Delegation;
use crate::object::target::Target;
use crate::object::{generated_keys, injected_ca, kept_values, lost_fields, platform_entries, upgrade_step};

struct Rule {
    /// The JSON pointers that it covers in a manifest. They are no manual drift, and an update reads the object first.
    fields: fn(&Desired<'_>) -> Vec<String>,
    /// Whether an update must read the object although the rule lists no field.
    needs_read: fn(&Known<'_>) -> bool,
    keep: fn(&mut Update<'_>),
}

const NOTHING: Rule = Rule { fields: |_| Vec::new(), needs_read: |_| false, keep: |_| {} };

const RULES: &[Rule] = &[
    // The Bundle's `ignore`.
    Rule {
        fields: |desired| ignored(desired.ignore, desired.identity, desired.manifest),
        needs_read: |known| known.ignore.iter().any(|rule| rule.may_select(known.identity)),
        keep: |update| update.left_alone.extend(ignored(update.ignore, update.identity, &update.manifest)),
    },
    // Generated keys of a Secret.
    Rule { fields: |desired| ignore::kept_data(desired.manifest).collect(), keep: keep_generated_keys, ..NOTHING },
    // An injected `caBundle`.
    Rule {
        fields: |desired| {
            injected_ca::fields(&desired.identity.kind, desired.manifest).iter().map(lost_fields::pointer).collect()
        },
        keep: |update| injected_ca::keep(&update.identity.kind, &mut update.manifest, update.live, update.manager),
        ..NOTHING
    },
    // The remains of `oc adm upgrade`.
    Rule {
        needs_read: |known| known.identity.kind.is("config.openshift.io", "ClusterVersion"),
        keep: |update| upgrade_step::clear_previous_update(&mut update.manifest, update.live),
        ..NOTHING
    },
    // The selectors that a Rollout or Canary sets.
    Rule { needs_read: |known| known.target.delegation.is_some(), keep: keep_delegated, ..NOTHING },
    // The namespaces that AKS excludes from a webhook.
    Rule {
        needs_read: |known| known.identity.kind.kind.ends_with("WebhookConfiguration"),
        keep: |update| platform_entries::keep_namespace_exclusions(&mut update.manifest, update.live),
        ..NOTHING
    },
    // The pull secret that OpenShift gives a ServiceAccount.
    Rule {
        needs_read: |known| known.identity.kind.is("", "ServiceAccount"),
        keep: |update| platform_entries::keep_pull_secret(&mut update.manifest, update.live),
        ..NOTHING
    },
    // Annotations that Kubernetes maintains, in an exported manifest.
    Rule {
        fields: |desired| maintained_annotations(desired.manifest),
        keep: |update| update.left_alone.extend(maintained_annotations(&update.manifest)),
        ..NOTHING
    },
    // Autoscaled replicas.
    Rule { needs_read: |known| known.may_be_autoscaled, keep: keep_replicas, ..NOTHING },
    // Values that the API server keeps by itself. Their change counts as a rejection.
    Rule { needs_read: |known| kept_values::may_keep(&known.identity.kind) && !known.is_applied, ..NOTHING },
];

/// An object as its bundle is planned.
pub(crate) struct Desired<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) manifest: &'a Json,
    pub(crate) ignore: &'a [Ignore],
}

/// An existing object before an update, without a request.
pub(crate) struct Known<'a> {
    pub(crate) identity: &'a Identity,
    pub(crate) target: &'a Target,
    pub(crate) ignore: &'a [Ignore],
    pub(crate) is_applied: bool,
    pub(crate) may_be_autoscaled: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Replicas {
    pub(crate) is_autoscaled: bool,
    /// Whether the bundle owns the field, or may get it from a previous owner.
    pub(crate) is_owned: bool,
}

struct Update<'a> {
    manifest: Json,
    /// Pointers of the fields that are omitted in the end, or sent with their live values if nobody else owns them.
    left_alone: BTreeSet<String>,
    identity: &'a Identity,
    live: &'a Json,
    manager: &'a str,
    ignore: &'a [Ignore],
    replicas: Replicas,
    delegation: Option<Delegation>,
}

pub(crate) fn fields(desired: &Desired<'_>) -> Vec<String> {
    RULES.iter().flat_map(|rule| (rule.fields)(desired)).collect()
}

pub(crate) fn need_live_object(known: &Known<'_>) -> bool {
    !known.target.ignored.is_empty()
        || known.target.has_upgrade_path
        || RULES.iter().any(|rule| (rule.needs_read)(known))
}

/// The manifest with which to update `live`.
pub(crate) fn keep(
    manifest: Json,
    identity: &Identity,
    live: &Json,
    manager: &str,
    ignore: &[Ignore],
    replicas: Replicas,
    delegation: Option<Delegation>,
) -> Json {
    let mut update =
        Update { manifest, left_alone: BTreeSet::new(), identity, live, manager, ignore, replicas, delegation };
    RULES.iter().for_each(|rule| (rule.keep)(&mut update));
    if update.left_alone.is_empty() {
        return update.manifest;
    }
    ignore::for_update(&update.manifest, live, manager, &update.left_alone.iter().map(String::as_str).collect())
}

fn ignored(rules: &[Ignore], identity: &Identity, manifest: &Json) -> Vec<String> {
    ignore::pointers(rules, identity, manifest).into_iter().map(str::to_owned).collect()
}

/// Unlike an ignored field, a generated key is created when the live Secret lacks it.
fn keep_generated_keys(update: &mut Update<'_>) {
    generated_keys::update_copies(&mut update.manifest, update.live);
    update
        .left_alone
        .extend(ignore::kept_data(&update.manifest).filter(|pointer| update.live.pointer(pointer).is_some()));
}

fn keep_delegated(update: &mut Update<'_>) {
    let pointer = update.delegation.and_then(|delegation| delegation.keep(&mut update.manifest, update.live));
    update.left_alone.extend(pointer.map(str::to_owned));
}

fn keep_replicas(update: &mut Update<'_>) {
    if !update.replicas.is_autoscaled {
        return;
    }
    update.left_alone.insert(REPLICAS.into());
    // Giving the field up before the autoscaler has written it would reset it to one.
    if let (Some(count), Some(Json::Object(spec))) = (update.live.pointer(REPLICAS), update.manifest.get_mut("spec"))
        && update.replicas.is_owned
    {
        spec.insert("replicas".into(), count.clone());
    }
}

pub(crate) fn maintained_annotations(manifest: &Json) -> Vec<String> {
    const PREFIXES: [&str; 9] = [
        "deployment.kubernetes.io/",
        "deprecated.daemonset.template.generation",
        "autoscaling.alpha.kubernetes.io/conditions",
        "autoscaling.alpha.kubernetes.io/current-metrics",
        "endpoints.kubernetes.io/last-change-trigger-time",
        "control-plane.alpha.kubernetes.io/leader",
        "volume.kubernetes.io/selected-node",
        "volume.kubernetes.io/storage-",
        "volume.beta.kubernetes.io/storage-provisioner",
    ];
    let keys = manifest["metadata"]["annotations"].as_object().into_iter().flat_map(serde_json::Map::keys);
    let maintained = keys.filter(|key| PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
    maintained.map(|key| json_pointer::child("/metadata/annotations", key)).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use serde_json::json;

    use super::*;

    #[test]
    fn exported_annotation_keeps_the_value_that_kubernetes_gave_it() {
        let daemon_set = |generation: &str, team: &str| {
            json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "agent",
                "annotations": {"deprecated.daemonset.template.generation": generation, "team": team}}})
        };
        let live = daemon_set("9", "old");
        let identity = proto_model::object::identity(&live).unwrap();
        let replicas = Replicas { is_autoscaled: false, is_owned: false };
        assert_eq!(
            keep(daemon_set("7", "new"), &identity, &live, "drover/main/web", &[], replicas, None),
            daemon_set("9", "new")
        );
    }
}
