//! Creates and starts the hub replicas of `drover up`, each with its own process and data directory.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use proto_wire::control::AddReplica;
use proto_wire::control::execute_request::Command as HubCommand;
use tokio::process::Command;

use super::child::Child;
use super::fleet::die_with_parent_flag;
use super::work_dir::{WorkDir, tail};
use crate::client::Client;
use crate::context::Context;
use crate::error::Error;
use crate::programs::Program;

/// Generous, because a replica may have to replay a long log.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Short, because the replica joins right after its token is created.
const TOKEN_TTL_SECS: u64 = 300;
const TOKEN_ATTEMPTS_MAX: u32 = 5;

/// Creates the hub and its first replica.
pub async fn init(dir: &Path, work_dir: &WorkDir) -> Result<()> {
    let mut command = Command::new(Program::Hub.path()?);
    command.arg("init").arg("--dir").arg(dir).arg("--context").arg(work_dir.context());
    run_setup(command, &work_dir.log("hub-init")).await
}

/// Adds a replica to the running hub.
pub async fn join(dir: &Path, work_dir: &WorkDir, request_timeout: Duration) -> Result<()> {
    let mut client = Client::new(Context::load(Some(&work_dir.context()))?).with_request_timeout(request_timeout);
    let mut attempts = 1;
    let token = loop {
        match client.execute(HubCommand::AddReplica(AddReplica { ttl_secs: TOKEN_TTL_SECS }), "drover up").await {
            Err(Error::TimedOut { .. }) if attempts < TOKEN_ATTEMPTS_MAX => attempts += 1,
            result => break result?.token,
        }
    };
    let mut command = Command::new(Program::Hub.path()?);
    command.arg("join").arg("--dir").arg(dir);
    // Passed in the environment, because every local process can read command-line arguments.
    command.env("DROVER_REPLICA_TOKEN", token);
    run_setup(command, &work_dir.log("hub-join")).await
}

async fn run_setup(mut command: Command, log: &Path) -> Result<()> {
    let file = File::create(log).with_context(|| format!("cannot write {}", log.display()))?;
    command.args(["--advertise", "127.0.0.1:0", &die_with_parent_flag()]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(file).kill_on_drop(true);
    let status = command.status().await.context("cannot run drover-hub")?;
    if !status.success() {
        bail!("cannot create the hub replica ({status}):\n{}", tail(log));
    }
    Ok(())
}

/// Starts a replica, waits until it is ready and returns its address.
pub async fn start(number: usize, command: Command, work_dir: &WorkDir) -> Result<(Child, String)> {
    let name = if number == 1 { "hub".to_owned() } else { format!("hub-{number}") };
    let mut child = Child::start(&name, command, &work_dir.log(&name), true)?;
    let line = child.first_line(READY_TIMEOUT).await?;
    let ready: serde_json::Value = serde_json::from_str(&line).context("the hub's ready line is not valid JSON")?;
    let address = ready["address"].as_str().context("the hub's ready line has no address")?;
    Ok((child, address.to_owned()))
}
