//! Reads and validates a token file, or the files of a folder laid out like a mounted Kubernetes Secret.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hub_desired::limits;
use hub_desired::source::credentials::{Access, Login};
use hub_http::Tls;
use reqwest::{Certificate, Identity};
use serde::de::IgnoredAny;
use zeroize::Zeroizing;

use crate::Error;

/// The user name sent with a token that has none. GitHub expects it and most hosts ignore it; Bitbucket Cloud rejects it.
pub const TOKEN_USER: &str = "x-access-token";

const TOKEN: &[&str] = &["token"];
const BEARER: &[&str] = &["bearerToken"];
const USER: &[&str] = &["username"];
const PASSWORD: &[&str] = &["password"];
const SSH_KEY: &[&str] = &["ssh-key", "identity", "ssh-privatekey", "sshPrivateKey"];
const KNOWN_HOSTS: &[&str] = &["known_hosts"];
const CA: &[&str] = &["ca.pem", "ca.crt"];
const CLIENT_CERTIFICATE: &[&str] = &["client.pem", "tls.crt", "tlsClientCertData"];
/// The file that holds webhook secrets. The hub's webhook receiver reads it.
pub const WEBHOOK: &str = "webhook";
const CLIENT_KEY: &[&str] = &["client.key", "tls.key", "tlsClientCertKey"];
const SIGNING_KEY: &[&str] = &["signing-key", "git.asc"];
const APP_KEY: &str = "githubAppPrivateKey";
const APP_ID: &[&str] = &["githubAppID"];
const APP_CLIENT_ID: &[&str] = &["githubAppClientID"];
const APP_INSTALLATION: &[&str] = &["githubAppInstallationID"];
const APP_API: &[&str] = &["githubAppBaseURL", "githubAppEnterpriseBaseUrl"];

pub(crate) type Secret = Zeroizing<Vec<u8>>;

/// The path and content of the key that signs commits, and its passphrase.
pub fn signing_key(path: &Path) -> Result<(PathBuf, Secret, Option<Zeroizing<String>>), Error> {
    let folder = Folder(path);
    let key = match folder.read_any(SIGNING_KEY, true)? {
        Some(key) => Some(key),
        // Flux's name for an SSH signing key.
        None => folder.read_any(&["identity"], true)?,
    };
    let (key_path, key) = key.ok_or_else(|| Error::new(path, "no file signing-key: add the private key"))?;
    let passphrase = folder.read_any(&["passphrase"], true)?.filter(|(_, bytes)| !bytes.trim_ascii().is_empty());
    Ok((key_path, key, passphrase.map(|(path, bytes)| line(&path, &bytes)).transpose()?))
}

/// The URL of the pull request API, if the credentials name one.
pub fn api_url(path: &Path) -> Result<Option<String>, Error> {
    if path.is_dir() { Folder(path).setting(&["apiURL"]) } else { Ok(None) }
}

/// The files of a GitHub App, with the TLS settings of their folder.
pub struct AppFiles {
    /// The app ID or the client ID.
    pub issuer: String,
    pub key_path: PathBuf,
    pub key: Secret,
    pub installation: Option<String>,
    pub api: Option<String>,
    pub tls: Tls,
}

impl AppFiles {
    /// `None` if `path` has no app, or also has a token or password, which takes precedence.
    pub fn load(path: &Path) -> Result<Option<Self>, Error> {
        let folder = Folder(path);
        if !folder.has_app() || folder.login()?.is_some() {
            return Ok(None);
        }
        let missing = |file: &str| Error::new(path, format!("the GitHub App has no file {file}: add it"));
        let issuer = folder.setting(APP_ID)?.or(folder.setting(APP_CLIENT_ID)?).ok_or_else(|| missing(APP_ID[0]))?;
        let (key_path, key) = folder.read_any(&[APP_KEY], true)?.ok_or_else(|| missing(APP_KEY))?;
        Ok(Some(Self {
            issuer,
            key_path,
            key,
            installation: folder.setting(APP_INSTALLATION)?,
            api: folder.setting(APP_API)?,
            tls: folder.tls()?,
        }))
    }
}

