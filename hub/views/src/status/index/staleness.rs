//! Finds the rows that may have changed between two states.
//!
//! A row depends on its cluster's own facts, which are compared as bitmaps, and on the engine's answers for whole sets of
//! clusters, which each bundle's tracker remembers. So a report on one cluster derives one row, and a wave that passes
//! derives the rows whose hold has other words now.
//!
//! A view that starts to read something else needs a comparison here; the index's property test finds omissions.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use hub_core::inputs::PlannerInputs;
use hub_core::state::{Cluster, Fleet};
use hub_delivery::facts::{Bundle, Entries};
use hub_delivery::{Circumstances, Delivery, HeldDeletion};
use hub_releases::facts::{Clusters, Union, places};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;

use super::ReplicaChanges;
use super::tables::{Bitmaps, BundleTable, Facet};
use crate::status::bundle_stage::{BundleStage, members};
use crate::status::context::{Context, Suspects};
use crate::status::hold_kind::{Hold, HoldKind};
use crate::status::replica::Defect;
use crate::status::{guard_hold, hold_words};

/// The kinds of holds that can name another bundle.
const ABOUT_OTHERS: [HoldKind; 4] = [HoldKind::Dependency, HoldKind::Neighbour, HoldKind::Owner, HoldKind::Guard];

/// All that the rows were derived from, apart from the replica's own data.
#[derive(Debug)]
pub(super) struct Inputs {
    pub(super) fleet: Fleet,
    sample: PlannerInputs,
    /// Without what changes all the time, and holds nothing.
    circumstances: Circumstances,
}

impl Default for Inputs {
    fn default() -> Self {
        Self { fleet: Fleet::new(""), sample: PlannerInputs::default(), circumstances: Circumstances::default() }
    }
}

impl Inputs {
    pub(super) fn of(context: &Context<'_>) -> Self {
        let circumstances =
            Circumstances { now_secs: 0, is_within_second: false, generations: OrdMap::new(), ..context.now.clone() };
        Self { fleet: context.fleet.clone(), sample: context.inputs.clone(), circumstances }
    }
}

/// The changes that can affect every bundle.
#[derive(Default)]
pub(super) struct FleetChanges<'a> {
    /// Clusters in which every row is stale.
    pub(super) clusters: RoaringBitmap,
    /// Clusters in which some bundle has changed, so that another can have a new reason to wait.
    touched: RoaringBitmap,
    /// The kinds of holds whose message may have changed.
    holds: BTreeSet<HoldKind>,
    /// By the bundle's current name.
    reports: Bitmaps<&'a str>,
    /// Bundles whose defect appeared, changed or was fixed.
    defects: BTreeSet<String>,
    has_new_delivery: bool,
    has_new_circumstances: bool,
    recheck: bool,
}

impl<'a> FleetChanges<'a> {
    pub(super) fn between(earlier: &Inputs, later: &'a Inputs, replica: &'a ReplicaChanges) -> Self {
        let (before, fleet) = (&earlier.fleet, &later.fleet);
        let mut found = Self {
            touched: &earlier.circumstances.connected ^ &later.circumstances.connected,
            has_new_delivery: before.delivery() != fleet.delivery(),
            has_new_circumstances: earlier.circumstances != later.circumstances
                || earlier.sample.connectivity != later.sample.connectivity,
            recheck: replica.recheck,
            ..Self::default()
        };
        found.compare_clusters(before, fleet);
        if earlier.sample.is_hub_outdated != later.sample.is_hub_outdated {
            found.clusters.extend(fleet.names().keys().copied());
        }
        found.compare_freezes(before, fleet);
        let number = |name: &String| fleet.clusters().get(name).map(|cluster| cluster.number);
        let names = replica.clusters.iter().chain(changed_keys(before.suspensions(), fleet.suspensions()));
        found.clusters.extend(names.filter_map(number));
        for (cluster, bundle) in &replica.reports {
            if let Some((number, bundle)) = number(cluster).zip(fleet.bundle(bundle)) {
                found.reports.insert(&bundle.spec.name, number);
            }
        }
        // The guard's doubt names the bundle that is not rendered.
        if before.delivery().sources != fleet.delivery().sources {
            found.holds.insert(HoldKind::Guard);
        }
        if !later.sample.has_same_calendar(&earlier.sample) {
            found.holds.extend([HoldKind::Window, HoldKind::Images]);
        }
        found
    }

    fn compare_clusters(&mut self, before: &Fleet, fleet: &Fleet) {
        if (before.epoch(), before.recovery()) != (fleet.epoch(), fleet.recovery())
            || before.permitted_policies() != fleet.permitted_policies()
        {
            self.clusters.extend(fleet.names().keys().copied());
        }
        // These counters change with each assignment and connection, and no row shows them.
        let shown = |cluster: &Cluster| Cluster { generation: 0, session: 0, presented: 0, ..cluster.clone() };
        for change in before.clusters().diff(fleet.clusters()) {
            match change {
                DiffItem::Add(_, cluster) | DiffItem::Remove(_, cluster) => {
                    self.clusters.insert(cluster.number);
                }
                DiffItem::Update { old: (_, old), new: (_, new) } if shown(old) != shown(new) => {
                    self.clusters.extend([old.number, new.number]);
                }
                DiffItem::Update { .. } => {}
            }
        }
    }

