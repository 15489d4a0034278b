//! Continues, queues and starts rollouts as `decisions` says, and tracks which content is proven.
//!
//! **Invariant:** content from a rollout that did not complete stays unproven, whichever rollout follows
//! ([`Bundle::unproven`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::feature::Feature;
use hub_desired::goal::{Bits, Pair};
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::{OnFailure, RolloutPolicySpec};
use imbl::ordmap::DiffItem;
use proto_model::{Digest, Health, Sync};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::command::RolloutAction;
use crate::state::delivery::decisions::Succession;
use crate::state::delivery::rollouts::withdrawal::{refused, single_wave};
use crate::state::delivery::{DeliveryHandler, DeliveryView};
use crate::state::rollout::{Rollout, State, Step};
use crate::state::{ApprovalScope, Bundle, Column, Delivery, Effect, Relapses, Turns};

/// A goal from Git that waits for the current rollout to end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueuedGoal {
    /// As in [`Bundle::goal`].
    pub goal: Column<u32>,
    pub guard: Guard,
    pub policy: Option<Arc<RolloutPolicySpec>>,
    /// The commit that requested it; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// Whether it is only another rendering of the goal that it waits behind. From level 12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rerendering: bool,
}

impl Delivery {
    /// Adds new clusters to the current goal while the goal from Git is queued. A new cluster gets the current pair of
    /// the clusters that share its queued pair. A cluster with its own variables waits, because it is unknown here
    /// whether the older content works with them.
    fn add_new_clusters(&self, bundle: &mut Bundle) {
        let Some(next) = bundle.queued.clone().filter(|_| !bundle.has_late_checks) else { return };
        let mut current_pairs: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
        for (cluster, wanted) in &next.goal {
            current_pairs.entry(*wanted).or_default().extend(bundle.goal.get(cluster));
        }
        let new = next
            .goal
            .iter()
            .filter(|(cluster, pair)| !bundle.goal.contains_key(cluster) && !self.is_withheld(Some(*pair)));
        let same = |pair: &u32| current_pairs.get(pair).filter(|old| old.len() == 1)?.first().copied();
        let new: Vec<(u32, u32)> = new.filter_map(|(cluster, pair)| Some((*cluster, same(pair)?))).collect();
        bundle.goal.extend(new);
        let goal = self.goal_digest(bundle);
        if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.goal != goal) {
            Arc::make_mut(rollout).goal = goal;
        }
    }

    /// Whether a commit other than the failed one waits for a rollback to end.
    pub(crate) fn has_waiting_fix(&self, bundle: &Bundle) -> bool {
        let is_queued = || bundle.queued.as_ref().is_some_and(|next| !self.is_rejected(bundle, &next.goal));
        bundle.is_rolling_back() && bundle.pinned.is_none() && (is_queued() || self.next_candidate(bundle).is_some())
    }

    #[must_use]
    pub fn goal_digest(&self, bundle: &Bundle) -> Digest {
        digest_of(bundle.goal.iter().map(|(cluster, pair)| (*cluster, self.pairs.pair(*pair))))
    }
}

impl DeliveryView<'_> {
    pub(in crate::state) fn action_digest(&self, bundle: &Bundle, action: &RolloutAction) -> Digest {
        match action {
            RolloutAction::RollBack { to } => {
                let pairs = self.rollback_target(bundle, to).map(|target| target.pairs).unwrap_or_default();
                digest_of(pairs.into_iter().map(|(cluster, pair)| (cluster, Some(pair))))
            }
            _ => bundle.rollout.as_ref().map(|rollout| rollout.goal).unwrap_or_default(),
        }
    }
}

