//! What the leader sees beside the log, as every replica shows it.

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use hub_core::planner::Around;

/// What was seen last, and since when fleet time runs on; `None`: it stands still.
#[derive(Debug, Default)]
pub(super) struct Seen(Mutex<Option<(Around, Option<Instant>)>>);

fn running((around, since): &(Around, Option<Instant>)) -> Around {
    let since = since.filter(|_| !around.heard.is_impaired);
    let passed = since.map_or(0, |since| u64::try_from(since.elapsed().as_millis()).unwrap_or_default());
    let mut around = around.clone();
    around.now_millis += passed;
    around
}

impl Seen {
    /// Keeps what the leader sees. Whether it is another than before, save for the time that went by.
    pub(super) fn see(&self, around: &Around) -> bool {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_same =
            seen.as_ref().is_some_and(|(before, _)| before.heard == around.heard && before.has_calendar_of(around));
        *seen = Some((around.clone(), Some(Instant::now())));
        !is_same
    }

    /// Nobody leads: no time goes by until somebody says again what is seen.
    pub(super) fn stand_still(&self) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(seen) = seen.as_mut().filter(|(_, since)| since.is_some()) {
            *seen = (running(seen), None);
        }
    }

    /// What was seen last, with the fleet time that went by since then.
    pub(super) fn now(&self) -> Around {
        let seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        seen.as_ref().map(running).unwrap_or_default()
    }
}
