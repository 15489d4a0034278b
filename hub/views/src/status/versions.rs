//! The images, charts and commits that clusters have applied, as a matrix of bundles by groups of clusters.
//!
//! The index is updated by its readers, and only for the deployments that changed since the last one.
//!
//! **Invariant:** no value that depends on a decrypted one enters the index, so a search cannot reveal it.

mod applied;
mod pattern;
mod table;
mod template;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use applied::applied_content;
use hub_core::bodies::Bodies;
use hub_core::state::Fleet;
pub use pattern::ImagePattern;
use roaring::RoaringBitmap;
use table::VersionTable;

use super::bundle_stage::BundleStage;
use crate::limits;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    /// Sorted.
    pub images: Box<[Arc<str>]>,
    pub charts: Box<[Arc<str>]>,
    /// Empty if unknown.
    pub commit: Box<str>,
    /// Whether there may be other images.
    pub is_incomplete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grouping {
    None,
    Label(String),
    Cluster,
}

/// The selected clusters of each row and each column, in name order.
pub struct Axes {
    pub(crate) fleet: Fleet,
    pub(crate) bundles: Vec<(Arc<str>, RoaringBitmap)>,
    pub(crate) groups: Vec<(String, RoaringBitmap)>,
    pub(crate) offline: RoaringBitmap,
}

/// One bundle in one group of clusters.
#[derive(Debug, PartialEq, Eq)]
pub struct Cell<'a> {
    pub bundle: &'a str,
    pub group: &'a str,
    pub versions: Vec<VersionCount<'a>>,
    pub versions_omitted: u64,
    pub clusters: u64,
    /// Clusters without any version.
    pub unreported: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub struct VersionCount<'a> {
    pub version: &'a Version,
    /// Whether the clusters began to apply it and did not finish.
    pub is_partial: bool,
    pub clusters: u64,
    pub example_clusters: Vec<&'a str>,
    pub offline: u64,
    /// Clusters whose objects may have changed since.
    pub unconfirmed: u64,
    /// Clusters in which no Pod runs one of the images.
    pub not_running: u64,
    pub not_running_example: Option<&'a str>,
}

#[derive(Default)]
pub struct VersionIndex {
    tables: BTreeMap<Arc<str>, VersionTable>,
}

pub struct Matrix<'a> {
    axes: &'a Axes,
    index: &'a VersionIndex,
    /// Clusters that have not resynchronized since a hub recovery.
    unsynced: RoaringBitmap,
}

/// One version of one cluster.
struct Member<'a> {
    is_partial: bool,
    version: &'a Version,
    cluster: u32,
}

impl Member<'_> {
    /// A table holds each version once, so its address identifies it.
    fn key(&self) -> (bool, *const Version) {
        (self.is_partial, std::ptr::from_ref(self.version))
    }
}

impl VersionIndex {
    /// Brings the selected bundles to the state of `axes`, which may be older than that of the last call.
    pub fn matrix<'a>(&'a mut self, axes: &'a Axes, bodies: &dyn Bodies) -> Matrix<'a> {
        let fleet = &axes.fleet;
        self.tables.retain(|name, _| BundleStage::of(fleet.delivery(), name).is_some());
        for (name, _) in &axes.bundles {
            if let Some(stage) = BundleStage::of(fleet.delivery(), name) {
                self.tables.entry(Arc::clone(name)).or_default().update(fleet, stage, bodies);
            }
        }
        let mut unsynced = RoaringBitmap::new();
        if fleet.was_recovered() {
            let clusters = fleet.clusters().values().filter(|cluster| !fleet.is_resynced(cluster));
            unsynced.extend(clusters.map(|cluster| cluster.number));
        }
        Matrix { axes, index: self, unsynced }
    }
}

