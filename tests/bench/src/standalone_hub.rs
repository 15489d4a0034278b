//! Runs a hub with no connected clusters, to measure the cost of a commit in isolation.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use tests_wire::hub::Hub;
use tests_wire::procfs;

use crate::log;
use crate::metrics::Scrape;

const TIMEOUT: Duration = Duration::from_secs(600);
/// The polling interval, which limits the precision of the timings.
const POLL: Duration = Duration::from_millis(10);
/// How long the replicated log must stay unchanged for the hub to count as idle.
const IDLE_AFTER: Duration = Duration::from_secs(3);

pub(crate) struct StandaloneHub {
    pub(crate) hub: Hub,
    metrics: SocketAddr,
}

/// The timings of one commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitTiming {
    /// From seeing the commit until it is rendered.
    pub(crate) read: Duration,
    /// From seeing the commit to its last log entry.
    pub(crate) until_idle: Duration,
    /// The hub's CPU time for the commit, excluding child processes.
    pub(crate) cpu: Duration,
}

impl StandaloneHub {
    /// Starts a hub on a repository with these files, and waits until it has published them.
    pub(crate) fn start(files: &[(String, String)], args: &[&str]) -> Result<(Self, CommitTiming)> {
        let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
        let args = [&log::ARGS[..], args].concat();
        let hub = Hub::start_with_args(&files, &args)?;
        let standalone = Self { metrics: log::metrics_address(&hub)?, hub };
        let head = standalone.hub.head()?;
        let timing = standalone.measure_commit(&head, Duration::ZERO)?;
        Ok((standalone, timing))
    }

    /// Commits files and waits until the hub has published them.
    pub(crate) fn commit(&self, files: &[(String, String)]) -> Result<CommitTiming> {
        for (path, text) in files {
            self.hub.fleet.repo.write(path, text)?;
        }
        let before = procfs::cpu_time(self.hub.pid()?)?.own;
        let head = self.hub.fleet.repo.commit("a change")?;
        self.measure_commit(&head, before)
    }

    #[must_use]
    pub(crate) fn repository(&self) -> &std::path::Path {
        self.hub.fleet.repo.dir()
    }

    /// The current value of a metric.
    pub(crate) fn metric(&self, name: &str) -> Result<u64> {
        Scrape::fetch(self.metrics).map(|now| now.get(name))
    }

    pub(crate) fn rss_bytes(&self) -> Result<u64> {
        procfs::rss_bytes(self.hub.pid()?)
    }

    fn measure_commit(&self, head: &str, cpu_before: Duration) -> Result<CommitTiming> {
        let read = self.wait_for_log(|| log::rendered(&self.hub, head))?;
        self.wait_for_log(|| log::after(&self.hub, "publishing", read))?;
        let idle_at = self.wait_idle()?;
        let seen = log::of_commit(&self.hub, "fetched a new commit", head)?;
        Ok(CommitTiming {
            read: read.duration_since(seen).unwrap_or_default(),
            until_idle: idle_at.duration_since(seen).unwrap_or_default(),
            cpu: procfs::cpu_time(self.hub.pid()?)?.own.saturating_sub(cpu_before),
        })
    }

    /// Waits for a log line and returns its time.
    fn wait_for_log(&self, line: impl Fn() -> Result<SystemTime>) -> Result<SystemTime> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match line() {
                Ok(time) => return Ok(time),
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => std::thread::sleep(POLL),
            }
        }
    }

    /// Waits until the replicated log stops growing, and returns the time of its last entry.
    fn wait_idle(&self) -> Result<SystemTime> {
        let deadline = Instant::now() + TIMEOUT;
        let state = || Scrape::fetch(self.metrics).map(|now| now.get("applied_index"));
        let (mut last, mut at, mut since) = (state()?, SystemTime::now(), Instant::now());
        while since.elapsed() < IDLE_AFTER {
            std::thread::sleep(POLL);
            let now = state()?;
            if now != last {
                (last, at, since) = (now, SystemTime::now(), Instant::now());
            }
            ensure!(Instant::now() < deadline, "timed out waiting for the hub to become idle");
        }
        Ok(at)
    }
}