/// A source's login, keys and trusted CAs.
#[derive(Default)]
pub struct Credentials {
    pub path: PathBuf,
    pub login: Option<Login>,
    /// A private key in a format that ssh reads.
    pub ssh_key: Option<Secret>,
    /// Output of ssh-keyscan.
    pub known_hosts: Option<Secret>,
    pub tls: Tls,
    /// Equal for folders with the same CAs and client certificate; 0 if there are none.
    pub tls_fingerprint: u64,
    /// Whether the folder has the files of a GitHub App.
    pub has_app: bool,
    /// Whether `login` is that app's installation token.
    pub uses_app: bool,
}

impl Credentials {
    pub fn use_app_token(&mut self, token: &str) {
        self.login = Some(Login::Basic { user: TOKEN_USER.to_owned(), password: Zeroizing::new(token.to_owned()) });
        self.uses_app = true;
    }

    pub fn load(path: &Path) -> Result<Self, Error> {
        if path.is_dir() { Folder(path).load() } else { Self::token(path) }
    }

    /// Loads a file whose first line is `TOKEN` or `USER:TOKEN`.
    fn token(path: &Path) -> Result<Self, Error> {
        let Some(bytes) = read(path, true)? else {
            return Err(Error::new(path, "no such file or folder"));
        };
        let line = line(path, &bytes)?;
        let (user, password) = line.split_once(':').unwrap_or((TOKEN_USER, &line));
        if user.is_empty() || password.is_empty() {
            return Err(Error::new(path, "the first line must be TOKEN or USER:TOKEN"));
        }
        let login = Login::Basic { user: user.to_owned(), password: Zeroizing::new(password.to_owned()) };
        Ok(Self { path: path.to_owned(), login: Some(login), ..Self::default() })
    }
}

/// A folder with one file for each credential.
pub(crate) struct Folder<'a>(pub(crate) &'a Path);

