//! Starts rollbacks, and tracks the clusters that one has not restored yet.
//!
//! Example: `a` and `b` have release 2, and an operator rolls back to release 1. Release 2 is rejected and becomes the
//! queued goal. Both clusters are in [`Bundle::unrestored`]. `a` leaves that list when it passes on release 1, and `b`,
//! which is offline, stays on it.
//!
//! **Invariant:** a cluster counts as rolled back only once it has reported the earlier content as applied and passing.

use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::spec::OnFailure;
use proto_model::Digest;
use roaring::RoaringBitmap;

use super::actions::rollout_changed;
use super::supersede::digest_of;
use crate::state::delivery::DeliveryHandler;
use crate::state::delivery::decisions::RollbackPlan;
use crate::state::rollout::{Attribution, Rollout, State};
use crate::state::{Bundle, Column, Delivery, QueuedGoal, Refused, results, stored_text};

impl Delivery {
    /// The newest revision that has what `goal` gives the first cluster that it changes.
    pub(in crate::state::delivery) fn revision_of(&self, bundle: &Bundle, goal: &Column<u32>) -> Option<Digest> {
        let cluster = goal.changed_keys(&bundle.assigned).next()?;
        self.revision_with(bundle, cluster, self.pair_of(goal.get(&cluster).copied()))
    }

    /// The newest revision before the current one that has this content for a cluster.
    pub(in crate::state::delivery) fn revision_with(
        &self,
        bundle: &Bundle,
        cluster: u32,
        wanted: Option<Pair>,
    ) -> Option<Digest> {
        let current = bundle.current_revision()?.id;
        let earlier = bundle
            .revisions
            .iter()
            .zip(self.contents_of(bundle, cluster))
            .take_while(|(revision, _)| revision.id != current);
        Some(earlier.filter(|(_, content)| content.map(|(pair, _)| pair) == wanted).last()?.0.id)
    }

    /// Rejects what a rollback takes out of the clusters. The current rollout need not have put it there: it may await
    /// approval, or only have added a cluster.
    fn withdraw_undone(&self, bundle: &mut Bundle, goal: &Column<u32>, to: Digest) {
        let Some(target) = bundle.revisions.get(&to) else { return };
        let is_undone = |cluster: &u32| goal.contains_key(cluster) && !bundle.is_older_than(*cluster, &target.commit);
        let clusters: RoaringBitmap = goal.changed_keys(&bundle.assigned).filter(is_undone).collect();
        let pairs = clusters.iter().filter_map(|cluster| Some((cluster, *bundle.assigned.get(&cluster)?))).collect();
        let newer: Vec<Digest> =
            bundle.revisions.iter().rev().map(|revision| revision.id).take_while(|id| *id != to).collect();
        let running = bundle.revisions.completed().next().map(|revision| revision.id).filter(|id| newer.contains(id));
        self.reject_pairs(bundle, &clusters, pairs);
        running.into_iter().for_each(|id| bundle.unmark_completed(id));
    }
}

