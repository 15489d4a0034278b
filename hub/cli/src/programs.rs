//! Locates the `drover-hub` and `drover-spoke` binaries.

use std::env;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    Hub,
    Spoke,
}

impl Program {
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Hub => "drover-hub",
            Self::Spoke => "drover-spoke",
        }
    }

    /// The binary's path. Archives, packages and builds all install it next to `drover`.
    pub fn path(self) -> Result<PathBuf> {
        let current = env::current_exe().context("cannot determine the path of the drover binary")?;
        let path = current.with_file_name(self.name());
        if !path.is_file() {
            bail!(
                "cannot find {name} next to {}\ninstall it in the same directory; in a source checkout, run \
                 `make build`",
                current.display(),
                name = self.name()
            );
        }
        Ok(path)
    }
}
