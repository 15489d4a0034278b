//! Promotes eligible candidates, and stops the rollouts of those that an earlier stage has rolled back.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::Health;

use super::{Candidate, CandidateContent, Outcome};
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, Column, Delivery, stored_text};

impl Bundle {
    /// Whether newer commits wait for this stage's rollout. If they replaced it, frequent commits would keep a soak from
    /// ever ending, and take away the commit that awaits approval.
    pub(in crate::state::delivery) fn must_finish_rollout(&self) -> bool {
        let (Some(stage), Some(rollout)) = (&self.stage, &self.rollout) else { return false };
        if rollout.state != State::Running || rollout.is_rollback {
            return false;
        }
        // In the first stage, the new commit is probably the fix.
        let is_broken = stage.from.is_none()
            && !self.with_health(Health::Degraded).is_disjoint(&(&rollout.moved.0 - &rollout.failed.0));
        let is_ordered = !rollout.approved.is_empty()
            || !rollout.approvers.is_empty()
            || rollout.expedited.is_some()
            || self
                .current_candidate()
                .is_some_and(|candidate| candidate.is_chosen && candidate.outcome != Outcome::Proven);
        rollout.is_awaiting_approval() || !is_broken && (is_ordered || !rollout.moved.is_empty())
    }

    pub(super) fn is_force_pushed(&self) -> bool {
        self.current_candidate().is_some_and(|candidate| candidate.is_force_pushed)
    }

    /// Whether a rollback is under way or pinned.
    pub fn is_held_back(&self) -> bool {
        self.pinned.is_some()
            || self.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback && rollout.is_in_progress())
    }

    /// Whether a later stage's own rollout went wrong.
    fn is_stage_stopped(&self) -> bool {
        let rollout = self.rollout.as_ref().filter(|_| self.promoted_from().is_some() && !self.is_withdrawn());
        rollout.is_some_and(|own| own.is_rollback || matches!(own.state, State::Failed(_) | State::Aborted(_)))
    }
}

impl Delivery {
    /// Why the goal in force must reach no more clusters.
    pub fn withdrawal(&self, bundle: &Bundle) -> Option<String> {
        let force_pushed = || bundle.is_force_pushed().then(|| stored_text::FORCE_PUSHED.to_owned());
        self.withdrawn_by(bundle).map(stored_text::rolled_back_in).or_else(force_pushed)
    }

    /// The earlier stage that rolled back the goal in force before this stage had proven it.
    pub fn withdrawn_by<'a>(&'a self, bundle: &'a Bundle) -> Option<&'a str> {
        let current = bundle.current_candidate()?;
        if current.outcome == Outcome::Proven || current.hotfix.is_some() {
            return None;
        }
        self.rolled_back_in(bundle, current)
    }

    /// Adapts the goal of an older commit to the clusters that the head targets. A new cluster gets the old pair of the
    /// clusters that share its pair at the head. Without such peers it keeps what it has, because its own values exist
    /// only for an unproven commit.
    pub(super) fn for_current_targets(
        &self,
        bundle: &Bundle,
        old: &Column<u32>,
        candidate: Option<&Candidate>,
    ) -> Column<u32> {
        let latest = bundle.latest_goal();
        let newest = bundle.stage.as_ref().and_then(|stage| stage.candidates.last());
        let is_same_commit =
            candidate.zip(newest).is_some_and(|(candidate, newest)| candidate.has_commit(newest.commit()));
        let is_content = |pair: &u32| !self.is_withheld(Some(pair));
        let mut peers: BTreeMap<u32, Option<u32>> = BTreeMap::new();
        for (cluster, now) in latest.iter().filter(|(_, now)| is_content(now) && !bundle.has_late_checks) {
            if let Some(then) = old.get(cluster).copied().filter(is_content) {
                peers.entry(*now).or_insert(Some(then)).take_if(|other| *other != then);
            }
        }
        let pair = |cluster: &u32, now: &u32| {
            let own = old.get(cluster).copied();
            own.filter(|own| is_content(own) || bundle.assigned.contains_key(cluster))
                .or_else(|| is_same_commit.then_some(*now))
                .or_else(|| peers.get(now).copied().flatten())
                .or_else(|| bundle.assigned.get(cluster).copied())
                .or(own)
        };
        latest.iter().filter_map(|(cluster, now)| Some((*cluster, pair(cluster, now)?))).collect()
    }
}

