//! Finds the rows that may have changed between two states.
//!
//! This module mirrors what the views in `status::hold` and `status::rollout_holds` read. A view that starts to read
//! something else needs a comparison here; the index's property test finds omissions.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use hub_core::planner::dependencies::{self, DependencyWait, SiteWaits};
use hub_core::planner::{FleetWaves, PlannerInputs, TakeChoice, rollout};
use hub_core::state::rollout::{Rollout, State};
use hub_core::state::{Bundle, Cluster, Fleet, Release, Source};
use hub_desired::waves::{GroupMembers, WaveGroup};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use roaring::RoaringBitmap;

use super::ReplicaChanges;
use super::tables::{Bitmaps, BundleTable, Facet};
use crate::status::hold_kind::HoldKind;
use crate::status::replica::Defect;
use crate::status::review::is_held_by_revert;
use crate::status::rollback_extent::Extent;
use crate::status::rollout_holds::RolloutHolds;
use crate::status::rollout_stop::waits_for_fix;

/// The changes that can affect every bundle. "Outdated" rows are those that lack their goal or what Git asks for.
#[derive(Default)]
pub(super) struct FleetChanges<'a> {
    /// Clusters in which every row is stale.
    pub(super) clusters: RoaringBitmap,
    /// Clusters in which outdated rows are stale, because connectivity or another bundle's content changed.
    outdated_in: RoaringBitmap,
    are_outdated_stale: bool,
    /// The kinds of holds whose message may have changed.
    holds: BTreeSet<HoldKind>,
    reports: Bitmaps<&'a str>,
    /// Bundles whose defect appeared, changed or was fixed.
    defects: BTreeSet<String>,
    has_new_labels: bool,
    has_new_calendar: bool,
    has_new_connectivity: bool,
    recheck: bool,
}

