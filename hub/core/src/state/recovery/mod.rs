//! The pause of a hub that was recovered from an older state: a backup, or the data of a single replica.
//!
//! Clusters may have newer assignments than that state knows about. A recovery therefore concerns several parts:
//!
//! | step | effect |
//! |---|---|
//! | the hub is restored | `header` starts a new epoch, `delivery` holds every cluster, and this part pauses the hub |
//! | a spoke connects | `delivery` adopts its assignments, and `membership` marks it as resynchronized |
//! | a source is published | each of its applications gets a new release |
//! | `drover hub resume` | this part ends the pause |
//!
//! **Invariant:** nothing moves until an operator resumes the hub. After that, a cluster moves only once it has
//! resynchronized, and a bundle only once its source has been published again, because a stale goal would redeploy old
//! content.

use std::collections::BTreeSet;

use imbl::OrdSet;
use proto_model::Digest;
use serde::{Deserialize, Serialize};

use crate::state::Refused;
use crate::state::header::Header;
use crate::state::stored_form::StoredFleet;

/// A recovery that no operator has resumed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    pub at_unix_millis: u64,
    /// The time of the recovered state.
    pub state_unix_millis: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct RecoveryState {
    /// Set from a hub recovery until an operator resumes the hub. No assignment changes in between.
    pending: Option<Recovery>,
    /// When the last backup was sent in full.
    backup_unix_millis: Option<u64>,
    /// The bodies that the state names and no replica has. Backups and new replicas do not wait for them.
    lost: OrdSet<Digest>,
}

impl RecoveryState {
    pub(super) fn from_stored(stored: &StoredFleet) -> Self {
        Self {
            pending: stored.recovery.clone(),
            backup_unix_millis: stored.backup_unix_millis,
            lost: stored.lost.clone(),
        }
    }

    pub(super) fn lost(&self) -> &OrdSet<Digest> {
        &self.lost
    }

    pub(super) fn mark_lost(&mut self, digests: &BTreeSet<Digest>) {
        self.lost.extend(digests.iter().copied());
    }

    pub(super) fn unmark_lost(&mut self, digests: &BTreeSet<Digest>) {
        digests.iter().for_each(|digest| _ = self.lost.remove(digest));
    }

    pub(super) fn backup_unix_millis(&self) -> Option<u64> {
        self.backup_unix_millis
    }

    pub(super) fn record_backup(&mut self, header: &Header) {
        self.backup_unix_millis = Some(header.at_unix_millis());
    }

    /// Its true age is unknown, and a guess could silence the alert.
    pub(super) fn forget_future_backup(&mut self, header: &Header) {
        self.backup_unix_millis.take_if(|at| *at > header.at_unix_millis());
    }

    pub(super) fn pending(&self) -> Option<&Recovery> {
        self.pending.as_ref()
    }

    /// `header` is that of the recovered state, before its new epoch.
    pub(super) fn pause(&mut self, header: &Header, now_unix_millis: u64) -> &Recovery {
        // A second recovery before a resume has no newer knowledge of the fleet.
        let state_unix_millis =
            self.pending.as_ref().map_or(header.at_unix_millis(), |before| before.state_unix_millis);
        self.pending.insert(Recovery { at_unix_millis: now_unix_millis, state_unix_millis })
    }

    pub(super) fn resume(&mut self) -> Result<(), Refused> {
        if self.pending.take().is_none() {
            return Err(Refused::Invalid("the hub is not paused for recovery, so there is nothing to resume".into()));
        }
        Ok(())
    }
}
