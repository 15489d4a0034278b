//! Rule 3: Fleet depends only on the log. A replica that restarts, from a snapshot or from the first entry, rebuilds
//! the same Fleet.

use super::{Context, Invariant, Occurrence};

#[derive(Debug, Default)]
pub struct Replay;

impl Invariant for Replay {
    fn name(&self) -> &'static str {
        "replay"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Replayed { before, after } if before != after => Err(format!(
                "replaying the log produced a different Fleet, at revision {}; the committed revision is {}",
                after.revision(),
                before.revision()
            )),
            _ => Ok(()),
        }
    }
}
