//! Lists the goals that one bundle has had or waits for, and how far each has come.

use std::sync::Arc;

use hub_delivery::facts::{Pairs, unrendered};
use hub_desired::goal::Pair;
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::waves::WaveGroup;
use hub_releases::facts::{Cluster, Standing};
use proto_model::Digest;

use super::bundles::{OldBundle, policy_or_single_wave};
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Eligibility, Outcome, Revision, RolloutRecord, Standings, untried_clusters};

/// One goal of one bundle.
#[derive(Clone)]
pub(super) struct Step<'a> {
    /// Empty if unknown.
    pub(super) commit: &'a str,
    /// A cluster that only Git's head has is unrendered here. Whether this commit targets it takes a backfill to tell.
    pub(super) goal: Pairs,
    pub(super) revision: Option<Digest>,
    pub(super) policy: Arc<RolloutPolicySpec>,
    pub(super) guard: &'a Guard,
    pub(super) reach: Reach<'a>,
    pub(super) standing: Standing,
    /// Set for the goal of the bundle's current rollout, unless that is a rollback.
    pub(super) rollout: Option<&'a Rollout>,
    pub(super) is_force_pushed: bool,
    /// Set for a candidate that the stage before has not proven.
    pub(super) lacks_proof: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach<'a> {
    Waiting,
    /// It has begun, and no wave is known to have passed it.
    FirstWave,
    Group(&'a WaveGroup),
    End,
}

pub(super) struct History<'a> {
    pub(super) old: OldBundle<'a>,
    /// Oldest first.
    pub(super) steps: Vec<Step<'a>>,
    /// The rollback that keeps the bundle from Git's goal, also once it is done.
    pub(super) rollback: Option<&'a Rollout>,
    head: Pairs,
}

impl Step<'_> {
    /// Whether it has completed, and is not withdrawn.
    pub(super) fn is_good(&self) -> bool {
        self.reach == Reach::End && self.standing == Standing::Open
    }
}

impl<'a> History<'a> {
    pub(super) fn of(old: OldBundle<'a>) -> Self {
        let bundle = old.own;
        let rollback = bundle.rollout.as_deref().filter(|last| last.is_rollback && bundle.goals.queued.is_some());
        let head = old.pairs(&Pairs::default(), bundle.goals.latest_goal());
        let mut history = Self { old, steps: Vec::new(), rollback, head };
        history.add_revisions();
        match rollback {
            Some(_) => history.keep_rollback_targets(),
            None => history.end_rollbacks(),
        }
        history.keep_pin_of_former_name();
        history.add_candidates();
        history
    }

    /// The last step that has begun or was refused.
    pub(super) fn last_started(&self) -> Option<usize> {
        self.steps.iter().rposition(|step| step.reach != Reach::Waiting)
    }

    /// The step that has given a cluster this pair. Of several in a row, one that has completed is preferred.
    pub(super) fn step_with(&self, cluster: Cluster, pair: Option<Pair>) -> Option<usize> {
        let has_pair = |index: &usize| self.steps[*index].goal.get(cluster) == pair;
        let started = self.last_started().map_or(0, |last| last + 1);
        let Some(newest) = (0..started).rfind(has_pair) else { return (started..self.steps.len()).find(has_pair) };
        if self.steps[newest].rollout.is_some_and(|rollout| rollout.moved.contains(cluster)) {
            return Some(newest);
        }
        let mut same = (0..=newest).rev().take_while(has_pair);
        let good = same.clone().find(|index| self.steps[*index].is_good());
        good.or_else(|| same.find(|index| self.steps[*index].standing == Standing::Open)).or(Some(newest))
    }

