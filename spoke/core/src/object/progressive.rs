//! Finds the objects that a bundle's Argo Rollouts and Flagger Canaries control, and keeps the fields that those controllers set.

use std::collections::BTreeMap;

use proto_model::{Digest, GroupKind, Identity, bind, object};
use serde_json::{Value as Json, json};

use super::target::Target;

const SCALE_TO_ZERO: &str = "flagger.app/scale-to-zero";
const CONFIG_TRACKING: &str = "flagger.app/config-tracking";
/// Flagger adds it to the names of its copies.
pub(crate) const PRIMARY_SUFFIX: &str = "-primary";
const PAUSED_REPLICAS: &str = "autoscaling.keda.sh/paused-replicas";

const ROLLOUT_SERVICES: [&str; 6] = [
    "/blueGreen/activeService",
    "/blueGreen/previewService",
    "/canary/stableService",
    "/canary/canaryService",
    "/canary/pingPong/pingService",
    "/canary/pingPong/pongService",
];

/// The part of an object that a Rollout or Canary controls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delegation {
    Replicas,
    /// Flagger stops a DaemonSet with a node selector that matches no node.
    NodeSelector,
    /// Argo Rollouts adds a revision's hash to a Service's selector.
    RevisionSelector,
    /// Flagger points a Service's selector and ports at its copy of the workload.
    PrimaryRouting,
    /// Flagger holds a ScaledObject at zero replicas with an annotation.
    ScalerPause,
}

/// The objects of the same bundle that a Rollout or Canary releases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    pub(crate) workload: Identity,
    /// Flagger also analyses a change of these ConfigMaps and Secrets.
    pub(crate) configs: Vec<Identity>,
    /// Digest of the Pod template and the data of `configs`.
    pub(crate) revision: Digest,
    /// Digest of that data alone.
    pub(crate) config_revision: Digest,
    /// Whether Git suspends the Canary.
    pub(crate) is_suspended: bool,
}

pub(crate) fn is_canary(kind: &GroupKind) -> bool {
    kind.is("flagger.app", "Canary")
}

pub(crate) fn is_rollout(kind: &GroupKind) -> bool {
    kind.is("argoproj.io", "Rollout")
}

/// A digest that is the same for a Pod template and for Flagger's copy of it in the primary.
pub(crate) fn promoted_form(template: &Json) -> Digest {
    let without = |map: &Json, key: &str| {
        let mut map = map.as_object().cloned().unwrap_or_default();
        map.remove(key);
        map
    };
    let annotations = without(&template["metadata"]["annotations"], "flagger-id");
    let nodes = without(&template["spec"]["nodeSelector"], SCALE_TO_ZERO);
    let text = json!([annotations, nodes, without(&template["spec"], "nodeSelector")]).to_string();
    Digest::of(text.replace(PRIMARY_SUFFIX, "").as_bytes())
}

fn sibling(of: &Identity, api_version: &str, kind: &str, name: &str) -> Identity {
    Identity { kind: GroupKind::of(api_version, kind), namespace: of.namespace.clone(), name: name.into() }
}

fn workload(identity: &Identity, manifest: &Json) -> Option<Identity> {
    let reference = match &identity.kind {
        kind if is_canary(kind) => &manifest["spec"]["targetRef"],
        kind if is_rollout(kind) => &manifest["spec"]["workloadRef"],
        _ => return None,
    };
    let api_version = reference["apiVersion"].as_str().unwrap_or("apps/v1");
    Some(sibling(identity, api_version, reference["kind"].as_str()?, reference["name"].as_str()?))
}

/// The Deployment whose replicas a Rollout or Canary sets. Without `scaleDown`, a Rollout leaves them to Git.
pub(crate) fn scaled_workload(identity: &Identity, manifest: &Json) -> Option<Identity> {
    let workload = workload(identity, manifest).filter(|workload| workload.kind.is("apps", "Deployment"))?;
    let scale_down = manifest["spec"]["workloadRef"]["scaleDown"].as_str();
    (is_canary(&identity.kind) || matches!(scale_down, Some("onsuccess" | "progressively"))).then_some(workload)
}

fn delegations(identity: &Identity, manifest: &Json) -> Vec<(Identity, Delegation)> {
    let service = |name: &str| sibling(identity, "v1", "Service", name);
    let mut found = Vec::from_iter(scaled_workload(identity, manifest).map(|scaled| (scaled, Delegation::Replicas)));
    if is_rollout(&identity.kind) {
        let names = ROLLOUT_SERVICES.iter().filter_map(|field| manifest["spec"]["strategy"].pointer(field)?.as_str());
        found.extend(names.map(|name| (service(name), Delegation::RevisionSelector)));
    } else if let Some(workload) = workload(identity, manifest).filter(|workload| workload.kind.group == "apps") {
        let name = manifest["spec"]["service"]["name"].as_str().filter(|name| !name.is_empty());
        found.push((service(name.unwrap_or(&workload.name)), Delegation::PrimaryRouting));
        let scaler = &manifest["spec"]["autoscalerRef"];
        if let Some(name) = scaler["name"].as_str().filter(|_| scaler["kind"] == "ScaledObject") {
            found.push((sibling(identity, "keda.sh/v1alpha1", "ScaledObject", name), Delegation::ScalerPause));
        }
        if workload.kind.is("apps", "DaemonSet") {
            found.push((workload, Delegation::NodeSelector));
        }
    }
    found
}