impl<'a> FleetChanges<'a> {
    pub(super) fn between(
        (before, inputs_before): (&Fleet, &PlannerInputs),
        (fleet, inputs): (&Fleet, &PlannerInputs),
        replica: &'a ReplicaChanges,
    ) -> Self {
        let (was, is) = (&inputs_before.connectivity, &inputs.connectivity);
        let mut found = Self {
            outdated_in: (&was.offline ^ &is.offline) | (&was.disconnected ^ &is.disconnected),
            are_outdated_stale: was.is_impaired != is.is_impaired
                || changed_keys(before.lost(), fleet.lost()).next().is_some(),
            has_new_calendar: !inputs.has_same_calendar(inputs_before),
            has_new_connectivity: was != is,
            recheck: replica.recheck,
            ..Self::default()
        };
        found.compare_clusters(before, fleet);
        if inputs_before.is_hub_outdated != inputs.is_hub_outdated {
            found.clusters.extend(fleet.names().keys().copied());
        }
        found.compare_freezes(before, fleet);
        let number = |name: &String| fleet.clusters().get(name).map(|cluster| cluster.number);
        let names = replica.clusters.iter().chain(changed_keys(before.suspensions(), fleet.suspensions()));
        found.clusters.extend(names.filter_map(number));
        for (cluster, bundle) in &replica.reports {
            if let Some(number) = number(cluster) {
                found.reports.insert(bundle, number);
            }
        }
        let has_new_gap = |name: &String| {
            let gap = |source: &Source| source.head.as_ref()?.gap.clone();
            before.sources().get(name).and_then(gap) != fleet.sources().get(name).and_then(gap)
        };
        if changed_keys(before.sources(), fleet.sources()).any(has_new_gap) {
            found.holds.extend([HoldKind::Guard, HoldKind::Rendering]);
        }
        // The guard's limits count the deletions of all bundles, which also expire.
        let has_new_deletions = |(name, bundle): (&String, &Arc<Bundle>)| {
            before.bundles().get(name).is_some_and(|old| !Arc::ptr_eq(old, bundle) && old.deletions != bundle.deletions)
        };
        if replica.recheck || fleet.bundles().iter().any(has_new_deletions) {
            found.holds.insert(HoldKind::Guard);
        }
        found.holds.extend(found.has_new_calendar.then_some(HoldKind::Window));
        // The next step of a transfer depends on the progress of other rollouts in any cluster.
        found.holds.extend(replica.recheck.then_some(HoldKind::Owner));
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
                    self.has_new_labels |= old.labels() != new.labels();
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
    /// Clusters with a goal or an assignment.
    members: RoaringBitmap,
    off_goal: RoaringBitmap,
    targeted: RoaringBitmap,
    take_choice: TakeChoice,
    /// Clusters whose row was derived without a body that it needs.
    pub(super) incomplete: RoaringBitmap,
    /// The groups of the bundle's rollout; empty without one.
    groups: Arc<GroupMembers>,
    window_closed: Arc<RoaringBitmap>,
    /// The groups with more clusters to update than slots, by their number of slots. Unlike "no slot is free", this does
    /// not alternate with each report.
    crowded: Bitmaps<u64>,
    site_waits: SiteWaits,
    /// By the dependency and the commit.
    shared_commit_waits: BTreeMap<(String, Option<String>), RoaringBitmap>,
}

impl BundleTracker {
    /// Compares the bundle's two states. Changes that affect other bundles are added to `found`.
    pub(super) fn compare(
        &mut self,
        name: &str,
        table: &BundleTable,
        (before, fleet): (&Fleet, &Fleet),
        (inputs, waves): (&PlannerInputs, &FleetWaves),
        found: &mut FleetChanges<'_>,
    ) {
        self.stale = found.reports.get(&name).clone();
        if found.defects.contains(name) {
            self.stale |= &table.all;
            self.is_rollout_stale = true;
        }
        if before.live_fields().get(name) != fleet.live_fields().get(name) {
            self.stale |= &table.all;
        }
        let (old, new) = (before.bundles().get(name), fleet.bundles().get(name));
        let site_waits = new.map(|new| dependencies::site_waits(fleet, name, new)).unwrap_or_default();
        self.stale |= changed_members(&mem::replace(&mut self.site_waits, site_waits), &self.site_waits);
        if old.and_then(|old| lapse(before, old)) != new.and_then(|new| lapse(fleet, new)) {
            self.stale |= &table.all;
            self.is_rollout_stale = true;
        }
        // Such a row quotes the dependent's report.
        for finding in new.iter().flat_map(|new| new.findings()) {
            self.stale |= found.reports.get(&finding.bundle.as_str()) & &finding.clusters.0;
        }
        old.into_iter().chain(new).for_each(|bundle| self.stale |= behind_failed_catch_up(bundle) & &table.all);
        // A soak ends with the mere passing of time, and the warnings of a rollback depend on other bundles.
        let is_open =
            |new: &Arc<Bundle>| new.has_stopped() || new.rollout.as_ref().is_some_and(|one| one.is_in_progress());
        self.is_rollout_stale |= found.recheck && new.is_some_and(is_open);
        if old.map(Arc::as_ptr) == new.map(Arc::as_ptr) && !found.has_new_labels && !found.has_new_calendar {
            return self.compare_shared_commits(fleet, name);
        }
        self.is_rollout_stale = true;
        let absent = Bundle::new();
        let (old, new) = (old.map_or(&absent, |old| &**old), new.map_or(&absent, |new| &**new));
        let mut moved: RoaringBitmap =
            old.goal().changed_keys(new.goal()).chain(old.assigned().changed_keys(new.assigned())).collect();
        let mut has_new_members = false;
        for number in &moved {
            let is_member = new.goal().contains_key(&number) || new.assigned().contains_key(&number);
            has_new_members |= set_membership(&mut self.members, number, is_member);
            set_membership(&mut self.off_goal, number, !new.has_goal(number));
            set_membership(&mut self.targeted, number, new.goal().contains_key(&number));
        }
        self.compare_shared_commits(fleet, name);
        moved.extend(old.goals.wanted().0.changed_keys(new.goals.wanted().0));
        moved.extend(old.goals.latest_goal().changed_keys(new.goals.latest_goal()));
        // The removal of a dependency waits until this one has finished.
        found.outdated_in |= &moved | (&old.assignments.removing().0 ^ &new.assignments.removing().0);
        self.stale |= moved | changed_status(old, new);
        if old.goals.stale() != new.goals.stale()
            || !old.past.releases().iter().map(release_key).eq(new.past.releases().iter().map(release_key))
        {
            self.stale |= &table.all;
        }
        let mut waiting = self.compare_waves(waves, (old, new), inputs, has_new_members || found.has_new_labels, found);
        if !has_same_controls(old, new) {
            waiting |= &table.all;
            self.stale |= &new.assignments.frozen().clusters.0 & &table.all;
            found.holds.extend([HoldKind::Owner, HoldKind::Dependency]);
        }
        // A dependent bundle's hold says whether a freeze holds this one.
        if old.assignments.frozen() != new.assignments.frozen() {
            found.holds.insert(HoldKind::Dependency);
        }
        self.stale |= (&waiting & &self.off_goal) | (waiting & table.facets.get(&Facet::Outdated));
    }

