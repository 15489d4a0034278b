//! The choices that a command leaves open. At level 12 the log entry has the leader's answers. Below it, `legacy` has the
//! rules that the entry was written for.

mod answers;
mod rollback_plan;
pub(in crate::state) mod standing;
pub(super) mod target;

use std::sync::Arc;

use crate::feature::Feature;
pub(in crate::state) use answers::Answers;
pub(crate) use answers::{Answer, Decision};
pub(crate) use rollback_plan::Rollback;
pub(super) use rollback_plan::{RollbackPlan, changes_to};

use super::legacy::OldRules;
use super::{DeliveryHandler, DeliveryView};
use crate::state::delivery::rollouts::joint_failures;
use crate::state::delivery::rollouts::supersede::start_next_rollout;
use crate::state::delivery::tidy_bundle;
use crate::state::rollout::State;
use crate::state::{Bundle, Candidate, ClusterId, PairId};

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
}

impl DeliveryHandler<'_> {
    /// The leader's answer to the entry's next question.
    fn ask(&mut self, rule: impl FnOnce(&OldRules, &DeliveryView<'_>) -> Option<Answer>) -> Option<Answer> {
        let view = self.view();
        if view.logs_decisions() { self.answers.take() } else { rule(&OldRules, &view) }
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
    pub(super) fn ask_state_after_recovery(&mut self) -> Option<State> {
        match self.answers.take()? {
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
        rule: impl FnOnce(&OldRules, &DeliveryView<'_>) -> Option<RollbackPlan>,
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
            match self.answers.take() {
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
