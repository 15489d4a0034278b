//! Makes a goal wait for an approval if the hub, and not Git, has changed it.
//!
//! The goal is published with a copy of its policy whose first wave needs an approval. That gates every cluster.

use std::sync::Arc;

use hub_desired::goal::Pair;
use hub_desired::source::catalog::spec::RolloutPolicySpec;

use super::DesiredBundle;
use crate::state::rollout::State;
use crate::state::{Bundle, Fleet};

impl DesiredBundle {
    /// Call it for a bundle that no commit has touched since another hub process published its goal. Returns whether the
    /// goal waits for an approval, because it differs from that one or an earlier call has found so.
    pub fn require_approval_if_changed(&mut self, fleet: &Fleet, name: &str) -> bool {
        let Some(bundle) = fleet.bundles().get(name) else { return false };
        let policy = self.policy.as_deref().cloned().unwrap_or_else(RolloutPolicySpec::single_wave);
        let gated = Arc::new(policy.with_first_approval());
        let was_gated = published_policy(bundle) == Some(&gated) && is_unfinished(bundle);
        let needs_approval = was_gated || self.replaces_content(fleet, bundle);
        if needs_approval {
            self.policy = Some(gated);
        }
        needs_approval
    }

    fn replaces_content(&self, fleet: &Fleet, bundle: &Bundle) -> bool {
        let is_content = |pair: &Pair| !pair.is_withheld() || pair.is_pending();
        self.listed().filter(|(_, pair)| is_content(pair)).any(|(cluster, pair)| {
            let published = fleet.pair_of(bundle.goals.latest_goal().get(&cluster).copied());
            let assigned = fleet.assigned(bundle, cluster);
            assigned.is_some_and(|assigned| assigned != pair)
                && published.is_some_and(|published| !published.is_withheld() && published != pair)
        })
    }
}

fn published_policy(bundle: &Bundle) -> Option<&Arc<RolloutPolicySpec>> {
    match bundle.goals.stage().as_deref().filter(|stage| stage.from.is_some()) {
        Some(stage) => stage.policy.as_ref(),
        None => bundle.goals.wanted().2,
    }
}

/// Whether the published goal has yet to pass its waves.
#[must_use]
pub fn is_unfinished(bundle: &Bundle) -> bool {
    bundle.goal() != bundle.goals.latest_goal()
        || bundle.rollout.as_ref().is_some_and(|rollout| rollout.state != State::Done)
}
