//! The 24 hours in which the deletion guard counts deletions. They advance only while the leader trusts its clock.
//!
//! | the leader's time | the window starts after | a new deletion is dated |
//! |---|---|---|
//! | Tuesday 12:00, confirmed | Monday 12:00 | Tuesday 12:00 |
//! | Friday 9:00, in doubt | Monday 12:00 | in the future |
//! | Tuesday 14:00, confirmed again | Monday 14:00 | Tuesday 14:00, as is the one above |

use hub_delivery::GuardWindow;

use super::Header;
use crate::limits;

const HOUR_MILLIS: u64 = 3_600_000;

impl Header {
    pub(in crate::state) fn guard_window(&self) -> GuardWindow {
        let confirmed = self.doubted_since.unwrap_or(self.at_unix_millis) / HOUR_MILLIS;
        GuardWindow {
            after: confirmed.saturating_sub(limits::GUARD_WINDOW_SECS / 3600),
            current: if self.doubted_since.is_some() { u64::MAX } else { confirmed },
        }
    }
}
