//! Promotion between bundles that `promotedFrom` links into a pipeline. From level 9.
//!
//! A later stage does not take its goal from Git. Each goal becomes a [`Candidate`] that refers to the upstream's
//! candidate of the same commit, and is *promoted*, that is, handled like a publish, once the upstream has proven that:
//!
//! | commit | changes | candidate of dev | candidate of prod |
//! |---|---|---|---|
//! | A | both | 1, proven | 1, after dev's 1: promoted |
//! | B | prod's values | still 1 | 2, after dev's 1: eligible |
//! | C | both | 3, soaking | 3, after dev's 3: waiting |
//!
//! **Invariant:** only promoted content enters a later stage's goal, queue and revisions. Rollbacks, retries and
//! fallbacks draw on those alone, so they need no check of their own.

pub(in crate::state::delivery) mod actions;
pub(in crate::state::delivery) mod advance;
pub(in crate::state::delivery) mod eligibility;
pub(in crate::state::delivery) mod lapse;
pub(in crate::state) mod proof;
pub(in crate::state::delivery) mod record;
pub(in crate::state::delivery) mod relabel;
pub(in crate::state::delivery) mod retention;

use std::sync::Arc;

pub(crate) use eligibility::Eligibility;
use hub_desired::goal::Bits;
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, ClusterId, Column, Delivery, PairId, stored_text};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Stage {
    /// The upstream's full name; `None` for a first stage.
    pub from: Option<String>,
    /// As in Git's head. It is not promoted, so that a new gate also applies to waiting commits.
    pub policy: Option<Arc<RolloutPolicySpec>>,
    /// Whether the content at the head is unknown, because of a defect or an unfinished rendering.
    pub is_held: bool,
    /// Oldest first.
    pub candidates: Vec<Candidate>,
    /// The number of the candidate that was promoted last; 0 if there is none.
    pub promoted: u64,
    /// The number of the newest candidate that has reached a cluster. Older ones cannot be promoted any more.
    pub deployed: u64,
    /// The number of the newest candidate when the rollout failed, or was aborted or rolled back. That one and older ones
    /// probably have the same fault, so only an operator starts them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_at: Option<u64>,
}

/// A stage's content during consecutive commits that changed neither it nor an earlier stage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Candidate {
    /// Increases, even if the bundle is removed and declared again.
    pub number: u64,
    /// The first of those commits and, in a later stage, the others that the source remembers.
    pub commits: Vec<String>,
    pub at_unix_millis: u64,
    /// The number of the upstream's candidate; `None` if the upstream was held.
    pub upstream: Option<u64>,
    /// `None` in a first stage, and once only the outcome is needed.
    pub content: Option<Arc<CandidateContent>>,
    /// The ids of the revisions that it became. The removal of a cluster adds one.
    pub revisions: Vec<Digest>,
    pub outcome: Outcome,
    /// Whether an operator named it.
    pub is_chosen: bool,
    pub hotfix: Option<Attribution>,
    /// Whether a force-push replaced its content after it was promoted. From level 10.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub is_force_pushed: bool,
    /// The clusters that have failed on it since its proof, and have not worked on it again. From level 11.
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub failed_later: Bits,
    /// Whether it is only another rendering of the candidate before it. From level 12.
    #[serde(default, skip_serializing_if = "proto_model::stored::is_default")]
    pub is_rerendering: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CandidateContent {
    /// As in [`Bundle::goal`].
    pub goal: Column<PairId>,
    pub guard: Guard,
}

/// How a candidate fared in its own stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    #[default]
    Unproven,
    Proven,
    RolledBack,
}

impl Candidate {
    pub(crate) fn commit(&self) -> &str {
        self.commits.first().map_or("", String::as_str)
    }

    /// Takes a commit id or a prefix of one.
    pub(crate) fn has_commit(&self, commit: &str) -> bool {
        self.commits.iter().any(|own| own.starts_with(commit))
    }
}

impl Stage {
    pub(crate) fn get(&self, number: u64) -> Option<&Candidate> {
        self.candidates.iter().rfind(|candidate| candidate.number == number)
    }

