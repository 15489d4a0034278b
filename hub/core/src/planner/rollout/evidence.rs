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

    /// The clusters that a group waits for because all that could try the release, or be measured, have left or are unavailable.
    pub(super) fn absent_witnesses(&self, group: &WaveGroup, members: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let Some(turns) = rollout.turns.stored().filter(|_| !rollout.skips_gates()) else {
            return RoaringBitmap::new();
        };
        let mut updated =
            rollout.without_exempt(&(&rollout.moved.0 & inputs.targeted)) - self.deferred_after_assignment();
        // The budget may tolerate a failure, but that is no evidence for the release.
        if rollout.policy.on_failure != OnFailure::Continue {
            updated -= &rollout.failed.0 - &rollout.accepted_failures.0;
        }
        // A cluster loses its declaration before the goals of that commit are published.
        let remaining = (members & inputs.targeted) - inputs.holds.of(Reason::Undeclared);
        let with_new_value = (members & inputs.with_untried_values) - &rollout.failed.0;
        if !updated.is_disjoint(&remaining) {
            return with_new_value;
        }
        // A restored hub defers a cluster that has not reported, before that counts as offline.
        let silent = inputs.holds.of(Reason::Recovery);
        let offline = (&remaining & inputs.off_goal & (silent | &inputs.connectivity.offline)) - inputs.unenrolled();
        let left = if remaining.is_empty() { members | &turns.departed.0 } else { RoaringBitmap::new() };
        let offline = rollout.without_exempt(&offline) - &rollout.failed.0;
        let absent = (offline | (left - inputs.handed_over - &turns.dropped.0)) - &rollout.skipped.0;
        // A cluster that has left goes on soaking, but only counts while the release works there.
        let witnesses = &rollout.passed.0 | (&turns.departed.0 & inputs.healthy);
        let is_tried = !updated.is_disjoint(&witnesses) || rollout.has_clusters_ahead();
        if absent.is_empty()
            || is_tried && rollout.active_gates().is_empty() && absent.is_disjoint(inputs.with_untried_values)
        {
            // If nothing has been tried, `untried` holds the group.
            return if is_tried { with_new_value } else { RoaringBitmap::new() };
        }
        let changing = rollout.without_exempt(&(inputs.off_goal & inputs.targeted));
        let mut later = inputs.groups.range::<WaveGroup, _>((Bound::Excluded(group), Bound::Unbounded));
        if later.any(|(_, members)| !members.is_disjoint(&changing)) { absent } else { RoaringBitmap::new() }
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
