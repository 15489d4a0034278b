//! The choices that a command leaves open. The leader makes them, and the log entry has its answers.
//!
//! | question | answers |
//! |---|---|
//! | What does a new goal do to the running rollout? | continue it, queue behind it, or replace it |
//! | Does the queued goal start now? | replace the rollout |
//! | Does a stage take a candidate? | promote it |
//! | Does a release start again, because a bundle that it failed with has a fix? | restart it |
//! | Does a rollback start, and to what? | each cluster's target |
//! | Does a recovered hub go on with a rollout? | pause it, or continue it |
//!
//! The leader applies an entry to a copy of its state, answers each question by [`CurrentRules`], and appends the answers.
//! Replicas read those instead of the rules, so a change to the rules needs no fleet level. Entries of the levels
//! below 12 have no answers, and `legacy` has the rules that they were written for.
//!
//! **Invariant:** an answer holds only for the state that it was made on. An entry is refused at any other revision, so no
//! decision overtakes an abort or a freeze.

mod answers;
pub(super) mod outside_wave;
mod promotion;
mod recovery;
mod restart;
mod rollback_plan;
mod rollbacks;
mod standing;
mod succession;
pub(super) mod target;

use std::sync::Arc;

pub(in crate::state) use answers::Answers;
pub use answers::{Answer, Decision};
use hub_desired::feature::Feature;
use imbl::OrdMap;
use proto_model::Digest;
pub use rollback_plan::Rollback;
pub(super) use rollback_plan::{RollbackPlan, changes_to};

use super::legacy::OldRules;
use super::{DeliveryHandler, DeliveryView};
use crate::state::delivery::rollouts::joint_failures;
use crate::state::delivery::rollouts::rollback::may_roll_back;
use crate::state::delivery::rollouts::supersede::start_next_rollout;
use crate::state::delivery::tidy_bundle;
use crate::state::rollout::State;
use crate::state::{Bundle, Candidate, ClusterId, PairId, Revision, RollbackTarget};

/// What a new goal does to a rollout that is in progress, pinned, or follows another bundle's rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Succession {
    Continue,
    Queue {
        /// Whether new clusters get what their peers have in the running rollout.
        adds_new_clusters: bool,
    },
    Replace,
}

