//! Finds the nodes on which a workload can run, by the scheduler's rules for selectors, required affinity and taints.

use proto_model::prepull::{Cause, Problem, Progress, Pull};
use serde_json::Value as Json;

use super::{items, text};

/// Taints that mirror a node's conditions. They pass, so they do not decide where a workload belongs.
const CONDITION_TAINTS: &str = "node.kubernetes.io/";

pub(super) struct Node {
    name: String,
    labels: Json,
    taints: Vec<Json>,
    is_ready: bool,
    is_cordoned: bool,
    has_disk_pressure: bool,
}

impl Node {
    pub(super) fn read(node: &Json) -> Option<Self> {
        let conditions = items(&node["status"]["conditions"]);
        let has =
            |name: &str| conditions.iter().any(|condition| condition["type"] == name && condition["status"] == "True");
        let repels =
            |taint: &&Json| taint["effect"] != "PreferNoSchedule" && !text(&taint["key"]).starts_with(CONDITION_TAINTS);
        Some(Self {
            name: node["metadata"]["name"].as_str()?.to_owned(),
            labels: node["metadata"]["labels"].clone(),
            taints: items(&node["spec"]["taints"]).iter().filter(repels).cloned().collect(),
            is_ready: has("Ready"),
            is_cordoned: node["spec"]["unschedulable"] == true,
            has_disk_pressure: has("DiskPressure"),
        })
    }

    fn matches(&self, placement: &Json) -> bool {
        let name = text(&placement["nodeName"]);
        if !name.is_empty() {
            return name == self.name;
        }
        let (terms, tolerations) = (items(&placement["nodeSelectorTerms"]), items(&placement["tolerations"]));
        placement["nodeSelector"].as_object().into_iter().flatten().all(|(key, value)| self.labels[key] == *value)
            && (terms.is_empty() || terms.iter().any(|term| self.matches_term(term)))
            && self.taints.iter().all(|taint| tolerations.iter().any(|toleration| tolerates(toleration, taint)))
    }

    /// An empty term matches no node, and the only field is `metadata.name`.
    fn matches_term(&self, term: &Json) -> bool {
        let (labels, fields) = (items(&term["matchExpressions"]), items(&term["matchFields"]));
        labels.len() + fields.len() > 0
            && labels.iter().all(|rule| satisfies(self.labels[text(&rule["key"])].as_str(), rule))
            && fields.iter().all(|rule| satisfies(Some(&self.name), rule))
    }
}

fn satisfies(value: Option<&str>, rule: &Json) -> bool {
    let is_listed = value.is_some_and(|value| items(&rule["values"]).iter().any(|listed| listed == value));
    let numbers = value.and_then(|value| value.parse::<i64>().ok()).zip(text(&rule["values"][0]).parse::<i64>().ok());
    match text(&rule["operator"]) {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers.is_some_and(|(value, bound)| value < bound),
        _ => false,
    }
}

fn tolerates(toleration: &Json, taint: &Json) -> bool {
    let covers = |field: &str| text(&toleration[field]).is_empty() || toleration[field] == taint[field];
    let has_value = toleration["operator"] == "Exists" || text(&toleration["value"]) == text(&taint["value"]);
    covers("key") && covers("effect") && has_value
}

/// The names of the nodes to pull on. A node in trouble is a problem only if the workload cannot avoid it.
pub(super) fn select<'a>(nodes: &'a [Node], pull: &Pull, progress: &mut Progress) -> Vec<&'a str> {
    let matching: Vec<&Node> = nodes.iter().filter(|node| node.matches(&pull.placement)).collect();
    let available = matching.iter().copied().filter(|node| node.is_ready && (pull.is_daemon || !node.is_cordoned));
    let (full, usable): (Vec<&Node>, Vec<&Node>) = available.partition(|node| node.has_disk_pressure);
    if let Some(node) = full.first().filter(|_| pull.is_daemon || usable.is_empty()) {
        let detail = format!("node {} has the condition DiskPressure", node.name);
        progress.problem.get_or_insert_with(|| Problem::new(Cause::DiskPressure, &pull.image, &detail));
    } else if let Some(node) = matching.first().filter(|_| usable.is_empty()) {
        let detail = format!("node {} is not ready or is cordoned", node.name);
        progress.problem.get_or_insert_with(|| Problem::new(Cause::Other, &pull.image, &detail));
    } else if matching.is_empty() {
        progress.add_note(&format!("{} is left out, because no node matches its workload", pull.image));
    }
    usable.into_iter().map(|node| node.name.as_str()).collect()
}
