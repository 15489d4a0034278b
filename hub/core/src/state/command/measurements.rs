//! Log commands for what the leader measures: metric gates, and images that clusters pull ahead.

use hub_delivery::facts::Pull;
use hub_delivery::{GateVerdict, MeasuredWave, PullGoal};
use proto_model::prepull::Progress;
use serde::{Deserialize, Serialize};

/// A verdict on all gates of one wave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GateResult {
    /// The first bundle of the wave's stage.
    pub bundle: String,
    pub wave: MeasuredWave,
    pub verdict: GateVerdict,
}

/// How far one cluster has pulled the images of one release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrepullUpdate {
    pub goal: PullGoal,
    pub progress: Progress,
    /// `None` while it is neither ready nor late.
    pub pull: Option<Pull>,
}