impl DeliveryHandler<'_> {
    /// Handles a commit that changed a bundle's goal: continues the current rollout, queues the goal, or starts a new
    /// rollout.
    pub(in crate::state::delivery) fn handle_new_goal(
        &mut self,
        name: &str,
        before: Option<&Bundle>,
        commit: &str,
        is_rerendering: bool,
    ) {
        let Some(known) = self.delivery.bundles.get(name) else { return };
        let mut bundle = (**known).clone();
        self.record_revision(&mut bundle, before, commit);
        bundle.follow_new_goal_after_recovery(before);
        self.identify_adopted(&mut bundle);
        let goal = bundle.goal.clone();
        self.extend_withdrawal(&mut bundle, &goal, commit);
        let current = before.and_then(|before| Some((before, before.rollout.as_deref()?)));
        let open = current.filter(|(before, rollout)| {
            rollout.is_in_progress() || before.pinned.is_some() || before.followed_rollback().is_some()
        });
        match open {
            Some((before, rollout)) => match self.ask_succession(before, &bundle) {
                Succession::Continue => self.continue_rollout(&mut bundle, before, rollout, commit),
                Succession::Queue { adds_new_clusters } => {
                    queue_goal(&mut bundle, before, commit, is_rerendering);
                    if adds_new_clusters {
                        self.delivery.add_new_clusters(&mut bundle);
                    }
                }
                Succession::Replace => {
                    // `follow_rendering` has rejected the failed release in both of its forms.
                    if let Some(failed) = rollout.as_failed().filter(|_| !is_rerendering) {
                        self.delivery.reject(&mut bundle, &before.goal, &failed);
                        self.extend_withdrawal(&mut bundle, &goal, commit);
                    }
                    self.begin_rollout(&mut bundle, commit);
                    if is_rerendering {
                        bundle.keep_pause_of(rollout);
                    }
                }
            },
            None => self.begin_rollout(&mut bundle, commit),
        }
        self.delivery.update_exemptions(&mut bundle);
        bundle.update_metric_gates();
        self.follow_added_approvals(&mut bundle, before.and_then(|before| before.wanted().2).map(|policy| &**policy));
        bundle.drop_unused_revisions();
        self.delivery.bundles.insert(name.into(), Arc::new(bundle));
    }

    /// Gives the rollout the new goal. No updated cluster's goal changed, so the timers and counts stay valid.
    fn continue_rollout(&self, bundle: &mut Bundle, before: &Bundle, rollout: &Rollout, commit: &str) {
        let release = self.delivery.release_of(bundle);
        let revision = bundle.revisions.newest().map(|newest| newest.id);
        let mut next = Rollout { goal: self.delivery.goal_digest(bundle), release, revision, ..rollout.clone() };
        next.skipped = self.still_skipped(bundle, rollout);
        next.edit_turns(|turns| {
            turns.ahead.0.clear();
            turns.makes_way = false;
            turns.is_approved_at_head = bundle.turns().is_some_and(|now| now.is_approved_at_head);
        });
        for transfer in bundle.past_transfers.iter_mut().filter(|transfer| Some(transfer.revision) == rollout.revision)
        {
            transfer.revision = revision.unwrap_or(transfer.revision);
        }
        next.prepulls.forget(before.goal.changed_keys(&bundle.goal));
        bundle.adopt_unproven_clusters(&mut next, self.header.clock_millis());
        let is_changed = changed(self.delivery, before, bundle).next().is_some();
        if is_changed || release != rollout.release {
            next.commit = commit.into();
        }
        if is_changed {
            // The approvals that gate the remaining clusters, and an expedite, were given for different content.
            let has_passed = |wave: &u32| next.current.as_ref().is_some_and(|group| *wave < group.wave);
            next.approved.retain(|wave, _| next.approval_scope.is_none() && has_passed(wave));
            next.approvers.clear();
            next.expedited = None;
        }
        bundle.rollout = Some(Arc::new(next));
        bundle.queued = None;
    }

    /// Starts rolling out the bundle's goal from the first wave of its policy.
    pub(super) fn begin_rollout(&self, bundle: &mut Bundle, commit: &str) {
        bundle.record_unproven();
        self.drop_unproven_variants(bundle);
        let revision = bundle.revisions.newest().map(|newest| newest.id);
        let has_unproven = bundle.unproven.0.iter().any(|cluster| bundle.has_goal(cluster));
        // Otherwise a reverted rollout would run through its empty waves, and be recorded as done.
        let replaces_last = self.header.supports(Feature::Guarantees)
            && bundle.rollout.as_ref().is_some_and(|last| match last.is_rollback {
                // The rollback has not taken the content out, but only a retry lifts its block.
                true => self.delivery.is_rejected(bundle, &bundle.goal),
                false => last.state != State::Done && last.revision != revision,
            });
        let is_withdrawn = self.header.supports(Feature::TrackRecords)
            && bundle.policy.is_none()
            && self.delivery.is_rejected(bundle, &bundle.goal);
        let policy = bundle.policy.clone().or_else(|| is_withdrawn.then(single_wave));
        let policy = policy.as_ref().filter(|_| has_unproven || replaces_last || !bundle.is_at_goal());
        let rollout = policy.map(|policy| self.rollout_after_last(bundle, policy, commit));
        let is_blocked = rollout.as_ref().is_some_and(|rollout| rollout.state != State::Running);
        // If every cluster is already at the goal, keep the last rollout for its status.
        if let Some(rollout) = rollout {
            self.archive_rollout(bundle);
            if bundle.rollout.is_none() {
                self.prove_assigned(bundle);
                if rollout.turns.is_some() {
                    bundle.record_failures_without_waves();
                }
            }
            bundle.rollout = Some(Arc::new(rollout));
            self.delivery.update_exemptions(bundle);
        } else {
            bundle.rollout.take_if(|_| bundle.policy.is_none() && !is_withdrawn);
            if let Some(id) = revision.filter(|_| !is_withdrawn) {
                bundle.record_approvals(id, None);
                bundle.mark_completed(id);
            }
        }
        if !is_blocked {
            bundle.unrestored.clear();
        }
        bundle.queued = None;
        if is_blocked {
            self.delivery.record_wanted_withdrawal(bundle);
        }
    }

    /// A rollout of the bundle's goal, with what it takes over from the last one.
    fn rollout_after_last(&self, bundle: &Bundle, policy: &RolloutPolicySpec, commit: &str) -> Rollout {
        let number = bundle.rollout.as_ref().map_or(0, |rollout| rollout.number) + 1;
        let mut rollout = self.new_rollout(bundle, number, policy.clone());
        rollout.revision = bundle.revisions.newest().map(|newest| newest.id);
        rollout.catch_ups = bundle.rollout.as_ref().map(|last| last.catch_ups.clone()).unwrap_or_default();
        rollout.commit = commit.into();
        rollout.changed_overrides = self.overrides_to_cover(bundle, commit);
        // Clusters that were skipped for this release stay skipped.
        let last = bundle.rollout.as_ref().filter(|last| last.release == rollout.release && !last.is_rollback);
        rollout.skipped = last.map(|last| self.still_skipped(bundle, last)).unwrap_or_default();
        // An unfinished rollout proved nothing, so a rollback must return to what the clusters ran before it.
        let unfinished = bundle.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_rollback);
        rollout.previous_pairs = unfinished.map(|last| last.previous_pairs.clone()).unwrap_or_default();
        if let Some(last) = unfinished.and_then(|last| last.turns.as_ref()) {
            rollout.edit_turns(|turns| {
                turns.is_postponed = last.is_postponed;
                turns.has_used_window = last.has_used_window;
            });
        }
        rollout.edit_turns(|turns| turns.dropped = bundle.dropped_clusters());
        bundle.adopt_unproven_clusters(&mut rollout, self.header.clock_millis());
        unfinished.into_iter().for_each(|last| rollout.keep_canaries_of(last));
        if self.delivery.is_rejected(bundle, &bundle.goal) {
            rollout.state = refused();
        }
        rollout
    }

    /// From level 10, a skip ends when the cluster's variables change, as it does with new content.
    fn still_skipped(&self, bundle: &Bundle, last: &Rollout) -> Bits {
        let revision = last.revision.filter(|_| self.header.supports(Feature::Guarantees) && !last.skipped.is_empty());
        let Some(goal) = revision.and_then(|id| self.delivery.goal_at(bundle, &id)) else {
            return last.skipped.clone();
        };
        let is_same = |cluster: &u32| goal.get(cluster).map(|(pair, _)| *pair) == self.delivery.goal(bundle, *cluster);
        Bits(last.skipped.0.iter().filter(is_same).collect())
    }

    /// Starts a stage's rollout again after it has ended untried. A cluster that merely caught up or recovered would
    /// prove the commit without a soak.
    pub(super) fn restart_untried(&self, bundle: &mut Bundle) {
        let Some(last) = bundle.rollout.clone() else { return };
        bundle.unproven.0 |= last.without_exempt(&last.moved.0);
        self.begin_rollout(bundle, &last.commit);
    }

    /// Content deployed before the bundle had a rollout policy counts as proven, unless a hub recovery found it.
    fn prove_assigned(&self, bundle: &mut Bundle) {
        if !self.header.supports(Feature::Guarantees) {
            bundle.proven = bundle.assigned.clone();
            return;
        }
        let trusted = bundle.assigned.iter().filter(|(cluster, _)| !bundle.unproven.contains(**cluster));
        let trusted: Column<u32> = trusted.map(|(cluster, pair)| (*cluster, *pair)).collect();
        // A renamed bundle keeps the proofs that it has inherited.
        if trusted.iter().any(|(cluster, pair)| bundle.proven.get(cluster) != Some(pair)) {
            bundle.proven = trusted;
        }
    }

    /// A rollout of the bundle's goal.
    pub(in crate::state::delivery) fn new_rollout(
        &self,
        bundle: &Bundle,
        number: u64,
        policy: RolloutPolicySpec,
    ) -> Rollout {
        let relapses = self.header.supports(Feature::Relapses).then(Relapses::default);
        let approval_scope = self.header.supports(Feature::Guarantees).then(ApprovalScope::default);
        Rollout {
            relapses,
            approval_scope,
            turns: self.header.supports(Feature::TrackRecords).then(Turns::default),
            application: bundle.application_for_next_rollout(),
            ..Rollout::new(number, self.delivery.goal_digest(bundle), self.delivery.release_of(bundle), policy)
        }
    }

    /// Drops variants from `proven` that no cluster ran successfully, so that new clusters do not get them. This
    /// happens when a rollout completes while all its clusters are offline.
    fn drop_unproven_variants(&self, bundle: &mut Bundle) {
        let Some(last) = bundle.rollout.as_ref().filter(|last| last.state == State::Done && !last.is_rollback) else {
            return;
        };
        // The proofs of an inherited rollout are from the bundle's former name.
        if last.approval_scope.is_some() && last.entered.is_empty() {
            return;
        }
        let variant = |pair: &u32| self.delivery.pairs.pair(*pair).map(|pair| pair.variant);
        let has_goal = |(cluster, pair): &(&u32, &u32)| bundle.assigned.get(cluster) == Some(*pair);
        let is_healthy = |(cluster, _): &(&u32, &u32)| {
            !last.unhealthy.contains_key(cluster) && !self.membership.is_observing(**cluster)
        };
        let mut untried = self.delivery.pairs.variants(bundle.proven.values().copied());
        for entry in bundle.proven.iter().filter(has_goal) {
            if untried.is_empty() {
                break;
            }
            if let Some(own) = variant(entry.1).filter(|own| untried.contains(own) && is_healthy(&entry)) {
                untried.remove(&own);
            }
        }
        if !untried.is_empty() {
            let proven =
                bundle.proven.iter().filter(|(_, pair)| variant(pair).is_some_and(|one| !untried.contains(&one)));
            bundle.proven = proven.map(|(cluster, pair)| (*cluster, *pair)).collect();
        }
        // The same holds for variables.
        let has_evidence =
            last.without_exempt(&last.moved.0).iter().any(|cluster| !last.unhealthy.contains_key(&cluster));
        if last.approval_scope.is_some() && !has_evidence {
            for cluster in last.without_exempt(&bundle.missed.0) {
                bundle.proven.remove(&cluster);
            }
        }
    }

    /// Starts an automatic rollback or the queued goal, if either is due. Call it after the entry's moves, which were
    /// planned for the previous goal.
    pub(in crate::state::delivery) fn start_next_rollout(&mut self, bundle: &mut Bundle) {
        if let Some(stage) = self.stage_with_progress(bundle) {
            bundle.stage = Some(stage);
        }
        if bundle.may_roll_back() {
            self.roll_back_failed(bundle);
        }
        self.extend_withdrawal_to_queue(bundle);
        if bundle.queued.is_some() && self.ask_to_start_queued(bundle) {
            self.start_queued(bundle);
        }
    }

    /// Replaces the current rollout with one of the queued goal, if there is one.
    pub(in crate::state::delivery) fn start_queued(&self, bundle: &mut Bundle) {
        if let Some(next) = bundle.queued.take() {
            if let Some(rollout) = bundle.rollout.as_deref().and_then(Rollout::as_failed) {
                let failed_goal = bundle.goal.clone();
                self.delivery.reject(bundle, &failed_goal, &rollout);
            }
            self.extend_withdrawal(bundle, &next.goal, &next.commit);
            let QueuedGoal { goal, guard, policy, commit, .. } = Arc::unwrap_or_clone(next);
            (bundle.goal, bundle.goal_guard, bundle.policy) = (goal, guard, policy);
            bundle.held.clear();
            self.begin_rollout(bundle, &commit);
        }
    }
}

