//! Finds Services whose selector or ports match no Pod template of their bundle.
//!
//! Manifests do not show every Pod, label or port, so a doubtful case gets no note. A value with a variable matches anything.

use proto_model::GroupKind;
use serde_json::Value as Json;

/// Labels that come from a template. Any other may be added at run time, as `pod-template-hash` and `vault-active` are.
const STATIC_LABELS: [&str; 8] = ["app", "name", "k8s-app", "component", "tier", "release", "version", "env"];
const STATIC_PREFIX: &str = "app.kubernetes.io/";
/// The labels without a prefix that Kubernetes and Argo Rollouts add.
const CONTROLLER_LABELS: [&str; 5] =
    ["pod-template-hash", "rollouts-pod-template-hash", "controller-revision-hash", "controller-uid", "job-name"];
/// Endings of API groups, and of kinds, that start no Pods for a Service to select.
const GROUPS_WITHOUT_PODS: [&str; 7] =
    [".k8s.io", "cert-manager.io", "networking.istio.io", "security.istio.io", "keda.sh", "traefik.io", "flagger.app"];
const KINDS_WITHOUT_PODS: [&str; 7] = ["Monitor", "Rule", "Secret", "SecretStore", "Policy", "Route", "Template"];
/// The ports of Istio's and Linkerd's injected sidecars.
const SIDECAR_PORTS: [&str; 5] = ["http-envoy-prom", "15020", "15090", "linkerd-admin", "4191"];

/// The Services of one rendering, and the Pods that they could select.
#[derive(Default)]
pub(super) struct Backends<'a> {
    /// Each with its namespace.
    services: Vec<(&'a str, Json)>,
    templates: Vec<Template<'a>>,
    /// The namespaces of custom resources for which an operator may start Pods.
    operated: Vec<&'a str>,
    has_canary: bool,
}

struct Template<'a> {
    namespace: &'a str,
    labels: Json,
    ports: Vec<Json>,
    /// False if a container declares no ports, and so may listen on any.
    declares_ports: bool,
}

impl<'a> Backends<'a> {
    pub(super) fn add(&mut self, namespace: &'a str, manifest: Json) {
        let kind = GroupKind::of(&text(&manifest["apiVersion"]), &text(&manifest["kind"]));
        let is_built_in = !kind.group.contains('.');
        self.has_canary |= kind.is("flagger.app", "Canary");
        if kind.is("", "Service") {
            self.services.push((namespace, manifest));
        } else if is_built_in || kind.is("argoproj.io", "Rollout") {
            let places = ["", "/spec/template", "/spec/jobTemplate/spec/template"];
            self.templates.extend(places.iter().find_map(|place| Template::read(namespace, manifest.pointer(place)?)));
            // A Rollout can give its Pods any label while they are the canary or the preview.
            let strategies = manifest["spec"]["strategy"].as_object().into_iter().flatten();
            let mut fields = strategies.filter_map(|(_, strategy)| strategy.as_object()).flatten();
            self.operated.extend(fields.any(|(field, _)| field.ends_with("Metadata")).then_some(namespace));
        } else if !GROUPS_WITHOUT_PODS.iter().any(|ending| kind.group.ends_with(ending))
            && !KINDS_WITHOUT_PODS.iter().any(|ending| kind.kind.ends_with(ending))
        {
            self.operated.push(namespace);
        }
    }

