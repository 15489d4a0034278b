//! Drover's benchmarks. They cover commit delivery, failover, the replicated log, planning, large repositories, Helm
//! rendering, the status API, a spoke's resource use and a soak test. Most compare with a reference measured in the same
//! run. Each fails instead of printing a figure if its work did not finish.
//!
//! `make bench` runs those of the benchmark [page] with the installed builds. Hubs, spokes and references run as separate processes.

mod ansible;
mod child;
mod clients;
mod commits;
mod connected;
mod delivery;
mod failover;
mod figure;
mod first_read;
mod followed_logs;
mod generated;
mod lagging_replica;
mod late;
mod log;
mod log_append;
mod metered_link;
mod metrics;
mod page;
mod planner;
mod progress;
mod push;
mod record;
mod reference;
mod renders;
mod repositories;
mod restart;
mod soak;
mod spoke;
mod spokes;
mod standalone_hub;
mod stats;
mod status;
mod stores;
mod streams;
mod thin_link;
mod waves;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand, ValueEnum};
use tests_tools::sys;

/// A spoke holds five file descriptors, and a few more while it joins or writes.
const DESCRIPTORS_PER_SPOKE: u64 = 8;

/// Benchmark Drover against reference implementations
#[derive(Parser)]
struct Args {
    /// Benchmarks to run [default: all]
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Measure>,
    /// Number of connected clusters in `delivery`, `streams`, `websockets`, `failover`, `status` and `console`
    #[arg(long, default_value_t = 1000)]
    spokes: usize,
    /// Number of connected clusters in `waves`
    #[arg(long, default_value_t = 5000)]
    wave: usize,
    /// Number of processes that run the spokes; more are used if these would run out of file descriptors
    #[arg(long, default_value_t = 2)]
    processes: usize,
    /// Number of measured commits, and of reference runs, per benchmark
    #[arg(long, default_value_t = 11)]
    rounds: usize,
    /// Number of objects in each run of `spoke`
    #[arg(long, value_delimiter = ',', default_value = "1000,10000", value_parser = clap::value_parser!(u32).range(50..=50_000))]
    objects: Vec<u32>,
    /// Number of objects that a commit changes in each run of `push`, in a bundle of 10 or 200
    #[arg(long, value_delimiter = ',', default_value = "10,1,200")]
    pushed: Vec<usize>,
    /// Number of object kinds in `spoke`
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..=10))]
    kinds: u8,
    /// Seconds for which an idle spoke is measured
    #[arg(long, default_value_t = 180)]
    idle_secs: u64,
    /// Number of leader kills and of planned stops in `failover`, and of partitions in `behind`
    #[arg(long, default_value_t = 100)]
    kills: usize,
    #[command(flatten)]
    status: status::Size,
    #[command(flatten)]
    stores: stores::Size,
    #[command(flatten)]
    late: late::Size,
    #[command(flatten)]
    soak: soak::Size,
    #[command(flatten)]
    scale: soak::largest::Size,
    #[command(flatten)]
    fleet: commits::FleetSize,
    #[command(flatten)]
    generated: generated::Size,
    #[command(subcommand)]
    part: Option<Role>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Measure {
    /// Hub CPU for one more of 10,000 stores, against the first load and a tenth of the stores
    Everyday,
    /// CPU and memory of `plan` and `lint` with 10,000 stores
    Checkout,
    /// CPU of `plan` for a list of 20,000 changed entries, against a tenth of them
    LongList,
    /// Time until a rollback reaches a store during backups, reconnections and a large commit, against an idle hub
    Incident,
    /// The hub's memory and disk after 20,000 commits, against 10,000
    Retention,
    /// Time from a push until a cluster has it among 1,000 repositories, against one; idle costs of each, against 100
    Repositories,
    /// Time from a commit until 1,000 clusters have acked it, against plain tonic
    Delivery,
    /// The hub's CPU time per commit and memory per stream with protocol-level clients, against plain tonic
    Streams,
    /// The same over WebSockets, against plain TLS
    Websockets,
    /// Recovery time after killing, stopping or freezing the leader of three replicas, with 1,000 connected clusters
    Failover,
    /// Elections and catch-up time when a replica is partitioned during 200 MB publishes
    Behind,
    /// Latency and throughput of the replicated log, against a synced file
    Entries,
    /// Memory and restart time of a hub with 1,000 bundles on 1,000 clusters
    Restart,
    /// Planning time per report and per clock tick, with 10,000 clusters and 100 bundles
    Planner,
    /// The cost of `watch: all` for one rollout, with 10,000 clusters and 30 bundles
    WatchAll,
    /// The cost of `cover` for planning, with 10,000 clusters
    Cover,
    /// Time to find the attributes that failing clusters share among 50,000, against the rest of GetSummary
    Hints,
    /// Time from approving a wave of 5,000 clusters until all are Healthy, against no waves
    Waves,
    /// Cost of status queries and watches with 10,000 clusters and 20 bundles, against GetFleetStatus
    Status,
    /// Time until the console's Fleet page is usable with 10,000 clusters and 20 bundles, against 60 clusters
    Console,
    /// Cost of a summary by a live field against one by label, and the time until a watcher sees a changed field
    Fields,
    /// Cost of a commit to one of 1,000 bundles on 1,000 clusters, against a single bundle
    Commits,
    /// Time until the first wave of 10,000 clusters has a chart with their names in its values, against one run of Helm
    Late,
    /// Delay of a first wave, another bundle and a rollback by the full check of late values, against a sample
    LateCheck,
    /// Time for the first read of 100,000 files, against plain Git
    Reading,
    /// Charts rendered per second, against plain Helm
    Renders,
    /// Time until the first of 10,000 clusters has a new chart with a generated password, against 10 clusters
    Generated,
    /// Time from a push until it is applied in four real clusters, with and without preflight, against a minimal program
    Push,
    /// Resource use of an idle and a busy spoke on a real API server, against a minimal apply loop
    Spoke,
    /// A spoke's memory, requests and reports with 1,000 failing Pods, against the same Pods while they work
    FailingPods,
    /// A spoke's peak memory while a release of 1,000 Pods soaks, and its Pod requests afterwards
    SoakingPods,
    /// Bytes and time for a first sync and one change at 64 kbit/s with 600 ms delay and disconnects, against the ideal
    ThinLink,
    /// An idle site's bytes with `--keepalive 5m` against the default, and the time until it is seen offline; 16 minutes
    MeteredLink,
    /// Bytes of one change with its confirmation for `revertIfCutOff`, against one without
    Confirmation,
    /// Time and memory of a rollout with 20 followed logs, and one change at 64 kbit/s with one, against no logs
    Logs,
    /// Time from a commit until hosts are configured, against plain ansible-playbook; an idle host spoke's memory
    Ansible,
    /// Ten minutes of commits to 10,000 clusters on three replicas, with a leader kill, a reconnect storm and stalled spokes
    Soak,
    /// CPU, memory and a leader kill for each of 50,000 stores, against 10,000; then a rollback, the console and a restore
    Scale,
    /// Leader kills during a commit at each size of --scale-clusters, and a restore to which all stores reconnect
    Recovery,
}

