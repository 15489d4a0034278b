//! The one phase that an object is in. It is computed from the object's state, so the two cannot disagree.

use super::ObjectState;
use crate::object::diff::{ApplyReason, SyncAction};

/// In the order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// An operation is running.
    Busy,
    /// Its inventory entry has to be written first.
    Unsaved,
    BackingOff {
        until: u64,
    },
    /// Git no longer has it. The permit and the other objects decide its next step.
    Obsolete,
    /// Annotated `drover.dev/reconcile: disabled`.
    Disabled,
    /// Its owner or its state is not known.
    Unread,
    Terminating,
    /// It is to be recreated, or is a finished hook that asks for its deletion.
    DueForDeletion,
    DueForApply(ApplyReason),
    InSync,
}

impl Phase {
    pub(in crate::reconcile) fn of(object: &ObjectState, now: u64) -> Self {
        if object.requests.is_in_flight() {
            return Self::Busy;
        }
        if !object.stored.is_current() {
            return Self::Unsaved;
        }
        if let Some(until) = object.requests.retry_pending_at(now) {
            return Self::BackingOff { until };
        }
        let must_go =
            || object.preflight.recreate || object.needs_cleanup() && !object.judged().has_unexplained_failure();
        match object.next_action() {
            _ if object.target.is_none() => Self::Obsolete,
            _ if object.requests.needs_get() => Self::Unread,
            _ if object.is_reconcile_disabled() => Self::Disabled,
            SyncAction::AwaitDeletion => Self::Terminating,
            _ if must_go() && object.live().is_some() => Self::DueForDeletion,
            SyncAction::Get => Self::Unread,
            SyncAction::Apply(reason) => Self::DueForApply(reason),
            SyncAction::InSync | SyncAction::AwaitWatch => Self::InSync,
        }
    }
}

/// Whether the stored inventory has an object's entry. Until then the object is not touched.
#[derive(Debug, Default)]
pub(crate) struct StoredEntry(bool);

impl StoredEntry {
    /// Only for an entry that was just loaded or written.
    pub(crate) const CURRENT: Self = Self(true);

    pub(crate) fn is_current(&self) -> bool {
        self.0
    }

    pub(crate) fn invalidate(&mut self) {
        self.0 = false;
    }
}