    /// `others` are the renderings of the source's other bundles.
    pub(super) fn notes(&self, others: &(impl Iterator<Item = &'a Self> + Clone)) -> Vec<String> {
        let note = |(namespace, service): &(&str, Json)| {
            let spec = &service["spec"];
            let selector = self.selector(spec)?;
            let has_pods = |backends: &Self| backends.templates.iter().any(|one| may_equal(one.namespace, namespace));
            let place = match has_pods(self) {
                true => "this bundle",
                // Monitoring charts add headless Services for Pods that the cluster came with.
                false if spec["clusterIP"] == "None" => return None,
                false => others.clone().any(has_pods).then_some("this source")?,
            };
            let selected: Vec<_> =
                self.templates.iter().filter(|template| template.matches(namespace, &selector)).collect();
            let is_operated = |backends: &Self| backends.operated.iter().any(|own| may_equal(own, namespace));
            let problem = if !selected.is_empty() {
                format!(
                    "targets port {}, which its Pods do not declare; check targetPort and protocol",
                    unmatched_port(spec, &selected)?
                )
            } else if is_operated(self) || others.clone().any(is_operated) {
                return None;
            } else {
                let pairs: Vec<String> = selector.iter().map(|(key, value)| format!("{key}={value}")).collect();
                format!("selects {}, which matches no Pod template of {place}; check the labels", pairs.join(","))
            };
            let is_served = others.clone().flat_map(|other| &other.templates).any(|template| {
                template.matches(namespace, &selector)
                    && (selected.is_empty() || unmatched_port(spec, &[template]).is_none())
            });
            (!is_served).then(|| format!("Service {} {problem}", text(&service["metadata"]["name"])))
        };
        self.services.iter().filter_map(note).collect()
    }

    /// The part of a selector that templates must satisfy; `None` if it is empty.
    fn selector(&self, spec: &Json) -> Option<Vec<(String, String)>> {
        let is_added = |key: &str| {
            (CONTROLLER_LABELS.contains(&key) || key.contains('/') && !key.starts_with(STATIC_PREFIX))
                && self.templates.iter().all(|template| template.labels.get(key).is_none())
        };
        let pairs = spec["selector"].as_object()?.iter().map(|(key, value)| (key.clone(), text(value)));
        // Flagger labels its copy of a workload `NAME-primary`.
        let selector = Vec::from_iter(
            pairs.filter(|(key, value)| !(is_added(key) || self.has_canary && value.ends_with("-primary"))),
        );
        (!selector.is_empty() && spec["type"] != "ExternalName").then_some(selector)
    }
}

impl<'a> Template<'a> {
    fn read(namespace: &'a str, pod: &Json) -> Option<Self> {
        let containers = pod["spec"]["containers"].as_array()?;
        let all = containers.iter().chain(items(&pod["spec"]["initContainers"]));
        Some(Self {
            namespace,
            labels: pod["metadata"]["labels"].clone(),
            ports: all.flat_map(|container| items(&container["ports"])).cloned().collect(),
            declares_ports: containers.iter().all(|container| !items(&container["ports"]).is_empty()),
        })
    }

    fn matches(&self, namespace: &str, selector: &[(String, String)]) -> bool {
        let may_have = |(key, value): &(String, String)| match self.labels.get(key) {
            Some(own) => may_equal(&text(own), value),
            None => !STATIC_LABELS.contains(&key.as_str()) && !key.starts_with(STATIC_PREFIX),
        };
        may_equal(self.namespace, namespace)
            && selector.iter().all(may_have)
            && selector.iter().any(|(key, _)| self.labels.get(key).is_some())
    }

