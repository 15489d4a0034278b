//! Loads and creates the hub's identity: its id, CA and keys.

pub mod authority;
pub mod context;
mod init;
pub mod mac;
pub mod peer;
pub(crate) mod rotated;
pub mod spiffe;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use hub_core::state::Fleet;
use hub_core::state::command::CaKeys;
use hub_store::SealingKey;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tonic::Status;
use zeroize::Zeroizing;

use crate::limits;
use crate::storage::data_dir::{DataDir, State};

pub use authority::Authority;
pub use context::Context;
pub use init::{Init, Restored, begin, finish, init, operator, restore};
pub use mac::Mac;
pub use peer::Peer;
pub use spiffe::{Name, Role};

/// Purpose label for encrypting the CA key.
const AUTHORITY_KEY: &[u8] = b"drover ca key";
/// Purpose label for encrypting the MAC key.
const MAC_KEY: &[u8] = b"drover mac key";
/// The newest directory format, which has a rotated CA.
pub const DIR_VERSION: u32 = 2;
/// The format of a directory whose CA was never rotated.
const FIRST_DIR_VERSION: u32 = 1;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "{0} is not a hub data directory. Create a new hub with `drover-hub init --dir {0} --advertise \
             HOST:PORT`, or add a replica to a running hub with `drover-hub join` and a token from `drover hub add`. If a \
             replica has lost this directory, first remove that replica with `drover hub remove`"
    )]
    NotInitialised(PathBuf),
    #[error("{0} already contains a hub; start it with `drover-hub run --dir {0}`, or choose another directory")]
    AlreadyInitialised(PathBuf),
    #[error(
        "{0} is only partly initialized because `init` was interrupted or `restore` failed; remove the directory and run it again"
    )]
    Incomplete(PathBuf),
    #[error("{0} is not empty and contains no hub; choose an empty directory")]
    Foreign(PathBuf),
    #[error(
        "{dir} was created by a newer version (format {found}, this version reads {DIR_VERSION}); upgrade drover-hub"
    )]
    TooNew { dir: PathBuf, found: u32 },
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{path} is corrupt ({reason}); {}", hub_raft::REPLACE_REPLICA)]
    Damaged { path: PathBuf, reason: String },
    #[error("cannot read {0}: {1}")]
    BadPem(&'static str, String),
    #[error("the signing request must use a P-256 key")]
    BadKey,
    #[error(
        "invalid address `{0}`: --advertise takes HOST:PORT, with a DNS name or an IP address, or wss://HOST[:PORT] without a path"
    )]
    BadHost(String),
    #[error("invalid name `{0}`: use letters, digits, `-`, `.` and `_`")]
    BadName(String),
    #[error(transparent)]
    Unfit(#[from] authority::Unfit),
    #[error(
        "the hub's CA expired on {}, so nobody can connect; have its certificate renewed for the same key, store that as \
         ca.pem in each replica's directory, and restart the replicas",
        utc(*.0)
    )]
    Expired(SystemTime),
    #[error("certificate: {0}")]
    Certificate(#[from] rcgen::Error),
    #[error("TLS: {0}")]
    Tls(String),
    #[error("cannot get random bytes from the operating system")]
    Random,
    #[error(transparent)]
    SealingKey(#[from] hub_store::KeyError),
    #[error(transparent)]
    Log(#[from] hub_raft::InitError),
    #[error("cannot join the hub: {0}; remove the data directory before you try again")]
    NotAdmitted(String),
    #[error(transparent)]
    Seal(#[from] hub_store::SealError),
}

/// The content of `hub.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HubFile {
    /// Directory format.
    pub version: u32,
    /// 32 hexadecimal digits.
    pub hub_id: String,
    /// Addresses for spokes and operators, as `HOST:PORT` or `wss://HOST[:PORT]`.
    pub advertise: Vec<String>,
}

/// The secrets that all replicas of a hub share.
pub struct Keys {
    /// The CA's private key, PEM.
    pub authority: Zeroizing<Vec<u8>>,
    pub mac: Zeroizing<Vec<u8>>,
}

pub struct Identity {
    pub hub: HubFile,
    pub mac: Mac,
    mac_key: Zeroizing<Vec<u8>>,
    authority: watch::Sender<Arc<Authority>>,
}

impl Identity {
    pub fn load(dir: &DataDir, sealing: &SealingKey) -> Result<Self, Error> {
        let hub = HubFile::load(dir)?;
        let mac_key = read_sealed(dir.mac_key(), sealing, MAC_KEY)?;
        let mac = Mac::new(&mac_key);
        let authority = match rotated::load(dir)? {
            Some(keys) => rotated::open(dir, &hub.hub_id, keys, &mac.sealing_key()?)
                .map_err(|error| damaged(dir.rotated_authority(), error.to_string()))?,
            None => {
                let roots = text(dir.authority_certificate())?;
                let key = read_sealed(dir.authority_key(), sealing, AUTHORITY_KEY)?;
                let key = std::str::from_utf8(&key).map_err(|error| damaged(dir.authority_key(), error.to_string()))?;
                Authority::load(&hub.hub_id, roots, key)?
            }
        };
        Ok(Self { hub, mac, mac_key, authority: watch::Sender::new(Arc::new(authority)) })
    }

    /// The current CA. A rotation replaces it, so do not keep the result.
    pub fn authority(&self) -> Arc<Authority> {
        Arc::clone(&self.authority.borrow())
    }

    pub(crate) fn authorities(&self) -> watch::Receiver<Arc<Authority>> {
        self.authority.subscribe()
    }

    /// The current CA, once it is at least as new as that of `fleet`.
    pub(crate) async fn authority_at(&self, fleet: &Fleet) -> Result<Arc<Authority>, Status> {
        let (wanted, mut authorities) = (fleet.ca().map(|ca| ca.keys.stage()), self.authorities());
        let current = authorities.wait_for(|authority| Some(authority.stage()) >= wanted);
        match tokio::time::timeout(Duration::from_secs(limits::MIN_APPLIED_WAIT_SECS_MAX), current).await {
            Ok(Ok(authority)) => Ok(Arc::clone(&authority)),
            _ => Err(Status::unavailable("this replica has not switched to the new CA yet; try again")),
        }
    }

    /// Switches to a CA from the log, and returns whether it did. Earlier CAs are ignored, because a replica that
    /// replays the log passes them.
    pub(crate) fn adopt(&self, keys: &CaKeys) -> Result<bool, Error> {
        if keys.stage() <= self.authority().stage() {
            return Ok(false);
        }
        self.authority.send_replace(Arc::new(Authority::unseal(&self.hub.hub_id, keys, &self.mac.sealing_key()?)?));
        Ok(true)
    }

    /// The raw keys with the signing key of `authority`, for backups and joining replicas.
    pub fn keys(&self, authority: &Authority) -> Keys {
        Keys { authority: authority.key_pem().as_bytes().to_vec().into(), mac: self.mac_key.clone() }
    }

    /// The key of sessions and sign-in codes. It changes when the overlap of a CA rotation ends.
    pub(crate) fn session_mac(&self) -> Mac {
        self.authority().session_mac().unwrap_or_else(|| self.mac.clone())
    }
}

impl HubFile {
    pub fn load(dir: &DataDir) -> Result<Self, Error> {
        let root = dir.root().to_path_buf();
        match dir.state().map_err(|source| file(&root, source))? {
            State::Ready => {}
            State::Incomplete => return Err(Error::Incomplete(root)),
            State::Empty | State::Foreign => return Err(Error::NotInitialised(root)),
        }
        #[derive(Deserialize)]
        struct Version {
            version: u32,
        }
        let content = text(dir.hub_file())?;
        let bad = |error: serde_json::Error| damaged(dir.hub_file(), error.to_string());
        // Check the version first: a newer format may have fields that this version rejects.
        let Version { version } = serde_json::from_str(&content).map_err(bad)?;
        if version > DIR_VERSION {
            return Err(Error::TooNew { dir: root, found: version });
        }
        serde_json::from_str(&content).map_err(bad)
    }
}

/// The host part of each `HOST:PORT` address.
pub fn hosts(addresses: &[String]) -> Result<Vec<String>, Error> {
    addresses
        .iter()
        .map(|address| {
            let bad = || Error::BadHost(address.clone());
            let endpoint = proto_model::token::websocket_endpoint(address).unwrap_or_else(|| address.clone());
            let (host, port) = endpoint.rsplit_once(':').filter(|_| !endpoint.contains('/')).ok_or_else(bad)?;
            port.parse::<u16>().map_err(|_| bad())?;
            let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
            let has_scheme = host.starts_with("wss:") || host.starts_with("ws:");
            if host.is_empty() || has_scheme { Err(bad()) } else { Ok(host.to_owned()) }
        })
        .collect()
}

/// Puts WebSocket addresses last, because other replicas and the console's URL use the first address.
pub fn direct_first(addresses: &[String]) -> Vec<String> {
    let mut sorted = addresses.to_vec();
    sorted.sort_by_key(|address| address.starts_with(proto_model::token::WEBSOCKET_SCHEME));
    sorted
}

/// Replaces the advertised addresses in a data directory.
pub fn set_advertised(dir: &DataDir, advertise: &[String]) -> anyhow::Result<()> {
    use anyhow::Context as _;
    hosts(advertise)?;
    let (mut hub, advertise) = (HubFile::load(dir)?, direct_first(advertise));
    if hub.advertise != advertise {
        hub.advertise = advertise;
        proto_os::file::write_durably(&dir.hub_file(), &serde_json::to_vec_pretty(&hub)?)
            .with_context(|| format!("write {}", dir.hub_file().display()))?;
        tracing::info!(addresses = hub.advertise.join(","), "changed the advertised addresses");
    }
    Ok(())
}

/// `bytes` random bytes, hex-encoded.
pub fn random_hex(bytes: usize) -> Result<String, Error> {
    Ok(hex::encode(&*random(bytes)?))
}

pub fn random(bytes: usize) -> Result<Zeroizing<Vec<u8>>, Error> {
    let mut out = Zeroizing::new(vec![0; bytes]);
    aws_lc_rs::rand::fill(&mut out).map_err(|_| Error::Random)?;
    Ok(out)
}

pub(crate) fn utc(time: SystemTime) -> String {
    proto_model::time::utc(unix_secs(time).saturating_mul(1_000))
}

/// Certificates have no finer times.
pub(crate) fn unix_secs(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

fn text(path: PathBuf) -> Result<String, Error> {
    fs::read_to_string(&path).map_err(|source| file(&path, source))
}

fn read_sealed(path: PathBuf, sealing: &SealingKey, purpose: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
    let sealed = fs::read(&path).map_err(|source| file(&path, source))?;
    sealing.open(purpose, &sealed).map_err(|error| damaged(path, error.to_string()))
}

fn file(path: &std::path::Path, source: io::Error) -> Error {
    Error::File { path: path.to_path_buf(), source }
}

fn damaged(path: PathBuf, reason: String) -> Error {
    Error::Damaged { path, reason }
}
