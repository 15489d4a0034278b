//! Reads and writes generated files, without following a symbolic link out of the directory.

use std::fs;
use std::io::{ErrorKind, Write as _};
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::output::scaffold::FileState;

pub(super) enum Found {
    Nothing,
    Text(String),
    /// A link on the way, a folder, or a file that is not UTF-8.
    Other,
}

/// The effect that creating `path` below `root` would have.
pub(super) fn check(root: &Path, path: &str, text: &str) -> Result<FileState> {
    Ok(match read(root, path)? {
        Found::Nothing => FileState::New,
        Found::Text(known) if known.lines().eq(text.lines()) => FileState::Unchanged,
        Found::Text(_) | Found::Other => FileState::Conflict,
    })
}

pub(super) fn read(root: &Path, path: &str) -> Result<Found> {
    let mut full_path = root.to_owned();
    let mut parts = path.split('/').peekable();
    while let Some(part) = parts.next() {
        full_path.push(part);
        match fs::symlink_metadata(&full_path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Found::Nothing),
            Err(error) => return Err(error).with_context(|| format!("cannot read {}", full_path.display())),
            Ok(found) if found.is_dir() && parts.peek().is_some() => {}
            Ok(found) if found.is_file() && parts.peek().is_none() => {
                let bytes = fs::read(&full_path).with_context(|| format!("cannot read {}", full_path.display()))?;
                let Ok(text) = String::from_utf8(bytes) else { break };
                // Git and editors can convert line endings, add a byte order mark or drop the last line break.
                let lines = text.trim_start_matches('\u{feff}').lines();
                return Ok(Found::Text(lines.map(|line| format!("{line}\n")).collect()));
            }
            Ok(_) => break,
        }
    }
    Ok(Found::Other)
}

/// Fails if the file exists. The file appears with all of its content, or not at all.
pub(super) fn create(root: &Path, path: &str, text: &str) -> Result<()> {
    put(root, path, text, false)
}

pub(super) fn replace(root: &Path, path: &str, text: &str) -> Result<()> {
    put(root, path, text, true)
}

pub(super) fn remove(root: &Path, path: &str) -> Result<()> {
    fs::remove_file(root.join(path))
        .with_context(|| format!("cannot remove {path}; fix the cause and run the command again"))
}

fn put(root: &Path, path: &str, text: &str, may_replace: bool) -> Result<()> {
    let full_path = root.join(path);
    let write = || -> std::io::Result<()> {
        let folder = full_path.parent().unwrap_or(root);
        fs::create_dir_all(folder)?;
        let open = |path: &Path| fs::File::create_new(path);
        let mut file = tempfile::Builder::new().make_in(folder, open)?;
        file.write_all(text.as_bytes())?;
        let persisted = if may_replace { file.persist(&full_path) } else { file.persist_noclobber(&full_path) };
        persisted.map(drop).map_err(|error| error.error)
    };
    write().with_context(|| format!("cannot create {}; fix the cause and run the command again", full_path.display()))
}
