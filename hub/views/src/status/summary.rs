//! Per-bundle cluster counts: the aggregate of the views that `clusters` returns.

use std::collections::BTreeSet;

use hub_core::access::{Coverage, Visible};
use hub_core::planner::guard;
use hub_core::state::{Bundle, Fleet};
use hub_desired::source::selector::Selector;
use proto_model::{Digest, Health, Sync};
use roaring::RoaringBitmap;

use super::replica::{Connection, Defect, StatusSource, defects};
use super::rollout_holds::RolloutHolds;
use super::target::ClusterBundle;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BundleSummary {
    pub bundle: String,
    /// The head of the bundle's source.
    pub commit: String,
    /// The last commit that changed the bundle; empty if unknown.
    pub change_commit: String,
    /// The bundle's folder in its source.
    pub path: String,
    pub clusters: u64,
    /// Target clusters that are assigned their goal.
    pub current: u64,
    /// Clusters whose last report is Applied.
    pub applied: u64,
    /// Clusters that are Healthy and connected.
    pub healthy: u64,
    /// Clusters with any kind of hold.
    pub held: u64,
    /// Identifies the deletions that the guard holds, if any.
    pub held_digest: Option<Digest>,
    /// Clusters whose last report is Failed.
    pub failed: u64,
}

/// The default selects everything.
#[derive(Default)]
pub struct BundleQuery {
    /// Full names.
    pub bundles: BTreeSet<String>,
    /// Counts only the matching clusters, and leaves out the bundles that have none.
    pub selector: Selector,
    pub visible: Option<Visible>,
}

/// Settled clusters are counted from bitmaps; only the others are examined one by one.
#[must_use]
pub fn bundles(fleet: &Fleet, replica: &dyn StatusSource, query: &BundleQuery) -> Vec<BundleSummary> {
    let holds = RolloutHolds::new(fleet, replica.planner_inputs());
    let counter = Counter { fleet, replica, holds, connections: Connections::of(fleet, replica) };
    let defects = defects(fleet, replica);
    let matching = fleet.clusters().values().filter(|cluster| cluster.matches_filter(&query.selector));
    let matching: RoaringBitmap = matching.map(|cluster| cluster.number).collect();
    let mut summaries = Vec::new();
    for (name, bundle) in fleet.bundles() {
        if !query.bundles.is_empty() && !query.bundles.contains(name) {
            continue;
        }
        let coverage = query.visible.as_ref().map_or(Coverage::Full, |visible| visible.coverage(fleet, name));
        let mut counted = bundle.goals.latest_goal().key_set() | bundle.assigned().key_set();
        counted |= &bundle.assignments.removing().0;
        counted &= &matching;
        match &coverage {
            Coverage::None => continue,
            Coverage::Part(covered) => counted &= covered,
            Coverage::Full => {}
        }
        if counted.is_empty() && query.selector != Selector::default() {
            continue;
        }
        let mut summary = counter.summary(name, bundle, defects.get(name), &counted);
        if coverage == Coverage::Full {
            let held = guard::held(fleet, bundle);
            summary.held_digest = (!held.is_empty()).then(|| guard::held_digest(&held));
        }
        summaries.push(summary);
    }
    summaries
}

/// The connections of all clusters, by number.
struct Connections {
    all: Vec<(u32, Option<Connection>)>,
    connected: RoaringBitmap,
}

impl Connections {
    fn of(fleet: &Fleet, replica: &dyn StatusSource) -> Self {
        let mut all: Vec<(u32, Option<Connection>)> =
            fleet.clusters().iter().map(|(name, known)| (known.number, replica.connection(name))).collect();
        all.sort_by_key(|(number, _)| *number);
        let is_connected = |one: &Option<Connection>| one.as_ref().is_some_and(|one| one.connected);
        let connected = all.iter().filter(|(_, one)| is_connected(one)).map(|(number, _)| *number).collect();
        Self { all, connected }
    }

    fn get(&self, number: u32) -> Option<&Connection> {
        let at = self.all.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        self.all.get(at)?.1.as_ref()
    }
}

struct Counter<'a> {
    fleet: &'a Fleet,
    replica: &'a dyn StatusSource,
    holds: RolloutHolds<'a>,
    connections: Connections,
}

impl Counter<'_> {
    fn summary(&self, name: &str, bundle: &Bundle, defect: Option<&Defect>, counted: &RoaringBitmap) -> BundleSummary {
        let source = self.fleet.sources().get(name.split('/').next().unwrap_or_default());
        let head = source.and_then(|source| source.head.as_ref());
        let goal = bundle.goals.latest_goal();
        let targeted = goal.key_set() & counted;
        let current = &targeted - goal.changed_set(bundle.assigned());
        let applied = counted & &*bundle.reports.with_sync(Sync::Applied);
        let healthy = counted & &*bundle.reports.with_health(Health::Healthy) & &self.connections.connected;
        let settled = (&current & &applied & &healthy & bundle.passing()) - &bundle.assignments.removing().0;
        BundleSummary {
            bundle: name.to_owned(),
            commit: head.map(|head| head.commit.clone()).unwrap_or_default(),
            change_commit: bundle.past.last_commit().unwrap_or_default().to_owned(),
            path: bundle.declaration.path().to_owned(),
            clusters: targeted.len(),
            current: current.len(),
            applied: applied.len(),
            healthy: healthy.len(),
            // A defect holds settled clusters too, because the content at the head is unknown.
            held: if defect.is_some() { counted.len() } else { self.count_holds(name, bundle, &(counted - settled)) },
            held_digest: None,
            failed: counted.intersection_len(&bundle.reports.with_sync(Sync::Failed)),
        }
    }

    fn count_holds(&self, name: &str, bundle: &Bundle, clusters: &RoaringBitmap) -> u64 {
        // Counting a guard hold does not require computing its deletions.
        let guarded = RoaringBitmap::from_iter(bundle.deletions.held().keys()) & clusters;
        let others = clusters - &guarded;
        self.holds.set_scope(others.clone());
        let is_held = |number: &u32| {
            let Some((cluster, record)) = self.fleet.by_number(*number) else { return false };
            let connection = self.connections.get(*number);
            let target = ClusterBundle { cluster, record, name, bundle, connection, defect: None };
            target.view(self.fleet, self.replica, &self.holds).is_some_and(|view| view.hold.is_some())
        };
        guarded.len() + others.iter().filter(is_held).count() as u64
    }
}
