//! Counts the slots of `maxConcurrent`, for every route by which a cluster gets new content.
//!
//! A cluster may start while fewer clusters of the bundle are updating than its own wave allows, in whichever wave they
//! are. A limit of `100%` counts only the cluster's own group.

use hub_desired::source::catalog::Amount;
use hub_desired::source::catalog::spec::RolloutPolicySpec;
use hub_desired::waves::WaveGroup;
use roaring::RoaringBitmap;

use super::decision::Route;
use super::rollout;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Slots {
    /// The clusters that are assigned new content, and have neither passed nor failed.
    pub(super) updating: RoaringBitmap,
    /// Those of `updating` that only catch up. Newer content can take over their slot.
    pub(super) catching_up: RoaringBitmap,
    /// The updated clusters that cannot try the release, and the number that have passed.
    pub(super) without_evidence: u64,
    pub(super) passed: u64,
}

impl Slots {
    /// Gives a slot to as many `waiting` members of a group as its limit allows, and returns those.
    pub(super) fn take(
        &mut self,
        route: Route,
        policy: &RolloutPolicySpec,
        (group, members): (&WaveGroup, &RoaringBitmap),
        waiting: &RoaringBitmap,
    ) -> RoaringBitmap {
        let limit = rollout::slots(policy, group, members.len());
        let updating = match policy.waves.get(group.wave as usize) {
            // A new cluster can take the place of a canary that is still updating.
            Some(wave)
                if wave.max_concurrent == Amount::Percent(100) && wave.take.is_some() && route == Route::Wave =>
            {
                self.updating.difference_len(&(&self.catching_up - members))
            }
            Some(wave) if wave.max_concurrent == Amount::Percent(100) => self.updating.intersection_len(members),
            _ => self.updating.len(),
        };
        // Clusters without evidence give up their slots, unless they outnumber both the slots and the passing clusters. A
        // release that takes nodes down would otherwise go through its whole wave.
        let taken = updating + self.without_evidence.saturating_sub(limit.max(self.passed));
        let waiting = members & waiting;
        let mut starting = if taken <= limit { &waiting & &self.catching_up } else { RoaringBitmap::new() };
        let free = usize::try_from(limit.saturating_sub(taken)).unwrap_or(usize::MAX);
        starting.extend((waiting - &self.catching_up).iter().take(free));
        self.catching_up -= &starting;
        self.updating |= &starting;
        starting
    }
}