    fn compare_shared_commits(&mut self, fleet: &Fleet, name: &str) {
        let bundle = fleet.bundles().get(name).filter(|_| !self.off_goal.is_empty());
        let waits = bundle
            .map(|bundle| dependencies::shared_commit_waits(fleet, name, bundle, || &self.off_goal & &self.targeted));
        let by_cause = |wait: DependencyWait| ((wait.bundle, wait.shared_commit), wait.clusters);
        let waits = waits.into_iter().flatten().map(by_cause).collect();
        self.stale |= changed_members(&mem::replace(&mut self.shared_commit_waits, waits), &self.shared_commit_waits);
    }

    /// Updates the wave groups, and returns the clusters whose reason to wait may have changed.
    fn compare_waves(
        &mut self,
        waves: &FleetWaves,
        (old, new): (&Bundle, &Bundle),
        inputs: &PlannerInputs,
        must_regroup: bool,
        found: &mut FleetChanges<'_>,
    ) -> RoaringBitmap {
        let Some(rollout) = new.rollout.as_deref() else {
            (self.groups, self.window_closed, self.crowded) = Default::default();
            return RoaringBitmap::new();
        };
        let (mut changed, previous) = (RoaringBitmap::new(), old.rollout.as_deref());
        let choice = mem::replace(&mut self.take_choice, TakeChoice::new(new, &self.off_goal, &self.targeted));
        let is_regrouped =
            must_regroup || choice != self.take_choice || previous.is_none_or(|old| old.policy != rollout.policy);
        if is_regrouped {
            let groups = Arc::new(waves.groups(&self.members, &rollout.policy, &self.take_choice));
            changed |= changed_members(&*self.groups, &*groups);
            self.groups = groups;
            found.holds.extend((!changed.is_empty()).then_some(HoldKind::Owner));
        }
        if is_regrouped || found.has_new_calendar {
            let closed = inputs.window_closed(&rollout.policy, &self.groups);
            changed |= &closed ^ &*self.window_closed;
            self.window_closed = Arc::new(closed);
        }
        if let Some(previous) = previous {
            changed |= &previous.skipped.0 ^ &rollout.skipped.0;
            let (before, now) = (&previous.turns, &rollout.turns);
            changed |= (&before.reverted.0 ^ &now.reverted.0) | (&before.ahead.0 ^ &now.ahead.0);

            changed |= &previous.prepulls.ready.0 ^ &rollout.prepulls.ready.0;
            changed.extend(changed_keys(&previous.prepulls.progress, &rollout.prepulls.progress));
            if previous.current != rollout.current {
                found.holds.insert(HoldKind::Owner);
                let moved_on =
                    self.groups.iter().filter(|(group, _)| position(previous, group) != position(rollout, group));
                moved_on.for_each(|(_, members)| changed |= members);
            }
        }
        let crowded = self.crowded_groups(rollout);
        changed | changed_members(&mem::replace(&mut self.crowded, crowded).0, &self.crowded.0)
    }

    fn crowded_groups(&self, rollout: &Rollout) -> Bitmaps<u64> {
        let mut crowded = Bitmaps::default();
        let in_flight = if self.off_goal.is_empty() { 0 } else { rollout.busy_slots() };
        for (group, members) in self.groups.iter().filter(|(group, _)| position(rollout, group) != (false, false)) {
            let (waiting, slots) = (members & &self.off_goal, rollout::slots(&rollout.policy, group, members.len()));
            if in_flight + waiting.len() > slots {
                crowded.extend(slots, waiting);
            }
        }
        crowded
    }

    pub(super) fn preload(&self, name: &str, holds: &RolloutHolds<'_>) {
        if !self.groups.is_empty() {
            holds.preload(name, &self.groups, &self.window_closed);
        }
    }

    /// The stale rows. Call it after all bundles were compared.
    pub(super) fn take_stale(&mut self, table: &BundleTable, found: &FleetChanges<'_>) -> RoaringBitmap {
        let outdated = &(table.facets.get(&Facet::Outdated) | &self.off_goal);
        let mut stale = mem::take(&mut self.stale) | (&found.clusters & &table.all) | (&found.outdated_in & outdated);
        for kind in &found.holds {
            stale |= table.facets.get(&Facet::Hold(*kind)) & outdated;
        }
        if found.are_outdated_stale {
            stale |= outdated;
        }
        if found.recheck {
            stale |= &self.incomplete;
        }
        self.is_rollout_stale |= found.has_new_connectivity || !stale.is_empty();
        stale
    }

