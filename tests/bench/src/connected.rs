//! Starts a hub with many connected spokes, and reads its metrics.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use hub_server::limits;
use proto_model::token::JoinToken;
use proto_wire::control::CreateJoinToken;
use proto_wire::control::execute_request::Command;
use serde_json::Value as Json;
use tests_wire::hub::Hub;
use tests_wire::procfs;

use crate::child::Child;
use crate::metrics::Scrape;
use crate::{RunSize, folder, log, progress};

/// Just below a replica's rate limit for joins.
/// Earlier releases, which `--hub` can name, allow 50.
const JOINS_PER_SEC: u64 = 48;
/// Bounds of the interval between polls. Within them it is 2 % of the time waited so far.
const POLL_MIN: Duration = Duration::from_millis(2);
const POLL_MAX: Duration = Duration::from_millis(250);
const SCRAPE_INTERVAL_PER_SPOKE: Duration = Duration::from_micros(4);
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
    // Each spoke joins at a random one of the token's addresses.
    let replicas = JoinToken::parse(token.trim())?.addresses.len().max(1);
    let most = replicas * limits::CONNECTIONS_MAX;
    ensure!(shape.spokes < most, "this hub accepts fewer than {most} spokes");
    let text = |path: &Path| path.to_str().map(str::to_owned).context("the temporary folder is not UTF-8");
    let (dir, file, shares) = (text(dir)?, text(&file)?, shape.shares());
    let pace = (1_000_000 * shares.len() as u64 / JOINS_PER_SEC / replicas as u64).to_string();
    let start = |(first, count): (usize, usize)| {
        let (first, count) = (first.to_string(), count.to_string());
        let share = ["--first", &first, "--count", &count, "--pace-micros", &pace];
        Child::start(&[&["spokes", "--dir", &dir, "--token", &file][..], &share[..]].concat())
    };
    let mut spokes = shares.into_iter().map(start).collect::<Result<Vec<_>>>()?;
    for part in &mut spokes {
        part.receive_within(shape.timeout()).context("the spokes failed to start")?;
    }
    Ok(spokes)
}

/// Sends a command to each spoke process until `is_done` accepts its response.
fn poll_spokes(spokes: &mut [Child], command: &str, timeout: Duration, is_done: impl Fn(&Json) -> bool) -> Result<()> {
    let start = Instant::now();
    for process in spokes {
        loop {
            let response = process.request(command)?;
            if is_done(&response) {
                break;
            }
            ensure!(start.elapsed() < timeout, "timed out waiting for the spokes; `{command}` returns {response}");
            std::thread::sleep(poll_interval(start));
        }
    }
    Ok(())
}

/// Waits until every spoke has stored a delta since the command `mark`. Returns the times at which they did, earliest
/// first; each sends its acknowledgement next. This costs the hub nothing.
pub(crate) fn wait_stored(spokes: &mut [Child], timeout: Duration) -> Result<Vec<SystemTime>> {
    poll_spokes(spokes, "counted", timeout, |counted| counted["writes"] == counted["spokes"])?;
    let mut times: Vec<SystemTime> = Vec::new();
    for process in spokes {
        times.extend(serde_json::from_value::<Vec<SystemTime>>(process.request("times")?)?);
    }
    times.sort();
    Ok(times)
}

/// Waits until every spoke's cluster has a ConfigMap in the namespace `shop` with this name and value.
pub(crate) fn wait_applied(spokes: &mut [Child], name: &str, value: &str, timeout: Duration) -> Result<()> {
    poll_spokes(spokes, &format!("lacking {name} {value}"), timeout, Json::is_null)
}

pub(crate) async fn join_token(hub: &Hub, shape: RunSize) -> Result<String> {
    // Clusters that Git does not declare get bundles only if their token gives them labels.
    let labels = [("bench".to_owned(), "true".to_owned())].into();
    let uses = u32::try_from(shape.spokes)?;
    let request = CreateJoinToken { labels, names: vec!["cluster-*".into()], uses, ttl_secs: 3600 };
    Ok(hub.execute(Command::CreateJoinToken(request)).await?.token)
}

/// Fails unless every spoke has reported every bundle as Applied and Healthy at this commit. The query costs the hub
/// CPU time.
pub(crate) fn check_settled(hub: &Hub, shape: RunSize, commit: &str) -> Result<()> {
    for bundle in progress::check_assigned(&hub.context, hub.address()?, commit)? {
        let done = bundle.applied.min(bundle.healthy) as usize;
        ensure!(done >= shape.spokes, "not Applied and Healthy on {} clusters: {bundle:?}", shape.spokes);
    }
    Ok(())
}

fn poll_interval(start: Instant) -> Duration {
    (start.elapsed() / 50).clamp(POLL_MIN, POLL_MAX)
}

impl Connected {
    /// Connects spokes to a hub that serves metrics, and waits until they run every bundle and the fleet is idle.
    pub(crate) async fn start(hub: Hub, shape: RunSize) -> Result<Self> {
        let (temp_dir, dir) = folder()?;
        let metrics = log::metrics_address(&hub)?;
        let spokes = spokes(shape, &dir, &join_token(&hub, shape).await?)?;
        let connected = Self { hub, spokes, metrics, shape, _dir: temp_dir };
        connected.wait_until("all spokes are attached", |now| now.get("streams") == shape.spokes as u64)?;
        connected.wait_settled(&connected.hub.head()?)?;
        Ok(connected)
    }

    pub(crate) fn read(&self) -> Result<Scrape> {
        Scrape::fetch(self.metrics)
    }

    /// Polls the hub's metrics until `wanted` returns true. Scrapes cost the hub CPU time, so wait at the spokes first.
    pub(crate) fn wait_until(&self, condition: &str, wanted: impl Fn(&Scrape) -> bool) -> Result<Scrape> {
        let start = Instant::now();
        loop {
            let now = self.read()?;
            if wanted(&now) {
                return Ok(now);
            }
            ensure!(start.elapsed() < self.shape.timeout(), "timed out waiting until {condition}\n{now:#?}");
            std::thread::sleep(poll_interval(start).max(SCRAPE_INTERVAL_PER_SPOKE * self.shape.spokes as u32));
        }
    }

    /// See [`wait_stored`].
    pub(crate) fn wait_stored(&mut self) -> Result<Vec<SystemTime>> {
        wait_stored(&mut self.spokes, self.shape.timeout())
    }

    /// Waits until applies and reports pause, and returns the time of the last log entry. The work may be unfinished.
    pub(crate) fn wait_idle(&self) -> Result<SystemTime> {
        progress::wait_idle(&self.hub, self.metrics, IDLE_AFTER, self.shape.timeout())
    }

    /// See [`check_settled`].
    pub(crate) fn check_settled(&self, commit: &str) -> Result<()> {
        check_settled(&self.hub, self.shape, commit)
    }

    /// Waits until the fleet is idle and [`Self::check_settled`] passes, and returns the time of the last log entry.
    pub(crate) fn wait_settled(&self, commit: &str) -> Result<SystemTime> {
        let start = Instant::now();
        loop {
            let idle_at = self.wait_idle()?;
            match self.check_settled(commit) {
                Err(_) if start.elapsed() < self.shape.timeout() => {}
                checked => return checked.map(|()| idle_at).context("timed out waiting for the fleet to settle"),
            }
        }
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
