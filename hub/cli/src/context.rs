//! Reads and updates the context file, which holds the hub's addresses and the operator's credentials.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use anyhow::{Context as _, Result, anyhow, bail};
use serde::{Deserialize, Serialize};

/// The format of a context without a certificate. One with a certificate has version 1, which every release reads.
const TOKEN_VERSION: u32 = 2;
/// The environment variable that selects the file.
pub const ENV_VAR: &str = "DROVER_CONTEXT";
/// The environment variable with a token that replaces the credential in the file.
pub const TOKEN_ENV_VAR: &str = "DROVER_API_TOKEN";
/// The environment variable with a job's ID token, which each command exchanges for a session.
pub const ID_TOKEN_ENV_VAR: &str = "DROVER_ID_TOKEN";

/// Connection settings for one hub. Does not implement `Debug`, because it contains a private key.
#[derive(Clone, Deserialize, Serialize)]
pub struct Context {
    version: u32,
    /// 32 hexadecimal digits.
    pub hub_id: String,
    /// `HOST:PORT` or `wss://HOST[:PORT]` of each replica.
    pub addresses: Vec<String>,
    /// Trusted CA certificates, in PEM.
    pub ca: String,
    /// The operator's client certificate, in PEM.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub certificate: String,
    /// The operator's private key, in PEM.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// An API token or session token, which is used instead of the certificate.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// The file that this context was loaded from.
    #[serde(skip)]
    pub path: PathBuf,
}

impl Context {
    #[must_use]
    pub fn for_token(hub_id: String, addresses: Vec<String>, ca: String, token: String) -> Self {
        let (certificate, key, path) = Default::default();
        Self { version: TOKEN_VERSION, hub_id, addresses, ca, certificate, key, token, path }
    }

    /// A context for the same hub, with a token instead of this one's credential.
    #[must_use]
    pub fn with_token(&self, token: String) -> Self {
        Self { version: TOKEN_VERSION, certificate: String::new(), key: String::new(), token, ..self.clone() }
    }

    /// A context for the same hub, with a client certificate instead of this one's credential.
    #[must_use]
    pub fn with_certificate(self, certificate: String, key: String) -> Self {
        Self { version: 1, certificate, key, token: String::new(), ..self }
    }

    /// Loads the given file, or the one at [`default_path`].
    pub fn load(named: Option<&Path>) -> Result<Self> {
        let path = match named {
            Some(path) => path.to_path_buf(),
            None => default_path()?,
        };
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => bail!(
                "context file {} does not exist\nselect one with --context FILE or ${ENV_VAR}, create a hub \
                 with `drover hub init`, or start a local fleet with `drover up` and run the `export` line that it prints",
                path.display()
            ),
            Err(error) => {
                bail!("cannot read context file {}: {error}\nselect another with --context FILE", path.display())
            }
        };
        Self::parse(&text, path)
    }

    fn parse(text: &str, path: PathBuf) -> Result<Self> {
        // The parser's message is left out because it could quote the private key.
        let context: Self = serde_json::from_str(text).map_err(|error| {
            anyhow!(
                "{}, line {}: not a valid Drover context file\nselect another with --context FILE",
                path.display(),
                error.line()
            )
        })?;
        if !(1..=TOKEN_VERSION).contains(&context.version) {
            bail!(
                "{} has version {}, but this drover supports only context versions 1 to {TOKEN_VERSION}\nuse the \
                 drover version that matches the hub",
                path.display(),
                context.version
            );
        }
        if context.addresses.is_empty() {
            bail!("context file {} has no hub address\nadd HOST:PORT to its `addresses` list", path.display());
        }
        Ok(Self { path, ..context })
    }

    /// Saves new addresses and returns whether they changed. The file stays readable only by its owner.
    pub fn set_addresses(&mut self, addresses: Vec<String>) -> Result<bool> {
        if self.addresses == addresses {
            return Ok(false);
        }
        self.addresses = addresses;
        self.save(&self.path)?;
        Ok(true)
    }

    /// Writes the context atomically, readable only by its owner.
    pub fn save(&self, path: &Path) -> Result<()> {
        let folder = path.parent().context("the context file has no parent directory")?;
        let write = || -> io::Result<()> {
            fs::create_dir_all(folder)?;
            // Temporary files are created with mode 0600, and the rename keeps that mode.
            let file = tempfile::NamedTempFile::new_in(folder)?;
            serde_json::to_writer_pretty(&file, self)?;
            file.persist(path)?;
            Ok(())
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }
}

/// `$XDG_CONFIG_HOME/drover/context.json`, or `~/.config/drover/context.json`.
pub fn default_path() -> Result<PathBuf> {
    let set = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let folder = set("XDG_CONFIG_HOME").or_else(|| Some(set("HOME")?.join(".config")));
    let folder = folder.with_context(|| {
        format!(
            "cannot locate the context file: neither $HOME nor $XDG_CONFIG_HOME is set\nselect one with \
             --context FILE or ${ENV_VAR}"
        )
    })?;
    Ok(folder.join("drover").join("context.json"))
}

/// `$XDG_CACHE_HOME/drover`, or `~/.cache/drover`.
#[must_use]
pub fn cache_dir() -> Option<PathBuf> {
    let set = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(set("XDG_CACHE_HOME").or_else(|| Some(set("HOME")?.join(".cache")))?.join("drover"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

    use super::*;

    const GOOD: &str =
        r#"{"version": 1, "hub_id": "00", "addresses": ["127.0.0.1:7443"], "ca": "C", "certificate": "P", "key": "K"}"#;

    #[test]
    fn rejects_unknown_version_and_empty_addresses() {
        assert!(Context::parse(GOOD, "f".into()).is_ok());
        let newer = GOOD.replace("\"version\": 1", "\"version\": 3");
        let error = Context::parse(&newer, "f".into()).err().unwrap().to_string();
        assert!(error.starts_with("f has version 3"), "{error}");
        let no_addresses = GOOD.replace("\"127.0.0.1:7443\"", "");
        assert!(Context::parse(&no_addresses, "f".into()).is_err());
    }

    #[test]
    fn parse_error_does_not_quote_the_file() {
        let broken = GOOD.replace("\"K\"}", "{\"SECRET\": 1}}");
        let error = format!("{:#}", Context::parse(&broken, "f".into()).err().unwrap());
        assert!(error.contains("f, line 1") && !error.contains("SECRET"), "{error}");
    }

    #[test]
    fn saves_new_addresses_with_private_permissions() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("context.json");
        fs::write(&path, GOOD).unwrap();
        let mut context = Context::load(Some(&path)).unwrap();
        assert!(context.set_addresses(vec!["127.0.0.1:1".into()]).unwrap());
        assert!(!context.set_addresses(vec!["127.0.0.1:1".into()]).unwrap());
        assert_eq!(Context::load(Some(&path)).unwrap().addresses, ["127.0.0.1:1"]);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
