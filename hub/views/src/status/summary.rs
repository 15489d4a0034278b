//! Per-bundle cluster counts: the aggregate of the views that `clusters` returns.

use hub_core::planner::guard;
use hub_core::state::{Bundle, Fleet};
use proto_model::{Digest, Health, Sync};
use roaring::RoaringBitmap;

use super::hold;
use super::replica::{Connection, Defect, StatusSource, defects};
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

/// Summarizes all bundles. Settled clusters are counted from bitmaps; only the others are examined one by one.
#[must_use]
pub fn bundles(fleet: &Fleet, replica: &dyn StatusSource) -> Vec<BundleSummary> {
    let connections = Connections::of(fleet, replica);
    let defects = defects(fleet, replica);
    let summary = |(name, bundle)| summary(fleet, replica, &connections, (name, bundle), defects.get(name));
    fleet.bundles().iter().map(|(name, bundle)| summary((name, &**bundle))).collect()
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

fn summary(
    fleet: &Fleet,
    replica: &dyn StatusSource,
    connections: &Connections,
    (name, bundle): (&String, &Bundle),
    defect: Option<&Defect>,
) -> BundleSummary {
    let source = fleet.sources().get(name.split('/').next().unwrap_or_default());
    let head = source.and_then(|source| source.head.as_ref());
    let goal = bundle.goals.latest_goal();
    let current: RoaringBitmap =
        goal.iter().filter(|(at, pair)| bundle.assigned().get(at) == Some(*pair)).map(|(at, _)| *at).collect();
    let sync = |value| bundle.reports.with_sync(value).into_owned();
    let applied = sync(Sync::Applied);
    let healthy = &*bundle.reports.with_health(Health::Healthy) & &connections.connected;
    let settled = (&current & &applied & &healthy) - &bundle.assignments.removing().0;
    let mut unsettled: RoaringBitmap = goal.keys().chain(bundle.assigned().keys()).copied().collect();
    unsettled |= &bundle.assignments.removing().0;
    unsettled -= &settled;
    let is_held = |number: &u32| {
        let Some((cluster, known)) = fleet.by_number(*number) else { return false };
        let connection = connections.get(*number);
        is_held(fleet, replica, &ClusterBundle { cluster, record: known, name, bundle, connection, defect })
    };
    let held = unsettled.iter().filter(is_held).count() as u64;
    BundleSummary {
        bundle: name.clone(),
        commit: head.map(|head| head.commit.clone()).unwrap_or_default(),
        change_commit: bundle.past.last_commit().unwrap_or_default().to_owned(),
        path: bundle.declaration.path().to_owned(),
        clusters: goal.len() as u64,
        current: current.len(),
        applied: applied.len(),
        healthy: healthy.len(),
        // A defect holds settled clusters too, because the content at the head is unknown.
        held: held + defect.map_or(0, |_| settled.len()),
        held_digest: Some(guard::held(fleet, bundle))
            .filter(|held| !held.is_empty())
            .map(|held| guard::held_digest(&held)),
        failed: sync(Sync::Failed).len(),
    }
}

/// Whether an unsettled cluster has a hold.
fn is_held(fleet: &Fleet, replica: &dyn StatusSource, target: &ClusterBundle<'_>) -> bool {
    // Counting a guard hold does not require computing its deletions.
    if target.defect.is_some() || target.bundle.deletions.held().contains_key(&target.record.number) {
        return true;
    }
    let is_held = |view: &super::bundle_view::BundleView| {
        !view.is_up_to_date && (target.bundle.rollout.is_some() || target.bundle.goals.stage().is_some())
    };
    target.without_hold(fleet, replica).is_some_and(|view| is_held(&view) || hold::of_state(target, &view).is_some())
}
