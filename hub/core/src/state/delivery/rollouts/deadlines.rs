//! When an updated cluster fails unless it recovers. The planner acts on this time, and the views count down to it.

use crate::state::ClusterId;
use crate::state::rollout::Rollout;

impl Rollout {
    /// The fleet time at which a connected cluster fails: the earlier of its deadline and the end of `crashGrace`.
    /// `None` if it is healthy, blocked, skipped or has failed.
    #[must_use]
    pub fn fails_at(&self, cluster: ClusterId) -> Option<u64> {
        let deadline = self.deadline_of(cluster)?;
        Some(crash_grace_end(self, cluster).map_or(deadline, |end| end.min(deadline)))
    }

    /// Like [`Self::fails_at`], for a disconnected cluster. Its crash may have ended unseen, so only the deadline counts.
    #[must_use]
    pub fn deadline_of(&self, cluster: ClusterId) -> Option<u64> {
        let is_exempt =
            self.blocked.contains(cluster) || self.skipped.contains(cluster) || self.failed.contains(cluster);
        let start = self.unhealthy.get(&cluster).filter(|_| !is_exempt)?;
        Some(start + self.policy.deadline.secs * 1_000)
    }
}

/// A rollback has nothing better to offer, and a retry is a request for more time, so both get the whole deadline.
fn crash_grace_end(rollout: &Rollout, cluster: ClusterId) -> Option<u64> {
    if rollout.is_rollback || rollout.retried.contains(cluster) {
        return None;
    }
    Some(rollout.relapses.crashing_since(cluster)? + rollout.policy.crash_grace().secs * 1_000)
}
