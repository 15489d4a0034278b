//! Benchmarks one spoke on a real API server: applies per second against a minimal loop that sends the same requests,
//! idle memory, CPU and requests, and the latency of drift correction.
//!
//! Requests are counted and timed from the API servers' audit logs, in the same way for the spoke and the reference.

mod bare;
mod content;
pub(crate) mod cut_off;
mod edits;
pub(crate) mod failing_pods;
pub(crate) mod memory;
mod requests;
pub(crate) mod soaking_pods;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use tests_tools::Cluster;
use tests_tools::cluster::Options;
use tests_tools::fleet::{Backend, Fleet};
use tests_wire::procfs;

use crate::figure::Figure;
use crate::show;
use crate::stats::Times;
use bare::Bare;
use content::{CLUSTER, DEFINITION, NAMESPACE};
use memory::Memory;
use requests::{Requests, SPOKE};

pub(crate) use content::Size;

/// The number of objects edited to measure drift correction.
const EDITS: usize = 50;
/// The maximum number of commits that change every object. Large runs use fewer.
const ROUNDS_MAX: usize = 5;
/// The longest wait for a commit to be applied, or for the spoke to become idle.
const TIMEOUT: Duration = Duration::from_secs(600);
/// The interval between status checks, which limits the precision of the time to Applied. Each check starts a process.
const POLL: Duration = Duration::from_millis(500);
/// How long a spoke must be inactive to count as idle.
const IDLE_AFTER: Duration = Duration::from_secs(30);

/// A hub, a spoke on a real cluster, and a cluster for the reference.
struct Testbed {
    fleet: Fleet,
    cluster: Cluster,
    reference_cluster: Cluster,
    size: Size,
}

pub(crate) async fn run(size: Size, rounds: usize, idle: Duration) -> Result<()> {
    let mut site = Testbed::start(size)?;
    show(&[("objects, kinds, bundles", format!("{}, {}, {}", size.objects, size.kinds, content::BUNDLES))]);
    let mut bare = Bare::new(&site.reference_cluster.kubeconfig()).await?;
    site.measure_first_apply(&mut bare).await?;
    let rounds = rounds.min(if size.objects > 5_000 { 2 } else { ROUNDS_MAX });
    site.measure_updates(&bare, rounds).await?;
    drop(bare);
    site.wait_idle().await?;
    site.measure_idle(idle).await?;
    site.measure_drift_correction().await
}

/// Apply throughput.
struct Throughput {
    /// From the first get, dry run or apply to the last, at the API server.
    duration: Duration,
    objects: usize,
}

impl Throughput {
    fn of(requests: &Requests) -> Result<Self> {
        Ok(Self { duration: requests.duration()?, objects: requests.applies() })
    }

    fn per_sec(&self) -> f64 {
        self.objects as f64 / self.duration.as_secs_f64()
    }

    fn show(&self) -> String {
        format!("{:.0} per second ({} in {:.2} s)", self.per_sec(), self.objects, self.duration.as_secs_f64())
    }
}

impl Testbed {
    fn start(size: Size) -> Result<Self> {
        let options = vec![Options::bare(CLUSTER), Options::bare("reference")];
        let mut clusters = Cluster::start_all(options)?.into_iter();
        let (cluster, other) = clusters.next().zip(clusters.next()).context("expected two clusters")?;
        for target in [&cluster, &other] {
            target.kubectl_text(["create", "-f", "-"], DEFINITION)?;
            target.kubectl_text(["wait", "--for=condition=Established", "crd", "--all", "--timeout=60s"], "")?;
        }
        other.kubectl_text(["create", "namespace", NAMESPACE], "")?;
        let mut fleet = Fleet::new()?;
        for (path, text) in content::files(size, 0) {
            fleet.repo.write(&path, &text)?;
        }
        let head = fleet.repo.commit("the first")?;
        fleet.start_hub()?;
        fleet.wait("the hub has read the commit", |status| status["sources"][0]["commit"] == head)?;
        Ok(Self { fleet, cluster, reference_cluster: other, size })
    }

    fn pid(&self) -> Result<u32> {
        self.fleet.spoke_pid(CLUSTER).context("the spoke does not run")
    }