    fn compare_freezes(&mut self, before: &Fleet, fleet: &Fleet) {
        for change in before.freezes().diff(fleet.freezes()) {
            self.clusters |= match change {
                DiffItem::Add(_, freeze) | DiffItem::Remove(_, freeze) => freeze.clusters.0.clone(),
                DiffItem::Update { old: (_, old), new: (_, new) } if old.phase == new.phase => {
                    &old.clusters.0 ^ &new.clusters.0
                }
                DiffItem::Update { old: (_, old), new: (_, new) } => &old.clusters.0 | &new.clusters.0,
            };
        }
    }

    pub(super) fn compare_defects(&mut self, before: &BTreeMap<String, Defect>, now: &BTreeMap<String, Defect>) {
        self.defects =
            before.keys().chain(now.keys()).filter(|name| before.get(*name) != now.get(*name)).cloned().collect();
    }
}

/// Tracks the inputs of one bundle's rows.
#[derive(Debug, Default)]
pub(super) struct BundleTracker {
    stale: RoaringBitmap,
    pub(super) is_rollout_stale: bool,
    /// Clusters whose row was derived without a body that it needs.
    pub(super) incomplete: RoaringBitmap,
    /// The engine's last answers.
    holds: BTreeMap<Hold, Clusters>,
    deletions: Vec<HeldDeletion>,
    guarded_since: Option<u64>,
    suspects: Suspects,
    renamed: Clusters,
}

impl BundleTracker {
    /// Compares the bundle's two states. Changes that affect other bundles are added to `found`.
    pub(super) fn compare(
        &mut self,
        name: &str,
        table: &BundleTable,
        before: &Fleet,
        context: &Context<'_>,
        found: &mut FleetChanges<'_>,
    ) {
        self.stale = found.reports.get(&name).clone();
        if found.defects.contains(name) || before.live_fields().get(name) != context.fleet.live_fields().get(name) {
            self.stale |= &table.all;
            self.is_rollout_stale = true;
        }
        if found.has_new_delivery {
            self.compare_facts(name, table, [before.delivery(), context.delivery()], found);
        }
        if found.has_new_delivery || found.has_new_circumstances || found.recheck {
            self.compare_answers(name, table, context, found);
            // A soak ends with the mere passing of time, and a rollout can wait for other applications.
            let is_open = |stage: BundleStage<'_>| stage.record.rollouts_of(stage.stage).any(|one| one.is_under_way());
            self.is_rollout_stale |=
                found.has_new_circumstances || !self.holds.is_empty() || context.stage(name).is_some_and(is_open);
        }
    }

    fn compare_facts(&mut self, name: &str, table: &BundleTable, states: [&Delivery; 2], found: &mut FleetChanges<'_>) {
        let absent = Bundle::default();
        let [old, new] =
            states.map(|state| state.named(name).filter(|bundle| bundle.spec.name == name).unwrap_or(&absent));
        if !std::ptr::eq(old, new) {
            let changed = changed_clusters(old, new);
            found.touched |= &changed;
            self.stale |= changed;
            self.is_rollout_stale = true;
        }
        if (old.spec.home, &old.spec.name, &old.spec.depends_on)
            != (new.spec.home, &new.spec.name, &new.spec.depends_on)
        {
            self.stale |= members(new) | &table.all;
            found.holds.extend(ABOUT_OTHERS);
        }
        if let [Some(old), Some(new)] = states.map(|state| BundleStage::of(state, name))
            && (old.app != new.app || old.record != new.record)
        {
            self.stale |= changed_in_application(old, new, table);
            self.is_rollout_stale = true;
            if old.app.header != new.app.header {
                found.holds.extend(ABOUT_OTHERS);
            }
        }
    }

    fn compare_answers(
        &mut self,
        name: &str,
        table: &BundleTable,
        context: &Context<'_>,
        found: &mut FleetChanges<'_>,
    ) {
        let stage = context.stage(name);
        let mut holds = BTreeMap::<Hold, Clusters>::new();
        for group in stage.map(|stage| hold_words::groups(context, stage)).unwrap_or_default().iter() {
            *holds.entry(group.hold.clone()).or_default() |= &group.clusters;
        }
        let waiting = changed_members(&mem::replace(&mut self.holds, holds), &self.holds);
        self.stale |= waiting & table.facets.get(&Facet::Outdated);

        let renamed = context.renamed(name);
        self.stale |= mem::replace(&mut self.renamed, Clusters::clone(&renamed)) ^ &*renamed;

        let deletions = context.held_deletions(name);
        if *deletions != *self.deletions {
            let earlier = mem::replace(&mut self.deletions, deletions.to_vec());
            let differs = |held: &&HeldDeletion| {
                guard_hold::in_cluster(&earlier, held.cluster) != guard_hold::in_cluster(&deletions, held.cluster)
            };
            let changed =
                Clusters::from_iter(earlier.iter().chain(&*deletions).filter(differs).map(|held| held.cluster));
            found.touched |= &changed;
            self.stale |= changed;
        }
        let since = guard_hold::since(context, name);
        if mem::replace(&mut self.guarded_since, since) != since {
            self.stale |= table.facets.get(&Facet::Hold(HoldKind::Guard));
        }

        let suspects = stage.map(|stage| context.suspects(stage.app)).unwrap_or_default();
        let undecided = places::clusters_of(&(&suspects.undecided ^ &self.suspects.undecided));
        found.touched |= places::clusters_of(&(&suspects.in_doubt ^ &self.suspects.in_doubt));
        self.stale |= undecided & &table.all;
        self.suspects = Suspects::clone(&suspects);
    }

