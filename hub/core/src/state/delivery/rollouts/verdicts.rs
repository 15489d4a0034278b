//! What the spokes say about their assigned release, as opposed to their health.
//!
//! **Invariant:** rollouts, proofs and `drover wait` ask [`Bundle::is_passing`]. Dependencies and transfers need a cluster
//! that is Healthy now, and ask [`Bundle::is_settled`].

use hub_desired::goal::Bits;
use hub_desired::source::catalog::spec::Offline;
use proto_model::Health;
use proto_model::verdict::{ReleaseStatus, Verdict};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId, Effect};

/// The position of the first of these sets in the flags of [`Observed`](crate::state::command::Observed).
const FIRST_FLAG: u16 = 5;

/// Clusters by the fields of their last [`ReleaseStatus`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Verdicts {
    pub(in crate::state::delivery) passing: Bits,
    pub(in crate::state::delivery) pending: Bits,
    pub failing: Bits,
    pub no_evidence: Bits,
    pub with_notes: Bits,
    pub with_idle_images: Bits,
    pub with_postponed_deletions: Bits,
    pub with_kept_objects: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub with_failed_hook: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub with_unreverted_hook: Bits,
    #[serde(default, skip_serializing_if = "Bits::is_empty")]
    pub with_own_fault: Bits,
}

impl Verdicts {
    /// In the order of their flags, which is stored.
    pub(in crate::state::delivery) fn sets(&self) -> [&Bits; 11] {
        let Self {
            passing,
            pending,
            failing,
            no_evidence,
            with_notes,
            with_idle_images,
            with_postponed_deletions,
            with_kept_objects,
            with_failed_hook,
            with_unreverted_hook,
            with_own_fault,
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
            with_failed_hook,
            with_unreverted_hook,
            with_own_fault,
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
            status.has_failed_hook,
            status.has_unreverted_hook,
            status.is_own_fault,
        ])
    }

    pub(in crate::state::delivery) fn flags(&self, cluster: ClusterId) -> u16 {
        to_flags(self.sets().map(|set| set.contains(cluster)))
    }

    pub(in crate::state::delivery) fn record(&mut self, cluster: ClusterId, flags: u16) {
        let Self {
            passing,
            pending,
            failing,
            no_evidence,
            with_notes,
            with_idle_images,
            with_postponed_deletions,
            with_kept_objects,
            with_failed_hook,
            with_unreverted_hook,
            with_own_fault,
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
            with_failed_hook,
            with_unreverted_hook,
            with_own_fault,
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
    pub fn of(&self, cluster: ClusterId) -> Option<Verdict> {
        let verdicts = [Verdict::Passing, Verdict::Pending, Verdict::Failing, Verdict::NoEvidence];
        verdicts.into_iter().zip(self.sets()).find(|(_, set)| set.contains(cluster)).map(|(verdict, _)| verdict)
    }
}

fn to_flags(values: [bool; 11]) -> u16 {
    (FIRST_FLAG..).zip(values).map(|(position, is_set)| u16::from(is_set) << position).sum()
}

impl Bundle {
    /// Whether the cluster has applied its assignment, and it works there, as do the bundles that its rollout watches.
    #[must_use]
    pub fn is_passing(&self, cluster: ClusterId) -> bool {
        self.reports.is_passing_alone(cluster) && self.finding(cluster).is_none()
    }

    /// All clusters for which [`Self::is_passing`] is true.
    #[must_use]
    pub fn passing(&self) -> RoaringBitmap {
        self.reports.passing_alone() - self.with_effect(|_| true)
    }

    /// The clusters that report a failure of their assignment, or of a dependent that it has broken. They may yet pass.
    #[must_use]
    pub fn failing(&self) -> RoaringBitmap {
        self.reports.failing_alone() | self.with_effect(|effect| *effect == Effect::Breaks)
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
        let updated = (&self.reports.verdicts().no_evidence.0 & &rollout.moved.0) - &rollout.failed.0;
        updated.into_iter().filter(|cluster| self.has_goal(*cluster)).collect()
    }

    /// Those of `offline` in which the goal was working or had yet to start. A site can lose its power
    /// at any time, so that is no failure, unless the policy says that it is.
    #[must_use]
    pub fn interrupted(&self, offline: &RoaringBitmap) -> RoaringBitmap {
        let is_patient = |rollout: &&Rollout| {
            rollout.is_in_progress() && !rollout.is_rollback && rollout.policy.offline != Offline::Fail
        };
        let Some(rollout) = self.rollout.as_deref().filter(is_patient) else { return RoaringBitmap::new() };
        let had_no_fault = |cluster: &ClusterId| match self.reports.verdicts().of(*cluster) {
            Some(Verdict::Pending) => rollout.soaks.is_interrupted(*cluster) || !rollout.has_been_failing(*cluster),
            Some(_) => self.reports.is_passing_alone(*cluster) && !is_failing(self, *cluster),
            None => self.reports.unconfirmed().contains_key(cluster),
        };
        ((offline & &rollout.moved.0) - &rollout.failed.0).into_iter().filter(had_no_fault).collect()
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

/// Whether the cluster is one of [`Bundle::failing`], and no other bundle is the likelier cause.
pub(in crate::state::delivery) fn is_failing(bundle: &Bundle, cluster: ClusterId) -> bool {
    match (bundle.finding(cluster).map(|finding| &finding.effect), bundle.reports.verdicts().of(cluster)) {
        (Some(Effect::Breaks), _) => true,
        (Some(Effect::DependencyDown | Effect::BrokenBy(_)), _) => false,
        (_, Some(verdict)) => verdict == Verdict::Failing,
        (_, None) => bundle.reports.health(cluster) == Health::Degraded,
    }
}
