//! Logs each change that a release's test sees, while it runs.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;

use crate::site::log_folder;

pub(super) struct Timeline {
    pub(super) path: PathBuf,
    /// The start of the installation, and then the commit.
    pub(super) origin: Instant,
    file: File,
    states: BTreeMap<String, String>,
}

impl Timeline {
    pub(super) fn create(name: &str) -> Result<Self> {
        let path = log_folder()?.join(format!("{name}.log"));
        Ok(Self { file: File::create(&path)?, path, origin: Instant::now(), states: BTreeMap::new() })
    }

    /// Writes nothing if the subject is already in this state.
    pub(super) fn record(&mut self, subject: &str, state: &str) -> Result<()> {
        if self.states.insert(subject.to_owned(), state.to_owned()).as_deref() != Some(state) {
            writeln!(self.file, "{:>4} s  {subject}: {state}", self.origin.elapsed().as_secs())?;
        }
        Ok(())
    }

    pub(super) fn append(&mut self, text: &str) -> Result<()> {
        Ok(write!(self.file, "\n{text}")?)
    }
}
