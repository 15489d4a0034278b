//! Advances fleet time from the leader's monotonic clock, only while a rollout needs it, and marks bundles dirty when
//! the planner's inputs change.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ProposalQueue;
use crate::limits;
use crate::planner::{Connectivity, Maintenance, PlannerInputs};
use crate::state::command::Command;
use crate::state::{Bundle, Fleet};

#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The latest monotonic time, in milliseconds.
    now: u64,
    /// The monotonic time up to which fleet time has been proposed; `None` before this leader's first poll.
    proposed_until: Option<u64>,
    /// The monotonic time since which commands or reports have been queued without a break.
    pub(super) backlog_since: Option<u64>,
    /// The fleet time at which each bundle must be planned again.
    pub(super) again_at: BTreeMap<String, u64>,
}

impl Clock {
    /// Milliseconds that have not been added to fleet time yet.
    fn elapsed(&self) -> u64 {
        self.proposed_until.map_or(0, |proposed_until| self.now.saturating_sub(proposed_until))
    }

    pub(super) fn is_due(&self) -> bool {
        self.millis_until_due() == 0
    }

    /// Milliseconds until elapsed time must be proposed. Time that was not proposed is lost in a leader change.
    fn millis_until_due(&self) -> u64 {
        (limits::CLOCK_CHECKPOINT_SECS * 1_000).saturating_sub(self.elapsed())
    }
}

fn any_rollout_needs_clock(fleet: &Fleet) -> bool {
    fleet.bundles().values().any(|bundle| bundle.rollout.as_ref().is_some_and(|rollout| rollout.needs_clock()))
}

impl ProposalQueue {
    /// Updates connectivity and maintenance windows. While the hub is impaired, fleet time stops unless an operator has
    /// overridden the check.
    pub fn update_inputs(
        &mut self,
        fleet: &Fleet,
        mut connectivity: Connectivity,
        maintenance: Arc<Maintenance>,
        minute: Option<u64>,
    ) {
        connectivity.is_impaired &= fleet.clock_millis() >= fleet.impairment_ignored_until();
        let next = self.inputs.next(connectivity, maintenance, minute);
        let before = std::mem::replace(&mut self.inputs, next);
        let (old, now) = (&before.connectivity, &self.inputs.connectivity);
        let calendar_changed = !self.inputs.has_same_calendar(&before);
        let changed = (&old.disconnected ^ &now.disconnected)
            | (&old.offline ^ &now.offline)
            | (&old.unenrolled ^ &now.unenrolled);
        let is_affected = |bundle: &Bundle| {
            let Some(rollout) = &bundle.rollout else {
                // A held cluster that disconnects may have an assignment that Git has taken back.
                return changed.iter().any(|cluster| !bundle.has_goal(cluster));
            };
            calendar_changed && self.inputs.window_changed_since(&before, &rollout.policy)
                || old.is_impaired != now.is_impaired
                || !changed.is_empty() && !bundle.declaration.site_dependencies().is_empty()
                // A cluster without a goal still matters: it may be deferred, be in the middle of a removal, or go
                // offline because of one.
                || !changed.is_disjoint(&rollout.deferred.0)
                || !changed.is_disjoint(&rollout.moved.0)
                || changed.iter().any(|cluster| {
                    let is_unhealthy = rollout.unhealthy.contains_key(&cluster);
                    is_unhealthy || bundle.goal().contains_key(&cluster) || bundle.assigned().contains_key(&cluster)
                })
        };
        let affected = fleet.bundles().iter().filter(|(_, bundle)| is_affected(bundle));
        self.dirty.extend(affected.map(|(name, _)| name.clone()));
    }

    /// Whether the log is so far behind that a cluster's success or failure may be waiting in this queue. Fleet time
    /// stops then, so that neither a deadline nor a soak ends without it.
    #[must_use]
    pub fn is_overloaded(&self) -> bool {
        self.clock.backlog_since.is_some_and(|since| self.clock.now - since >= limits::BACKLOG_SECS_MAX * 1_000)
    }

    pub(super) fn has_backlog(&self) -> bool {
        !self.commands.is_empty() || !self.reports.is_empty()
    }

    #[must_use]
    pub fn inputs(&self) -> &PlannerInputs {
        &self.inputs
    }

    /// Records the monotonic time and returns the milliseconds until a rollout must be evaluated again.
    pub(super) fn poll_rollout_timers(&mut self, fleet: &Fleet, now_mono_millis: u64) -> Option<u64> {
        self.clock.now = self.clock.now.max(now_mono_millis);
        self.clock.backlog_since = self.has_backlog().then(|| self.clock.backlog_since.unwrap_or(self.clock.now));
        let is_stopped = self.inputs.connectivity.is_impaired || self.is_overloaded();
        let clock = &mut self.clock;
        if clock.proposed_until.is_none() || is_stopped || !any_rollout_needs_clock(fleet) {
            clock.proposed_until = Some(clock.now);
        }
        let now = fleet.clock_millis() + clock.elapsed();
        self.inputs.now_millis = now;
        self.dirty.extend(clock.again_at.extract_if(.., |_, at| *at <= now).map(|(name, _)| name));
        let until_due = any_rollout_needs_clock(fleet).then(|| clock.millis_until_due().max(1));
        clock.again_at.values().min().map(|at| at - now).into_iter().chain(until_due).min()
    }

    /// Prepends the elapsed time to an entry's commands if a rollout needs it. With no commands, time gets its own
    /// entry periodically.
    pub(super) fn with_elapsed_time(&mut self, fleet: &Fleet, mut commands: Vec<Command>) -> Vec<Command> {
        let elapsed = self.clock.elapsed();
        let is_due = !commands.is_empty() || self.clock.is_due();
        if elapsed > 0 && is_due && any_rollout_needs_clock(fleet) {
            self.clock.proposed_until = Some(self.clock.now);
            commands.insert(0, Command::Pass(elapsed));
        }
        commands
    }
}
