//! Watches the workloads in the clusters' own storage, without asking the hub or a spoke.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto_model::{GroupKind, Identity};
use spoke_memory::Memory;
use tests_sim::guarantees::event::Workload;
use tests_sim::guarantees::git::{App, Cluster};
use tests_sim::guarantees::setup::START_UNIX_MILLIS;
use tests_sim::team::files::read_workload;

pub(super) const POLL: Duration = Duration::from_millis(25);

pub(super) struct Change {
    pub(super) at_millis: u64,
    pub(super) cluster: Cluster,
    pub(super) workload: Option<Workload>,
}

/// In the checker's time.
pub(super) fn millis(time: SystemTime) -> u64 {
    (time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64).saturating_sub(START_UNIX_MILLIS)
}

/// Reports each change until the fleet's folder is deleted.
pub(super) fn watch(cluster: Cluster, spoke_dir: PathBuf, fleet_dir: PathBuf, changes: Sender<Change>) {
    std::thread::spawn(move || {
        let journal = spoke_dir.join("cluster/cluster.journal");
        let mut seen = None;
        let mut last = None;
        while fleet_dir.exists() {
            let version = fs::metadata(&journal).and_then(|file| Ok((file.modified()?, file.len()))).ok();
            if let Some((modified, _)) = version.filter(|_| version != seen)
                && let Ok(workload) = read(&journal, cluster)
            {
                seen = version;
                if std::mem::replace(&mut last, workload.clone()) != workload {
                    // The history may have ended.
                    let _ = changes.send(Change { at_millis: millis(modified), cluster, workload });
                }
            }
            std::thread::sleep(POLL);
        }
    });
}

/// Reads a copy, so that the spoke keeps running.
fn read(journal: &Path, cluster: Cluster) -> anyhow::Result<Option<Workload>> {
    let copy = tempfile::tempdir()?;
    fs::copy(journal, copy.path().join("cluster.journal"))?;
    let kind = GroupKind::of("apps/v1", "Deployment");
    let identity = Identity { kind, namespace: "default".into(), name: App::Web.name().into() };
    let deployment = Memory::open(copy.path(), cluster)?.with_state(|state, _| state.object(&identity));
    Ok(deployment.as_ref().and_then(read_workload))
}
