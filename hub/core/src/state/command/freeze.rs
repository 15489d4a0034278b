//! The commands of change freezes.

use hub_desired::source::catalog::spec::FreezeSpec;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

/// A freeze's `id` is its key in [`Fleet::freezes`](crate::state::Fleet).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum FreezeCommand {
    /// Adds a version of a Freeze from Git.
    Declare {
        id: String,
        name: String,
        spec: Box<FreezeSpec>,
    },
    Remove {
        id: String,
    },
    /// Only the leader evaluates schedules, because replicas may have other clocks and time zone data.
    Enter {
        id: String,
        phase: FreezePhase,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum FreezePhase {
    /// Starts at this Unix time in milliseconds; 0 until the leader has evaluated it.
    Scheduled(u64),
    Active {
        since_unix_millis: u64,
        until_unix_millis: Option<u64>,
    },
    Ended,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum FreezeAction {
    /// The spec has no times.
    Start { spec: Box<FreezeSpec>, duration_millis: u64 },
    /// Ends freezes that operators started.
    End { names: Vec<String> },
    /// Expedites the stage's newest release, and lets it pass freezes. `goal` is as for an action on a rollout.
    Expedite { bundle: String, goal: Option<Digest> },
}
