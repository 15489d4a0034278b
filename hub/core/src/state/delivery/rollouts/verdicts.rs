//! What the spokes say about their assigned release, as opposed to their health. From level 10.
//!
//! **Invariant:** rollouts, proofs and `drover wait` ask [`Bundle::is_passing`]. Dependencies and transfers need a cluster
//! that is Healthy now, and ask [`Bundle::is_settled`].

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::Offline;
use proto_model::verdict::{ReleaseStatus, Verdict};
use proto_model::{Health, Sync};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::Bundle;
use crate::state::rollout::{Rollout, State};

/// The position of the first of these sets in the flags of [`Observed`](crate::state::command::Observed).
const FIRST_FLAG: u16 = 5;

/// Clusters by the fields of their last [`ReleaseStatus`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Verdicts {
    passing: Bits,
    pending: Bits,
    pub failing: Bits,
    pub no_evidence: Bits,
    pub with_notes: Bits,
    pub with_idle_images: Bits,
    pub with_postponed_deletions: Bits,
    pub with_kept_objects: Bits,
}

impl Verdicts {
    /// In the order of their flags, which is stored.
    pub(in crate::state::delivery) fn sets(&self) -> [&Bits; 8] {
        let Self {
            passing,
            pending,
            failing,
            no_evidence,
            with_notes,
            with_idle_images,
            with_postponed_deletions,
            with_kept_objects,
        } = self;
        [
            passing,
            pending,
            failing,
            no_evidence,
            with_notes,
            with_idle_images,
            with_postponed_deletions,
            with_kept_objects,
        ]
    }

    pub(crate) fn flags_of(status: &ReleaseStatus) -> u16 {
        let is = |verdict| status.verdict == Some(verdict);
        to_flags([
            is(Verdict::Passing),
            is(Verdict::Pending),
            is(Verdict::Failing),
            is(Verdict::NoEvidence),
            !status.notes.is_empty(),
            !status.idle_images.is_empty(),
            status.has_postponed_deletions,
            status.has_kept_objects,
        ])
    }

    pub(in crate::state::delivery) fn flags(&self, cluster: u32) -> u16 {
        to_flags(self.sets().map(|set| set.contains(cluster)))
    }

    pub(in crate::state::delivery) fn record(&mut self, cluster: u32, flags: u16) {
        let Self {
            passing,
            pending,
            failing,
            no_evidence,
            with_notes,
            with_idle_images,
            with_postponed_deletions,
            with_kept_objects,
        } = self;
        let sets = [
            passing,
            pending,
            failing,
            no_evidence,
            with_notes,
            with_idle_images,
            with_postponed_deletions,
            with_kept_objects,
        ];
        for (position, set) in (FIRST_FLAG..).zip(sets) {
            if flags & (1 << position) == 0 {
                set.0.remove(cluster)
            } else {
                set.0.insert(cluster)
            };
        }
    }

    pub(in crate::state::delivery) fn is_empty(&self) -> bool {
        self.sets().into_iter().all(Bits::is_empty)
    }

    /// `None` if the cluster's health decides.
    #[must_use]
    pub fn of(&self, cluster: u32) -> Option<Verdict> {
        let verdicts = [Verdict::Passing, Verdict::Pending, Verdict::Failing, Verdict::NoEvidence];
        verdicts.into_iter().zip(self.sets()).find(|(_, set)| set.contains(cluster)).map(|(verdict, _)| verdict)
    }
}

fn to_flags(values: [bool; 8]) -> u16 {
    (FIRST_FLAG..).zip(values).map(|(position, is_set)| u16::from(is_set) << position).sum()
}

impl Bundle {
    /// Whether the cluster has applied its assignment, and it works there.
    #[must_use]
    pub fn is_passing(&self, cluster: u32) -> bool {
        match self.verdicts.of(cluster) {
            Some(Verdict::Passing) => !self.unconfirmed.contains_key(&cluster) && self.sync(cluster) == Sync::Applied,
            Some(_) => false,
            None => self.is_settled(cluster),
        }
    }

    /// All clusters for which [`Self::is_passing`] is true.
    #[must_use]
    pub fn passing(&self) -> RoaringBitmap {
        let Verdicts { passing, pending, failing, no_evidence, .. } = &self.verdicts;
        let by_health = &*self.with_health(Health::Healthy) - &pending.0 - &failing.0 - &no_evidence.0;
        self.confirmed_with_sync(Sync::Applied) & (by_health | &passing.0)
    }

    /// The clusters that report a failure of their assignment, which may yet pass.
    #[must_use]
    pub fn failing(&self) -> RoaringBitmap {
        let Verdicts { passing, pending, failing, no_evidence, .. } = &self.verdicts;
        (&*self.with_health(Health::Degraded) - &passing.0 - &pending.0 - &no_evidence.0) | &failing.0
    }

    /// Whether the cluster is one of [`Self::failing`].
    pub(in crate::state::delivery) fn is_failing(&self, cluster: u32) -> bool {
        match self.verdicts.of(cluster) {
            Some(verdict) => verdict == Verdict::Failing,
            None => self.health(cluster) == Health::Degraded,
        }
    }

    /// Whether a failure in an updated cluster can still stop the release. Earlier waves count until the last has ended.
    #[must_use]
    pub fn is_soaking(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.is_in_progress() && !rollout.is_rollback)
    }

    /// The updated clusters that cannot try the goal.
    #[must_use]
    pub fn without_evidence(&self) -> RoaringBitmap {
        let Some(rollout) = &self.rollout else { return RoaringBitmap::new() };
        let updated = (&self.verdicts.no_evidence.0 & &rollout.moved.0) - &rollout.failed.0;
        updated.into_iter().filter(|cluster| self.has_goal(*cluster)).collect()
    }

    /// Those of `offline` in which the goal was working. A site can lose its power at any time, so that is no failure, unless
    /// the policy says that it is.
    #[must_use]
    pub fn interrupted(&self, offline: &RoaringBitmap) -> RoaringBitmap {
        let is_patient = |rollout: &&Rollout| {
            rollout.is_in_progress() && !rollout.is_rollback && rollout.policy.offline != Offline::Fail
        };
        let Some(rollout) = self.rollout.as_deref().filter(is_patient) else { return RoaringBitmap::new() };
        let was_working = |cluster: &u32| match self.verdicts.of(*cluster) {
            Some(Verdict::Pending) => rollout.soaks.is_interrupted(*cluster),
            verdict => verdict.is_some() && self.is_passing(*cluster),
        };
        ((offline & &rollout.moved.0) - &rollout.failed.0).into_iter().filter(was_working).collect()
    }

    /// Whether all that the current wave has updated is without evidence, so that only an operator or a fix can help.
    pub fn awaits_evidence(&self) -> bool {
        let Some(rollout) =
            self.rollout.as_ref().filter(|rollout| rollout.state == State::Running && !rollout.is_rollback)
        else {
            return false;
        };
        let without = self.without_evidence() - &rollout.skipped.0;
        if without.is_empty() {
            return false;
        }
        let updated =
            rollout.without_exempt(&(&rollout.members.0 & &rollout.moved.0)) - &rollout.skipped.0 - &rollout.failed.0;
        // A wave with `take` has exchanged them for other clusters.
        let was_exchanged = (&rollout.moved.0 - &rollout.skipped.0).is_subset(&without);
        !updated.is_empty() && updated.is_subset(&without) || was_exchanged
    }
}