/// Moves the new goal to the queue, and puts the one of `before` back in force.
fn queue_goal(bundle: &mut Bundle, before: &Bundle, commit: &str, is_rerendering: bool) {
    let goal = std::mem::replace(&mut bundle.goal, before.goal.clone());
    let guard = std::mem::replace(&mut bundle.goal_guard, before.goal_guard.clone());
    let policy = std::mem::replace(&mut bundle.policy, before.policy.clone());
    // A cluster that joins changes nothing for the others.
    let is_rerendering = match &before.queued {
        Some(earlier) => {
            let only_joins = || earlier.goal.changed_keys(&goal).all(|cluster| !earlier.goal.contains_key(&cluster));
            earlier.is_rerendering && (is_rerendering || only_joins())
        }
        None => is_rerendering,
    };
    bundle.queued = Some(Arc::new(QueuedGoal { goal, guard, policy, commit: commit.into(), is_rerendering }));
}

/// The clusters whose goal changed, each with its new pair. Added and removed clusters are left out, and so are
/// withheld goals, unless they are pending, and the first values of a joining cluster.
pub(in crate::state::delivery) fn changed<'a>(
    delivery: &'a Delivery,
    before: &'a Bundle,
    now: &'a Bundle,
) -> impl Iterator<Item = (u32, u32)> + 'a {
    let lacks_value = |pair: &u32| delivery.is_withheld(Some(pair)) && !delivery.is_pending(Some(pair));
    before.goal.diff(&now.goal).filter_map(move |change| {
        let DiffItem::Update { old: (cluster, old), new: (_, pair) } = change else { return None };
        let is_joining = lacks_value(old) && !before.assigned.contains_key(cluster);
        (!lacks_value(pair) && !is_joining).then_some((*cluster, *pair))
    })
}

