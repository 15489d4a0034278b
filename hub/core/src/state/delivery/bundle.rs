//! The replicated state of one bundle: its goal, assignments and reported status in each cluster.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::goal::{Bits, SiteDependency};
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::{RollbackHooks, RolloutPolicySpec};
use imbl::{OrdMap, OrdSet, Vector};
use proto_model::{Digest, Health, Permit, Sync};
use roaring::{MultiOps as _, RoaringBitmap};
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::command::Observed;
use crate::state::rollout::{Attribution, Rollout};
use crate::state::{
    AppliedContent, Column, Effect, Frozen, GoalChanges, Grouped, Overrides, PastTransfer, QueuedGoal, Relabels,
    Release, RevertedChange, Revisions, RolloutRecord, Stage, TrackRecord, Verdicts, Withdrawal,
};

/// Clusters are identified by number, and pairs by their number in the [`Interner`](crate::state::Interner).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bundle {
    /// The bundle's folder in its source.
    pub path: String,
    /// Whether a catalog declares it.
    pub declared: bool,
    /// The pair that each cluster should eventually run.
    pub goal: Column<u32>,
    /// The pair that each cluster is told to run now.
    pub assigned: Column<u32>,
    /// Clusters from which the bundle is being removed.
    pub removing: Bits,
    /// The generation of each cluster's assignment, until a report at or above that generation arrives.
    #[serde(rename = "unseen")]
    pub unconfirmed: Column<u64>,
    /// The same generation after such a report. It is kept because older reports can still arrive by a slower path.
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    #[serde(rename = "told")]
    pub confirmed: Column<u64>,
    /// The deletions that each cluster may perform; no entry means none.
    pub permits: OrdMap<u32, Permit>,
    /// Clusters where the current assignment transfers objects to other bundles and has not settled yet. If the new
    /// owner drops such an object in the meantime, this bundle is permitted to delete it too.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "handing")]
    pub transferring: Bits,
    /// Clusters that reported this bundle after a hub recovery and have had no new assignment of it since.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "found")]
    pub discovered: Bits,
    /// Whether the goal predates a hub recovery and the source has not been published again.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub stale: bool,
    /// Clusters by sync, in the order of `Sync::ALL`.
    pub sync: Vec<Bits>,
    /// Clusters by health, in the order of `Health::ALL`.
    pub health: Vec<Bits>,
    /// Clusters where an object was changed outside Drover.
    pub drifted: Bits,
    /// Clusters whose spoke reports the bundle as suspended.
    pub suspended: Bits,
    /// Clusters where the bundle has been Healthy at least once.
    pub installed: Bits,
    /// The deletion guard in force.
    pub guard: Guard,
    /// The guard that takes effect once every cluster is at the goal.
    pub goal_guard: Guard,
    /// `None`: a new goal is assigned to all clusters at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Arc<RolloutPolicySpec>>,
    /// The current or most recent rollout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Arc<Rollout>>,
    /// Earlier rollouts, newest last.
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    #[serde(rename = "past")]
    pub history: Vector<RolloutRecord>,
    /// The goal of the last completed rollout. New clusters get it while the current rollout is in progress.
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    #[serde(rename = "proved")]
    pub proven: Column<u32>,
    /// Clusters that were offline during that rollout and still run older content.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub missed: Bits,
    /// Clusters that run content from a rollout that never completed.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    #[serde(rename = "untried")]
    pub unproven: Bits,
    /// A newer goal that waits for the current rollout to end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "next")]
    pub queued: Option<Arc<QueuedGoal>>,
    /// The release that an operator pinned with a rollback. The goal from Git stays queued until it is unpinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<(Digest, Attribution)>,
    /// Variants of failed or aborted rollouts. A goal that contains one starts only when an operator retries it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub rejected: BTreeSet<Digest>,
    /// The (cluster, pair) combinations of those rollouts. Any other pair for such a cluster counts as new content.
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub rejected_in: OrdSet<(u32, u32)>,
    /// Recent deletions per cluster, as (hour since 1970, object count).
    pub deleted: OrdMap<u32, Vec<(u64, u64)>>,
    /// Clusters from which the whole bundle was removed recently, with the hour since 1970.
    pub emptied: OrdMap<u32, u64>,
    /// Moves that the deletion guard holds.
    pub held: OrdMap<u32, GuardHold>,
    /// Deletions that an operator approved: the cluster and the goal that was reviewed (`None`: removal).
    pub approved: OrdMap<u32, Option<u32>>,
    /// The latest release in Git.
    pub release: Digest,
    /// Recent releases, newest last.
    pub releases: Vector<Release>,
    /// As in Git, even while a goal is queued, so that removing one ends its waits at once. From level 7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub site_dependencies: Vec<SiteDependency>,
    /// This and the following fields are from level 9.
    #[serde(default, skip_serializing_if = "Revisions::is_empty")]
    pub revisions: Arc<Revisions>,
    /// The commit that last changed each cluster's assignment. Read it with [`Delivery::assigned_commit`](super::Delivery).
    #[serde(default, skip_serializing_if = "Grouped::is_empty")]
    pub commits: Arc<Grouped<String>>,
    /// The clusters that the last rollback has not restored, each with the pair that it had then.
    #[serde(default, skip_serializing_if = "Column::is_empty")]
    pub unrestored: Column<Option<u32>>,
    #[serde(default, skip_serializing_if = "Frozen::is_empty")]
    pub frozen: Arc<Frozen>,
    /// Clusters that report that an update keeps crashing.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub crashing: Bits,
    /// Clusters that report that they have undone their assignment, because it cut them off.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub reverted: Bits,
    /// Clusters that have not carried out their approved deletions yet.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub deleting: Bits,
    /// Read it with [`Fleet::applied_content`](crate::state::Fleet).
    #[serde(default, skip_serializing_if = "AppliedContent::is_empty")]
    pub applied: Arc<AppliedContent>,
    /// The name and version of the chart that each variant was rendered from.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub charts: OrdMap<Digest, String>,
    /// Whether a release was checked for each cluster's late values. Its pairs then say nothing about other clusters, so a
    /// newcomer gets earlier content only from a backfill. From level 10.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub has_late_checks: bool,
    /// Set if the bundle is part of a pipeline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<Arc<Stage>>,
    /// Clusters that may have been rolled back in the time that a hub recovery lost. From level 10.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub gone_back: Bits,
    /// The commit with which Git last began to differ from each cluster's assignment. From level 10.
    #[serde(default, skip_serializing_if = "Grouped::is_empty")]
    pub behind_since: Arc<Grouped<String>>,
    /// The clusters that Git puts into other stages of the pipeline, also for a stage's former name. From level 10.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub other_stages: Bits,
    /// Newest last. From level 10.
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub reverted_changes: Vector<RevertedChange>,
    /// From level 10.
    #[serde(default, skip_serializing_if = "Verdicts::is_empty")]
    pub verdicts: Verdicts,
    /// This and the following fields are from level 11.
    #[serde(default, skip_serializing_if = "TrackRecord::is_empty")]
    pub track_record: TrackRecord,
    /// The last release that was withdrawn, until it is retried or another one completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawal: Option<Arc<Withdrawal>>,
    #[serde(default, skip_serializing_if = "GoalChanges::is_empty")]
    pub changes: Arc<GoalChanges>,
    /// Oldest first.
    #[serde(default, skip_serializing_if = "Vector::is_empty")]
    pub past_transfers: Vector<PastTransfer>,
    /// Its dependencies in the same cluster, as in Git.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<String>,
    /// Whether it has an explicit `replaceStuckPods: false`.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub keeps_stuck_pods: bool,
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub overrides: Arc<Overrides>,
    /// From level 12.
    #[serde(default, skip_serializing_if = "Relabels::is_empty")]
    pub relabels: Relabels,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GuardHold {
    /// The number of objects that would be deleted.
    pub objects: u64,
    pub since_unix_millis: u64,
}

