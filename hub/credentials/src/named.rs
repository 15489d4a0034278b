//! Loads the credentials that a declaration names, from their folder in `--credentials-dir`.

use std::fs;
use std::path::{Path, PathBuf};

use hub_desired::source::credentials::{Access, DOCKER_CONFIG};
use hub_http::Tls;
use zeroize::Zeroizing;

use crate::Error;
use crate::folder::{Folder, Secret, authorities, identity, line, read};

/// The folder of the named credentials, which may not exist.
pub fn folder_of(dir: Option<&Path>, name: &str) -> Result<PathBuf, Error> {
    let no_dir = || Error::new(Path::new(name), "drover-hub was started without --credentials-dir: pass it");
    let dir = dir.ok_or_else(no_dir)?;
    let is_name = !name.is_empty()
        && !name.starts_with('.')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
    if is_name {
        return Ok(dir.join(name));
    }
    Err(Error::new(dir, format!("invalid credentials name {name:?}: use letters, digits, '-', '_' and '.'")))
}

fn existing_folder(dir: Option<&Path>, name: &str, content: &str) -> Result<PathBuf, Error> {
    let path = folder_of(dir, name)?;
    if path.is_dir() { Ok(path) } else { Err(Error::new(&path, format!("no such folder: create it, with {content}"))) }
}

/// Loads the named credentials for a registry, a chart repository or a metrics server.
pub fn access(dir: &Path, name: &str) -> Result<Access, Error> {
    optional_access(Some(dir), Some(name))
}

/// Like [`access`], but anonymous without a name.
pub fn optional_access(dir: Option<&Path>, name: Option<&str>) -> Result<Access, Error> {
    let Some(name) = name else { return Ok(Access::default()) };
    let path = existing_folder(dir, name, "one file for each credential")?;
    let folder = Folder(&path);
    // Validates the folder in the same way as for Git.
    folder.load_files()?;
    let mut access = folder.access(name)?;
    if access.login.is_none() {
        match folder.read_any(&[DOCKER_CONFIG], true) {
            Ok(None) => {}
            Ok(Some((_, config))) => {
                access.docker_config = Some(config);
                access.unused = Some(format!("{DOCKER_CONFIG} applies only to OCI registries"));
            }
            Err(error) if access.has_tls_files() => access.unused = Some(error.to_string()),
            Err(error) => return Err(error),
        }
    }
    if access.login.is_none() && access.docker_config.is_none() && !access.has_tls_files() {
        let reason = "contains none of token, username and password, bearerToken, .dockerconfigjson, ca.pem, \
             client.pem: registries and chart repositories accept only these";
        return Err(Error::new(&path, reason));
    }
    Ok(access)
}

/// The path and content of a file with age keys.
type AgeKeyFile = (PathBuf, Secret);

/// Loads the age key files of the named credentials, each with its path: `keys.txt` as for sops, and `*.agekey` as
/// for Flux.
pub fn age_keys(dir: &Path, name: &str) -> Result<Vec<AgeKeyFile>, Error> {
    let folder = existing_folder(Some(dir), name, "the age key in the file keys.txt")?;
    let mut files = Vec::new();
    for entry in fs::read_dir(&folder).map_err(|error| Error::new(&folder, error))? {
        let path = entry.map_err(|error| Error::new(&folder, error))?.path();
        if path.ends_with("keys.txt") || path.extension().is_some_and(|extension| extension == "agekey") {
            files.extend(read(&path, true)?.map(|bytes| (path, bytes)));
        }
    }
    if files.is_empty() {
        return Err(Error::new(&folder, "contains no age key: put it in keys.txt or NAME.agekey"));
    }
    files.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(files)
}

/// The credentials of a receiver of notifications.
pub struct ReceiverCredentials {
    pub access: Access,
    /// A secret URL, from the file `address`.
    pub address: Option<Zeroizing<String>>,
    /// The content of the file `signing-secret`.
    pub signing_secrets: Option<Zeroizing<String>>,
}

/// Loads the named credentials for a receiver. Which files it needs depends on its type.
pub fn receiver(dir: Option<&Path>, name: &str) -> Result<ReceiverCredentials, Error> {
    let path = existing_folder(dir, name, "one file for each credential")?;
    let folder = Folder(&path);
    let access = folder.access(name)?;
    let address = folder.read_any(&["address"], true)?.map(|(path, bytes)| line(&path, &bytes)).transpose()?;
    let secrets = folder.read_any(&["signing-secret"], true)?;
    let text = |(path, bytes): (PathBuf, Secret)| match str::from_utf8(&bytes) {
        Ok(text) => Ok(Zeroizing::new(text.to_owned())),
        Err(_) => Err(Error::new(&path, "is not valid UTF-8: write the secret as text, such as base64")),
    };
    let signing_secrets = secrets.map(text).transpose()?;
    Ok(ReceiverCredentials { access, address, signing_secrets })
}

/// The CAs and the client certificate of loaded credentials.
pub fn tls(access: &Access) -> Result<Tls, Error> {
    let path = Path::new(&access.location);
    Ok(Tls {
        authorities: access.ca_certificates.as_ref().map(|pem| authorities(path, pem)).transpose()?,
        identity: access.client_identity.as_ref().map(|(chain, key)| identity(path, chain, key)).transpose()?,
    })
}
