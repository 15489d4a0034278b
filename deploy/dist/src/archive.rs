//! Writes tar files whose bytes depend only on their content: every entry belongs to root and has the same time.

use std::collections::BTreeSet;
use std::io::{self, Read, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

pub(crate) struct Archive {
    builder: Builder<Vec<u8>>,
    folders: BTreeSet<PathBuf>,
}

impl Default for Archive {
    fn default() -> Self {
        Self { builder: Builder::new(Vec::new()), folders: BTreeSet::new() }
    }
}

impl Archive {
    pub(crate) fn file(&mut self, path: &str, mode: u32, bytes: &[u8]) -> Result<()> {
        let path = Path::new(path);
        self.parents(path)?;
        Ok(self.builder.append_data(&mut header(EntryType::Regular, mode, bytes.len()), path, bytes)?)
    }

    /// Copies an entry of another archive, without its setuid and setgid bits.
    pub(crate) fn copy(&mut self, path: &str, entry: &mut tar::Entry<'_, impl Read>) -> Result<()> {
        let (kind, mode) = (entry.header().entry_type(), entry.header().mode()? & 0o1777);
        match kind {
            EntryType::Directory => self.folder(Path::new(path), mode),
            EntryType::Symlink | EntryType::Link => {
                let target = entry.link_name()?.with_context(|| format!("the link {path} has no target"))?;
                self.parents(Path::new(path))?;
                Ok(self.builder.append_link(&mut header(kind, mode, 0), path, target)?)
            }
            _ => {
                let mut bytes = Vec::new();
                entry.read_to_end(&mut bytes)?;
                self.file(path, mode, &bytes)
            }
        }
    }

    pub(crate) fn finish(self) -> Result<Vec<u8>> {
        Ok(self.builder.into_inner()?)
    }

    fn parents(&mut self, path: &Path) -> Result<()> {
        path.parent().map_or(Ok(()), |parent| self.folder(parent, 0o755))
    }

    fn folder(&mut self, path: &Path, mode: u32) -> Result<()> {
        if path.as_os_str().is_empty() || !self.folders.insert(path.to_owned()) {
            return Ok(());
        }
        self.parents(path)?;
        Ok(self.builder.append_data(&mut header(EntryType::Directory, mode, 0), path, io::empty())?)
    }
}

fn header(kind: EntryType, mode: u32, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size as u64);
    header.set_uid(0);
    header.set_gid(0);
    // 2020-01-01, because tar warns about a time of 0.
    header.set_mtime(1_577_836_800);
    header
}

pub(crate) fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}