impl Folder<'_> {
    pub(crate) fn access(&self, name: &str) -> Result<Access, Error> {
        let ca = self.read_any(CA, false)?;
        ca.as_ref().map(|(path, bytes)| authorities(path, bytes)).transpose()?;
        let login = self.login()?;
        let secret = self.read_any(&[TOKEN, PASSWORD, BEARER].concat(), true)?;
        let cut = secret.filter(|(_, bytes)| bytes.trim_ascii().contains(&b'\n') && json_key(bytes).is_none());
        Ok(Access {
            name: name.to_owned(),
            location: self.0.display().to_string(),
            login,
            ca_certificates: ca.map(|(_, bytes)| bytes.to_vec()),
            client_identity: self.client()?.map(|(_, certificate, key)| (certificate.to_vec(), key)),
            docker_config: None,
            unused: cut.map(|(path, _)| format!("only the first line of {} is used", path.display())),
        })
    }

    pub(crate) fn load_files(&self) -> Result<Credentials, Error> {
        Ok(Credentials {
            path: self.0.to_owned(),
            login: self.login()?,
            ssh_key: self.read_any(SSH_KEY, true)?.map(|(path, bytes)| ssh_key(&path, &bytes)).transpose()?,
            known_hosts: self.read_any(KNOWN_HOSTS, false)?.map(|(_, bytes)| bytes),
            tls: self.tls()?,
            tls_fingerprint: self.tls_fingerprint()?,
            has_app: self.has_app(),
            uses_app: false,
        })
    }

    fn load(&self) -> Result<Credentials, Error> {
        let found = self.load_files()?;
        let Tls { authorities, identity } = &found.tls;
        let is_empty = found.login.is_none() && found.ssh_key.is_none() && authorities.is_none() && identity.is_none();
        // A public source may have only a webhook secret.
        if is_empty && !found.has_app && !self.0.join(WEBHOOK).exists() {
            let reason = "contains none of token, username and password, bearerToken, githubAppPrivateKey, ssh-key, \
                 ca.pem, client.pem";
            return Err(Error::new(self.0, reason));
        }
        Ok(found)
    }

    fn has_app(&self) -> bool {
        // Templates write an empty file for a key that is not set.
        let is_set = |name: &&str| fs::metadata(self.0.join(name)).is_ok_and(|found| found.len() > 0);
        [APP_KEY].iter().chain(APP_ID).chain(APP_CLIENT_ID).any(is_set)
    }

    /// Reads a one-line file that is not secret. A blank file counts as missing.
    fn setting(&self, names: &[&str]) -> Result<Option<String>, Error> {
        let found = self.read_any(names, false)?.filter(|(_, bytes)| !bytes.trim_ascii().is_empty());
        found.map(|(path, bytes)| Ok(line(&path, &bytes)?.to_string())).transpose()
    }

    fn login(&self) -> Result<Option<Login>, Error> {
        let text = |names, private| -> Result<Option<Zeroizing<String>>, Error> {
            self.read_any(names, private)?.map(|(path, bytes)| line(&path, &bytes)).transpose()
        };
        let user = text(USER, false)?.map(|user| user.to_string());
        let password = |names| -> Result<Option<Zeroizing<String>>, Error> {
            let found = self.read_any(names, true)?;
            found.map(|(path, bytes)| json_key(&bytes).map_or_else(|| line(&path, &bytes), Ok)).transpose()
        };
        match (password(TOKEN)?, password(PASSWORD)?, text(BEARER, true)?) {
            (None, None, None) => Ok(None),
            (Some(password), None, None) => {
                let user = user.unwrap_or_else(|| TOKEN_USER.to_owned());
                Ok(Some(Login::Basic { user, password }))
            }
            (None, Some(password), None) => match user {
                Some(user) => Ok(Some(Login::Basic { user, password })),
                // Flux puts the passphrase of an ssh key here.
                None if self.read_any(SSH_KEY, true)?.is_some() => Ok(None),
                None => Err(Error::new(
                    self.0,
                    "has a password but no username: add a username file, or rename password to token",
                )),
            },
            (None, None, Some(token)) => Ok(Some(Login::Bearer(token))),
            _ => Err(Error::new(self.0, "has more than one of token, password and bearerToken: keep one")),
        }
    }

    fn tls(&self) -> Result<Tls, Error> {
        let authorities = self.read_any(CA, false)?.map(|(path, bytes)| authorities(&path, &bytes)).transpose()?;
        let identity = self.client()?.map(|(path, certificate, key)| identity(&path, &certificate, &key));
        Ok(Tls { authorities, identity: identity.transpose()? })
    }

    fn tls_fingerprint(&self) -> Result<u64, Error> {
        let (authorities, client) = (self.read_any(CA, false)?, self.client()?);
        let files = [authorities.as_ref().map(|(_, pem)| &pem[..]), client.as_ref().map(|(_, pem, _)| &pem[..])];
        Ok(if files == [None; 2] { 0 } else { BuildHasherDefault::<DefaultHasher>::new().hash_one(files) })
    }

    /// Returns the client certificate's path, the certificate and its key.
    fn client(&self) -> Result<Option<(PathBuf, Secret, Secret)>, Error> {
        match (self.read_any(CLIENT_CERTIFICATE, false)?, self.read_any(CLIENT_KEY, true)?) {
            (None, None) => Ok(None),
            (Some((path, certificate)), Some((_, key))) => Ok(Some((path, certificate, key))),
            (Some((path, _)), None) => Err(Error::new(&path, "the client certificate has no key: add client.key")),
            (None, Some((path, _))) => Err(Error::new(&path, "the client key has no certificate: add client.pem")),
        }
    }

    /// Reads the file that has one of these alternative names.
    pub(crate) fn read_any(&self, names: &[&str], private: bool) -> Result<Option<(PathBuf, Secret)>, Error> {
        let mut found = None;
        for name in names {
            let path = self.0.join(name);
            let Some(bytes) = read(&path, private)? else { continue };
            if found.is_some() {
                return Err(Error::new(self.0, format!("has more than one of {}: keep one", names.join(", "))));
            }
            found = Some((path, bytes));
        }
        Ok(found)
    }
}

