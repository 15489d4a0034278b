//! Converts between the parts of [`Fleet`] and its flat stored form, and writes and reads snapshots.

use std::io;
use std::io::{BufReader, BufWriter, Read, Write};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Fleet;
use crate::state::audit::{AuditLog, Requests};

use crate::state::header::Header;
use crate::state::notifications::Outbox;
use crate::state::recovery::RecoveryState;
use crate::state::roster::Roster;
use crate::state::sources::Sources;
use crate::state::stored_form::StoredFleet;
use crate::state::{AccessControl, HubHolds, Membership};

pub const FORMAT: u8 = 2;
const SNAPSHOT_BUFFER_BYTES: usize = 64 * 1024;

#[derive(Debug, thiserror::Error)]
pub enum FleetDecodeError {
    #[error("snapshot has format {0}, but this version reads format {FORMAT}; upgrade this replica")]
    Format(u8),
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
        let mut fleet = Self {
            header: Header::from_stored(stored),
            membership: Membership::from_stored(stored),
            access: AccessControl::from_stored(stored),
            sources: Sources::from_stored(stored),
            delivery: stored.delivery.clone(),
            holds: HubHolds::from_stored(stored),
            recovery: RecoveryState::from_stored(stored),
            audit: AuditLog::from_stored(stored),
            requests: Requests::from_stored(stored),
            outbox: Outbox::from_stored(stored),
            roster: Roster::default(),
        };
        fleet.update_roster();
        fleet
    }

    pub(super) fn to_stored(&self) -> StoredFleet {
        StoredFleet {
            hub_id: self.header.hub_id().to_owned(),
            epoch: self.header.epoch(),
            revision: self.header.revision(),
            at_unix_millis: self.header.at_unix_millis(),
            doubted_since: self.header.doubted_since(),
            clock_millis: self.header.clock_millis(),
            impairment_ignored_until: self.header.impairment_ignored_until(),
            sources: self.sources.by_name().clone(),
            clusters: self.membership.clusters().clone(),
            names: self.membership.names().clone(),
            next_number: self.membership.next_number(),
            next_incarnation: self.membership.next_incarnation(),
            delivery: self.delivery.clone(),
            renderings: self.sources.renderings().clone(),

            tokens: self.membership.tokens().clone(),
            requests: self.requests.by_id().clone(),
            audit: self.audit.lines().clone(),
            suspensions: self.holds.suspensions().clone(),
            replica_tokens: self.access.replica_tokens().clone(),
            recovery: self.recovery.pending().cloned(),
            lost: self.recovery.lost().clone(),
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
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(SNAPSHOT_BUFFER_BYTES, out);
        out.write_all(&[FORMAT])?;
        ciborium::into_writer(self, &mut out).map_err(|error| match error {
            ciborium::ser::Error::Io(error) => error,
            ciborium::ser::Error::Value(reason) => io::Error::other(reason),
        })?;
        out.flush()
    }

    /// Reads a snapshot. On an error the replica must stop: the snapshot is damaged or from a newer version.
    pub fn read(from: &mut dyn Read) -> Result<Self, FleetDecodeError> {
        let mut from = BufReader::with_capacity(SNAPSHOT_BUFFER_BYTES, from);
        match from.by_ref().bytes().next() {
            Some(Ok(FORMAT)) => {
                ciborium::from_reader(from).map_err(|error| FleetDecodeError::Decode(error.to_string()))
            }
            Some(Ok(other)) => Err(FleetDecodeError::Format(other)),
            Some(Err(error)) => Err(FleetDecodeError::Decode(error.to_string())),
            None => Err(FleetDecodeError::Decode("no data".into())),
        }
    }

    /// [`Self::write`] to memory.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        // Serializing plain data to memory cannot fail, and a truncated snapshot would not decode.
        let _ = self.write(&mut out);
        out
    }

    /// [`Self::read`] from memory.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, FleetDecodeError> {
        Self::read(&mut bytes)
    }
}