pub(super) trait Rules {
    /// `now` has the new goal, and `before` the previous one.
    fn succession(&self, view: &DeliveryView<'_>, before: &Bundle, now: &Bundle) -> Succession;

    fn starts_queued_goal(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> bool;

    /// The number of the candidate that a stage takes now.
    fn promotion(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<u64>;

    /// The bundle's rollout has failed, and its content is withdrawn.
    fn automatic_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<RollbackPlan>;

    /// The revision that an operator's rollback goes to unless another is named.
    fn default_rollback<'a>(&self, view: &DeliveryView<'a>, bundle: &'a Bundle) -> Option<&'a Revision>;

    /// `None` if the revision or release is not retained.
    fn manual_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle, to: &Digest) -> Option<RollbackTarget>;

    /// How a dependent gives up its part of the commits that its dependency is rolling back.
    fn dependent_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle, dependency: &Bundle)
    -> Option<RollbackPlan>;

    /// Whether a dependency fails in a cluster with its dependent, which comes second. It decides what is stored.
    fn fails_with(&self, view: &DeliveryView<'_>, bundles: [&Bundle; 2], cluster: ClusterId) -> bool;

    /// Whether a withdrawal names the dependency that it failed with, in place of a `JointFailure`.
    fn links_withdrawals(&self) -> bool;

    /// Whether a stage's withdrawal outlasts the clusters in which the release failed. It decides what is stored.
    fn passes_withdrawals_on(&self) -> bool;

    /// The index of the bundle's last change in a pair that the cluster had before its assignment.
    fn index_of_way_back(
        &self,
        view: &DeliveryView<'_>,
        bundle: &Bundle,
        cluster: ClusterId,
        pair: PairId,
    ) -> Option<usize>;
}

struct CurrentRules;

impl Rules for CurrentRules {
    fn succession(&self, view: &DeliveryView<'_>, before: &Bundle, now: &Bundle) -> Succession {
        succession::for_new_goal(view.delivery, before, now)
    }

    fn starts_queued_goal(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> bool {
        succession::starts_queued_goal(view.delivery, bundle)
    }

    fn promotion(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<u64> {
        promotion::next(view.delivery, bundle)
    }

    fn automatic_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle) -> Option<RollbackPlan> {
        rollbacks::automatic(view, bundle)
    }

    fn default_rollback<'a>(&self, view: &DeliveryView<'a>, bundle: &'a Bundle) -> Option<&'a Revision> {
        rollbacks::default_ceiling(view, bundle)
    }

    fn manual_rollback(&self, view: &DeliveryView<'_>, bundle: &Bundle, to: &Digest) -> Option<RollbackTarget> {
        rollbacks::manual(view, bundle, to)
    }

    fn dependent_rollback(
        &self,
        view: &DeliveryView<'_>,
        bundle: &Bundle,
        dependency: &Bundle,
    ) -> Option<RollbackPlan> {
        rollbacks::dependent(view, bundle, dependency)
    }

    fn fails_with(&self, view: &DeliveryView<'_>, bundles: [&Bundle; 2], cluster: ClusterId) -> bool {
        view.answers_for(bundles, cluster)
    }

    fn links_withdrawals(&self) -> bool {
        false
    }

    fn passes_withdrawals_on(&self) -> bool {
        true
    }

    /// A restored hub may have no revision for the pair, which is then taken to lack only the assignment's last change.
    fn index_of_way_back(
        &self,
        view: &DeliveryView<'_>,
        bundle: &Bundle,
        cluster: ClusterId,
        pair: PairId,
    ) -> Option<usize> {
        let index = |pair: PairId| view.index_of_pair(bundle, cluster, pair);
        index(pair).or_else(|| index(*bundle.assignments.pairs.get(&cluster)?)?.checked_sub(1))
    }
}

impl DeliveryView<'_> {
    pub(super) fn logs_decisions(&self) -> bool {
        self.header.supports(Feature::Decisions)
    }

    pub(super) fn rules(&self) -> &'static dyn Rules {
        if self.logs_decisions() { &CurrentRules } else { &OldRules }
    }

    /// The bundles that have changed since `reviewed`, and for which the rules may have a new answer.
    pub(in crate::state) fn bundles_to_review(&self, reviewed: &OrdMap<String, Arc<Bundle>>) -> Vec<String> {
        // A cluster that reports what the backup says changes no bundle, but can still pause a rollout.
        if !self.logs_decisions() || reviewed.ptr_eq(&self.delivery.bundles) && self.recovery.pending().is_none() {
            return Vec::new();
        }
        let mut due = Vec::new();
        for (name, bundle) in &self.delivery.bundles {
            let is_changed = reviewed.get(name).is_none_or(|earlier| !Arc::ptr_eq(earlier, bundle));
            let may_start_rollout =
                may_roll_back(bundle) || bundle.goals.queued.is_some() && self.rules().starts_queued_goal(self, bundle);
            // A stage's turn comes with a change to an earlier one.
            if is_changed && may_start_rollout
                || restart::is_due(self, bundle)
                || recovery::change(self, bundle).is_some()
                || self.recovery.pending().is_none() && self.rules().promotion(self, bundle).is_some()
            {
                due.push(name.clone());
            }
        }
        due
    }
}

impl DeliveryHandler<'_> {
    /// The leader's answer to the entry's next question.
    fn ask(&mut self, rule: impl FnOnce(&dyn Rules, &DeliveryView<'_>) -> Option<Answer>) -> Option<Answer> {
        let view = self.view();
        if !view.logs_decisions() {
            return rule(view.rules(), &view);
        }
        if self.answers.are_logged() {
            return self.answers.take();
        }
        let answer = rule(view.rules(), &view);
        self.answers.add(answer.clone());
        answer
    }

    pub(super) fn ask_succession(&mut self, before: &Bundle, now: &Bundle) -> Succession {
        let answer = self.ask(|rules, view| {
            Some(match rules.succession(view, before, now) {
                Succession::Continue => Answer::Continue,
                Succession::Queue { adds_new_clusters } => Answer::Queue { adds_new_clusters },
                Succession::Replace => Answer::Replace,
            })
        });
        match answer {
            Some(Answer::Continue) => Succession::Continue,
            Some(Answer::Queue { adds_new_clusters }) => Succession::Queue { adds_new_clusters },
            Some(Answer::Replace) => Succession::Replace,
            _ => self.answers.refuse().unwrap_or(Succession::Replace),
        }
    }

    pub(super) fn ask_to_start_queued(&mut self, bundle: &Bundle) -> bool {
        match self.ask(|rules, view| rules.starts_queued_goal(view, bundle).then_some(Answer::Replace)) {
            None => false,
            Some(Answer::Replace) => true,
            Some(_) => self.answers.refuse().unwrap_or(false),
        }
    }

    /// `None` if the rollout stays as it is.
    pub(super) fn ask_state_after_recovery(&mut self, bundle: &Bundle) -> Option<State> {
        match self.ask(|_, view| recovery::change(view, bundle))? {
            Answer::Pause(by) => Some(State::Paused(by)),
            Answer::Continue => Some(State::Running),
            _ => self.answers.refuse(),
        }
    }

    pub(super) fn ask_promotion<'b>(&mut self, bundle: &'b Bundle) -> Option<&'b Candidate> {
        let answer = self.ask(|rules, view| Some(Answer::Promote { candidate: rules.promotion(view, bundle)? }))?;
        let Answer::Promote { candidate: number } = answer else { return self.answers.refuse() };
        let mut waiting = bundle.goals.stage.iter().flat_map(|stage| stage.waiting());
        waiting.rfind(|candidate| candidate.number == number).or_else(|| self.answers.refuse())
    }

    pub(super) fn ask_rollback(
        &mut self,
        bundle: &Bundle,
        rule: impl FnOnce(&dyn Rules, &DeliveryView<'_>) -> Option<RollbackPlan>,
    ) -> Option<RollbackPlan> {
        let answer =
            self.ask(|rules, view| Some(Answer::RollBack(rule(rules, view)?.to_stored(view.delivery, bundle))))?;
        let Answer::RollBack(stored) = answer else { return self.answers.refuse() };
        stored.to_plan(self.delivery, bundle).or_else(|| self.answers.refuse())
    }

    /// Asks whether each bundle's next rollout starts. The stages are asked at the end of every entry.
    pub(in crate::state) fn review(&mut self, names: &[String]) {
        for name in names {
            let Some(mut bundle) = self.delivery.bundles.get(name).map(|known| Bundle::clone(known)) else { continue };
            match self.ask(|_, view| restart::is_due(view, &bundle).then_some(Answer::Restart)) {
                None => {}
                Some(Answer::Restart) => joint_failures::restart(&mut bundle, self.header.clock_millis()),
                Some(_) => self.answers.refuse().unwrap_or(()),
            }
            start_next_rollout(self, &mut bundle);
            self.delivery.bundles.insert(name.clone(), Arc::new(bundle));
            tidy_bundle(self, name);
        }
    }
}
