//! The states of a rollout, and their names.

use hub_core::state::rollout::State;

/// Ordered worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RolloutState {
    /// A wave exceeded its failure budget, the rollout ended with failed clusters, or a rollback cannot restore some.
    Failed,
    /// A rollback has not restored all clusters yet.
    RollingBack,
    RolledBack,
    Aborted,
    /// Blocked by the deletion guard, an error in Git, a metric gate without data, an image that cannot be pulled, a
    /// wave whose clusters have all left or are offline, or another bundle that the release may have broken.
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

/// The state name of a past rollout. One that was still running when it was replaced is "superseded".
#[must_use]
pub fn final_state_name(state: &State) -> &'static str {
    if *state == State::Running { "superseded" } else { state_name(state) }
}

/// The state name used in JSON output and metric labels.
#[must_use]
pub fn state_name(state: &State) -> &'static str {
    match state {
        State::Running => "running",
        State::Failed(_) => "failed",
        State::Paused(_) => "paused",
        State::Aborted(_) => "aborted",
        State::Done => "done",
    }
}
