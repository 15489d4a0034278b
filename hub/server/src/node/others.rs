//! What the other replicas said that they remember.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hub_core::state::SessionId;
use hub_core::status::Connection;
use proto_model::Report;

use super::{SourceState, unix_millis};
use crate::replicas::Mark;

/// What a replica remembers of one cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Remembered {
    /// The last session that was opened there.
    pub session: SessionId,
    /// The connection.
    pub connection: Connection,
    /// The last report of each bundle, and since when it is so.
    pub reports: BTreeMap<String, (Arc<Report>, u64)>,
}

/// The memories of all other replicas, by id.
#[derive(Debug, Default)]
pub struct Others(Mutex<BTreeMap<u64, Memory>>);

#[derive(Debug, Default)]
struct Memory {
    clusters: BTreeMap<String, Remembered>,
    /// Where it leads.
    sources: Option<BTreeMap<String, SourceState>>,
    /// The last entry that it has applied, while it is heard.
    applied_index: Option<u64>,
    /// What it made of the log, the last time that it said so.
    mark: Option<Mark>,
    /// The level of behaviour that it supports.
    level: u32,
    /// How far its clock was from this one's when it spoke last, in milliseconds.
    apart_millis: u64,
}

impl Others {
    /// A replica said more.
    pub fn take(
        &self,
        replica: u64,
        clusters: Vec<(String, Remembered)>,
        sources: Option<BTreeMap<String, SourceState>>,
        applied_index: u64,
    ) {
        let mut all = self.lock();
        let memory = all.entry(replica).or_default();
        memory.clusters.extend(clusters);
        memory.sources = sources;
        memory.applied_index = Some(applied_index);
    }

    /// A replica said what it made of the log.
    pub fn note(&self, replica: u64, mark: Mark) {
        self.lock().entry(replica).or_default().mark = Some(mark);
    }

    /// A replica said which level of behaviour it supports.
    pub fn support(&self, replica: u64, level: u32) {
        self.lock().entry(replica).or_default().level = level;
    }

    /// A replica said what time it is there.
    pub fn note_clock(&self, replica: u64, theirs_unix_millis: u64) {
        let apart_millis = theirs_unix_millis.abs_diff(unix_millis());
        self.lock().entry(replica).or_default().apart_millis = apart_millis;
    }

    /// How far the clocks of those that are heard are from this one's, at most, in milliseconds.
    #[must_use]
    pub fn clocks_apart_millis(&self) -> u64 {
        let all = self.lock();
        let heard = all.values().filter(|memory| memory.applied_index.is_some());
        heard.map(|memory| memory.apart_millis).max().unwrap_or_default()
    }

    /// The level of behaviour that a replica supports; `None` where it is not heard.
    #[must_use]
    pub fn level(&self, replica: u64) -> Option<u32> {
        let all = self.lock();
        all.get(&replica).filter(|memory| memory.applied_index.is_some()).map(|memory| memory.level)
    }

    /// What the others made of the log, each the last time that it said so.
    #[must_use]
    pub fn marks(&self) -> Vec<Mark> {
        self.lock().values().filter_map(|memory| memory.mark.clone()).collect()
    }

    /// The last entry that a replica has applied, and how many streams stand there; `None` where it is not heard.
    pub fn heard(&self, replica: u64) -> Option<(u64, u64)> {
        let all = self.lock();
        let memory = all.get(&replica)?;
        let streams = memory.clusters.values().filter(|one| one.connection.connected).count() as u64;
        Some((memory.applied_index?, streams))
    }

    /// A replica is heard no longer: its spokes may be anywhere.
    pub fn lose(&self, replica: u64) {
        if let Some(memory) = self.lock().get_mut(&replica) {
            memory.sources = None;
            memory.applied_index = None;
            for one in memory.clusters.values_mut().filter(|one| one.connection.connected) {
                one.connection.connected = false;
                one.connection.seen_unix_millis = unix_millis();
            }
        }
    }

    /// A replica is gone for good.
    pub fn forget(&self, replica: u64) {
        self.lock().remove(&replica);
    }

    /// A cluster is no longer in the fleet.
    pub fn forget_cluster(&self, cluster: &str) {
        self.lock().values_mut().for_each(|memory| drop(memory.clusters.remove(cluster)));
    }

    /// Looks at what is remembered of a cluster where it is attached, or was last; and at which replica that is.
    pub fn of<T>(&self, cluster: &str, look: impl FnOnce(u64, &Remembered) -> T) -> Option<T> {
        let all = self.lock();
        let found = all.iter().filter_map(|(id, memory)| Some((*id, memory.clusters.get(cluster)?)));
        let (id, newest) = found.max_by_key(|(_, one)| one.session)?;
        Some(look(id, newest))
    }

    /// How a source fares, as the leader says, where another replica leads.
    #[must_use]
    pub fn source(&self, source: &str) -> Option<SourceState> {
        self.lock().values().find_map(|memory| memory.sources.as_ref()?.get(source).cloned())
    }

    /// The sources that the leader speaks of, where another replica leads.
    #[must_use]
    pub fn source_names(&self) -> Option<Vec<String>> {
        self.lock().values().find_map(|memory| Some(memory.sources.as_ref()?.keys().cloned().collect()))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Memory>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn attached(number: u64, connected: bool) -> Vec<(String, Remembered)> {
        let (session, connection) =
            (SessionId { incarnation: 1, number }, Connection { connected, ..Connection::default() });
        vec![("a".into(), Remembered { session, connection, reports: BTreeMap::new() })]
    }

    #[test]
    fn who_has_the_newest_stream_is_believed() {
        let others = Others::default();
        let at = |others: &Others| others.of("a", |id, one| (id, one.connection.connected));
        assert_eq!(at(&others), None);
        others.take(1, attached(4, true), None, 7);
        others.take(2, attached(5, true), None, 7);
        assert_eq!(at(&others), Some((2, true)));
        // It was lost there, and the first one has not heard yet that its stream was replaced.
        others.take(2, attached(5, false), None, 7);
        assert_eq!(at(&others), Some((2, false)));
        others.lose(1);
        others.forget(2);
        assert_eq!(at(&others), Some((1, false)));
    }

    #[test]
    fn sources_are_those_of_the_leader() {
        let others = Others::default();
        let state = SourceState { error: Some("no route".into()), ..SourceState::default() };
        others.take(1, Vec::new(), None, 7);
        others.take(2, Vec::new(), Some([("main".to_owned(), state.clone())].into()), 8);
        assert_eq!(others.source("main"), Some(state));
        assert_eq!(others.source_names().unwrap(), ["main"]);
        assert_eq!((others.heard(2), others.heard(3)), (Some((8, 0)), None));
        others.lose(2);
        assert_eq!((others.source("main"), others.source_names(), others.heard(2)), (None, None, None));
    }
}
