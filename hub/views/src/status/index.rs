//! The incremental status index: one row per cluster, deployment and rollout, with bitmaps for queries.
//!
//! An update derives only the rows whose inputs changed (`staleness`), with the same views as [`super::clusters`]. Rows
//! hold no countdowns or last-seen times of connected spokes, so they do not change while the fleet is idle.
//!
//! **Invariant:** an updated index equals one that is built from the same inputs at once.

mod axes;
mod bundle;
mod cluster_map;
mod column;
mod derive;
mod errors;
mod field_condition;
mod field_groups;
mod hint;
mod hint_evidence;
mod hint_search;
mod journal;
mod query;
mod rows;
mod scoped;
mod staleness;
mod tables;
mod watcher;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use hub_core::state::Fleet;

pub use super::deployment::{Deployment, Problem, Severity};
pub use super::replica::ConnectionState;
pub use bundle::BundleAssessment;
pub use cluster_map::{ClusterState, LabelKey, MapEntry};
pub use field_condition::FieldCondition;
pub use field_groups::FieldGroup;
pub use hint::{Attribute, Hint};
pub use hint_evidence::Tally;
pub use hint_search::HintSearch;
pub use query::{Counts, ErrorCount, Filter, Group, GroupKey, Order, Selection};
pub use rows::ClusterRow;
pub use scoped::ScopedIndex;
pub use watcher::{Change, Kind, Progress, Watcher};

use super::context::Context;
use super::names::{NameError, resolve_bundle};
use super::replica::{Defect, StatusSource, defects};
use super::rollout_summary::{RolloutSummary, rollout_summaries_where};
use crate::limits;
use derive::{Deriver, SharedValues};
use journal::{Batch, Journal, Table};
use staleness::{BundleTracker, FleetChanges, Inputs};
use tables::{BundleTable, ClusterTable};

/// The parts of a replica's unreplicated data that changed since the last update.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReplicaChanges {
    /// Clusters whose connection changed, or whose reports were all replaced.
    pub clusters: BTreeSet<String>,
    /// Changed reports, as (cluster, bundle).
    pub reports: BTreeSet<(String, String)>,
    /// Also derive the rows that depend on something that announces no changes, such as a missing body.
    pub recheck: bool,
}

#[derive(Debug, Default)]
pub struct StatusIndex {
    inputs: Inputs,
    defects: BTreeMap<String, Defect>,
    clusters: ClusterTable,
    bundles: BTreeMap<Arc<str>, IndexedBundle>,
    shared: SharedValues,
    journal: Journal,
}

#[derive(Debug, Default)]
struct IndexedBundle {
    table: BundleTable,
    tracker: BundleTracker,
    rollout: Option<RolloutSummary>,
}

impl StatusIndex {
    /// The state that the rows describe.
    #[must_use]
    pub fn fleet(&self) -> &Fleet {
        &self.inputs.fleet
    }

    /// Increases with each update that changes a row.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.journal.version()
    }

    #[must_use]
    pub fn defect(&self, bundle: &str) -> Option<&Defect> {
        self.defects.get(bundle)
    }

    /// As of the last [`Self::update_rollouts`].
    #[must_use]
    pub fn rollout(&self, bundle: &str) -> Option<&RolloutSummary> {
        self.bundles.get(bundle)?.rollout.as_ref()
    }

    /// Like [`resolve_bundle`]. It also knows bundles that were never published because of a defect.
    pub fn resolve_bundle(&self, name: &str) -> Result<&str, NameError> {
        resolve_bundle(self.bundles.keys().map(|name| &**name), name)
    }

    /// Brings clusters and deployments up to date, and returns the number of deployments that it had to derive.
    pub fn update(&mut self, fleet: &Fleet, replica: &dyn StatusSource, changes: &ReplicaChanges) -> u64 {
        let context = Context::steady(fleet, replica);
        let before = mem::replace(&mut self.inputs, Inputs::of(&context));
        let mut found = FleetChanges::between(&before, &self.inputs, changes);
        if changes.recheck {
            // The time to reconnect ends without an event.
            let is_overdue =
                |number: &u32| fleet.names().get(number).is_some_and(|name| !replica.awaits_reconnect(name));
            found.clusters.extend(self.clusters.by_connection.get(&ConnectionState::Unknown).iter().filter(is_overdue));
        }
        if changes.recheck || !before.fleet.sources().ptr_eq(fleet.sources()) {
            let defects_before = mem::replace(&mut self.defects, defects(fleet, replica));
            found.compare_defects(&defects_before, &self.defects);
        }
        for name in fleet.bundles().map(|(name, _)| name).chain(self.defects.keys().map(String::as_str)) {
            if !self.bundles.contains_key(name) {
                self.bundles.insert(name.into(), IndexedBundle::default());
            }
        }
        for (name, bundle) in &mut self.bundles {
            bundle.tracker.compare(name, &bundle.table, &before.fleet, &context, &mut found);
        }
        let is_current = |name: &str| fleet.bundle(name).is_some_and(|bundle| bundle.spec.name == name);
        let mut batch = Batch::default();
        let mut deriver = Deriver::new(&context, &mut self.shared);
        let mut derived = 0;
        let mut stale_clusters = found.clusters.clone();
        for (name, IndexedBundle { table, tracker, rollout }) in &mut self.bundles {
            let stale = tracker.take_stale(table, &found);
            derived += stale.len();
            let changed = deriver.update_deployments(name, &stale, table, tracker);
            if !is_current(name) && rollout.take().is_some() {
                batch.keys.insert(Table::Rollout(Arc::clone(name)), 0);
            }
            stale_clusters |= &changed;
            batch.keys.extend(Table::Deployments(Arc::clone(name)), changed);
        }
        let tables = self.bundles.iter().map(|(name, bundle)| (&**name, &bundle.table));
        for (number, row) in deriver.clusters(&stale_clusters, tables) {
            self.clusters.set(number, row, &mut batch);
        }
        self.bundles.retain(|name, _| is_current(name) || self.defects.contains_key(&**name));
        self.shared.sweep();
        self.journal.push(batch);
        derived
    }

    #[must_use]
    pub fn has_stale_rollouts(&self) -> bool {
        self.fleet().bundles().any(|(name, _)| self.is_rollout_stale(name))
    }

    fn is_rollout_stale(&self, name: &str) -> bool {
        self.bundles.get(name).is_some_and(|bundle| bundle.tracker.is_rollout_stale)
    }

    /// Brings the rollouts up to date with the last [`Self::update`]. This is a separate step because a changed rollout
    /// costs a pass over its clusters, and few readers need it.
    pub fn update_rollouts(&mut self, replica: &dyn StatusSource) {
        if !self.has_stale_rollouts() {
            return;
        }
        let summaries = rollout_summaries_where(self.fleet(), replica, |name, _| self.is_rollout_stale(name));
        let mut batch = Batch::default();
        for mut summary in summaries {
            let Some(bundle) = self.bundles.get_mut(summary.bundle.as_str()) else { continue };
            summary.message = summary.message.truncated(limits::STATUS_TEXT_BYTES_MAX);
            if bundle.rollout.as_ref() != Some(&summary) {
                batch.keys.insert(Table::Rollout(summary.bundle.as_str().into()), 0);
                bundle.rollout = Some(summary);
            }
        }
        // A bundle without an application has no summary.
        self.bundles.values_mut().for_each(|bundle| bundle.tracker.is_rollout_stale = false);
        self.journal.push(batch);
    }
}

#[cfg(test)]
mod tests;
