//! Creates a hub's data directory from a backup.

use std::io::Read;
use std::path::Path;
use std::time::SystemTime;

use hub_store::{Kind, SealingKey, Store};
use proto_model::Digest;
use zeroize::Zeroizing;

use super::{ABOUT, AUTHORITY, AUTHORITY_KEY, About, BODIES, END, Error, FLEET, MAC_KEY, RestoreSummary, VERSION};
use crate::identity::{self, Keys};
use crate::limits;
use crate::runtime::unix_millis;
use crate::storage::{DataDir, State, gc};

/// Creates the directory of a single-replica hub from a backup. Everything is durable on return; an interrupted run
/// leaves the init marker behind, and a failed one an empty directory. Blocks.
pub fn restore(
    dir: &DataDir,
    advertise: &[String],
    context: Option<&Path>,
    backup: impl Read,
) -> Result<RestoreSummary, Error> {
    identity::begin(dir, advertise)?;
    let restored = fill(dir, advertise, context, backup);
    if restored.is_err() && !dir.hub_file().exists() {
        // If this fails too, the marker stays, and the next attempt says what to do.
        let _ = empty(dir);
    }
    restored
}

/// `begin` accepts only an empty directory, so all its content is from this run. The directory may be a mount point.
fn empty(dir: &DataDir) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir.root())? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            std::fs::remove_dir_all(entry.path())?;
        } else if entry.path() != dir.init_marker() {
            std::fs::remove_file(entry.path())?;
        }
    }
    std::fs::remove_file(dir.init_marker())
}

fn fill(
    dir: &DataDir,
    advertise: &[String],
    context: Option<&Path>,
    backup: impl Read,
) -> Result<RestoreSummary, Error> {
    let sealing = SealingKey::create(&dir.sealing_key()).map_err(identity::Error::from)?;
    let store_key = SealingKey::load(&dir.sealing_key()).map_err(identity::Error::from)?;
    let store = Store::open(&dir.bodies(), store_key)?;
    let parts = read(backup, &store)?;
    let about = parts.about;
    let fleet = State::read(&mut parts.fleet.as_slice())?.converted()?.clone();
    let missing = gc::missing(&fleet, &store)?.len();
    if fleet.hub_id() != about.hub_id || missing > 0 {
        return Err(Error::Corrupt(format!("{missing} bodies are missing, or the hub ids do not match")));
    }
    let replicas = about.replicas.iter().filter_map(|id| u64::from_str_radix(id, 16).ok()).collect();
    let (state_unix_millis, clusters) = (fleet.at_unix_millis(), fleet.clusters().len());
    let fleet = fleet.recovered(unix_millis());
    let index = about.applied_index.saturating_add(limits::RECOVERY_ENTRIES_SKIPPED);
    hub_raft::bootstrap_from(&dir.raft(), &fleet.encode(), (fleet.epoch(), index), replicas)?;
    if let Some(ca) = fleet.ca() {
        identity::rotated::write(dir, &ca.keys)?;
    }
    let keys = Keys { authority: parts.authority_key, mac: parts.mac_key };
    let restored = identity::Restored { hub_id: &about.hub_id, roots: &parts.roots, keys: &keys };
    let context = identity::restore(dir, advertise, &restored, &sealing, context, SystemTime::now())?;
    Ok(RestoreSummary { hub_id: about.hub_id, context: Some(context), state_unix_millis, clusters })
}

/// The content of a backup, except its bodies.
struct Contents {
    about: About,
    roots: Vec<u8>,
    authority_key: Zeroizing<Vec<u8>>,
    mac_key: Zeroizing<Vec<u8>>,
    fleet: Vec<u8>,
}

/// Reads a backup and writes its bodies to `store`.
fn read(backup: impl Read, store: &Store) -> Result<Contents, Error> {
    let corrupt = |source: std::io::Error| Error::Corrupt(source.to_string());
    let mut archive = tar::Archive::new(zstd::Decoder::new(backup).map_err(corrupt)?);
    let (mut about, mut rest) = (None, std::collections::BTreeMap::new());
    let mut bodies = BodyBatch { store, batch: Vec::new(), bytes: 0, count: 0 };
    for entry in archive.entries().map_err(corrupt)? {
        let mut entry = entry.map_err(corrupt)?;
        let path = entry.path().map_err(corrupt)?.to_string_lossy().into_owned();
        let max = if path == FLEET { limits::BACKUP_FLEET_BYTES_MAX } else { limits::BODY_BYTES_MAX as u64 };
        if entry.size() > max {
            return Err(Error::Corrupt(format!("{path} is larger than {max} bytes")));
        }
        let mut content = Vec::new();
        entry.read_to_end(&mut content).map_err(corrupt)?;
        match path.strip_prefix(BODIES) {
            Some(location) => bodies.add(location, content)?,
            None if path == ABOUT => about = Some(read_about(&content)?),
            None => drop(rest.insert(path, Zeroizing::new(content))),
        }
    }
    bodies.store()?;
    // The zstd checksum comes after the end of the tar archive.
    std::io::copy(&mut archive.into_inner(), &mut std::io::sink()).map_err(corrupt)?;
    let mut part = |name: &str| rest.remove(name).ok_or_else(|| Error::Corrupt(format!("{name} is missing")));
    let end = part(END)?;
    if *end != bodies.count.to_string().into_bytes() {
        return Err(Error::Corrupt(format!("found {} bodies, which is not the recorded count", bodies.count)));
    }
    Ok(Contents {
        about: about.ok_or_else(|| Error::Corrupt(format!("{ABOUT} is missing")))?,
        roots: part(AUTHORITY)?.to_vec(),
        authority_key: part(AUTHORITY_KEY)?,
        mac_key: part(MAC_KEY)?,
        fleet: part(FLEET)?.to_vec(),
    })
}

fn read_about(content: &[u8]) -> Result<About, Error> {
    #[derive(serde::Deserialize)]
    struct Version {
        version: u32,
    }
    let corrupt = |error: serde_json::Error| Error::Corrupt(format!("{ABOUT}: {error}"));
    let Version { version } = serde_json::from_slice(content).map_err(corrupt)?;
    if version > VERSION {
        return Err(Error::TooNew(version));
    }
    serde_json::from_slice(content).map_err(corrupt)
}

/// Batches body writes to the store.
struct BodyBatch<'a> {
    store: &'a Store,
    batch: Vec<(Digest, Kind, Vec<u8>)>,
    bytes: usize,
    count: usize,
}

impl BodyBatch<'_> {
    /// `location` is `/KIND/DIGEST`. The digest is computed from the content.
    fn add(&mut self, location: &str, body: Vec<u8>) -> Result<(), Error> {
        let corrupt = || Error::Corrupt(format!("{BODIES}{location} is not a valid body path"));
        let (kind, _) = location.trim_start_matches('/').split_once('/').ok_or_else(corrupt)?;
        let kind = kind.parse().ok().and_then(Kind::from_byte).ok_or_else(corrupt)?;
        self.bytes += body.len();
        self.count += 1;
        self.batch.push((Digest::of(&body), kind, body));
        if self.bytes >= limits::BODIES_BATCH_BYTES { self.store() } else { Ok(()) }
    }

    fn store(&mut self) -> Result<(), Error> {
        let batch = std::mem::take(&mut self.batch);
        let bodies: Vec<(Digest, Kind, &[u8])> =
            batch.iter().map(|(digest, kind, body)| (*digest, *kind, &**body)).collect();
        self.bytes = 0;
        self.store.put(&bodies).map_err(Error::Store)
    }
}
