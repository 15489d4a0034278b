//! Test harness that runs real hub processes and their peers: scripted spokes, operators, unauthorized clients and
//! `drover up`.

pub mod access;
pub mod drill;
pub mod faults;
pub mod git_http;
pub mod github;
pub mod history;
pub mod hub;
pub mod link;
pub mod logs;
pub mod network;
pub mod procfs;
pub mod raw;
pub mod receiver;
pub mod registry;
pub mod remote_site;
pub mod replicas;
pub mod runbook;
pub mod spoke;
pub mod spoke_pool;
pub mod status_client;
pub mod up;
pub mod watcher;
pub mod web;
pub mod webhook;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// Timeout for any single step of a test.
pub const STEP_TIMEOUT: Duration = tests_tools::fleet::WAIT;
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Polls until the condition holds, yielding to other tasks in between.
pub async fn poll_until(description: &str, mut predicate: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    while !predicate().await? {
        ensure!(Instant::now() < deadline, "timed out waiting for: {description}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
