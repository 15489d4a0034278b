//! Breaks cycles of waiting rollouts by superseding one of them, as `drover rollout supersede` would.
//!
//! The search visits every cluster that is off its goal, so it runs on a timer and not with every plan.

use std::collections::BTreeMap;

use crate::limits;
use crate::planner::deadlock::{self, Deadlock};
use crate::planner::guard::Facts;
use crate::state::command::{OperatorAction, OperatorRequest, RolloutAction};
use crate::state::{Fleet, stored_text};

#[derive(Debug, Default)]
pub(super) struct DeadlockBreaker {
    /// The fleet time of the next search.
    due_millis: u64,
    /// The bundles that the last search found, each with its rollout's number and count of updated clusters.
    suspects: BTreeMap<String, (u64, u64)>,
}

impl DeadlockBreaker {
    /// The request to supersede a rollout that was in a cycle at the last search too, and has not advanced since. One
    /// is enough to break a cycle, so the others have to be found twice again.
    pub(super) fn poll(&mut self, fleet: &Fleet, facts: &dyn Facts, now_millis: u64) -> Option<OperatorRequest> {
        if now_millis < self.due_millis {
            return None;
        }
        self.due_millis = now_millis + limits::DEADLOCK_CHECK_SECS * 1_000;
        let before = std::mem::take(&mut self.suspects);
        for Deadlock { bundle, needed_by } in deadlock::find(fleet, facts) {
            let rollout = fleet.bundles().get(bundle)?.rollout.as_ref()?;
            let progress = (rollout.number, rollout.moved.0.len());
            if before.get(bundle) == Some(&progress) {
                self.suspects.clear();
                let (goal, action) = (rollout.goal, RolloutAction::Supersede);
                return Some(OperatorRequest {
                    groups: Vec::new(),
                    request: format!("deadlock-{}-{}", fleet.epoch(), fleet.revision()),
                    actor: stored_text::DEADLOCK_DETECTION.into(),
                    reason: format!(
                        "the rollout waits for {needed_by}, which needs the release that is queued behind it"
                    ),
                    action: OperatorAction::Rollout { bundle: bundle.into(), goal, action },
                });
            }
            self.suspects.insert(bundle.into(), progress);
        }
        None
    }
}
