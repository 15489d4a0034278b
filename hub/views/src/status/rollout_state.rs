//! The states of a rollout, and their names.

use hub_core::state::Attribution;

/// Ordered worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RolloutState {
    /// A wave exceeded its failure budget, the rollout ended with failed clusters, or a rollback cannot restore some.
    Failed,
    /// A rollback has not restored all clusters yet.
    RollingBack,
    RolledBack,
    Aborted,
    /// It needs a person for something other than an approval: the deletion guard, an error in Git, a metric gate without
    /// data, an image that cannot be pulled, a wave whose clusters are all away, or a failure with several suspects.
    Blocked,
    Paused,
    AwaitingApproval,
    /// All waves have ended, but some clusters lack the release because they are offline, suspended or skipped, or
    /// cannot try it.
    Incomplete,
    Running,
    Succeeded,
}

impl RolloutState {
    /// The value used in JSON output and metric labels.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::RollingBack => "rolling_back",
            Self::RolledBack => "rolled_back",
            Self::Aborted => "aborted",
            Self::Blocked => "blocked",
            Self::Paused => "paused",
            Self::AwaitingApproval => "awaiting_approval",
            Self::Incomplete => "incomplete",
            Self::Running => "running",
            Self::Succeeded => "succeeded",
        }
    }
}

/// Where one release or rollback stands in one stage, apart from the health of its clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Running,
    Paused(Attribution),
    Failed,
    Aborted(Attribution),
    /// The last wave has passed, which does not imply success.
    Done,
    Superseded,
}

impl Phase {
    /// The value used in JSON output and metric labels.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused(_) => "paused",
            Self::Failed => "failed",
            Self::Aborted(_) => "aborted",
            Self::Done => "done",
            Self::Superseded => "superseded",
        }
    }
}
