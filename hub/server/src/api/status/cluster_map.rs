//! Builds the response of `GetClusterMap`.

use std::collections::BTreeMap;

use hub_views::status::index::{ClusterState, Selection};
use proto_wire::status as wire;

use super::fleet_wire::{convert_enum, count};

pub(super) fn response(selection: &Selection<'_>, by_label: &str) -> wire::GetClusterMapResponse {
    let mut groups: BTreeMap<&str, wire::ClusterGroup> = BTreeMap::new();
    for (row, entry) in selection.cluster_states() {
        let value = row.labels.get(by_label).or_else(|| row.facts().get(by_label)).map_or("", String::as_str);
        let group = groups.entry(value).or_insert_with(|| wire::ClusterGroup { name: value.into(), ..<_>::default() });
        group.clusters.push(row.name.to_string());
        group.push_states(to_wire(entry.state));
        group.push_health_states(to_wire(entry.health));
        group.behind.push(entry.is_behind);
        group.suspended.push(entry.is_suspended);
    }
    let labels = selection.label_keys().into_iter().map(|label| wire::LabelKey {
        key: label.key.to_owned(),
        values: count(label.values),
        clusters: count(label.clusters),
    });
    wire::GetClusterMapResponse { groups: groups.into_values().collect(), labels: labels.collect() }
}

convert_enum!(to_wire, ClusterState, ClusterState: Failing Offline Progressing Waiting NotJoined Healthy);