fn subject(identity: &Identity, targets: &BTreeMap<Identity, Target>, bound: &[Json]) -> Option<Subject> {
    let manifest_of = |identity: &Identity| bound.get(targets.get(identity)?.index);
    let own = manifest_of(identity)?;
    let workload = workload(identity, own)?;
    let manifest = manifest_of(&workload)?;
    let used = bind::used_configs(manifest, "").into_iter().map(|(kind, _, name)| sibling(identity, "v1", kind, &name));
    let is_tracked =
        |config: &Json| !object::annotation(config, CONFIG_TRACKING).is_some_and(|value| value.starts_with("disable"));
    let configs: Vec<Identity> = used.filter(|config| manifest_of(config).is_some_and(is_tracked)).collect();
    let data = configs.iter().filter_map(manifest_of).map(|config| [&config["data"], &config["binaryData"]]);
    let config_revision = Digest::of_json(&json!(Vec::from_iter(data)));
    // A Canary can also release a Service, which has no template.
    let template = manifest["spec"].get("template").unwrap_or(&manifest["spec"]);
    let revision = Digest::of_json(&json!([template, config_revision]));
    Some(Subject { workload, configs, revision, config_revision, is_suspended: own["spec"]["suspend"] == true })
}

/// Sets [`Target::subject`] and [`Target::delegation`].
pub(crate) fn link(targets: &mut BTreeMap<Identity, Target>, bound: &[Json]) {
    let controllers = targets.keys().filter(|identity| is_canary(&identity.kind) || is_rollout(&identity.kind));
    for identity in Vec::from_iter(controllers.cloned()) {
        let subject = subject(&identity, targets, bound);
        let Some(controller) = targets.get_mut(&identity) else { continue };
        controller.subject = subject.map(Box::new);
        let Some(manifest) = bound.get(controller.index) else { continue };
        for (controlled, delegation) in delegations(&identity, manifest) {
            targets.entry(controlled).and_modify(|target| target.delegation = Some(delegation));
        }
    }
}

impl Delegation {
    /// The part that Flagger would control in an object of this kind.
    pub(crate) fn of_kind(kind: &GroupKind) -> Option<Self> {
        match (kind.group.as_str(), kind.kind.as_str()) {
            ("apps", "Deployment") => Some(Self::Replicas),
            ("apps", "DaemonSet") => Some(Self::NodeSelector),
            ("", "Service") => Some(Self::PrimaryRouting),
            ("keda.sh", "ScaledObject") => Some(Self::ScalerPause),
            _ => None,
        }
    }

    /// Whether the controller's value keeps Pods from running.
    pub(crate) fn has_stopped(self, live: &Json) -> bool {
        match self {
            Self::Replicas => live["spec"]["replicas"] == 0,
            Self::NodeSelector => live["spec"]["template"]["spec"]["nodeSelector"].get(SCALE_TO_ZERO).is_some(),
            Self::ScalerPause => live["metadata"]["annotations"][PAUSED_REPLICAS] == "0",
            Self::RevisionSelector | Self::PrimaryRouting => false,
        }
    }

    /// The merge patch that undoes [`Self::has_stopped`]. `stand_in` is the object whose Pods have served meanwhile.
    pub(crate) fn resume_patch(self, stand_in: Option<&Json>) -> Json {
        match self {
            Self::Replicas => {
                let replicas = stand_in.and_then(|object| object["spec"]["replicas"].as_u64());
                json!({"spec": {"replicas": replicas.unwrap_or(1).max(1)}})
            }
            Self::NodeSelector => json!({"spec": {"template": {"spec": {"nodeSelector": {SCALE_TO_ZERO: null}}}}}),
            Self::ScalerPause => json!({"metadata": {"annotations": {PAUSED_REPLICAS: null}}}),
            Self::RevisionSelector | Self::PrimaryRouting => json!({}),
        }
    }

    /// Copies the controller's live values into a manifest. Returns a field that the update must treat as ignored.
    pub(crate) fn keep(self, manifest: &mut Json, live: &Json) -> Option<&'static str> {
        let (pointer, key) = match self {
            // The replicas count as autoscaled, and an apply leaves another manager's annotation alone.
            Self::Replicas | Self::ScalerPause => return None,
            Self::NodeSelector => ("/spec/template/spec/nodeSelector", SCALE_TO_ZERO),
            Self::RevisionSelector => ("/spec/selector", "rollouts-pod-template-hash"),
            Self::PrimaryRouting => return keep_primary_routing(manifest, live),
        };
        // Selectors are atomic: adding one key takes the whole map from us, and applying Git's map removes that key.
        let (actual, desired) = (live.pointer(pointer)?, manifest.pointer_mut(pointer)?);
        desired.as_object_mut()?.extend(actual.get(key).map(|value| (key.to_owned(), value.clone())));
        if desired == actual {
            return Some(pointer);
        }
        require_unchanged(manifest, live);
        None
    }
}

fn keep_primary_routing(manifest: &mut Json, live: &Json) -> Option<&'static str> {
    let mut values = live["spec"]["selector"].as_object()?.values().filter_map(Json::as_str);
    values.find(|value| value.ends_with(PRIMARY_SUFFIX))?;
    // Flagger owns only the parts of a port that it changed, so omitting the list would remove the others.
    *manifest.pointer_mut("/spec/ports")? = live["spec"]["ports"].clone();
    require_unchanged(manifest, live);
    Some("/spec/selector")
}

/// A stale copy of a live value would send traffic to the wrong revision.
fn require_unchanged(manifest: &mut Json, live: &Json) {
    if let Some(version) = live["metadata"].get("resourceVersion") {
        manifest["metadata"]["resourceVersion"] = version.clone();
    }
}