impl DeliveryHandler<'_> {
    /// Call it after an entry's moves, which were planned for the previous goals.
    pub(in crate::state) fn advance_stages(&mut self) {
        let mut is_changed = self.recovery.pending().is_none();
        while std::mem::take(&mut is_changed) {
            for (name, bundle) in self.delivery.bundles.clone().iter().filter(|(_, bundle)| bundle.stage.is_some()) {
                is_changed |= self.advance_stage(name, bundle);
            }
        }
    }

    /// Takes one step, and returns whether there was one. No step can be taken twice.
    fn advance_stage(&mut self, name: &str, bundle: &Bundle) -> bool {
        if let Some(stage) = self.stage_with_progress(bundle).or_else(|| self.stage_with_later_failures(name, bundle)) {
            self.delivery.bundles.insert(name.into(), Arc::new(Bundle { stage: Some(stage), ..bundle.clone() }));
            return true;
        }
        let is_assigning = bundle.rollout.as_ref().is_some_and(|rollout| {
            !rollout.is_rollback
                && (rollout.is_in_progress() || rollout.state == State::Done && !rollout.deferred.is_empty())
        });
        if is_assigning && let Some(reason) = self.delivery.withdrawal(bundle) {
            let by = Attribution { actor: stored_text::PROMOTION.into(), reason };
            let mut next = bundle.clone();
            if let Some(failed) = bundle.rollout.as_ref().filter(|rollout| matches!(rollout.state, State::Failed(_))) {
                self.delivery.reject(&mut next, &bundle.goal, failed);
            }
            if let Some(rollout) = &mut next.rollout {
                Arc::make_mut(rollout).state = State::Aborted(by);
            }
            self.delivery.bundles.insert(name.into(), Arc::new(next));
            return true;
        }
        let is_stopped = bundle.is_stage_stopped();
        if bundle.stage.as_ref().is_some_and(|stage| stage.stopped_at.is_some() != is_stopped)
            && let Some(stage) = self.stage_mut(name)
        {
            stage.stopped_at = is_stopped.then(|| stage.candidates.last().map_or(0, |newest| newest.number));
            return true;
        }
        let Some(next) = self.ask_promotion(bundle) else { return false };
        self.promote(name, bundle, next);
        true
    }

    /// Makes a candidate the goal. It replaces the current rollout, but queues behind a rollback.
    pub(super) fn promote(&mut self, name: &str, bundle: &Bundle, candidate: &Candidate) {
        let Some(content) = &candidate.content else { return };
        self.stage_mut(name).into_iter().for_each(|stage| stage.promoted = candidate.number);
        let goal = self.delivery.for_current_targets(bundle, &content.goal, Some(candidate));
        let (wanted, guard, _) = bundle.wanted();
        if goal != *wanted || content.guard != *guard || bundle.stale || bundle.is_withdrawn() {
            self.set_goal(name, CandidateContent { goal, guard: content.guard.clone() }, candidate.commit());
            let mut next = self.delivery.bundle_or_new(name);
            if !next.is_held_back() {
                self.start_queued(&mut next);
                self.delivery.bundles.insert(name.into(), Arc::new(next));
            }
            self.tidy_bundle(name);
        }
        self.link_revision(name);
    }

    /// Adds and removes clusters without a promotion. Otherwise a cluster that is relabelled into an earlier stage would
    /// keep its objects here, and that stage could never prove the commit that releases them.
    pub(super) fn follow_targets(&mut self, name: &str) {
        let Some(bundle) = self.delivery.bundles.get(name).filter(|bundle| !bundle.stale).cloned() else { return };
        if bundle.has_only_inherited_content() {
            let targeted = bundle.goal.iter().filter(|(cluster, _)| bundle.latest_goal().contains_key(cluster));
            let goal = targeted.map(|(cluster, pair)| (*cluster, *pair)).collect();
            self.delivery.bundles.insert(name.into(), Arc::new(Bundle { goal, ..Bundle::clone(&bundle) }));
            return;
        }
        let promoted = bundle.stage.as_ref().and_then(|stage| stage.get(stage.promoted));
        let (wanted, guard, _) = bundle.wanted();
        let goal = self.delivery.for_current_targets(&bundle, wanted, promoted);
        if goal != *wanted {
            let commit = bundle.last_commit().filter(|_| !wanted.is_empty()).or(promoted.map(Candidate::commit));
            self.set_goal(name, CandidateContent { goal, guard: guard.clone() }, commit.unwrap_or_default());
            // Other targets are no reason to start a withdrawn commit again.
            if let Some(withdrawn) = bundle.rollout.as_ref().filter(|_| bundle.is_withdrawn())
                && let Some(rollout) =
                    self.delivery.bundles.get_mut(name).and_then(|next| Arc::make_mut(next).rollout.as_mut())
            {
                Arc::make_mut(rollout).state = withdrawn.state.clone();
            }
            self.link_revision(name);
            self.tidy_bundle(name);
        }
    }

    /// Does what a publish does for other bundles.
    fn set_goal(&mut self, name: &str, CandidateContent { goal, guard }: CandidateContent, commit: &str) {
        let before = self.delivery.bundle_or_new(name);
        let mut policy = before.stage.as_ref().and_then(|stage| stage.policy.clone());
        if let Some(first) = policy.as_mut().filter(|policy| before.assigned.is_empty() && policy.has_built_in_waves())
        {
            *first = Arc::new((**first).clone().without_soak());
        }
        let mut bundle = Bundle { goal, goal_guard: guard, policy, stale: false, ..before.clone() };
        if bundle.releases.is_empty() {
            bundle.guard = bundle.goal_guard.clone();
        }
        bundle.record_release(self.delivery.release_of(&bundle), commit, self.header.at_unix_millis());
        self.delivery.list_goal_in_release(&mut bundle);
        self.delivery.bundles.insert(name.into(), Arc::new(bundle));
        self.handle_new_goal(name, Some(&before), commit, false);
    }

    /// Notes that the newest revision is that of the promoted candidate.
    fn link_revision(&mut self, name: &str) {
        let revision = self.delivery.bundles.get(name).and_then(|bundle| Some(bundle.revisions.newest()?.id));
        if let Some(promoted) = self.stage_mut(name).and_then(|stage| stage.get_mut(stage.promoted)) {
            promoted.revisions.extend(revision);
            promoted.revisions.dedup();
        }
    }
}