/// The hidden ones are this program's child processes.
#[derive(Subcommand)]
enum Role {
    /// Run the benchmarks of docs/benchmarks.md, and write their figures into it
    Page(page::Args),
    /// Run a share of the spokes
    #[command(hide = true)]
    Spokes(spokes::Args),
    /// Run a share of the protocol-level clients
    #[command(hide = true)]
    Clients(clients::process::Args),
    /// Run the reference server
    #[command(hide = true)]
    ReferenceServer(reference::server::Args),
    /// Run a share of the reference clients
    #[command(hide = true)]
    ReferenceClients(reference::clients::Args),
}

/// The size of a run.
#[derive(Clone, Copy)]
struct RunSize {
    spokes: usize,
    processes: usize,
    rounds: usize,
}

impl RunSize {
    /// The first spoke number and the spoke count for each process.
    fn shares(self) -> Vec<(usize, usize)> {
        let most = sys::descriptor_limits().map_or(usize::MAX, |(soft, _)| (soft / DESCRIPTORS_PER_SPOKE) as usize);
        let each = self.spokes.div_ceil(self.processes.max(self.spokes.div_ceil(most.max(1))).max(1));
        (0..self.spokes).step_by(each.max(1)).map(|first| (first, each.min(self.spokes - first))).collect()
    }

    /// The timeout for any one step of a benchmark.
    fn timeout(self) -> Duration {
        Duration::from_millis(180_000 + 40 * self.spokes as u64)
    }
}

fn main() -> Result<()> {
    let args = Args::parse();
    rustls::crypto::aws_lc_rs::default_provider()
        .install_default()
        .map_err(|_| anyhow::anyhow!("another TLS provider is installed already"))?;
    match args.part {
        Some(Role::Spokes(part)) => runtime(1)?.block_on(spokes::run(part)),
        Some(Role::Clients(part)) => runtime(1)?.block_on(clients::process::run(part)),
        Some(Role::ReferenceServer(part)) => runtime(2)?.block_on(reference::server::run(part)),
        Some(Role::ReferenceClients(part)) => runtime(1)?.block_on(reference::clients::run(part)),
        Some(Role::Page(part)) => page::run(&part),
        None => measure(&args),
    }
}

