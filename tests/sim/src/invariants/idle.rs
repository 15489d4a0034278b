//! Checks that an idle leader has missed nothing: a new plan would change no fact, and every cluster that is behind has a hold.

use super::{Context, Invariant, Occurrence};

#[derive(Debug, Default)]
pub struct Idle;

impl Invariant for Idle {
    fn name(&self) -> &'static str {
        "idle"
    }

    fn see(&mut self, seen: &Occurrence<'_>, _: &Context<'_>) -> Result<(), String> {
        match seen {
            Occurrence::Idle { missed, .. } if !missed.is_empty() => {
                Err(format!("the leader is idle, but a plan changes {missed:?}"))
            }
            Occurrence::Idle { unexplained, .. } if !unexplained.is_empty() => {
                Err(format!("the leader is idle, but these are behind and have no hold: {unexplained:?}"))
            }
            _ => Ok(()),
        }
    }
}
