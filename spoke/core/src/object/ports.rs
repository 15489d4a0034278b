//! Compares the numbers to which a Service sends its ports with the ports that its Pods declare or probe.
//!
//! Kubernetes lists an endpoint for any number in `targetPort`, whether or not a process listens on it. A container need not
//! declare its ports either, so only a change is evidence.

use std::sync::Arc;

use serde_json::Value as Json;

use super::order::has_ready_endpoint;
use crate::ledger::release::{PortTarget, PortTargets};

const PROBES: [&str; 3] = ["readinessProbe", "livenessProbe", "startupProbe"];
const NETWORK_HANDLERS: [&str; 3] = ["httpGet", "tcpSocket", "grpc"];

/// The ports that a Pod template mentions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PodPorts {
    numbers: Box<[u16]>,
    /// It declares ports, and probes one. A stale declaration alone is common, but a probe's port must work.
    is_reliable: bool,
}

impl PodPorts {
    pub(crate) fn of<'a>(containers: impl Iterator<Item = &'a Json>) -> Self {
        let mut declared = Vec::new();
        let mut probed = Vec::new();
        for container in containers {
            declared.extend(container["ports"].as_array().into_iter().flatten().map(|port| &port["containerPort"]));
            for probe in PROBES {
                probed.extend(NETWORK_HANDLERS.iter().filter_map(|handler| container[probe][handler].get("port")));
            }
        }
        let is_reliable = !declared.is_empty() && !probed.is_empty();
        Self { numbers: declared.into_iter().chain(probed).filter_map(number).collect(), is_reliable }
    }
}

/// How a release has changed a port's target to a number that no selected Pod template mentions. Ordered best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mismatch {
    /// The Pods may listen on it all the same.
    Possible,
    /// The port led to a known number before, and the templates are reliable.
    Clear,
}

/// The targets of the ports that have ready endpoints.
pub(crate) fn targets(slices: &[Arc<Json>], pods: &[&PodPorts]) -> PortTargets {
    let ready = slices.iter().filter(|slice| has_ready_endpoint(slice));
    let ports = ready.flat_map(|slice| slice["ports"].as_array().into_iter().flatten());
    let target = |port: &Json| {
        let number = number(&port["port"])?;
        let is_known = pods.iter().any(|pod| pod.numbers.contains(&number));
        Some((port["name"].as_str().unwrap_or_default().to_owned(), PortTarget { number, is_known }))
    };
    ports.filter_map(target).collect()
}

/// The worst mismatch that `now` has and `before` had not.
pub(crate) fn mismatch(before: &PortTargets, now: &PortTargets, pods: &[&PodPorts]) -> Option<Mismatch> {
    if pods.is_empty() {
        return None;
    }
    let is_reliable = pods.iter().all(|pod| pod.is_reliable);
    let new = now.iter().filter(|(_, target)| !target.is_known && !before.values().any(|old| old == *target));
    new.map(|(name, _)| {
        let was_known = before.get(name).is_some_and(|old| old.is_known);
        if was_known && is_reliable { Mismatch::Clear } else { Mismatch::Possible }
    })
    .max()
}

fn number(value: &Json) -> Option<u16> {
    u16::try_from(value.as_u64()?).ok()
}
