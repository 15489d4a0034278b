//! Manifest builders for conformance cases. Every manifest has Drover's owner label and annotation.

use proto_model::{GroupKind, Identity};
use serde_json::{Value as Json, json};
use spoke_core::port::{OWNER_ANNOTATION, OWNER_LABEL};

use super::World;

/// The value of the owner label.
pub const OWNER: &str = "0123456789abcdef";

impl World {
    /// The identity of an object in the case's namespace.
    pub fn identity(&self, group: &str, kind: &str, name: &str) -> Identity {
        Identity {
            kind: GroupKind { group: group.into(), kind: kind.into() },
            namespace: self.namespace.clone(),
            name: name.into(),
        }
    }

    fn metadata(&self, name: &str) -> Json {
        let owners = json!([{"hub": "h", "bundle": "main/x", "incarnation": 1}]).to_string();
        json!({
            "name": name, "namespace": self.namespace,
            "labels": {OWNER_LABEL: OWNER}, "annotations": {OWNER_ANNOTATION: owners},
        })
    }

    pub fn config_map(&self, name: &str, data: Json) -> Json {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": self.metadata(name), "data": data})
    }

    pub fn config_map_id(&self, name: &str) -> Identity {
        self.identity("", "ConfigMap", name)
    }

    /// An object in the case's namespace, with `fields` added at the top level.
    pub fn manifest(&self, api_version: &str, kind: &str, name: &str, fields: Json) -> Json {
        let mut out = json!({"apiVersion": api_version, "kind": kind, "metadata": self.metadata(name)});
        for (key, value) in fields.as_object().unwrap() {
            out[key] = value.clone();
        }
        out
    }

    /// A Deployment with one container, `main`. The fields of `container` are added to it.
    pub fn deployment(&self, name: &str, container: Json) -> Json {
        self.manifest("apps/v1", "Deployment", name, json!({"spec": workload(name, container)}))
    }

    pub fn service(&self, name: &str, ports: Json) -> Json {
        self.manifest("v1", "Service", name, json!({"spec": {"selector": {"app": name}, "ports": ports}}))
    }

    pub fn job(&self, name: &str, image: &str) -> Json {
        let pod = json!({"restartPolicy": "Never", "containers": [{"name": "main", "image": image}]});
        self.manifest("batch/v1", "Job", name, json!({"spec": {"template": {"spec": pod}}}))
    }

    /// Returns a `Widget` CRD and its API group, which is unique to the case.
    pub fn definition(&self) -> (Json, String) {
        let group = format!("{}.example.com", self.namespace);
        let schema = json!({
            "type": "object",
            "properties": {
                "spec": {
                    "type": "object", "required": ["size"],
                    "properties": {
                        "size": {"type": "integer", "minimum": 1},
                        "colour": {"type": "string", "default": "red", "enum": ["red", "blue"]},
                        "parts": {
                            "type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["id"],
                            "items": {
                                "type": "object", "required": ["id"],
                                "properties": {"id": {"type": "string"}, "count": {"type": "integer"}},
                            },
                        },
                    },
                },
                "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
            },
        });
        let mut definition = self.manifest(
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            &format!("widgets.{group}"),
            json!({"spec": {
                "group": group, "scope": "Namespaced",
                "names": {"plural": "widgets", "singular": "widget", "kind": "Widget", "listKind": "WidgetList"},
                "versions": [{
                    "name": "v1", "served": true, "storage": true,
                    "schema": {"openAPIV3Schema": schema}, "subresources": {"status": {}},
                }],
            }}),
        );
        definition["metadata"].as_object_mut().unwrap().remove("namespace");
        (definition, group)
    }

    /// A custom resource of the CRD from [`World::definition`].
    pub fn widget(&self, group: &str, name: &str, spec: Json) -> Json {
        self.manifest(&format!("{group}/v1"), "Widget", name, json!({"spec": spec}))
    }
}

/// A workload spec with one container.
pub fn workload(name: &str, container: Json) -> Json {
    let mut main = json!({"name": "main", "image": "registry.example/app:1"});
    for (key, value) in container.as_object().unwrap() {
        main[key] = value.clone();
    }
    json!({
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": {"containers": [main]}},
    })
}
