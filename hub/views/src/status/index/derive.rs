//! Derives rows from the status views.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::state::{Bundle, Cluster, Fleet};
use roaring::RoaringBitmap;

use super::staleness::{BundleTracker, set_membership};
use super::tables::BundleTable;
use super::{ClusterRow, ConnectionState, Deployment, Problem, errors};
use crate::limits;
use crate::status::cluster::RollUp;
use crate::status::hold::cluster_hold;
use crate::status::hold_kind::{Hold, HoldKind, hold};
use crate::status::message::Message;
use crate::status::replica::{Connection, Defect, StatusSource};
use crate::status::rollout_holds::{RolloutHolds, slot_message};
use crate::status::target::ClusterBundle;

/// Unused values are dropped when their total has doubled, but not below this many.
const SWEEP_VALUES_MIN: usize = 1_024;

/// The values that rows share.
#[derive(Debug, Default)]
pub(super) struct SharedValues {
    texts: BTreeSet<Arc<str>>,
    holds: BTreeSet<Arc<Hold>>,
    problems: BTreeSet<Arc<Problem>>,
    headlines: BTreeSet<Arc<Message>>,
    kept: usize,
}

fn share<T: Ord + ?Sized>(all: &mut BTreeSet<Arc<T>>, value: impl Borrow<T> + Into<Arc<T>>) -> Arc<T> {
    if let Some(known) = all.get::<T>(value.borrow()) {
        return Arc::clone(known);
    }
    let new: Arc<T> = value.into();
    all.insert(Arc::clone(&new));
    new
}

impl SharedValues {
    pub(super) fn sweep(&mut self) {
        if self.len() > SWEEP_VALUES_MIN.max(2 * self.kept) {
            self.holds.retain(|value| Arc::strong_count(value) > 1);
            self.problems.retain(|value| Arc::strong_count(value) > 1);
            self.headlines.retain(|value| Arc::strong_count(value) > 1);
            self.texts.retain(|value| Arc::strong_count(value) > 1);
            self.kept = self.len();
        }
    }

    fn len(&self) -> usize {
        self.texts.len() + self.holds.len() + self.problems.len() + self.headlines.len()
    }

    /// Leaves out what is large, or changes with the progress of other clusters.
    fn hold(&mut self, hold: Hold) -> Arc<Hold> {
        let message = hold.message.truncated(limits::STATUS_TEXT_BYTES_MAX);
        share(&mut self.holds, Hold { message, objects: Vec::new(), blocking_wave: None, slots: None, ..hold })
    }

    fn problem(&mut self, problem: Problem, cluster: &str) -> Arc<Problem> {
        let folded = share(&mut self.texts, String::from(errors::fold(&problem, cluster)));
        share(&mut self.problems, Problem { folded, ..problem })
    }
}

/// A cluster's name, record and connection.
type ClusterState<'a> = (&'a str, &'a Cluster, Option<Connection>);

/// Derives the rows of one update.
pub(super) struct Deriver<'a, 'f> {
    fleet: &'f Fleet,
    replica: &'a dyn StatusSource,
    holds: &'a RolloutHolds<'f>,
    shared: &'a mut SharedValues,
    /// Read once, so that all rows of a cluster show the same connection.
    clusters: BTreeMap<u32, Option<Arc<ClusterState<'f>>>>,
}

impl<'a, 'f> Deriver<'a, 'f> {
    pub(super) fn new(
        fleet: &'f Fleet,
        replica: &'a dyn StatusSource,
        holds: &'a RolloutHolds<'f>,
        shared: &'a mut SharedValues,
    ) -> Self {
        Self { fleet, replica, holds, shared, clusters: BTreeMap::new() }
    }