    fn may_serve(&self, port: &Json) -> bool {
        let protocol = |port: &Json| port["protocol"].as_str().unwrap_or("TCP").to_owned();
        let target = text(target(port));
        let is_declared = self.ports.iter().any(|own| {
            may_equal(&protocol(own), &protocol(port))
                && ["name", "containerPort"].iter().any(|field| may_equal(&text(&own[field]), &target))
        });
        is_declared || !self.declares_ports || SIDECAR_PORTS.contains(&target.as_str())
    }
}

/// A name must be declared. A number need not be, so it counts only if the Service has no other port that matches.
fn unmatched_port(spec: &Json, selected: &[&Template<'_>]) -> Option<String> {
    let ports = items(&spec["ports"]);
    let unmatched =
        Vec::from_iter(ports.iter().filter(|port| !selected.iter().any(|template| template.may_serve(port))));
    // A headless Service often has a dummy port.
    let is_useless = unmatched.len() == ports.len() && spec["clusterIP"] != "None";
    unmatched.into_iter().map(target).find(|target| is_useless || target.is_string()).map(text)
}

fn target(port: &Json) -> &Json {
    port.get("targetPort").filter(|target| !target.is_null() && **target != 0 && *target != "").unwrap_or(&port["port"])
}

fn may_equal(first: &str, second: &str) -> bool {
    first == second || first.contains("${") || second.contains("${")
}

fn text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn items(value: &Json) -> &[Json] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn workload(app: &str, ports: Json) -> Json {
        let template = json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [{"ports": ports}]}});
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": template}})
    }

    fn notes(spec: &Json, own: &Json, foreign: &Json) -> String {
        let (mut backends, mut other) = (Backends::default(), Backends::default());
        backends.add("shop", json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}));
        backends.add("shop", workload("web", json!([{"name": "http", "containerPort": 8080}])));
        backends.add("shop", workload("quiet", Json::Null));
        backends.add("shop", own.clone());
        other.add("shop", foreign.clone());
        backends.notes(&[&other].into_iter()).concat()
    }

    #[test]
    fn only_clear_mismatches_are_noted() {
        let ports = |app: &str, ports: Json| json!({"selector": {"app": app}, "ports": ports});
        for (spec, expected) in [
            (json!({"selector": {"app": "wbe"}}), "selects app=wbe"),
            (json!({"selector": {"ap": "web"}}), "selects ap=web"),
            (json!({"selector": {"app": "web", "tier": "front"}}), "selects app=web,tier=front"),
            (ports("web", json!([{"port": 80}])), "port 80,"),
            (ports("web", json!([{"port": 8080, "protocol": "UDP"}])), "port 8080,"),
            (ports("web", json!([{"port": 8080}, {"port": 80, "targetPort": "htp"}])), "port htp,"),
            (ports("web", json!([{"port": 80, "targetPort": "http"}, {"port": 9090}])), ""),
            (ports("${app}", json!([{"port": "${port|int}"}])), ""),
            (ports("web", json!([{"port": 15090}])), ""),
            (ports("quiet", json!([{"port": 80}])), ""),
            (json!({"clusterIP": "None", "selector": {"app": "web"}, "ports": [{"port": 1}]}), ""),
            (json!({"selector": {}, "ports": [{"port": 1}]}), ""),
            (json!({"type": "ExternalName", "selector": {"app": "old"}}), ""),
            (json!({"selector": {"app": "web", "vault-active": "true"}}), ""),
            (json!({"selector": {"statefulset.kubernetes.io/pod-name": "db-0"}}), ""),
        ] {
            let found = notes(&spec, &Json::Null, &Json::Null);
            assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{spec}: {found}");
        }
    }

    #[test]
    fn service_without_pods_in_its_bundle_is_compared_with_the_others() {
        for (app, expected) in [("web", 0), ("wbe", 1)] {
            let (mut own, mut other) = (Backends::default(), Backends::default());
            own.add("shop", json!({"apiVersion": "v1", "kind": "Service", "spec": {"selector": {"app": app}}}));
            assert_eq!(own.notes(&[&other].into_iter()).len(), 0, "its Pods are not in Git");
            other.add("shop", workload("web", Json::Null));
            assert_eq!(own.notes(&[&other].into_iter()).len(), expected);
        }
    }

    #[test]
    fn pods_may_come_from_an_operator_or_another_bundle() {
        let spec = json!({"selector": {"app": "db-primary"}});
        let custom = |group: &str, kind: &str| json!({"apiVersion": format!("{group}/v1"), "kind": kind});
        for source in [custom("example.com", "Database"), workload("db-primary", Json::Null)] {
            assert_eq!(notes(&spec, &source, &Json::Null) + &notes(&spec, &Json::Null, &source), "");
        }
        assert_eq!(notes(&spec, &custom("flagger.app", "Canary"), &Json::Null), "");
        assert_ne!(notes(&spec, &custom("monitoring.coreos.com", "ServiceMonitor"), &Json::Null), "");
    }
}
