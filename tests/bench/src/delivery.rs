//! Benchmarks the delivery of a commit from a real hub and repository to a fleet of real spokes.

use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, Result, ensure};
use tests_wire::hub::Hub;
use tests_wire::procfs;

use crate::connected::{self, Connected};
use crate::figure::Figure;
use crate::metrics::Scrape;
use crate::stats::Times;
use crate::{RunSize, log, reference, show};

/// How long the idle hub is measured.
const IDLE: Duration = Duration::from_secs(10);
/// The number of bundles per cluster, and of ConfigMaps per bundle.
const BUNDLES: usize = 5;
const OBJECTS: usize = 4;

#[derive(Default)]
pub(crate) struct Figures {
    /// From the hub seeing the commit to the last spoke's ack.
    pub(crate) last_ack: Times,
    /// The same, with API requests blocked so that applies do not compete for CPU. In production, spokes run on other
    /// machines.
    pub(crate) last_ack_without_applies: Times,
    /// The CPU time of the hub and of all spokes during that time.
    pub(crate) hub_cpu_until_acked: Times,
    pub(crate) spokes_cpu_until_acked: Times,
    /// From seeing the commit until half of the spokes have stored it.
    pub(crate) half_acked: Times,
    /// From seeing the commit until it is rendered.
    pub(crate) prepared: Times,
    /// From seeing the commit until publishing starts.
    pub(crate) publishing: Times,
    /// From making the commit until the hub sees it.
    pub(crate) seen: Times,
    /// From seeing the commit to its last log entry, when all spokes have applied and reported.
    pub(crate) until_idle: Times,
    /// The hub's CPU time per commit.
    pub(crate) commit_cpu: Times,
    /// The CPU time of all spokes per commit.
    pub(crate) spokes_cpu: Times,
    /// Bytes sent to one spoke per commit.
    pub(crate) delta_bytes: u64,
    /// Reports from all spokes per commit.
    pub(crate) reports: u64,
    /// The most log entries for one commit.
    pub(crate) entries: u64,
    /// Bytes of the record that a spoke writes before it acks.
    pub(crate) record_bytes: u64,
    /// The hub's resident bytes with all clusters enrolled and none connected.
    pub(crate) rss_disconnected: u64,
    /// The hub's resident bytes with all clusters connected.
    pub(crate) rss_connected: u64,
    /// The growth in resident bytes from before the first join until after the last commit.
    pub(crate) rss_used: u64,
    /// The hub's resident bytes at that point, and their peak.
    pub(crate) rss_after: u64,
    pub(crate) rss_peak: u64,
    /// The number of streams behind `rss_connected` and `rss_used`.
    pub(crate) streams: u64,
    /// From the hub's restart until all spokes have reconnected.
    pub(crate) reconnect_secs: f64,
    /// Delta bytes sent because of those reconnects.
    pub(crate) reconnect_bytes: u64,
    /// The idle hub's CPU use, in percent of one core.
    pub(crate) idle_percent: f64,
    /// The CPU use of its Git fetches, in percent of one core.
    pub(crate) idle_fetch_percent: f64,
}

impl Figures {
    /// Memory of one connected stream that has sent nothing but a Welcome, in bytes.
    #[must_use]
    pub(crate) fn rss_per_stream(&self) -> u64 {
        self.rss_connected.saturating_sub(self.rss_disconnected) / self.streams.max(1)
    }

    /// Memory of one cluster and its stream after joining and all commits, in bytes.
    #[must_use]
    pub(crate) fn rss_per_stream_used(&self) -> u64 {
        self.rss_used / self.streams.max(1)
    }

