//! Selects, counts, groups and orders rows. Counts come from bitmaps; only the rows of a page are read.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use hub_core::access::Scope;
use hub_desired::source::selector::Selector;
use proto_model::{Health, ProblemReason, Sync};
use roaring::RoaringBitmap;

use super::StatusIndex;
use super::field_condition::FieldCondition;
use super::tables::{Bitmaps, BundleTable, Facet};
use super::{ClusterRow, ConnectionState, Deployment, Severity};
use crate::limits;
use crate::status::hold_kind::HoldKind;
use crate::status::message::Message;

/// Selects deployments, and the clusters and bundles that have one. All conditions must hold; an empty one always does.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub selector: Selector,
    pub clusters: BTreeSet<String>,
    /// Full names.
    pub bundles: BTreeSet<String>,
    pub health: BTreeSet<Health>,
    pub sync: BTreeSet<Sync>,
    pub connection: BTreeSet<ConnectionState>,
    pub holds: BTreeSet<HoldKind>,
    /// It names only holds that no longer exist, so it selects nothing.
    pub has_only_retired_holds: bool,
    pub unhealthy: bool,
    /// Not assigned what Git asks for.
    pub behind: bool,
    pub suspended: bool,
    pub fields: Vec<FieldCondition>,
    /// The bundle declares live fields.
    pub has_fields: bool,
    /// The caller's scope; `None` for everything. Pass the selected rows through [`super::ScopedIndex`].
    pub scope: Option<Scope>,
}

impl Filter {
    fn has_state_condition(&self) -> bool {
        self.suspended || self.needs_deployment()
    }

    /// Whether a state is asked for that a cluster cannot have on its own.
    fn needs_deployment(&self) -> bool {
        self.unhealthy
            || self.behind
            || !self.health.is_empty()
            || !self.sync.is_empty()
            || !self.holds.is_empty()
            || self.has_only_retired_holds
            || self.has_fields
            || !self.fields.is_empty()
    }

    /// Whether a cluster is selected only through a deployment.
    pub(super) fn narrows_clusters(&self) -> bool {
        self.has_state_condition() || !self.bundles.is_empty()
    }

    /// Whether a bundle is selected only through a deployment.
    pub(super) fn narrows_bundles(&self) -> bool {
        self.has_state_condition() || self.depends_on_scope() || !self.clusters.is_empty()
    }

    /// Whether the selection depends on the labels or connections of clusters.
    pub(super) fn depends_on_scope(&self) -> bool {
        self.selector != Selector::default() || !self.connection.is_empty()
    }

    fn deployments(&self, table: &BundleTable, clusters: &RoaringBitmap) -> RoaringBitmap {
        if self.has_only_retired_holds || self.has_fields && table.fields.is_empty() {
            return RoaringBitmap::new();
        }
        let conditions: [Vec<Facet>; 6] = [
            self.health.iter().copied().map(Facet::Health).collect(),
            self.sync.iter().copied().map(Facet::Sync).collect(),
            self.holds.iter().copied().map(Facet::Hold).collect(),
            self.unhealthy.then_some(Facet::Unhealthy).into_iter().collect(),
            self.behind.then_some(Facet::Outdated).into_iter().collect(),
            self.suspended.then_some(Facet::Suspended).into_iter().collect(),
        ];
        let conditions = conditions.into_iter().filter(|facets| !facets.is_empty());
        let found = conditions.fold(&table.all & clusters, |found, facets| found & table.facets.any_of(facets));
        self.fields.iter().fold(found, |found, condition| found & table.meeting(condition))
    }
}

/// A roll-up. Maps have no entries of 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub clusters: u64,
    pub unhealthy_clusters: u64,
    pub connection: BTreeMap<ConnectionState, u64>,
    pub deployments: u64,
    pub health: BTreeMap<Health, u64>,
    pub sync: BTreeMap<Sync, u64>,
    pub drifted: u64,
    pub up_to_date: u64,
    pub holds: BTreeMap<HoldKind, u64>,
    /// The most common commits, in descending order.
    pub commits: Vec<(Arc<str>, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    WorstFirst,
    /// No change of state moves an item to another page.
    Name,
}

