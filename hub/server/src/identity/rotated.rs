//! Keeps a copy of the rotated CA in the data directory. A replica needs it to reach the others before it can read the
//! log, and `drover-hub operator` does not read the log at all.

use std::fs;
use std::io::ErrorKind;

use hub_core::state::command::CaKeys;
use hub_store::SealingKey;
use proto_os::file::write_durably;

use super::{Authority, DIR_VERSION, Error, HubFile, damaged, file};
use crate::storage::DataDir;

/// `None` before the first rotation.
pub(super) fn load(dir: &DataDir) -> Result<Option<CaKeys>, Error> {
    let path = dir.rotated_authority();
    match fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(|error| damaged(path, error.to_string())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(source) => Err(file(&path, source)),
    }
}

/// Takes the CA's certificate from `ca.pem` if an operator has put a renewed one there. That is the only way to revive an
/// expired CA, because nobody can connect to change the log.
pub(super) fn open(dir: &DataDir, hub_id: &str, mut keys: CaKeys, sealing: &SealingKey) -> Result<Authority, Error> {
    let authority = Authority::unseal(hub_id, &keys, sealing)?;
    let stored = fs::read_to_string(dir.authority_certificate()).unwrap_or_default();
    let Some(renewed) = authority.renewal_in(stored) else { return Ok(authority) };
    keys.current.certificate = renewed;
    Authority::unseal(hub_id, &keys, sealing)
}

/// Replaces the CA of an initialized directory. Safe to repeat after a crash. Blocks.
pub(crate) fn store(dir: &DataDir, keys: &CaKeys) -> Result<(), Error> {
    let hub = HubFile::load(dir)?;
    if hub.version < DIR_VERSION {
        let text = serde_json::to_vec_pretty(&HubFile { version: DIR_VERSION, ..hub });
        let text = text.map_err(|error| damaged(dir.hub_file(), error.to_string()))?;
        write_durably(&dir.hub_file(), &text).map_err(|source| file(&dir.hub_file(), source))?;
    }
    write(dir, keys)?;
    // API clients are given this file.
    let certificate = dir.authority_certificate();
    write_durably(&certificate, keys.current.certificate.as_bytes()).map_err(|source| file(&certificate, source))?;
    match fs::remove_file(dir.authority_key()) {
        Err(source) if source.kind() != ErrorKind::NotFound => Err(file(&dir.authority_key(), source)),
        _ => Ok(()),
    }
}

/// Like [`store`], for a directory between `begin` and `finish`.
pub(crate) fn write(dir: &DataDir, keys: &CaKeys) -> Result<(), Error> {
    let path = dir.rotated_authority();
    let text = serde_json::to_vec_pretty(keys).map_err(|error| damaged(path.clone(), error.to_string()))?;
    write_durably(&path, &text).map_err(|source| file(&path, source))
}
