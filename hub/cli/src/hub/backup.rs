//! `drover hub backup` and `restore`: disaster recovery for the hub.

mod file;
mod folder;

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use age::{EncryptError, Encryptor, Recipient};
use anyhow::{Context as _, Result, anyhow, ensure};

use proto_wire::control::BackupPart;
use tokio_stream::StreamExt;

use super::bootstrap::{self, CreatedHub};
use crate::client::Client;
use crate::context::{self, Context};
use crate::output::record::HubRestored;
use crate::output::time::{now_unix_millis, rfc3339};
use crate::output::{self, Output};
use crate::programs::Program;

#[derive(clap::Args)]
pub struct Backup {
    /// File to write, or `-` for stdout; an existing file is replaced. With --keep, a folder
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Write a file named after the time into the folder FILE, then delete all but this many such files
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// Encrypt the backup for this age public key (repeatable)
    #[arg(long, value_name = "KEY", value_delimiter = ',')]
    age_recipient: Vec<String>,
    /// Write the hub's private keys and every Secret that it deploys in plain text, instead of encrypting them
    #[arg(long, conflicts_with = "age_recipient")]
    unencrypted: bool,
    /// Reason to record in the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
}

#[derive(clap::Args)]
pub struct Restore {
    /// Backup file, or `-` for stdin
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Private key for an encrypted backup, as written by age-keygen
    #[arg(long, value_name = "FILE")]
    age_key_file: Option<PathBuf>,
    #[command(flatten)]
    location: bootstrap::Location,
    #[command(flatten)]
    output: Output,
}

impl Backup {
    /// Refuses plain text that was not asked for.
    pub fn checked(self) -> Result<Self> {
        ensure!(
            self.unencrypted || !self.age_recipient.is_empty(),
            "a backup contains the hub's private keys and every Secret that it deploys; encrypt it with \
             --age-recipient KEY, or pass --unencrypted"
        );
        Ok(self)
    }
}

