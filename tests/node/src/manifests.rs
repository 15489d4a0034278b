//! Builds the objects that scenarios commit: a BusyBox web server that answers with the name of its release.

use serde_json::{Value as Json, json};

use crate::cluster::Cluster;

pub(crate) const GOOD: &str = "good";
pub(crate) const NEXT: &str = "next";
/// The label of a Pod that names its release.
pub(crate) const RELEASE_LABEL: &str = "release";

/// Writes the page, and is followed by the options of `httpd`.
pub(crate) const SERVE: &str = "echo $ANSWER > /tmp/index.html && exec httpd -p 8080 -h /tmp";

/// JSON is also YAML.
pub(crate) fn documents(objects: &[Json]) -> String {
    objects.iter().map(|object| format!("---\n{object:#}\n")).collect::<Vec<_>>().concat()
}

pub(crate) fn object(api_version: &str, kind: &str, name: &str) -> Json {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}})
}

pub(crate) fn declaration(kind: &str, name: &str, spec: &Json) -> Json {
    let mut declaration = object("drover.dev/v1alpha1", kind, name);
    declaration["spec"] = spec.clone();
    declaration
}

/// A workload behind a Service of the same name.
#[derive(Clone)]
pub(crate) struct App {
    pub(crate) workload: Json,
    pub(crate) service: Json,
}

impl App {
    /// A Deployment with one replica.
    pub(crate) fn new(cluster: &Cluster, name: &str, release: &str) -> Self {
        let container = json!({
            "name": "app",
            "image": cluster.image("busybox:1"),
            "command": ["sh", "-c", format!("{SERVE} -f")],
            "env": [{"name": "ANSWER", "value": release}],
            "readinessProbe": {"httpGet": {"path": "/", "port": 8080}, "periodSeconds": 2, "timeoutSeconds": 5},
        });
        let mut workload = object("apps/v1", "Deployment", name);
        workload["spec"] = json!({
            "replicas": 1,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name, RELEASE_LABEL: release}},
                "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]},
            },
        });
        let mut service = object("v1", "Service", name);
        service["spec"] = json!({"selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]});
        Self { workload, service }
    }

    pub(crate) fn pod(&mut self) -> &mut Json {
        &mut self.workload["spec"]["template"]["spec"]
    }

    pub(crate) fn container(&mut self) -> &mut Json {
        &mut self.pod()["containers"][0]
    }

    pub(crate) fn set_script(&mut self, script: &str) {
        self.container()["command"] = json!(["sh", "-c", script]);
    }

    pub(crate) fn misspell_tag(&mut self) {
        let image = self.container()["image"].as_str().map(|image| format!("{image}-typo"));
        self.container()["image"] = image.into();
    }

    pub(crate) fn objects(&self) -> Vec<Json> {
        vec![self.workload.clone(), self.service.clone()]
    }
}