    fn cpu(&self) -> Result<Duration> {
        Ok(procfs::cpu_time(self.pid()?)?.own)
    }

    /// Measures the first apply of all objects, by the spoke and then by the reference.
    async fn measure_first_apply(&mut self, bare: &mut Bare) -> Result<()> {
        let (moment, start) = (requests::now(), Instant::now());
        self.fleet.join(CLUSTER, Backend::Kube(self.cluster.kubeconfig()))?;
        let head = self.fleet.repo.git(&["rev-parse", "HEAD"])?;
        self.wait_applied(head.trim()).await?;
        let took = start.elapsed();
        let spoke = Requests::since(&self.cluster, SPOKE, &moment)?;
        ensure!(spoke.applies() >= self.size.objects, "expected an apply per object, got {}", spoke.applies());
        bare.watch(spoke.watches());
        let bodies = content::bodies(self.size, 0)?;
        let moment = requests::now();
        bare.replay(&spoke.calls(), &bodies).await?;
        let reference = Throughput::of(&Requests::since(&self.reference_cluster, bare::AGENT, &moment)?)?;
        let applied = Throughput::of(&spoke)?;
        show(&[
            ("first: spoke started -> hub reports Applied", format!("{:.1} s", took.as_secs_f64())),
            ("  applies at the API server", applied.show()),
            ("  bare loop, the same requests", reference.show()),
            ("  ratio", format!("{:.0} %", 100.0 * applied.per_sec() / reference.per_sec())),
            ("  spoke's requests", spoke.counts()),
            ("  watches, which the bare loop has too", spoke.watches().len().to_string()),
            ("  spoke's CPU since its start", format!("{} ms", self.cpu()?.as_millis())),
            ("  spoke's memory now", Memory::of(self.pid()?)?.to_string()),
        ]);
        Ok(())
    }

    /// Measures commits that change every object, alternating with the reference so that both see the same machine
    /// load.
    async fn measure_updates(&self, bare: &Bare, rounds: usize) -> Result<()> {
        let (mut until, mut durations, mut reference) = (Times::default(), Times::default(), Times::default());
        let mut counts = String::new();
        let before = self.cpu()?;
        for round in 1..=rounds {
            for (path, text) in content::files(self.size, round) {
                self.fleet.repo.write(&path, &text)?;
            }
            let (moment, start) = (requests::now(), Instant::now());
            self.wait_applied(&self.fleet.repo.commit("a change of everything")?).await?;
            until.push(start.elapsed());
            let spoke = Requests::since(&self.cluster, SPOKE, &moment)?;
            ensure!(spoke.applies() == self.size.objects, "expected one apply per object, got {}", spoke.applies());
            durations.push(spoke.duration()?);
            counts = spoke.counts();

            let bodies = content::bodies(self.size, round)?;
            let moment = requests::now();
            bare.replay(&spoke.calls(), &bodies).await?;
            reference.push(Requests::since(&self.reference_cluster, bare::AGENT, &moment)?.duration()?);
        }
        if rounds == 0 {
            return Ok(());
        }
        let cpu = (self.cpu()? - before).as_secs_f64() * 1000.0 / rounds as f64;
        let measurement = format!("Applying a change to all {} objects", self.size.objects);
        Figure::of_times(measurement, &durations, &reference, "for a bare loop").record();
        let per_sec = |times: &Times| format!("{:.0}", self.size.objects as f64 * 1000.0 / times.median());
        show(&[
            ("all changed: commit -> hub reports Applied", until.to_string()),
            ("  applies per second: spoke, bare loop", format!("{}, {}", per_sec(&durations), per_sec(&reference))),
            ("  spoke's requests for the last commit", counts),
            ("  spoke's CPU for one such commit", format!("{cpu:.0} ms")),
            ("  spoke's memory now", Memory::of(self.pid()?)?.to_string()),
        ]);
        Ok(())
    }

