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
//! The leader applies an entry to a copy of its state, answers each question by these rules, and appends the answers.
//! Replicas read those instead of the rules, so a change to the rules changes no replay.
//!
//! **Invariant:** an answer holds only for the state that it was made on. An entry is refused at any other revision, so no
//! decision overtakes an abort or a freeze.

mod answers;
pub(super) mod outside_wave;
mod promotion;
mod recovery;
mod restart;
mod rollback_plan;
pub(super) mod rollbacks;
mod standing;
mod succession;
pub(super) mod target;

use std::sync::Arc;

pub(in crate::state) use answers::Answers;
pub use answers::{Answer, Decision};
use imbl::OrdMap;
pub use rollback_plan::Rollback;
pub(super) use rollback_plan::{RollbackPlan, changes_to};

use super::{DeliveryHandler, DeliveryView};
use crate::state::delivery::rollouts::joint_failures;
use crate::state::delivery::rollouts::rollback::may_roll_back;
use crate::state::delivery::rollouts::supersede::start_next_rollout;
use crate::state::delivery::tidy_bundle;
use crate::state::rollout::State;
use crate::state::{Bundle, Candidate};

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

impl DeliveryView<'_> {
    /// The bundles that have changed since `reviewed`, and for which the rules may have a new answer.
    pub(in crate::state) fn bundles_to_review(&self, reviewed: &OrdMap<String, Arc<Bundle>>) -> Vec<String> {
        // A cluster that reports what the backup says changes no bundle, but can still pause a rollout.
        if reviewed.ptr_eq(&self.delivery.bundles) && self.recovery.pending().is_none() {
            return Vec::new();
        }
        let mut due = Vec::new();
        for (name, bundle) in &self.delivery.bundles {
            let is_changed = reviewed.get(name).is_none_or(|earlier| !Arc::ptr_eq(earlier, bundle));
            let may_start_rollout = may_roll_back(bundle)
                || bundle.goals.queued.is_some() && succession::starts_queued_goal(self.delivery, bundle);
            // A stage's turn comes with a change to an earlier one.
            if is_changed && may_start_rollout
                || restart::is_due(self, bundle)
                || recovery::change(self, bundle).is_some()
                || self.recovery.pending().is_none() && promotion::next(self.delivery, bundle).is_some()
            {
                due.push(name.clone());
            }
        }
        due
    }
}

impl DeliveryHandler<'_> {
    /// The leader's answer to the entry's next question.
    fn ask(&mut self, rule: impl FnOnce(&DeliveryView<'_>) -> Option<Answer>) -> Option<Answer> {
        if self.answers.are_logged() {
            return self.answers.take();
        }
        let answer = rule(&self.view());
        self.answers.add(answer.clone());
        answer
    }

    pub(super) fn ask_succession(&mut self, before: &Bundle, now: &Bundle) -> Succession {
        let answer = self.ask(|view| {
            Some(match succession::for_new_goal(view.delivery, before, now) {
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
        match self.ask(|view| succession::starts_queued_goal(view.delivery, bundle).then_some(Answer::Replace)) {
            None => false,
            Some(Answer::Replace) => true,
            Some(_) => self.answers.refuse().unwrap_or(false),
        }
    }

    /// `None` if the rollout stays as it is.
    pub(super) fn ask_state_after_recovery(&mut self, bundle: &Bundle) -> Option<State> {
        match self.ask(|view| recovery::change(view, bundle))? {
            Answer::Pause(by) => Some(State::Paused(by)),
            Answer::Continue => Some(State::Running),
            _ => self.answers.refuse(),
        }
    }

    pub(super) fn ask_promotion<'b>(&mut self, bundle: &'b Bundle) -> Option<&'b Candidate> {
        let answer = self.ask(|view| Some(Answer::Promote { candidate: promotion::next(view.delivery, bundle)? }))?;
        let Answer::Promote { candidate: number } = answer else { return self.answers.refuse() };
        let mut waiting = bundle.goals.stage.iter().flat_map(|stage| stage.waiting());
        waiting.rfind(|candidate| candidate.number == number).or_else(|| self.answers.refuse())
    }

    pub(super) fn ask_rollback(
        &mut self,
        bundle: &Bundle,
        rule: impl FnOnce(&DeliveryView<'_>) -> Option<RollbackPlan>,
    ) -> Option<RollbackPlan> {
        let answer = self.ask(|view| Some(Answer::RollBack(rule(view)?.to_stored(view.delivery, bundle))))?;
        let Answer::RollBack(stored) = answer else { return self.answers.refuse() };
        stored.to_plan(self.delivery, bundle).or_else(|| self.answers.refuse())
    }

    /// Asks whether each bundle's next rollout starts. The stages are asked at the end of every entry.
    pub(in crate::state) fn review(&mut self, names: &[String]) {
        for name in names {
            let Some(mut bundle) = self.delivery.bundles.get(name).map(|known| Bundle::clone(known)) else { continue };
            match self.ask(|view| restart::is_due(view, &bundle).then_some(Answer::Restart)) {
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