    /// Prints the figures beside those of the reference.
    pub(crate) fn show(&self, shape: RunSize, reference: &reference::Figures) {
        let kib = |bytes: u64| format!("{:.1} KiB", bytes as f64 / 1024.0);
        let mib = |bytes: u64| format!("{:.1} MiB", bytes as f64 / 1024.0 / 1024.0);
        show(&[
            ("clusters, commits", format!("{}, {}", shape.spokes, shape.rounds)),
            ("commit seen -> last acked, nothing applied", self.last_ack_without_applies.to_string()),
            (
                "  ratio of the medians",
                format!("{:.2}", self.last_ack_without_applies.median() / reference.last_ack.median()),
            ),
            ("  hub's CPU meanwhile", self.hub_cpu_until_acked.to_string()),
            ("  spokes' CPU meanwhile", self.spokes_cpu_until_acked.to_string()),
            ("  stage: seen -> read and rendered", self.prepared.to_string()),
            ("  stage: seen -> publishing", self.publishing.to_string()),
            ("  stage: seen -> half acked", self.half_acked.to_string()),
            ("commit made -> seen (polled every second)", self.seen.to_string()),
            ("seen -> log idle, all reported", self.until_idle.to_string()),
            ("spokes' CPU for one commit, all of them", self.spokes_cpu.to_string()),
            ("reference clients' CPU for one broadcast", reference.clients_cpu.to_string()),
            ("reports, most log entries per commit", format!("{}, {}", self.reports, self.entries)),
            ("ledger record per spoke, before its ack", format!("{} bytes", self.record_bytes)),
            ("hub's memory, no spokes connected", mib(self.rss_disconnected)),
            ("hub's memory, all connected", mib(self.rss_connected)),
            ("  per connected stream", kib(self.rss_per_stream())),
            ("  per connected stream, after the commits", kib(self.rss_per_stream_used())),
            ("reference's memory per connected stream", kib(reference.rss_per_stream)),
            ("  after the broadcasts", kib(reference.rss_per_stream_used)),
            ("hub's memory after the commits, peak", format!("{}, {}", mib(self.rss_after), mib(self.rss_peak))),
            ("delta bytes sent on reconnect", format!("{} bytes", self.reconnect_bytes)),
            ("idle CPU of the hub, 10 s", format!("{:.2} % of a core", self.idle_percent)),
            ("  its Git fetches, one per second", format!("{:.2} % of a core", self.idle_fetch_percent)),
        ]);
        let delivery = format!("The hub sees a commit, until {} in-memory clusters have stored it", shape.spokes);
        Figure::of_times(delivery, &self.last_ack, &reference.last_ack, "with bare tonic").record();
        Figure::of_times("The hub's CPU for that commit", &self.commit_cpu, &reference.cpu, "with bare tonic").record();
        Figure::new("Its bytes for each spoke", self.delta_bytes).record();
        Figure::new("The hub's memory", mib(self.rss_after)).record();
        Figure::new("The hub restarts, until all have reconnected", format!("{:.1} s", self.reconnect_secs)).record();
    }
}

struct Run(Connected);

pub(crate) async fn measure(shape: RunSize) -> Result<Figures> {
    let hub = start_hub()?;
    let before = procfs::rss_bytes(hub.pid()?)?;
    let mut run = Run(Connected::start(hub, shape).await?);
    let mut figures = Figures { streams: shape.spokes as u64, ..Figures::default() };
    // The first round is a warm-up.
    run.commit(0, &mut Figures::default())?;
    for round in 1..=shape.rounds {
        run.commit(round, &mut figures)?;
    }
    for round in 1..=shape.rounds {
        run.commit_without_applies(shape.rounds + round, &mut figures)?;
    }
    run.idle(&mut figures)?;
    let pid = run.0.hub.pid()?;
    (figures.rss_after, figures.rss_peak) = (procfs::rss_bytes(pid)?, procfs::peak_rss_bytes(pid)?);
    figures.rss_used = figures.rss_after.saturating_sub(before);
    run.restart(&mut figures)?;
    Ok(figures)
}

pub(crate) fn start_hub() -> Result<Hub> {
    start_hub_with(&[])
}

