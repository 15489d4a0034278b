//! The fleet's long-term history: commits, rollout events, operator actions, assignments and changes in clusters.
//!
//! [`derive()`] computes the [`Record`] of one log entry, with the same result on every replica. A replica stores the
//! records of one or more [`Span`]s of the log. Each span begins with a *baseline*: a record that holds all assignments
//! instead of the changed ones.
//!
//! **Invariant:** the serde names in this module are a stored format, versioned by [`FORMAT`].

mod assignments;
mod cluster_changes;
mod events;
mod rollout_step;
mod rollouts;
mod scoped;
mod search;
mod spans;
mod suspensions;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use hub_delivery::facts::Entries;
use hub_desired::goal::Bits;
use roaring::RoaringBitmap;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use cluster_changes::{ClusterChange, ClusterChanges, HOUR_MILLIS, Reported, thin};
pub use rollout_step::{Outcome, RolloutEvent, Step};
pub use scoped::EventScope;
pub use search::Search;
pub use spans::{Missing, Segment, Span, Spans, Wanted};

use crate::state::Fleet;
use crate::state::command::{Entry, Push};

pub const FORMAT: u8 = 1;

/// The history of one log entry, or a baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// The revision of `Fleet` after the entry.
    pub revision: u64,
    pub at_unix_millis: u64,
    /// Oldest first.
    pub events: Vec<Event>,
    /// The names of new clusters. A number keeps its name for a whole epoch, but a restored hub may reuse it.
    pub clusters: BTreeMap<u32, String>,
    /// By full bundle name.
    pub assignments: BTreeMap<String, Vec<Assigned>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cluster_changes: Vec<ClusterChange>,
}

impl Record {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
            && self.clusters.is_empty()
            && self.assignments.is_empty()
            && self.cluster_changes.is_empty()
    }
}

/// Clusters that were assigned the same commit of a bundle at the same time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Assigned {
    /// `None` if the bundle was removed from these clusters; empty if the commit is unknown.
    pub commit: Option<String>,
    /// 0 if the assignment is older than the history.
    pub at_unix_millis: u64,
    pub clusters: Bits,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventKind {
    #[default]
    Commit,
    Rollout,
    /// A record of the audit log.
    OperatorAction,
}

/// Fields that do not apply are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Event {
    /// Its position in the record, which stays the same when earlier events are pruned.
    pub number: u32,
    pub at_unix_millis: u64,
    pub kind: EventKind,
    pub message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub source: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// Only a commit can concern several bundles.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bundles: Vec<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster: String,
    pub actor: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    #[serde(skip_serializing_if = "proto_model::stored::is_default")]
    pub push: Push,
    /// `None` also for a rollout's event from before 0.6.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutEvent>,
}

/// The record of an entry that turned `before` into `after`. `None` if it would be empty.
#[must_use]
pub fn derive(before: &Fleet, entry: &Entry, after: &Fleet) -> Option<Record> {
    let mut record = Record { revision: after.revision(), at_unix_millis: after.at_unix_millis(), ..Record::default() };
    record.events = events::commits(before, entry, after);
    record.events.extend(suspensions::events(before, entry));
    record.events.extend(events::audit(before, entry, after));
    record.events.extend(rollouts::events(before, after));
    let none = Entries::default();
    let changed = assignments::changed(before.delivery(), after.delivery(), &none);
    for entries in &changed {
        let changes = assignments::changes(after, entries);
        if !changes.is_empty() {
            record.assignments.insert(entries.name.to_owned(), changes);
        }
    }
    for (event, number) in record.events.iter_mut().zip(0..) {
        (event.number, event.at_unix_millis) = (number, after.at_unix_millis());
    }
    record.clusters.extend(after.names().range(before.next_number()..).map(|(number, name)| (*number, name.clone())));
    record.cluster_changes = cluster_changes::derive(before, after, &changed);
    (!record.is_empty()).then_some(record)
}

/// A baseline for a history that starts at this state: its assignments, and the events that `Fleet` still remembers.
#[must_use]
pub fn seed(fleet: &Fleet) -> Record {
    Record {
        revision: fleet.revision(),
        at_unix_millis: fleet.at_unix_millis(),
        events: events::remembered(fleet),
        clusters: fleet.names().iter().map(|(number, name)| (*number, name.clone())).collect(),
        assignments: assignments::current(fleet),
        cluster_changes: Vec::new(),
    }
}

/// Folds a baseline and the records after it, oldest first, into a baseline without events.
#[must_use]
pub fn compact(records: Vec<Record>) -> Record {
    let (revision, at_unix_millis) = records.last().map_or((0, 0), |last| (last.revision, last.at_unix_millis));
    let mut baseline = Record { revision, at_unix_millis, ..Record::default() };
    let mut decided: BTreeMap<String, RoaringBitmap> = BTreeMap::new();
    for record in records.into_iter().rev() {
        baseline.clusters.extend(record.clusters);
        for (bundle, groups) in record.assignments {
            let decided = decided.entry(bundle.clone()).or_default();
            for mut group in groups {
                group.clusters.0 -= &*decided;
                *decided |= &group.clusters.0;
                if group.commit.is_some() && !group.clusters.is_empty() {
                    baseline.assignments.entry(bundle.clone()).or_default().push(group);
                }
            }
        }
    }
    baseline
}

#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("the history has format {0}, but this version reads only format {FORMAT}; upgrade this replica")]
    Format(u8),
    #[error("cannot decode a history record: {0}")]
    Invalid(String),
}

/// Encodes a value for the disk or for another replica: a format byte followed by CBOR with field names.
#[must_use]
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut out = vec![FORMAT];
    // Serializing plain data to memory cannot fail, and a truncated value would not decode.
    let _ = ciborium::into_writer(value, &mut out);
    out
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => ciborium::from_reader(rest).map_err(|error| DecodeError::Invalid(error.to_string())),
        Some((&other, _)) => Err(DecodeError::Format(other)),
        None => Err(DecodeError::Invalid("no data".into())),
    }
}

fn source_of(bundle: &str) -> &str {
    bundle.split('/').next().unwrap_or_default()
}