    fn waiting(&self, commit: &'a str, mut goal: Pairs, guard: &'a Guard) -> Step<'a> {
        goal.set(&(self.head.clusters() - goal.clusters()), Some(unrendered()));
        Step {
            commit,
            goal,
            revision: None,
            policy: policy_or_single_wave(self.old.own.goals.wanted().2),
            guard,
            reach: Reach::Waiting,
            standing: Standing::Open,
            rollout: None,
            is_force_pushed: false,
            lacks_proof: false,
        }
    }

    fn add_revisions(&mut self) {
        let (fleet, bundle) = (self.old.fleet, self.old.own);
        let standings = Standings::of(&fleet.delivery_view(), bundle);
        let newest = bundle.past.revisions().newest().map(|revision| revision.id);
        let current = bundle.current_revision().map(|revision| revision.id).filter(|_| self.rollback.is_none());
        let mut walk = fleet.delivery().walk_revisions(bundle);
        let mut goal = self.head.clone();
        while let Some(revision) = walk.step_back() {
            let is_newest = newest == Some(revision.id);
            let is_current = current == Some(revision.id);
            goal = match (is_current, is_newest) {
                (true, _) => self.old.pairs(&goal, bundle.goal()),
                (false, true) => self.old.pairs(&goal, bundle.goals.wanted().0),
                (false, false) => self.old.pairs_by(&goal, |cluster| walk.pair(cluster)),
            };
            // Renames and transfers have added revisions that no commit has asked for.
            let is_removal = is_newest && self.head.is_empty();
            if goal.is_empty() && !is_removal || is_newest && bundle.has_only_inherited_content() {
                continue;
            }
            let mut step = self.waiting(&revision.commit, goal.clone(), &bundle.deletions.guard);
            step.revision = Some(revision.id);
            step.is_force_pushed = revision.is_force_pushed;
            step.policy = bundle.rollout.as_ref().map_or(step.policy, |last| Arc::new(last.policy.clone()));
            (step.reach, step.standing) = self.past_outcome(&standings, revision);
            if is_current {
                let installed = self.before_widening(&step);
                self.steps.push(self.in_force(step));
                self.steps.extend(installed);
            } else if is_newest && !standings.0.contains_key(&revision.id) {
                self.steps.push(self.queued(step));
            } else {
                self.steps.push(step);
            }
        }
        self.steps.reverse();
    }

    fn past_outcome(&self, standings: &Standings, revision: &Revision) -> (Reach<'a>, Standing) {
        let Some(past) = standings.0.get(&revision.id) else { return (Reach::FirstWave, Standing::Aborted) };
        let standing = match (past.is_offered, past.has_failed) {
            (true, _) => Standing::Open,
            _ if past.has_completed || self.is_undone(revision) => Standing::RolledBack,
            (false, true) => Standing::Failed,
            (false, false) => Standing::Aborted,
        };
        (if past.has_completed { Reach::End } else { Reach::FirstWave }, standing)
    }

    /// The rollback that has ended the last rollout. Once it is done, the hub has refused to start Git's goal again.
    pub(super) fn last_rollback(&self) -> Option<RolloutRecord> {
        let bundle = self.old.own;
        let rollout = bundle.rollout.as_deref()?;
        if self.rollback.is_some() {
            return Some(self.old.fleet.rollout_record(bundle, rollout, 0));
        }
        let last = bundle.past.rollouts().back().filter(|last| last.is_rollback && last.state == State::Done)?;
        rollout.state.is_refused().then(|| last.clone())
    }

    /// Whether the last rollback goes back past it.
    fn is_undone(&self, revision: &Revision) -> bool {
        let Some(rollback) = self.last_rollback() else { return false };
        let revisions = self.old.own.past.revisions().iter().rev();
        revisions.take_while(|later| Some(later.id) != rollback.revision).any(|later| later.id == revision.id)
    }

    /// Further clusters have joined the newest revision without making another. Their rollout becomes a release of its own.
    fn before_widening(&self, step: &Step<'a>) -> Option<Step<'a>> {
        let bundle = self.old.own;
        let rollout = bundle.rollout.as_deref().filter(|last| last.revision == step.revision && !last.is_rollback)?;
        let proven = &bundle.proofs.proven;
        let is_widened = rollout.state != State::Done && !proven.is_empty() && proven != bundle.goal();
        (step.is_good() && is_widened && !self.is_unproven()).then(|| {
            let earlier = self.waiting(step.commit, self.old.pairs(&step.goal, proven), step.guard);
            Step { goal: earlier.goal, ..step.clone() }
        })
    }

    fn in_force(&self, mut step: Step<'a>) -> Step<'a> {
        let bundle = self.old.own;
        step.guard = &bundle.goals.guard;
        step.rollout = bundle.rollout.as_deref().filter(|last| last.revision == step.revision && !last.is_rollback);
        step.is_force_pushed |= bundle.current_candidate().is_some_and(|candidate| candidate.is_force_pushed);
        (step.reach, step.standing) = match step.rollout {
            Some(rollout) if rollout.state.is_refused() && step.standing != Standing::Open => {
                (step.reach, step.standing)
            }
            Some(rollout) => outcome_of(rollout),
            None if step.is_good() || bundle.is_at_goal() || bundle.goals.policy().is_none() => {
                (Reach::End, Standing::Open)
            }
            None => (Reach::FirstWave, Standing::Open),
        };
        match step.rollout {
            Some(rollout) if rollout.state != State::Done && !rollout.commit.is_empty() => {
                step.commit = &rollout.commit
            }
            Some(_) => {}
            None => step.policy = policy_or_single_wave(bundle.goals.policy().as_ref()),
        }
        // In the new rules, to finish a stage is to prove a release for the next.
        if step.reach == Reach::End && self.is_unproven() {
            step.reach = Reach::FirstWave;
            if !untried_clusters(bundle).is_empty() {
                step.standing = Standing::Failed;
            }
        }
        step
    }

    /// Whether a later stage waits for proof of the goal in force.
    fn is_unproven(&self) -> bool {
        let is_next = |other: &Arc<Bundle>| other.goals.promoted_from() == Some(self.old.name);
        self.old.own.current_candidate().is_some_and(|candidate| candidate.outcome != Outcome::Proven)
            && self.old.fleet.bundles().values().any(is_next)
    }

    fn queued(&self, step: Step<'a>) -> Step<'a> {
        let bundle = self.old.own;
        let (goal, guard, policy) = bundle.goals.wanted();
        let step = Step { guard, policy: policy_or_single_wave(policy), ..step };
        if self.old.fleet.delivery().is_rejected(bundle, goal) {
            Step { reach: Reach::Waiting, standing: Standing::Aborted, ..step }
        } else {
            Step { reach: Reach::Waiting, standing: Standing::Open, ..step }
        }
    }

    /// A rollback can give a cluster a revision that is otherwise withdrawn, because a person has named it or it has
    /// worked there.
    fn keep_rollback_targets(&mut self) {
        let bundle = self.old.own;
        for (cluster, id) in bundle.goal() {
            let pair = self.old.pair(Some(id));
            let has_pair = |step: &Step<'_>| step.reach != Reach::Waiting && step.goal.get(*cluster) == pair;
            let is_stranded = bundle.has_goal(*cluster) && bundle.assignments.awaits_restore(*cluster);
            if !is_stranded
                && !self.steps.iter().any(|step| step.standing == Standing::Open && has_pair(step))
                && let Some(step) = self.steps.iter_mut().find(|step| has_pair(step))
            {
                (step.reach, step.standing) = (Reach::FirstWave, Standing::Open);
            }
        }
    }

    /// An earlier rollback must not start again for a cluster that it has left alone.
    fn end_rollbacks(&mut self) {
        let bundle = self.old.own;
        for (cluster, id) in bundle.assigned().iter().filter(|(own, _)| !bundle.assignments.awaits_restore(**own)) {
            if let Some(index) = self.step_with(*cluster, self.old.pair(Some(id)))
                && self.steps[index].standing == Standing::RolledBack
            {
                self.steps[index].standing = Standing::Aborted;
            }
        }
    }

    /// Nothing has moved under the new name, because its objects were pinned under the former one.
    fn keep_pin_of_former_name(&mut self) {
        let Some((_, former)) = self.old.names().skip(1).find(|(_, own)| own.goals.pinned().is_some()) else { return };
        let is_new = |step: &&mut Step<'_>| step.revision.is_none_or(|id| former.past.revisions().get(&id).is_none());
        for step in self.steps.iter_mut().rev().take_while(is_new) {
            step.reach = Reach::Waiting;
        }
    }

    fn add_candidates(&mut self) {
        let (delivery, bundle) = (self.old.fleet.delivery(), self.old.own);
        let mut is_head_known = true;
        for candidate in bundle.goals.stage.iter().flat_map(|stage| stage.waiting()) {
            // Without an upstream, the stage before had a defect at this commit. The publish that ends that adds the release.
            is_head_known = candidate.upstream.is_some();
            let (eligibility, _) = delivery.eligibility(bundle, candidate);
            let is_skipped = eligibility == Eligibility::Skipped;
            let Some(content) = candidate.content.as_ref().filter(|_| is_head_known && !is_skipped) else { continue };
            let targeted = |cluster| self.head.get(cluster).and(self.old.pair(content.goal.get(&cluster)));
            let mut step = self.waiting(candidate.commit(), self.old.pairs_by(&self.head, targeted), &content.guard);
            step.lacks_proof = eligibility != Eligibility::Eligible;
            if delivery.is_rejected(bundle, &content.goal) {
                step.standing = Standing::Aborted;
            }
            self.steps.push(step);
        }
        let source = self.old.fleet.sources().get(self.old.name.split('/').next().unwrap_or_default());
        let commit = source.and_then(|source| source.head.as_ref()).map_or("", |head| &head.commit);
        match self.steps.last_mut() {
            Some(last) if last.goal.differences(&self.head).is_empty() => {
                // Git's head has the same content, so the release is still wanted.
                if std::mem::take(&mut last.is_force_pushed) {
                    last.commit = commit;
                }
            }
            _ if is_head_known => self.steps.push(self.waiting(commit, self.head.clone(), bundle.goals.wanted().1)),
            _ => {}
        }
    }
}

fn outcome_of(rollout: &Rollout) -> (Reach<'_>, Standing) {
    let reach = rollout.current.as_ref().map_or(Reach::FirstWave, Reach::Group);
    match rollout.state {
        State::Done => (Reach::End, Standing::Open),
        State::Running | State::Paused(_) => (reach, Standing::Open),
        State::Failed(_) => (reach, Standing::Failed),
        State::Aborted(_) if rollout.is_superseded => (Reach::FirstWave, Standing::Open),
        State::Aborted(_) => (reach, Standing::Aborted),
    }
}
