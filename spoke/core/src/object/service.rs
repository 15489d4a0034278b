//! What a Service selects, and which of its ports have ready endpoints.

use core::net::SocketAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::{Digest, GroupKind};
use serde_json::Value as Json;

use super::order::{has_ready_endpoint, ready_endpoints};
use crate::limits;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    selector: BTreeMap<String, String>,
    /// Their names. That of a single port may be empty.
    ports: BTreeSet<String>,
    /// Those whose `targetPort` is a name, which Kubernetes checks against the Pods.
    named_targets: BTreeSet<String>,
    /// Digest of the selector and the whole ports.
    pub(crate) routing: Digest,
}

impl Service {
    /// `None` unless Kubernetes derives its endpoints from Pods.
    pub(crate) fn of(kind: &GroupKind, manifest: &Json) -> Option<Self> {
        let spec = manifest.get("spec").filter(|spec| kind.is("", "Service") && spec["type"] != "ExternalName")?;
        let selector: BTreeMap<String, String> = serde_json::from_value(spec["selector"].clone()).ok()?;
        let routing = Digest::of_json(&serde_json::json!([spec["selector"], spec["ports"]]));
        let named = ports(spec).filter(|port| port["targetPort"].is_string());
        let named_targets = named.map(port_name).collect();
        (!selector.is_empty()).then(|| Self { selector, routing, named_targets, ports: port_names(spec).collect() })
    }

    pub(crate) fn has_named_target(&self, port: &str) -> bool {
        self.named_targets.contains(port)
    }

    pub(crate) fn selects(&self, labels: &BTreeMap<String, String>) -> bool {
        self.selector.iter().all(|(key, value)| labels.get(key) == Some(value))
    }

    /// Whether a NetworkPolicy may keep the spoke out of its Pods, which can have more labels than it selects. A rule without
    /// `from` treats all clients alike.
    pub(crate) fn may_be_isolated_by(&self, policy: &Json) -> bool {
        let mut required = policy["spec"]["podSelector"]["matchLabels"].as_object().into_iter().flatten();
        let rules = policy["spec"]["ingress"].as_array();
        let is_for_everyone =
            rules.is_some_and(|rules| !rules.is_empty() && rules.iter().all(|rule| rule["from"].is_null()));
        !is_for_everyone
            && policy["spec"]["policyTypes"] != serde_json::json!(["Egress"])
            && required.all(|(key, value)| self.selector.get(key).is_none_or(|own| value == own))
    }

    /// Whether a port that was served is still declared and no longer served, or all were replaced by such ports.
    pub(crate) fn has_lost_port(&self, before: &BTreeSet<String>, now: &BTreeSet<String>) -> bool {
        let has_lost_all = now.is_empty() && !before.is_empty() && !self.ports.is_empty();
        has_lost_all || before.intersection(&self.ports).any(|port| !now.contains(port))
    }
}

/// `None` if no endpoint is ready. Kubernetes leaves out a port whose named `targetPort` the Pods lack.
pub(crate) fn served_ports(slices: &[Arc<Json>]) -> Option<BTreeSet<String>> {
    let mut ready = slices.iter().filter(|slice| has_ready_endpoint(slice)).peekable();
    ready.peek()?;
    Some(ready.flat_map(|slice| port_names(slice)).collect())
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    /// The name of the Service's port.
    pub(crate) port_name: String,
    pub(crate) address: SocketAddr,
}

/// A few ready Pods for each TCP port.
pub(crate) fn tcp_endpoints(slices: &[Arc<Json>]) -> Vec<Endpoint> {
    let mut by_port: BTreeMap<String, BTreeSet<SocketAddr>> = BTreeMap::new();
    for slice in slices {
        for port in ports(slice).filter(|port| port["protocol"].as_str().is_none_or(|protocol| protocol == "TCP")) {
            let Some(number) = port["port"].as_u64().and_then(|number| u16::try_from(number).ok()) else { continue };
            let pods = ready_endpoints(slice).filter(|endpoint| endpoint["targetRef"]["kind"] == "Pod");
            let addresses =
                pods.filter_map(|pod| Some(SocketAddr::new(pod["addresses"][0].as_str()?.parse().ok()?, number)));
            by_port.entry(port_name(port)).or_default().extend(addresses);
        }
    }
    let endpoints = by_port.into_iter().flat_map(|(port_name, addresses)| {
        let first = addresses.into_iter().take(limits::CONNECTIONS_PER_PORT_MAX);
        first.map(move |address| Endpoint { port_name: port_name.clone(), address })
    });
    endpoints.take(limits::CONNECTIONS_MAX).collect()
}

fn port_names(parent: &Json) -> impl Iterator<Item = String> {
    ports(parent).map(port_name)
}

fn ports(parent: &Json) -> impl Iterator<Item = &Json> {
    parent["ports"].as_array().into_iter().flatten()
}

fn port_name(port: &Json) -> String {
    port["name"].as_str().unwrap_or_default().to_owned()
}
