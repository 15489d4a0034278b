//! The flags that name a company's intermediate CA, for `drover hub init` and `drover hub rotate-ca`.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use proto_wire::access::IntermediateCa;

#[derive(clap::Args)]
#[group(skip)]
pub(super) struct CaFiles {
    /// Certificate of the intermediate CA to use, in PEM; its chain may follow
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    ca_cert: Option<PathBuf>,
    /// The intermediate's unencrypted private key, in PEM
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    ca_key: Option<PathBuf>,
}

impl CaFiles {
    /// The same flags, for `drover-hub`.
    pub(super) fn arguments(&self) -> Vec<&OsStr> {
        let (Some(certificate), Some(key)) = (&self.ca_cert, &self.ca_key) else { return Vec::new() };
        vec!["--ca-cert".as_ref(), certificate.as_ref(), "--ca-key".as_ref(), key.as_ref()]
    }

    pub(super) fn read(&self) -> Result<Option<IntermediateCa>> {
        let (Some(certificate), Some(key)) = (&self.ca_cert, &self.ca_key) else { return Ok(None) };
        Ok(Some(IntermediateCa { certificate: text("--ca-cert", certificate)?, key: text("--ca-key", key)? }))
    }
}

/// The text around PEM blocks may have any encoding.
fn text(flag: &str, path: &Path) -> Result<String> {
    let bytes = std::fs::read(path).with_context(|| format!("cannot read {flag} {}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
