//! The type and the result of a rollout's event, so that programs need not read its message.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutEvent {
    pub number: u64,
    pub is_rollback: bool,
    pub step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Started,
    AwaitingApproval,
    Approved,
    WaveStarted,
    /// A metric gate has no data.
    Held,
    Paused,
    /// After a pause, or by a retry.
    Resumed,
    ClusterFailed,
    Ended(Outcome),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Succeeded,
    /// It has passed its waves with failed clusters, or a rollback has not restored all.
    Partial,
    Failed,
    Aborted,
    RolledBack,
    Superseded,
    /// By Git, or from an earlier stage.
    Withdrawn,
    /// By a restore or a regrouping.
    Interrupted,
}

impl Step {
    /// Its `type` in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::AwaitingApproval => "awaiting_approval",
            Self::Approved => "approved",
            Self::WaveStarted => "wave_started",
            Self::Held => "held",
            Self::Paused => "paused",
            Self::Resumed => "resumed",
            Self::ClusterFailed => "cluster_failed",
            Self::Ended(_) => "ended",
        }
    }

    /// Its `result` in the API, which only an ending has.
    #[must_use]
    pub fn result(self) -> Option<&'static str> {
        let Self::Ended(outcome) = self else { return None };
        Some(match outcome {
            Outcome::Succeeded => "succeeded",
            Outcome::Partial => "partial",
            Outcome::Failed => "failed",
            Outcome::Aborted => "aborted",
            Outcome::RolledBack => "rolled_back",
            Outcome::Superseded => "superseded",
            Outcome::Withdrawn => "withdrawn",
            Outcome::Interrupted => "interrupted",
        })
    }
}
