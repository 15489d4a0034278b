//! An entry in the making: its commands so far, and copies of the state and of the bundles that have their effect.

use hub_delivery::{Circumstances, Delivery, Library};
use proto_model::Report;
use proto_model::failure::Failure;

use super::reports::current_number;
use crate::decisions::publish::Publication;
use crate::decisions::{self, Turn};
use crate::inputs::PlannerInputs;
use crate::limits;
use crate::state::command::{Command, Entry, OperatorRequest, Rows};
use crate::state::{ClusterId, Fleet, SessionId};

/// Room for an entry's own fields, the elapsed time and the fields of its rows.
const RESERVE_BYTES: usize = 256;

pub(super) struct Draft<'a> {
    before: &'a Fleet,
    at_unix_millis: u64,
    library: Library<'a>,
    /// With the commands, but not the rows.
    fleet: Fleet,
    delivery: Delivery,
    commands: Vec<Command>,
    bytes: usize,
    is_refused: bool,
}

impl<'a> Draft<'a> {
    /// Decisions see the time at which the entry will be applied. In a quiet fleet the last entry can be days old.
    pub(super) fn new(before: &'a Fleet, library: Library<'a>, now_unix_millis: u64) -> Self {
        Self {
            before,
            at_unix_millis: now_unix_millis.max(before.at_unix_millis()),
            library,
            fleet: before.at_time(now_unix_millis),
            delivery: before.delivery().clone(),
            commands: Vec::new(),
            bytes: RESERVE_BYTES,
            is_refused: false,
        }
    }

    pub(super) fn before(&self) -> &'a Fleet {
        self.before
    }

    pub(super) fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Whether its only command will be refused.
    pub(super) fn is_refused(&self) -> bool {
        self.is_refused
    }

    pub(super) fn has_decided(&self) -> bool {
        self.delivery != *self.before.delivery()
    }

    pub(super) fn turn<'t>(&'t mut self, now: &'t Circumstances) -> Turn<'t> {
        Turn { fleet: &self.fleet, delivery: &mut self.delivery, library: self.library, now }
    }

    /// Gives the command back if it needs another entry.
    pub(super) fn add(
        &mut self,
        mut command: Command,
        publication: Option<Publication>,
        inputs: &PlannerInputs,
    ) -> Option<Command> {
        let bytes = encoded_bytes(&command);
        let next = self.fleet.after(&command);
        if !self.is_empty() && (next.is_err() || self.bytes + bytes > limits::ENTRY_BYTES_MAX) {
            return Some(command);
        }
        self.is_refused = next.is_err();
        if let Ok(next) = next {
            let (before, now) = (std::mem::replace(&mut self.fleet, next), inputs.circumstances(&self.fleet));
            match (&mut command, publication) {
                (Command::Publish(publish), Some(goals)) => {
                    _ = decisions::publish::publish(&mut self.turn(&now), publish, goals)
                }
                (command, _) => self.turn(&now).follow(&before, command),
            }
        }
        self.bytes += bytes;
        self.commands.push(command);
        None
    }

    /// The draft must be empty.
    pub(super) fn add_request(&mut self, mut request: OperatorRequest, inputs: &PlannerInputs) {
        // A repeated request gets its first result, and does nothing.
        if self.fleet.requests().contains_key(&request.request) {
            return self.commands.push(Command::Operator(request));
        }
        let answer = self.turn(&inputs.circumstances(&self.fleet)).answer(&request);
        request.answer = answer.map(|answer| answer.map_err(|refused| refused.to_string()));
        self.add(Command::Operator(request), None, inputs);
    }

    /// Returns whether it has changed a fact.
    pub(super) fn add_report(&mut self, cluster: &str, session: SessionId, report: &Report) -> bool {
        let number = current_number(&self.fleet, cluster, session, report);
        number.is_some_and(|number| self.delivery.report(number, report))
    }

    /// `reported` are the facts before the plan, which may have replaced the entries that have failed.
    pub(super) fn note_rollouts(
        &mut self,
        reported: Delivery,
        cause: &dyn Fn(&Fleet, &str, ClusterId) -> Option<Failure>,
    ) {
        let fleet = std::cell::LazyCell::new(|| self.fleet.with_delivery(reported));
        let cause = |bundle: &str, cluster| cause(&fleet, bundle, cluster);
        self.delivery.note_rollouts(self.before.delivery(), self.fleet.at_unix_millis(), &cause);
    }

    pub(super) fn delivery(&self) -> &Delivery {
        &self.delivery
    }

    /// The commands are in the last entry. `elapsed` gives the fleet time to log, and is told whether anything else is.
    pub(super) fn finish(mut self, elapsed: impl FnOnce(bool) -> Option<u64>) -> Vec<Entry> {
        let mut all = Vec::new();
        if !self.is_refused {
            if let Some(rows) = self.before.rows_to(&self.delivery) {
                let room = limits::ENTRY_BYTES_MAX.saturating_sub(self.bytes);
                let mut parts = Rows::split(rows, limits::ENTRY_BYTES_MAX - RESERVE_BYTES, room);
                self.commands.extend(parts.pop().map(Command::Rows));
                all.extend(parts.into_iter().map(|part| vec![Command::Rows(part)]));
            }
            if let Some(millis) = elapsed(!self.is_empty()).filter(|millis| *millis > 0) {
                self.commands.insert(0, Command::Pass(millis));
            }
        }
        all.extend(Some(self.commands).filter(|commands| !commands.is_empty()));
        let at_unix_millis = self.at_unix_millis;
        (self.before.revision()..)
            .zip(all)
            .map(|(parent, commands)| Entry { parent, at_unix_millis, commands })
            .collect()
    }
}

fn encoded_bytes(command: &Command) -> usize {
    let mut bytes = Vec::new();
    // Serializing plain data to memory cannot fail.
    let _ = ciborium::into_writer(command, &mut bytes);
    bytes.len()
}
