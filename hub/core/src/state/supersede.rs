//! Decides what a new goal does to the current rollout: continue it, supersede it, or queue behind it. Also starts
//! rollbacks and tracks which content is proven.
//!
//! **Invariant:** content from a rollout that did not complete stays unproven, whichever rollout follows
//! ([`Bundle::unproven`]).
//!
//! **Invariant:** content that no cluster has run starts at the first wave.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use proto_model::{Digest, Health, Sync};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::{Bundle, Fleet, stored_text};
use crate::source::catalog::Guard;
use crate::source::catalog::spec::{OnFailure, RolloutPolicySpec};
use crate::state::command::{Bits, Order, Pair};
use crate::state::rollout::{Rollout, Said, State, Step};

/// A goal from Git that waits for the current rollout to end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Next {
    /// As in [`Bundle::goal`].
    pub goal: OrdMap<u32, u32>,
    pub guard: Guard,
    pub policy: Option<Arc<RolloutPolicySpec>>,
    /// The commit that requested it; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
}

impl Fleet {
    /// Handles a commit that changed a bundle's goal: continues the current rollout, queues the goal, or starts a new
    /// rollout.
    pub(super) fn set_out(&mut self, name: &str, before: Option<&Bundle>, commit: &str) {
        let Some(known) = self.bundles.get(name) else { return };
        let mut bundle = (**known).clone();
        let current = before.and_then(|before| Some((before, before.rollout.as_deref()?)));
        let can_continue = |before: &Bundle, rollout: &Rollout| {
            let is_same = |cluster: u32| before.goal.get(&cluster) == bundle.goal.get(&cluster);
            let is_compatible = before.pinned.is_none() && !rollout.is_back && rollout.moved.0.iter().all(is_same);
            is_compatible && self.skips_no_wave(before, rollout, &bundle) && !self.is_rejected(&bundle, &bundle.goal)
        };
        match current.filter(|(before, rollout)| rollout.is_under_way() || before.pinned.is_some()) {
            Some((before, rollout)) if can_continue(before, rollout) => {
                // No updated cluster's goal changed, so the timers and counts stay valid.
                let (goal, release) = (self.goal_digest(&bundle), self.release_of(&bundle));
                let mut next = Rollout { goal, release, ..rollout.clone() };
                bundle.count_on(&mut next, self.clock_millis);
                let is_changed = changed(before, &bundle).next().is_some();
                if is_changed || release != rollout.release {
                    next.commit = commit.into();
                }
                if is_changed {
                    // Approvals for the current and later waves, and an expedite, were given for different content.
                    next.approved.retain(|wave, _| next.at.as_ref().is_some_and(|at| *wave < at.wave));
                    next.expedited = None;
                }
                bundle.rollout = Some(Arc::new(next));
                bundle.next = None;
            }
            Some((before, rollout)) if before.pinned.is_some() || !(rollout.gives_way() || before.is_stuck()) => {
                let goal = std::mem::replace(&mut bundle.goal, before.goal.clone());
                let guard = std::mem::replace(&mut bundle.goal_guard, before.goal_guard.clone());
                let policy = std::mem::replace(&mut bundle.policy, before.policy.clone());
                bundle.next = Some(Arc::new(Next { goal, guard, policy, commit: commit.into() }));
                // Not during an automatic rollback, whose goal can include failed content for clusters with nothing to
                // return to.
                if before.pinned.is_some() || !rollout.is_back {
                    self.let_join(&mut bundle);
                }
            }
            superseded => {
                if let Some((before, rollout)) = superseded.filter(|(_, one)| matches!(one.state, State::Failed(_))) {
                    self.reject(&mut bundle, &before.goal, rollout);
                }
                self.begin_rollout(&mut bundle, commit);
            }
        }
        self.bundles.insert(name.into(), Arc::new(bundle));
    }