fn index_of<T: PartialEq>(all: &[T], value: &T) -> usize {
    all.iter().position(|one| one == value).unwrap_or_default()
}

impl Bundle {
    #[must_use]
    pub fn new() -> Self {
        Self {
            sync: vec![Bits::default(); Sync::ALL.len()],
            health: vec![Bits::default(); Health::ALL.len()],
            ..Self::default()
        }
    }

    #[must_use]
    pub fn permit(&self, cluster: u32) -> Permit {
        self.permits.get(&cluster).cloned().unwrap_or_default()
    }

    /// Pending if the cluster has not reported.
    #[must_use]
    pub fn sync(&self, cluster: u32) -> Sync {
        let found = self.sync.iter().position(|bits| bits.0.contains(cluster));
        found.and_then(|at| Sync::ALL.get(at)).copied().unwrap_or(Sync::Pending)
    }

    #[must_use]
    pub fn with_sync(&self, sync: Sync) -> Cow<'_, RoaringBitmap> {
        self.sync.get(index_of(Sync::ALL, &sync)).map_or_else(Cow::default, |bits| Cow::Borrowed(&bits.0))
    }

    #[must_use]
    pub fn with_health(&self, health: Health) -> Cow<'_, RoaringBitmap> {
        self.health.get(index_of(Health::ALL, &health)).map_or_else(Cow::default, |bits| Cow::Borrowed(&bits.0))
    }

    /// Unknown if the cluster has not reported.
    #[must_use]
    pub fn health(&self, cluster: u32) -> Health {
        let found = self.health.iter().position(|bits| bits.0.contains(cluster));
        found.and_then(|at| Health::ALL.get(at)).copied().unwrap_or(Health::Unknown)
    }

    /// Whether a report predates the cluster's current assignment. Such a report is ignored even if the content is the
    /// same.
    #[must_use]
    pub fn is_stale_report(&self, cluster: u32, generation: u64) -> bool {
        self.generation(cluster).is_some_and(|at| generation < at)
    }

    /// The cluster's generation when it got its assignment. It orders the assignments of different bundles.
    pub(crate) fn generation(&self, cluster: u32) -> Option<u64> {
        self.unconfirmed.get(&cluster).or_else(|| self.confirmed.get(&cluster)).copied()
    }

    /// Whether the cluster reported its current assignment as Applied and Healthy.
    #[must_use]
    pub fn is_settled(&self, cluster: u32) -> bool {
        !self.unconfirmed.contains_key(&cluster)
            && self.sync(cluster) == Sync::Applied
            && self.health(cluster) == Health::Healthy
    }

    /// Whether the cluster has carried out the deletions and transfers of its assignment.
    pub(super) fn has_pruned(&self, cluster: u32) -> bool {
        (self.is_settled(cluster) || self.is_passing_alone(cluster))
            && !self.verdicts.with_postponed_deletions.contains(cluster)
    }

    /// Clears the reported status, except for `installed`.
    pub(super) fn clear_status(&mut self, cluster: u32) {
        for bits in self.sync.iter_mut().chain(&mut self.health) {
            bits.0.remove(cluster);
        }
        self.drifted.0.remove(cluster);
        self.suspended.0.remove(cluster);
        self.crashing.0.remove(cluster);
        self.reverted.0.remove(cluster);
        self.verdicts.record(cluster, 0);
    }

    /// Records that the bundle is gone from a cluster. The goal stays, because Git may have added the cluster again.
    pub(super) fn mark_removed(&mut self, cluster: u32) {
        self.forget_applied(cluster);
        self.end_catch_up(cluster);
        self.clear_status(cluster);
        self.installed.0.remove(cluster);
        self.removing.0.remove(cluster);
        self.assigned.remove(&cluster);
        self.unconfirmed.remove(&cluster);
        self.confirmed.remove(&cluster);
        self.transferring.0.remove(cluster);
        self.discovered.0.remove(cluster);
        self.missed.0.remove(cluster);
        self.unproven.0.remove(cluster);
        self.unrestored.remove(&cluster);
        self.deleting.0.remove(cluster);
        self.gone_back.0.remove(cluster);
        if self.commits.get(cluster).is_some() {
            Arc::make_mut(&mut self.commits).remove(&[cluster].into());
        }
        self.permits.remove(&cluster);
        self.held.remove(&cluster);
        self.approved.remove(&cluster);
    }

    /// Drops the state of a cluster that has left the fleet.
    pub(super) fn forget(&mut self, cluster: u32) {
        self.mark_removed(cluster);
        self.remove_from_goals(cluster);
        // Exhaustive, so that a new field does not compile until it is sorted in. Clearing more needs a fleet level.
        #[rustfmt::skip]
        let Self {
            deleted, emptied, behind_since, other_stages, track_record, relabels,
            // Cleared above.
            goal: _, queued: _, assigned: _, removing: _, unconfirmed: _, confirmed: _, permits: _, transferring: _,
            discovered: _, sync: _, health: _, drifted: _, suspended: _, crashing: _, installed: _, missed: _,
            unproven: _, unrestored: _, deleting: _, commits: _, held: _, approved: _, applied: _, stage: _, reverted: _,
            gone_back: _, verdicts: _,
            // Updated at the end of the entry.
            frozen: _,
            // Records of rollouts, which keep naming the cluster.
            rollout: _, history: _, proven: _, rejected_in: _, releases: _, revisions: _, reverted_changes: _, depends_on: _, keeps_stuck_pods: _,
            withdrawal: _, past_transfers: _,
            // Not per cluster.
            path: _, declared: _, stale: _, guard: _, goal_guard: _, policy: _, pinned: _, rejected: _, release: _,
            site_dependencies: _, charts: _, has_late_checks: _, changes: _, overrides: _,
        } = self;
        deleted.remove(&cluster);
        emptied.remove(&cluster);
        other_stages.0.remove(cluster);
        track_record.forget(cluster);
        relabels.forget(cluster);
        Arc::make_mut(behind_since).remove(&[cluster].into());
    }

    /// Removes a cluster from the current goal, the queued goal and the candidates.
    pub(super) fn remove_from_goals(&mut self, cluster: u32) {
        self.goal.remove(&cluster);
        self.stage.iter_mut().for_each(|stage| Arc::make_mut(stage).remove_cluster(cluster));
        if let Some(next) = self.queued.as_mut().filter(|next| next.goal.contains_key(&cluster)) {
            Arc::make_mut(next).goal.remove(&cluster);
        }
    }

    /// An approval covers exactly the move that was reviewed. It is dropped once the goal changes or has been assigned.
    pub(super) fn drop_stale_approvals(&mut self) {
        if self.approved.is_empty() {
            return;
        }
        let approved = std::mem::take(&mut self.approved);
        let is_valid = |cluster: &u32, goal: &Option<u32>| {
            let wanted = self.goal.get(cluster);
            *goal == wanted.copied() && wanted != self.assigned.get(cluster)
        };
        self.approved = approved.into_iter().filter(|(cluster, goal)| is_valid(cluster, goal)).collect();
    }

    /// Adds another bundle's permit to this one's. The cluster may still have transferred objects under this bundle,
    /// and no bundle declares them any more, so this one must delete or orphan them as the new owner would.
    pub(super) fn extend_permit(&mut self, cluster: u32, permit: &Permit) {
        self.permits.insert(cluster, self.permit(cluster).and(permit));
    }

    pub(super) fn record_status(&mut self, cluster: u32, Observed(sync, health, flags): Observed) {
        self.clear_status(cluster);
        if let Some(bits) = self.sync.get_mut(index_of(Sync::ALL, &sync)) {
            bits.0.insert(cluster);
        }
        if let Some(bits) = self.health.get_mut(index_of(Health::ALL, &health)) {
            bits.0.insert(cluster);
        }
        self.verdicts.record(cluster, flags);
        if self.has_pruned(cluster) {
            self.transferring.0.remove(cluster);
            self.deleting.0.remove(cluster);
        }
        self.update_unrestored(cluster);
        let sets =
            [&mut self.drifted, &mut self.suspended, &mut self.installed, &mut self.crashing, &mut self.reverted];
        for (flag, bits) in [1, 2, 4, 8, 16].into_iter().zip(sets) {
            if flags & flag != 0 {
                bits.0.insert(cluster);
            }
        }
    }

    /// Passes a cluster's health on to the rollout.
    pub(super) fn update_rollout_health(&mut self, cluster: u32, now_millis: u64) {
        let is_passing = self.is_passing(cluster);
        if is_passing {
            self.end_catch_up(cluster);
        }
        let finding = self.finding(cluster).filter(|_| self.is_passing_alone(cluster));
        let verdict = finding.map(|finding| finding.effect.verdict()).or_else(|| self.verdicts.of(cluster));
        if let Some(rollout) = self.rollout.as_mut().filter(|rollout| rollout.moved.contains(cluster)) {
            Arc::make_mut(rollout).record_verdict(cluster, verdict, is_passing, now_millis);
        }
        self.update_crashing(cluster, now_millis);
    }

    /// Starts or stops a cluster's `crashGrace`.
    pub(super) fn update_crashing(&mut self, cluster: u32, now_millis: u64) {
        // Until the bundle has worked once, a crash may only mean that a database is not up yet.
        let is_crashing = self.crashing.contains(cluster) && self.installed.contains(cluster)
            || self.finding(cluster).is_some_and(|finding| finding.effect == Effect::Breaks);
        if let Some(rollout) = self.rollout.as_mut().filter(|rollout| rollout.moved.contains(cluster))
            && let Some(relapses) = &mut Arc::make_mut(rollout).relapses
        {
            relapses.record_crashing(cluster, is_crashing, now_millis);
        }
    }

    /// The number of objects deleted from a cluster within the guard's time window.
    #[must_use]
    pub(crate) fn recently_deleted(&self, cluster: u32, now_unix_millis: u64) -> u64 {
        let first = now_unix_millis / 3_600_000;
        let first = first.saturating_sub(limits::GUARD_WINDOW_SECS / 3600);
        let list = self.deleted.get(&cluster).map(Vec::as_slice).unwrap_or_default();
        list.iter().filter(|(hour, _)| *hour > first).map(|(_, count)| count).sum()
    }

    /// The number of clusters emptied within the guard's time window.
    #[must_use]
    pub(crate) fn recently_emptied(&self, now_unix_millis: u64) -> u64 {
        let first = (now_unix_millis / 3_600_000).saturating_sub(limits::GUARD_WINDOW_SECS / 3600);
        self.emptied.values().filter(|hour| **hour > first).count() as u64
    }

    fn count_deleted(&mut self, cluster: u32, count: u64, now_unix_millis: u64) {
        let hour = now_unix_millis / 3_600_000;
        let first = hour.saturating_sub(limits::GUARD_WINDOW_SECS / 3600);
        let mut list = self.deleted.get(&cluster).cloned().unwrap_or_default();
        list.retain(|(at, _)| *at > first);
        match list.last_mut() {
            Some((at, sum)) if *at == hour => *sum += count,
            _ => list.push((hour, count)),
        }
        self.deleted.insert(cluster, list);
    }

    /// Drops deletion counts that are older than the guard's time window.
    pub(super) fn expire_deletion_counts(&mut self, now_unix_millis: u64) {
        let first = (now_unix_millis / 3_600_000).saturating_sub(limits::GUARD_WINDOW_SECS / 3600);
        let is_recent = |list: &[(u64, u64)]| list.last().is_some_and(|(hour, _)| *hour > first);
        if !self.deleted.values().all(|list| is_recent(list)) {
            let recent = self.deleted.iter().filter(|(_, list)| is_recent(list));
            self.deleted = recent.map(|(cluster, list)| (*cluster, list.clone())).collect();
        }
        if !self.emptied.values().all(|hour| *hour > first) {
            let recent = self.emptied.iter().filter(|(_, hour)| **hour > first);
            self.emptied = recent.map(|(cluster, hour)| (*cluster, *hour)).collect();
        }
    }

    #[must_use]
    pub fn has_goal(&self, cluster: u32) -> bool {
        self.goal.get(&cluster) == self.assigned.get(&cluster)
    }

    /// Whether every cluster is assigned its goal, and nothing else.
    #[must_use]
    pub fn is_at_goal(&self) -> bool {
        self.goal == self.assigned
    }

    /// Activates the goal's guard if every cluster is at the goal, and returns whether that is the case.
    pub(super) fn adopt_guard(&mut self) -> bool {
        let is_at_goal = self.is_at_goal();
        if is_at_goal {
            self.guard = self.goal_guard.clone();
        }
        is_at_goal
    }
}

