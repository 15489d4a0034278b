//! Finds the clusters that an idle group still waits for, because nothing else can test the release for those after it.
//!
//! A *witness* is a cluster that runs the release. `wave_index` has already chosen a stand-in wherever the wave may take one.
//!
//! | needs a witness | from |
//! |---|---|
//! | a wave with a soak | any of its groups |
//! | a covered kind with several clusters | that kind |
//! | a metric gate | its group |
//! | a new value, in a wave with a soak | the clusters that get that value |
//! | any other release | this group or an earlier one |

use hub_desired::waves::WaveGroup;
use roaring::RoaringBitmap;

use super::{Evaluator, OnFailure};
use crate::planner::decision::Reason;

impl Evaluator<'_> {
    /// Call it once no member is left to update. `drover rollout skip` ends the wait for a cluster.
    pub(super) fn absent_witnesses(&self, group: &WaveGroup, members: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if !rollout.turns.is_stored() || rollout.skips_gates() {
            return RoaringBitmap::new();
        }
        let of_kinds = inputs.absent_canaries.get(&group.wave).cloned().unwrap_or_default();
        let of_values = (members & inputs.with_untried_values) - &rollout.failed.0;
        // A cluster loses its declaration before the goals of that commit are published.
        let remaining = (members & inputs.targeted) - inputs.holds.of(Reason::Undeclared);
        let witnesses = self.witnesses();
        if !witnesses.is_disjoint(&remaining) {
            return of_kinds | of_values;
        }
        // A cluster that has left goes on soaking, but only counts while the release works there.
        let departed = &witnesses & &rollout.turns.departed.0 & inputs.healthy;
        let is_tried =
            !departed.is_empty() || !witnesses.is_disjoint(&rollout.passed.0) || rollout.has_clusters_ahead();
        let unreachable = self.unreachable(members, &remaining);
        let needs_own = !is_tried || !rollout.active_gates().is_empty() || !unreachable.is_disjoint(&of_values);
        if needs_own && !unreachable.is_empty() && !self.changing_after(group).is_empty() {
            return unreachable;
        }
        let of_soak = match departed.is_empty() && self.soak_lacks_witness(group, &witnesses) {
            true => self.without_release(&remaining) | unreachable,
            false => RoaringBitmap::new(),
        };
        // If nothing has been tried, `untried` already holds the group for a cause that only its cluster can end.
        if is_tried { of_kinds | of_values | of_soak } else { of_soak & inputs.holds.of(Reason::Frozen) }
    }

    /// The first group of an earlier wave that had nobody to update, and now has a cluster that can be its witness. It
    /// is too late for that once this group or a later one has updated a cluster.
    pub(super) fn group_to_reopen(&self, current: &WaveGroup) -> Option<(&WaveGroup, &RoaringBitmap)> {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if rollout.is_rollback {
            return None;
        }
        let updated = rollout.without_exempt(&rollout.moved.0);
        let begun = inputs.groups.range::<WaveGroup, _>(..=current).rev();
        let idle = begun.take_while(|(_, members)| members.is_disjoint(&updated));
        let has_new_witness = |members: &RoaringBitmap| {
            let new = rollout.without_exempt(&(members & inputs.off_goal & inputs.targeted)) - &rollout.passed.0;
            !new.is_empty() && !new.is_subset(&(inputs.deferrable() | inputs.unenrolled() | inputs.holds.left_behind()))
        };
        idle.filter(|(group, members)| group.wave < current.wave && has_new_witness(members)).last()
    }

    fn witnesses(&self) -> RoaringBitmap {
        let rollout = self.rollout;
        let mut updated =
            rollout.without_exempt(&(&rollout.moved.0 & self.inputs.targeted)) - self.deferred_after_assignment();
        // The budget may tolerate a failure, but that is no evidence for the release.
        if rollout.policy.on_failure != OnFailure::Continue {
            updated -= &rollout.failed.0 - &rollout.accepted_failures.0;
        }
        updated
    }

    /// The offline ones of the `remaining` members or, if none remain, those that have left.
    fn unreachable(&self, members: &RoaringBitmap, remaining: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if remaining.is_empty() {
            let left = (members | &rollout.turns.departed.0) - inputs.handed_over - &rollout.turns.dropped.0;
            return left - &rollout.skipped.0;
        }
        // A restored hub defers a cluster that has not reported, before that counts as offline.
        let silent = inputs.holds.of(Reason::Recovery) | &inputs.connectivity.offline;
        let offline = (remaining & inputs.off_goal & silent) - inputs.unenrolled();
        rollout.without_exempt(&offline) - &rollout.failed.0 - &rollout.skipped.0
    }

    /// Those of `clusters` that are due to test the release and have not applied it, for whatever cause.
    fn without_release(&self, clusters: &RoaringBitmap) -> RoaringBitmap {
        let (rollout, inputs) = (self.rollout, self.inputs);
        let unapplied = inputs.off_goal | inputs.holds.of(Reason::SuspendedAfterAssignment);
        rollout.without_exempt(&(clusters & unapplied)) - &rollout.skipped.0 - &rollout.turns.ahead.0
    }

    /// Whether others depend on the soak of the group's wave, and no other group of that wave has a witness or can get one.
    fn soak_lacks_witness(&self, group: &WaveGroup, witnesses: &RoaringBitmap) -> bool {
        let (rollout, inputs) = (self.rollout, self.inputs);
        if self.soak_millis(group) == 0 {
            return false;
        }
        let later = self.changing_after(group) - inputs.unenrolled();
        let available = &later - inputs.deferrable() - &rollout.skipped.0 - rollout.left_to_pull();
        let mut own_wave = inputs.groups.iter().filter(|(other, _)| other.wave == group.wave);
        let has_witness = own_wave.any(|(_, members)| {
            !members.is_disjoint(witnesses)
                || !members.is_disjoint(&available)
                || !members.is_disjoint(&rollout.turns.ahead.0)
        });
        let mut later_waves = inputs.groups.iter().filter(|(other, _)| other.wave > group.wave);
        !has_witness && (inputs.has_later_stage || later_waves.any(|(_, members)| !members.is_disjoint(&later)))
    }
}