/// Downloads a backup. An existing file is replaced only after the download is complete.
pub async fn backup(mut client: Client, arguments: Backup) -> Result<ExitCode> {
    let recipients = &arguments.age_recipient;
    let encryptor = (!arguments.unencrypted).then(|| encryptor(recipients)).transpose()?;
    let (place, reason) = (&arguments.file, &arguments.reason);
    let target = match arguments.keep {
        Some(_) => place.join(folder::file_name(now_unix_millis(), encryptor.is_some())),
        None => place.clone(),
    };
    let bytes = if target.as_os_str() == "-" {
        write(client.backup(reason).await?, encryptor, io::stdout().lock()).await?
    } else {
        save(&mut client, reason, encryptor, &target).await?
    };
    if let Err(error) = client.confirm_backup().await {
        output::write_stderr(&format!("warning: the backup is stored, but the hub has not recorded it: {error}"));
    }
    if let Some(count) = arguments.keep {
        folder::prune(place, &target, count).with_context(|| {
            format!("the backup is stored, but older ones in {} cannot be deleted", place.display())
        })?;
    }
    let size = bytes.div_ceil(1024);
    if arguments.unencrypted {
        output::write_stderr(&format!("Wrote {size} KiB, not encrypted."));
    } else {
        let count = output::count(recipients.len() as u64, "recipient");
        output::write_stderr(&format!("Wrote {size} KiB, encrypted for {count}."));
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the size of the archive, once it is durable under its final name.
async fn save(client: &mut Client, reason: &str, encryptor: Option<Encryptor>, target: &Path) -> Result<usize> {
    let partial = partial_path(target);
    let failure = || format!("cannot write {}", target.display());
    let out = file::create_private(&partial).with_context(failure)?;
    let saved = async {
        let bytes = write(client.backup(reason).await?, encryptor, &out).await?;
        file::finish(out, &partial, target).with_context(failure)?;
        anyhow::Ok(bytes)
    };
    let saved = saved.await;
    if saved.is_err() {
        // Even a partial backup can contain the hub's keys.
        let _ = std::fs::remove_file(&partial);
    }
    saved
}

/// The keys are checked here rather than by the parser, whose error would quote a private key given by mistake.
fn encryptor(keys: &[String]) -> Result<Encryptor> {
    let recipients: Option<Vec<_>> = keys.iter().map(|key| recipient(key.trim())).collect();
    let recipients = recipients
        .context("--age-recipient takes an age public key (age1...); print yours with `age-keygen -y KEY_FILE`")?;
    Encryptor::with_recipients(recipients.iter().map(AsRef::as_ref)).map_err(|error| match error {
        EncryptError::IncompatibleRecipients { .. } => {
            anyhow!("age cannot mix post-quantum and classic keys; pass only one kind to --age-recipient")
        }
        other => anyhow!("cannot encrypt the backup: {other}"),
    })
}

#[allow(deprecated, reason = "classic keys are what age-keygen makes by default")]
fn recipient(key: &str) -> Option<Box<dyn Recipient>> {
    match key.parse::<age::x25519::Recipient>() {
        Ok(classic) => Some(Box::new(classic)),
        Err(_) => Some(Box::new(key.parse::<age::pq::Recipient>().ok()?)),
    }
}

/// Encrypts in memory, so that no plaintext reaches `out`. Returns the size of the archive.
async fn write(parts: tonic::Streaming<BackupPart>, encryptor: Option<Encryptor>, out: impl Write) -> Result<usize> {
    let Some(encryptor) = encryptor else { return copy(parts, out).await };
    let mut encrypted = encryptor.wrap_output(out).context("cannot write the backup")?;
    let bytes = copy(parts, &mut encrypted).await?;
    encrypted.finish().and_then(|mut out| out.flush()).context("cannot write the backup")?;
    Ok(bytes)
}

async fn copy(mut parts: tonic::Streaming<BackupPart>, mut out: impl Write) -> Result<usize> {
    let mut bytes = 0;
    while let Some(part) = parts.next().await {
        let data = part.map_err(|status| crate::error::Error::from_status(&status))?.data;
        bytes += data.len();
        out.write_all(&data).context("cannot write the backup")?;
    }
    out.flush().context("cannot write the backup")?;
    Ok(bytes)
}

fn partial_path(file: &Path) -> PathBuf {
    let mut name = file.file_name().unwrap_or_default().to_owned();
    name.push(folder::PARTIAL);
    file.with_file_name(name)
}

/// Creates a hub from a backup by running `drover-hub restore`. An existing context file is never changed.
pub fn restore(arguments: &Restore, context: Option<PathBuf>) -> Result<ExitCode> {
    let selected = context.map_or_else(context::default_path, Ok)?;
    let target = (!selected.exists()).then_some(selected.as_path());
    let key = arguments.age_key_file.iter().flat_map(|file| ["--age-key-file".as_ref(), file.as_os_str()]);
    let extra: Vec<_> = key.chain([arguments.file.as_os_str()]).collect();
    let Some(CreatedHub { response, dir, mut context }) = arguments.location.create("restore", &extra, target)? else {
        return Ok(ExitCode::FAILURE);
    };
    if target.is_none() {
        let (kept, admin) = (selected.display(), output::shell_quote(Path::new(&context)));
        match mismatch(&selected, &Context::load(Some(Path::new(&context)))?) {
            None => {
                output::write_stderr(&format!(
                    "Kept {kept}, which belongs to this hub. A new admin context is in {admin}."
                ));
                context = kept.to_string();
            }
            Some(cause) => output::write_stderr(&format!(
                "warning: {kept} {cause} and was left unchanged; reach the restored hub with --context {admin}"
            )),
        }
    }
    let restored = HubRestored {
        hub_id: response["hub_id"].as_str().unwrap_or_default().to_owned(),
        context,
        state: rfc3339(response["state_unix_millis"].as_u64().unwrap_or_default()),
        clusters: response["clusters"].as_u64().unwrap_or_default(),
    };
    let (hub_id, state, clusters) = (&restored.hub_id, restored.state.as_deref().unwrap_or("-"), restored.clusters);
    arguments.output.show(&restored, |_| {
        format!("restored hub {hub_id} in {dir} with {clusters} clusters, from the state of {state}\n")
    })?;
    let name = Program::Hub.name();
    output::write_stderr(&format!(
        "Next: run `{name} run --dir {dir} --listen ADDRESS:PORT` with the hub's previous arguments. The hub \
         collects the current state of each cluster and deploys nothing until you run `drover hub resume`."
    ));
    Ok(ExitCode::SUCCESS)
}

/// Why the context file `existing` does not lead to the restored hub; `None` if it does.
fn mismatch(existing: &Path, restored: &Context) -> Option<&'static str> {
    let Ok(existing) = Context::load(Some(existing)) else { return Some("is not a usable context file") };
    if existing.hub_id != restored.hub_id {
        return Some("belongs to another hub");
    }
    if existing.ca != restored.ca {
        return Some("trusts another CA than the one in the backup");
    }
    let is_listed = restored.addresses.iter().any(|address| existing.addresses.contains(address));
    (!is_listed).then_some("lists none of the addresses in --advertise")
}
