//! One state per selected cluster, for views that show the whole fleet at once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use proto_model::Sync;
use roaring::RoaringBitmap;

use super::tables::Facet;
use super::{ClusterRow, ConnectionState, Selection, Severity};
use crate::status::hold_kind::HoldKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    Failing,
    Offline,
    Progressing,
    /// Held, drifted or not up to date.
    Waiting,
    NotJoined,
    Healthy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MapEntry {
    pub state: ClusterState,
    /// Like `state`, but `Waiting` only for drift, or a hold on the whole cluster, that no suspension explains.
    pub health: ClusterState,
    pub is_behind: bool,
    pub is_suspended: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct LabelKey<'a> {
    pub key: &'a str,
    /// The number of distinct values.
    pub values: u64,
    pub clusters: u64,
}

impl<'a> Selection<'a> {
    /// The clusters in name order. Only their selected deployments count towards their state.
    pub fn cluster_states(&self) -> impl Iterator<Item = (&'a ClusterRow, MapEntry)> + use<'a> {
        let with = |severity| self.clusters_with(&Facet::Severity(severity));
        let (failing, mut waiting) = (with(Severity::Degraded), with(Severity::Behind));
        let (behind, suspended) = (self.clusters_with(&Facet::Outdated), self.clusters_with(&Facet::Suspended));
        let (mut progressing, mut drifted) = (RoaringBitmap::new(), RoaringBitmap::new());
        for bundle in &self.bundles {
            // A first deployment that has not been assigned yet makes no progress.
            let unassigned = bundle.with(&Facet::Sync(Sync::Pending)) & bundle.with(&Facet::Outdated);
            progressing |= bundle.with(&Facet::Unhealthy) - &unassigned;
            waiting |= unassigned;
            drifted |= bundle.with(&Facet::Drifted) - bundle.with(&Facet::Suspended);
        }
        self.in_name_order(self.clusters.clone(), Bound::Unbounded).map(move |(number, row)| {
            let state = match row.connection {
                ConnectionState::NotJoined => ClusterState::NotJoined,
                ConnectionState::Offline => ClusterState::Offline,
                ConnectionState::Unknown => ClusterState::Progressing,
                _ if failing.contains(number) => ClusterState::Failing,
                _ if progressing.contains(number) => ClusterState::Progressing,
                _ if waiting.contains(number) || row.hold.is_some() => ClusterState::Waiting,
                _ => ClusterState::Healthy,
            };
            let is_stuck =
                drifted.contains(number) || row.hold.as_ref().is_some_and(|hold| hold.kind != HoldKind::Suspended);
            let health = if state == ClusterState::Waiting && !is_stuck { ClusterState::Healthy } else { state };
            let is_suspended = suspended.contains(number) || row.suspended;
            (row, MapEntry { state, health, is_behind: behind.contains(number), is_suspended })
        })
    }

    /// The label keys of the selected clusters, sorted.
    #[must_use]
    pub fn label_keys(&self) -> Vec<LabelKey<'a>> {
        let mut keys: BTreeMap<&str, (BTreeSet<&str>, u64)> = BTreeMap::new();
        let index = self.index;
        let rows = self.clusters.iter().filter_map(|number| index.clusters.rows.get(number));
        for (key, value) in rows.flat_map(|row| &row.labels) {
            let (values, clusters) = keys.entry(key).or_default();
            values.insert(value);
            *clusters += 1;
        }
        let keys = keys.into_iter();
        keys.map(|(key, (values, clusters))| LabelKey { key, values: values.len() as u64, clusters }).collect()
    }
}
