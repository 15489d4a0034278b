//! A hub that goes on with what one of its replicas had: the others are lost, or it was started on an old directory.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use hub_core::state::Fleet;
use hub_store::{SealingKey, Store};
use proto_model::limits;

use super::{Back, Error, io};
use crate::dir::{Dir, sync_dir};
use crate::identity::{self, HubFile};
use crate::log::Replicated;
use crate::{collect, node};

/// Makes the replica of a directory the only one of its hub, under a new id. The log of before is kept beside the new one.
/// After a crash in the middle it can be called again. Blocking.
///
/// # Errors
/// The replica runs, the directory holds none, or a file is damaged.
pub fn recover(dir: &Dir) -> Result<Back, Error> {
    let hub_id = HubFile::load(dir)?.hub_id;
    let _lock = dir.lock().map_err(io(format!("claim {}", dir.root().display())))?;
    let (log, next) = (dir.raft(), dir.root().join("raft.next"));
    // Without a log here, an attempt was interrupted between its last two steps.
    if log.exists() {
        let left = hub_raft::read(&log, Replicated::new(Fleet::new(&hub_id)))?;
        let fleet = left.machine.into_fleet();
        if fleet.revision == 0 {
            return Err(Error::Empty(dir.root().to_owned()));
        }
        let key = SealingKey::load(&dir.sealing_key()).map_err(identity::Error::from)?;
        let lost = collect::lost(&fleet, &Store::open(&dir.bodies(), key)?)?;
        let fleet = fleet.without(&lost).recovered(node::unix_millis());
        remove(&next)?;
        let index = left.index + limits::RECOVERY_ENTRIES_LEFT_OUT;
        hub_raft::found_with(&next, &fleet.encode(), (fleet.epoch, index), left.replicas)?;
        let before = aside(dir);
        fs::rename(&log, &before).map_err(io(format!("set {} aside", log.display())))?;
    }
    fs::rename(&next, &log).map_err(io(format!("put {} in its place", next.display())))?;
    sync_dir(dir.root()).map_err(io(format!("write {}", dir.root().display())))?;
    let fleet = hub_raft::read(&log, Replicated::new(Fleet::new(&hub_id)))?.machine.into_fleet();
    let state_unix_millis = fleet.recovery.as_ref().map_or(0, |recovery| recovery.state_unix_millis);
    Ok(Back { hub_id, context: None, state_unix_millis, clusters: fleet.clusters.len() })
}

/// Where the log of before is kept: no earlier one goes for it.
fn aside(dir: &Dir) -> PathBuf {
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
