//! What a wave does about updated clusters that have neither passed nor failed.

use std::ops::Bound;

use hub_desired::source::catalog::spec::OnFailure;
use hub_desired::waves::WaveGroup;
use roaring::RoaringBitmap;

use super::Evaluator;
use crate::limits;
use crate::planner::decision::Reason;

impl Evaluator<'_> {
    /// The clusters in which the change works.
    pub(super) fn proof(&self) -> RoaringBitmap {
        self.rollout.without_exempt(&self.rollout.moved.0) - self.unhealthy()
    }

    /// Even a short outage pauses a soak: a site that reboots in a minute has not run the release for that minute.
    pub(super) fn disconnected_in_soak(&self) -> RoaringBitmap {
        let rollout = self.rollout;
        if rollout.current.as_ref().is_none_or(|group| self.soak_millis(group) == 0) {
            return RoaringBitmap::new();
        }
        &self.inputs.connectivity.disconnected & &rollout.members.0 & &rollout.soaks.judged.0
    }

    fn outages(&self) -> RoaringBitmap {
        let interrupted = self.inputs.holds.awaited_beyond_budget() - &self.rollout.skipped.0;
        interrupted.into_iter().filter(|cluster| self.rollout.unhealthy.contains_key(cluster)).collect()
    }

    /// The release may be what took a cluster offline, so a group leaves behind no more than its failure budget.
    pub(super) fn tolerated_outages(&self) -> RoaringBitmap {
        let (rollout, outages) = (self.rollout, self.outages());
        if outages.is_empty() || rollout.skips_gates() || rollout.policy.on_failure == OnFailure::Continue {
            return outages;
        }
        let lost = (&rollout.failed.0 - &rollout.accepted_failures.0 - &rollout.skipped.0) | &outages;
        let members = &rollout.members.0;
        if members.intersection_len(&lost) <= rollout.policy.failure_budget.of(members.len()) {
            outages
        } else {
            outages - members
        }
    }

    /// Whether a group waits because the change has worked in none of its clusters. The last group has nobody to protect.
    pub(super) fn lacks_evidence(&self, group: &WaveGroup, members: &RoaringBitmap) -> bool {
        let undecided = (self.inputs.holds.of(Reason::NoEvidence) - &self.rollout.skipped.0) | self.outages();
        if self.rollout.without_exempt(&undecided).is_disjoint(members) || self.rollout.skips_gates() {
            return false;
        }
        let is_last =
            self.inputs.groups.range::<WaveGroup, _>((Bound::Excluded(group), Bound::Unbounded)).next().is_none();
        if is_last { self.proof().is_empty() } else { self.proof().is_disjoint(members) }
    }

    /// The clusters that neither occupy a slot of a rollback nor hold its next wave.
    pub(super) fn broken_in_rollback(&self) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if !rollout.is_rollback {
            return RoaringBitmap::new();
        }
        &rollout.broken.0 | &rollout.blocked.0 | inputs.failing | &inputs.connectivity.offline
    }

    /// When a rollback counts as stuck on such clusters; `None` if it waits for none.
    pub(super) fn stuck_at(&self) -> Option<u64> {
        let rollout = self.rollout;
        let open =
            self.broken_in_rollback() - &rollout.failed.0 - &rollout.skipped.0 - self.deferred_after_assignment();
        Some(open.iter().filter_map(|cluster| rollout.unhealthy.get(&cluster)).max()? + limits::STUCK_ROLLBACK_MILLIS)
    }

    /// After its last wave, a stuck rollback makes way for a fix. A release with a lapsed gate must not count as proven.
    pub(super) fn may_end(&self) -> bool {
        self.rollout.lapsed_gate().is_none()
            && self.stuck_at().is_none_or(|at| self.inputs.has_waiting_fix && at <= self.inputs.now_millis)
    }
}
