//! Fleet time, as the leader gives it: from entry to entry by its monotonic clock, and only while rollouts need it.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::limits;

use super::Waiting;
use crate::planner::{Around, Heard, Maintenance};
use crate::state::command::Command;
use crate::state::{Bundle, Fleet, ROLLOUT_LEVEL};

/// What the leader remembers of time.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The monotonic clock as it was shown last, in milliseconds.
    now: u64,
    /// The same at the last entry that said how much went by; `None`: this leader has said nothing yet.
    told: Option<u64>,
    /// Bundles that time alone changes something of, and when. Fleet time, in milliseconds.
    pub(super) again_at: BTreeMap<String, u64>,
}

impl Clock {
    /// What went by since the last entry that said so, in milliseconds.
    fn passed(&self) -> u64 {
        self.told.map_or(0, |told| self.now.saturating_sub(told))
    }

    /// Whether it must be said now.
    pub(super) fn is_due(&self) -> bool {
        self.quiet_millis() == 0
    }

    /// How long it may still say nothing, in milliseconds: what went by since it did is lost with this leader.
    fn quiet_millis(&self) -> u64 {
        (limits::CLOCK_TOLD_SECS * 1_000).saturating_sub(self.passed())
    }
}

fn runs(fleet: &Fleet) -> bool {
    fleet.bundles.values().any(|bundle| bundle.rollout.as_ref().is_some_and(|rollout| rollout.counts_time()))
}

impl Waiting {
    /// What is seen beside the log, at any time. Where silence may be the hub's own fault, fleet time stands still, unless
    /// somebody knows better.
    pub fn look_around(&mut self, fleet: &Fleet, mut heard: Heard, maintenance: Arc<Maintenance>, minute: Option<u64>) {
        heard.is_impaired &= fleet.clock_millis >= fleet.trusts_silence_until;
        let next = self.around.next(heard, maintenance, minute);
        let before = std::mem::replace(&mut self.around, next);
        let (then, now) = (&before.heard, &self.around.heard);
        let is_other_time = !self.around.has_calendar_of(&before);
        let changed = (&then.away ^ &now.away) | (&then.silent ^ &now.silent) | (&then.unjoined ^ &now.unjoined);
        let concerns = |bundle: &Bundle| {
            let Some(rollout) = &bundle.rollout else { return false };
            is_other_time && self.around.has_turned(&before, &rollout.policy)
                || then.is_impaired != now.is_impaired
                // One that nobody wants it in any more may still be known as silent, or not to have let go, or may fall silent
                // because it did.
                || !changed.is_disjoint(&rollout.aside.0)
                || !changed.is_disjoint(&rollout.moved.0)
                || changed.iter().any(|cluster| {
                    let is_late = rollout.late.contains_key(&cluster);
                    is_late || bundle.goal.contains_key(&cluster) || bundle.assigned.contains_key(&cluster)
                })
        };
        let paced = fleet.bundles.iter().filter(|(_, bundle)| concerns(bundle));
        self.dirty.extend(paced.map(|(name, _)| name.clone()));
    }

    /// What was seen last beside the log.
    #[must_use]
    pub fn around(&self) -> &Around {
        &self.around
    }

    /// Shows the monotonic clock. Says in how many milliseconds a rollout is to be looked at again.
    pub(super) fn mind_rollouts(&mut self, fleet: &Fleet, now_mono_millis: u64) -> Option<u64> {
        let clock = &mut self.clock;
        clock.now = clock.now.max(now_mono_millis);
        if clock.told.is_none() || self.around.heard.is_impaired || !runs(fleet) {
            clock.told = Some(clock.now);
        }
        let now = fleet.clock_millis + clock.passed();
        self.around.now_millis = now;
        self.dirty.extend(clock.again_at.extract_if(.., |_, at| *at <= now).map(|(name, _)| name));
        let quiet = runs(fleet).then(|| clock.quiet_millis().max(1));
        clock.again_at.values().min().map(|at| at - now).into_iter().chain(quiet).min()
    }

    /// The commands of an entry, with the time that went by before them where a rollout counts it. Without any, there is an
    /// entry for that alone every now and then.
    pub(super) fn timed(&mut self, fleet: &Fleet, mut commands: Vec<Command>) -> Vec<Command> {
        let passed = self.clock.passed();
        let is_due = !commands.is_empty() || self.clock.is_due();
        if passed > 0 && is_due && fleet.level >= ROLLOUT_LEVEL && runs(fleet) {
            self.clock.told = Some(self.clock.now);
            commands.insert(0, Command::Pass(passed));
        }
        commands
    }
}
