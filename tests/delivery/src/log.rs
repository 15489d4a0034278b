//! The leader's state, a replica that only stores its rows, and the body store.

use std::collections::BTreeMap;

use hub_delivery::{Cache, Delivery, Library, Row};
use hub_releases::facts::Cluster;

use crate::bodies::Bodies;
use crate::site::Orders;

#[derive(Debug, Default)]
pub struct Log {
    leader: Delivery,
    replica: Delivery,
    /// Garbage is collected after every entry, so a body that the facts do not name is missed at once.
    pub(crate) bodies: Bodies,
    cache: Cache,
    pub(crate) epoch: u64,
    pub(crate) generations: BTreeMap<Cluster, u64>,
    /// The number of entries so far.
    pub(crate) length: usize,
}

/// A snapshot with its bodies.
#[derive(Debug)]
pub struct Backup {
    rows: Vec<u8>,
    bodies: Bodies,
}

impl Log {
    #[must_use]
    pub fn state(&self) -> &Delivery {
        &self.leader
    }

    #[must_use]
    pub fn library(&self) -> Library<'_> {
        Library { bodies: &self.bodies.0, cache: &self.cache }
    }

    /// Decides on a copy, and logs what has changed.
    pub fn write<T>(&mut self, decide: impl FnOnce(&mut Delivery, Library<'_>) -> T) -> T {
        let mut next = self.leader.clone();
        let result = decide(&mut next, self.library());
        let rows = next.rows_since(&self.leader);
        if rows.is_empty() {
            assert!(next == self.leader, "a change has no row");
            return result;
        }
        store(&mut self.replica, &encode(&rows));
        assert!(next == self.replica, "the replica differs from the leader after {rows:#?}");
        for cluster in next.changed_clusters(&self.leader) {
            *self.generations.entry(cluster).or_default() += 1;
        }
        self.leader = next;
        self.length += 1;
        self.bodies.0.extend(self.cache.take_made().into_iter().map(|(digest, (_, body))| (digest, body)));
        self.cache.retain(&self.bodies.collect_garbage(self.replica.referenced()));
        result
    }

    /// What the replica sends to a spoke. It has none of the leader's cache.
    #[must_use]
    pub fn orders(&self, cluster: Cluster) -> Orders {
        let library = Library { bodies: &self.bodies.0, cache: &Cache::default() };
        Orders {
            epoch: self.epoch,
            generation: self.generations.get(&cluster).copied().unwrap_or(0),
            entries: self.replica.entries(library, cluster).expect("a variable table is not stored"),
            notices: self.replica.notices(cluster),
        }
    }

    #[must_use]
    pub fn backup(&self) -> Backup {
        Backup { rows: encode(&self.replica.rows_since(&Delivery::default())), bodies: self.bodies.clone() }
    }

    /// The epoch and the generations stay.
    pub fn load(&mut self, backup: &Backup) {
        self.replica = Delivery::default();
        store(&mut self.replica, &backup.rows);
        self.leader = self.replica.clone();
        self.bodies = backup.bodies.clone();
        self.cache = Cache::default();
    }

    /// Elects a leader that has only a snapshot.
    pub fn fail_over(&mut self) {
        let before = self.leader.clone();
        self.load(&self.backup());
        assert!(self.leader == before, "the snapshot differs from the leader");
    }
}

fn encode(rows: &[Row]) -> Vec<u8> {
    let mut bytes = Vec::new();
    ciborium::into_writer(rows, &mut bytes).unwrap();
    bytes
}

fn store(delivery: &mut Delivery, bytes: &[u8]) {
    let rows: Vec<Row> = ciborium::from_reader(bytes).unwrap();
    rows.iter().for_each(|row| delivery.store(row));
}