impl Order {
    /// The part of a sort key that precedes the name.
    #[must_use]
    pub fn rank(self, severity: Severity) -> Severity {
        if self == Self::Name { Severity::Settled } else { severity }
    }
}

/// Orders groups: by their severity, then by their number of unhealthy clusters, then by name.
pub type GroupKey = (Severity, Reverse<u64>, String);

/// The selected deployments of one bundle, or of the clusters with one value of a label.
#[derive(Debug)]
pub struct Group {
    pub key: GroupKey,
    /// The severity of its worst deployment. That of a bundle in `key` ignores offline clusters.
    pub worst: Severity,
    /// For a bundle, the first cluster that has the severity in `key`.
    pub(super) worst_cluster: Option<u32>,
    clusters: RoaringBitmap,
    /// An index into the selection's bundles; `None` for all of them.
    pub(super) bundle: Option<usize>,
}

impl Group {
    #[must_use]
    pub fn name(&self) -> &str {
        &self.key.2
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorCount<'a> {
    pub bundle: &'a str,
    pub message: Message,
    pub reason: Option<ProblemReason>,
    pub clusters: u64,
    pub example_clusters: Vec<&'a str>,
    pub(super) folded: &'a Arc<str>,
}

/// The rows that match a filter.
pub struct Selection<'a> {
    pub(super) index: &'a StatusIndex,
    pub(super) clusters: RoaringBitmap,
    /// In name order.
    pub(super) bundles: Vec<SelectedBundle<'a>>,
}

pub(super) struct SelectedBundle<'a> {
    pub(super) name: &'a Arc<str>,
    pub(super) table: &'a BundleTable,
    pub(super) clusters: RoaringBitmap,
}

impl SelectedBundle<'_> {
    pub(super) fn with(&self, facet: &Facet) -> RoaringBitmap {
        &self.clusters & self.table.facets.get(facet)
    }
}

impl StatusIndex {
    /// Applies only the filter's selector and cluster names.
    pub(super) fn select_clusters(&self, filter: &Filter) -> RoaringBitmap {
        let mut clusters = self.clusters.labels.select(&filter.selector);
        if !filter.clusters.is_empty() {
            let named = filter.clusters.iter().filter_map(|name| self.clusters.numbers.get(name.as_str()));
            clusters &= named.collect::<RoaringBitmap>();
        }
        clusters
    }

    #[must_use]
    pub fn select(&self, filter: &Filter) -> Selection<'_> {
        let mut clusters = self.select_clusters(filter);
        if !filter.connection.is_empty() {
            clusters &= self.clusters.by_connection.any_of(filter.connection.iter().copied());
        }
        let named =
            self.bundles.iter().filter(|(name, _)| filter.bundles.is_empty() || filter.bundles.contains(&***name));
        let mut bundles: Vec<SelectedBundle<'_>> = named
            .map(|(name, one)| SelectedBundle {
                name,
                table: &one.table,
                clusters: filter.deployments(&one.table, &clusters),
            })
            .collect();
        if let Some(scoped) = filter.scope.as_ref().map(|scope| self.within(scope)) {
            clusters &= scoped.visible().clusters();
            bundles.retain_mut(|bundle| scoped.clusters_of(bundle.name).map(|own| bundle.clusters &= own).is_some());
        }
        if filter.narrows_bundles() {
            bundles.retain(|bundle| !bundle.clusters.is_empty());
        }
        if filter.narrows_clusters() {
            let mut own = RoaringBitmap::new();
            if filter.suspended && !filter.needs_deployment() && filter.bundles.is_empty() {
                let is_suspended = |number: &u32| self.clusters.rows.get(*number).is_some_and(|row| row.suspended);
                own.extend(clusters.iter().filter(is_suspended));
            }
            clusters = bundles.iter().fold(own, |all, bundle| all | &bundle.clusters);
        }
        Selection { index: self, clusters, bundles }
    }

    /// The number of clusters with this connection whose worst deployment has one of these severities.
    #[must_use]
    pub fn count_clusters(&self, connection: ConnectionState, severities: &[Severity]) -> u64 {
        let clusters = self.clusters.by_connection.get(&connection);
        severities.iter().map(|severity| self.clusters.by_severity.get(severity).intersection_len(clusters)).sum()
    }
}

