//! Decides which kind of entry comes next, so that none starves another.
//!
//! | after | next |
//! |---|---|
//! | an operator's request | moves, which it may have released |
//! | commands or reports that emptied the queue | a request, or else moves |
//! | commands that left a backlog | a request, or else reports, and then commands again |
//!
//! Planning a large fleet takes much longer than an entry, and each move causes more reports. A backlog therefore gets
//! several entries for each one with moves.

use crate::limits;
use crate::state::command::Command;

#[derive(Debug, Default)]
pub(super) struct Turns {
    moves: MovesTurn,
    /// Entries since the last plan.
    entries: u32,
    /// Whether commands have filled the last entry that was open to reports.
    pub(super) reports_go_first: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum MovesTurn {
    #[default]
    Last,
    AfterRequests,
    First,
}

impl Turns {
    pub(super) fn moves_go_first(&self, has_request: bool) -> bool {
        self.moves == MovesTurn::First || self.moves == MovesTurn::AfterRequests && !has_request
    }

    pub(super) fn record_plan(&mut self) {
        self.moves = MovesTurn::Last;
        self.entries = 0;
    }

    pub(super) fn record_entry(&mut self, commands: &[Command], has_backlog: bool) {
        let Some(last) = commands.last() else { return };
        self.entries += 1;
        if matches!(last, Command::Operator(_)) {
            self.moves = MovesTurn::First;
            return;
        }
        let is_due = !has_backlog || self.entries >= limits::BACKLOG_ENTRIES_PER_PLAN;
        self.moves = if is_due { MovesTurn::AfterRequests } else { MovesTurn::Last };
        self.reports_go_first = has_backlog && !matches!(last, Command::Observe(_));
    }
}
