//! Benchmarks on one realistic fleet, which [`repository`] describes.

pub(crate) mod everyday;
pub(crate) mod incident;
pub(crate) mod repository;
pub(crate) mod retention;

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hub_core::per_cluster::STILL_RENDERING;
use hub_server::identity::Context;
use hub_server::limits;
use tests_tools::fleet::Fleet;
use tests_tools::tools::{self, Program};
use tests_wire::hub::Hub;
use tests_wire::procfs;

use crate::clients::{Clients, Options};
use crate::metrics::Scrape;
use crate::{log, progress};
use repository::File;

const TIMEOUT: Duration = Duration::from_secs(600);
/// Longer than the hub's pauses within one piece of work.
const QUIET: Duration = Duration::from_millis(1_500);

// Not a doc comment, because clap would show it as the program's description.
#[derive(Clone, Copy, clap::Args)]
#[group(id = "stores")]
pub(crate) struct Size {
    /// Number of stores in `everyday`, `checkout` and `incident`
    #[arg(long = "stores", id = "store_count", default_value_t = 10_000, value_parser = clap::value_parser!(u16).range(200..50_000))]
    count: u16,
    /// Number of commits in `retention`
    #[arg(long, default_value_t = 20_000)]
    retention_commits: usize,
}

/// The hub's flags for the repository, with metrics.
pub(crate) fn hub_args() -> Result<Vec<String>> {
    let helm = tools::program(Program::Helm)?.to_str().context("the path of Helm is not UTF-8")?.to_owned();
    Ok(log::ARGS.into_iter().map(str::to_owned).chain(["--helm".to_owned(), helm]).collect())
}

/// Starts the clients of these stores, and waits until they are connected.
pub(crate) fn connect(fleet: &Fleet, stores: Range<usize>, replicas: usize) -> Result<Clients> {
    let token = fleet.drover(&["cluster", "join-token", "--names=cluster-*", &format!("--uses={}", stores.len())])?;
    let options = Options {
        first: stores.start,
        joins_per_sec: replicas * limits::ENROLMENTS_PER_SEC_MAX as usize * 19 / 20,
        processes: 1,
        offline_every: Some(repository::OFFLINE_EVERY),
        is_like_spoke: true,
        ..Options::new(stores.len())
    };
    let mut clients = Clients::start(fleet.dir(), &token, options)?;
    clients.wait_connected(TIMEOUT + Duration::from_millis(20) * u32::try_from(stores.len())?)?;
    Ok(clients)
}

/// Fails unless the commit is the head of the root source, without errors.
pub(crate) fn check_published(context: &Context, address: &str, commit: &str) -> Result<()> {
    let sources = progress::sources(context, address)?;
    let source = sources.iter().find(|source| source.commit == commit).context("the commit is not published")?;
    let Some(defect) = source.defects.iter().find(|defect| !defect.note) else { return Ok(()) };
    ensure!(!defect.message.starts_with(STILL_RENDERING), "{commit} is not fully rendered: {defect:?}");
    Err(InvalidRepository(format!("{defect:?}")).into())
}

/// Fails unless each bundle is Healthy at its goal in all its stores that are online.
pub(crate) fn check_healthy(context: &Context, address: &str, stores: usize) -> Result<()> {
    let bundles = progress::bundles(context, address)?;
    ensure!(bundles.len() == repository::BUNDLES, "the hub has {} bundles", bundles.len());
    for bundle in bundles {
        let done = bundle.up_to_date.min(bundle.applied).min(bundle.healthy) as usize;
        ensure!(done >= repository::online_targets(&bundle.name, stores), "unfinished: {bundle:?}");
    }
    Ok(())
}

/// No reason to wait.
#[derive(Debug)]
struct InvalidRepository(String);

impl std::fmt::Display for InvalidRepository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the repository has an error: {}", self.0)
    }
}

impl std::error::Error for InvalidRepository {}

/// Repeats `check` until it passes.
fn retry<T>(pause: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match check() {
            Err(error) if start.elapsed() < TIMEOUT && !error.is::<InvalidRepository>() => std::thread::sleep(pause),
            result => return result,
        }
    }
}

/// One replica.
struct StoreHub {
    hub: Hub,
    metrics: SocketAddr,
}

impl StoreHub {
    /// Does not wait for the first commit.
    fn start(files: &[File], more: &[&str]) -> Result<Self> {
        let files = Vec::from_iter(files.iter().map(|(path, text)| (path.as_str(), text.as_str())));
        let args = hub_args()?;
        let hub =
            Hub::start_with_args(&files, &Vec::from_iter(args.iter().map(String::as_str).chain(more.iter().copied())))?;
        Ok(Self { metrics: log::metrics_address(&hub)?, hub })
    }

    /// With that of Git and Helm.
    fn cpu(&self) -> Result<Duration> {
        procfs::cpu_time(self.hub.pid()?).map(|time| time.own + time.children)
    }

    /// Waits until the hub has published a commit and its log has paused. Returns its CPU time until then.
    fn finish(&self, commit: &str) -> Result<Duration> {
        retry(Duration::from_millis(100), || log::rendered(&self.hub, commit))?;
        retry(Duration::ZERO, || {
            self.wait_quiet()?;
            // The status index is up to date then, as it is in a hub that Prometheus scrapes.
            Scrape::fetch_all(self.metrics)?;
            let cpu = self.cpu()?;
            check_published(&self.hub.context, self.hub.address()?, commit).map(|()| cpu)
        })
    }

    /// A running rollout writes its clock to the log, so this goes by CPU time.
    fn wait_quiet(&self) -> Result<()> {
        retry(Duration::ZERO, || {
            let before = self.cpu()?;
            std::thread::sleep(QUIET);
            let used = self.cpu()? - before;
            ensure!(used < QUIET / 6, "the hub is busy: {used:?} of CPU in {QUIET:?}");
            Ok(())
        })
    }

    fn wait_healthy(&self, stores: usize) -> Result<()> {
        retry(Duration::ZERO, || {
            self.wait_quiet()?;
            check_healthy(&self.hub.context, self.hub.address()?, stores)
        })
    }

    /// The CPU time for a commit, without what the hub uses in as much idle time.
    fn cost_of(&self, files: &[File]) -> Result<Duration> {
        let idle_start = (self.cpu()?, Instant::now());
        std::thread::sleep(QUIET);
        let (before, start) = (self.cpu()?, Instant::now());
        let idle_share = (before - idle_start.0).div_duration_f64(start - idle_start.1);
        let after = self.finish(&repository::commit(&self.hub.fleet.repo, files)?)?;
        Ok((after - before).saturating_sub(start.elapsed().mul_f64(idle_share)))
    }
}
