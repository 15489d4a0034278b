//! Runs the real `sops` and `age-keygen`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::{Program, tools};

pub struct AgeKey {
    /// The key file, with the comments of `age-keygen`.
    pub file: String,
    /// The public key.
    pub recipient: String,
}

impl AgeKey {
    pub fn generate() -> Result<Self> {
        Self::generate_with(&[])
    }

    pub fn generate_with(arguments: &[&str]) -> Result<Self> {
        let file = String::from_utf8(output(Command::new(tools::program(Program::AgeKeygen)?).args(arguments))?)?;
        let recipient = file.lines().find_map(|line| line.strip_prefix("# public key: ")).context("no public key")?;
        Ok(Self { recipient: recipient.into(), file })
    }

    /// The output of `sops decrypt` for a file called `name`.
    pub fn decrypt(&self, name: &str, content: &str) -> Result<Vec<u8>> {
        run(name, content.as_bytes(), |sops| sops.arg("decrypt").env("SOPS_AGE_KEY", &self.file))
    }
}

/// Encrypts `content` as a file called `name`, whose extension selects the format. `recipients` is comma-separated.
pub fn encrypt(name: &str, content: impl AsRef<[u8]>, recipients: &str, arguments: &[&str]) -> Result<String> {
    let encrypted = run(name, content.as_ref(), |sops| sops.args(["--age", recipients]).args(arguments).arg("-e"))?;
    Ok(String::from_utf8(encrypted)?)
}

/// Encrypts the `data` and `stringData` of Secret manifests.
pub fn encrypt_secrets(manifests: &str, recipients: &str) -> Result<String> {
    encrypt("secret.yaml", manifests, recipients, &["--encrypted-regex", "^(data|stringData)$"])
}

/// Encrypts by the creation rules of a `.sops.yaml` with the content `config`.
pub fn encrypt_with_config(name: &str, content: &str, config: &str) -> Result<String> {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join(".sops.yaml"), config)?;
    std::fs::write(folder.path().join(name), content)?;
    Ok(String::from_utf8(output(command(folder.path())?.args(["encrypt", name]))?)?)
}

/// A `sops` command that runs in `folder` and sees none of the user's keys.
pub fn command(folder: &Path) -> Result<Command> {
    let mut sops = Command::new(tools::program(Program::Sops)?);
    sops.current_dir(folder).env_clear().env("HOME", folder);
    Ok(sops)
}

fn run(name: &str, content: &[u8], configure: impl FnOnce(&mut Command) -> &mut Command) -> Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join(name), content)?;
    output(configure(&mut command(folder.path())?).arg(name))
}

fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output()?;
    ensure!(output.status.success(), "{:?} failed: {}", command.get_program(), String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}
