//! Whether a rollback has restored all clusters.

use hub_core::state::rollout::State;
use hub_core::state::{Bundle, Fleet, RolloutRecord, not_rolled_back};
use roaring::RoaringBitmap;

use super::words::with_more;

/// It follows from the replicated state alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    Complete,
    /// The remaining clusters return by themselves, at the latest when they are back online or resumed.
    InProgress,
    /// Some cluster needs a fix or an operator.
    Incomplete,
}

impl Extent {
    /// Of the bundle's last rollback.
    pub(super) fn of(bundle: &Bundle) -> Self {
        let rollback = bundle.rollout.as_deref().filter(|rollout| rollout.is_rollback);
        let remaining = not_rolled_back(bundle);
        if remaining.is_empty() {
            // For a record from before 0.2.0, only the waves tell.
            let is_running =
                rollback.is_some_and(|rollback| rollback.is_in_progress() && !rollback.relapses.is_stored());
            if is_running { Self::InProgress } else { Self::Complete }
        } else if rollback.is_some_and(|rollback| remaining.iter().any(|cluster| rollback.failed.contains(cluster))) {
            Self::Incomplete
        } else if remaining.iter().any(|cluster| bundle.can_restore(cluster)) {
            Self::InProgress
        } else {
            Self::Incomplete
        }
    }

    /// Of the rollback `records[at]`.
    pub(super) fn of_record(bundle: &Bundle, records: &[RolloutRecord], at: usize) -> Self {
        match records.get(at) {
            Some(record) if is_last_rollback(bundle, record) => Self::of(bundle),
            _ if unrestored_count(bundle, records, at) > 0 => Self::Incomplete,
            _ => Self::Complete,
        }
    }

    pub(super) fn verb(self) -> &'static str {
        match self {
            Self::Complete => "rolled back",
            Self::InProgress => "being rolled back",
            Self::Incomplete => "not fully rolled back",
        }
    }
}

/// Whether nothing has been deployed since this rollback.
fn is_last_rollback(bundle: &Bundle, record: &RolloutRecord) -> bool {
    bundle.rollout.as_ref().is_some_and(|current| {
        let is_blocked = current.state.is_refused();
        // A blocked rollout starts no wave, so it is not added to the history.
        let is_last = bundle.past.rollouts().back().is_some_and(|last| last.number == record.number);
        let is_next = is_blocked && is_last && current.relapses.is_stored();
        record.is_rollback && (current.number == record.number || is_next)
    })
}

/// The number of clusters that the rollback `records[at]` has not restored.
#[must_use]
pub fn unrestored_count(bundle: &Bundle, records: &[RolloutRecord], at: usize) -> u64 {
    let Some(record) = records.get(at).filter(|record| record.is_rollback) else { return 0 };
    let undone = at.checked_sub(1).and_then(|before| records.get(before));
    match undone.filter(|undone| matches!(undone.state, State::Failed(_))) {
        // Older versions recorded a rollback even if no cluster had anything to return to.
        Some(undone) if record.moved == 0 && record.release == undone.release && record.revision.is_none() => {
            undone.moved
        }
        _ if is_last_rollback(bundle, record) => not_rolled_back(bundle).len(),
        _ => record.unrestored,
    }
}

/// The clusters that never had what the last rollback undoes, and do not run its target yet.
#[must_use]
pub fn catching_up(bundle: &Bundle) -> RoaringBitmap {
    bundle.assignments.unrestored().key_set() - not_rolled_back(bundle)
}

pub(super) fn catch_up_note(fleet: &Fleet, bundle: &Bundle) -> Option<String> {
    let clusters = catching_up(bundle);
    let first = with_more(fleet.names().get(&clusters.min()?)?.clone(), clusters.len() - 1);
    Some(format!("{first}: never had the undone release, and has yet to get the restored one"))
}