impl DeliveryHandler<'_> {
    /// Rolls a bundle back to a retained revision or release, and pins it there. `reviewed` is the digest of the goal that
    /// the operator has seen.
    pub(super) fn roll_back(
        &mut self,
        name: &str,
        mut bundle: Bundle,
        to: Digest,
        reviewed: Digest,
        by: Attribution,
    ) -> Result<String, Refused> {
        let plan = self.ask_rollback(&bundle, |rules, view| {
            Some(RollbackPlan::for_target(view.delivery, &bundle, rules.manual_rollback(view, &bundle, &to)?))
        });
        let goal = plan.as_ref().map(|plan| plan.goal(self.delivery, &bundle)).unwrap_or_default();
        let pairs = Vec::from_iter(
            goal.iter().filter_map(|(cluster, pair)| Some((*cluster, self.delivery.pairs.pair(*pair)?))),
        );
        if reviewed != digest_of(pairs.iter().map(|(cluster, pair)| (*cluster, Some(*pair)))) {
            return Err(rollout_changed(name));
        }
        let target = bundle.release_and_commit(&to).map(|(release, commit)| (release, commit.to_owned()));
        let (Some(plan), Some((release, commit))) = (plan, target) else {
            let short = to.short();
            let reason = format!(
                "bundle {name} has no release {short} in its history; `drover history {name}` lists the \
                 available releases"
            );
            return Err(Refused::Invalid(reason));
        };
        let Some(last) = bundle.rollout.clone() else {
            return Err(Refused::Invalid(format!("{name}: {}", bundle.without_rollout())));
        };
        let is_pinned = bundle.pinned_rollback().is_some();
        let revision = (!bundle.revisions.is_empty()).then_some(to);
        let release_name = stored_text::release_name(release, &commit);
        if bundle.is_pinned_to(to) {
            return Ok(results::already_pinned(name, release_name));
        }
        let was_rejected = bundle.rejected_in.iter().any(|(cluster, pair)| goal.get(cluster) == Some(pair));
        // A pin to the release that the clusters already run undoes nothing.
        let only_pins = self.header.supports(Feature::Guarantees) && last.state == State::Done && goal == bundle.goal;
        if !last.is_rollback && !only_pins {
            let deployed = bundle.goal.clone();
            self.delivery.reject(&mut bundle, &deployed, &last);
        }
        if self.header.supports(Feature::Guarantees) {
            self.delivery.withdraw_undone(&mut bundle, &goal, to);
        }
        if revision.is_some() {
            if bundle.revisions.get(&to).is_none() {
                self.delivery.adopt_release(&mut bundle, to, &commit, &pairs);
            }
            if let Some(undone) = bundle.current_revision().map(|revision| revision.id).filter(|_| !last.is_rollback) {
                bundle.unmark_completed(undone);
            }
            if plan.is_cleared_everywhere {
                bundle.mark_completed(to);
            }
        }
        let is_repeated =
            is_pinned && bundle.pinned.as_ref().is_some_and(|(pinned, _)| *pinned == to) && bundle.goal == goal;
        if !is_repeated || !self.header.supports(Feature::RepeatedRollbacks) {
            self.start_rollback(&mut bundle, goal, revision, &plan.stranded);
        }
        bundle.pinned = Some((release, by));
        self.delivery.bundles.insert(name.into(), Arc::new(bundle));
        Ok(match revision {
            Some(_) if was_rejected => results::rolling_back_to_rejected(name, release_name),
            Some(_) => results::rolling_back(name, release_name),
            None => results::rolling_back_without_revision(name, to.short(), &commit),
        })
    }

    /// Rolls each cluster back to its previous content. The goal from Git is queued and not retried automatically. If no
    /// cluster has anything to return to, the rollout stays failed.
    pub(super) fn roll_back_failed(&mut self, bundle: &mut Bundle) {
        let Some(rollout) = bundle.rollout.clone() else { return };
        let mut next = bundle.clone();
        self.delivery.reject(&mut next, &bundle.goal, &rollout);
        self.extend_withdrawal_to_queue(&mut next);
        if let Some(plan) = self.ask_rollback(&next, |rules, view| rules.automatic_rollback(view, &next)) {
            let goal = plan.goal(self.delivery, &next);
            self.start_rollback(&mut next, goal, plan.revision, &plan.stranded);
            *bundle = next;
        }
    }

    /// Replaces the goal with an older one and queues the goal from Git.
    pub(super) fn start_rollback(
        &self,
        bundle: &mut Bundle,
        goal: Column<u32>,
        revision: Option<Digest>,
        stranded: &RoaringBitmap,
    ) {
        let Some(last) = bundle.rollout.clone() else { return };
        bundle.record_undone(revision);
        self.replace_goal_for_rollback(bundle, &last, goal, revision, stranded);
    }

    /// The part of a rollback that does not withdraw a commit from later stages.
    pub(super) fn replace_goal_for_rollback(
        &self,
        bundle: &mut Bundle,
        last: &Rollout,
        mut goal: Column<u32>,
        revision: Option<Digest>,
        stranded: &RoaringBitmap,
    ) {
        for cluster in stranded.iter().filter(|cluster| self.has_only_observed(bundle, *cluster)) {
            goal.remove(&cluster);
        }
        let wanted = QueuedGoal {
            goal: std::mem::replace(&mut bundle.goal, goal),
            guard: bundle.goal_guard.clone(),
            policy: bundle.policy.clone(),
            commit: last.commit.clone(),
            is_rerendering: false,
        };
        bundle.queued.get_or_insert_with(|| Arc::new(wanted));
        bundle.record_unproven();
        self.archive_rollout(bundle);
        let back = self.new_rollout(bundle, last.number + 1, last.policy.clone());
        let commit = match revision.and_then(|id| bundle.revisions.get(&id)) {
            Some(revision) => revision.commit.clone(),
            None if bundle.revisions.is_empty() => bundle.commit_of(&back.release),
            None => String::new(),
        };
        let mut broken = Bits::default();
        if self.header.supports(Feature::Verdicts) {
            let reported = bundle.apply_failed() | bundle.failing();
            broken.0 = (reported | &last.failed.0) - bundle.passing();
        }
        if last.turns.is_some() && last.gate_failure().is_some() {
            broken.0 |= &last.failed.0;
        }
        bundle.rollout = Some(Arc::new(Rollout { is_rollback: true, broken, commit, revision, ..back }));
        bundle.edit_turns(|turns| turns.is_unlinked = true);
        self.extend_withdrawal_to_queue(bundle);
        if self.header.supports(Feature::Revisions) {
            self.record_unrestored(bundle, stranded);
        }
    }

    /// Notes the clusters that differ from a rollback's goal, and those that have nothing to return to.
    pub(in crate::state::delivery) fn record_unrestored(&self, bundle: &mut Bundle, stranded: &RoaringBitmap) {
        // A cluster that an earlier rollback has updated may not be healthy yet.
        let is_pending = |cluster: &&u32| !bundle.is_passing(**cluster) && !bundle.awaits_restore(**cluster);
        let pending = bundle.unrestored.keys().filter(is_pending).filter(|cluster| bundle.has_goal(**cluster));
        let pending = pending.filter_map(|cluster| Some((*cluster, *bundle.unrestored.get(cluster)?)));
        let is_served = |cluster: &u32| {
            self.membership
                .by_number(*cluster)
                .is_some_and(|(_, known)| known.leaving.is_none() && !known.is_undeclared())
        };
        // A cluster that is waiting for its first installation has nothing to undo.
        let is_installed =
            |cluster: &u32| bundle.assigned.contains_key(cluster) || !bundle.wanted().0.contains_key(cluster);
        let differing =
            bundle.goal.changed_keys(&bundle.assigned).filter(is_installed).chain(stranded).filter(is_served);
        let differing = differing.filter(|cluster| !self.has_only_observed(bundle, *cluster));
        let differing = differing.map(|cluster| (cluster, bundle.assigned.get(&cluster).copied()));
        bundle.unrestored = pending.chain(differing).collect();
    }
}

