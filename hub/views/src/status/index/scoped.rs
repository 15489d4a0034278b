//! Presents the rows of the index as a caller with a limited scope may see them.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::access::{Coverage, Scope, Visible};
use roaring::RoaringBitmap;

use super::tables::BundleTable;
use super::watcher::{Change, Kind};
use super::{ClusterRow, Deployment, Order, Severity};
use super::{Selection, StatusIndex};
use crate::status::cluster::RollUp;
use crate::status::names::{NameError, resolve_bundle};
use crate::status::rollout_summary::RolloutSummary;
use crate::status::scoped;

pub struct ScopedIndex<'a> {
    index: &'a StatusIndex,
    visible: Visible,
    /// The bundles that are covered at least in part.
    bundles: BTreeMap<&'a str, ScopedBundle<'a>>,
}

struct ScopedBundle<'a> {
    table: &'a BundleTable,
    coverage: Coverage,
    clusters: RoaringBitmap,
}

impl StatusIndex {
    /// Costs a few bitmap operations for each bundle.
    #[must_use]
    pub fn within(&self, scope: &Scope) -> ScopedIndex<'_> {
        let visible = scope.evaluate_with(|selector| self.clusters.trusted_labels.select(selector));
        let bundles = self.bundles.iter().filter_map(|(name, bundle)| {
            let (table, coverage) =
                (&bundle.table, visible.coverage_of(self.fleet(), name, |_| bundle.table.all.clone()));
            let is_covered = coverage != Coverage::None;
            is_covered.then(|| (&**name, ScopedBundle { table, coverage, clusters: visible.clusters_of(name) }))
        });
        ScopedIndex { index: self, bundles: bundles.collect(), visible }
    }
}

impl<'a> ScopedIndex<'a> {
    #[must_use]
    pub fn visible(&self) -> &Visible {
        &self.visible
    }

    /// `None` if the bundle is outside the scope.
    pub(super) fn clusters_of(&self, bundle: &str) -> Option<&RoaringBitmap> {
        Some(&self.bundles.get(bundle)?.clusters)
    }

    #[must_use]
    pub fn is_partial(&self, bundle: &str) -> bool {
        self.bundles.get(bundle).is_none_or(|one| one.coverage != Coverage::Full)
    }

    pub fn resolve_bundle(&self, name: &str) -> Result<&'a str, NameError> {
        resolve_bundle(self.bundles.keys().copied(), name)
    }

    #[must_use]
    pub fn mask(&self, text: &str) -> String {
        self.visible.mask(self.index.fleet(), text)
    }

    #[must_use]
    pub fn defect(&self, bundle: &str) -> Option<String> {
        let defect = self.index.defect(bundle)?;
        Some(if self.is_partial(bundle) {
            scoped::defect_message(defect.reason).into()
        } else {
            self.mask(&defect.message)
        })
    }

    /// The number of a source's bundles in the scope that have a defect.
    #[must_use]
    pub fn defective_bundles(&self, source: &str) -> u64 {
        let own = self.bundles.keys().filter(|name| name.split('/').next() == Some(source));
        own.filter(|name| self.index.defect(name).is_some()).count() as u64
    }

    #[must_use]
    pub fn deployment(&self, bundle: &str, row: &Deployment) -> Deployment {
        let mut row = row.clone();
        scoped::restrict(self.index.fleet(), &self.visible, &mut row, self.is_partial(bundle));
        row
    }

    /// Rolls the cluster up again, from only its deployments in the scope.
    #[must_use]
    pub fn cluster(&self, row: &ClusterRow) -> ClusterRow {
        let number = self.index.clusters.numbers.get(&row.name).copied();
        let own = self.bundles.iter().filter_map(|(name, bundle)| {
            Some((*name, bundle.table.rows.get(number.filter(|number| bundle.clusters.contains(*number))?)?))
        });
        let mut totals = RollUp::default();
        own.for_each(|(name, deployment)| totals.add(name, deployment));
        let mask = |name: &str, worst: &Deployment| self.deployment(name, worst);
        ClusterRow { assessment: totals.assess_masked(row.connection, row.hold.as_deref(), mask), ..row.clone() }
    }

    /// Like [`Selection::clusters`]. It reads every selected row, because the index orders them by all deployments.
    #[must_use]
    pub fn clusters(
        &self,
        selection: &Selection<'_>,
        order: Order,
        after: Option<(Severity, &str)>,
    ) -> Vec<ClusterRow> {
        let rows = selection.clusters(None).map(|row| self.cluster(row));
        let mut rows: Vec<ClusterRow> =
            rows.filter(|row| Some((order.rank(row.assessment.severity), &*row.name)) > after).collect();
        rows.sort_by_key(|row| (order.rank(row.assessment.severity), Arc::clone(&row.name)));
        rows
    }

    #[must_use]
    pub fn rollout(&self, summary: &RolloutSummary) -> Option<RolloutSummary> {
        let scope = (&self.visible, &self.bundles.get(summary.bundle.as_str())?.coverage);
        scoped::rollout_summary(self.index.fleet(), scope, summary.clone())
    }
}

/// The roll-ups that a scoped watch has sent. A change outside the scope must not cause a message.
#[derive(Debug, Default)]
pub(super) struct SentRollUps {
    clusters: BTreeMap<Arc<str>, ClusterRow>,
    rollouts: BTreeMap<String, RolloutSummary>,
}

impl SentRollUps {
    /// Passes the scoped form of a change to `accept`, unless the client has it. Returns whether there is still room.
    pub(super) fn pass(
        &mut self,
        scoped: &ScopedIndex<'_>,
        change: Change<'_>,
        mut accept: impl FnMut(Change<'_>) -> bool,
    ) -> bool {
        match change {
            Change::Cluster(row) => {
                let row = scoped.cluster(row);
                let is_known = self.clusters.insert(Arc::clone(&row.name), row.clone()).is_some_and(|old| old == row);
                is_known || accept(Change::Cluster(&row))
            }
            Change::Deployment { cluster, bundle, row } => {
                accept(Change::Deployment { cluster, bundle, row: &scoped.deployment(bundle, row) })
            }
            Change::Rollout(summary) => scoped.rollout(summary).is_none_or(|summary| {
                let old = self.rollouts.insert(summary.bundle.clone(), summary.clone());
                old.is_some_and(|old| old == summary) || accept(Change::Rollout(&summary))
            }),
            Change::Removed { kind, cluster, bundle } => {
                match kind {
                    Kind::Cluster => drop(self.clusters.remove(cluster)),
                    Kind::Rollout => drop(self.rollouts.remove(bundle)),
                    Kind::Deployment | Kind::Source | Kind::Stage => {}
                }
                accept(change)
            }
        }
    }
}
