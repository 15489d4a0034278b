//! The flags that give a new hub a company's intermediate CA.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use zeroize::Zeroizing;

use crate::identity::authority::Intermediate;

#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
pub struct CaFiles {
    /// Certificate of an intermediate CA for a new hub, in PEM; its chain may follow [default: a self-signed CA].
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    pub ca_cert: Option<PathBuf>,
    /// The intermediate's unencrypted private key, in PEM.
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    pub ca_key: Option<PathBuf>,
}

impl CaFiles {
    pub fn read(&self) -> Result<Option<Intermediate>> {
        let (Some(certificates), Some(key)) = (&self.ca_cert, &self.ca_key) else { return Ok(None) };
        Ok(Some(Intermediate { certificates: text("--ca-cert", certificates)?, key: text("--ca-key", key)? }))
    }
}

/// The text around PEM blocks may have any encoding.
fn text(flag: &str, path: &Path) -> Result<Zeroizing<String>> {
    let bytes = Zeroizing::new(std::fs::read(path).with_context(|| format!("cannot read {flag} {}", path.display()))?);
    Ok(Zeroizing::new(String::from_utf8_lossy(&bytes).into_owned()))
}