impl<'a> Selection<'a> {
    #[must_use]
    pub fn cluster_count(&self) -> u64 {
        self.clusters.len()
    }

    #[must_use]
    pub fn deployment_count(&self) -> u64 {
        self.bundles.iter().map(|bundle| bundle.clusters.len()).sum()
    }

    #[must_use]
    pub fn total(&self) -> Counts {
        self.count(&self.clusters, &self.bundles)
    }

    /// The counts of a group of this selection.
    #[must_use]
    pub fn counts(&self, group: &Group) -> Counts {
        let bundles = group.bundle.and_then(|at| self.bundles.get(at..=at)).unwrap_or(&self.bundles);
        self.count(&group.clusters, bundles)
    }

    pub(super) fn count(&self, clusters: &RoaringBitmap, bundles: &[SelectedBundle<'_>]) -> Counts {
        let mut counts = Counts { clusters: clusters.len(), ..Counts::default() };
        let connections = self.index.clusters.by_connection.0.iter();
        let connections = connections.map(|(state, members)| (*state, members.intersection_len(clusters)));
        counts.connection = connections.filter(|(_, count)| *count > 0).collect();
        let (mut unhealthy, mut commits) = (RoaringBitmap::new(), BTreeMap::<&Arc<str>, u64>::new());
        for SelectedBundle { table, clusters: selected, .. } in bundles {
            let selected =
                if selected.is_subset(clusters) { Cow::Borrowed(selected) } else { Cow::Owned(selected & clusters) };
            // Often every row of a bundle is selected, and in a settled fleet all have the same facets.
            let count_of = |members: &RoaringBitmap| match table.all.len() {
                all if selected.len() == all => members.len(),
                all if members.len() == all => selected.len(),
                _ => members.intersection_len(&selected),
            };
            counts.deployments += selected.len();
            counts.up_to_date += selected.len() - count_of(table.facets.get(&Facet::Outdated));
            unhealthy |= &*selected & table.facets.get(&Facet::Unhealthy);
            for (facet, members) in &table.facets.0 {
                let count = match facet {
                    Facet::Outdated | Facet::Suspended | Facet::Unhealthy | Facet::Failing | Facet::Severity(_) => 0,
                    _ => count_of(members),
                };
                match facet {
                    _ if count == 0 => {}
                    Facet::Health(health) => *counts.health.entry(*health).or_default() += count,
                    Facet::Sync(sync) => *counts.sync.entry(*sync).or_default() += count,
                    Facet::Hold(kind) => *counts.holds.entry(*kind).or_default() += count,
                    Facet::Commit(commit) => *commits.entry(commit).or_default() += count,
                    Facet::Drifted => counts.drifted += count,
                    Facet::Outdated | Facet::Suspended | Facet::Unhealthy | Facet::Failing | Facet::Severity(_) => {}
                }
            }
        }
        counts.unhealthy_clusters = unhealthy.len();
        counts.commits = commits.into_iter().map(|(commit, count)| (Arc::clone(commit), count)).collect();
        counts.commits.sort_by_key(|(_, count)| Reverse(*count));
        counts.commits.truncate(limits::SUMMARY_COMMITS_MAX);
        counts
    }

    /// One group per bundle, worst first.
    #[must_use]
    pub fn by_bundle(&self) -> Vec<Group> {
        let group = |(at, bundle): (usize, &SelectedBundle<'_>)| {
            let has = |facet: Facet| bundle.clusters.intersection_len(bundle.table.facets.get(&facet));
            let worst = Severity::ALL.into_iter().find(|severity| has(Facet::Severity(*severity)) > 0);
            let (severity, worst_cluster) = match worst {
                Some(Severity::Settled) => (Severity::Settled, None),
                _ => self.bundle_severity(bundle),
            };
            let key = (severity, Reverse(has(Facet::Unhealthy)), bundle.name.to_string());
            let worst = worst.unwrap_or(severity);
            Group { key, worst, worst_cluster, clusters: bundle.clusters.clone(), bundle: Some(at) }
        };
        sorted(self.bundles.iter().enumerate().map(group).collect())
    }

    /// One group per value of a label, worst first. Clusters without the label are in a group with an empty name.
    #[must_use]
    pub fn by_label(&self, key: &str) -> Vec<Group> {
        let (mut values, mut unlabelled) = (Bitmaps::default(), self.clusters.clone());
        for (value, members) in self.index.clusters.labels.values(key) {
            values.extend(value, members & &self.clusters);
            unlabelled -= members;
        }
        values.extend("", unlabelled);
        let unhealthy = self.clusters_with(&Facet::Unhealthy);
        let severities = Severity::ALL.map(|severity| (severity, self.clusters_with(&Facet::Severity(severity))));
        let group = |(value, clusters): (&str, RoaringBitmap)| {
            let worst = severities.iter().find(|(_, members)| !clusters.is_disjoint(members));
            let worst = worst.map_or(Severity::Settled, |(severity, _)| *severity);
            Group {
                key: (worst, Reverse(clusters.intersection_len(&unhealthy)), value.to_owned()),
                worst,
                worst_cluster: None,
                clusters,
                bundle: None,
            }
        };
        sorted(values.0.into_iter().map(group).collect())
    }

    pub(super) fn clusters_with(&self, facet: &Facet) -> RoaringBitmap {
        self.bundles.iter().fold(RoaringBitmap::new(), |all, bundle| all | bundle.with(facet))
    }

    /// The most frequent errors, and the number of other distinct ones.
    #[must_use]
    pub fn errors(&self) -> (Vec<ErrorCount<'a>>, usize) {
        let mut all = Vec::new();
        for bundle in &self.bundles {
            let table: &'a BundleTable = bundle.table;
            let counted = table
                .errors
                .0
                .iter()
                .map(|(text, members)| (members.intersection_len(&bundle.clusters), text, members));
            all.extend(
                counted.filter(|(count, ..)| *count > 0).map(|(count, text, members)| (count, bundle, text, members)),
            );
        }
        all.sort_by_key(|(count, ..)| Reverse(*count));
        let omitted = all.len().saturating_sub(limits::SUMMARY_ERRORS_MAX);
        let shown = all.into_iter().take(limits::SUMMARY_ERRORS_MAX).map(|(clusters, bundle, folded, members)| {
            let (index, table, name): (&'a StatusIndex, &'a BundleTable, &'a Arc<str>) =
                (self.index, bundle.table, bundle.name);
            let members = members & &bundle.clusters;
            let first = members.min().and_then(|number| table.rows.get(number)?.problem.as_ref());
            let cluster = members.min().and_then(|number| index.clusters.rows.get(number));
            let message = match first.zip(cluster) {
                // Placeholders would only hide the details of an error that one cluster has.
                Some((problem, _)) if clusters == 1 => problem.cause(),
                Some((problem, cluster)) => super::errors::fold(problem, &cluster.name),
                None => (&**folded).into(),
            };
            let examples = members.iter().filter_map(|number| Some(&*index.clusters.rows.get(number)?.name));
            ErrorCount {
                bundle: name,
                message,
                reason: first.and_then(|problem| problem.reason),
                clusters,
                example_clusters: examples.take(limits::SUMMARY_EXAMPLE_CLUSTERS_MAX).collect(),
                folded,
            }
        });
        (shown.collect(), omitted)
    }

    /// The clusters that follow `after`, in the order of severity and name.
    pub fn clusters(&self, after: Option<(Severity, &str)>) -> impl Iterator<Item = &'a ClusterRow> {
        let start = after.map(|(severity, name)| (severity, Bound::Excluded(name)));
        from_severity(start).flat_map(move |(severity, start)| {
            let members = &self.clusters & self.index.clusters.by_severity.get(&severity);
            self.in_name_order(members, start).map(|(_, row)| row)
        })
    }

    /// The deployments that follow `after`, in the order of severity, cluster and bundle.
    pub fn deployments(
        &self,
        after: Option<(Severity, &str, &str)>,
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a Deployment)> {
        let start = after.map(|(severity, cluster, _)| (severity, Bound::Included(cluster)));
        let rows = from_severity(start).flat_map(move |(severity, start)| {
            let rows = self.deployments_in(self.clusters_with(&Facet::Severity(severity)), start);
            rows.filter(move |(.., row)| row.severity() == severity)
        });
        rows.skip_while(move |(cluster, bundle, row)| Some((row.severity(), *cluster, *bundle)) <= after)
    }

    pub fn bundle_names(&self) -> impl Iterator<Item = &str> {
        self.bundles.iter().map(|bundle| &**bundle.name)
    }

    /// The clusters that follow `after`.
    pub fn clusters_by_name(&self, after: Option<&str>) -> impl Iterator<Item = &'a ClusterRow> {
        self.in_name_order(self.clusters.clone(), after.map_or(Bound::Unbounded, Bound::Excluded)).map(|(_, row)| row)
    }

