//! What a new goal does to the rollout that is under way.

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

/// What Git wants of a bundle while the rollout under way goes on to its end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Next {
    /// What each cluster should run, as in [`Bundle::goal`].
    pub goal: OrdMap<u32, u32>,
    /// The guard that it brings.
    pub guard: Guard,
    /// How it is to reach the clusters.
    pub policy: Option<Arc<RolloutPolicySpec>>,
    /// The commit that asks for it; empty: that was not kept.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
}

impl Fleet {
    /// A commit gives a bundle another goal than `before`: a rollout begins, goes on with it, or ends first.
    pub(super) fn set_out(&mut self, name: &str, before: Option<&Bundle>, commit: &str) {
        let Some(known) = self.bundles.get(name) else { return };
        let mut bundle = (**known).clone();
        let under_way = before.and_then(|before| Some((before, before.rollout.as_deref()?)));
        let keeps = |before: &Bundle, rollout: &Rollout| {
            let is_same = |cluster: u32| before.goal.get(&cluster) == bundle.goal.get(&cluster);
            let goes_on = before.pinned.is_none() && !rollout.is_back && rollout.moved.0.iter().all(is_same);
            goes_on && self.skips_no_wave(before, rollout, &bundle) && !self.is_rejected(&bundle, &bundle.goal)
        };
        match under_way.filter(|(before, rollout)| rollout.is_under_way() || before.pinned.is_some()) {
            Some((before, rollout)) if keeps(before, rollout) => {
                // Nobody who has it is asked for anything else: its clocks and counts stay.
                let (goal, release) = (self.goal_digest(&bundle), self.release_of(&bundle));
                let mut next = Rollout { goal, release, ..rollout.clone() };
                bundle.count_on(&mut next, self.clock_millis);
                let is_changed = changed(before, &bundle).next().is_some();
                if is_changed || release != rollout.release {
                    next.commit = commit.into();
                }
                if is_changed {
                    // Nobody has agreed to this.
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
                // Among those that go back some keep what failed.
                if before.pinned.is_some() || !rollout.is_back {
                    self.let_join(&mut bundle);
                }
            }
            given_up => {
                if let Some((before, rollout)) = given_up.filter(|(_, one)| matches!(one.state, State::Failed(_))) {
                    self.reject(&mut bundle, &before.goal, rollout);
                }
                self.begin_rollout(&mut bundle, commit);
            }
        }
        self.bundles.insert(name.into(), Arc::new(bundle));
    }

    /// Clusters that joined while an older goal is in force take their place in that, where others that Git wants to be just
    /// like them tell what they run instead. Who has variables of its own waits: whether older content fits them nobody knows here.
    fn let_join(&self, bundle: &mut Bundle) {
        let Some(next) = bundle.next.clone() else { return };
        let mut instead: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
        for (cluster, wanted) in &next.goal {
            instead.entry(*wanted).or_default().extend(bundle.goal.get(cluster));
        }
        let new = next.goal.iter().filter(|(cluster, _)| !bundle.goal.contains_key(*cluster));
        let same = |pair: &u32| instead.get(pair).filter(|old| old.len() == 1)?.first().copied();
        let new: Vec<(u32, u32)> = new.filter_map(|(cluster, pair)| Some((*cluster, same(pair)?))).collect();
        bundle.goal.extend(new);
        let goal = self.goal_digest(bundle);
        if let Some(rollout) = bundle.rollout.as_mut().filter(|rollout| rollout.goal != goal) {
            Arc::make_mut(rollout).goal = goal;
        }
    }

    /// Whether nothing that nobody has tried would come to clusters whose wave has passed.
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

    /// The goal of a bundle, which a commit asked for, sets out by its policy, from the first wave.
    fn begin_rollout(&self, bundle: &mut Bundle, commit: &str) {
        bundle.note_untried();
        self.forget_untried(bundle);
        let number = bundle.rollout.as_ref().map_or(0, |rollout| rollout.number) + 1;
        let release = self.release_of(bundle);
        let waits = bundle.untried.0.iter().any(|cluster| bundle.has_goal(cluster));
        let policy = bundle.policy.as_ref().filter(|_| waits || !bundle.is_at_goal());
        let rollout = policy.map(|policy| {
            let mut rollout = Rollout::new(number, self.goal_digest(bundle), release, (**policy).clone());
            rollout.commit = commit.into();
            // Who was left out of this release still is.
            let last = bundle.rollout.as_ref().filter(|last| last.release == release && !last.is_back);
            rollout.skipped = last.map(|last| last.skipped.clone()).unwrap_or_default();
            // What did not come round has proved nothing: where it got, the way back leads to what was there before it.
            let cut_short = bundle.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_back);
            rollout.before = cut_short.map(|last| last.before.clone()).unwrap_or_default();
            bundle.count_on(&mut rollout, self.clock_millis);
            if self.is_rejected(bundle, &bundle.goal) {
                let why = stored_text::REPEATS_FAILED_CONTENT.to_owned();
                rollout.state = State::Aborted(Said { who: stored_text::HUB.into(), why });
            }
            rollout
        });
        // Where all are there already, the last one still says where it went.
        if let Some(rollout) = rollout {
            self.write_down(bundle);
            // What was there before anybody counted waves has proved itself.
            if bundle.rollout.is_none() {
                bundle.proved = bundle.assigned.clone();
            }
            bundle.rollout = Some(Arc::new(rollout));
        } else if bundle.policy.is_none() {
            bundle.rollout = None;
        }
        bundle.next = None;
    }