impl Bundle {
    /// Assigns a pair to a cluster, or the bundle's removal if `goal` is `None`. `keeps_objects`: some objects survive
    /// that removal.
    pub(super) fn assign(
        &mut self,
        cluster: u32,
        goal: Option<u32>,
        permit: Option<(&Permit, u64)>,
        keeps_objects: bool,
        generation: u64,
        at_unix_millis: u64,
    ) {
        // If the cluster never completed its previous assignment or removal, the deletions permitted for it are still
        // pending.
        let is_new = !self.assigned.contains_key(&cluster) && !self.removing.contains(cluster);
        let reached = is_new || self.has_pruned(cluster);
        let kept = if reached { Permit::default() } else { self.permit(cluster) };
        let mut all = permit.map_or_else(|| kept.clone(), |(permit, _)| kept.and(permit));
        // The orphan flag is sticky. If an orphaning removal is reverted before the cluster sees it, objects that are
        // no longer declared are still orphaned. If the bundle is then removed again, the spoke cannot tell those
        // objects from deletable ones, so all of them stay.
        all.orphan = kept.orphan || (goal.is_none() && permit.is_some_and(|(permit, _)| permit.orphan));
        all.keep = permit.map(|(permit, _)| permit.keep.clone()).unwrap_or_default();
        if all == Permit::default() {
            self.permits.remove(&cluster);
        } else {
            self.permits.insert(cluster, all);
        }
        let approved = self.approved.get(&cluster) == Some(&goal);
        if let Some((_, counted)) = permit.filter(|(_, counted)| *counted > 0 && !approved) {
            self.count_deleted(cluster, counted, at_unix_millis);
        }
        self.record_last_good(cluster);
        self.retain_applied(cluster);
        if let Some(goal) = goal {
            self.assigned.insert(cluster, goal);
            self.removing.0.remove(cluster);
        } else {
            if self.assigned.remove(&cluster).is_some() && !approved && !keeps_objects {
                self.emptied.insert(cluster, at_unix_millis / 3_600_000);
            }
            self.removing.0.insert(cluster);
        }
        self.unconfirmed.insert(cluster, generation);
        self.clear_status(cluster);
        self.discovered.0.remove(cluster);
        self.missed.0.remove(cluster);
        self.unproven.0.remove(cluster);
        self.held.remove(&cluster);
        if approved {
            self.approved.remove(&cluster);
        }
    }
}

