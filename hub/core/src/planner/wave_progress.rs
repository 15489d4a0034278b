//! The progress of a rollout's current wave, read from the steps that the planner has stored.

use std::ops::RangeInclusive;

use hub_desired::source::catalog::spec::Approval;
use roaring::RoaringBitmap;

use super::rollout::is_tried;
use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, ClusterId};

#[derive(Clone, Copy)]
pub struct WaveProgress<'a> {
    bundle: &'a Bundle,
    rollout: &'a Rollout,
}

impl<'a> WaveProgress<'a> {
    #[must_use]
    pub fn of(bundle: &'a Bundle, rollout: &'a Rollout) -> Self {
        Self { bundle, rollout }
    }

    /// The clusters whose turn has come.
    #[must_use]
    pub fn due(self) -> RoaringBitmap {
        &self.rollout.members.0 - &self.rollout.skipped.0
    }

    /// The clusters that must be assigned the goal before the wave can end.
    pub fn unassigned(self) -> impl Iterator<Item = u32> + use<'a> {
        let open = self.due() - &self.rollout.deferred.0 - &self.rollout.moved.0;
        open.into_iter().filter(move |cluster| !self.bundle.has_goal(*cluster))
    }

    #[must_use]
    pub fn is_assigned(self) -> bool {
        self.unassigned().next().is_none()
    }

    /// Whether the wave may update clusters, and none is updating.
    #[must_use]
    pub fn is_idle(self) -> bool {
        self.rollout.state == State::Running && self.rollout.in_flight() == 0 && !self.rollout.is_awaiting_approval()
    }

    /// The offline and deferred clusters that the wave waits for; empty if it also waits for anything else.
    #[must_use]
    pub fn absent(self, offline: &RoaringBitmap) -> RoaringBitmap {
        let Self { bundle, rollout } = self;
        if !self.is_idle() {
            return RoaringBitmap::new();
        }
        let mut open = self.due() - &rollout.moved.0 - &rollout.failed.0;
        if rollout.current.as_ref().is_none_or(|group| is_tried(rollout, group, &RoaringBitmap::new())) {
            open -= &rollout.deferred.0;
        }
        // An observing cluster is deferred although it has the goal.
        let behind = open.iter().filter(|cluster| !bundle.has_goal(*cluster) || rollout.deferred.contains(*cluster));
        let if_absent = |cluster| (offline.contains(cluster) || rollout.deferred.contains(cluster)).then_some(cluster);
        behind.map(if_absent).collect::<Option<_>>().unwrap_or_default()
    }

    /// Whether the wave's updated clusters wait only for the soak or the metric gates.
    #[must_use]
    pub fn is_soaking(self) -> bool {
        let Self { bundle, rollout } = self;
        let exempt = bundle.without_evidence() | &rollout.failed.0 | &rollout.skipped.0;
        let is_updating = |cluster: &ClusterId| rollout.members.contains(*cluster) && !exempt.contains(*cluster);
        !rollout.skips_gates()
            && !rollout.members.0.is_disjoint(&rollout.moved.0)
            && !rollout.unhealthy.keys().any(is_updating)
            && !bundle.awaits_evidence()
    }

    /// `None` unless the soak is running at fleet time `now_millis`.
    #[must_use]
    pub fn soak_left_millis(self, now_millis: u64) -> Option<u64> {
        let left = self.rollout.soak_end().saturating_sub(now_millis);
        let is_held = self.rollout.is_awaiting_approval() || self.rollout.gate_without_data().is_some();
        (left > 0 && !is_held && self.is_soaking()).then_some(left)
    }

    /// Whether a cluster finds all slots of its group in use.
    #[must_use]
    pub fn lacks_slot(self, cluster: ClusterId, slots: u64) -> bool {
        self.rollout.busy_slots() >= slots && !self.rollout.deferred.contains(cluster)
    }

    /// Whether a wave asks for an approval of its own, and lacks it.
    #[must_use]
    pub fn lacks_approval(self, wave: u32) -> bool {
        let is_required =
            self.rollout.policy.waves.get(wave as usize).is_some_and(|wave| wave.approval != Approval::None);
        is_required && !self.rollout.is_rollback && !self.rollout.approved.contains_key(&wave)
    }

    /// The waves that start without a further approval once `wave` has one.
    #[must_use]
    pub fn released_by(self, wave: u32) -> RangeInclusive<u32> {
        let mut later = (0..).take(self.rollout.policy.waves.len()).filter(|next| *next > wave);
        wave..=later.find(|next| self.lacks_approval(*next)).map_or(u32::MAX, |gated| gated - 1)
    }
}
