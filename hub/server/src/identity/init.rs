//! Initializes a replica's data directory, for `init`, `join` and `restore`, and issues operator context files.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use hub_store::SealingKey;
use proto_os::file::{sync_dir, write_durably};

use super::authority::Intermediate;
use super::{
    AUTHORITY_KEY, Authority, Context, DIR_VERSION, Error, FIRST_DIR_VERSION, HubFile, Identity, Keys, MAC_KEY, Name,
    Role, damaged, file, hosts, mac, random, random_hex,
};
use crate::storage::data_dir::{DataDir, State};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Init {
    pub hub_id: String,
    /// The first administrator's context file.
    pub context: PathBuf,
}

/// Creates a new hub: id, keys, CA, an empty log and the first administrator's context. The CA is `intermediate`, or else
/// self-signed. Everything is durable on return; an interrupted run leaves the init marker behind.
pub async fn init(
    dir: &DataDir,
    advertise: &[String],
    context: Option<&Path>,
    intermediate: Option<&Intermediate>,
    now: SystemTime,
) -> Result<Init, Error> {
    let (hub_id, hosts) = (random_hex(16)?, hosts(advertise)?);
    let authority = match intermediate {
        Some(intermediate) => Authority::from_intermediate(&hub_id, intermediate, &hosts, now)?,
        None => Authority::create(&hub_id, now)?.0,
    };
    // Reject an invalid host now instead of at the first start.
    authority.server(&hosts, now)?;
    begin(dir, advertise)?;
    let sealing = SealingKey::create(&dir.sealing_key())?;
    crate::storage::state_machine::create_log(dir).await?;

    let context = context.map_or_else(|| dir.context(), Path::to_path_buf);
    let admin = Name::Operator { role: Role::Admin, name: "admin".into() };
    write_context(&authority, &hub_id, &admin, addresses(dir, advertise)?, &context, now)?;
    let keys = Keys { authority: authority.key_pem().as_bytes().to_vec().into(), mac: random(mac::KEY_BYTES)? };
    finish(dir, &hub_id, advertise, authority.roots_pem().as_bytes(), &keys, &sealing)?;
    authority.log_expiry(now);
    Ok(Init { hub_id, context })
}

/// Starts initializing an empty directory. Returns the address at which other replicas will reach this one.
pub fn begin(dir: &DataDir, advertise: &[String]) -> Result<String, Error> {
    let root = dir.root().to_path_buf();
    hosts(advertise)?;
    match dir.state().map_err(|source| file(&root, source))? {
        State::Empty => {}
        State::Ready => return Err(Error::AlreadyInitialised(root)),
        State::Incomplete => return Err(Error::Incomplete(root)),
        State::Foreign => return Err(Error::Foreign(root)),
    }
    dir.create().map_err(|source| file(&root, source))?;
    // In place, because a temporary file alone would make the directory look like someone else's.
    let marked = std::fs::write(dir.init_marker(), b"drover-hub init did not finish in this directory\n");
    marked.and_then(|()| sync_dir(&root)).map_err(|source| file(&dir.init_marker(), source))?;
    addresses(dir, advertise)?.into_iter().next().ok_or_else(|| Error::BadHost(String::new()))
}

/// Writes the hub's identity, which completes the initialization.
pub fn finish(
    dir: &DataDir,
    hub_id: &str,
    advertise: &[String],
    roots: &[u8],
    keys: &Keys,
    sealing: &SealingKey,
) -> Result<(), Error> {
    write(&dir.authority_certificate(), roots)?;
    write(&dir.authority_key(), &sealing.seal(AUTHORITY_KEY, &keys.authority)?)?;
    write(&dir.mac_key(), &sealing.seal(MAC_KEY, &keys.mac)?)?;
    let version = if dir.rotated_authority().exists() { DIR_VERSION } else { FIRST_DIR_VERSION };
    let hub = HubFile { version, hub_id: hub_id.to_owned(), advertise: super::direct_first(advertise) };
    let text = serde_json::to_vec_pretty(&hub).map_err(|error| damaged(dir.hub_file(), error.to_string()))?;
    write(&dir.hub_file(), &text)?;
    std::fs::remove_file(dir.init_marker()).map_err(|source| file(&dir.init_marker(), source))?;
    sync_dir(dir.root()).map_err(|source| file(dir.root(), source))
}

/// A hub's identity, read from a backup.
pub struct Restored<'a> {
    pub hub_id: &'a str,
    /// The trusted CA certificates, in PEM.
    pub roots: &'a [u8],
    pub keys: &'a Keys,
}

/// Completes [`begin`] with the keys from a backup. Returns the path of a new administrator context for `advertise`.
pub fn restore(
    dir: &DataDir,
    advertise: &[String],
    hub: &Restored<'_>,
    sealing: &SealingKey,
    context: Option<&Path>,
    now: SystemTime,
) -> Result<PathBuf, Error> {
    let text = |bytes| std::str::from_utf8(bytes).map_err(|error| Error::BadPem("the CA", error.to_string()));
    let authority = Authority::load(hub.hub_id, text(hub.roots)?.to_owned(), text(&hub.keys.authority)?)?;
    authority.server(&hosts(advertise)?, now)?;
    let context = context.map_or_else(|| dir.context(), Path::to_path_buf);
    let admin = Name::Operator { role: Role::Admin, name: "admin".into() };
    write_context(&authority, hub.hub_id, &admin, addresses(dir, advertise)?, &context, now)?;
    finish(dir, hub.hub_id, advertise, hub.roots, hub.keys, sealing)?;
    Ok(context)
}