    /// Adds new clusters to the current goal while the goal from Git is queued. A new cluster gets the current pair of
    /// the clusters that share its queued pair. A cluster with its own variables waits, because it is unknown here
    /// whether the older content works with them.
    fn let_join(&self, bundle: &mut Bundle) {
        let Some(next) = bundle.next.clone() else { return };
        let mut current_pairs: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
        for (cluster, wanted) in &next.goal {
            current_pairs.entry(*wanted).or_default().extend(bundle.goal.get(cluster));
        }
        let new = next.goal.iter().filter(|(cluster, _)| !bundle.goal.contains_key(*cluster));
        let same = |pair: &u32| current_pairs.get(pair).filter(|old| old.len() == 1)?.first().copied();
        let new: Vec<(u32, u32)> = new.filter_map(|(cluster, pair)| Some((*cluster, same(pair)?))).collect();
        bundle.goal.extend(new);
        let goal = self.goal_digest(bundle);
        if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.goal != goal) {
            Arc::make_mut(rollout).goal = goal;
        }
    }

    /// Whether the new goal brings no new variant to clusters whose wave has already passed.
    fn skips_no_wave(&self, before: &Bundle, rollout: &Rollout, now: &Bundle) -> bool {
        let mut changed = changed(before, now).peekable();
        if changed.peek().is_none() {
            return true;
        }
        let variant = |pair: u32| self.pairs.pair(pair).map(|pair| pair.variant);
        let known: BTreeSet<u32> = before.goal.values().copied().collect();
        let known: BTreeSet<Digest> = known.into_iter().filter_map(variant).collect();
        let is_known = |pair: u32| variant(pair).is_none_or(|variant| known.contains(&variant));
        !rollout.moved.is_empty() && changed.all(|(cluster, pair)| !rollout.passed.contains(cluster) || is_known(pair))
    }

    /// Starts rolling out the bundle's goal from the first wave of its policy.
    fn begin_rollout(&self, bundle: &mut Bundle, commit: &str) {
        bundle.note_untried();
        self.forget_untried(bundle);
        let number = bundle.rollout.as_ref().map_or(0, |rollout| rollout.number) + 1;
        let release = self.release_of(bundle);
        let has_unproven = bundle.untried.0.iter().any(|cluster| bundle.has_goal(cluster));
        let policy = bundle.policy.as_ref().filter(|_| has_unproven || !bundle.is_at_goal());
        let rollout = policy.map(|policy| {
            let mut rollout = Rollout::new(number, self.goal_digest(bundle), release, (**policy).clone());
            rollout.commit = commit.into();
            // Clusters that were skipped for this release stay skipped.
            let last = bundle.rollout.as_ref().filter(|last| last.release == release && !last.is_back);
            rollout.skipped = last.map(|last| last.skipped.clone()).unwrap_or_default();
            // An unfinished rollout proved nothing, so a rollback must return to what the clusters ran before it.
            let unfinished = bundle.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_back);
            rollout.before = unfinished.map(|last| last.before.clone()).unwrap_or_default();
            bundle.count_on(&mut rollout, self.clock_millis);
            if self.is_rejected(bundle, &bundle.goal) {
                let reason = stored_text::REPEATS_FAILED_CONTENT.to_owned();
                rollout.state = State::Aborted(Said { who: stored_text::HUB.into(), why: reason });
            }
            rollout
        });
        // If every cluster is already at the goal, keep the last rollout for its status.
        if let Some(rollout) = rollout {
            self.write_down(bundle);
            // Content deployed before the bundle had a rollout policy counts as proven.
            if bundle.rollout.is_none() {
                bundle.proved = bundle.assigned.clone();
            }
            bundle.rollout = Some(Arc::new(rollout));
        } else if bundle.policy.is_none() {
            bundle.rollout = None;
        }
        bundle.next = None;
    }

    /// Drops variants from `proven` that no cluster ran successfully, so that new clusters do not get them. This
    /// happens when a rollout completes while all its clusters are offline.
    fn forget_untried(&self, bundle: &mut Bundle) {
        let Some(last) = bundle.rollout.as_ref().filter(|last| last.state == State::Done && !last.is_back) else {
            return;
        };
        let variant = |pair: &u32| self.pairs.pair(*pair).map(|pair| pair.variant);
        let has_goal = |(cluster, pair): &(&u32, &u32)| bundle.assigned.get(*cluster) == Some(*pair);
        let is_healthy = |(cluster, _): &(&u32, &u32)| !last.late.contains_key(*cluster);
        let tried = bundle.proved.iter().filter(has_goal).filter(is_healthy);
        let tried: BTreeSet<Digest> = tried.filter_map(|(_, pair)| variant(pair)).collect();
        let proven = bundle.proved.iter().filter(|(_, pair)| variant(pair).is_some_and(|one| tried.contains(&one)));
        bundle.proved = proven.map(|(cluster, pair)| (*cluster, *pair)).collect();
    }

    /// Starts an automatic rollback or the queued goal, if either is due. Call it after the entry's moves, which were
    /// planned for the previous goal.
    pub(super) fn follow_up(&self, bundle: &mut Bundle) {
        let failed = bundle.rollout.as_ref().filter(|rollout| matches!(rollout.state, State::Failed(_)));
        if failed.is_some_and(|rollout| rollout.policy.on_failure == OnFailure::Rollback && !rollout.is_back) {
            self.turn_back(bundle);
        }
        let allows_next = |rollout: &Arc<Rollout>| {
            (rollout.lets_next_go() || bundle.is_stuck()) && !self.is_still_missed(bundle, rollout)
        };
        let is_over = bundle.rollout.as_ref().is_none_or(allows_next) && bundle.pinned.is_none();
        if let Some(next) = bundle.next.take_if(|_| is_over) {
            let failed = bundle.rollout.clone().filter(|rollout| matches!(rollout.state, State::Failed(_)));
            if let Some(rollout) = failed {
                let failed_goal = bundle.goal.clone();
                self.reject(bundle, &failed_goal, &rollout);
            }
            let Next { goal, guard, policy, commit } = Arc::unwrap_or_clone(next);
            (bundle.goal, bundle.goal_guard, bundle.policy) = (goal, guard, policy);
            bundle.held.clear();
            self.begin_rollout(bundle, &commit);
        }
    }

    /// Whether offline clusters still run rolled-back content while Git offers no fix. The rollback stays active so
    /// that they are rolled back when they reconnect.
    fn is_still_missed(&self, bundle: &Bundle, rollout: &Rollout) -> bool {
        let is_rejected = |next: &Arc<Next>| self.is_rejected(bundle, &next.goal);
        let has_goal = rollout.aside.0.iter().any(|cluster| bundle.assigned.contains_key(&cluster));
        rollout.is_back && has_goal && bundle.next.as_ref().is_some_and(is_rejected)
    }

    /// Rolls each cluster back to its previous content. The goal from Git is queued and not retried automatically.
    fn turn_back(&self, bundle: &mut Bundle) {
        let Some(rollout) = bundle.rollout.clone() else { return };
        let failed_goal = bundle.goal.clone();
        self.reject(bundle, &failed_goal, &rollout);
        let mut goal = bundle.assigned.clone();
        // A cluster with no previous content keeps the failed content until there is a fix.
        let is_in_fleet = |cluster: u32| self.by_number(cluster).is_some_and(|(_, known)| known.leaving.is_none());
        let before = rollout.before.iter().filter(|(cluster, _)| is_in_fleet(**cluster));
        let was_good = |cluster: u32, pair: u32| !bundle.rejected_in.contains(&(cluster, pair));
        let good = before.filter_map(|(cluster, before)| {
            let before = before.filter(|pair| was_good(*cluster, *pair));
            Some((*cluster, before.or_else(|| bundle.proved.get(cluster).copied())?))
        });
        goal.extend(good);
        self.set_back(bundle, goal);
    }

    /// Replaces the goal with an older one and queues the goal from Git.
    pub(super) fn set_back(&self, bundle: &mut Bundle, goal: OrdMap<u32, u32>) {
        let last = bundle.rollout.clone();
        let wanted = Next {
            goal: std::mem::replace(&mut bundle.goal, goal),
            guard: bundle.goal_guard.clone(),
            policy: bundle.policy.clone(),
            commit: last.as_ref().map(|last| last.commit.clone()).unwrap_or_default(),
        };
        bundle.next.get_or_insert_with(|| Arc::new(wanted));
        let Some(last) = last else { return };
        bundle.note_untried();
        self.write_down(bundle);
        let (goal, release) = (self.goal_digest(bundle), self.release_of(bundle));
        let back = Rollout::new(last.number + 1, goal, release, last.policy.clone());
        bundle.rollout = Some(Arc::new(Rollout { is_back: true, commit: bundle.commit_of(&release), ..back }));
    }

    /// The digest that ties an operator's action to the state that was reviewed: the rollout's goal or, for a rollback,
    /// the pairs that clusters would get. The check that those pairs have all their variables ran earlier, possibly on
    /// a replica that is behind.
    #[must_use]
    pub fn subject(&self, bundle: &Bundle, action: &Order) -> Digest {
        match action {
            Order::RollBack { to } => {
                let pairs = bundle.kept(to).map(|release| self.as_of(bundle, release)).unwrap_or_default();
                digest_of(pairs.into_iter().map(|(cluster, pair)| (cluster, Some(pair))))
            }
            _ => bundle.rollout.as_ref().map(|rollout| rollout.goal).unwrap_or_default(),
        }
    }

    fn goal_digest(&self, bundle: &Bundle) -> Digest {
        digest_of(bundle.goal.iter().map(|(cluster, pair)| (*cluster, self.pairs.pair(*pair))))
    }
}

