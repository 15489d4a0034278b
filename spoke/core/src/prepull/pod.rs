//! Builds the Pod that pulls one image on one node, and reads the result from its status.
//!
//! **Invariant:** nothing in the image runs. The command is a path below `/proc`, which no image can supply, so the
//! container fails to start after the pull.

use std::collections::BTreeMap;

use proto_model::prepull::{Cause, Pull};
use proto_model::variant::ServiceAccount;
use proto_model::{Digest, Identity, object};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{Prepull, identity, items, text};
use crate::limits;

pub(super) const NAME: &str = "drover-prepull";
/// As a label, a hash of the bundle's name. As an annotation, a [`Mark`].
const KEY: &str = "drover.dev/prepull";

/// Runtimes pass on the registry's words, and have no codes for these. Docker Hub's denial also says "does not exist".
const CAUSES: [(Cause, &[&str]); 3] = [
    (Cause::DiskPressure, &["no space left", "diskpressure", "ephemeral-storage"]),
    (Cause::Denied, &["unauthorized", "denied", "forbidden", "authorization failed", "authentication required"]),
    (Cause::NotFound, &["not found", "manifest unknown", "name unknown"]),
];

/// How containerd, Docker and CRI-O say that an image has no build for the node's OS or architecture.
const OTHER_PLATFORM: [&str; 4] =
    ["no match for platform", "no matching manifest", "cannot be used on this platform", "no image found in"];
/// An annotation of a Namespace: `KEY=VALUE` pairs that its admission policies demand of every Pod.
const EXTRA_LABELS: &str = "prepull.drover.dev/labels";

#[derive(Serialize, Deserialize)]
struct Mark {
    creator: Option<ServiceAccount>,
    unix_millis: u64,
}

pub(super) struct PullPod {
    pub(super) identity: Identity,
    pub(super) uid: String,
    pub(super) resource_version: String,
    pub(super) bundle_label: String,
    /// A restricted spoke can delete the Pod only as this account.
    pub(super) creator: Option<ServiceAccount>,
    pub(super) state: State,
    created_unix_millis: u64,
}

pub(super) enum State {
    Pulling,
    Pulled,
    /// The pull failed, and the kubelet will repeat it.
    Retrying(Cause, String),
    /// The kubelet rejected or evicted the Pod.
    Ended(Cause, String),
    /// The image has no build for this node.
    OtherPlatform(String),
}

impl PullPod {
    /// `None` for a Pod that only has the label.
    pub(super) fn read(pod: &Json) -> Option<Self> {
        let (metadata, mark) = (&pod["metadata"], serde_json::from_str::<Mark>(object::annotation(pod, KEY)?).ok()?);
        let name = metadata["name"].as_str().filter(|name| name.starts_with(NAME))?;
        Some(Self {
            identity: identity("Pod", text(&metadata["namespace"]), name),
            uid: text(&metadata["uid"]).into(),
            resource_version: text(&metadata["resourceVersion"]).into(),
            bundle_label: object::label(pod, KEY)?.into(),
            creator: mark.creator,
            state: state(&pod["status"]),
            created_unix_millis: mark.unix_millis,
        })
    }

    /// A denied Pod is replaced too, because it got its service account's pull secrets only when it was created.
    pub(super) fn needs_replacing(&self, now_unix_millis: u64) -> bool {
        matches!(self.state, State::Ended(..) | State::Retrying(Cause::Denied | Cause::BackOff, _))
            && now_unix_millis.abs_diff(self.created_unix_millis) >= limits::PREPULL_REPLACE_MILLIS
    }
}

impl State {
    /// Whether the workload's own pull would fail on this node too, but may work on another.
    pub(super) fn is_node_unfit(&self) -> bool {
        matches!(
            self,
            Self::OtherPlatform(_) | Self::Ended(Cause::DiskPressure, _) | Self::Retrying(Cause::DiskPressure, _)
        )
    }
}

