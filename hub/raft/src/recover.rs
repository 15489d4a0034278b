//! Disaster recovery: reads a stopped replica's state, and starts a new log from that state or from a backup.

use std::collections::BTreeSet;
use std::path::Path;

use openraft::EntryPayload;
use proto_model::limits;

use crate::disk::{Disk, InitialState, SNAPSHOTS, create};
use crate::error::{InitError, OpenError};
use crate::machine::Machine;
use crate::snapshot::Snapshots;
use crate::state::apply_or_stop;
use crate::types::Payload;

/// The contents of a stopped replica's directory.
#[derive(Debug)]
pub struct Salvaged<M> {
    /// The state after its last entry.
    pub machine: M,
    /// Index of that entry.
    pub index: u64,
    /// Every replica it knew, including itself and removed ones.
    pub replicas: BTreeSet<u64>,
}

/// Reads a stopped replica's snapshot and applies every later entry, committed or not, so that no acknowledged entry is
/// lost. Blocking.
pub fn read<M: Machine>(dir: &Path, initial: M) -> Result<Salvaged<M>, OpenError> {
    let disk = Disk::open(dir)?;
    let (_, newest) = Snapshots::open(&dir.join(SNAPSHOTS))?;
    let mut salvaged = Salvaged { machine: initial, index: 0, replicas: [disk.replica].into() };
    if let Some((mut contents, path)) = newest {
        salvaged.machine = M::restore(&mut contents.body).map_err(|stop| OpenError::Snapshot { path, stop })?;
        salvaged.index = contents.meta.last_log_id.map_or(0, |id| id.index);
        salvaged.replicas.extend(contents.removed);
        salvaged.replicas.extend(contents.meta.last_membership.nodes().map(|(id, _)| *id));
    }
    let bounds = disk.bounds()?;
    let purged = bounds.purged.map_or(0, |id| id.index);
    if salvaged.index < purged {
        return Err(OpenError::Gap { dir: dir.to_owned(), purged, snapshot: salvaged.index });
    }
    let last = bounds.last.map_or(0, |id| id.index);
    // Log indices start at 0.
    let mut next = if salvaged.index == 0 { 0 } else { salvaged.index + 1 };
    while next <= last {
        let entries = disk.entries(next, last, limits::APPEND_BYTES_MAX)?;
        let Some(end) = entries.last().map(|entry| entry.log_id.index) else { break };
        for entry in entries {
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(members) => salvaged.replicas.extend(members.nodes().map(|(id, _)| *id)),
                EntryPayload::Normal(Payload(bytes)) => {
                    let applied = apply_or_stop(&mut salvaged.machine, entry.log_id.index, &bytes);
                    applied.map_err(|stop| OpenError::Stopped { reason: stop.to_string() })?;
                }
            }
        }
        (salvaged.index, next) = (end, end + 1);
    }
    Ok(salvaged)
}

/// Creates a single-voter replica from a [`Machine::snapshot`] that includes the entries up to `index`, and returns its
/// id. `term` must exceed every earlier term, so that no old replica can become its leader. Replicas in `removed` stop
/// when they contact it. Blocking. Safe to repeat after a crash.
pub fn bootstrap_from(
    dir: &Path,
    state: &[u8],
    (term, index): (u64, u64),
    removed: BTreeSet<u64>,
) -> Result<u64, InitError> {
    create(dir, false, Some(InitialState { term, index: index.max(1), removed, state }))
}
