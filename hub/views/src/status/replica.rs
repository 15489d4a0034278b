//! The data that one replica has beside `Fleet`: connections, reports, live fields and defects.

use std::collections::BTreeMap;
use std::sync::Arc;

use hub_core::inputs::PlannerInputs;
use hub_core::state::{Cluster, Fleet, SessionId};
use hub_delivery::{Bodies, Cache};
use hub_desired::source::catalog::DefectReason;
use proto_model::live_fields::{FieldReport, Reading};
use proto_model::{Digest, Report};

pub(super) const RECONNECTING: &str = "waiting for the spoke to reconnect after a restart or failover of the hub";

/// A replica's unreplicated data. Everything except connections is optional.
pub trait StatusSource: Bodies {
    /// `None` if the cluster never connected to this replica.
    fn connection(&self, cluster: &str) -> Option<Connection>;

    /// Whether the hub's own restart or failover may be why a spoke is not connected, and it still has time to return.
    fn awaits_reconnect(&self, _cluster: &str) -> bool {
        false
    }
    fn report(&self, _cluster: &str, _bundle: &str) -> Option<Arc<Report>> {
        None
    }
    /// A bundle's newest live fields, and the session that [`Self::connection`] describes.
    fn live_fields(&self, _cluster: &str, _bundle: &str) -> Option<(Arc<ReceivedFields>, SessionId)> {
        None
    }
    /// The error of a source's last fetch; `None` if it succeeded.
    fn source_error(&self, _source: &str) -> Option<String> {
        None
    }
    /// The time of a source's last successful fetch.
    fn fetched_unix_millis(&self, _source: &str) -> Option<u64> {
        None
    }
    /// Since when a bundle has had its current sync and health. An identical report after a spoke restart does not
    /// reset it.
    fn since_unix_millis(&self, _cluster: &str, _bundle: &str) -> Option<u64> {
        None
    }
    fn planner_inputs(&self) -> PlannerInputs {
        PlannerInputs::default()
    }
    /// Lends a view the variants that earlier ones have decoded.
    fn take_cache(&self) -> Cache {
        Cache::default()
    }

    /// Takes back the cache that a view has used.
    fn keep_cache(&self, _cache: Cache) {}

    /// The first defect of each bundle, by full name, read from a head's defects body.
    fn defects(&self, _body: &Digest) -> BTreeMap<String, Defect> {
        BTreeMap::new()
    }
}

/// An error in Git that holds a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defect {
    /// The file, line and problem.
    pub message: String,
    pub reason: Option<DefectReason>,
    /// When the bundle first became defective, if known.
    pub since_unix_millis: Option<u64>,
}

/// The defects at the heads of all sources, by bundle.
pub(super) fn defects(fleet: &Fleet, replica: &dyn StatusSource) -> BTreeMap<String, Defect> {
    let heads = fleet.sources().values().filter_map(|source| source.head.as_ref());
    heads.flat_map(|head| replica.defects(&head.defects)).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    pub connected: bool,
    /// The time of the spoke's last message.
    pub seen_unix_millis: u64,
    pub version: String,
    /// The generation that the spoke has stored durably.
    pub acked_generation: u64,
    /// Bytes of deltas, variants and bodies sent in this session.
    pub sent_delta_bytes: u64,
    /// The spoke's reason for rejecting the last delta, if it did.
    pub nack: Option<Nack>,
    /// Why the spoke cannot renew its Lease or read its ledger, and so has no session; empty if it has reported nothing.
    pub cluster_error: String,
    /// How far the spoke's clock was ahead when it connected; 0 if that is unknown or within the tolerance.
    pub clock_skew_secs: i64,
}

/// A spoke's rejection of a delta.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nack {
    pub message: String,
    pub is_spoke_too_old: bool,
}

impl From<String> for Nack {
    /// A spoke that is too old can say so only in the text.
    fn from(message: String) -> Self {
        Self { is_spoke_too_old: proto_model::protocol_text::is_spoke_too_old(&message), message }
    }
}

impl Connection {
    /// Whether both are equal, apart from the counters and times that advance while a spoke is connected.
    #[must_use]
    pub fn has_same_state(&self, other: &Self) -> bool {
        (self.connected, &self.version, &self.nack) == (other.connected, &other.version, &other.nack)
            && self.cluster_error == other.cluster_error
            && self.clock_skew_secs == other.clock_skew_secs
            && (self.connected || self.seen_unix_millis == other.seen_unix_millis)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionState {
    Connected,
    Offline,
    NotJoined,
    /// See [`StatusSource::awaits_reconnect`].
    Unknown,
}

impl ConnectionState {
    pub(super) fn of(
        replica: &dyn StatusSource,
        name: &str,
        record: &Cluster,
        connection: Option<&Connection>,
    ) -> Self {
        let can_return = record.session > 0 && !record.revoked && record.expired_unix_millis.is_none();
        match connection {
            Some(Connection { connected: true, .. }) => Self::Connected,
            _ if record.key.is_none() => Self::NotJoined,
            _ if can_return && replica.awaits_reconnect(name) => Self::Unknown,
            _ => Self::Offline,
        }
    }

    pub(super) fn read(replica: &dyn StatusSource, name: &str, record: &Cluster) -> Self {
        Self::of(replica, name, record, replica.connection(name).as_ref())
    }
}

/// A spoke's last message about the fields of one bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedFields {
    pub session: SessionId,
    pub received_unix_millis: u64,
    pub report: FieldReport,
}

impl ReceivedFields {
    /// An unchanged value keeps its time, which a restarted spoke has forgotten.
    #[must_use]
    pub fn new(session: SessionId, mut report: FieldReport, previous: Option<&Self>, now_unix_millis: u64) -> Self {
        if let Some(previous) = previous.filter(|previous| previous.session.incarnation == session.incarnation) {
            for new in &mut report.readings {
                if let Some(old) = previous.reading(new.id).filter(|old| old.value == new.value) {
                    new.age_millis = now_unix_millis.saturating_sub(previous.changed_unix_millis(old));
                }
            }
        }
        Self { session, received_unix_millis: now_unix_millis, report }
    }

    pub(super) fn reading(&self, id: u64) -> Option<&Reading> {
        self.report.readings.iter().find(|reading| reading.id == id)
    }

    pub(super) fn changed_unix_millis(&self, reading: &Reading) -> u64 {
        self.received_unix_millis.saturating_sub(reading.age_millis)
    }
}
