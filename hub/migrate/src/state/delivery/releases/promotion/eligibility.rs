//! Derives whether a candidate may be promoted, from the outcomes in the earlier stages.

use super::{Candidate, Outcome};
use crate::limits;
use crate::state::delivery::releases::promotion::lapse::lapse_of;
use crate::state::delivery::releases::promotion::proof::untried_clusters;
use crate::state::rollout::State;
use crate::state::{Bundle, Delivery};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Eligibility {
    Eligible,
    /// The upstream may still prove it.
    Waiting,
    /// Its rollout has failed or was aborted in an earlier stage.
    Failed,
    RolledBack,
    /// An earlier stage went on to a newer commit without proving this one.
    Skipped,
}

/// The candidate of the same commit in an earlier stage.
#[derive(Clone, Copy)]
pub(super) struct Ancestor<'a> {
    pub(super) name: &'a str,
    pub(super) bundle: &'a Bundle,
    pub(super) candidate: &'a Candidate,
}

impl Ancestor<'_> {
    /// The eligibility that follows from an unproven candidate; `None` if it awaits promotion itself.
    fn prospect(&self) -> Option<Eligibility> {
        let (stage, number) = (self.bundle.goals.stage.as_ref()?, self.candidate.number);
        if stage.waiting().any(|waiting| waiting.number == number) {
            return None;
        }
        let rollout = self.bundle.rollout.as_deref().filter(|rollout| {
            !rollout.is_rollback && rollout.revision.is_some_and(|id| self.candidate.revisions.contains(&id))
        });
        Some(match rollout.map(|rollout| &rollout.state) {
            Some(State::Failed(_) | State::Aborted(_)) => Eligibility::Failed,
            None if stage.promoted != number => Eligibility::Skipped,
            _ => Eligibility::Waiting,
        })
    }
}

impl Delivery {
    fn parent<'a>(&'a self, bundle: &'a Bundle, candidate: &Candidate) -> Option<Ancestor<'a>> {
        let name = bundle.goals.promoted_from()?;
        let upstream: &Bundle = self.bundles.get(name)?;
        Some(Ancestor { name, bundle: upstream, candidate: upstream.goals.stage.as_ref()?.get(candidate.upstream?)? })
    }

    /// Nearest first. A hotfix owes nothing to the stages before it.
    pub(super) fn ancestors<'a>(
        &'a self,
        bundle: &'a Bundle,
        candidate: &'a Candidate,
    ) -> impl Iterator<Item = Ancestor<'a>> {
        let next = move |last: &Ancestor<'a>| {
            self.parent(last.bundle, last.candidate).filter(|_| last.candidate.hotfix.is_none())
        };
        std::iter::successors(self.parent(bundle, candidate), next).take(limits::STAGES_MAX)
    }

    /// A candidate's eligibility, with the earlier stage that decides it.
    pub(crate) fn eligibility<'a>(&'a self, bundle: &'a Bundle, candidate: &'a Candidate) -> (Eligibility, &'a str) {
        if let Some(name) = rolled_back_in(self, bundle, candidate) {
            return (Eligibility::RolledBack, name);
        }
        let mut last: Option<Ancestor<'a>> = None;
        for ancestor in self.ancestors(bundle, candidate) {
            if ancestor.candidate.outcome == Outcome::Proven {
                return last.map_or((Eligibility::Eligible, ancestor.name), |last| (Eligibility::Waiting, last.name));
            }
            if let Some(eligibility) = ancestor.prospect() {
                return (eligibility, ancestor.name);
            }
            last = Some(ancestor);
        }
        // An earlier stage was held at this commit.
        let is_newest = bundle.goals.stage.as_ref().is_some_and(|stage| stage.is_newest(candidate));
        let held = last.map_or(bundle, |last| last.bundle).goals.promoted_from().unwrap_or_default();
        (if is_newest { Eligibility::Waiting } else { Eligibility::Skipped }, held)
    }

    /// The reason for a candidate's eligibility. It names no cluster.
    pub(crate) fn describe_eligibility(&self, stage_name: &str, bundle: &Bundle, candidate: &Candidate) -> String {
        match self.eligibility_parts(stage_name, bundle, candidate) {
            (words, Some(command)) => format!("{words}`{command}`"),
            (words, None) => words,
        }
    }

    /// The same as words and the command that follows them.
    pub(crate) fn eligibility_parts(
        &self,
        stage_name: &str,
        bundle: &Bundle,
        candidate: &Candidate,
    ) -> (String, Option<String>) {
        let (eligibility, name) = self.eligibility(bundle, candidate);
        let is_known = self.ancestors(bundle, candidate).any(|ancestor| ancestor.name == name);
        let has_clusters = self.bundles.get(name).is_some_and(|earlier| !earlier.goals.latest_goal().is_empty());
        let is_untried = self.bundles.get(name).is_some_and(|earlier| !untried_clusters(earlier).is_empty());
        let words = match eligibility {
            Eligibility::Eligible if lapse_of(self, bundle, candidate).is_some() => {
                format!("proven by {name}, but has failed there since, so it reaches no cluster")
            }
            Eligibility::Eligible
                if !bundle.is_held_back()
                    && bundle.goals.stage.as_ref().is_some_and(|stage| stage.precedes_stop(candidate)) =>
            {
                let approve = format!("drover rollout approve {stage_name} --commit {:.10}", candidate.commit());
                return (
                    format!("proven by {name}, but made before this stage stopped; start it with "),
                    Some(approve),
                );
            }
            Eligibility::Eligible => format!("proven by {name}"),
            Eligibility::Waiting if !is_known => {
                format!("waiting for {name}, which has a defect or is still rendering")
            }
            Eligibility::Waiting if !has_clusters => format!("waiting for {name}, which targets no cluster"),
            Eligibility::Waiting if is_untried => {
                let words = format!("waiting for {name}, whose clusters were skipped or failed; try them again with ");
                return (words, Some(format!("drover rollout retry {name}")));
            }
            Eligibility::Waiting => format!("waiting for {name} to prove it"),
            Eligibility::Failed => format!("failed or was aborted in {name}"),
            Eligibility::RolledBack => format!("rolled back in {name}"),
            Eligibility::Skipped => format!("replaced by a newer commit before {name} proved it"),
        };
        (words, None)
    }

    /// The newest eligible candidate after the promoted one.
    pub(crate) fn next_candidate<'a>(&self, bundle: &'a Bundle) -> Option<&'a Candidate> {
        bundle.goals.stage.as_ref()?.waiting().rfind(|candidate| is_eligible(self, bundle, candidate))
    }
}

/// The earlier stage that rolled a candidate's commit back.
pub(super) fn rolled_back_in<'a>(
    delivery: &'a Delivery,
    bundle: &'a Bundle,
    candidate: &'a Candidate,
) -> Option<&'a str> {
    Some(delivery.ancestors(bundle, candidate).find(|ancestor| ancestor.candidate.outcome == Outcome::RolledBack)?.name)
}

pub(in crate::state::delivery) fn is_eligible(delivery: &Delivery, bundle: &Bundle, candidate: &Candidate) -> bool {
    delivery.eligibility(bundle, candidate).0 == Eligibility::Eligible
}
