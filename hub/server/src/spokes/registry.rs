//! Tracks the sync streams that are open on this replica, at most one per cluster.
//!
//! Lock order: the registry's lock is held while the [`StatusStore`] is updated, so that a cluster is shown as
//! connected exactly while it has a stream. The status store never calls the registry.

use std::collections::HashMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use hub_core::state::SessionId;
use parking_lot::Mutex;
use proto_model::delta::Hello;
use proto_model::query::Capabilities;
use tokio::sync::Notify;

use super::query_queue::QueryQueue;
use crate::rate_limit::random_below;
use crate::runtime::unix_millis;
use crate::status::StatusStore;

/// The signals through which other tasks reach an open stream.
#[derive(Debug)]
pub(crate) struct StreamHandle {
    session: SessionId,
    /// Makes the stream reread Fleet and its query queue.
    pub(crate) changed: Notify,
    /// The replicas' addresses may differ from those that the spoke has.
    pub(super) must_check_addresses: AtomicBool,
    /// Ends the stream, because a newer one replaced it or `destination` is set.
    pub(super) displaced: Notify,
    /// The addresses of the replica that the spoke should move to.
    pub(super) destination: OnceLock<Vec<String>>,
    pub(super) capabilities: Capabilities,
    pub(super) queries: QueryQueue,
}

impl StreamHandle {
    pub(super) fn redirect(&self, addresses: Vec<String>) {
        self.destination.get_or_init(|| addresses);
        self.displaced.notify_one();
    }
}

pub(crate) struct SpokeRegistry {
    status: Arc<StatusStore>,
    spokes: Mutex<HashMap<String, Arc<StreamHandle>>>,
}

impl SpokeRegistry {
    pub(super) fn new(status: Arc<StatusStore>) -> Self {
        Self { status, spokes: Mutex::default() }
    }

    /// Registers a stream and displaces the previous one. `None` if a newer session is already open.
    pub(super) fn attach(&self, cluster: &str, session: SessionId, hello: &Hello) -> Option<Arc<StreamHandle>> {
        let mut spokes = self.spokes.lock();
        if spokes.get(cluster).is_some_and(|open| open.session > session) {
            return None;
        }
        let stream = Arc::new(StreamHandle {
            session,
            changed: Notify::new(),
            must_check_addresses: AtomicBool::new(false),
            displaced: Notify::new(),
            destination: OnceLock::new(),
            capabilities: hello.queries.clone(),
            queries: QueryQueue::default(),
        });
        if let Some(old) = spokes.insert(cluster.to_owned(), Arc::clone(&stream)) {
            old.displaced.notify_one();
        }
        self.status.open_session(cluster, session, hello);
        Some(stream)
    }

    /// Unregisters a stream, unless it has been displaced.
    pub(super) fn detach(&self, cluster: &str, stream: &Arc<StreamHandle>) {
        let mut spokes = self.spokes.lock();
        if spokes.get(cluster).is_some_and(|open| Arc::ptr_eq(open, stream)) {
            spokes.remove(cluster);
            self.status.update_connection(cluster, |connection| {
                connection.connected = false;
                connection.seen_unix_millis = unix_millis();
            });
        }
    }

    /// Drops a cluster that was removed from the fleet, unless its stream is still open.
    pub(super) fn forget(&self, cluster: &str) {
        let _spokes = self.spokes.lock();
        self.status.forget_cluster(cluster);
    }

    pub(crate) fn stream(&self, cluster: &str) -> Option<Arc<StreamHandle>> {
        self.spokes.lock().get(cluster).cloned()
    }

    /// Up to `count` open streams, from a random one on.
    pub(super) fn sample(&self, count: usize) -> Vec<(String, Arc<StreamHandle>)> {
        let spokes = self.spokes.lock();
        let first = random_below(spokes.len() as u64) as usize;
        let all = spokes.iter().skip(first).chain(spokes.iter().take(first));
        all.map(|(name, stream)| (name.clone(), Arc::clone(stream))).take(count).collect()
    }

    pub(super) fn wake(&self, cluster: &str) {
        if let Some(stream) = self.stream(cluster) {
            stream.changed.notify_one();
        }
    }

    pub(crate) fn wake_all(&self) {
        self.spokes.lock().values().for_each(|stream| stream.changed.notify_one());
    }
}