    /// The stale rows. Call it after all bundles were compared.
    pub(super) fn take_stale(&mut self, table: &BundleTable, found: &FleetChanges<'_>) -> RoaringBitmap {
        let mut stale = mem::take(&mut self.stale) | (&found.clusters & &table.all);
        stale |= &found.touched & table.facets.get(&Facet::Outdated);
        stale |= &found.touched & places::clusters_of(&self.suspects.undecided) & &table.all;
        stale |= table.facets.any_of(found.holds.iter().copied().map(Facet::Hold));
        if found.recheck {
            stale |= &self.incomplete;
        }
        self.is_rollout_stale |= !stale.is_empty();
        stale
    }
}

/// The clusters in which the bundle's goal, entry or reported status has changed.
fn changed_clusters(old: &Bundle, new: &Bundle) -> Clusters {
    let mut changed = old.wanted.differences(&new.wanted) | old.unassigned.difference(&new.unassigned).all();
    let none = Entries::default();
    for name in changed_keys(&old.entries, &new.entries) {
        let [old, new] = [old, new].map(|bundle| bundle.entries.get(name).unwrap_or(&none));
        changed |= old.status.difference(&new.status).all();
        changed.extend(changed_keys(&old.generations, &new.generations));
        changed |= old.released.differences(&new.released) & (old.released.clusters() | new.released.clusters());
    }
    let mut own = Clusters::from_iter(changed_keys(&old.pull_progress, &new.pull_progress));
    // Content that is filled in later can show that an earlier commit had the same.
    for item in old.goals.diff(&new.goals) {
        if let DiffItem::Update { old: (_, old), new: (_, new) } = item {
            own |= old.differences(new);
        }
    }
    changed | places::clusters_of(&own)
}

/// The rows that read something else of the application than the engine's answers.
fn changed_in_application(old: BundleStage<'_>, new: BundleStage<'_>, table: &BundleTable) -> Clusters {
    if (old.app.live().is_empty(), old.app.has_defect()) != (new.app.live().is_empty(), new.app.has_defect()) {
        return table.all.clone();
    }
    let (before, now) = (&old.app.deployments, &new.app.deployments);
    let moved = before.runs.difference(&now.runs).all() | before.stage.difference(&now.stage).all();
    let mut changed = places::clusters_of(&moved) & &table.all;
    let newest =
        |stage: BundleStage<'_>| stage.newest().map(|one| (one.number, one.marks.stages.get(stage.stage).copied()));
    if newest(old) != newest(new) {
        // A cluster that brought its content along gets the commit of any release that has the same.
        let released = places::clusters_of(&(now.runs.select(|version| version.release.is_some()) & new.places()));
        changed |= table.facets.get(&Facet::Outdated) | (&table.all - released);
    }
    // A row names the oldest of the consecutive releases with its content.
    let forgotten = old.app.releases.iter().filter(|release| new.app.releases.find(release.number).is_none());
    let affected = forgotten.flat_map(|release| old.app.releases.since(release.number).iter().take(2));
    changed | affected.map(|release| table.facets.get(&Facet::Commit(old.commit(release.number).into()))).union()
}

/// Costs only as much as the change, because the maps share their unchanged nodes.
fn changed_keys<'a, K: Ord, V: PartialEq>(old: &'a OrdMap<K, V>, new: &'a OrdMap<K, V>) -> impl Iterator<Item = &'a K> {
    old.diff(new).map(|change| match change {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => key,
    })
}

/// Clusters that are not under the same key in both maps.
fn changed_members<K: Ord>(old: &BTreeMap<K, RoaringBitmap>, new: &BTreeMap<K, RoaringBitmap>) -> RoaringBitmap {
    let mut changed = RoaringBitmap::new();
    for (one, other) in [(old, new), (new, old)] {
        for (key, members) in one {
            changed |= other.get(key).map_or_else(|| members.clone(), |kept| members - kept);
        }
    }
    changed
}

/// Returns whether the set changed.
pub(super) fn set_membership(set: &mut RoaringBitmap, number: u32, is_member: bool) -> bool {
    if is_member { set.insert(number) } else { set.remove(number) }
}