/// The clusters whose goal changed, each with its new pair. Added and removed clusters are left out.
fn changed<'a>(before: &'a Bundle, now: &'a Bundle) -> impl Iterator<Item = (u32, u32)> + 'a {
    let is_changed = |(cluster, pair): &(&u32, &u32)| before.goal.get(*cluster).is_some_and(|old| old != *pair);
    now.goal.iter().filter(is_changed).map(|(cluster, pair)| (*cluster, *pair))
}

/// Equal for the same content in the same clusters.
fn digest_of(goal: impl Iterator<Item = (u32, Option<Pair>)>) -> Digest {
    let mut parts = Vec::with_capacity(goal.size_hint().0 * 68);
    for (cluster, pair) in goal {
        parts.extend(cluster.to_be_bytes());
        parts.extend(pair.iter().flat_map(|pair| pair.variant.0.iter().chain(&pair.variables.0)));
    }
    Digest::of(&parts)
}

impl Bundle {
    /// Updates `proven` after rollout steps were applied.
    pub(super) fn note_ends(&mut self, steps: &[Step]) {
        if steps.contains(&Step::End) {
            self.has_proved_itself();
        }
        if self.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Done) {
            let failed = steps.iter().filter_map(|step| if let Step::Fail(one) = step { Some(one) } else { None });
            failed.for_each(|one| self.has_failed(&one.0));
        }
    }

    /// Marks the goal of a completed rollout as proven. Skipped clusters do not count as having missed it.
    fn has_proved_itself(&mut self) {
        let Some(rollout) = self.rollout.clone() else { return };
        if rollout.is_back && self.pinned.is_none() {
            // An automatic rollback proves nothing for the clusters that it did not update.
            let back = rollout.moved.0.iter().filter_map(|cluster| Some((cluster, *self.goal.get(&cluster)?)));
            self.proved.extend(back);
        } else {
            self.proved = self.goal.clone();
        }
        let open: RoaringBitmap = self.untried.0.iter().filter(|cluster| !self.has_goal(*cluster)).collect();
        if rollout.is_back {
            // The rollback did not wait for clusters that kept their content.
            for cluster in &self.untried.0 - open {
                self.proved.remove(&cluster);
            }
        } else {
            self.untried.0 = open;
        }
        for (cluster, pair) in &self.rejected_in {
            if self.proved.get(cluster) == Some(pair) {
                self.proved.remove(cluster);
            }
        }
        self.has_failed(&rollout.failed.0);
        let missed = self.assigned.keys().copied().filter(|cluster| !self.has_goal(*cluster));
        let missed: RoaringBitmap = missed.filter(|cluster| self.goal.contains_key(cluster)).collect();
        self.missed = Bits(missed - &rollout.skipped.0);
    }

    /// Failed content is not proven, even in a cluster that caught up after the last wave.
    fn has_failed(&mut self, clusters: &RoaringBitmap) {
        for cluster in clusters {
            if self.proved.get(&cluster) == self.assigned.get(&cluster) {
                self.proved.remove(&cluster);
            }
        }
    }

    /// Records the unproven clusters before a rollout is cut short. Its content is proven only in healthy clusters of
    /// the groups that it has passed.
    fn note_untried(&mut self) {
        let unfinished = self.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_back);
        let Some(last) = unfinished.cloned() else { return };
        let unhealthy: RoaringBitmap = last.late.keys().copied().collect();
        self.untried.0 -= &last.moved.0;
        self.untried.0 |= (&last.moved.0 - &last.passed.0) | unhealthy;
    }

    /// Makes a rollout also wait for clusters that already have its goal from an unfinished rollout.
    fn count_on(&self, rollout: &mut Rollout, now_millis: u64) {
        let has_goal = self.untried.0.iter().filter(|cluster| self.has_goal(*cluster));
        let has_goal = has_goal.collect::<RoaringBitmap>() - &rollout.moved.0;
        let last = self.rollout.as_ref().filter(|last| !last.is_back);
        let since = |cluster: u32| last.and_then(|last| last.late.get(&cluster).copied()).unwrap_or(now_millis);
        let (healthy, unhealthy): (Vec<u32>, Vec<u32>) = has_goal.iter().partition(|cluster| self.is_settled(*cluster));
        rollout.late.extend(unhealthy.into_iter().map(|cluster| (cluster, since(cluster))));
        rollout.well.extend(healthy.into_iter().map(|cluster| (cluster, now_millis)));
        if !has_goal.is_disjoint(&rollout.members.0) {
            // They soak as long as the other clusters of the group.
            rollout.well_since = now_millis;
        }
        rollout.moved.0 |= has_goal;
    }

    /// Whether the rollout cannot progress until an operator approves deletions.
    fn is_stuck(&self) -> bool {
        let Some(rollout) = self.rollout.as_ref().filter(|rollout| !rollout.is_back) else { return false };
        let left = ((&rollout.members.0 - &rollout.skipped.0) - &rollout.aside.0) - &rollout.failed.0;
        let mut open = left.iter().filter(|cluster| !self.has_goal(*cluster)).peekable();
        let is_idle = rollout.state == State::Running && rollout.under_way() == 0 && open.peek().is_some();
        is_idle && open.all(|cluster| self.held.contains_key(&cluster))
    }

    /// Clusters that reported their current assignment as Applied and Healthy.
    #[must_use]
    pub fn settled(&self) -> RoaringBitmap {
        self.said(Sync::Applied) & &*self.with_health(Health::Healthy)
    }

    /// Clusters that reported that their current assignment cannot be applied.
    #[must_use]
    pub fn broken(&self) -> RoaringBitmap {
        self.said(Sync::Failed)
    }

    fn said(&self, sync: Sync) -> RoaringBitmap {
        let mut clusters = self.with_sync(sync).into_owned();
        if !clusters.is_empty() {
            clusters -= self.unseen.keys().copied().collect::<RoaringBitmap>();
        }
        clusters
    }

    /// Whether connectivity or time can still affect the rollout. This continues after the last wave, for clusters that
    /// missed their wave or wait for a maintenance window.
    #[must_use]
    pub fn has_news(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            let has_ended = rollout.state == State::Done && rollout.late.is_empty() && rollout.aside.is_empty();
            !has_ended || !self.is_at_goal()
        })
    }

    /// Whether the goal is a rollback target instead of the goal from Git.
    pub(crate) fn goes_back(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.is_back)
    }

    /// The goal, guard and policy from Git, whether active or queued.
    #[must_use]
    pub fn wanted(&self) -> (&OrdMap<u32, u32>, &Guard, Option<&Arc<RolloutPolicySpec>>) {
        match &self.next {
            Some(next) => (&next.goal, &next.guard, next.policy.as_ref()),
            None => (&self.goal, &self.goal_guard, self.policy.as_ref()),
        }
    }
}