impl Bundle {
    /// Assigns a fallback pair to a cluster that does not have the bundle yet.
    pub(super) fn assign_fallback(&mut self, cluster: u32, pair: u32, generation: u64) {
        self.assigned.insert(cluster, pair);
        self.unconfirmed.insert(cluster, generation);
        self.clear_status(cluster);
    }

    /// Removes the bundle from a cluster and orphans its objects.
    pub(in crate::state) fn release(&mut self, cluster: u32, generation: u64) {
        let permit = Permit { orphan: true, ..Permit::default() };
        self.retain_applied(cluster);
        let was_assigned = self.assigned.remove(&cluster).is_some();
        let was_removed = self.removing.contains(cluster) && self.permits.get(&cluster) == Some(&permit);
        self.held.remove(&cluster);
        self.approved.remove(&cluster);
        // The assignment is unchanged, so the spoke gets no update and its reports remain valid.
        if was_removed && !was_assigned {
            return;
        }
        self.removing.0.insert(cluster);
        self.permits.insert(cluster, permit);
        self.unconfirmed.insert(cluster, generation);
        self.clear_status(cluster);
    }

    /// Whether the bundle is assigned to the cluster or still being removed from it.
    pub(super) fn is_deployed_to(&self, cluster: u32) -> bool {
        self.assigned.contains_key(&cluster) || self.removing.contains(cluster)
    }