    /// Waits until the spoke sends only the requests of an idle spoke.
    async fn wait_idle(&self) -> Result<()> {
        let start = Instant::now();
        loop {
            let moment = requests::now();
            tokio::time::sleep(IDLE_AFTER).await;
            let since = Requests::since(&self.cluster, SPOKE, &moment)?;
            if since.is_idle() {
                show(&[("idle after", format!("{:.0} s", (start.elapsed() - IDLE_AFTER).as_secs_f64()))]);
                return Ok(());
            }
            ensure!(start.elapsed() < TIMEOUT, "timed out waiting for the spoke to become idle: {}", since.counts());
        }
    }

    /// Measures the idle spoke.
    async fn measure_idle(&self, time: Duration) -> Result<()> {
        let (moment, start, before) = (requests::now(), Instant::now(), self.cpu()?);
        tokio::time::sleep(time).await;
        let (cpu, took) = (self.cpu()? - before, start.elapsed());
        let requests = Requests::since(&self.cluster, SPOKE, &moment)?;
        let per_minute = |count: usize| count as f64 * 60.0 / took.as_secs_f64();
        show(&[
            ("idle for", format!("{:.0} s", took.as_secs_f64())),
            ("  requests", requests.counts()),
            (
                "  per minute: all, Lease",
                format!("{:.1}, {:.1}", per_minute(requests.len()), per_minute(requests.renewals())),
            ),
            ("  CPU", format!("{} ms, {:.2} mCPU", cpu.as_millis(), cpu.as_secs_f64() * 1000.0 / took.as_secs_f64())),
            ("  memory", Memory::of(self.pid()?)?.to_string()),
        ]);
        let memory = format!("{:.0} MiB", Memory::of(self.pid()?)?.anonymous as f64 / 1_024.0);
        let measurement =
            format!("The memory of an idle spoke with {} objects, besides its program", self.size.objects);
        Figure::new(measurement, memory).record();
        for (category, kib) in memory::by_mapping(self.pid()?)? {
            show(&[(&format!("    {category}"), format!("{kib} KiB"))]);
        }
        Ok(())
    }

    /// Measures drift correction.
    async fn measure_drift_correction(&self) -> Result<()> {
        let (moment, before) = (requests::now(), self.cpu()?);
        let took = edits::run(&self.cluster.kubeconfig(), self.size, EDITS).await?;
        let cpu = (self.cpu()? - before).as_secs_f64() * 1000.0 / EDITS as f64;
        // Events and status updates about the corrections are written a little later.
        tokio::time::sleep(Duration::from_secs(10)).await;
        let requests = Requests::since(&self.cluster, SPOKE, &moment)?;
        let measurement = format!("A manual edit, until it is reverted among {} objects", self.size.objects);
        Figure::new(measurement, took.seen.brief()).record();
        let shown = |times: &Times| format!("{times}, p95 {:.1} ms", times.percentile(95));
        show(&[
            ("edit -> correction, as seen by a watch", shown(&took.seen)),
            ("  including the edit request", shown(&took.sent)),
            ("  applies for each edit", format!("{:.2}", requests.applies() as f64 / EDITS as f64)),
            ("  requests for all edits", requests.counts()),
            ("  spoke's CPU for each", format!("{cpu:.1} ms")),
        ]);
        Ok(())
    }

    /// Waits until the hub reports all bundles as Applied at a commit.
    async fn wait_applied(&self, commit: &str) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let status = self.fleet.status()?;
            if is_applied(&status, commit) {
                return Ok(());
            }
            ensure!(
                Instant::now() < deadline,
                "{commit} is not applied: {status:#}\n{}",
                self.fleet.spoke_log(CLUSTER)
            );
            tokio::time::sleep(POLL).await;
        }
    }
}

fn is_applied(status: &Json, commit: &str) -> bool {
    let clusters = status["clusters"].as_array().into_iter().flatten();
    let mut bundles = clusters.filter_map(|cluster| cluster["bundles"].as_array()).flatten();
    status["sources"].as_array().is_some_and(|all| all.iter().all(|source| source["commit"] == commit))
        && bundles.clone().count() == content::BUNDLES
        && bundles.all(|bundle| bundle["commit"] == commit && bundle["sync"] == "Applied" && bundle["hold"].is_null())
}
