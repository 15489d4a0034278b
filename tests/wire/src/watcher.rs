//! Runs a `drover` watch command in the background.

use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::Value as Json;
use tests_tools::fleet::{Fleet, program, wait_for};
use tests_tools::process::Process;

/// The command prints one JSON document per line. It is killed on drop.
pub struct Watcher(Process);

impl Watcher {
    /// Starts `drover` as the first administrator, logging to `{name}.log`.
    pub fn start(fleet: &Fleet, name: &str, args: &[&str]) -> Result<Self> {
        let mut command = Command::new(program("drover")?);
        command.args(args).args(["-o", "json"]).env("DROVER_CONTEXT", fleet.context());
        Process::start(name, command, &fleet.dir().join(format!("{name}.log"))).map(Self)
    }

    fn printed(&self) -> String {
        std::fs::read_to_string(self.0.log()).unwrap_or_default()
    }

    /// Waits until the last printed document matches.
    pub fn wait_for_output(&self, description: &str, predicate: impl Fn(&Json) -> bool) -> Result<()> {
        let last = || self.printed().lines().rev().find_map(|line| serde_json::from_str::<Json>(line).ok());
        wait_for(description, || Ok(last().is_some_and(|last| predicate(&last)))).with_context(|| self.printed())
    }

    /// Waits for the command to exit. Returns `None` if a signal killed it.
    pub fn exit_code(&mut self) -> Result<Option<i32>> {
        wait_for("the watch to end", || Ok(self.0.exit_status()?.is_some())).with_context(|| self.printed())?;
        Ok(self.0.exit_status()?.and_then(|status| status.code()))
    }
}
