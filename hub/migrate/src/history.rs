//! Derives the history of an old log entry. The records have the stored format of [`hub_core::history`].

mod assignments;
mod cluster_changes;
mod events;
mod rollouts;
mod suspensions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hub_desired::goal::Bits;
use serde::{Deserialize, Serialize};

pub(crate) use cluster_changes::ClusterChange;

use crate::state::Fleet;
use crate::state::command::{Command, Entry, Push};

/// The history of one log entry, or a baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// The revision of `Fleet` after the entry.
    pub revision: u64,
    pub at_unix_millis: u64,
    /// Oldest first.
    pub events: Vec<Event>,
    /// The names of new clusters. A number keeps its name for a whole epoch, but a restored hub may reuse it.
    pub clusters: BTreeMap<u32, String>,
    /// By full bundle name.
    pub assignments: BTreeMap<String, Vec<Assigned>>,
    /// Kept apart from `events`, so that an older replica ignores them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cluster_changes: Vec<ClusterChange>,
}

impl Record {
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty()
            && self.clusters.is_empty()
            && self.assignments.is_empty()
            && self.cluster_changes.is_empty()
    }
}

/// Clusters that were assigned the same commit of a bundle at the same time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Assigned {
    /// `None` if the bundle was removed from these clusters; empty if the commit is unknown.
    pub commit: Option<String>,
    /// 0 if the assignment is older than the history.
    pub at_unix_millis: u64,
    pub clusters: Bits,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum EventKind {
    #[default]
    Commit,
    Rollout,
    /// A record of the audit log.
    OperatorAction,
}

/// Fields that do not apply are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Event {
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
}

/// The record of an entry that turned `before` into `after`. `None` if it would be empty.
pub(crate) fn derive(before: &Fleet, entry: &Entry, after: &Fleet) -> Option<Record> {
    let mut record = Record { revision: after.revision(), at_unix_millis: after.at_unix_millis(), ..Record::default() };
    record.events = events::commits(before, entry, after);
    record.events.extend(suspensions::events(before, entry));
    record.events.extend(events::audit(before, entry, after));
    for name in affected_bundles(before, entry, after) {
        let (old, new) = (before.bundles().get(name).map(|one| &**one), after.bundles().get(name).map(|one| &**one));
        record.events.extend(rollouts::events(after, name, old, new));
        let changes = assignments::changes(after, name, old, new);
        if !changes.is_empty() {
            record.assignments.insert(name.to_owned(), changes);
        }
    }
    for (event, number) in record.events.iter_mut().zip(0..) {
        (event.number, event.at_unix_millis) = (number, after.at_unix_millis());
    }
    record.clusters.extend(after.names().range(before.next_number()..).map(|(number, name)| (*number, name.clone())));
    record.cluster_changes = cluster_changes::derive(before, entry);
    (!record.is_empty()).then_some(record)
}

/// The bundles that an entry may have changed. Frequent commands name theirs, which saves comparing all of them.
fn affected_bundles<'a>(before: &'a Fleet, entry: &'a Entry, after: &'a Fleet) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::new();
    if before.bundles().ptr_eq(after.bundles()) {
        return names;
    }
    for command in &entry.commands {
        match command {
            Command::Observe(reports) => names.extend(reports.bundles.iter().map(String::as_str)),
            Command::Move(moves) => names.extend([moves.bundle.as_str()]),
            Command::MetricGate(result) => names.extend([result.bundle.as_str()]),
            Command::Prepull { bundle, .. } => names.extend([bundle.as_str()]),
            Command::Pass(_) | Command::Attach { .. } | Command::Notify(_) => {}
            _ => return replaced_bundles(before, after),
        }
    }
    let later = after.delivery().stages_after(|name| names.contains(name));
    names.extend(later);
    names
}

/// The bundles that the two states do not share, and possibly more if some were added or removed.
fn replaced_bundles<'a>(before: &'a Fleet, after: &'a Fleet) -> BTreeSet<&'a str> {
    if before.bundles().len() != after.bundles().len() {
        return before.bundles().keys().chain(after.bundles().keys()).map(String::as_str).collect();
    }
    let pairs = before.bundles().iter().zip(after.bundles());
    let replaced = pairs.filter(|((_, old), (_, new))| !Arc::ptr_eq(old, new));
    replaced.flat_map(|((old, _), (new, _))| [old.as_str(), new.as_str()]).collect()
}

fn source_of(bundle: &str) -> &str {
    bundle.split('/').next().unwrap_or_default()
}
