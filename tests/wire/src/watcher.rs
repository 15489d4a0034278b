//! A `drover` that goes on printing while a test does other things.

use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::Value as Json;
use tests_tools::fleet::{Fleet, program, wait_for};
use tests_tools::process::Process;

/// It prints one JSON document a line, and is ended when this is dropped.
pub struct Watcher(Process);

impl Watcher {
    /// Starts `drover` as the first administrator; `name` is that of its log.
    ///
    /// # Errors
    /// The program is missing.
    pub fn start(fleet: &Fleet, name: &str, args: &[&str]) -> Result<Self> {
        let mut command = Command::new(program("drover")?);
        command.args(args).args(["-o", "json"]).env("DROVER_CONTEXT", fleet.context());
        Process::start(name, command, &fleet.dir().join(format!("{name}.log"))).map(Self)
    }

    fn printed(&self) -> String {
        std::fs::read_to_string(self.0.log()).unwrap_or_default()
    }

    /// Waits until the last document that it printed is as `is_so` says.
    ///
    /// # Errors
    /// It is not in time.
    pub fn shows(&self, what: &str, is_so: impl Fn(&Json) -> bool) -> Result<()> {
        let last = || self.printed().lines().rev().find_map(|line| serde_json::from_str::<Json>(line).ok());
        wait_for(what, || Ok(last().is_some_and(|last| is_so(&last)))).with_context(|| self.printed())
    }

    /// Waits for its end; `None`: a signal ended it.
    ///
    /// # Errors
    /// It does not end in time.
    pub fn exit_code(&mut self) -> Result<Option<i32>> {
        wait_for("the watch to end", || Ok(self.0.ended()?.is_some())).with_context(|| self.printed())?;
        Ok(self.0.ended()?.and_then(|status| status.code()))
    }
}
