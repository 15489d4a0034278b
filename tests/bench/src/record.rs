//! The durable write that stands in for a spoke's ledger, in the clients of the hub and of the reference.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use tokio::task::spawn_blocking;

pub(crate) struct Record {
    file: Arc<File>,
    bytes: usize,
}

impl Record {
    pub(crate) fn open(dir: &Path, client: usize, bytes: usize) -> Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(dir.join(format!("record-{client}")))?;
        Ok(Self { file: Arc::new(file), bytes })
    }

    /// Appends and syncs a record on a blocking thread, so that other clients keep running.
    pub(crate) async fn store(&self) -> Result<()> {
        let (mut file, record) = (Arc::clone(&self.file), vec![7; self.bytes]);
        let written = spawn_blocking(move || file.write_all(&record).and_then(|()| file.sync_data()));
        written.await?.context("a record cannot be written")
    }
}