impl Bundle {
    /// Whether its rollout has failed under `onFailure: rollback`.
    pub(in crate::state::delivery) fn may_roll_back(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            matches!(rollout.state, State::Failed(_))
                && rollout.policy.on_failure == OnFailure::Rollback
                && !rollout.is_rollback
        })
    }

    /// Whether `pauseAfterHooks` forbids an automatic rollback of the release.
    #[must_use]
    pub fn pauses_after_hook(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            rollout.policy.pause_after_hooks == Some(true)
                && !rollout.is_rollback
                && !self.verdicts.with_unreverted_hook.0.is_disjoint(&rollout.moved.0)
        })
    }

    /// An operator's rollback that is running or done.
    fn pinned_rollback(&self) -> Option<&Rollout> {
        let last = self.rollout.as_deref().filter(|_| self.pinned.is_some())?;
        (last.is_rollback && matches!(last.state, State::Running | State::Done)).then_some(last)
    }

    /// Whether the pinned revision has not passed all waves and approvals, so that a new cluster must not get it. From level 10.
    pub(in crate::state::delivery) fn is_pinned_to_unproven(&self) -> bool {
        let rollback = self.rollout.as_ref().filter(|last| self.pinned.is_some() && last.approval_scope.is_some());
        let is_unproven = |id| self.revisions.completed().all(|done| done.id != id) || self.has_unapproved_proof();
        rollback.and_then(|last| last.revision).is_some_and(is_unproven)
    }

    /// Whether a rollback to this revision would change nothing.
    pub(in crate::state) fn is_pinned_to(&self, revision: Digest) -> bool {
        // From level 10, a recovered pin leaves clusters alone that have moved on.
        let has_moved_on = |cluster: u32| self.awaits_restore(cluster) && self.has_goal(cluster);
        let is_in_force = |last: &Rollout| last.approval_scope.is_none() || !self.discovered.0.iter().any(has_moved_on);
        !self.revisions.is_empty()
            && self.pinned_rollback().is_some_and(|last| last.revision == Some(revision) && is_in_force(last))
    }

    /// Identifies the target of a rollback, which is a revision or a release.
    pub(crate) fn release_and_commit(&self, to: &Digest) -> Option<(Digest, &str)> {
        let revision = self.revisions.get(to).map(|revision| (revision.release, revision.commit.as_str()));
        revision.or_else(|| Some((*to, self.retained_release(to)?.commit.as_str())))
    }

    /// Whether a cluster is still assigned what a rollback is meant to undo.
    #[must_use]
    pub fn awaits_restore(&self, cluster: u32) -> bool {
        self.unrestored.get(&cluster) == Some(&self.assigned.get(&cluster).copied())
    }

    /// Why a bundle that has no rollout cannot be rolled back.
    pub(in crate::state::delivery) fn without_rollout(&self) -> &'static str {
        match self.policy {
            Some(_) => "the bundle has had no rollout yet, so it cannot be rolled back; revert the commit instead",
            None => {
                "the bundle updates all clusters at once (`waves: [{}]`), so it cannot be rolled back; revert the commit \
                 instead"
            }
        }
    }

    /// Whether the current rollback will restore a cluster without an operator's help, or is paused.
    #[must_use]
    pub fn can_restore(&self, cluster: u32) -> bool {
        let is_stranded = self.awaits_restore(cluster) && self.has_goal(cluster);
        self.rollout.as_ref().is_some_and(|rollback| {
            let is_left_out = rollback.failed.contains(cluster)
                || rollback.skipped.contains(cluster)
                || self.is_spared_by_rollback(cluster);
            rollback.is_rollback && !matches!(rollback.state, State::Aborted(_)) && !is_left_out && !is_stranded
        })
    }

    /// Call it after a cluster's report.
    pub(in crate::state::delivery) fn update_unrestored(&mut self, cluster: u32) {
        if self.is_passing(cluster) && !self.awaits_restore(cluster) {
            self.unrestored.remove(&cluster);
        }
    }
}
