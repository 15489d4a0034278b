//! The replicated state of one bundle: its goal, assignments and reported status in each cluster.

mod assignments;
mod declaration;
mod deletions;
mod goals;
mod past;
mod proofs;
mod reports;
mod stored;

use std::sync::Arc;

pub(crate) use assignments::Assignments;
pub(crate) use declaration::Declaration;
pub(crate) use deletions::{Deletions, GuardHold};
pub(crate) use goals::Goals;
pub(crate) use past::Past;
pub(crate) use proofs::Proofs;
use proto_model::Permit;
pub(crate) use reports::Reports;
use serde::{Deserialize, Serialize};
pub(crate) use stored::StoredBundle;

use crate::state::command::Observed;
use crate::state::delivery::assignments::track_record::record_last_good;
use crate::state::delivery::releases::commit_results::forget_passed;
use crate::state::delivery::rollouts::catch_ups::end_catch_up;
use crate::state::delivery::rollouts::rollback::update_unrestored;
use crate::state::rollout::Rollout;
use crate::state::{ClusterId, Column, Effect, GuardWindow, PairId};

/// Only `delivery` can change a part. Others read it through its methods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "StoredBundle", into = "StoredBundle")]
pub(crate) struct Bundle {
    pub declaration: Declaration,
    pub goals: Goals,
    pub past: Past,
    pub assignments: Assignments,
    pub reports: Reports,
    pub proofs: Proofs,
    pub deletions: Deletions,
    /// The current or most recent rollout.
    pub rollout: Option<Arc<Rollout>>,
}

impl Bundle {
    pub(crate) fn new() -> Self {
        Self { reports: Reports::new(), ..Self::default() }
    }

    /// The pair that each cluster should eventually run.
    pub(crate) fn goal(&self) -> &Column<PairId> {
        &self.goals.in_force
    }

    /// The pair that each cluster is told to run now.
    pub(crate) fn assigned(&self) -> &Column<PairId> {
        &self.assignments.pairs
    }

    /// A copy with another goal in force.
    pub(crate) fn with_goal(&self, goal: Column<PairId>) -> Self {
        let mut copy = self.clone();
        copy.goals.in_force = goal;
        copy
    }

    /// Records that the bundle is gone from a cluster. The goal stays, because Git may have added the cluster again.
    pub(super) fn mark_removed(&mut self, cluster: ClusterId) {
        self.assignments.forget_applied(cluster);
        end_catch_up(self, cluster);
        self.reports.forget(cluster);
        self.assignments.removing.0.remove(cluster);
        self.assignments.pairs.remove(&cluster);

        self.assignments.transferring.0.remove(cluster);
        self.assignments.discovered.0.remove(cluster);
        self.proofs.missed.0.remove(cluster);
        self.proofs.unproven.0.remove(cluster);
        self.assignments.unrestored.remove(&cluster);
        self.assignments.deleting.0.remove(cluster);
        self.proofs.gone_back.0.remove(cluster);
        if self.assignments.commits.get(cluster).is_some() {
            Arc::make_mut(&mut self.assignments.commits).remove(&[cluster].into());
        }
        self.assignments.permits.remove(&cluster);
        self.deletions.held.remove(&cluster);
        self.deletions.approved.remove(&cluster);
    }

    /// Drops the state of a cluster that has left the fleet.
    pub(super) fn forget(&mut self, cluster: ClusterId) {
        self.mark_removed(cluster);
        self.goals.remove_cluster(cluster);
        // Records of rollouts keep naming it, and `frozen` is updated at the end of the entry.
        self.goals.other_stages.0.remove(cluster);
        self.goals.relabels.forget(cluster);
        self.past.before_rename.remove(&cluster);
        self.deletions.deleted.remove(&cluster);
        self.deletions.emptied.remove(&cluster);
        self.proofs.track_record.forget(cluster);
        self.proofs.edit_recalled(|recalled| {
            recalled.awaited.remove(&cluster);
        });
        forget_passed(self, cluster);
        Arc::make_mut(&mut self.past.behind_since).remove(&[cluster].into());
    }

    pub(crate) fn has_goal(&self, cluster: ClusterId) -> bool {
        self.goals.in_force.get(&cluster) == self.assignments.pairs.get(&cluster)
    }

    /// Whether every cluster is assigned its goal, and nothing else.
    pub(crate) fn is_at_goal(&self) -> bool {
        self.goals.in_force == self.assignments.pairs
    }
}

/// An approval covers exactly the move that was reviewed. It is dropped once the goal changes or has been assigned.
pub(super) fn drop_stale_approvals(bundle: &mut Bundle) {
    if bundle.deletions.approved.is_empty() {
        return;
    }
    let approved = std::mem::take(&mut bundle.deletions.approved);
    let is_valid = |cluster: &ClusterId, goal: &Option<PairId>| {
        let wanted = bundle.goals.in_force.get(cluster);
        *goal == wanted.copied() && wanted != bundle.assignments.pairs.get(cluster)
    };
    bundle.deletions.approved = approved.into_iter().filter(|(cluster, goal)| is_valid(cluster, goal)).collect();
}

pub(super) fn record_status(bundle: &mut Bundle, cluster: ClusterId, status: Observed) {
    bundle.reports.record(cluster, status);
    if bundle.reports.has_pruned(cluster) {
        bundle.assignments.transferring.0.remove(cluster);
        bundle.assignments.deleting.0.remove(cluster);
    }
    update_unrestored(bundle, cluster);
}

