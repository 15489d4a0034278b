//! Creates files without replacing any, and without following a symbolic link out of the directory.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::output::scaffold::FileState;

/// The effect that creating `path` below `root` would have.
pub(super) fn check(root: &Path, path: &str, text: &str) -> Result<FileState> {
    let mut full_path = root.to_owned();
    let mut parts = path.split('/').peekable();
    while let Some(part) = parts.next() {
        full_path.push(part);
        match fs::symlink_metadata(&full_path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(FileState::New),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", full_path.display())),
            Ok(found) if found.is_dir() && parts.peek().is_some() => {}
            Ok(found) if found.is_file() && parts.peek().is_none() => {
                // Git can convert line endings on checkout.
                let known = fs::read_to_string(&full_path).unwrap_or_default().replace("\r\n", "\n");
                return Ok(if known == text { FileState::Unchanged } else { FileState::Conflict });
            }
            Ok(_) => break,
        }
    }
    Ok(FileState::Conflict)
}

/// Fails if the file exists. The file appears with all of its content, or not at all.
pub(super) fn create(root: &Path, path: &str, text: &str) -> Result<()> {
    let full_path = root.join(path);
    let write = || -> std::io::Result<()> {
        let folder = full_path.parent().unwrap_or(root);
        fs::create_dir_all(folder)?;
        let open = |path: &Path| fs::File::create_new(path);
        let mut file = tempfile::Builder::new().make_in(folder, open)?;
        file.write_all(text.as_bytes())?;
        file.persist_noclobber(&full_path).map(drop).map_err(|error| error.error)
    };
    write().with_context(|| format!("cannot create {}; fix the cause and run the command again", full_path.display()))
}
