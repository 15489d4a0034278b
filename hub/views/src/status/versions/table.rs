//! Keeps the versions of one bundle in each cluster up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use hub_core::bodies::Bodies;
use hub_core::state::Fleet;
use hub_delivery::facts::{Bundle, Entries, Status};
use hub_desired::goal::Pair;
use hub_releases::facts::{Deployments, Union, places};
use proto_model::Variables;
use roaring::RoaringBitmap;

use super::Version;
use super::applied::{Applied, Deployed};
use super::template::Templates;
use crate::status::bundle_stage::BundleStage;

/// A version is common if at least one in this many clusters has it.
const COMMON_SHARE: usize = 32;

#[derive(Default)]
pub(super) struct VersionTable {
    pub(super) applied: BTreeMap<u32, Arc<Version>>,
    /// All clusters that have applied each common version, so that a query need not visit them.
    pub(super) common: Vec<(Arc<Version>, RoaringBitmap)>,
    /// Clusters that have a common version and no partial one.
    pub(super) only_common: RoaringBitmap,
    /// No list is empty or repeats the applied version.
    pub(super) partial: BTreeMap<u32, Vec<Arc<Version>>>,
    /// Clusters that have applied their entry.
    pub(super) current: RoaringBitmap,
    /// Those of them that have not drifted.
    pub(super) confirmed: RoaringBitmap,
    /// Clusters in which no Pod runs one of the entry's images.
    pub(super) idle: RoaringBitmap,
    /// Clusters with an incomplete version.
    pub(super) incomplete: RoaringBitmap,
    /// The state that the rows describe, with the fleet's epoch.
    seen: (Bundle, Deployments, u64),
    /// Clusters whose row lacked a body.
    missing: RoaringBitmap,
    distinct: BTreeSet<Arc<Version>>,
    templates: Templates,
}

/// The inputs and the results of one update.
struct Update<'a> {
    fleet: &'a Fleet,
    applied: Applied<'a>,
    installed: RoaringBitmap,
    bodies: &'a dyn Bodies,
    known: BTreeMap<Deployed<'a>, Arc<Version>>,
}

impl VersionTable {
    pub(super) fn update(&mut self, fleet: &Fleet, stage: BundleStage<'_>, bodies: &dyn Bodies) {
        if self.seen.2 != fleet.epoch() {
            *self = Self::default();
        }
        let (bundle, trials) = (stage.bundle, &stage.app.deployments);
        let (old_bundle, old_trials, _) = mem::replace(&mut self.seen, (bundle.clone(), trials.clone(), fleet.epoch()));
        let moved =
            old_trials.runs.difference(&trials.runs).all() | old_trials.previous.difference(&trials.previous).all();
        let stale = mem::take(&mut self.missing) | changed_entries(&old_bundle, bundle) | places::clusters_of(&moved);
        if stale.is_empty() {
            return;
        }
        let (applied, installed) = (Applied::of(stage), bundle.with_status(Status::Installed));
        self.current.clone_from(&applied.current);
        self.confirmed = &applied.current - bundle.with_status(Status::Drifted);
        self.idle = bundle.with_status(Status::IdleImages);
        let mut update = Update { fleet, applied, installed, bodies, known: BTreeMap::new() };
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
        let applied = match update.applied.complete(cluster) {
            Some(content) => Some(self.version(update, cluster, content)),
            // It was installed before an upgrade or a recovery of the hub.
            None => update.installed.contains(cluster).then(|| self.unknown("")),
        };
        let partial = update.applied.partial(cluster).into_iter();
        let mut partial: BTreeSet<_> = partial.map(|content| self.version(update, cluster, content)).collect();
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
            self.unknown(content.commit)
        })
    }

    fn read<'a>(&mut self, update: &mut Update<'a>, content: Deployed<'a>) -> Option<Arc<Version>> {
        let Deployed { pair, commit, chart } = content;
        if [pair.variant, pair.variables].iter().any(|body| update.fleet.lost().contains(body)) {
            return None;
        }
        let template = self.templates.get(&pair.variant, update.bodies)?;
        // Most variables are not in images, so one result serves every table.
        let needs_table = template.has_variables() && pair.has_variables();
        let key =
            if needs_table { content } else { Deployed { pair: Pair { variables: pair.variant, ..pair }, ..content } };
        if let Some(known) = update.known.get(&key) {
            return Some(Arc::clone(known));
        }
        let variables = if needs_table {
            Variables::decode(&update.bodies.body(&pair.variables)?).ok()?
        } else {
            Variables::default()
        };
        let mut version = template.version(&variables, commit);
        if !chart.is_empty() {
            version.charts = Box::new([chart.into()]);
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

/// The clusters whose entry, or the report on it, differs.
fn changed_entries(old: &Bundle, new: &Bundle) -> RoaringBitmap {
    let none = Entries::default();
    let names = BTreeSet::from_iter(old.entries.keys().chain(new.entries.keys()));
    let changed = names.into_iter().map(|name| {
        let [old, new] = [old, new].map(|bundle| bundle.entries.get(name).unwrap_or(&none));
        old.released.differences(&new.released) | old.status.difference(&new.status).all()
    });
    changed.union()
}
