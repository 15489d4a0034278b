//! Starts a hub with many connected spokes, and reads its metrics.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use proto_wire::control::CreateJoinToken;
use proto_wire::control::execute_request::Command;
use tests_wire::hub::Hub;
use tests_wire::procfs;

use crate::child::Child;
use crate::metrics::Scrape;
use crate::{RunSize, folder, log};

/// Below the hub's rate limit for joins.
const JOINS_PER_SEC: u64 = 40;
const TIMEOUT: Duration = Duration::from_secs(180);
/// The interval between metric reads, which limits the precision of ack times.
const POLL: Duration = Duration::from_millis(2);
/// How long the metrics must stay unchanged for the fleet to count as idle.
const IDLE_AFTER: Duration = Duration::from_millis(1_500);

/// A hub, and spokes in child processes.
pub(crate) struct Connected {
    pub(crate) hub: Hub,
    pub(crate) spokes: Vec<Child>,
    pub(crate) metrics: SocketAddr,
    pub(crate) shape: RunSize,
    _dir: tempfile::TempDir,
}

/// Starts the spokes with a join token, and waits until all have started.
pub(crate) fn spokes(shape: RunSize, dir: &Path, token: &str) -> Result<Vec<Child>> {
    let file = dir.join("token");
    std::fs::write(&file, token.trim())?;
    let text = |path: &Path| path.to_str().map(str::to_owned).context("the temporary folder is not UTF-8");
    let (dir, file, shares) = (text(dir)?, text(&file)?, shape.shares());
    let pace = (1000 * shares.len() as u64 / JOINS_PER_SEC).to_string();
    let start = |(first, count): (usize, usize)| {
        let (first, count) = (first.to_string(), count.to_string());
        let share = ["--first", &first, "--count", &count, "--pace-millis", &pace];
        Child::start(&[&["spokes", "--dir", &dir, "--token", &file][..], &share[..]].concat())
    };
    let mut spokes = shares.into_iter().map(start).collect::<Result<Vec<_>>>()?;
    for part in &mut spokes {
        part.receive().context("the spokes failed to start")?;
    }
    Ok(spokes)
}

impl Connected {
    /// Connects spokes to a hub that serves metrics, and waits until the fleet is idle.
    pub(crate) async fn start(hub: Hub, shape: RunSize) -> Result<Self> {
        let (temp_dir, dir) = folder()?;
        let metrics = log::metrics_address(&hub)?;
        // Clusters that Git does not declare get bundles only if their token gives them labels.
        let labels = [("bench".to_owned(), "true".to_owned())].into();
        let uses = u32::try_from(shape.spokes)?;
        let request = CreateJoinToken { labels, names: vec!["cluster-*".into()], uses, ttl_secs: 3600 };
        let answer = hub.execute(Command::CreateJoinToken(request)).await?;
        let spokes = spokes(shape, &dir, &answer.token)?;
        let connected = Self { hub, spokes, metrics, shape, _dir: temp_dir };
        connected.wait_until("all spokes are attached", |now| now.get("streams") == shape.spokes as u64)?;
        connected.wait_idle()?;
        Ok(connected)
    }

    pub(crate) fn read(&self) -> Result<Scrape> {
        Scrape::fetch(self.metrics)
    }

    /// Polls the hub's metrics until `wanted` returns true.
    pub(crate) fn wait_until(&self, condition: &str, wanted: impl Fn(&Scrape) -> bool) -> Result<Scrape> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let now = self.read()?;
            if wanted(&now) {
                return Ok(now);
            }
            ensure!(Instant::now() < deadline, "timed out waiting until {condition}\n{now:#?}");
            std::thread::sleep(POLL);
        }
    }

    /// Waits until applies and reports stop, and returns the time of the last change.
    pub(crate) fn wait_idle(&self) -> Result<SystemTime> {
        let deadline = Instant::now() + TIMEOUT;
        let state = |now: &Scrape| (now.get("applied_index"), now.get("reports_total"), now.get("acks_total"));
        let (mut last, mut at, mut since) = (state(&self.read()?), SystemTime::now(), Instant::now());
        while since.elapsed() < IDLE_AFTER {
            std::thread::sleep(5 * POLL);
            let now = state(&self.read()?);
            if now != last {
                (last, at, since) = (now, SystemTime::now(), Instant::now());
            }
            ensure!(Instant::now() < deadline, "timed out waiting for the fleet to become idle");
        }
        Ok(at)
    }

    /// Sends a command to every spoke process.
    pub(crate) fn broadcast(&mut self, command: &str) -> Result<()> {
        self.spokes.iter_mut().try_for_each(|spokes| spokes.request(command).map(drop))
    }

    /// The total CPU time of all spokes.
    pub(crate) fn spokes_cpu(&self) -> Result<Duration> {
        self.spokes.iter().map(|spokes| Ok(procfs::cpu_time(spokes.pid())?.own)).sum()
    }
}
