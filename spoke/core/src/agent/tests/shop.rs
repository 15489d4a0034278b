//! A bundle with Deployments, their Pods and a Service, as the controllers and kubelets would keep them.

use proto_model::delta::ToSpoke;
use proto_model::variant::{Dependency, Settings, Until};
use proto_model::verdict::{ReleaseStatus, Rollback, RolloutNotice, Verdict, release_id};
use proto_model::{Digest, Permit, Variables};
use serde_json::{Value as Json, json};

use super::fake::{World, parts};
use crate::object::health::pods::tests::{crash_loop, pod, running, waiting};

pub(super) const SHOP: &str = "main/shop";
pub(super) const OTHER: &str = "main/other";

pub(super) fn deployment(name: &str, version: u32) -> Json {
    json!({"apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "namespace": "shop", "uid": name, "generation": version},
        "spec": {"template": {"metadata": {"labels": {"app": name}},
            "spec": {"containers": [{"name": "app", "image": format!("{name}:{version}")}]}}}})
}

pub(super) fn service(selects: &str) -> Json {
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "front", "namespace": "shop"},
        "spec": {"selector": {"app": selects}, "ports": [{"name": "http", "port": 80}]}})
}

pub(super) fn ready() -> Json {
    running(1, true)
}

pub(super) fn starting() -> Json {
    waiting("ContainerCreating", "")
}

pub(super) fn of_kind(kind: &str, mut workload: Json) -> Json {
    workload["kind"] = kind.into();
    workload
}

/// A Job that runs until [`Shop::end_job`].
pub(super) fn hook(name: &str, events: &str) -> Json {
    json!({"apiVersion": "batch/v1", "kind": "Job",
        "metadata": {"name": name, "namespace": "shop", "uid": name, "annotations": {"helm.sh/hook": events}}})
}

pub(super) struct Shop {
    pub(super) world: World,
    pub(super) notice: RolloutNotice,
    settings: Settings,
}

impl Shop {
    /// Installs the objects, with one ready Pod for each workload, and ends their rollout.
    pub(super) fn new(objects: &[Json]) -> Self {
        Self::above(&[], objects)
    }

    /// First installs a chain of dependencies. For each name, `main/NAME` has a Deployment `NAME`.
    pub(super) fn above(dependencies: &[&str], objects: &[Json]) -> Self {
        let notice = RolloutNotice {
            bundle: SHOP.into(),
            release: Digest::default(),
            compared_with: None,
            is_soaking: true,
            watches_all: false,
            rollback: None,
            commit: String::new(),
        };
        let mut shop = Self { world: World::new(), notice, settings: Settings::default() };
        for name in dependencies {
            let bundle = format!("main/{name}");
            shop.world.assign(&bundle, shop.settings.clone(), &[deployment(name, 1)]);
            shop.pods(name, &[ready()]).after(200);
            shop.settings.depends_on = vec![Dependency { bundle, until: Until::Installed }];
        }
        shop.endpoints(Some("http")).release(objects);
        for workload in objects.iter().filter(|object| object["apiVersion"] == "apps/v1") {
            shop.pods(workload["metadata"]["name"].as_str().unwrap(), &[ready()]);
        }
        shop.after(60).end_rollout();
        shop
    }

    pub(super) fn release(&mut self, objects: &[Json]) -> &mut Self {
        self.assign(objects, Permit::default(), None)
    }

    pub(super) fn assign(&mut self, objects: &[Json], permit: Permit, rollback: Option<Rollback>) -> &mut Self {
        let release = release_id(parts(self.settings.clone(), objects).variant.digest(), Variables::default().digest());
        self.notice = RolloutNotice { release, is_soaking: rollback.is_none(), rollback, ..self.notice.clone() };
        self.world.hub(ToSpoke::RolloutNotice(self.notice.clone()));
        self.world.assign_with(SHOP, self.settings.clone(), objects, permit);
        self
    }

    pub(super) fn end_rollout(&mut self) -> &mut Self {
        (self.notice.is_soaking, self.notice.compared_with) = (false, Some(self.notice.release));
        self.world.hub(ToSpoke::RolloutNotice(self.notice.clone()));
        self
    }

    /// Installs the bundle `main/other`, outside any rollout.
    pub(super) fn add_neighbour(&mut self, objects: &[Json], is_dependent: bool) -> &mut Self {
        let depends_on =
            Vec::from_iter(is_dependent.then(|| Dependency { bundle: SHOP.into(), until: Until::Installed }));
        self.world.assign(OTHER, Settings { depends_on, ..Settings::default() }, objects);
        self
    }

