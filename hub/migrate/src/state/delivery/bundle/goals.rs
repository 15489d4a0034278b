//! Each cluster's desired state: the goal in force, and the newer ones that wait.

use std::sync::Arc;

use hub_desired::goal::Bits;
use hub_desired::source::catalog::Guard;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use proto_model::Digest;

use crate::state::command::BundleHead;
use crate::state::delivery::releases::promotion::{Candidate, Outcome};
use crate::state::delivery::rollouts::supersede::digest_of;
use crate::state::rollout::Attribution;
use crate::state::{ClusterId, Column, Interner, PairId, QueuedGoal, Relabels, Stage};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Goals {
    /// The pair that each cluster should eventually run.
    pub(in crate::state::delivery) in_force: Column<PairId>,
    /// Whether the goal predates a hub recovery and the source has not been published again.
    pub(crate) stale: bool,
    /// The guard that takes effect once every cluster is at the goal.
    pub(crate) guard: Guard,
    /// `None`: a new goal is assigned to all clusters at once.
    pub(in crate::state::delivery) policy: Option<Arc<RolloutPolicySpec>>,
    /// A newer goal that waits for the current rollout to end.
    pub(crate) queued: Option<Arc<QueuedGoal>>,
    /// The release that an operator pinned with a rollback. The goal from Git stays queued until it is unpinned.
    pub(in crate::state::delivery) pinned: Option<(Digest, Attribution)>,
    /// Set if the bundle is part of a pipeline.
    pub(crate) stage: Option<Arc<Stage>>,
    /// The clusters that Git puts into other stages of the pipeline, also for a stage's former name.
    pub(in crate::state::delivery) other_stages: Bits,
    pub(in crate::state::delivery) relabels: Relabels,
}

impl Goals {
    /// The goal that a recovered hub has until the next publish. It comes with its digest, because receipts can change it.
    pub(crate) fn recovered(&self, pairs: &Interner) -> Option<(&Column<PairId>, Digest)> {
        let goal = self.stale.then(|| self.wanted().0)?;
        Some((goal, digest_of(goal.iter().map(|(cluster, pair)| (*cluster, pairs.pair(*pair))))))
    }

    pub(crate) fn policy(&self) -> &Option<Arc<RolloutPolicySpec>> {
        &self.policy
    }

    pub(crate) fn pinned(&self) -> &Option<(Digest, Attribution)> {
        &self.pinned
    }

    /// Removes a cluster from the current goal, the queued goal and the candidates.
    pub(in crate::state::delivery) fn remove_cluster(&mut self, cluster: ClusterId) {
        self.in_force.remove(&cluster);
        self.stage.iter_mut().for_each(|stage| Arc::make_mut(stage).remove_cluster(cluster));
        if let Some(next) = self.queued.as_mut().filter(|next| next.goal.contains_key(&cluster)) {
            Arc::make_mut(next).goal.remove(&cluster);
        }
    }

    /// The full name of the upstream, if this is a later stage.
    pub(crate) fn promoted_from(&self) -> Option<&str> {
        self.stage.as_ref()?.from.as_deref()
    }

    /// The goal at Git's head. Unlike [`Self::wanted`], it may still await promotion.
    pub(crate) fn latest_goal(&self) -> &Column<PairId> {
        self.stage.as_deref().and_then(Stage::latest).map_or(self.wanted().0, |content| &content.goal)
    }

    /// Marks the promoted candidate, unless the new head has the same content.
    pub(in crate::state::delivery) fn mark_force_pushed(&mut self) {
        let promoted = self.wanted().0;
        let latest = self.latest_goal();
        let is_replaced = promoted
            .changed_keys(latest)
            .any(|cluster| promoted.contains_key(&cluster) && latest.contains_key(&cluster));
        if let Some(stage) = self.stage.as_mut().filter(|stage| is_replaced || stage.is_held).map(Arc::make_mut)
            && let Some(candidate) = stage.get_mut(stage.promoted)
        {
            candidate.is_force_pushed = true;
        }
    }

    /// Whether this stage had proven its candidate, which now fails beyond the budget.
    pub(crate) fn has_lapsed(&self, candidate: &Candidate) -> bool {
        let budget = self.policy.as_ref().map_or(0, |policy| policy.failure_budget.of(self.in_force.len() as u64));
        candidate.outcome == Outcome::Proven && candidate.failed_later.0.len() > budget
    }

    pub(in crate::state::delivery) fn set_role(&mut self, head: &BundleHead) {
        let Some(role) = &head.stage else {
            self.stage = None;
            self.other_stages.0.clear();
            return;
        };
        let stage = Arc::make_mut(self.stage.get_or_insert_default());
        if stage.from.as_deref() != role.upstream() {
            stage.from = role.upstream().map(str::to_owned);
            stage.drop_contents();
            stage.candidates.iter_mut().for_each(|candidate| candidate.upstream = None);
        }
        stage.is_held = false;
        stage.policy.clone_from(&head.policy);
    }

    /// Whether the cluster belongs to another stage of this bundle's pipeline.
    pub(crate) fn is_in_other_stage(&self, cluster: ClusterId) -> bool {
        self.other_stages.contains(cluster)
    }

    /// Why a bundle that has no rollout cannot be rolled back.
    pub(in crate::state::delivery) fn without_rollout(&self) -> &'static str {
        match self.policy {
            Some(_) => "the bundle has had no rollout yet, so it cannot be rolled back; revert the commit instead",
            None => {
                "the bundle updates all clusters at once (`waves: [{}]`), so it cannot be rolled back; revert the commit \
                 instead"
            }
        }
    }

    /// The goal, guard and policy from Git, whether active or queued. In a later stage, those that were promoted last.
    pub(crate) fn wanted(&self) -> (&Column<PairId>, &Guard, Option<&Arc<RolloutPolicySpec>>) {
        match &self.queued {
            Some(next) => (&next.goal, &next.guard, next.policy.as_ref()),
            None => (&self.in_force, &self.guard, self.policy.as_ref()),
        }
    }
}
