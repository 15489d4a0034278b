//! Compares the hub's CPU time per commit and its memory per stream with those of a bare tonic server, and those over
//! WebSockets with those over plain TLS.
//!
//! The clients of both sync a record and acknowledge. The hub's clients report only after the last acknowledgement, so
//! reports count towards its memory, and towards a CPU figure of their own.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hub_server::limits;
use tests_tools::sys;
use tests_wire::hub::Hub;
use tests_wire::procfs;

use crate::clients::{Clients, Options};
use crate::figure::Figure;
use crate::metrics::Scrape;
use crate::stats::Times;
use crate::{RunSize, connected, delivery, folder, log, progress, reference, show};

/// The size of a spoke's ledger write, as `delivery` measures it for the same repository.
const RECORD_BYTES: usize = 6_346;
const IDLE_AFTER: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Figures {
    cpu_until_acked: Times,
    cpu_until_idle: Times,
    delta_bytes: u64,
}

struct Run {
    clients: Clients,
    hub: Hub,
    metrics: SocketAddr,
    shape: RunSize,
}

/// The hub's resident memory, in bytes.
struct Memory {
    started: u64,
    empty: u64,
    after_commits: u64,
}

async fn measure(shape: RunSize, hub_args: &[&str]) -> Result<(Figures, Memory)> {
    let (_temp_dir, dir) = folder()?;
    let hub = delivery::start_hub_with(hub_args)?;
    let (pid, metrics, head) = (hub.pid()?, log::metrics_address(&hub)?, hub.head()?);
    let rss_started = procfs::rss_bytes(pid)?;
    retry(shape, || log::rendered(&hub, &head))?;
    progress::wait_idle(&hub, metrics, IDLE_AFTER, shape.timeout())?;
    let rss_empty = procfs::rss_bytes(pid)?;
    let options = Options {
        processes: shape.shares().len(),
        joins_per_sec: limits::ENROLMENTS_PER_SEC_MAX as usize,
        record_bytes: Some(RECORD_BYTES),
        ..Options::new(shape.spokes)
    };
    let clients = Clients::start(&dir, &connected::join_token(&hub, shape).await?, options)?;
    let mut run = Run { clients, hub, metrics, shape };
    run.clients.wait_connected(shape.timeout())?;
    run.wait_settled(&head)?;
    // The first round is a warm-up.
    run.commit(0, &mut Figures::default())?;
    let mut figures = Figures::default();
    (1..=shape.rounds).try_for_each(|round| run.commit(round, &mut figures))?;
    let rss = procfs::rss_bytes(pid)?;
    let counts = run.clients.counts()?;
    ensure!(counts.sessions == shape.spokes && counts.connected() == shape.spokes, "streams broke: {counts:?}");
    Ok((figures, Memory { started: rss_started, empty: rss_empty, after_commits: rss }))
}

pub(crate) async fn compare_websockets(shape: RunSize) -> Result<()> {
    let address = format!("127.0.0.1:{}", tests_tools::cluster::free_port()?);
    let args = [format!("--websocket={address}"), format!("--advertise=wss://{address}")];
    let runs = [measure(shape, &[]).await?, measure(shape, &args.each_ref().map(String::as_str)).await?];
    let [plain_cpu, cpu] = runs.each_ref().map(|(figures, _)| &figures.cpu_until_acked);
    let [plain_kib, kib] = runs
        .each_ref()
        .map(|(_, rss)| rss.after_commits.saturating_sub(rss.empty) as f64 / shape.spokes as f64 / 1024.0);
    Figure::of_times("The hub's CPU for a commit over WebSockets", cpu, plain_cpu, "over plain TLS").record();
    Figure::new("Its memory for each stream", format!("{kib:.0} KiB"))
        .against(format!("{plain_kib:.0} KiB over plain TLS"), kib / plain_kib)
        .record();
    Ok(())
}

pub(crate) async fn run(shape: RunSize) -> Result<()> {
    let (figures, Memory { started: rss_started, empty: rss_empty, after_commits: rss }) = measure(shape, &[]).await?;
    let bare = reference::measure(shape, figures.delta_bytes, RECORD_BYTES as u64)?;
    let per_stream = |before: u64| {
        let bytes = rss.saturating_sub(before) as f64 / shape.spokes as f64;
        format!("{:.1} KiB, ratio {:.2}", bytes / 1024.0, bytes / bare.rss_per_stream_used as f64)
    };
    show(&[
        ("clients, commits", format!("{}, {}", shape.spokes, shape.rounds)),
        ("hub's CPU, commit made -> last acked", figures.cpu_until_acked.to_string()),
        ("reference's CPU for one broadcast", bare.cpu.to_string()),
        ("  ratio of the medians", format!("{:.2}", figures.cpu_until_acked.median() / bare.cpu.median())),
        ("hub's CPU, with reports and status queries", figures.cpu_until_idle.to_string()),
        ("delta bytes per client", figures.delta_bytes.to_string()),
        ("hub's memory per stream after the commits", per_stream(rss_empty)),
        ("  with its growth before the first join", per_stream(rss_started)),
        ("reference's memory per stream", format!("{:.1} KiB", bare.rss_per_stream_used as f64 / 1024.0)),
    ]);
    Ok(())
}

impl Run {
    fn commit(&mut self, round: usize, figures: &mut Figures) -> Result<()> {
        let (pid, shape) = (self.hub.pid()?, self.shape);
        self.clients.set_reporting(false)?;
        let (before, acks) = (Scrape::fetch(self.metrics)?, self.clients.counts()?.acks + shape.spokes);
        let cpu_before = sys::cpu_time(pid)?;
        let head = delivery::change(&self.hub, round)?;
        // Scrapes cost the hub CPU time, so wait at the clients first.
        self.clients.wait_until("have acknowledged", shape.timeout(), |all| Ok(all.counts()?.acks >= acks))?;
        let sent_bytes = retry(shape, || {
            let now = Scrape::fetch(self.metrics)?;
            let [acks, bytes] = ["acks_total", "sync_delta_bytes_total"].map(|name| now.get(name) - before.get(name));
            ensure!(acks == shape.spokes as u64, "the hub has {acks} acknowledgements of {head}");
            Ok(bytes)
        })?;
        figures.cpu_until_acked.push(sys::cpu_time(pid)? - cpu_before);
        figures.delta_bytes = sent_bytes / shape.spokes as u64;
        let (name, value) = delivery::changed_object(round);
        self.clients.wait_holding(&name, &value, Duration::ZERO)?;
        self.clients.set_reporting(true)?;
        self.wait_settled(&head)?;
        figures.cpu_until_idle.push(sys::cpu_time(pid)? - cpu_before);
        Ok(())
    }

    fn wait_settled(&self, commit: &str) -> Result<()> {
        retry(self.shape, || {
            progress::wait_idle(&self.hub, self.metrics, IDLE_AFTER, self.shape.timeout())?;
            connected::check_settled(&self.hub, self.shape, commit)
        })?;
        // A monitored hub has a status index, which counts towards its memory.
        Scrape::fetch_all(self.metrics).map(drop)
    }
}

fn retry<T>(shape: RunSize, attempt: impl Fn() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < shape.timeout() => std::thread::sleep(RETRY_INTERVAL),
            result => return result,
        }
    }
}