    pub(super) fn restart(&mut self) -> &mut Self {
        self.world.restart();
        self.world.step(crate::agent::Event::Connected);
        self.world.welcome(true);
        self.world.hub(ToSpoke::RolloutNotice(self.notice.clone()));
        self
    }

    pub(super) fn now(&self) -> u64 {
        self.world.clock().unix_millis / 1_000
    }

    /// Scales a workload to updated Pods with these container statuses. `NAME-N` runs on `nodeN`.
    pub(super) fn pods(&mut self, name: &str, containers: &[Json]) -> &mut Self {
        let labels = json!({"pod-template-hash": name, "controller-revision-hash": name});
        let metadata = json!({"name": format!("set-{name}"), "namespace": "shop", "uid": name, "labels": labels, "ownerReferences": [{"apiVersion": "apps/v1", "uid": name}]});
        for kind in ["ReplicaSet", "ControllerRevision"] {
            self.world.put(json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata}));
        }
        self.world.objects.retain(|identity, _| !identity.name.starts_with(&format!("{name}-")));
        for (number, container) in containers.iter().enumerate() {
            let mut pod = pod(&format!("{name}-{number}"), name, self.now(), container.clone());
            (pod["metadata"]["labels"], pod["spec"]["nodeName"]) = (labels.clone(), format!("node{number}").into());
            if container["state"]["waiting"]["reason"] == "ContainerCreating" {
                pod["status"]["phase"] = "Pending".into();
            }
            self.world.put(pod);
        }
        let (all, ready) = (containers.len(), containers.iter().filter(|container| container["ready"] == true).count());
        self.edit(name, |workload| {
            workload["spec"]["replicas"] = all.into();
            workload["status"] = json!({"observedGeneration": workload["metadata"]["generation"], "replicas": all,
                "updatedReplicas": all, "readyReplicas": ready, "availableReplicas": ready, "numberReady": ready,
                "desiredNumberScheduled": all, "currentNumberScheduled": all, "updatedNumberScheduled": all,
                "currentRevision": name, "updateRevision": name});
        })
    }

    /// The workload's only Pod has just failed again.
    pub(super) fn crash(&mut self, name: &str) -> &mut Self {
        self.pods(name, &[crash_loop(3, self.now())])
    }

    pub(super) fn end_job(&mut self, name: &str, condition: &str) -> &mut Self {
        self.edit(name, |job| job["status"] = json!({"conditions": [{"type": condition, "status": "True"}]}))
    }

    pub(super) fn status(&self) -> ReleaseStatus {
        self.world.report(SHOP).release
    }

    /// Checks that the verdict is `Failing`, and that `crashGrace` applies.
    #[track_caller]
    pub(super) fn is_crashing(&mut self, text: &str) -> &mut Self {
        assert!(self.is(Verdict::Failing, text).world.report(SHOP).has_crashing_update());
        self
    }

    pub(super) fn edit(&mut self, name: &str, edit: impl FnOnce(&mut Json)) -> &mut Self {
        edit(&mut self.world.object_mut(name).manifest);
        self.world.touch(name);
        self
    }

    /// Gives the Service a ready endpoint with this port, or none.
    pub(super) fn endpoints(&mut self, port: Option<&str>) -> &mut Self {
        self.world.put(json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {"name": "slice", "namespace": "shop"}, "ports": port.map(|name| [json!({"name": name})]),
            "endpoints": port.map(|_| [json!({"conditions": {"ready": true}})])}));
        self
    }

    /// Ready endpoints, with each port's name and number.
    pub(super) fn serves(&mut self, ports: &[(&str, u16)]) -> &mut Self {
        let ports = Vec::from_iter(ports.iter().map(|(name, number)| json!({"name": name, "port": number})));
        self.world.put(json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {"name": "slice", "namespace": "shop"}, "ports": ports,
            "endpoints": [{"conditions": {"ready": true}, "addresses": ["192.0.2.1"], "targetRef": {"kind": "Pod"}}]}));
        self
    }

    pub(super) fn lose_node(&mut self, name: &str) -> &mut Self {
        self.world.put(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
            "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}));
        self
    }

    pub(super) fn after(&mut self, secs: u64) -> &mut Self {
        self.world.advance(secs * 1_000);
        self
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.world.objects.keys().any(|identity| identity.name == name)
    }

    /// Checks the last report's verdict, and that one of its notes or problems has the text.
    #[track_caller]
    pub(super) fn is(&mut self, verdict: Verdict, text: &str) -> &mut Self {
        let report = self.world.report(SHOP);
        let said = format!("{:?} {:?}", report.release.notes, report.problems);
        assert!(
            report.release.verdict == Some(verdict) && said.contains(text),
            "{} {:?}: {said}",
            report.sync,
            report.release.verdict
        );
        self
    }
}