/// Equal for the same content in the same clusters.
pub(in crate::state::delivery) fn digest_of(goal: impl Iterator<Item = (u32, Option<Pair>)>) -> Digest {
    let mut parts = Vec::with_capacity(goal.size_hint().0 * 68);
    for (cluster, pair) in goal {
        parts.extend(cluster.to_be_bytes());
        if let Some(Pair { variant, variables }) = pair {
            parts.extend_from_slice(&variant.0);
            parts.extend_from_slice(&variables.0);
        }
    }
    Digest::of(&parts)
}

impl Bundle {
    /// Pauses the new rollout if the one that it replaces was paused.
    fn keep_pause_of(&mut self, last: &Rollout) {
        let running = self.rollout.as_mut().filter(|rollout| rollout.state == State::Running);
        if let (Some(rollout), State::Paused(_)) = (running, &last.state) {
            Arc::make_mut(rollout).state = last.state.clone();
        }
    }

    /// Updates `proven` after rollout steps were applied.
    pub(in crate::state::delivery) fn update_proven(&mut self, steps: &[Step]) {
        if steps.contains(&Step::End) {
            self.mark_goal_proven();
        }
        if self.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Done) {
            let failed = steps.iter().filter_map(|step| if let Step::Fail(one) = step { Some(one) } else { None });
            failed.for_each(|one| self.unmark_proven(&one.0));
        }
    }

    /// Marks the goal of a completed rollout as proven. Skipped clusters do not count as having missed it.
    fn mark_goal_proven(&mut self) {
        let Some(rollout) = self.rollout.clone() else { return };
        if rollout.is_rollback && self.pinned.is_none() {
            // An automatic rollback proves nothing for the clusters that it did not update.
            let back = rollout.moved.0.iter().filter_map(|cluster| Some((cluster, *self.goal.get(&cluster)?)));
            // From level 9, a cluster can return to content that was only Healthy there.
            let (proven, unproven): (Vec<_>, Vec<_>) =
                back.partition(|(cluster, pair)| match self.proven.get(cluster) {
                    Some(proven) => proven == pair || rollout.turns.is_none(),
                    None => self.revisions.is_empty(),
                });
            self.proven.extend(proven);
            self.unproven.0.extend(unproven.into_iter().map(|(cluster, _)| cluster));
        } else {
            let earlier = std::mem::replace(&mut self.proven, self.goal.clone());
            let is_completed = self.revisions.completed().any(|revision| Some(revision.id) == rollout.revision);
            if rollout.is_rollback && rollout.approval_scope.is_some() && !is_completed {
                // A rollback has no soak, so it cannot prove a revision whose own rollout was cut short.
                self.unproven.0 |= earlier.changed_keys(&self.goal).collect::<RoaringBitmap>() & &rollout.moved.0;
            }
        }
        let has_succeeded = rollout.failed.is_empty() || !rollout.moved.0.is_subset(&rollout.failed.0);
        if let Some(id) = self.current_revision().map(|revision| revision.id)
            && has_succeeded
            && !rollout.is_rollback
        {
            self.record_approvals(id, Some(&rollout));
            self.mark_completed(id);
            self.withdrawal = None;
        }
        let open: RoaringBitmap = self.unproven.0.iter().filter(|cluster| !self.has_goal(*cluster)).collect();
        if rollout.is_rollback {
            // The rollback did not wait for clusters that kept their content.
            for cluster in &self.unproven.0 - open {
                self.proven.remove(&cluster);
            }
        } else {
            self.unproven.0 = open;
        }
        for (cluster, pair) in &self.rejected_in {
            if self.proven.get(cluster) == Some(pair) {
                self.proven.remove(cluster);
            }
        }
        self.unmark_proven(&rollout.failed.0);
        if rollout.is_rollback {
            for cluster in self.track_record.failed_on(&self.proven) {
                self.proven.remove(&cluster);
            }
        }
        self.drop_needless_last_good();
        let missed = self.assigned.keys().copied().filter(|cluster| !self.has_goal(*cluster));
        let missed: RoaringBitmap =
            missed.filter(|cluster| self.goal.contains_key(cluster) && !rollout.is_ahead(*cluster)).collect();
        self.missed = Bits(missed - &rollout.skipped.0);
    }

    /// Failed content is not proven, even in a cluster that caught up after the last wave.
    fn unmark_proven(&mut self, clusters: &RoaringBitmap) {
        for cluster in clusters {
            if self.proven.get(&cluster) == self.assigned.get(&cluster) {
                self.proven.remove(&cluster);
            }
        }
    }

    /// Records the unproven clusters before a rollout is cut short. Its content is proven only in healthy clusters of
    /// the groups that it has passed.
    pub(super) fn record_unproven(&mut self) {
        let unfinished = self.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_rollback);
        let Some(last) = unfinished.cloned() else { return };
        let unhealthy: RoaringBitmap = last.unhealthy.keys().copied().collect();
        self.unproven.0 -= &last.moved.0;
        self.unproven.0 |= (&last.moved.0 - &last.passed.0) | unhealthy;
    }

    /// Makes a rollout also wait for clusters that already have its goal from an unfinished rollout.
    pub(in crate::state::delivery) fn adopt_unproven_clusters(&self, rollout: &mut Rollout, now_millis: u64) {
        let has_goal = self.unproven.0.iter().filter(|cluster| self.has_goal(*cluster));
        let has_goal = has_goal.collect::<RoaringBitmap>() - &rollout.moved.0;
        let last = self.rollout.as_ref().filter(|last| !last.is_rollback);
        let since = |cluster: u32| last.and_then(|last| last.unhealthy.get(&cluster).copied()).unwrap_or(now_millis);
        let (healthy, unhealthy): (Vec<u32>, Vec<u32>) = has_goal.iter().partition(|cluster| self.is_passing(*cluster));
        rollout.unhealthy.extend(unhealthy.into_iter().map(|cluster| (cluster, since(cluster))));
        rollout.healthy_since.extend(healthy.into_iter().map(|cluster| (cluster, now_millis)));
        if !has_goal.is_disjoint(&rollout.members.0) {
            // They soak as long as the other clusters of the group.
            rollout.soak_start = now_millis;
        }
        if let Some(relapses) = &mut rollout.relapses {
            let breaking = self.with_effect(|effect| *effect == Effect::Breaks);
            let crashing = ((&self.crashing.0 & &self.installed.0) | breaking) & &has_goal;
            crashing.iter().for_each(|cluster| relapses.record_crashing(cluster, true, now_millis));
        }
        if rollout.approval_scope.is_some() {
            // What these clusters ran before is forgotten, so an automatic rollback gives them the proven revision.
            for cluster in &has_goal & &self.discovered.0 {
                rollout.previous_pairs.get_or_insert(cluster, None);
            }
        }
        rollout.soaks.judged.0.extend(has_goal.iter().filter(|cluster| self.verdicts.of(*cluster).is_some()));
        rollout.moved.0 |= has_goal;
    }

    /// Whether the rollout cannot progress until an operator acts, a freeze ends, an image is fixed or a cluster returns.
    pub(in crate::state::delivery) fn is_held_up(&self) -> bool {
        let Some(rollout) = self.rollout.as_ref().filter(|rollout| !rollout.is_rollback) else { return false };
        if self.is_stalled() {
            return true;
        }
        let left = ((&rollout.members.0 - &rollout.skipped.0) - &rollout.deferred.0) - &rollout.failed.0;
        let mut open = left.iter().filter(|cluster| !self.has_goal(*cluster)).peekable();
        let is_idle = rollout.state == State::Running && rollout.in_flight() == 0 && open.peek().is_some();
        // A stage keeps its commit and approvals through a freeze.
        let is_frozen = |cluster: u32| self.stage.is_none() && self.is_frozen(cluster);
        let lacks_image = |cluster: u32| rollout.prepulls.problem(cluster).is_some();
        is_idle && open.all(|cluster| self.held.contains_key(&cluster) || is_frozen(cluster) || lacks_image(cluster))
    }

    /// Whether the rollout waits for something that a newer commit may bring, or need not wait for.
    pub(in crate::state::delivery) fn is_stalled(&self) -> bool {
        self.makes_way() && self.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running)
            || self.may_be_rolled_back()
            || self.awaits_only_absent_clusters()
            || self.awaits_evidence()
            || self.awaits_other_bundle()
            || self.awaits_passed_gate()
    }

    /// Whether no cluster has tried the goal, and all that could are offline or suspended. From level 10.
    pub(in crate::state::delivery) fn awaits_only_absent_clusters(&self) -> bool {
        let Some(rollout) = self.rollout.as_ref().filter(|rollout| rollout.approval_scope.is_some()) else {
            return false;
        };
        let is_idle = rollout.state == State::Running && !rollout.is_awaiting_approval() && rollout.moved.is_empty();
        is_idle
            && !rollout.members.0.is_disjoint(&rollout.deferred.0)
            && (&rollout.members.0 - &rollout.deferred.0).iter().all(|cluster| self.has_goal(cluster))
    }

    /// Clusters that reported their current assignment as Applied and Healthy.
    #[must_use]
    pub fn settled(&self) -> RoaringBitmap {
        self.confirmed_with_sync(Sync::Applied) & &*self.with_health(Health::Healthy)
    }

    /// Clusters that reported that their current assignment cannot be applied.
    #[must_use]
    pub fn apply_failed(&self) -> RoaringBitmap {
        self.confirmed_with_sync(Sync::Failed)
    }

    pub(super) fn confirmed_with_sync(&self, sync: Sync) -> RoaringBitmap {
        let mut clusters = self.with_sync(sync).into_owned();
        if !clusters.is_empty() {
            clusters -= self.unconfirmed.keys().copied().collect::<RoaringBitmap>();
        }
        clusters
    }

    /// Whether connectivity or time can still affect the rollout. This continues after the last wave, for clusters that
    /// missed their wave or wait for a maintenance window.
    #[must_use]
    pub fn rollout_needs_monitoring(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            let has_ended = rollout.state == State::Done && rollout.unhealthy.is_empty() && rollout.deferred.is_empty();
            !has_ended || !self.is_at_goal()
        })
    }

    /// Whether the goal is a rollback target instead of the goal from Git.
    pub fn is_rolling_back(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.is_rollback)
    }

    /// The goal, guard and policy from Git, whether active or queued. In a later stage, those that were promoted last.
    #[must_use]
    pub fn wanted(&self) -> (&Column<u32>, &Guard, Option<&Arc<RolloutPolicySpec>>) {
        match &self.queued {
            Some(next) => (&next.goal, &next.guard, next.policy.as_ref()),
            None => (&self.goal, &self.goal_guard, self.policy.as_ref()),
        }
    }
}