impl Rollout {
    /// Whether the rollout is neither done nor aborted.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        matches!(self.state, State::Running | State::Failed(_) | State::Paused(_))
    }

    /// Whether fleet time must advance for this rollout. That includes clusters that catch up after the last wave.
    #[must_use]
    pub fn counts_time(&self) -> bool {
        self.is_under_way() || self.under_way() > 0
    }

    /// Whether a newer goal supersedes this rollout immediately, because it is still in its first wave or is not
    /// progressing.
    #[must_use]
    pub fn gives_way(&self) -> bool {
        let first = self.entered.first().map(|(group, _)| group.wave);
        let is_first = self.entered.iter().all(|(group, _)| Some(group.wave) == first) || self.moved.is_empty();
        !self.is_back && (self.state != State::Running || is_first || self.is_asked())
    }

    /// Whether a queued goal may start. Never while paused, because the operator wants no changes.
    fn lets_next_go(&self) -> bool {
        let is_stuck = matches!(self.state, State::Failed(_)) || self.state == State::Running && self.is_asked();
        !self.is_under_way() || !self.is_back && is_stuck
    }

    /// Whether the current group waits for approval.
    #[must_use]
    pub fn is_asked(&self) -> bool {
        self.at.as_ref().is_some_and(|at| self.waits_for_word(at))
    }
}
