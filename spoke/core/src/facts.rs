//! Derives a cluster's facts from its API server's version and the labels of its nodes. A fact that these do not show is
//! left out, never guessed.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::profile::{ARCH, DISTRIBUTION, KUBERNETES, KUBERNETES_PATCH, NODES, is_valid_fact};
use serde_json::Value as Json;

/// Distributions that name themselves after the version number, as in `v1.31.4+k3s1`.
const IN_VERSION: [&str; 6] = ["eks", "gke", "k3s", "rke2", "k0s", "memory"];
const BY_NODE_LABEL: [(&str, &str); 5] = [
    ("node.openshift.io/os_id", "openshift"),
    ("kubernetes.azure.com/cluster", "aks"),
    ("doks.digitalocean.com/node-id", "doks"),
    ("microk8s.io/cluster", "microk8s"),
    ("minikube.k8s.io/name", "minikube"),
];

/// A summary of a cluster's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    count: usize,
    architectures: BTreeSet<String>,
    distribution: Option<&'static str>,
}

impl Nodes {
    /// Counts a node with these `metadata.labels`.
    pub fn add(&mut self, labels: &Json) {
        self.count += 1;
        self.architectures.extend(labels["kubernetes.io/arch"].as_str().map(str::to_owned));
        let marked = BY_NODE_LABEL.iter().find(|(key, _)| labels.get(key).is_some());
        self.distribution = self.distribution.or(marked.map(|(_, name)| *name));
    }
}

/// `nodes` is `None` if the spoke may not list them.
#[must_use]
pub fn facts(git_version: &str, nodes: Option<&Nodes>) -> BTreeMap<String, String> {
    let mut parts = git_version.trim_start_matches('v').split(['-', '+']);
    let patch = parts.next().unwrap_or_default();
    let named = parts.find_map(|part| IN_VERSION.into_iter().find(|name| part.starts_with(name)));
    let labelled = nodes.filter(|nodes| nodes.count > 0).map(|nodes| nodes.distribution.unwrap_or("other"));
    let all = [
        (KUBERNETES, patch.rsplit_once('.').map(|(minor, _)| minor.to_owned())),
        (KUBERNETES_PATCH, Some(patch.to_owned())),
        (DISTRIBUTION, named.or(labelled).map(str::to_owned)),
        (ARCH, nodes.map(|nodes| Vec::from_iter(nodes.architectures.clone()).join("_"))),
        (NODES, nodes.map(|nodes| nodes.count.to_string())),
    ];
    all.into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value.filter(|value| is_valid_fact(key, value))?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use proto_model::profile::FACTS;
    use serde_json::json;

    use super::*;

    fn shown(version: &str, nodes: Option<&Nodes>) -> String {
        let found = facts(version, nodes);
        FACTS.map(|key| found.get(key).map_or("-", String::as_str)).join(" ")
    }

    #[test]
    fn facts_come_from_the_version_and_the_nodes() {
        assert_eq!(shown("v1.31.4-eks-2d5f260", None), "1.31 1.31.4 eks - -");
        assert_eq!(shown("v1.30.5-gke.1014001", None), "1.30 1.30.5 gke - -");
        assert_eq!(shown("v1.32.0-rc1+rke2r1", None), "1.32 1.32.0 rke2 - -");
        assert_eq!(shown("v0.0.0-master+$Format:%H$", None), "- - - - -");
        let mut nodes = Nodes::default();
        assert_eq!(shown("v1.34.1", Some(&nodes)), "1.34 1.34.1 - - 0");
        nodes.add(&json!({"kubernetes.io/arch": "arm64"}));
        assert_eq!(shown("v1.34.1", Some(&nodes)), "1.34 1.34.1 other arm64 1");
        nodes.add(&json!({"kubernetes.io/arch": "amd64", "kubernetes.azure.com/cluster": "x"}));
        nodes.add(&Json::Null);
        assert_eq!(shown("v1.34.1", Some(&nodes)), "1.34 1.34.1 aks amd64_arm64 3");
    }
}
