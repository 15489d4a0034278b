//! `drover inventory`: prints the fleet in the JSON format of Ansible's inventory scripts.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use anyhow::Result;
use hub_desired::source::selector::{Selector, check_label};
use proto_wire::status::{ClusterDetails, GetFleetStatusRequest};
use serde_json::{Map, Value as Json, json};

use crate::client::Client;
use crate::output::{self};

#[derive(clap::Args)]
pub struct Arguments {
    /// Print all groups and hosts; this is the default
    #[arg(long)]
    list: bool,
    /// Print only the variables of this cluster, or {} if it is not in the inventory
    #[arg(long, value_name = "CLUSTER", conflicts_with = "list")]
    host: Option<String>,
    /// Include only clusters that match this label selector, such as 'region=eu,tier in (store,edge)'
    #[arg(long, short = 'l', env = "DROVER_INVENTORY_SELECTOR", value_name = "SELECTOR", value_parser = parse_selector)]
    selector: Option<Selector>,
    /// Set ansible_host to the value of this label
    #[arg(long, env = "DROVER_INVENTORY_ADDRESS_LABEL", value_name = "KEY", value_parser = parse_key)]
    address_label: Option<String>,
}

/// AWX sets the variable of an empty field to the empty string, which both parsers accept.
fn parse_selector(text: &str) -> Result<Selector, String> {
    let selector = if text.trim().is_empty() { Selector::default() } else { text.parse()? };
    // An inventory decides where playbooks run, like targets.
    selector.check_without_facts().map(|()| selector)
}

fn parse_key(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        check_label(text, "")?;
    }
    Ok(text.to_owned())
}

pub async fn run(mut client: Client, arguments: Arguments) -> Result<ExitCode> {
    // The pages of `ListClusters` are ordered by health, so a cluster whose health changes could be on none of them.
    let mut clusters = client.status(GetFleetStatusRequest::default()).await?.clusters;
    let selector = arguments.selector.unwrap_or_default();
    clusters.retain(|cluster| selector.matches(&cluster.labels));
    let address_label = arguments.address_label.unwrap_or_default();
    let document = match arguments.host {
        Some(name) => {
            let cluster = clusters.iter().find(|cluster| cluster.name == name);
            cluster.map_or_else(|| json!({}), |cluster| host_vars(cluster, &address_label))
        }
        None => {
            let ambiguous = ambiguous_groups(&clusters);
            anyhow::ensure!(ambiguous.is_empty(), "{}", ambiguous.join("\n"));
            inventory(&clusters, &address_label)
        }
    };
    output::write_data(&output::json(&document)?)?;
    Ok(ExitCode::SUCCESS)
}

/// The answer to `--list`. With `_meta`, Ansible does not run the script again for each host.
#[must_use]
pub fn inventory(clusters: &[ClusterDetails], address_label: &str) -> Json {
    let mut groups: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for cluster in clusters {
        let states = [
            format!("backend_{}", cluster.backend().name()),
            format!("spoke_{}", if cluster.connected { "connected" } else { "offline" }),
            format!("health_{}", cluster.health().name().to_lowercase()),
        ];
        let labels = cluster.labels.iter().map(|(key, value)| label_group(key, value));
        for group in states.into_iter().chain(labels) {
            groups.entry(group).or_default().insert(&cluster.name);
        }
    }
    let mut document: Map<String, Json> =
        groups.iter().map(|(group, hosts)| (group.clone(), json!({"hosts": hosts}))).collect();
    document.insert("all".into(), json!({"children": groups.keys().collect::<Vec<_>>()}));
    let hosts: Map<String, Json> =
        clusters.iter().map(|cluster| (cluster.name.clone(), host_vars(cluster, address_label))).collect();
    document.insert("_meta".into(), json!({"hostvars": hosts}));
    document.into()
}

/// The prefix keeps a label from naming a built-in group, and a name from starting with a digit.
fn label_group(key: &str, value: &str) -> String {
    format!("label_{key}_{value}").replace(|character: char| !character.is_ascii_alphanumeric(), "_")
}

/// Errors for different labels that give the same group, because a play would then run on more hosts than intended.
#[must_use]
pub fn ambiguous_groups(clusters: &[ClusterDetails]) -> Vec<String> {
    let mut labels: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (key, value) in clusters.iter().flat_map(|cluster| &cluster.labels) {
        labels.entry(label_group(key, value)).or_default().insert(format!("{key}={value}"));
    }
    let error = |(group, labels): (String, BTreeSet<String>)| {
        let labels = Vec::from_iter(labels).join(" and ");
        format!("group {group} would have the clusters with {labels}; rename a label to tell them apart")
    };
    labels.into_iter().filter(|(_, labels)| labels.len() > 1).map(error).collect()
}

fn host_vars(cluster: &ClusterDetails, address_label: &str) -> Json {
    // Ansible evaluates Jinja in the output of a script, and a spoke chooses its own messages and version.
    let untrusted = |text: &str| json!({"__ansible_unsafe": text});
    let bundles = cluster.deployments.iter().map(|bundle| {
        (
            bundle.bundle.clone(),
            json!({"commit": bundle.newest_commit, "sync": bundle.sync().name(), "health": bundle.health().name()}),
        )
    });
    let labels: Map<String, Json> = cluster.labels.iter().map(|(key, value)| (key.clone(), untrusted(value))).collect();
    let mut vars = json!({
        "drover_backend": cluster.backend().name(),
        "drover_connected": cluster.connected,
        "drover_health": cluster.health().name(),
        "drover_reason": untrusted(cluster.reason()),
        "drover_spoke_version": untrusted(&cluster.spoke_version),
        "drover_labels": labels,
        "drover_bundles": bundles.collect::<Map<String, Json>>(),
    });
    if let Some(address) = cluster.labels.get(address_label).filter(|address| !address.is_empty()) {
        vars["ansible_host"] = untrusted(address);
    }
    vars
}