    /// The deployments that follow `after`, in the order of cluster and bundle.
    pub fn deployments_by_name(
        &self,
        after: Option<(&str, &str)>,
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a Deployment)> {
        let start = after.map_or(Bound::Unbounded, |(cluster, _)| Bound::Included(cluster));
        let rows = self.deployments_in(self.clusters.clone(), start);
        rows.skip_while(move |(cluster, bundle, _)| Some((*cluster, *bundle)) <= after)
    }

    fn deployments_in(
        &self,
        clusters: RoaringBitmap,
        start: Bound<&str>,
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a Deployment)> {
        self.in_name_order(clusters, start).flat_map(move |(number, cluster)| {
            let bundles = self.bundles.iter().filter(move |bundle| bundle.clusters.contains(number));
            bundles.filter_map(move |&SelectedBundle { name, table, .. }| {
                Some((&*cluster.name, &**name, table.rows.get(number)?))
            })
        })
    }

    pub(super) fn in_name_order(
        &self,
        members: RoaringBitmap,
        start: Bound<&str>,
    ) -> impl Iterator<Item = (u32, &'a ClusterRow)> + use<'a> {
        let (table, count) = (&self.index.clusters, members.len() as usize);
        let numbers = table.numbers.range::<str, _>((start, Bound::Unbounded)).map(|(_, number)| *number);
        let found = numbers.filter(move |number| members.contains(*number)).take(count);
        found.filter_map(move |number| Some((number, table.rows.get(number)?)))
    }
}

/// The severities from `start` on, each with the name at which it begins.
fn from_severity(start: Option<(Severity, Bound<&str>)>) -> impl Iterator<Item = (Severity, Bound<&str>)> {
    Severity::ALL.into_iter().filter_map(move |severity| match start {
        Some((first, _)) if severity < first => None,
        Some((first, name)) if severity == first => Some((severity, name)),
        _ => Some((severity, Bound::Unbounded)),
    })
}

fn sorted(mut groups: Vec<Group>) -> Vec<Group> {
    groups.sort_by(|one, other| one.key.cmp(&other.key));
    groups
}