fn state(status: &Json) -> State {
    let container = items(&status["containerStatuses"]).iter().find(|container| container["name"] == NAME);
    let container = container.unwrap_or(&Json::Null);
    let waiting = &container["state"]["waiting"];
    let classify = |source: &Json, default: Cause| {
        let message = text(&source["message"]);
        // The image's name may contain any word.
        let image = container["image"].as_str().filter(|image| !image.is_empty());
        let words = image.map_or_else(|| message.to_owned(), |image| message.replace(image, "")).to_lowercase();
        let known = CAUSES.iter().find(|(_, signs)| signs.iter().any(|sign| words.contains(sign)));
        // Each layer of the runtime puts the image's name in front again.
        let detail = message.rsplit("\": ").next().filter(|detail| !detail.is_empty());
        (known.map_or(default, |(cause, _)| *cause), detail.unwrap_or(text(&source["reason"])).to_owned())
    };
    let (cause, detail) = match text(&waiting["reason"]) {
        _ if !text(&container["imageID"]).is_empty() => return State::Pulled,
        _ if matches!(text(&container["state"]["terminated"]["reason"]), "StartError" | "ContainerCannotRun") => {
            return State::Pulled;
        }
        _ if status["phase"] == "Failed" => {
            let (cause, detail) = classify(status, Cause::Other);
            return State::Ended(cause, detail);
        }
        // The kubelet checks the image's user after the pull. CRI-O misses the command when it creates the container, and
        // then reports no image ID.
        "CreateContainerConfigError" | "CreateContainerError" | "RunContainerError" => return State::Pulled,
        _ if OTHER_PLATFORM.iter().any(|sign| text(&waiting["message"]).contains(sign)) => {
            return State::OtherPlatform(classify(waiting, Cause::NotFound).1);
        }
        "" | "ContainerCreating" | "PodInitializing" => return State::Pulling,
        "ImagePullBackOff" if !text(&waiting["message"]).contains("ErrImagePull") => classify(waiting, Cause::BackOff),
        _ => classify(waiting, Cause::Other),
    };
    State::Retrying(cause, detail)
}

fn hash(value: &Json) -> String {
    Digest::of_json(value).0.iter().take(8).map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

pub(super) fn bundle_label(bundle: &str) -> String {
    hash(&bundle.into())
}

/// The labels of one bundle's Pods, or of all.
pub(super) fn labels(bundle: Option<&str>) -> BTreeMap<String, String> {
    let own = bundle.map(|bundle| (KEY.to_owned(), bundle_label(bundle)));
    own.into_iter().chain([("app.kubernetes.io/name".to_owned(), NAME.to_owned())]).collect()
}

pub(super) fn name(bundle: &str, pull: &Pull, node: &str) -> String {
    format!("{NAME}-{}", hash(&json!([bundle, pull.image, pull.namespace, pull.service_account, pull.secrets, node])))
}

/// The forms of the Pod, to be tried in order. A quota demands resources, while a LimitRange can forbid such small ones.
/// OpenShift picks the user itself.
pub(super) fn manifests(prepull: &Prepull, name: &str, pull: &Pull, node: &str, namespace: &Json) -> [Json; 4] {
    let mark = Mark { creator: prepull.query.account.clone(), unix_millis: prepull.now_unix_millis };
    let mut labels = labels(Some(&prepull.bundle));
    labels.insert("sidecar.istio.io/inject".into(), "false".into());
    // The workload's own labels would let its Services and ReplicaSets select the Pod.
    let extra = object::annotation(namespace, EXTRA_LABELS).unwrap_or_default();
    for (key, value) in extra.split(',').filter_map(|pair| pair.split_once('=')) {
        labels.entry(key.trim().into()).or_insert_with(|| value.trim().into());
    }
    // They never run. Common admission policies require both, and that they differ.
    let probe = |purpose: &str| json!({"exec": {"command": [format!("/proc/{NAME}"), purpose]}, "periodSeconds": 10});
    let annotations = json!({KEY: json!(mark).to_string(), "linkerd.io/inject": "disabled"});
    let secrets: Vec<Json> = pull.secrets.iter().map(|name| json!({"name": name})).collect();
    let container = json!({
        "name": NAME, "image": pull.image, "imagePullPolicy": "IfNotPresent", "command": [format!("/proc/{NAME}")],
        "livenessProbe": probe("live"), "readinessProbe": probe("ready"),
        "securityContext": {"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}},
    });
    let account = if pull.service_account.is_empty() { "default" } else { &pull.service_account };
    let spec = json!({
        "nodeName": node, "tolerations": items(&pull.placement["tolerations"]), "containers": [container],
        "serviceAccountName": account, "automountServiceAccountToken": false, "imagePullSecrets": secrets,
        "restartPolicy": "Never", "terminationGracePeriodSeconds": 0, "enableServiceLinks": false,
        "securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
    });
    let metadata = json!({"name": name, "namespace": pull.namespace, "labels": labels, "annotations": annotations});
    [(true, true), (true, false), (false, true), (false, false)].map(|(has_user, has_resources)| {
        let mut spec = spec.clone();
        if has_user {
            spec["securityContext"]["runAsUser"] = 65_532.into();
        }
        if has_resources {
            spec["containers"][0]["resources"] =
                json!({"requests": {"cpu": "0", "memory": "0"}, "limits": {"cpu": "250m", "memory": "32Mi"}});
        }
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    })
}
