//! Brings the stored freezes in line with Git and with the leader's clock.
//!
//! A commit's [`additions`] are proposed before its goals, and its [`removals`] after them. An edit is one of each, so both
//! versions bind in between, and no goal that the commit replaces slips through.

use std::collections::BTreeSet;

use hub_desired::source::catalog::spec::FreezeSpec;
use hub_desired::source::catalog::{Catalog, Declared};
use hub_desired::source::window::{self, Gate};
use proto_model::Digest;

use super::wall_clock::{Reading, SKEW_MILLIS_MAX, Trust, is_log_ahead};
use crate::state::command::{Command, FreezeCommand, FreezePhase};
use crate::state::{Fleet, Freeze};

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
pub(super) fn due_in(fleet: &Fleet, now: Reading) -> Option<u64> {
    if !transitions(fleet, now).is_empty() {
        return Some(0);
    }
    let changes = fleet.freezes().values().filter_map(|freeze| freeze.next_change());
    changes.filter(|at| *at > now.unix_millis).min().map(|at| at - now.unix_millis)
}

/// Starts and ends the freezes that are due, and undoes the changes that a clock which was ahead has made.
pub(super) fn transitions(fleet: &Fleet, now: Reading) -> Vec<Command> {
    let is_log_ahead = is_log_ahead(fleet, now.unix_millis);
    let may_change = |freeze: &Freeze| now.trust == Trust::Confirmed || !freeze.is_active();
    let changes = fleet.freezes().iter().filter(|(_, freeze)| may_change(freeze)).filter_map(|(id, freeze)| {
        let phase = match freeze.next_change().is_some_and(|at| at <= now.unix_millis) {
            true if freeze.actor.is_some() => FreezePhase::Ended,
            true => phase_at(&freeze.spec, now.unix_millis),
            false if is_log_ahead => corrected_phase(freeze, now.unix_millis)?,
            false => return None,
        };
        Some((id, phase))
    });
    let expired = fleet.holds().expired_freezes().iter().filter(|_| is_log_ahead);
    let revived =
        expired.filter(|freeze| contains(freeze.phase, now.unix_millis)).map(|freeze| (&freeze.name, freeze.phase));
    changes.chain(revived).map(|(id, phase)| Command::Freeze(FreezeCommand::Enter { id: id.clone(), phase })).collect()
}

fn contains(phase: FreezePhase, unix_millis: u64) -> bool {
    let FreezePhase::Active { since_unix_millis, until_unix_millis } = phase else { return false };
    since_unix_millis <= unix_millis + SKEW_MILLIS_MAX && until_unix_millis.is_none_or(|until| unix_millis < until)
}

/// `None` if the stored phase is right. An operator's freeze that began in the future begins now.
fn corrected_phase(freeze: &Freeze, now_unix_millis: u64) -> Option<FreezePhase> {
    match freeze.phase {
        phase if contains(phase, now_unix_millis) => None,
        FreezePhase::Active { since_unix_millis, until_unix_millis } if freeze.actor.is_some() => {
            let end = until_unix_millis.map(|until| now_unix_millis + until.saturating_sub(since_unix_millis));
            Some(FreezePhase::Active { since_unix_millis: now_unix_millis, until_unix_millis: end })
        }
        stored => Some(phase_at(&freeze.spec, now_unix_millis)).filter(|phase| *phase != stored),
    }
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