    /// The concurrency limit that delays a cluster, if any.
    pub(super) fn slots_awaited_by(&self, number: u32) -> Option<u64> {
        self.crowded.0.iter().find(|(_, clusters)| clusters.contains(number)).map(|(slots, _)| *slots)
    }
}

/// The clusters whose hold can depend on the others that have caught up.
fn behind_failed_catch_up(bundle: &Bundle) -> RoaringBitmap {
    let has_failure = bundle.rollout.as_ref().is_some_and(|rollout| !rollout.catch_ups.failed().is_empty());
    if has_failure { bundle.proofs.missed().0.clone() } else { RoaringBitmap::new() }
}

/// The message for a lapsed proof, which depends on the previous stage.
fn lapse(fleet: &Fleet, bundle: &Bundle) -> Option<crate::status::message::Message> {
    crate::status::lapse::describe("", bundle, Some(fleet.delivery().lapsed_proof(bundle)?))
}

/// Whether a rollout has passed a group, and whether it is in it.
fn position(rollout: &Rollout, group: &WaveGroup) -> (bool, bool) {
    (rollout.has_passed(group), rollout.current.as_ref() == Some(group))
}

/// Variants are only ever added to a release, so their number shows a change.
fn release_key(release: &Release) -> (&str, u64, usize) {
    (&release.commit, release.at_unix_millis, release.variants.len())
}

/// Clusters whose reported status or guard hold changed.
fn changed_status(old: &Bundle, new: &Bundle) -> RoaringBitmap {
    let (before, now) = (old.assignments.frozen(), new.assignments.frozen());
    let sets = [
        (old.assignments.removing(), new.assignments.removing()),
        (old.proofs.gone_back(), new.proofs.gone_back()),
        (&before.parked, &now.parked),
        (&before.expedited, &now.expedited),
    ];
    let mut changed =
        sets.into_iter().fold(new.reports.changed_since(&old.reports), |all, (old, new)| all | (&old.0 ^ &new.0));
    if old.findings() != new.findings() {
        changed |= old.with_effect(|_| true) | new.with_effect(|_| true);
    }
    if old.is_rolling_back() || new.is_rolling_back() {
        changed |= old.proofs.track_record().failed_on(old.goal()) ^ new.proofs.track_record().failed_on(new.goal());
    }
    changed |= old.proofs.track_record().reverted_on(old.goal()) ^ new.proofs.track_record().reverted_on(new.goal());
    if old.goals.relabels() != new.goals.relabels() {
        changed |= old.goals.relabels().outdated_in(old.goal()) | new.goals.relabels().outdated_in(new.goal());
    }
    changed.extend(changed_keys(old.deletions.held(), new.deletions.held()));
    changed.extend(changed_keys(old.deletions.approved(), new.deletions.approved()));
    changed
}

/// Compares what applies to all of a bundle's waiting clusters alike.
fn has_same_controls(old: &Bundle, new: &Bundle) -> bool {
    fn controls(bundle: &Bundle) -> impl PartialEq + '_ {
        let rollout = bundle.rollout.as_deref().map(|rollout| {
            let Rollout { number, commit, policy, state, approved, approvers, is_rollback, current, .. } = rollout;
            let unapproved = current.as_ref().filter(|group| rollout.needs_approval(group));
            (
                (number, commit),
                policy,
                state,
                approved,
                approvers,
                is_rollback,
                rollout.skips_gates(),
                unapproved,
                &rollout.approval_scope,
                (is_held_by_revert(rollout), rollout.lapsed_gate()),
                matches!(state, State::Failed(_)).then_some((&rollout.failed, &rollout.failure_causes)),
                // For `Reason::Unproven`.
                bundle
                    .proofs
                    .proven()
                    .is_empty()
                    .then(|| bundle.reports.installed().is_empty() && rollout.moved.is_empty()),
            )
        });
        let history = (bundle.past.rollouts().back().map(|one| one.number), Extent::of(bundle));
        (
            rollout,
            bundle.declaration.declared(),
            bundle.goals.queued().is_some(),
            bundle.goals.pinned(),
            history,
            bundle.goals.promoted_from(),
            bundle.may_be_rolled_back(),
            bundle.followed_rollback(),
            waits_for_fix(bundle),
        )
    }
    controls(old) == controls(new)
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