pub(crate) fn start_hub_with(args: &[&str]) -> Result<Hub> {
    let files = files();
    let files: Vec<(&str, &str)> = files.iter().map(|(path, text)| (path.as_str(), text.as_str())).collect();
    Hub::start_with_args(&files, &[&log::ARGS[..], args].concat())
}

/// Commits a change to one object, and returns the commit id.
pub(crate) fn change(hub: &Hub, round: usize) -> Result<String> {
    let (bundle, (_, value)) = (round % BUNDLES, changed_object(round));
    hub.commit(&format!("bundle-{bundle}/object-0.yaml"), &config_map(bundle, 0, &value))
}

/// The name and the new value of the ConfigMap that a round changes.
pub(crate) fn changed_object(round: usize) -> (String, String) {
    (format!("object-{}-0", round % BUNDLES), format!("round-{round}"))
}

fn files() -> Vec<(String, String)> {
    let mut files = Vec::new();
    let mut declarations = String::new();
    for bundle in 0..BUNDLES {
        declarations.push_str(&format!(
            "---\napiVersion: drover.dev/v1alpha1\nkind: Bundle\nmetadata: {{name: bundle-{bundle}}}\n\
             spec: {{path: bundle-{bundle}, namespace: shop, targets: [{{name: all, selector: {{}}}}]}}\n"
        ));
        for object in 0..OBJECTS {
            files.push((format!("bundle-{bundle}/object-{object}.yaml"), config_map(bundle, object, "first")));
        }
    }
    files.push(("drover.yaml".into(), declarations));
    files
}

/// A ConfigMap of about a kilobyte.
fn config_map(bundle: usize, object: usize, value: &str) -> String {
    let mut text = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: object-{bundle}-{object}}}\ndata:\n");
    text.push_str(&format!("  value: \"{value}\"\n"));
    for line in 0..20 {
        text.push_str(&format!("  setting-{line}: \"what object {object} of bundle {bundle} has to say\"\n"));
    }
    text
}

impl Run {
    /// Makes a commit and measures its delivery.
    fn commit(&mut self, round: usize, figures: &mut Figures) -> Result<()> {
        self.0.broadcast("mark")?;
        let before = self.0.read()?;
        let (hub_cpu, spokes_cpu) = (procfs::cpu_time(self.0.hub.pid()?)?.own, self.0.spokes_cpu()?);
        let (head, made) = (change(&self.0.hub, round)?, SystemTime::now());
        let all = self.0.shape.spokes as u64;
        let (half, last) = self.wait_acked(&before)?;
        let idle_at = self.0.wait_idle()?;
        // A monitored hub is scraped after each commit, which brings its status index up to date.
        let after = Scrape::fetch_all(self.0.metrics)?;
        figures.commit_cpu.push(procfs::cpu_time(self.0.hub.pid()?)?.own.saturating_sub(hub_cpu));
        figures.spokes_cpu.push(self.0.spokes_cpu()?.saturating_sub(spokes_cpu));
        self.check_applied(round, &head)?;

        let seen = log::of_commit(&self.0.hub, "fetched a new commit", &head)?;
        let since = |later: SystemTime| later.duration_since(seen).unwrap_or_default();
        figures.seen.push(seen.duration_since(made).unwrap_or_default());
        figures.prepared.push(since(log::rendered(&self.0.hub, &head)?));
        figures.publishing.push(since(log::after(&self.0.hub, "publishing", seen)?));
        figures.half_acked.push(since(half));
        figures.last_ack.push(since(last));
        figures.until_idle.push(since(idle_at));
        figures.delta_bytes = (after.get("sync_delta_bytes_total") - before.get("sync_delta_bytes_total")) / all;
        figures.reports = after.get("reports_total") - before.get("reports_total");
        figures.entries = figures.entries.max(after.get("entries_total") - before.get("entries_total"));
        let (mut writes, mut bytes) = (0, 0);
        for spokes in &mut self.0.spokes {
            let counted = spokes.request("counted")?;
            writes += counted["writes"].as_u64().unwrap_or(0);
            bytes += counted["bytes"].as_u64().unwrap_or(0);
        }
        ensure!(writes == all, "expected one ledger write per spoke, got {writes}");
        figures.record_bytes = bytes / all;
        Ok(())
    }

