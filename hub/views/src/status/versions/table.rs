//! Keeps the versions of one bundle in each cluster up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use hub_core::bodies::Bodies;
use hub_core::state::{Bundle, Column, Deployed, Fleet};
use hub_desired::goal::Pair;
use roaring::RoaringBitmap;

use super::Version;
use super::template::Templates;

/// A version is common if at least one in this many clusters has it.
const COMMON_SHARE: usize = 32;

#[derive(Default)]
pub(super) struct VersionTable {
    pub(super) applied: Column<Arc<Version>>,
    /// All clusters that have applied each common version, so that a query need not visit them.
    pub(super) common: Vec<(Arc<Version>, RoaringBitmap)>,
    /// Clusters that have a common version and no partial one.
    pub(super) only_common: RoaringBitmap,
    /// No list is empty or repeats the applied version.
    pub(super) partial: Column<Vec<Arc<Version>>>,
    /// Clusters that have applied their assignment and have not drifted.
    pub(super) confirmed: RoaringBitmap,
    /// Clusters with an incomplete version.
    pub(super) incomplete: RoaringBitmap,
    /// The state that the rows describe, with the fleet's epoch.
    seen: (Arc<Bundle>, u64),
    /// Clusters whose row lacked a body.
    missing: RoaringBitmap,
    distinct: BTreeSet<Arc<Version>>,
    templates: Templates,
}

/// The inputs and the results of one update.
struct Update<'a> {
    fleet: &'a Fleet,
    bundle: &'a Bundle,
    bodies: &'a dyn Bodies,
    known: BTreeMap<Deployed<'a>, Arc<Version>>,
}

impl VersionTable {
    pub(super) fn update(&mut self, fleet: &Fleet, bundle: &Arc<Bundle>, bodies: &dyn Bodies) {
        if self.seen.1 != fleet.epoch() || self.seen.0.past.charts() != bundle.past.charts() {
            *self = Self::default();
        }
        let (old, ..) = mem::replace(&mut self.seen, (Arc::clone(bundle), fleet.epoch()));
        let mut stale = mem::take(&mut self.missing);
        if !Arc::ptr_eq(&old, bundle) {
            let applied = bundle.assignments.applied().current();
            self.confirmed = applied - &bundle.reports.drifted().0;
            stale |= (old.assignments.applied().current() ^ applied)
                | (&old.reports.installed().0 ^ &bundle.reports.installed().0);
            stale |= old.assignments.applied().changed_clusters(bundle.assignments.applied());
            stale.extend(old.assigned().changed_keys(bundle.assigned()));
            // The same pair may have returned with another commit.
            stale.extend(old.reports.confirmed().changed_keys(bundle.reports.confirmed()));
        }
        if stale.is_empty() {
            return;
        }
        let mut update = Update { fleet, bundle, bodies, known: BTreeMap::new() };
        stale.iter().for_each(|cluster| self.derive(&mut update, cluster));
        drop(update);
        self.common.clear();
        self.distinct.retain(|version| Arc::strong_count(version) > 1);
        self.templates.trim();
        self.collect_common();
    }

    fn collect_common(&mut self) {
        let least = (self.applied.len() / COMMON_SHARE).max(2);
        // `distinct` holds one reference, and each cluster another.
        let common = self.distinct.iter().filter(|version| Arc::strong_count(version) > least);
        self.common = common.map(|version| (Arc::clone(version), RoaringBitmap::new())).collect();
        for (cluster, version) in &self.applied {
            if let Some((_, clusters)) = self.common.iter_mut().find(|(common, _)| Arc::ptr_eq(common, version)) {
                clusters.insert(*cluster);
            }
        }
        let all = self.common.iter().fold(RoaringBitmap::new(), |all, (_, clusters)| all | clusters);
        self.only_common = all - self.partial.keys().collect::<RoaringBitmap>();
    }

    pub(super) fn is_common(&self, version: &Arc<Version>) -> bool {
        self.common.iter().any(|(common, _)| Arc::ptr_eq(common, version))
    }

    fn derive(&mut self, update: &mut Update<'_>, cluster: u32) {
        let (fleet, bundle) = (update.fleet, update.bundle);
        let applied = match fleet.applied_content(bundle, cluster) {
            Some(content) => Some(self.version(update, cluster, content)),
            // It was installed before an upgrade or a recovery of the hub.
            None => bundle.reports.installed().contains(cluster).then(|| self.unknown("")),
        };
        let partial = fleet.delivery().partial_content(bundle, cluster).into_iter();
        let mut partial: BTreeSet<_> = partial.map(|content| self.version(update, cluster, content)).collect();
        partial.extend(bundle.assignments.applied().is_truncated(cluster).then(|| self.unknown("")));
        partial.retain(|version| Some(version) != applied.as_ref());
        if applied.iter().chain(&partial).any(|version| version.is_incomplete) {
            self.incomplete.insert(cluster);
        } else {
            self.incomplete.remove(cluster);
        }
        match applied {
            Some(version) => self.applied.insert(cluster, version),
            None => self.applied.remove(&cluster),
        };
        self.partial.remove(&cluster);
        self.partial.extend((!partial.is_empty()).then(|| (cluster, partial.into_iter().collect())));
    }

    fn version<'a>(&mut self, update: &mut Update<'a>, cluster: u32, content: Deployed<'a>) -> Arc<Version> {
        self.read(update, content).unwrap_or_else(|| {
            self.missing.insert(cluster);
            self.unknown(content.1)
        })
    }

    fn read<'a>(&mut self, update: &mut Update<'a>, (pair, commit): Deployed<'a>) -> Option<Arc<Version>> {
        if update.fleet.lost().contains_key(&pair) {
            return None;
        }
        let template = self.templates.get(&pair.variant, update.bodies)?;
        // Most variables are not in images, so one result serves every table.
        let needs_table = template.has_variables() && pair.has_variables();
        let key = (if needs_table { pair } else { Pair { variables: pair.variant, ..pair } }, commit);
        if let Some(known) = update.known.get(&key) {
            return Some(Arc::clone(known));
        }
        let variables = if needs_table { update.bodies.variable_table(&pair.variables)? } else { Arc::default() };
        let mut version = template.version(&variables, commit);
        if let Some(chart) = update.bundle.past.charts().get(&pair.variant) {
            version.charts = Box::new([chart.as_str().into()]);
        }
        let version = self.share(version);
        update.known.insert(key, Arc::clone(&version));
        Some(version)
    }

    fn unknown(&mut self, commit: &str) -> Arc<Version> {
        self.share(Version { commit: commit.into(), is_incomplete: true, ..Version::default() })
    }

    fn share(&mut self, version: Version) -> Arc<Version> {
        self.distinct.get(&version).cloned().unwrap_or_else(|| {
            let version = Arc::new(version);
            self.distinct.insert(Arc::clone(&version));
            version
        })
    }
}