    pub(in crate::state::delivery) fn get_mut(&mut self, number: u64) -> Option<&mut Candidate> {
        self.candidates.iter_mut().rfind(|candidate| candidate.number == number)
    }

    /// The candidates after the promoted one, oldest first.
    pub(crate) fn waiting(&self) -> impl DoubleEndedIterator<Item = &Candidate> {
        self.candidates.iter().filter(|candidate| candidate.number > self.promoted && candidate.content.is_some())
    }

    /// The content at the last commit that rendered.
    pub(crate) fn latest(&self) -> Option<&Arc<CandidateContent>> {
        self.candidates.last()?.content.as_ref()
    }

    pub(crate) fn precedes_stop(&self, candidate: &Candidate) -> bool {
        self.stopped_at.is_some_and(|newest| candidate.number <= newest)
    }

    fn is_newest(&self, candidate: &Candidate) -> bool {
        self.candidates.last().is_some_and(|newest| newest.number == candidate.number)
    }

    pub(in crate::state::delivery) fn drop_contents(&mut self) {
        self.candidates.iter_mut().for_each(|candidate| candidate.content = None);
    }

    /// The waiting candidates that are only other renderings of the promoted one, oldest first.
    pub(in crate::state::delivery) fn renderings_of_promoted(&self) -> impl Iterator<Item = &Candidate> {
        let steps = self.candidates.iter().zip(self.candidates.iter().skip(1));
        let later = steps.skip_while(|(earlier, _)| earlier.number != self.promoted);
        let unedited = later.take_while(|(earlier, next)| next.is_rerendering || next.content == earlier.content);
        unedited.map(|(_, next)| next).filter(|next| next.is_rerendering)
    }

    /// The interned pairs that garbage collection must keep.
    pub(in crate::state::delivery) fn pairs(&self) -> impl Iterator<Item = &PairId> {
        self.candidates.iter().flat_map(|candidate| &candidate.content).flat_map(|content| content.goal.values())
    }

    pub(in crate::state::delivery) fn remove_cluster(&mut self, cluster: ClusterId) {
        for content in self.candidates.iter_mut().flat_map(|candidate| &mut candidate.content) {
            Arc::make_mut(content).goal.remove(&cluster);
        }
    }
}

impl Bundle {
    /// The candidate of the goal in force.
    pub(crate) fn current_candidate(&self) -> Option<&Candidate> {
        let (stage, revision) = (self.goals.stage.as_ref()?, self.current_revision()?.id);
        let is_current = |candidate: &&Candidate| candidate.revisions.contains(&revision);
        stage.get(stage.promoted).filter(is_current).or_else(|| stage.candidates.iter().rfind(is_current))
    }

    /// Whether the hub aborted the goal's rollout, because an earlier stage rolled its commit back or it was force-pushed away.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| {
            matches!(&rollout.state, State::Aborted(by) if by.actor == stored_text::PROMOTION)
                && rollout.revision == self.current_revision().map(|revision| revision.id)
        })
    }
}

impl Delivery {
    /// The stages before a bundle, nearest first. Held bundles keep their old links, which can form a cycle.
    pub(crate) fn earlier_stages<'a>(&'a self, bundle: &'a Bundle) -> impl Iterator<Item = &'a str> {
        let next = move |name: &&'a str| self.bundles.get(*name)?.goals.promoted_from();
        std::iter::successors(bundle.goals.promoted_from(), next).take(limits::STAGES_MAX)
    }

    /// The bundles that can be promoted or withdrawn when the selected ones change.
    pub(crate) fn stages_after(&self, is_selected: impl Fn(&str) -> bool) -> Vec<&str> {
        let later = self.bundles.iter().filter(|(_, bundle)| self.earlier_stages(bundle).any(&is_selected));
        later.map(|(name, _)| name.as_str()).collect()
    }
}

impl DeliveryHandler<'_> {
    pub(in crate::state::delivery) fn stage_mut(&mut self, name: &str) -> Option<&mut Stage> {
        Arc::make_mut(self.delivery.bundles.get_mut(name)?).goals.stage.as_mut().map(Arc::make_mut)
    }
}