    /// Measures a commit while API requests are blocked, then unblocks them.
    fn commit_without_applies(&mut self, round: usize, figures: &mut Figures) -> Result<()> {
        self.0.broadcast("block")?;
        self.0.broadcast("mark")?;
        let before = self.0.read()?;
        let cpu = |run: &Self| anyhow::Ok((procfs::cpu_time(run.0.hub.pid()?)?.own, run.0.spokes_cpu()?));
        let cpu_before = cpu(self)?;
        let head = change(&self.0.hub, round)?;
        let (_, last) = self.wait_acked(&before)?;
        let cpu_after = cpu(self)?;
        figures.hub_cpu_until_acked.push(cpu_after.0.saturating_sub(cpu_before.0));
        figures.spokes_cpu_until_acked.push(cpu_after.1.saturating_sub(cpu_before.1));
        let seen = log::of_commit(&self.0.hub, "fetched a new commit", &head)?;
        figures.last_ack_without_applies.push(last.duration_since(seen).unwrap_or_default());
        self.0.broadcast("unblock")?;
        self.0.wait_settled(&head)?;
        self.check_applied(round, &head)
    }

    /// Returns when half of the spokes had stored the delta, and when the hub had the last ack.
    fn wait_acked(&mut self, before: &Scrape) -> Result<(SystemTime, SystemTime)> {
        let stored = self.0.wait_stored()?;
        let expected = before.get("acks_total") + self.0.shape.spokes as u64;
        let acks = self.0.wait_until("all acked", |now| now.get("acks_total") >= expected)?.get("acks_total");
        ensure!(acks == expected, "some spokes acked more than one delta for one commit");
        Ok((*stored.get(stored.len() / 2).context("there are no spokes")?, SystemTime::now()))
    }

    /// Fails unless the hub shows the commit as applied everywhere, and every cluster has the changed object.
    fn check_applied(&mut self, round: usize, head: &str) -> Result<()> {
        self.0.check_settled(head)?;
        let (name, value) = changed_object(round);
        connected::wait_applied(&mut self.0.spokes, &name, &value, Duration::ZERO)
    }

    fn idle(&self, figures: &mut Figures) -> Result<()> {
        self.0.wait_idle()?;
        let (pid, start) = (self.0.hub.pid()?, Instant::now());
        let before = procfs::cpu_time(pid)?;
        std::thread::sleep(IDLE);
        let (after, secs) = (procfs::cpu_time(pid)?, start.elapsed().as_secs_f64());
        figures.idle_percent = 100.0 * (after.own - before.own).as_secs_f64() / secs;
        figures.idle_fetch_percent = 100.0 * (after.children - before.children).as_secs_f64() / secs;
        Ok(())
    }

    /// Restarts the hub, measures it with no spokes connected, and lets them reconnect.
    fn restart(&mut self, figures: &mut Figures) -> Result<()> {
        for spokes in &self.0.spokes {
            spokes.signal(libc::SIGSTOP)?;
        }
        self.0.hub.restart()?;
        self.0.metrics = log::metrics_address(&self.0.hub)?;
        self.0.wait_idle()?;
        figures.rss_disconnected = procfs::rss_bytes(self.0.hub.pid()?)?;
        let start = Instant::now();
        for spokes in &self.0.spokes {
            spokes.signal(libc::SIGCONT)?;
        }
        self.0.wait_until("all spokes are attached again", |now| now.get("streams") == self.0.shape.spokes as u64)?;
        figures.reconnect_secs = start.elapsed().as_secs_f64();
        self.0.wait_idle()?;
        figures.rss_connected = procfs::rss_bytes(self.0.hub.pid()?)?;
        figures.reconnect_bytes = self.0.read()?.get("sync_delta_bytes_total");
        Ok(())
    }
}
