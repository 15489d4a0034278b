//! The metric gates of the groups that a rollout has passed, which are measured until it ends. From level 11.
//!
//! A breach there holds the rollout and fails nothing. Missing data neither starts that wait nor ends it.

use hub_desired::goal::Bits;
use hub_desired::waves::WaveGroup;
use serde::{Deserialize, Serialize};

use crate::state::rollout::{Rollout, State};
use crate::state::{Bundle, GateVerdict};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PassedGates {
    pub group: WaveGroup,
    pub members: Bits,
    pub breach: Option<GateBreach>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct GateBreach {
    pub gate: String,
    pub reason: String,
}

impl Rollout {
    /// Call it before the next group starts. Gates whose failure an operator has accepted are left out.
    pub(super) fn keep_measuring_current_group(&mut self) {
        let has_passed = matches!(self.gate, Some(GateVerdict::Passed { .. }));
        if let Some(group) = self.current.clone().filter(|_| has_passed) {
            self.passed_gates.retain(|passed| passed.group != group);
            self.passed_gates.push(PassedGates { group, members: self.members.clone(), breach: None });
        }
    }

    /// They are also measured while the rollout has stopped, so that it does not resume on an old result.
    pub(crate) fn watched_gates(&self) -> impl Iterator<Item = &PassedGates> {
        let applies = self.is_in_progress() && !self.skips_gates();
        self.passed_gates.iter().filter(move |passed| applies && self.has_passed(&passed.group))
    }

    /// The first passed group with a gate that is out of bounds.
    pub(crate) fn lapsed_gate(&self) -> Option<(&WaveGroup, &GateBreach)> {
        self.watched_gates().find_map(|passed| Some((&passed.group, passed.breach.as_ref()?)))
    }
}

/// A newer commit replaces such a rollout, because it may be the fix.
pub(in crate::state::delivery) fn awaits_passed_gate(bundle: &Bundle) -> bool {
    bundle.rollout.as_ref().is_some_and(|rollout| rollout.state == State::Running && rollout.lapsed_gate().is_some())
}
