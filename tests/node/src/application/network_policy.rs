//! Stands in for a network plugin, because the node's bridge ignores NetworkPolicies.
//!
//! It covers only new TCP connections between the Pods of one namespace, and ingress rules with
//! `podSelector.matchLabels`.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::Value as Json;
use tests_tools::{fleet, node};

use crate::cluster::Cluster;

#[derive(Default)]
pub(super) struct Enforcer {
    blocked: BTreeSet<Route>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    source: String,
    destination: String,
}

impl Enforcer {
    pub(super) fn update(&mut self, cluster: &Cluster, namespace: &str) -> Result<()> {
        let policies = cluster.list(&format!("/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies"))?;
        let pods = cluster.pods(namespace)?;
        let mut blocked = BTreeSet::new();
        for source in &pods {
            for destination in pods.iter().filter(|destination| !admits(&policies, source, destination)) {
                if let (Some(source), Some(destination)) = (address(source), address(destination)) {
                    blocked.insert(Route { source, destination });
                }
            }
        }
        self.block(blocked)
    }

    fn block(&mut self, routes: BTreeSet<Route>) -> Result<()> {
        self.blocked.difference(&routes).try_for_each(|route| change_rule("--delete", route))?;
        routes.difference(&self.blocked).try_for_each(|route| change_rule("--insert", route))?;
        self.blocked = routes;
        Ok(())
    }
}

impl Drop for Enforcer {
    /// Other Pods will get these addresses.
    fn drop(&mut self) {
        let _ = self.block(BTreeSet::new());
    }
}

fn change_rule(action: &str, route: &Route) -> Result<()> {
    let mut iptables = node::command()?;
    iptables.args(["iptables", action, "FORWARD", "--source", &route.source, "--destination", &route.destination]);
    iptables.args(["--protocol", "tcp", "--syn", "--jump", "DROP"]);
    fleet::run(iptables).map(drop)
}

fn address(pod: &Json) -> Option<String> {
    pod["status"]["podIP"].as_str().filter(|_| pod["status"]["phase"] == "Running").map(str::to_owned)
}

fn admits(policies: &[Json], source: &Json, destination: &Json) -> bool {
    let specs = policies.iter().map(|policy| &policy["spec"]);
    let specs: Vec<_> = specs.filter(|spec| selects(&spec["podSelector"], destination)).collect();
    let mut peers = specs.iter().flat_map(|spec| items(&spec["ingress"])).flat_map(|rule| items(&rule["from"]));
    specs.is_empty() || peers.any(|peer| selects(&peer["podSelector"], source))
}

fn selects(selector: &Json, pod: &Json) -> bool {
    selector["matchLabels"]
        .as_object()
        .into_iter()
        .flatten()
        .all(|(key, value)| pod["metadata"]["labels"][key] == *value)
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}
