//! Simulates operators who start and end freezes, and admins who expedite through them.

use hub_core::state::Fleet;
use hub_core::state::command::{FreezeAction, OperatorAction};
use hub_desired::source::catalog::spec::FreezeSpec;

use super::World;
use crate::counts::Event;

/// Lower seeds have no freezes.
pub const FIRST_FREEZE_SEED: u64 = 20_000_000;

impl World {
    pub(super) fn act_on_freezes(&mut self, fleet: &Fleet) {
        if !self.has_freezes {
            return;
        }
        let names: Vec<String> = fleet.freezes().keys().cloned().collect();
        let bundles: Vec<_> = fleet.bundles().map(|(name, _)| name.to_owned()).collect();
        let bundle = self.rng.pick(&bundles).cloned();
        let action = match (if self.is_injecting_faults { self.rng.below(100) } else { 0 }, bundle.clone()) {
            (0..=4, _) if !names.is_empty() => FreezeAction::End { names },
            (5..=24, _) => {
                let selector = self.rng.pick(&["", "tier=a", "tier=b"]).and_then(|text| text.parse().ok());
                let excepted = bundle.filter(|_| self.rng.chance(400));
                let (selector, except_bundles) = (selector.unwrap_or_default(), excepted.into_iter().collect());
                let spec = Box::new(FreezeSpec { selector, except_bundles, ..FreezeSpec::default() });
                FreezeAction::Start { spec, duration_millis: self.rng.between(3_000, 25_000) }
            }
            (25..=49, Some(bundle)) if !names.is_empty() => FreezeAction::Expedite { bundle, goal: None },
            _ => return,
        };
        self.submit_operator_request(Event::RolloutAction, OperatorAction::Freeze(action));
    }
}