    fn cluster_state(&mut self, number: u32) -> Option<Arc<ClusterState<'f>>> {
        let (fleet, replica) = (self.fleet, self.replica);
        let read = || fleet.by_number(number).map(|(name, record)| Arc::new((name, record, replica.connection(name))));
        self.clusters.entry(number).or_insert_with(read).clone()
    }

    /// Derives the stale rows of a bundle, and returns those that changed.
    pub(super) fn update_deployments(
        &mut self,
        name: &str,
        defect: Option<&Defect>,
        stale: &RoaringBitmap,
        table: &mut BundleTable,
        tracker: &mut BundleTracker,
    ) -> RoaringBitmap {
        let (fleet, mut changed) = (self.fleet, RoaringBitmap::new());
        let bundle = fleet.bundles().get(name).map(|bundle| &**bundle);
        self.holds.set_scope(stale.clone());
        for number in stale {
            let row = bundle.zip(self.cluster_state(number)).and_then(|(bundle, state)| {
                let (cluster, record, connection) = (state.0, state.1, state.2.as_ref());
                self.deployment(&ClusterBundle { cluster, record, name, bundle, connection, defect }, tracker)
            });
            let is_incomplete =
                bundle.zip(row.as_ref()).is_some_and(|(bundle, row)| self.lacks_body(bundle, number, row));
            set_membership(&mut tracker.incomplete, number, is_incomplete);
            if table.set(number, row) {
                changed.insert(number);
            }
        }
        changed
    }

    fn deployment(&mut self, target: &ClusterBundle<'_>, tracker: &BundleTracker) -> Option<Deployment> {
        let view = target.view(self.fleet, self.replica, self.holds)?.deployment;
        let slot = || {
            let slots = tracker.slots_awaited_by(target.record.number).filter(|_| !view.is_up_to_date)?;
            Some(hold(HoldKind::Slot, None, slot_message(slots)))
        };
        // The views show a defect or a pin only if the cluster does not wait for a slot.
        let hold = match view.hold.map(Arc::unwrap_or_clone) {
            Some(specific) if !matches!(specific.kind, HoldKind::Defect | HoldKind::Pinned) => Some(specific),
            other => slot().or(other),
        };
        Some(Deployment {
            commit: view.commit.map(|commit| share(&mut self.shared.texts, commit)),
            hold: hold.map(|hold| self.shared.hold(hold)),
            problem: view.problem.map(|problem| self.shared.problem(Arc::unwrap_or_clone(problem), target.cluster)),
            fields: crate::status::live_fields::of(self.fleet, self.replica, target),
            ..view
        })
    }

    /// Whether a row's hold may change once this replica has fetched a body.
    fn lacks_body(&self, bundle: &Bundle, number: u32, row: &Deployment) -> bool {
        let reads_objects = |hold: &Arc<Hold>| matches!(hold.kind, HoldKind::Guard | HoldKind::Slot | HoldKind::Defect);
        if row.is_up_to_date {
            return false;
        }
        let (assigned, goal) = (self.fleet.assigned(bundle, number), self.fleet.goal(bundle, number));
        let mut pairs = assigned.iter().chain(&goal);
        let wanted = self.fleet.pair_of(bundle.goals.latest_goal().get(&number).copied());
        if let Some(pair) = wanted.filter(|pair| pair.is_withheld()) {
            self.replica.variable_table(&pair.variables).is_none()
        } else if row.hold.as_ref().is_none_or(reads_objects) {
            pairs
                .any(|pair| self.replica.object_set(&pair.variant).is_none() && self.replica.identities(pair).is_none())
        } else {
            goal.is_some_and(|pair| self.replica.required_rules(&pair.variant).is_none())
        }
    }

    /// The rows of these clusters; `None` for those that were removed.
    pub(super) fn clusters<'t>(
        &mut self,
        stale: &RoaringBitmap,
        tables: impl Iterator<Item = (&'t str, &'t BundleTable)>,
    ) -> Vec<(u32, Option<ClusterRow>)> {
        let mut all: BTreeMap<u32, RollUp<'t>> = stale.iter().map(|number| (number, RollUp::default())).collect();
        for (name, table) in tables {
            for number in stale & &table.all {
                let Some((totals, row)) = all.get_mut(&number).zip(table.rows.get(&number)) else { continue };
                totals.add(name, row);
            }
        }
        all.into_iter().map(|(number, totals)| (number, self.cluster(number, &totals))).collect()
    }

    fn cluster(&mut self, number: u32, totals: &RollUp<'_>) -> Option<ClusterRow> {
        let state = self.cluster_state(number)?;
        let (name, record, connection) = (state.0, state.1, state.2.as_ref());
        let connection_state = ConnectionState::of(self.replica, name, record, connection);
        let hold =
            cluster_hold(self.fleet, name, record, connection, connection_state).map(|hold| self.shared.hold(hold));
        let last_seen = connection.filter(|_| connection_state == ConnectionState::Offline);
        let mut assessment = totals.assess(connection_state, hold.as_deref());
        assessment.headline = assessment.headline.map(|headline| share(&mut self.shared.headlines, headline));
        Some(ClusterRow {
            name: name.into(),
            labels: record.labels(),
            profile: record.profile.clone(),
            connection: connection_state,
            assessment,
            hold,
            suspended: self.fleet.holds().has_suspension(name, None),
            backend: record.backend(),
            spoke_version: connection.map(|one| one.version.clone()).unwrap_or_default(),
            last_seen_unix_millis: last_seen.map_or(0, |one| one.seen_unix_millis),
        })
    }
}
