//! Chooses the entries for which the leader makes [decisions](crate::state::Decision).
//!
//! Deciding applies an entry a second time, and most entries are reports and moves that start nothing. If one of those
//! does make a rollout or a promotion due, a `Review` follows it before anything else.

use std::sync::Arc;

use imbl::OrdMap;

use crate::state::command::{Command, Entry};
use crate::state::rollout::Step;
use crate::state::{Bundle, Fleet};

#[derive(Debug, Default)]
pub(super) struct Decider {
    /// The bundles at the last review.
    reviewed: OrdMap<String, Arc<Bundle>>,
    /// Whether an entry without decisions has been proposed since.
    pub(super) is_review_due: bool,
}

/// Whether a command asks a question that must be answered, or ends a rollout, whose successor then starts in the same entry.
fn needs_decisions(fleet: &Fleet, command: &Command) -> bool {
    match command {
        // Until the resume, a review is early enough to pause a rollout.
        Command::Recount(_) => fleet.recovery().is_none(),
        Command::Publish(_) | Command::Operator(_) | Command::MetricGate(_) | Command::Review { .. } => true,
        Command::Move(moves) => moves.steps.iter().any(|step| matches!(step, Step::Stop(_) | Step::End)),
        _ => false,
    }
}

impl Decider {
    pub(super) fn complete(&mut self, fleet: &Fleet, entry: Entry) -> Entry {
        if entry.commands.iter().any(|command| needs_decisions(fleet, command)) {
            return fleet.decide(entry);
        }
        self.is_review_due = true;
        entry
    }

    /// `None` if no decision is due.
    pub(super) fn review(&mut self, fleet: &Fleet) -> Option<Command> {
        let bundles = fleet.bundles_to_review(&self.reviewed);
        if !bundles.is_empty() {
            let review = Command::Review { bundles };
            let trial = Entry {
                parent: fleet.revision(),
                at_unix_millis: fleet.at_unix_millis(),
                commands: vec![review.clone()],
            };
            if fleet.decide(trial).decisions().next().is_some() {
                return Some(review);
            }
        }
        self.reviewed = fleet.bundles().clone();
        self.is_review_due = false;
        None
    }
}
