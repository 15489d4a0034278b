//! Records how a stage's candidates fare: deployed, proven or rolled back.
//!
//! **Invariant:** a proof needs a Healthy cluster. A rollout also ends if it has no clusters or all are offline, and
//! with `onFailure: continue` even if all have failed.

use std::collections::BTreeSet;
use std::sync::Arc;

use hub_desired::feature::Feature;
use proto_model::{Digest, Health};
use roaring::RoaringBitmap;

use super::{Candidate, Outcome, Stage};
use crate::state::delivery::DeliveryHandler;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, Delivery};

impl Rollout {
    /// The clusters that prove the release if they are healthy. One that the rollout did not wait for has not soaked,
    /// whatever it reports later.
    fn witnesses(&self) -> RoaringBitmap {
        let mut updated = self.without_exempt(&self.moved.0);
        if self.turns.is_some() && !self.skips_gates() {
            updated -= &self.skipped.0;
            if self.policy.waves.iter().any(|wave| wave.soak.secs > 0 || !wave.metrics.is_empty()) {
                updated -= &self.failed.0 - &self.accepted_failures.0;
            }
        }
        updated
    }
}

impl Bundle {
    /// Whether a stage's rollout has ended without a cluster that could prove its release.
    pub(in crate::state::delivery) fn has_ended_untried(&self) -> bool {
        let has_ended =
            |last: &&Rollout| last.approval_scope.is_some() && last.state == State::Done && !last.is_rollback;
        let last = self.rollout.as_deref().filter(has_ended);
        self.stage.is_some() && self.queued.is_none() && last.is_some_and(|last| last.witnesses().is_empty())
    }

    /// The skipped and failed clusters for which a retry starts such a rollout again. From level 11.
    pub(in crate::state::delivery) fn untried_clusters(&self) -> RoaringBitmap {
        let last = self.rollout.as_deref().filter(|last| last.turns.is_some() && self.has_ended_untried());
        last.map(|last| &last.skipped.0 | &last.failed.0).unwrap_or_default()
    }
}

impl Delivery {
    /// Healthy clusters that the goal left unchanged say nothing about other content for the rest.
    fn has_evidence(&self, bundle: &Bundle, rollout: Option<&Rollout>, healthy: &RoaringBitmap) -> bool {
        if rollout.is_some_and(|rollout| !rollout.witnesses().is_disjoint(healthy)) {
            return true;
        }
        let mut installed = bundle.goal.iter().filter(|(cluster, _)| bundle.installed.contains(**cluster));
        match rollout.and_then(|rollout| Some((rollout, rollout.approval_scope.as_ref()?))) {
            // A change that affects no cluster here needs no proof from them.
            Some((rollout, scope)) => installed.all(|(cluster, pair)| {
                let is_unchanged = bundle.has_goal(*cluster) && !rollout.moved.contains(*cluster);
                is_unchanged || scope.exempt.contains(*cluster) || self.is_withheld(Some(pair))
            }),
            None => {
                let tried: BTreeSet<&u32> = healthy.iter().filter_map(|cluster| bundle.goal.get(&cluster)).collect();
                installed.all(|(_, pair)| tried.contains(pair))
            }
        }
    }
}

impl DeliveryHandler<'_> {
    /// The bundle's stage with the progress of the goal in force; `None` if there is nothing new.
    pub(in crate::state::delivery) fn stage_with_progress(&self, bundle: &Bundle) -> Option<Arc<Stage>> {
        let stage = bundle.stage.as_deref()?;
        let current = bundle.current_candidate()?;
        let is_undoing = bundle.is_rolling_back() && bundle.queued.is_some();
        if current.outcome == Outcome::Proven || bundle.stale || is_undoing || bundle.goal.is_empty() {
            return None;
        }
        let revision = bundle.current_revision()?.id;
        let rollout =
            bundle.rollout.as_deref().filter(|rollout| rollout.revision == Some(revision) && !rollout.is_rollback);
        // A candidate's further revisions have other clusters than those that may have proven it.
        let mut same = stage.candidates.iter().filter(|other| other.revisions.first() == Some(&revision));
        let is_proven = same.any(|other| other.outcome == Outcome::Proven) || self.has_proven_goal(bundle, rollout);
        let is_proven = is_proven && self.is_deployed_anywhere(bundle, current);
        let has_started = stage.deployed < current.number && rollout.is_some_and(|rollout| !rollout.moved.is_empty());
        if !is_proven && !has_started {
            return None;
        }
        let mut stage = Stage { deployed: stage.deployed.max(current.number), ..stage.clone() };
        for candidate in stage.candidates.iter_mut().filter(|other| is_proven && other.revisions.contains(&revision)) {
            if self.is_deployed_anywhere(bundle, candidate) {
                candidate.outcome = Outcome::Proven;
            }
        }
        Some(Arc::new(stage))
    }

    /// A cluster that came to the stage after a commit may run an older one, and that says nothing about the commit.
    fn is_deployed_anywhere(&self, bundle: &Bundle, candidate: &Candidate) -> bool {
        let Some(content) = candidate.content.as_ref().filter(|_| self.header.supports(Feature::Guarantees)) else {
            return true;
        };
        let pairs: BTreeSet<&u32> = content.goal.values().collect();
        bundle.goal.iter().any(|(cluster, pair)| bundle.has_goal(*cluster) && pairs.contains(pair))
    }

    /// `rollout` is `None` if the goal needed none, because all clusters had it already.
    fn has_proven_goal(&self, bundle: &Bundle, rollout: Option<&Rollout>) -> bool {
        let has_ended = rollout.map_or_else(|| bundle.is_at_goal(), |rollout| rollout.state == State::Done);
        if !has_ended || self.delivery.is_rejected(bundle, &bundle.goal) {
            return false;
        }
        let mut healthy = RoaringBitmap::new();
        let mut failing = RoaringBitmap::new();
        for (_, cluster) in bundle.goal.keys().filter_map(|number| self.membership.by_number(*number)) {
            if bundle.has_goal(cluster.number) && cluster.key.is_some() && !cluster.observing {
                let clusters = if self.view().is_healthy(bundle, cluster) { &mut healthy } else { &mut failing };
                clusters.insert(cluster.number);
            }
        }
        if let Some(rollout) = rollout {
            failing &= bundle.apply_failed() | &*bundle.with_health(Health::Degraded) | &rollout.failed.0;
            failing -= &rollout.skipped.0 | bundle.without_evidence();
        }
        let budget = bundle.policy.as_ref().map_or(0, |policy| policy.failure_budget.of(bundle.goal.len() as u64));
        !healthy.is_empty() && self.delivery.has_evidence(bundle, rollout, &healthy) && failing.len() <= budget
    }
}

impl Bundle {
    /// Marks the candidates that a rollback to a revision undoes. Call it before the goal changes.
    pub(in crate::state::delivery) fn record_undone(&mut self, target: Option<Digest>) {
        let current = self.current_revision().map(|revision| revision.id);
        let Some(stage) = self.stage.as_mut().map(Arc::make_mut) else { return };
        // A target without a candidate is older than the pipeline.
        for candidate in stage.candidates.iter_mut().rev() {
            let has = |revision: Option<Digest>| revision.is_some_and(|id| candidate.revisions.contains(&id));
            if has(target) {
                break;
            }
            if has(current) || candidate.outcome == Outcome::Proven {
                candidate.outcome = Outcome::RolledBack;
            }
        }
    }
}