impl Matrix<'_> {
    fn rows(&self) -> impl Iterator<Item = (&str, &RoaringBitmap, &VersionTable)> {
        let bundles = self.axes.bundles.iter();
        bundles.filter_map(|(name, selected)| Some((&**name, selected, self.index.tables.get(name)?)))
    }

    /// The number of selected deployments that may have an image which no pattern finds.
    #[must_use]
    pub fn incomplete_deployments(&self) -> u64 {
        self.rows().map(|(_, selected, table)| selected.intersection_len(&table.incomplete)).sum()
    }

    /// The cells that follow `after` and are not empty, in the order of bundle and group.
    pub fn cells<'a>(
        &'a self,
        pattern: Option<&'a ImagePattern>,
        after: Option<(&'a str, &'a str)>,
    ) -> impl Iterator<Item = Cell<'a>> {
        self.rows().flat_map(move |(bundle, selected, table)| {
            let groups = &self.axes.groups;
            let start = groups.partition_point(|(group, _)| Some((bundle, group.as_str())) <= after);
            let confirmed = &table.confirmed - &self.unsynced;
            groups.iter().skip(start).filter_map(move |(group, members)| {
                let cell = self.cell((bundle, group), table, &(members & selected), &confirmed, pattern);
                (cell.clusters > 0).then_some(cell)
            })
        })
    }

    fn cell<'a>(
        &'a self,
        (bundle, group): (&'a str, &'a str),
        table: &'a VersionTable,
        selected: &RoaringBitmap,
        confirmed: &RoaringBitmap,
        pattern: Option<&ImagePattern>,
    ) -> Cell<'a> {
        let matches =
            |version: &Version| pattern.is_none_or(|one| version.images.iter().any(|image| one.matches(image)));
        let common = table.common.iter().filter(|(version, _)| matches(version));
        let mut listed: Vec<_> = common.map(|(version, clusters)| (false, &**version, selected & clusters)).collect();
        listed.retain(|(.., clusters)| !clusters.is_empty());

        let (members, mut unreported) = rare_members(table, selected);
        let rare = members.chunk_by(|one, next| one.key() == next.key());
        let mut rare: Vec<&[Member<'a>]> = rare.filter(|same| matches(same[0].version)).collect();
        let mut clusters = selected.len();
        if pattern.is_some() {
            let mut matching: Vec<u32> = rare.iter().copied().flatten().map(|member| member.cluster).collect();
            matching.sort_unstable();
            let matching = listed.iter().fold(RoaringBitmap::from_iter(matching), |all, (.., clusters)| all | clusters);
            (clusters, unreported) = (matching.len(), 0);
        }
        let versions_omitted = (listed.len() + rare.len()).saturating_sub(limits::CELL_VERSIONS_MAX) as u64;
        if rare.len() > limits::CELL_VERSIONS_MAX {
            let rank =
                |same: &&[Member<'a>]| (same[0].is_partial, Reverse(same.len()), same[0].cluster, same[0].version);
            rare.select_nth_unstable_by_key(limits::CELL_VERSIONS_MAX, rank);
            rare.truncate(limits::CELL_VERSIONS_MAX);
        }
        for same in rare {
            listed.push((same[0].is_partial, same[0].version, same.iter().map(|member| member.cluster).collect()));
        }
        listed.sort_by_key(|(is_partial, version, same)| (*is_partial, Reverse(same.len()), same.min(), *version));
        let versions = listed.into_iter().take(limits::CELL_VERSIONS_MAX).map(|(is_partial, version, same)| {
            let names = same.iter().filter_map(|cluster| self.axes.fleet.names().get(&cluster));
            // A report is about the entry, which is the partial version until it is applied.
            let idle = &same & &table.idle;
            let idle = if is_partial { idle - &table.current } else { idle & &table.current };
            VersionCount {
                not_running: idle.len(),
                not_running_example: idle
                    .min()
                    .and_then(|cluster| self.axes.fleet.names().get(&cluster))
                    .map(String::as_str),
                version,
                is_partial,
                clusters: same.len(),
                example_clusters: names.take(limits::VERSION_EXAMPLE_CLUSTERS_MAX).map(String::as_str).collect(),
                offline: same.intersection_len(&self.axes.offline),
                unconfirmed: same.difference_len(confirmed),
            }
        });
        Cell { bundle, group, versions: versions.collect(), versions_omitted, clusters, unreported }
    }
}

/// The versions that `table.common` lacks, sorted by key and cluster, and the number of clusters without any version.
fn rare_members<'a>(table: &'a VersionTable, selected: &RoaringBitmap) -> (Vec<Member<'a>>, u64) {
    let (mut members, mut unreported) = (Vec::new(), 0);
    for cluster in selected - &table.only_common {
        let before = members.len();
        if let Some(version) = table.applied.get(&cluster).filter(|version| !table.is_common(version)) {
            members.push(Member { is_partial: false, version, cluster });
        }
        if let Some(versions) = table.partial.get(&cluster) {
            members.extend(versions.iter().map(|version| Member { is_partial: true, version, cluster }));
        }
        unreported += u64::from(members.len() == before);
    }
    members.sort_by_key(Member::key);
    (members, unreported)
}