    /// A rollout that met nobody has come to its end, and proved nothing: what no cluster was well on is given to no newcomer.
    fn forget_untried(&self, bundle: &mut Bundle) {
        let Some(last) = bundle.rollout.as_ref().filter(|last| last.state == State::Done && !last.is_back) else {
            return;
        };
        let variant = |pair: &u32| self.pairs.pair(*pair).map(|pair| pair.variant);
        let has_it = |(cluster, pair): &(&u32, &u32)| bundle.assigned.get(*cluster) == Some(*pair);
        let is_well = |(cluster, _): &(&u32, &u32)| !last.late.contains_key(*cluster);
        let tried = bundle.proved.iter().filter(has_it).filter(is_well);
        let tried: BTreeSet<Digest> = tried.filter_map(|(_, pair)| variant(pair)).collect();
        let proved = bundle.proved.iter().filter(|(_, pair)| variant(pair).is_some_and(|one| tried.contains(&one)));
        bundle.proved = proved.map(|(cluster, pair)| (*cluster, *pair)).collect();
    }

    /// What waited for the end of a rollout sets out once that is there. Moves that came with the end were made for the
    /// goal before.
    pub(super) fn follow_up(&self, bundle: &mut Bundle) {
        let failed = bundle.rollout.as_ref().filter(|rollout| matches!(rollout.state, State::Failed(_)));
        if failed.is_some_and(|rollout| rollout.policy.on_failure == OnFailure::Rollback && !rollout.is_back) {
            self.turn_back(bundle);
        }
        let lets_go = |rollout: &Arc<Rollout>| {
            (rollout.lets_next_go() || bundle.is_stuck()) && !self.is_still_missed(bundle, rollout)
        };
        let is_over = bundle.rollout.as_ref().is_none_or(lets_go) && bundle.pinned.is_none();
        if let Some(next) = bundle.next.take_if(|_| is_over) {
            let failed = bundle.rollout.clone().filter(|rollout| matches!(rollout.state, State::Failed(_)));
            if let Some(rollout) = failed {
                let brought = bundle.goal.clone();
                self.reject(bundle, &brought, &rollout);
            }
            let Next { goal, guard, policy, commit } = Arc::unwrap_or_clone(next);
            (bundle.goal, bundle.goal_guard, bundle.policy) = (goal, guard, policy);
            bundle.held.clear();
            self.begin_rollout(bundle, &commit);
        }
    }

    /// Whether clusters that are not heard still have what the others were taken back from, and Git asks for nothing else:
    /// they are to go back as well once they are there.
    fn is_still_missed(&self, bundle: &Bundle, rollout: &Rollout) -> bool {
        let is_bad = |next: &Arc<Next>| self.is_rejected(bundle, &next.goal);
        let has_it = rollout.aside.0.iter().any(|cluster| bundle.assigned.contains_key(&cluster));
        rollout.is_back && has_it && bundle.next.as_ref().is_some_and(is_bad)
    }

