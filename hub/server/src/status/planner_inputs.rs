//! Keeps the leader's latest planner inputs on every replica, and advances their fleet clock between updates.

use std::time::Instant;

use hub_core::inputs::PlannerInputs;
use parking_lot::Mutex;

/// The latest inputs, and when they arrived; `None` while the clock is stopped.
#[derive(Debug, Default)]
pub(super) struct LatestInputs(Mutex<Option<(PlannerInputs, Option<Instant>)>>);

fn advanced((inputs, since): &(PlannerInputs, Option<Instant>)) -> PlannerInputs {
    let since = since.filter(|_| !inputs.connectivity.is_impaired);
    let elapsed = since.map_or(0, |since| u64::try_from(since.elapsed().as_millis()).unwrap_or_default());
    let mut inputs = inputs.clone();
    inputs.now_millis += elapsed;
    inputs
}

impl LatestInputs {
    /// Stores new inputs. Returns whether anything other than the time changed.
    pub(super) fn set(&self, inputs: &PlannerInputs) -> bool {
        let mut latest = self.0.lock();
        let is_same = latest.as_ref().is_some_and(|(before, _)| {
            before.connectivity == inputs.connectivity
                && before.is_hub_outdated == inputs.is_hub_outdated
                && before.has_same_calendar(inputs)
        });
        *latest = Some((inputs.clone(), Some(Instant::now())));
        !is_same
    }

    /// Stops the clock until the next update.
    pub(super) fn stop_clock(&self) {
        let mut latest = self.0.lock();
        if let Some(latest) = latest.as_mut().filter(|(_, since)| since.is_some()) {
            *latest = (advanced(latest), None);
        }
    }

    /// The latest inputs, with the clock advanced to now.
    pub(super) fn now(&self) -> PlannerInputs {
        let latest = self.0.lock();
        latest.as_ref().map(advanced).unwrap_or_default()
    }
}
