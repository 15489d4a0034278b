//! Decides which notifications to send, what they contain, and what a receiver's answer means.
//!
//! [`scan`] compares `Fleet` with what has been reported, which is part of `Fleet` too, and returns the command that
//! queues the difference. A state that comes and goes between two scans is not reported, but a rollout's start and end
//! always are.
//!
//! **Invariant:** an additional source's Notification sees only that source, and only the receivers that the root source
//! allows it now.

mod commit_statuses;
mod defects;
mod request;
mod response;
mod rollouts;
#[cfg(test)]
mod scan_tests;
mod subscriptions;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use hub_core::state::Fleet;
use hub_core::state::notifications::{Change, Message, Notify, Subject};
use hub_desired::source::catalog::sanitize;
use proto_model::Digest;

pub use request::{Request, delivery_id, request};
pub use response::{Verdict, is_expired, retry_delay_secs, verdict};
pub use subscriptions::{Declarations, Subscriptions};

use crate::limits;
use crate::status::{HeadDefects, StatusSource};

/// The inputs of one scan.
pub struct Scan<'a> {
    pub fleet: &'a Fleet,
    pub replica: &'a dyn StatusSource,
    pub subscriptions: &'a Subscriptions,
    /// Returns `None` while this replica lacks the body.
    pub read_defects: &'a dyn Fn(&Digest) -> Option<HeadDefects>,
    pub now_unix_millis: u64,
}

/// The next command to propose, if any. It fits into one entry, so scan again after applying it.
#[must_use]
pub fn scan(scan: &Scan<'_>) -> Option<Notify> {
    let Scan { fleet, subscriptions, .. } = *scan;
    let state = fleet.notifications();
    if fleet.recovery().is_some() {
        return None;
    }
    if let Some(receiver) = state.queues.keys().find(|name| !subscriptions.receivers().contains_key(*name)) {
        return Some(Notify::Dequeue { receiver: receiver.clone(), through: state.last_number });
    }
    // Each group of changes must be applied together. Sources follow their bundles, which compare with the source's
    // previous commit.
    let groups = rollouts::changes(scan).chain(defects::changes(scan)).chain(commit_statuses::changes(scan));
    let (mut changes, mut bytes) = (Vec::new(), 0);
    for group in groups.filter(|group| !group.is_empty()) {
        bytes += hub_core::history::encode(&group).len();
        if bytes > limits::ENTRY_BYTES_MAX / 2 && !changes.is_empty() {
            break;
        }
        changes.extend(group);
    }
    (!changes.is_empty()).then_some(Notify::Record { version: state.version, changes })
}

/// How many messages a command pushes out of full queues, by receiver.
#[must_use]
pub fn overflow(fleet: &Fleet, command: &Notify) -> BTreeMap<String, usize> {
    let Notify::Record { changes, .. } = command else { return BTreeMap::new() };
    let mut lengths = BTreeMap::new();
    for change in changes {
        let Change::Queue(_, receivers) = change else { continue };
        for receiver in receivers {
            let queued = fleet.notifications().queues.get(receiver).map_or(0, imbl::Vector::len);
            *lengths.entry(receiver).or_insert(queued) += 1;
        }
    }
    let over = lengths.into_iter().filter(|(_, length)| *length > limits::NOTIFICATIONS_QUEUED_MAX);
    over.map(|(receiver, length)| (receiver.clone(), length - limits::NOTIFICATIONS_QUEUED_MAX)).collect()
}

/// `None` if no receiver wants the message.
fn queue(source: &str, commit: &str, subject: Subject, text: &str, receivers: BTreeSet<String>) -> Option<Change> {
    let text = sanitize(text, limits::NOTIFICATION_TEXT_BYTES_MAX);
    let message = Message { source: source.into(), commit: commit.into(), subject, text };
    (!receivers.is_empty()).then_some(Change::Queue(message, receivers))
}
