//! Benchmarks rollouts while logs are followed, against the same rollouts without them.
//!
//! Every log has more lines than the run can read, and all come from the spoke that gets the rollout. Rounds with and without
//! logs alternate, so that other load on the machine affects both.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tests_wire::link::Shape;
use tests_wire::logs::{Follower, numbered};
use tests_wire::procfs::rss_bytes;
use tests_wire::remote_site::{CLUSTER, NoisyObject, RemoteSite};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::show;
use crate::stats::Times;

const LOGS: usize = 20;
const OBJECTS: u64 = 300;
/// 50 MB.
const LOG_LINES: usize = 500_000;
/// For an unread log to fill its buffers, or for closed ones to leave the link.
const SETTLE: Duration = Duration::from_secs(2);
const HOLD: Duration = Duration::from_secs(10);

pub(crate) async fn run(rounds: usize) -> Result<()> {
    let objects: Vec<_> = (0..OBJECTS).map(|number| NoisyObject { bundle: "web", number, bytes: 1_000 }).collect();
    let mut site = start(Shape::FAST, &objects).await?;
    memory(&site).await?;
    show(&[("rollout: published -> Applied", format!("{OBJECTS} objects; {LOGS} logs, one of them unread"))]);
    compare(&mut site, &objects, LOGS, rounds, 1.1).await?;
    drop(site);
    let mut site = start(Shape::THIN, &objects[..1]).await?;
    show(&[("one changed field: published -> Applied", "64 kbit/s, 600 ms each way; one log".into())]);
    compare(&mut site, &objects[..1], 1, rounds, 2.0).await
}

async fn start(shape: Shape, objects: &[NoisyObject]) -> Result<RemoteSite> {
    let mut site = RemoteSite::start(shape, objects).await?;
    site.first_sync_with_log(&numbered(LOG_LINES)).await?;
    Ok(site)
}

/// Dropping it closes the logs.
struct Readers {
    tasks: JoinSet<Result<()>>,
    bytes: Arc<AtomicUsize>,
    since: Instant,
    _unread: Option<Follower>,
}

impl Readers {
    /// Of several logs, one is not read.
    async fn start(site: &RemoteSite, logs: usize) -> Result<Self> {
        let (mut tasks, bytes, mut unread) = (JoinSet::new(), Arc::<AtomicUsize>::default(), None);
        if logs > 1 {
            unread = Some(follow(site).await?);
            sleep(SETTLE).await;
        }
        let since = Instant::now();
        for _ in usize::from(unread.is_some())..logs {
            tasks.spawn(read(follow(site).await?, Arc::clone(&bytes)));
        }
        tests_wire::poll_until("lines arrive", async || Ok(bytes.load(Ordering::Relaxed) > 0)).await?;
        Ok(Self { tasks, bytes, since, _unread: unread })
    }

    /// Returns the bytes that were read per second.
    fn stop(mut self) -> Result<f64> {
        let ended = self.tasks.try_join_next();
        ensure!(ended.is_none(), "a log ended early: {ended:?}");
        Ok(self.bytes.load(Ordering::Relaxed) as f64 / self.since.elapsed().as_secs_f64())
    }
}

async fn follow(site: &RemoteSite) -> Result<Follower> {
    Follower::open(site.status_client()?, CLUSTER, "app").await
}

async fn read(mut log: Follower, bytes: Arc<AtomicUsize>) -> Result<()> {
    loop {
        let lines = log.read().await?;
        ensure!(!lines.is_empty(), "the log has ended");
        bytes.fetch_add(lines.iter().map(|line| line.len() + 1).sum(), Ordering::Relaxed);
    }
}

async fn compare(
    site: &mut RemoteSite,
    objects: &[NoisyObject],
    logs: usize,
    rounds: usize,
    target: f64,
) -> Result<()> {
    let (mut without, mut with, mut rate) = (Times::default(), Times::default(), 0.0);
    for round in 0..rounds {
        sleep(SETTLE).await;
        without.push(site.change_all(objects, &format!("without-{round}")).await?.elapsed());
        let readers = Readers::start(site, logs).await?;
        // The changes meet the logs' messages at different points of their cycle.
        sleep(SETTLE.mul_f64(round as f64 / rounds as f64)).await;
        with.push(site.change_all(objects, &format!("with-{round}")).await?.elapsed());
        rate += readers.stop()? / rounds as f64;
    }
    let (median, slowest) = (with.median() / without.median(), with.percentile(100) / without.median());
    show(&[
        ("  without logs", without.to_string()),
        ("  with logs", with.to_string()),
        ("  ratio", format!("{median:.2}, slowest round {slowest:.2}; target {target}")),
        ("  log text delivered", format!("{:.1} KiB/s", rate / 1024.0)),
    ]);
    Ok(())
}

async fn memory(site: &RemoteSite) -> Result<()> {
    let mib = |pid: Option<u32>| anyhow::Ok(rss_bytes(pid.context("a process has exited")?)? as f64 / 1_048_576.0);
    let sample = || {
        let (hub, spoke) = (mib(site.fleet.hub_pid())?, mib(site.fleet.spoke_pid(CLUSTER))?);
        anyhow::Ok(format!("hub {hub:.1} MiB, spoke {spoke:.1} MiB"))
    };
    show(&[("memory without logs", sample()?)]);
    let (before, unread) = (site.link.traffic().to_hub_bytes, follow(site).await?);
    for name in ["  one unread log, after 4 s", "  one unread log, after 8 s"] {
        sleep(2 * SETTLE).await;
        show(&[(name, format!("{}; {} KiB sent", sample()?, (site.link.traffic().to_hub_bytes - before) / 1024))]);
    }
    drop(unread);
    let readers = Readers::start(site, LOGS).await?;
    for name in ["  20 logs, after 10 s", "  20 logs, after 20 s"] {
        sleep(HOLD).await;
        show(&[(name, sample()?)]);
    }
    readers.stop().map(drop)
}