    /// Whether a rollback runs Helm's upgrade hooks instead of its rollback hooks.
    #[must_use]
    pub fn rolls_back_with_upgrade_hooks(&self) -> bool {
        self.wanted().2.is_some_and(|policy| policy.rollback_hooks == Some(RollbackHooks::Upgrade))
    }

    #[must_use]
    pub fn observed_status(&self, cluster: u32) -> Observed {
        let flag = |bits: &Bits, flag| if bits.contains(cluster) { flag } else { 0 };
        let flags =
            flag(&self.drifted, 1) | flag(&self.suspended, 2) | flag(&self.installed, 4) | flag(&self.crashing, 8);
        Observed(
            self.sync(cluster),
            self.health(cluster),
            flags | flag(&self.reverted, 16) | self.verdicts.flags(cluster),
        )
    }

    /// The clusters with another assignment, confirmation or [observed status](Self::observed_status) than in `before`.
    #[must_use]
    pub fn observed_changes(&self, before: &Self) -> RoaringBitmap {
        fn sets(bundle: &Bundle) -> impl Iterator<Item = &Bits> {
            let Bundle { removing, drifted, suspended, installed, crashing, reverted, .. } = bundle;
            let flags = [removing, drifted, suspended, installed, crashing, reverted];
            flags.into_iter().chain(bundle.verdicts.sets()).chain(&bundle.sync).chain(&bundle.health)
        }
        let mut changed = sets(self).zip(sets(before)).map(|(new, old)| &new.0 ^ &old.0).union();
        changed.extend(before.assigned.changed_keys(&self.assigned));
        changed.extend(before.unconfirmed.changed_keys(&self.unconfirmed));
        changed.extend(before.confirmed.changed_keys(&self.confirmed));
        changed
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn encoded(bits: &Bits) -> Vec<u8> {
        let mut out = Vec::new();
        ciborium::into_writer(bits, &mut out).unwrap();
        out
    }

    /// Replicas compare state digests, and one of them may have started from a snapshot.
    #[test]
    fn cluster_set_encoding_is_independent_of_its_history() {
        let mut grown = Bits::default();
        let mut read = Bits::default();
        // Crosses the 4,096 entries at which a roaring container changes its representation.
        for (first, end) in [(0, 10_000), (2_000, 9_000), (1_000, 70_000), (0, 66_000), (0, 5_000)] {
            for bits in [&mut grown, &mut read] {
                for number in first..end {
                    if !bits.0.remove(number) {
                        bits.0.insert(number);
                    }
                }
            }
            assert_eq!(encoded(&grown), encoded(&read));
            read = ciborium::from_reader(&*encoded(&read)).unwrap();
        }
    }
}
