//! Derives the receipts that spokes keep for a recovered hub. `recalled` takes them back.
//!
//! Every stream calls this for each of its bundles, so nothing here visits all clusters.

use imbl::ordset::DiffItem;
use roaring::RoaringBitmap;

use crate::state::command::{BundleFacts, ClusterFacts, PassedRelease, Stop, Withdrawn};
use crate::state::delivery::DeliveryView;
use crate::state::delivery::rollouts::approvals::has_unapproved_proof;
use crate::state::rollout::{Attribution, State};
use crate::state::{Bundle, ClusterId, Outcome, PairId, stored_text};

/// The length of each list in a receipt.
const LISTED_MAX: usize = 4;

impl DeliveryView<'_> {
    pub(in crate::state) fn bundle_facts(&self, bundle: &Bundle) -> BundleFacts {
        let wanted = bundle.goals.wanted().0;
        let samples = bundle.proofs.withdrawal.iter().flat_map(|withdrawal| &withdrawal.samples);
        let rejected = samples.filter(|one| bundle.proofs.rejected_in.contains(&(one.cluster, one.pair)));
        // A release that the bundle no longer wants may have moved to another bundle, which has no receipts yet.
        let sample = rejected.min_by_key(|one| wanted.get(&one.cluster) != Some(&one.pair));
        let named = |cluster: ClusterId, pair| {
            Some((self.membership.names().get(&cluster)?.clone(), self.withdrawn(bundle, pair)?))
        };
        BundleFacts {
            stop: self.stop_of(bundle),
            has_withdrawals: !bundle.proofs.rejected_in.is_empty(),
            withdrawn_goal: sample.and_then(|one| named(one.cluster, one.pair)),
        }
    }

    pub(in crate::state) fn cluster_facts(&self, bundle: &Bundle, cluster: ClusterId) -> ClusterFacts {
        let assigned = bundle.assigned().get(&cluster);
        let is_on_trial = |pair: &&PairId| Some(*pair) == assigned && bundle.proofs.unproven.contains(cluster);
        let passed = bundle.proofs.proven.get(&cluster).filter(|pair| !is_on_trial(pair) && is_proof_complete(bundle));
        let rejected = bundle.proofs.rejected_in.range((cluster, PairId::MIN)..=(cluster, PairId::MAX));
        let mut withdrawn = Vec::from_iter(rejected.rev().map(|(_, pair)| *pair));
        withdrawn.sort_by_key(|pair| Some(pair) != bundle.goals.wanted().0.get(&cluster) && Some(pair) != assigned);
        let failed = bundle.proofs.track_record.failures_in(cluster);
        let failed = failed.iter().skip(failed.len().saturating_sub(LISTED_MAX));
        let trying =
            bundle.rollout.iter().filter(|rollout| rollout.is_in_progress() && rollout.moved.contains(cluster));
        ClusterFacts {
            assigned: self.delivery.pair_of(assigned.copied()),
            passed: self.delivery.pair_of(passed.copied()).filter(|pair| !pair.is_withheld()),
            has_missed: bundle.proofs.missed.contains(cluster),
            target: self.delivery.pair_of(bundle.goal().get(&cluster).copied().filter(|_| bundle.is_rolling_back())),
            withdrawn: withdrawn.into_iter().filter_map(|pair| self.withdrawn(bundle, pair)).take(LISTED_MAX).collect(),
            failed: failed.filter_map(|pair| self.delivery.pair_of(Some(*pair))).collect(),
            unready_before: trying.flat_map(|one| one.application.unready_in(cluster)).take(LISTED_MAX).collect(),
        }
    }

    pub(in crate::state) fn changed_receipts(
        &self,
        now: &Bundle,
        before: &DeliveryView<'_>,
        then: &Bundle,
    ) -> RoaringBitmap {
        if self.bundle_facts(now) != before.bundle_facts(then) || is_proof_complete(now) != is_proof_complete(then) {
            return now.assigned().key_set();
        }
        let (old, new) = (&then.proofs, &now.proofs);
        let mut changed = old.proven.changed_set(&new.proven) | (&old.missed.0 ^ &new.missed.0);
        changed |= &old.unproven.0 ^ &new.unproven.0;
        changed |= old.track_record.changed_failures(&new.track_record);
        changed
            .extend(old.rejected_in.diff(&new.rejected_in).map(|(DiffItem::Add(one) | DiffItem::Remove(one))| one.0));
        changed
    }

    fn stop_of(&self, bundle: &Bundle) -> Option<Stop> {
        let rollout = bundle.rollout.as_deref()?;
        let abridged = |by: &Attribution| Attribution::abridged(&by.actor, &by.reason);
        let release = rollout.release;
        let paused = |by: Option<Attribution>| {
            let cluster = rollout.failed.0.min().or(rollout.moved.0.min()).or(rollout.members.0.min());
            let named =
                |one: ClusterId| Some((self.membership.names().get(&one)?.clone(), self.delivery.goal(bundle, one)?));
            Some(Stop::Paused { release, sample: cluster.and_then(named), by })
        };
        match &rollout.state {
            _ if bundle.followed_rollback().is_some() => Some(Stop::Following),
            _ if rollout.is_rollback => {
                let pinned_by = bundle.goals.pinned.as_ref().map(|(_, by)| abridged(by));
                Some(Stop::Rollback { release, commit: rollout.commit.clone(), pinned_by })
            }
            State::Paused(by) => paused((by.actor != stored_text::RECOVERY).then(|| abridged(by))),
            State::Failed(_) => paused(None),
            state if state.is_refused() => {
                bundle.past.rollouts.back().filter(|last| last.is_rollback).map(|_| Stop::RolledBack)
            }
            _ => None,
        }
    }

    fn withdrawn(&self, bundle: &Bundle, pair: PairId) -> Option<Withdrawn> {
        let pair = self.delivery.pair_of(Some(pair)).filter(|pair| !pair.is_withheld())?;
        Some(Withdrawn { pair, with_variant: bundle.proofs.rejected.contains(&pair.variant) })
    }
}

/// A rollout can also end without an approval that new clusters need, or without proving its stage.
fn is_proof_complete(bundle: &Bundle) -> bool {
    let has_ended = bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Done && !rollout.is_rollback);
    let is_untried =
        has_ended && bundle.current_candidate().is_some_and(|candidate| candidate.outcome != Outcome::Proven);
    !is_untried && !has_unapproved_proof(bundle)
}

pub(crate) fn passed_release(bundle: &Bundle) -> Option<PassedRelease> {
    let revision = bundle.past.revisions.completed().next().filter(|revision| !revision.commit.is_empty())?;
    is_proof_complete(bundle).then(|| PassedRelease { commit: revision.commit.clone(), release: revision.release })
}
