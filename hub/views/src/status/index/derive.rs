//! Derives rows from the status views.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_core::state::Cluster;
use hub_delivery::facts::Bundle;
use hub_desired::goal::Pair;
use roaring::RoaringBitmap;

use super::staleness::{BundleTracker, set_membership};
use super::tables::BundleTable;
use super::{ClusterRow, ConnectionState, Deployment, Problem, errors};
use crate::limits;
use crate::status::cluster::RollUp;
use crate::status::context::Context;
use crate::status::hold_cluster::cluster_hold;
use crate::status::hold_kind::Hold;
use crate::status::live_fields;
use crate::status::message::Message;
use crate::status::replica::Connection;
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
    context: &'a Context<'f>,
    shared: &'a mut SharedValues,
    /// Read once, so that all rows of a cluster show the same connection.
    clusters: BTreeMap<u32, Option<Arc<ClusterState<'f>>>>,
}

impl<'a, 'f> Deriver<'a, 'f> {
    pub(super) fn new(context: &'a Context<'f>, shared: &'a mut SharedValues) -> Self {
        Self { context, shared, clusters: BTreeMap::new() }
    }

    fn cluster_state(&mut self, number: u32) -> Option<Arc<ClusterState<'f>>> {
        let (fleet, replica) = (self.context.fleet, self.context.replica);
        let read = || fleet.by_number(number).map(|(name, record)| Arc::new((name, record, replica.connection(name))));
        self.clusters.entry(number).or_insert_with(read).clone()
    }

    /// Derives the stale rows of a bundle, and returns those that changed.
    pub(super) fn update_deployments(
        &mut self,
        name: &str,
        stale: &RoaringBitmap,
        table: &mut BundleTable,
        tracker: &mut BundleTracker,
    ) -> RoaringBitmap {
        let mut changed = RoaringBitmap::new();
        let bundle = self.context.fleet.bundle(name).filter(|bundle| bundle.spec.name == name);
        for number in stale {
            let row = bundle.zip(self.cluster_state(number)).and_then(|(bundle, state)| {
                let (cluster, record, connection) = (state.0, state.1, state.2.as_ref());
                self.deployment(&ClusterBundle { cluster, record, name, bundle, connection })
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

    fn deployment(&mut self, target: &ClusterBundle<'_>) -> Option<Deployment> {
        let view = target.view(self.context)?.deployment;
        Some(Deployment {
            commit: view.commit.map(|commit| share(&mut self.shared.texts, commit)),
            hold: view.hold.map(|hold| self.shared.hold(Arc::unwrap_or_clone(hold))),
            problem: view.problem.map(|problem| self.shared.problem(Arc::unwrap_or_clone(problem), target.cluster)),
            fields: live_fields::of(self.context.fleet, self.context.replica, target),
            ..view
        })
    }

    /// Whether a row's hold may change once this replica has fetched a body.
    fn lacks_body(&self, bundle: &Bundle, number: u32, row: &Deployment) -> bool {
        let library = self.context.library();
        let is_missing = |pair: Pair| match pair.is_withheld() {
            true => library.body(&pair.variables).is_none(),
            false => library.variant(&pair.variant).is_none(),
        };
        !row.is_up_to_date && bundle.wanted.get(number).or_else(|| bundle.released(number)).is_some_and(is_missing)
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
                let Some((totals, row)) = all.get_mut(&number).zip(table.rows.get(number)) else { continue };
                totals.add(name, row);
            }
        }
        all.into_iter().map(|(number, totals)| (number, self.cluster(number, &totals))).collect()
    }

    fn cluster(&mut self, number: u32, totals: &RollUp<'_>) -> Option<ClusterRow> {
        let state = self.cluster_state(number)?;
        let (name, record, connection) = (state.0, state.1, state.2.as_ref());
        let connection_state = ConnectionState::of(self.context.replica, name, record, connection);
        let hold = cluster_hold(self.context.fleet, name, record, connection, connection_state)
            .map(|hold| self.shared.hold(hold));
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
            suspended: self.context.fleet.holds().has_suspension(name, None),
            backend: record.backend(),
            spoke_version: connection.map(|one| one.version.clone()).unwrap_or_default(),
            last_seen_unix_millis: last_seen.map_or(0, |one| one.seen_unix_millis),
        })
    }
}