/// Reads a file if it exists. A private file must not be world-readable.
pub(crate) fn read(path: &Path, private: bool) -> Result<Option<Secret>, Error> {
    let found = match fs::metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::new(path, error)),
    };
    if private && found.permissions().mode() & 0o007 != 0 {
        return Err(Error::new(path, "the file is world-readable: run `chmod o-rwx` on it"));
    }
    if found.len() > limits::CREDENTIAL_BYTES_MAX as u64 {
        let max = limits::CREDENTIAL_BYTES_MAX;
        return Err(Error::new(path, format!("the file is too large for a credential (limit {max} bytes)")));
    }
    fs::read(path).map(|bytes| Some(Zeroizing::new(bytes))).map_err(|error| Error::new(path, error))
}

/// Returns the first line, checked for use in an HTTP header.
pub(crate) fn line(path: &Path, bytes: &[u8]) -> Result<Zeroizing<String>, Error> {
    let text = std::str::from_utf8(bytes).map_err(|_| Error::new(path, "the file is not UTF-8 text"))?;
    let line = text.lines().next().unwrap_or_default().trim();
    if line.is_empty() || line.chars().any(char::is_control) {
        return Err(Error::new(path, "the first line is empty or has control characters"));
    }
    Ok(Zeroizing::new(line.to_owned()))
}

/// The whole file if it is a JSON object, plain or in wrapped base64, as Google's service account keys are. In any other
/// file, further lines may be comments or former passwords.
fn json_key(bytes: &[u8]) -> Option<Zeroizing<String>> {
    let is_object = |bytes: &[u8]| bytes.starts_with(b"{") && serde_json::from_slice::<IgnoredAny>(bytes).is_ok();
    let text = std::str::from_utf8(bytes).ok()?.trim();
    if is_object(text.as_bytes()) {
        return Some(Zeroizing::new(text.to_owned()));
    }
    let joined = Zeroizing::new(text.split_whitespace().collect::<String>());
    is_object(&Zeroizing::new(STANDARD.decode(joined.as_bytes()).ok()?)).then_some(joined)
}

/// Normalizes a private key for ssh, which requires LF line endings and a final newline.
fn ssh_key(path: &Path, bytes: &[u8]) -> Result<Secret, Error> {
    let text = std::str::from_utf8(bytes).map_err(|_| Error::new(path, "the private key is not UTF-8 text"))?;
    let text = Zeroizing::new(text.replace('\r', ""));
    let text = text.trim();
    if !text.starts_with("-----BEGIN ") || !text.contains("PRIVATE KEY-----") {
        let reason = "no private key found: the file must begin with -----BEGIN … PRIVATE KEY-----";
        return Err(Error::new(path, reason));
    }
    let encrypted = match ssh_key::PrivateKey::from_openssh(text) {
        Ok(key) => key.is_encrypted(),
        // Other formats declare encryption in their header. ssh decides whether it can read them.
        Err(_) => text.lines().take(3).any(|line| line.contains("ENCRYPTED")),
    };
    if encrypted {
        let reason = "keys with a passphrase are not supported: remove it from a copy with `ssh-keygen -p -N ''`";
        return Err(Error::new(path, reason));
    }
    Ok(Zeroizing::new(format!("{text}\n").into_bytes()))
}

pub(crate) fn authorities(path: &Path, bytes: &[u8]) -> Result<Vec<Certificate>, Error> {
    hub_http::authorities(bytes).ok_or_else(|| Error::new(path, "no certificate in PEM format found"))
}

pub(crate) fn identity(path: &Path, certificate: &[u8], key: &[u8]) -> Result<Identity, Error> {
    let identity = Identity::from_pem(&Zeroizing::new([certificate, b"\n", key].concat()));
    identity.map_err(|_| Error::new(path, "no certificate and private key in PEM format found"))
}
