//! The replicated state of notifications: what has been reported, and the messages that await delivery.
//!
//! Example: rollout 7 of `web` fails. One `Record` command stores that phase as reported, and queues a message for the
//! receiver `chat`. Once it is delivered, a `Dequeue` command removes it.
//!
//! **Invariant:** a message is queued by the same command that records its event as reported, so a leader change
//! neither loses an event nor queues it twice.

use std::collections::BTreeSet;

use hub_desired::source::catalog::spec::EventType;
use imbl::{OrdMap, Vector};
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use crate::limits;
use crate::state::Refused;
use crate::state::header::Header;
use crate::state::stored_form::StoredFleet;

/// Has entries only for the sources and bundles that a Notification covers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Notifications {
    /// The number of applied [`Notify::Record`] commands.
    pub version: u64,
    /// The number of the last queued message.
    pub last_number: u64,
    pub sources: OrdMap<String, ReportedSource>,
    /// By full name.
    pub bundles: OrdMap<String, ReportedRollout>,
    /// By source and the Notification's full name.
    pub statuses: OrdMap<(String, String), ReportedStatuses>,
    /// By receiver, oldest first. No queue is empty.
    pub queues: OrdMap<String, Vector<QueuedMessage>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportedSource {
    pub commit: String,
    /// When its head was published.
    pub at_unix_millis: u64,
    /// Digest of the defects body.
    pub defects: Digest,
    /// The number of bundles with an error, plus one if there are errors outside bundles.
    pub defective: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportedRollout {
    /// 0 in the state of 0.5.0 for a bundle that updated all clusters at once.
    pub number: u64,
    pub commit: String,
    pub is_rollback: bool,
    pub phase: Phase,
    /// Whether a rollout has started whose end is still to be reported.
    pub is_open: bool,
    /// Only 0.5.0 has set it, together with the number 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub goal: Option<ReportedGoal>,
    /// The bundle's rollouts with lower numbers that can still have events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<ReportedRollout>,
}

/// Nothing uses its fields any more, but a stored state can have them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportedGoal {
    /// Digest of its distinct pairs.
    pub content: Digest,
    /// One more than its highest cluster number.
    pub end: u32,
    pub clusters: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    Running,
    /// With the wave's index.
    AwaitingApproval(u32),
    DeletionsBlocked,
    Paused,
    /// It may have broken another bundle.
    Suspected,
    /// It is failing in the stage before.
    Lapsed,
    Failed,
    Aborted,
    #[default]
    Done,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReportedStatuses {
    pub receiver: String,
    pub head: String,
    pub state: StatusState,
    /// Earlier commits that are still pending, oldest first, each with the Unix milliseconds when it was superseded.
    pub superseded: Vec<(String, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatusState {
    Pending,
    Success,
    Failure,
    /// The hub stopped following the commit before it had an outcome.
    Canceled,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueuedMessage {
    /// Unique within an epoch.
    pub number: u64,
    pub at_unix_millis: u64,
    pub message: Message,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Message {
    pub source: String,
    pub commit: String,
    pub subject: Subject,
    /// The cause or next step; may be empty.
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Subject {
    Rollout { event: EventType, bundle: String, number: u64 },
    Defects,
    Status { state: StatusState, context: String },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Notify {
    /// Refused at any other [`Notifications::version`], because a former leader's command can arrive late.
    Record { version: u64, changes: Vec<Change> },
    /// Removes a receiver's messages up to and including this number.
    Dequeue { receiver: String, through: u64 },
}

/// `None` removes an entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Change {
    Source(String, Option<ReportedSource>),
    Bundle(String, Option<ReportedRollout>),
    Statuses((String, String), Option<ReportedStatuses>),
    /// Queues a message for these receivers.
    Queue(Message, BTreeSet<String>),
}

impl Notifications {
    #[must_use]
    pub fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    fn queue(&mut self, message: &Message, receivers: &BTreeSet<String>, at_unix_millis: u64) {
        self.last_number += 1;
        for receiver in receivers {
            let queue = self.queues.entry(receiver.clone()).or_default();
            queue.push_back(QueuedMessage { number: self.last_number, at_unix_millis, message: message.clone() });
            if queue.len() > limits::NOTIFICATIONS_QUEUED_MAX {
                queue.pop_front();
            }
        }
    }

    fn dequeue(&mut self, receiver: &str, through: u64) {
        let Some(queue) = self.queues.get_mut(receiver) else { return };
        while queue.front().is_some_and(|first| first.number <= through) {
            queue.pop_front();
        }
        if queue.is_empty() {
            self.queues.remove(receiver);
        }
    }
}

/// The part of the state that owns the [`Notifications`].
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Outbox {
    state: Notifications,
}

impl Outbox {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self { state: stored.notifications.clone() }
    }

    pub(super) fn state(&self) -> &Notifications {
        &self.state
    }

    pub(super) fn clear(&mut self) {
        self.state = Notifications::default();
    }

    pub(super) fn apply(&mut self, header: &Header, command: &Notify) -> Result<(), Refused> {
        let state = &mut self.state;
        match command {
            Notify::Dequeue { receiver, through } => state.dequeue(receiver, *through),
            Notify::Record { version, .. } if *version != state.version => {
                return Err(Refused::Invalid("the notifications were computed from an older state".into()));
            }
            Notify::Record { changes, .. } => {
                state.version += 1;
                for change in changes {
                    match change {
                        Change::Source(name, value) => set(&mut state.sources, name, value.as_ref()),
                        Change::Bundle(name, value) => set(&mut state.bundles, name, value.as_ref()),
                        Change::Statuses(key, value) => set(&mut state.statuses, key, value.as_ref()),
                        Change::Queue(message, receivers) => state.queue(message, receivers, header.at_unix_millis()),
                    }
                }
            }
        }
        Ok(())
    }
}

fn set<K: Ord + Clone, V: Clone>(map: &mut OrdMap<K, V>, key: &K, value: Option<&V>) {
    match value {
        Some(value) => map.insert(key.clone(), value.clone()),
        None => map.remove(key),
    };
}
