//! Finds the encrypted files that a `.sops.yaml` governs, and re-encrypts one with the user's `sops`.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, anyhow, ensure};
use hub_core::limits;
use hub_desired::source::encrypted::{self, Format};

pub(super) const CONFIG: &str = ".sops.yaml";

pub(super) struct Encrypted {
    /// Relative to the folder of `.sops.yaml`.
    pub(super) path: PathBuf,
    pub(super) format: Format,
    pub(super) recipients: BTreeSet<String>,
    pub(super) has_secret: bool,
}

/// The encrypted files below `folder`, sorted. It skips symbolic links and folders with a `.sops.yaml` of their own.
pub(super) fn find(
    root: &Path,
    folder: &Path,
    found: &mut Vec<Result<Encrypted, (PathBuf, proto_sops::Error)>>,
) -> Result<()> {
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
    let mut entries = entries.with_context(|| format!("cannot read {}", folder.display()))?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let full = entry.path();
        let metadata = entry.metadata().with_context(|| format!("cannot read {}", full.display()))?;
        if metadata.is_dir() && entry.file_name() != ".git" && !full.join(CONFIG).exists() {
            find(root, &full, found)?;
        } else if metadata.is_file() && metadata.len() <= limits::FILE_BYTES_MAX as u64 {
            let bytes = fs::read(&full).with_context(|| format!("cannot read {}", full.display()))?;
            let path = full.strip_prefix(root).unwrap_or(&full).to_owned();
            found.extend(encrypted::read(&bytes).map(|parsed| match parsed {
                Ok((format, file)) => Ok(Encrypted {
                    path,
                    format,
                    recipients: file.recipients().map(str::to_owned).collect(),
                    has_secret: file.documents().iter().any(proto_sops::Node::is_secret),
                }),
                Err(error) => Err((path, error)),
            }));
        }
    }
    Ok(())
}

/// Returns the file with these recipients and a new data key. With the old data key, a removed recipient could read
/// later values, and a new one earlier values. Plaintext never leaves `sops`.
pub(super) fn rotate(sops: &Path, root: &Path, file: &Encrypted, wanted: &BTreeSet<String>) -> Result<Vec<u8>> {
    let format = match file.format {
        Format::Yaml => "yaml",
        Format::Json => "json",
        Format::Dotenv => "dotenv",
        Format::Ini => "ini",
    };
    // It runs in another folder. A bare name is looked up in PATH.
    let mut command =
        Command::new(if sops.components().count() > 1 { std::path::absolute(sops)? } else { sops.into() });
    command.current_dir(root).args(["rotate", "--input-type", format, "--output-type", format]);
    for (flag, keys) in [("--add-age", wanted - &file.recipients), ("--rm-age", &file.recipients - wanted)] {
        if !keys.is_empty() {
            command.arg(flag).arg(Vec::from_iter(keys).join(","));
        }
    }
    // A key may need a passphrase from the terminal.
    let output = command.arg(root.join(&file.path)).stdin(Stdio::inherit()).output().map_err(|error| {
        anyhow!("cannot run {}: {error}; install sops 3.11 or later, or pass its path to --sops", sops.display())
    })?;
    ensure!(output.status.success(), "sops rotate failed:\n{}", String::from_utf8_lossy(&output.stderr).trim_end());
    let rotated = encrypted::read(&output.stdout).and_then(Result::ok);
    let has_wanted = rotated.is_some_and(|(_, rotated)| rotated.recipients().eq(wanted.iter().map(String::as_str)));
    ensure!(has_wanted, "sops did not return a file with the expected recipients; update it with `sops updatekeys`");
    Ok(output.stdout)
}

/// Replaces a file atomically and keeps its permissions.
pub(super) fn replace(path: &Path, content: &[u8]) -> Result<()> {
    let write = || -> std::io::Result<()> {
        let path = path.canonicalize()?;
        let mut file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new("/")))?;
        file.write_all(content)?;
        file.as_file().set_permissions(fs::metadata(&path)?.permissions())?;
        file.persist(&path)?;
        Ok(())
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
