//! Decides which workloads crash, and makes up their Pods, which the in-memory cluster does not have.
//!
//! | Image tag of a Deployment or Job | Effect |
//! |---|---|
//! | `bad…` | The Deployment's Pod crash-loops, or the Job fails |
//! | `slow…` | The Deployment's Pod never gets beyond its start |
//! | `missing…` | Its image cannot be pulled |
//! | `breaks-web` | The Pod of the Deployment `web` crash-loops |
//! | `cutoff…` | The site cannot reach the hub |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{Digest, Identity, time};
use serde_json::{Value as Json, json};
use spoke_core::port::{Op, Outcome, Pod, PodPage};
use spoke_memory::{Script, State};

#[derive(Debug, Default)]
pub struct Workloads {
    /// The names of the Deployments that crash whatever they run.
    pub(crate) crashed: BTreeSet<String>,
    troubles: BTreeMap<Identity, Trouble>,
    cuts_off: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Crash,
    SlowStart,
    MissingImage,
}

impl Trouble {
    fn of_tag(tag: &str) -> Option<Self> {
        let prefixes = [("bad", Self::Crash), ("slow", Self::SlowStart), ("missing", Self::MissingImage)];
        prefixes.into_iter().find(|(prefix, _)| tag.starts_with(prefix)).map(|(_, trouble)| trouble)
    }
}

/// The tag of a workload's first image.
#[must_use]
pub fn tag(workload: &Json) -> Option<&str> {
    let image = workload.pointer("/spec/template/spec/containers/0/image")?.as_str()?;
    image.rsplit_once(':').map(|(_, tag)| tag)
}

fn is_deployment(identity: &Identity) -> bool {
    identity.kind.is("apps", "Deployment")
}

impl Workloads {
    pub(crate) fn cuts_off(&self) -> bool {
        self.cuts_off
    }

    /// Call it after each write to the cluster.
    pub(crate) fn update(&mut self, state: &mut State) {
        let workloads = state.identities().filter(|id| is_deployment(id) || id.kind.is("batch", "Job"));
        let tags: BTreeMap<Identity, String> =
            workloads.filter_map(|id| Some((id.clone(), tag(&state.object(id)?)?.to_owned()))).collect();
        let broken: BTreeSet<&str> = tags.values().filter_map(|tag| tag.strip_prefix("breaks-")).collect();
        let mut troubles = BTreeMap::new();
        for (identity, tag) in &tags {
            let is_crashed = broken.contains(&*identity.name) || self.crashed.contains(&identity.name);
            let trouble = if is_crashed { Some(Trouble::Crash) } else { Trouble::of_tag(tag) };
            troubles.extend(trouble.map(|trouble| (identity.clone(), trouble)));
        }
        for identity in self.troubles.keys().filter(|identity| !troubles.contains_key(identity)) {
            state.set_script(identity.clone(), None);
        }
        for identity in troubles.keys().filter(|identity| !self.troubles.contains_key(identity)) {
            state
                .set_script(identity.clone(), Some(if is_deployment(identity) { Script::Stall } else { Script::Fail }));
        }
        self.troubles = troubles;
        self.cuts_off = tags.values().any(|tag| tag.starts_with("cutoff"));
    }

    /// Answers a request for ReplicaSets or Pods. Each Deployment has one of each.
    pub(crate) fn answer(&self, state: &State, op: &Op, now_unix_millis: u64) -> Option<Outcome> {
        match op {
            Op::List { kind, namespace, labels, .. } if kind.kind.is("apps", "ReplicaSet") => {
                let sets = selected(state, namespace, labels).map(|(_, deployment)| Arc::new(replica_set(&deployment)));
                Some(Outcome::Listed(sets.collect()))
            }
            Op::ListPods { namespace, labels, .. } => {
                let pods = selected(state, namespace, labels).filter_map(|(identity, deployment)| {
                    Pod::read(&pod(&deployment, self.troubles.get(identity).copied(), now_unix_millis))
                });
                Some(Outcome::Pods(PodPage { pods: pods.collect(), next: None }))
            }
            _ => None,
        }
    }
}

/// The Deployments whose Pods a list with these labels finds. The label `app` tells them apart.
fn selected<'a>(
    state: &'a State,
    namespace: &'a str,
    labels: &'a BTreeMap<String, String>,
) -> impl Iterator<Item = (&'a Identity, Json)> {
    let deployments = state.identities().filter(move |id| is_deployment(id) && id.namespace == namespace);
    deployments.filter_map(|id| Some((id, state.object(id)?))).filter(|(_, deployment)| {
        labels.get("app").is_none_or(|app| deployment["spec"]["selector"]["matchLabels"]["app"] == **app)
    })
}

fn replica_set(deployment: &Json) -> Json {
    let uid = &deployment["metadata"]["uid"];
    json!({"metadata": {"uid": uid, "labels": {"pod-template-hash": "current"}, "ownerReferences": [{"uid": uid}]}})
}

fn pod(deployment: &Json, trouble: Option<Trouble>, now_unix_millis: u64) -> Json {
    let template = &deployment["spec"]["template"];
    let name = format!("{}-{}", deployment["metadata"]["name"].as_str().unwrap(), Digest::of_json(template).short());
    let created = &deployment["status"]["conditions"][1]["lastTransitionTime"];
    let is_ready = trouble.is_none() && deployment["status"]["readyReplicas"].is_number();
    let ready = if is_ready { "True" } else { "False" };
    let mut container = json!({"name": template["spec"]["containers"][0]["name"], "ready": is_ready});
    let waiting = |reason: &str| json!({"waiting": {"reason": reason}});
    match trouble {
        Some(Trouble::SlowStart) => container["state"] = waiting("ContainerCreating"),
        Some(Trouble::MissingImage) => container["state"] = waiting("ImagePullBackOff"),
        Some(Trouble::Crash) => {
            container["restartCount"] = 3.into();
            container["state"] = waiting("CrashLoopBackOff");
            container["lastState"] = json!({"terminated": {
                "exitCode": 1, "reason": "Error",
                "startedAt": time::utc(now_unix_millis - 3_000), "finishedAt": time::utc(now_unix_millis),
            }});
        }
        None => {
            container["started"] = true.into();
            container["state"] = json!({"running": {"startedAt": created}});
        }
    }
    json!({
        "metadata": {
            "name": name, "uid": name, "creationTimestamp": created, "labels": template["metadata"]["labels"],
            "ownerReferences": [{"uid": deployment["metadata"]["uid"], "controller": true}],
        },
        "spec": template["spec"],
        "status": {
            "phase": "Running", "containerStatuses": [container],
            "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": created}],
        },
    })
}