/// Issues a certificate and context file for another operator.
pub fn operator(dir: &DataDir, name: &str, role: Role, context: &Path, now: SystemTime) -> Result<(), Error> {
    HubFile::load(dir)?;
    let sealing = SealingKey::load(&dir.sealing_key())?;
    let identity = Identity::load(dir, &sealing)?;
    let (hub, authority) = (&identity.hub, identity.authority());
    authority.check_expiry(now)?;
    let name = Name::Operator { role, name: name.to_owned() };
    let addresses = addresses(dir, &hub.advertise)?;
    write_context(&authority, &hub.hub_id, &name, addresses, context, now)
}

/// The advertised addresses, with port 0 replaced by the recorded port. Picks and records a free port if there is none.
fn addresses(dir: &DataDir, advertise: &[String]) -> Result<Vec<String>, Error> {
    let advertise = super::direct_first(advertise);
    if !advertise.iter().any(|address| address.ends_with(":0")) {
        return Ok(advertise);
    }
    let port = match std::fs::read_to_string(dir.port()) {
        Ok(port) => port.trim().to_owned(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let free = std::net::TcpListener::bind(("127.0.0.1", 0))
                .and_then(|listener| listener.local_addr())
                .map_err(|source| file(&dir.port(), source))?;
            let port = free.port().to_string();
            write(&dir.port(), port.as_bytes())?;
            port
        }
        Err(source) => return Err(file(&dir.port(), source)),
    };
    let filled = advertise.iter().map(|address| match address.strip_suffix(":0") {
        Some(host) => format!("{host}:{port}"),
        None => address.clone(),
    });
    Ok(filled.collect())
}

fn write_context(
    authority: &Authority,
    hub_id: &str,
    name: &Name,
    addresses: Vec<String>,
    path: &Path,
    now: SystemTime,
) -> Result<(), Error> {
    let (certificate, key) = authority.issue(name, now)?;
    let context = Context {
        version: 1,
        hub_id: hub_id.to_owned(),
        addresses,
        ca: authority.roots_pem().to_owned(),
        certificate,
        key: key.to_string(),
    };
    context.write(path).map_err(|source| file(path, source))
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    write_durably(path, bytes).map_err(|source| file(path, source))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use super::*;

    fn advertise() -> Vec<String> {
        vec!["127.0.0.1:7443".into()]
    }

    #[tokio::test]
    async fn init_succeeds_only_once() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::new(temp.path().join("hub"));
        assert!(matches!(HubFile::load(&dir), Err(Error::NotInitialised(_))));
        let now = SystemTime::now();
        let created = init(&dir, &advertise(), None, None, now).await.unwrap();
        assert_eq!(created.hub_id.len(), 32);

        let sealing = SealingKey::load(&dir.sealing_key()).unwrap();
        let identity = Identity::load(&dir, &sealing).unwrap();
        assert_eq!(identity.hub.hub_id, created.hub_id);
        assert_eq!(identity.hub.advertise, advertise());
        let context: Context = serde_json::from_slice(&std::fs::read(&created.context).unwrap()).unwrap();
        assert_eq!(context.ca, identity.authority().roots_pem());

        let again = init(&dir, &advertise(), None, None, now).await;
        assert!(matches!(again, Err(Error::AlreadyInitialised(_))));
    }

    #[tokio::test]
    async fn detects_interrupted_init() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::new(temp.path());
        init(&dir, &advertise(), None, None, SystemTime::now()).await.unwrap();
        // Simulate a power failure before the last step of `init`.
        std::fs::remove_file(dir.hub_file()).unwrap();
        write_durably(&dir.init_marker(), b"").unwrap();
        assert!(matches!(HubFile::load(&dir), Err(Error::Incomplete(_))));
        let again = init(&dir, &advertise(), None, None, SystemTime::now()).await;
        assert!(matches!(again, Err(Error::Incomplete(_))));
    }

    #[tokio::test]
    async fn port_zero_is_resolved_once() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::new(temp.path());
        let open = ["127.0.0.1:0".to_owned()];
        let created = init(&dir, &open, None, None, SystemTime::now()).await.unwrap();
        let port = std::fs::read_to_string(dir.port()).unwrap();
        let read = |path: &Path| -> Context { serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap() };
        assert_eq!(read(&created.context).addresses, [format!("127.0.0.1:{port}")]);
        let viewer = temp.path().join("viewer.json");
        operator(&dir, "ann", Role::Viewer, &viewer, SystemTime::now()).unwrap();
        assert_eq!(read(&viewer).addresses, [format!("127.0.0.1:{port}")]);
    }

    #[tokio::test]
    async fn invalid_addresses_leave_no_files() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::new(temp.path().join("hub"));
        for invalid in ["hub", "hub:x", ":1", "hub:99999"] {
            let created = init(&dir, &[invalid.to_owned()], None, None, SystemTime::now()).await;
            assert!(matches!(created, Err(Error::BadHost(_))), "{invalid}");
            assert_eq!(dir.state().unwrap(), State::Empty);
        }
    }

    #[tokio::test]
    async fn rejects_directory_of_newer_version() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::new(temp.path());
        init(&dir, &advertise(), None, None, SystemTime::now()).await.unwrap();
        std::fs::write(dir.hub_file(), br#"{"version": 3, "later": true}"#).unwrap();
        assert!(matches!(HubFile::load(&dir), Err(Error::TooNew { found: 3, .. })));
    }
}