fn measure(args: &Args) -> Result<()> {
    sys::raise_descriptor_limit().context("cannot raise the limit on file descriptors")?;
    let shape = RunSize { spokes: args.spokes, processes: args.processes, rounds: args.rounds };
    for measure in Measure::value_variants() {
        if !args.only.is_empty() && !args.only.contains(measure) {
            continue;
        }
        let name = measure.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
        show(&[("measure", name)]);
        match measure {
            Measure::Everyday => stores::everyday::run(args.stores, args.rounds)?,
            Measure::Checkout => stores::everyday::checkout(args.stores)?,
            Measure::LongList => stores::everyday::long_list(args.rounds)?,
            Measure::Incident => stores::incident::run(args.stores, args.rounds)?,
            Measure::Retention => stores::retention::run(args.stores)?,
            Measure::Repositories => repositories::run(args.rounds, Duration::from_secs(args.idle_secs))?,
            Measure::Delivery => {
                let fleet = runtime(2)?.block_on(delivery::measure(shape))?;
                let bare = reference::measure(shape, fleet.delta_bytes, fleet.record_bytes)?;
                fleet.show(shape, &bare);
            }
            Measure::Websockets => runtime(2)?.block_on(streams::compare_websockets(shape))?,
            Measure::Streams => runtime(2)?.block_on(streams::run(shape))?,
            Measure::Failover => runtime(2)?.block_on(failover::run(shape, args.kills))?,
            Measure::Behind => lagging_replica::run(args.kills)?,
            Measure::Entries => runtime(2)?.block_on(log_append::run())?,
            Measure::Restart => runtime(2)?.block_on(restart::run(args.fleet))?,
            Measure::Planner => planner::run()?,
            Measure::Hints => planner::hints::run()?,
            Measure::Cover => planner::release::run_covering()?,
            Measure::WatchAll => planner::release::run_watching()?,
            Measure::Waves => runtime(2)?.block_on(waves::run(RunSize { spokes: args.wave, ..shape }))?,
            Measure::Status => runtime(2)?.block_on(status::run(args.status, shape))?,
            Measure::Console => runtime(2)?.block_on(status::console::run(args.status, shape))?,
            Measure::Fields => runtime(2)?.block_on(status::fields::run(args.status))?,
            Measure::LateCheck => late::full_check::run(args.late, args.rounds)?,
            Measure::Late => late::run(args.late, args.rounds)?,
            Measure::Commits => commits::run(args.fleet, args.rounds)?,
            Measure::Reading => first_read::run(args.rounds)?,
            Measure::Generated => generated::run(args.generated, args.rounds)?,
            Measure::Renders => renders::run(args.rounds)?,
            Measure::Push => runtime(2)?.block_on(push::run(args.rounds, &args.pushed))?,
            Measure::FailingPods => runtime(2)?.block_on(spoke::failing_pods::run())?,
            Measure::SoakingPods => spoke::soaking_pods::run()?,
            Measure::ThinLink => thin_link::run()?,
            Measure::MeteredLink => metered_link::run()?,
            Measure::Confirmation => runtime(1)?.block_on(spoke::cut_off::traffic())?,
            Measure::Logs => runtime(1)?.block_on(followed_logs::run(args.rounds))?,
            Measure::Ansible => ansible::run(args.rounds, Duration::from_secs(args.idle_secs))?,
            Measure::Scale => soak::largest::run(&args.scale)?,
            Measure::Recovery => soak::recovery::run(&args.scale, args.rounds)?,
            Measure::Soak => soak::run(args.soak, shape)?,
            Measure::Spoke => {
                for objects in &args.objects {
                    let size = spoke::Size { objects: *objects as usize, kinds: usize::from(args.kinds) };
                    runtime(2)?.block_on(spoke::run(size, args.rounds, Duration::from_secs(args.idle_secs)))?;
                }
            }
        }
    }
    Ok(())
}

fn runtime(threads: usize) -> Result<tokio::runtime::Runtime> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(threads).enable_all().build().context("start the runtime")
}

/// Prints one result per line.
#[allow(clippy::print_stdout, reason = "the figures are what this program is for")]
fn show(lines: &[(&str, String)]) {
    for (name, value) in lines {
        println!("{name:<47} {value}");
    }
}

/// Creates a temporary folder, which is deleted when the returned guard is dropped.
fn folder() -> Result<(tempfile::TempDir, PathBuf)> {
    let dir = tempfile::tempdir().context("cannot make a temporary folder")?;
    let path = dir.path().to_path_buf();
    Ok((dir, path))
}
