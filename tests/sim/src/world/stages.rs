//! The workload with stages, and the operators' promotions and hotfixes.

use hub_core::state::Fleet;
use hub_core::state::command::{OperatorAction, RolloutAction};
use proto_model::Digest;

use super::World;
use crate::counts::Event;
use crate::invariants::liveness;

/// A random pipeline can have a stage without clusters, or one that needs an object which a later stage still owns. After
/// this time, operators deploy the head as a hotfix.
const HOTFIX_AFTER_MILLIS: u64 = 300_000;

impl World {
    /// A world without faults or random commits, whose stages `b0`, `b1` and so on have these soak times.
    #[must_use]
    pub fn with_pipeline(seed: u64, soaks_minutes: &[u64]) -> Self {
        let mut world = Self::new(seed, None, false);
        world.repo.has_stages = true;
        world.repo.set_pipeline(soaks_minutes);
        world.stop_faults();
        world
    }

    /// Links the random bundles into a pipeline.
    pub(crate) fn add_stages(&mut self) {
        self.repo.has_stages = true;
        self.operators.promotes = true;
    }

    /// Commits a change to every stage, and returns the commit.
    pub fn release(&mut self) -> String {
        self.repo.release();
        self.repo.commit_id()
    }

    pub(super) fn act_on_stages(&mut self, fleet: &Fleet) {
        if !self.operators.promotes {
            return;
        }
        if self.is_injecting_faults && self.rng.chance(200) {
            self.release();
        }
        for (name, bundle) in fleet.bundles() {
            let Some(stage) = bundle.goals.stage().as_ref().filter(|stage| stage.from.is_some()) else { continue };
            let action = if self.is_injecting_faults {
                let commit = self.rng.pick(&stage.candidates).map(|one| one.commit().to_owned()).unwrap_or_default();
                match self.rng.below(100) {
                    0..=14 => RolloutAction::Promote { commit, wave: None },
                    15..=18 => RolloutAction::Hotfix { commit },
                    _ => continue,
                }
            } else if self.now > HOTFIX_AFTER_MILLIS
                && (stage.waiting().next().is_some() || bundle.is_withdrawn())
                && !liveness::unsettled(self).is_empty()
            {
                RolloutAction::Hotfix { commit: self.repo.commit_id() }
            } else {
                continue;
            };
            let action = OperatorAction::Rollout { bundle: name.clone(), goal: Digest::default(), action };
            self.submit_operator_request(Event::RolloutAction, action);
        }
    }
}