    /// What failed goes back to what each cluster had. What Git wants waits, and is not tried again by itself.
    fn turn_back(&self, bundle: &mut Bundle) {
        let Some(rollout) = bundle.rollout.clone() else { return };
        let brought = bundle.goal.clone();
        self.reject(bundle, &brought, &rollout);
        let mut goal = bundle.assigned.clone();
        // Who had nothing before has nothing to go back to: what is there stays until a fix comes.
        let stays = |cluster: u32| self.by_number(cluster).is_some_and(|(_, known)| known.leaving.is_none());
        let before = rollout.before.iter().filter(|(cluster, _)| stays(**cluster));
        let was_good = |cluster: u32, pair: u32| !bundle.rejected_in.contains(&(cluster, pair));
        let good = before.filter_map(|(cluster, before)| {
            let before = before.filter(|pair| was_good(*cluster, *pair));
            Some((*cluster, before.or_else(|| bundle.proved.get(cluster).copied())?))
        });
        goal.extend(good);
        self.set_back(bundle, goal);
    }

    /// An older goal takes the place of what Git wants, which waits from now on.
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

    /// Names what an order is about: the goal under way, and where the bundle is to go back, what its clusters would run
    /// then. Whether there are values for that was found out before, maybe by a replica that is behind.
    #[must_use]
    pub fn subject(&self, bundle: &Bundle, order: &Order) -> Digest {
        match order {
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

/// Clusters that had a goal before and have another one now, with that.
fn changed<'a>(before: &'a Bundle, now: &'a Bundle) -> impl Iterator<Item = (u32, u32)> + 'a {
    let is_changed = |(cluster, pair): &(&u32, &u32)| before.goal.get(*cluster).is_some_and(|old| old != *pair);
    now.goal.iter().filter(is_changed).map(|(cluster, pair)| (*cluster, *pair))
}

/// Names a goal: the same for the same content in the same clusters.
fn digest_of(goal: impl Iterator<Item = (u32, Option<Pair>)>) -> Digest {
    let mut parts = Vec::with_capacity(goal.size_hint().0 * 68);
    for (cluster, pair) in goal {
        parts.extend(cluster.to_be_bytes());
        parts.extend(pair.iter().flat_map(|pair| pair.variant.0.iter().chain(&pair.variables.0)));
    }
    Digest::of(&parts)
}

impl Bundle {
    /// What steps that were taken say of what proved itself.
    pub(super) fn note_ends(&mut self, steps: &[Step]) {
        if steps.contains(&Step::End) {
            self.has_proved_itself();
        }
        if self.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Done) {
            let failed = steps.iter().filter_map(|step| if let Step::Fail(one) = step { Some(one) } else { None });
            failed.for_each(|one| self.has_failed(&one.0));
        }
    }

    /// The goal went round. Whom somebody left out of that has missed nothing.
    fn has_proved_itself(&mut self) {
        let Some(rollout) = self.rollout.clone() else { return };
        if rollout.is_back && self.pinned.is_none() {
            // Nobody tried there what was not taken back.
            let back = rollout.moved.0.iter().filter_map(|cluster| Some((cluster, *self.goal.get(&cluster)?)));
            self.proved.extend(back);
        } else {
            self.proved = self.goal.clone();
        }
        let open: RoaringBitmap = self.untried.0.iter().filter(|cluster| !self.has_goal(*cluster)).collect();
        if rollout.is_back {
            // Who was to keep what it had was not waited for.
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

    /// What failed has proved nothing, whoever still has it: also where all waves are done, and somebody follows.
    fn has_failed(&mut self, clusters: &RoaringBitmap) {
        for cluster in clusters {
            if self.proved.get(&cluster) == self.assigned.get(&cluster) {
                self.proved.remove(&cluster);
            }
        }
    }

    /// The rollout under way may end before its time: what it brought has proved itself in the places that it has passed.
    fn note_untried(&mut self) {
        let cut_short = self.rollout.as_ref().filter(|last| last.state != State::Done && !last.is_back);
        let Some(last) = cut_short.cloned() else { return };
        let late: RoaringBitmap = last.late.keys().copied().collect();
        self.untried.0 -= &last.moved.0;
        self.untried.0 |= (&last.moved.0 - &last.passed.0) | late;
    }

    /// A rollout waits for those as well that have what it brings from one that was cut short.
    fn count_on(&self, rollout: &mut Rollout, now_millis: u64) {
        let has_it = self.untried.0.iter().filter(|cluster| self.has_goal(*cluster));
        let has_it = has_it.collect::<RoaringBitmap>() - &rollout.moved.0;
        let last = self.rollout.as_ref().filter(|last| !last.is_back);
        let since = |cluster: u32| last.and_then(|last| last.late.get(&cluster).copied()).unwrap_or(now_millis);
        let (well, late): (Vec<u32>, Vec<u32>) = has_it.iter().partition(|cluster| self.is_settled(*cluster));
        rollout.late.extend(late.into_iter().map(|cluster| (cluster, since(cluster))));
        rollout.well.extend(well.into_iter().map(|cluster| (cluster, now_millis)));
        if !has_it.is_disjoint(&rollout.members.0) {
            // They soak there as long as all others.
            rollout.well_since = now_millis;
        }
        rollout.moved.0 |= has_it;
    }

    /// Whether its rollout stands still until somebody agrees to deletions.
    fn is_stuck(&self) -> bool {
        let Some(rollout) = self.rollout.as_ref().filter(|rollout| !rollout.is_back) else { return false };
        let left = ((&rollout.members.0 - &rollout.skipped.0) - &rollout.aside.0) - &rollout.failed.0;
        let mut open = left.iter().filter(|cluster| !self.has_goal(*cluster)).peekable();
        let stands = rollout.state == State::Running && rollout.under_way() == 0 && open.peek().is_some();
        stands && open.all(|cluster| self.held.contains_key(&cluster))
    }

    /// Clusters that said that what is assigned now is Applied and Healthy.
    #[must_use]
    pub fn settled(&self) -> RoaringBitmap {
        self.said(Sync::Applied) & &*self.with_health(Health::Healthy)
    }

    /// Clusters that said that what is assigned now can't be applied.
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

    /// Whether what is seen beside the log may change something of its rollout: also once all waves are done, for those that
    /// missed theirs, or whose windows are closed.
    #[must_use]
    pub fn has_news(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            let has_ended = rollout.state == State::Done && rollout.late.is_empty() && rollout.aside.is_empty();
            !has_ended || !self.is_at_goal()
        })
    }

    /// Whether its goal is an older one than Git's, which it was taken back to.
    pub(crate) fn goes_back(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.is_back)
    }

    /// What Git wants, whether it has set out or waits.
    #[must_use]
    pub fn wanted(&self) -> (&OrdMap<u32, u32>, &Guard, Option<&Arc<RolloutPolicySpec>>) {
        match &self.next {
            Some(next) => (&next.goal, &next.guard, next.policy.as_ref()),
            None => (&self.goal, &self.goal_guard, self.policy.as_ref()),
        }
    }
}

impl Rollout {
    /// Whether it has an end before it.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        matches!(self.state, State::Running | State::Failed(_) | State::Paused(_))
    }

    /// Whether time changes something of it: also where it is done, and some that missed their wave follow.
    #[must_use]
    pub fn counts_time(&self) -> bool {
        self.is_under_way() || self.under_way() > 0
    }

    /// Whether a newer goal takes its place at once: nothing has proved itself yet, or it does not go on.
    #[must_use]
    pub fn gives_way(&self) -> bool {
        let first = self.entered.first().map(|(place, _)| place.wave);
        let is_first = self.entered.iter().all(|(place, _)| Some(place.wave) == first) || self.moved.is_empty();
        !self.is_back && (self.state != State::Running || is_first || self.is_asked())
    }

    /// Whether a goal that waited for its end sets out now. Whoever paused it wants quiet, and nothing new.
    fn lets_next_go(&self) -> bool {
        let is_stuck = matches!(self.state, State::Failed(_)) || self.state == State::Running && self.is_asked();
        !self.is_under_way() || !self.is_back && is_stuck
    }

    /// Whether the place that it has come to waits for somebody's word.
    #[must_use]
    pub fn is_asked(&self) -> bool {
        self.at.as_ref().is_some_and(|at| self.waits_for_word(at))
    }
}