/// Passes a cluster's health on to the rollout.
pub(super) fn update_rollout_health(bundle: &mut Bundle, cluster: ClusterId, now_millis: u64) {
    let is_passing = bundle.is_passing(cluster);
    if is_passing {
        end_catch_up(bundle, cluster);
    }
    let finding = bundle.finding(cluster).filter(|_| bundle.reports.is_passing_alone(cluster));
    let verdict = finding.map(|finding| finding.effect.verdict()).or_else(|| bundle.reports.verdicts.of(cluster));
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.moved.contains(cluster)) {
        Arc::make_mut(rollout).record_verdict(cluster, verdict, is_passing, now_millis);
    }
    update_crashing(bundle, cluster, now_millis);
}

/// Starts or stops a cluster's `crashGrace`.
pub(super) fn update_crashing(bundle: &mut Bundle, cluster: ClusterId, now_millis: u64) {
    // Until the bundle has worked once, a crash may only mean that a database is not up yet.
    let is_crashing = bundle.reports.crashing.contains(cluster) && bundle.reports.installed.contains(cluster)
        || bundle.finding(cluster).is_some_and(|finding| finding.effect == Effect::Breaks);
    if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.moved.contains(cluster)) {
        Arc::make_mut(rollout).relapses.edit(|relapses| relapses.record_crashing(cluster, is_crashing, now_millis));
    }
}

/// Activates the goal's guard if every cluster is at the goal, and returns whether that is the case.
pub(super) fn adopt_guard(bundle: &mut Bundle) -> bool {
    let is_at_goal = bundle.is_at_goal();
    if is_at_goal {
        bundle.deletions.guard = bundle.goals.guard.clone();
    }
    is_at_goal
}

impl Bundle {
    /// Assigns a pair to a cluster, or the bundle's removal if `goal` is `None`. `keeps_objects`: some objects survive
    /// that removal.
    pub(super) fn assign(
        &mut self,
        cluster: ClusterId,
        goal: Option<PairId>,
        permit: Option<(&Permit, u64)>,
        keeps_objects: bool,
        generation: u64,
        window: GuardWindow,
    ) {
        // If the cluster never completed its previous assignment or removal, the deletions permitted for it are still
        // pending.
        let is_new = !self.assignments.pairs.contains_key(&cluster) && !self.assignments.removing.contains(cluster);
        let reached = is_new || self.reports.has_pruned(cluster);
        let kept = if reached { Permit::default() } else { self.assignments.permit(cluster) };
        let mut all = permit.map_or_else(|| kept.clone(), |(permit, _)| kept.and(permit));
        // The orphan flag is sticky. If an orphaning removal is reverted before the cluster sees it, objects that are
        // no longer declared are still orphaned. If the bundle is then removed again, the spoke cannot tell those
        // objects from deletable ones, so all of them stay.
        all.orphan = kept.orphan || (goal.is_none() && permit.is_some_and(|(permit, _)| permit.orphan));
        all.keep = permit.map(|(permit, _)| permit.keep.clone()).unwrap_or_default();
        if all == Permit::default() {
            self.assignments.permits.remove(&cluster);
        } else {
            self.assignments.permits.insert(cluster, all);
        }
        let approved = self.deletions.approved.get(&cluster) == Some(&goal);
        if let Some((_, counted)) = permit.filter(|(_, counted)| *counted > 0 && !approved) {
            self.deletions.count_deleted(cluster, counted, window);
        }
        record_last_good(self, cluster);
        self.assignments.retain_applied(cluster);
        if let Some(goal) = goal {
            self.assignments.pairs.insert(cluster, goal);
            self.assignments.removing.0.remove(cluster);
        } else {
            if self.assignments.pairs.remove(&cluster).is_some() && !approved && !keeps_objects {
                self.deletions.emptied.insert(cluster, window.current_hour());
            }
            self.assignments.removing.0.insert(cluster);
        }
        self.reports.await_generation(cluster, generation);
        self.assignments.discovered.0.remove(cluster);
        self.proofs.missed.0.remove(cluster);
        self.proofs.unproven.0.remove(cluster);
        self.deletions.held.remove(&cluster);
        if approved {
            self.deletions.approved.remove(&cluster);
        }
    }

    /// Assigns a fallback pair to a cluster that does not have the bundle yet.
    pub(super) fn assign_fallback(&mut self, cluster: ClusterId, pair: PairId, generation: u64) {
        self.assignments.pairs.insert(cluster, pair);
        self.reports.await_generation(cluster, generation);
    }

    /// Removes the bundle from a cluster and orphans its objects.
    pub(in crate::state) fn release(&mut self, cluster: ClusterId, generation: u64) {
        let permit = Permit { orphan: true, ..Permit::default() };
        self.assignments.retain_applied(cluster);
        let was_assigned = self.assignments.pairs.remove(&cluster).is_some();
        let was_removed =
            self.assignments.removing.contains(cluster) && self.assignments.permits.get(&cluster) == Some(&permit);
        self.deletions.held.remove(&cluster);
        self.deletions.approved.remove(&cluster);
        // The assignment is unchanged, so the spoke gets no update and its reports remain valid.
        if was_removed && !was_assigned {
            return;
        }
        self.assignments.removing.0.insert(cluster);
        self.assignments.permits.insert(cluster, permit);
        self.reports.await_generation(cluster, generation);
    }
}