impl Rollout {
    /// Whether the rollout is neither done nor aborted.
    #[must_use]
    pub fn is_in_progress(&self) -> bool {
        matches!(self.state, State::Running | State::Failed(_) | State::Paused(_))
    }

    /// A copy in the state `Failed`, if it has failed. From level 11, that includes one that is over its failure budget but
    /// paused, or that the planner has yet to stop.
    pub(super) fn as_failed(&self) -> Option<Self> {
        let failures = (&self.failed.0 - &self.accepted_failures.0 - &self.skipped.0).intersection_len(&self.members.0);
        let is_strict = self.policy.on_failure != OnFailure::Continue && !self.skips_gates();
        let is_over_budget = is_strict && failures > self.policy.failure_budget.of(self.members.0.len());
        let has_failed = is_over_budget || failures > 0 && self.gate_failure().is_some();
        match self.state {
            State::Failed(_) => Some(self.clone()),
            State::Paused(_) | State::Running if has_failed && self.turns.is_some() => {
                Some(Self { state: State::Failed(self.current.clone()?), ..self.clone() })
            }
            _ => None,
        }
    }

    /// Whether fleet time must advance for this rollout. That includes clusters that catch up after the last wave.
    #[must_use]
    pub(crate) fn needs_clock(&self) -> bool {
        self.is_in_progress() || self.in_flight() > 0 || self.catch_up_deadlines().next().is_some()
    }

    pub(crate) fn is_in_first_wave(&self) -> bool {
        let first = self.entered.first().map(|(group, _)| group.wave);
        self.entered.iter().all(|(group, _)| Some(group.wave) == first)
    }
}
