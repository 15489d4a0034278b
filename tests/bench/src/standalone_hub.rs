//! Runs a hub with no connected clusters, to measure the cost of a commit in isolation.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use tests_wire::hub::Hub;
use tests_wire::procfs;

use crate::metrics::Scrape;
use crate::{log, progress};

const TIMEOUT: Duration = Duration::from_secs(600);
/// The interval between reads of the hub's log file.
const POLL: Duration = Duration::from_millis(10);
/// How long the replicated log must stay unchanged for the hub to count as idle.
const IDLE_AFTER: Duration = Duration::from_secs(3);

pub(crate) struct StandaloneHub {
    pub(crate) hub: Hub,
    metrics: SocketAddr,
    /// The numbers of declarations in the first commit.
    bundles: usize,
    clusters: usize,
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
    /// Starts a hub on a repository with these files, and waits until it has assigned every bundle to every cluster.
    pub(crate) fn start(files: &[(String, String)], args: &[&str]) -> Result<(Self, CommitTiming)> {
        let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
        let args = [&log::ARGS[..], args].concat();
        let hub = Hub::start_with_args(&files, &args)?;
        let declared = |kind: &str| files.iter().map(|(_, text)| text.matches(kind).count()).sum::<usize>();
        let (bundles, clusters) = (declared("\nkind: Bundle\n"), declared("\nkind: Cluster\n"));
        let standalone = Self { metrics: log::metrics_address(&hub)?, hub, bundles, clusters };
        let head = standalone.hub.head()?;
        let timing = standalone.measure_commit(&head, Duration::ZERO)?;
        Ok((standalone, timing))
    }

    /// Commits files and waits until the hub has assigned them.
    pub(crate) fn commit(&self, files: &[(String, String)]) -> Result<CommitTiming> {
        for (path, text) in files {
            self.hub.fleet.repo.write(path, text)?;
        }
        let before = procfs::cpu_time(self.hub.pid()?)?.own;
        let head = self.hub.fleet.repo.commit("a change")?;
        self.measure_commit(&head, before)
    }

    /// Kills the hub and starts it again.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.hub.restart()?;
        self.metrics = log::metrics_address(&self.hub)?;
        Ok(())
    }

    /// Waits until a restarted hub has read its repository, and checks that everything is still assigned.
    pub(crate) fn wait_until_read_again(&self) -> Result<()> {
        let head = self.hub.head()?;
        self.wait_for_log(|| log::rendered(&self.hub, &head))?;
        self.check_assigned(&head)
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
        let (pid, deadline) = (self.hub.pid()?, Instant::now() + TIMEOUT);
        // The log also pauses while the hub computes a large publish.
        let (idle_at, cpu) = loop {
            let idle_at = progress::wait_idle(&self.hub, self.metrics, IDLE_AFTER, TIMEOUT)?;
            // Read before the query, which is not part of the commit's cost.
            let cpu = procfs::cpu_time(pid)?.own;
            let Err(error) = self.check_assigned(head) else { break (idle_at, cpu) };
            if Instant::now() > deadline {
                return Err(error.context("timed out waiting until every bundle is assigned"));
            }
        };
        let seen = log::of_commit(&self.hub, "fetched a new commit", head)?;
        Ok(CommitTiming {
            read: read.duration_since(seen)?,
            until_idle: idle_at.duration_since(seen).context("the commit wrote no log entry")?,
            cpu: cpu.saturating_sub(cpu_before),
        })
    }

    /// Fails unless every declared cluster is assigned every declared bundle at this commit.
    fn check_assigned(&self, head: &str) -> Result<()> {
        let bundles = progress::check_assigned(&self.hub.context, self.hub.address()?, head)?;
        ensure!(bundles.len() == self.bundles, "the hub has {} of {} bundles", bundles.len(), self.bundles);
        for bundle in bundles {
            ensure!(bundle.clusters as usize == self.clusters, "expected {} clusters: {bundle:?}", self.clusters);
        }
        Ok(())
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
}
