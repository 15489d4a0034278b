//! Converts between the parts of [`Fleet`] and its flat stored form, and writes and reads snapshots.

use std::io;
use std::io::{BufReader, BufWriter, Read, Write};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Fleet;
use crate::state::audit::{AuditLog, Requests};
use crate::state::delivery::decisions::Answers;
use crate::state::header::Header;
use crate::state::notifications::Outbox;
use crate::state::recovery::RecoveryState;
use crate::state::sources::Sources;
use crate::state::stored_form::StoredFleet;
use crate::state::{AccessControl, Delivery, HubHolds, LEVEL, Membership};

pub(crate) const FORMAT: u8 = 1;
const SNAPSHOT_BUFFER_BYTES: usize = 64 * 1024;

#[derive(Debug, thiserror::Error)]
pub(crate) enum FleetDecodeError {
    #[error("snapshot has format {0}, but this version reads only up to format {FORMAT}; upgrade this replica")]
    Format(u8),
    #[error("the hub is at fleet level {0}, but this version supports only up to level {LEVEL}; upgrade this replica")]
    Level(u32),
    #[error("cannot decode snapshot: {0}")]
    Decode(String),
}

// Not derived, because `tests/compat` would then take the names of the parts for a format.
impl Serialize for Fleet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_stored().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Fleet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from_stored(&StoredFleet::deserialize(deserializer)?))
    }
}

impl Fleet {
    /// Both conversions share the collections instead of copying them.
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self {
            header: Header::from_stored(stored),
            membership: Membership::from_stored(stored),
            access: AccessControl::from_stored(stored),
            sources: Sources::from_stored(stored),
            delivery: Delivery::from_stored(stored),
            holds: HubHolds::from_stored(stored),
            recovery: RecoveryState::from_stored(stored),
            audit: AuditLog::from_stored(stored),
            requests: Requests::from_stored(stored),
            outbox: Outbox::from_stored(stored),
            answers: Answers::default(),
        }
    }

    /// The stored form of the next release, which has no level.
    pub(crate) fn without_bundles(&self) -> StoredFleet {
        let (bundles, pairs, lost) = Default::default();
        StoredFleet { level: 0, bundles, pairs, lost, staged: None, ..self.to_stored() }
    }

    pub(super) fn to_stored(&self) -> StoredFleet {
        StoredFleet {
            level: self.header.level(),
            hub_id: self.header.hub_id().to_owned(),
            epoch: self.header.epoch(),
            revision: self.header.revision(),
            at_unix_millis: self.header.at_unix_millis(),
            doubted_since: self.header.doubted_since(),
            clock_millis: self.header.clock_millis(),
            impairment_ignored_until: self.delivery.impairment_ignored_until(),
            sources: self.sources.by_name().clone(),
            clusters: self.membership.clusters().clone(),
            names: self.membership.names().clone(),
            next_number: self.membership.next_number(),
            next_incarnation: self.membership.next_incarnation(),
            bundles: self.delivery.bundles().clone(),
            pairs: self.delivery.pairs().clone(),
            renderings: self.sources.renderings().clone(),
            staged: self.sources.staged().cloned(),
            tokens: self.membership.tokens().clone(),
            requests: self.requests.by_id().clone(),
            audit: self.audit.lines().clone(),
            suspensions: self.holds.suspensions().clone(),
            replica_tokens: self.access.replica_tokens().clone(),
            recovery: self.recovery.pending().cloned(),
            lost: self.delivery.lost().clone(),
            notifications: self.outbox.state().clone(),
            access: self.access.records().clone(),
            ca: self.access.ca().cloned(),
            freezes: self.holds.freezes().clone(),
            expired_freezes: self.holds.expired_freezes().clone(),
            backup_unix_millis: self.backup_unix_millis(),
            permitted_policies: self.holds.permitted_policies().clone(),
            live_fields: self.sources.live_fields().clone(),
        }
    }

    /// Writes a snapshot: a format byte followed by CBOR with field names. It is several times as large as the state in
    /// memory.
    pub(crate) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, out);
        out.write_all(&[FORMAT])?;
        ciborium::into_writer(self, &mut out).map_err(|error| match error {
            ciborium::ser::Error::Io(error) => error,
            ciborium::ser::Error::Value(reason) => io::Error::other(reason),
        })?;
        out.flush()
    }

    /// Reads a snapshot. On an error the replica must stop: the snapshot is damaged or from a newer version.
    pub(crate) fn read(from: &mut dyn Read) -> Result<Self, FleetDecodeError> {
        let mut from = BufReader::with_capacity(SNAPSHOT_BUFFER_BYTES, from);
        match from.by_ref().bytes().next() {
            Some(Ok(FORMAT)) => {
                let fleet: Self =
                    ciborium::from_reader(from).map_err(|error| FleetDecodeError::Decode(error.to_string()))?;
                if fleet.level() > LEVEL { Err(FleetDecodeError::Level(fleet.level())) } else { Ok(fleet) }
            }
            Some(Ok(other)) => Err(FleetDecodeError::Format(other)),
            Some(Err(error)) => Err(FleetDecodeError::Decode(error.to_string())),
            None => Err(FleetDecodeError::Decode("no data".into())),
        }
    }
}
