//! Advances fleet time from the leader's monotonic clock, only while a rollout needs it, and marks bundles dirty when
//! the planner's inputs change.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::limits;

use super::Waiting;
use crate::planner::{Around, Heard, Maintenance};
use crate::state::command::Command;
use crate::state::{Bundle, Fleet, ROLLOUT_LEVEL};

#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The latest monotonic time, in milliseconds.
    now: u64,
    /// The monotonic time up to which fleet time has been proposed; `None` before this leader's first poll.
    told: Option<u64>,
    /// The fleet time at which each bundle must be planned again.
    pub(super) again_at: BTreeMap<String, u64>,
}

impl Clock {
    /// Milliseconds that have not been added to fleet time yet.
    fn passed(&self) -> u64 {
        self.told.map_or(0, |proposed_until| self.now.saturating_sub(proposed_until))
    }

    pub(super) fn is_due(&self) -> bool {
        self.quiet_millis() == 0
    }

    /// Milliseconds until elapsed time must be proposed. Time that was not proposed is lost in a leader change.
    fn quiet_millis(&self) -> u64 {
        (limits::CLOCK_TOLD_SECS * 1_000).saturating_sub(self.passed())
    }
}

fn runs(fleet: &Fleet) -> bool {
    fleet.bundles.values().any(|bundle| bundle.rollout.as_ref().is_some_and(|rollout| rollout.counts_time()))
}

impl Waiting {
    /// Updates connectivity and maintenance windows. While the hub is impaired, fleet time stops unless an operator has
    /// overridden the check.
    pub fn look_around(
        &mut self,
        fleet: &Fleet,
        mut connectivity: Heard,
        maintenance: Arc<Maintenance>,
        minute: Option<u64>,
    ) {
        connectivity.is_impaired &= fleet.clock_millis >= fleet.trusts_silence_until;
        let next = self.around.next(connectivity, maintenance, minute);
        let before = std::mem::replace(&mut self.around, next);
        let (old, now) = (&before.heard, &self.around.heard);
        let calendar_changed = !self.around.has_calendar_of(&before);
        let changed = (&old.away ^ &now.away) | (&old.silent ^ &now.silent) | (&old.unjoined ^ &now.unjoined);
        let is_affected = |bundle: &Bundle| {
            let Some(rollout) = &bundle.rollout else { return false };
            calendar_changed && self.around.has_turned(&before, &rollout.policy)
                || old.is_impaired != now.is_impaired
                // A cluster without a goal still matters: it may be deferred, be in the middle of a removal, or go
                // offline because of one.
                || !changed.is_disjoint(&rollout.aside.0)
                || !changed.is_disjoint(&rollout.moved.0)
                || changed.iter().any(|cluster| {
                    let is_unhealthy = rollout.late.contains_key(&cluster);
                    is_unhealthy || bundle.goal.contains_key(&cluster) || bundle.assigned.contains_key(&cluster)
                })
        };
        let affected = fleet.bundles.iter().filter(|(_, bundle)| is_affected(bundle));
        self.dirty.extend(affected.map(|(name, _)| name.clone()));
    }

    #[must_use]
    pub fn around(&self) -> &Around {
        &self.around
    }

    /// Records the monotonic time and returns the milliseconds until a rollout must be evaluated again.
    pub(super) fn mind_rollouts(&mut self, fleet: &Fleet, now_mono_millis: u64) -> Option<u64> {
        let clock = &mut self.clock;
        clock.now = clock.now.max(now_mono_millis);
        if clock.told.is_none() || self.around.heard.is_impaired || !runs(fleet) {
            clock.told = Some(clock.now);
        }
        let now = fleet.clock_millis + clock.passed();
        self.around.now_millis = now;
        self.dirty.extend(clock.again_at.extract_if(.., |_, at| *at <= now).map(|(name, _)| name));
        let until_due = runs(fleet).then(|| clock.quiet_millis().max(1));
        clock.again_at.values().min().map(|at| at - now).into_iter().chain(until_due).min()
    }

    /// Prepends the elapsed time to an entry's commands if a rollout needs it. With no commands, time gets its own
    /// entry periodically.
    pub(super) fn timed(&mut self, fleet: &Fleet, mut commands: Vec<Command>) -> Vec<Command> {
        let elapsed = self.clock.passed();
        let is_due = !commands.is_empty() || self.clock.is_due();
        if elapsed > 0 && is_due && fleet.level >= ROLLOUT_LEVEL && runs(fleet) {
            self.clock.told = Some(self.clock.now);
            commands.insert(0, Command::Pass(elapsed));
        }
        commands
    }
}
