//! Rebuilds a single-replica hub from one replica's directory, after the others were lost or an old copy was started.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use hub_store::{SealingKey, Store};
use proto_os::file::sync_dir;

use super::{Error, RestoreSummary, io};
use crate::identity::{self, HubFile};
use crate::limits;
use crate::runtime::unix_millis;
use crate::storage::{DataDir, FleetMachine, gc};

/// Makes this directory the hub's only replica, under a new id, and keeps the old log beside the new one. Safe to run
/// again after a crash. Blocks.
pub fn recover(dir: &DataDir) -> Result<RestoreSummary, Error> {
    let hub_id = HubFile::load(dir)?.hub_id;
    let _lock = dir.lock().map_err(io(format!("lock {}", dir.root().display())))?;
    let (log, next) = (dir.raft(), dir.root().join("raft.next"));
    // The log is absent if an earlier attempt was interrupted between the two renames.
    if log.exists() {
        let stored = hub_raft::read(&log, FleetMachine::initial(&hub_id))?;
        let fleet = stored.machine.converted()?.clone();
        if fleet.revision() == 0 {
            return Err(Error::Empty(dir.root().to_owned()));
        }
        let key = SealingKey::load(&dir.sealing_key()).map_err(identity::Error::from)?;
        let lost = gc::lost(&fleet, &Store::open(&dir.bodies(), key)?)?;
        let fleet = fleet.with_lost_bodies(&lost).recovered(unix_millis());
        remove(&next)?;
        let index = stored.index + limits::RECOVERY_ENTRIES_SKIPPED;
        hub_raft::bootstrap_from(&next, &fleet.encode(), (fleet.epoch(), index), stored.replicas)?;
        let old_log = old_log_path(dir);
        fs::rename(&log, &old_log).map_err(io(format!("move {} aside", log.display())))?;
    }
    fs::rename(&next, &log).map_err(io(format!("move {} into place", next.display())))?;
    sync_dir(dir.root()).map_err(io(format!("write {}", dir.root().display())))?;
    let fleet = hub_raft::read(&log, FleetMachine::initial(&hub_id))?.machine.converted()?.clone();
    let state_unix_millis = fleet.recovery().map_or(0, |recovery| recovery.state_unix_millis);
    Ok(RestoreSummary { hub_id, context: None, state_unix_millis, clusters: fleet.clusters().len() })
}

/// An unused path for the old log, so that logs from earlier recoveries are kept.
fn old_log_path(dir: &DataDir) -> PathBuf {
    let names = std::iter::once("raft.before".to_owned()).chain((2..).map(|number| format!("raft.before.{number}")));
    let mut paths = names.map(|name| dir.root().join(name));
    paths.find(|path| !path.exists()).unwrap_or_else(|| dir.root().join("raft.before"))
}

fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(io(format!("remove {}", path.display()))(error)),
        _ => Ok(()),
    }
}
