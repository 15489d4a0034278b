//! Brings the stored freezes in line with Git and with the leader's clock.
//!
//! A commit's [`additions`] are proposed before its goals, and its [`removals`] after them. An edit is one of each, so both
//! versions bind in between, and no goal that the commit replaces slips through.

use std::collections::BTreeSet;

use hub_desired::source::catalog::spec::FreezeSpec;
use hub_desired::source::catalog::{Catalog, Declared};
use hub_desired::source::window::{self, Gate};
use proto_model::Digest;

use crate::state::Fleet;
use crate::state::command::{Command, FreezeCommand, FreezePhase};

fn id(item: &Declared<FreezeSpec>) -> String {
    // Serializing plain data to memory cannot fail.
    format!("{}@{}", item.name, Digest::of(&serde_json::to_vec(&item.spec).unwrap_or_default()))
}

#[must_use]
pub fn additions<'a>(fleet: &Fleet, declared: impl IntoIterator<Item = &'a Declared<FreezeSpec>>) -> Vec<Command> {
    let new = declared.into_iter().map(|item| (id(item), item)).filter(|(id, _)| !fleet.freezes().contains_key(id));
    let commands = new.map(|(id, item)| FreezeCommand::Declare {
        id,
        name: item.name.clone(),
        spec: Box::new(item.spec.normalized(&item.source)),
    });
    commands.map(Command::Freeze).collect()
}

#[must_use]
pub fn removals(fleet: &Fleet, root: &Catalog) -> Vec<Command> {
    let declared: BTreeSet<String> = root.freezes.values().map(id).collect();
    let gone = fleet.freezes().iter().filter(|(id, freeze)| freeze.actor.is_none() && !declared.contains(*id));
    gone.map(|(id, _)| Command::Freeze(FreezeCommand::Remove { id: id.clone() })).collect()
}

/// The milliseconds until a freeze starts or ends.
pub(super) fn due_in(fleet: &Fleet, now_unix_millis: u64) -> Option<u64> {
    fleet
        .freezes()
        .values()
        .filter_map(|freeze| freeze.next_change())
        .min()
        .map(|at| at.saturating_sub(now_unix_millis))
}

/// Starts and ends the freezes that are due.
pub(super) fn transitions(fleet: &Fleet, now_unix_millis: u64) -> Vec<Command> {
    let due = fleet.freezes().iter().filter(|(_, freeze)| freeze.next_change().is_some_and(|at| at <= now_unix_millis));
    let commands = due.map(|(id, freeze)| {
        let phase = if freeze.actor.is_some() { FreezePhase::Ended } else { phase_at(&freeze.spec, now_unix_millis) };
        Command::Freeze(FreezeCommand::Enter { id: id.clone(), phase })
    });
    commands.collect()
}

/// Call it when the planner has no moves.
pub(super) fn unpark(fleet: &Fleet) -> Option<Command> {
    fleet
        .bundles()
        .values()
        .any(|bundle| bundle.frozen.has_leftovers())
        .then_some(Command::Freeze(FreezeCommand::Unpark))
}

/// The phase always ends after the given time.
#[must_use]
pub fn phase_at(spec: &FreezeSpec, unix_millis: u64) -> FreezePhase {
    let (now, (from, until)) = (unix_millis / 1_000 * 1_000, spec.bounds());
    let earliest = now.max(from.unwrap_or_default());
    let start = match window::gate(&spec.recurring, earliest) {
        Gate::Open => Some(earliest),
        // When daylight saving repeats an hour, the next occurrence can be in the past.
        Gate::Closed(opens) => {
            opens.map(|opens| if opens > earliest { opens } else { (earliest / 60_000 + 1) * 60_000 })
        }
    };
    match start.filter(|start| until.is_none_or(|until| *start < until)) {
        None => FreezePhase::Ended,
        Some(start) if start > now => FreezePhase::Scheduled(start),
        Some(_) => {
            let until_unix_millis = window::open_until(&spec.recurring, now).into_iter().chain(until).min();
            FreezePhase::Active { since_unix_millis: now, until_unix_millis }
        }
    }
}
