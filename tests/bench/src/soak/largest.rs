//! Grows a fleet of stores to the largest that a hub accepts, and at each size kills and restarts the leader. Then the
//! console opens, a release goes through the stages and is rolled back, and a backup is restored.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value as Json, json};
use tests_tools::browser;

use super::loaded_hub::LoadedHub;
use super::operator::Operator;
use super::replicas::NUMBERS;
use super::sizing::{self, Usage};
use crate::figure::Figure;
use crate::stats::Times;
use crate::stores::repository::{self, STAGES};
use crate::{progress, show};

// Not a doc comment, because clap would show it as the program's description.
#[derive(clap::Args)]
#[group(id = "scale")]
pub(crate) struct Size {
    /// Fleet sizes that `scale` grows through
    #[arg(long, value_delimiter = ',', default_value = "10000,50000")]
    pub(super) scale_clusters: Vec<usize>,
    /// Number of commits at each size in `scale`
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    scale_commits: u32,
    /// Seconds for which the idle hub is measured at each size in `scale`; a connection is pinged every 15 to 25
    #[arg(long, default_value_t = 25)]
    scale_idle_secs: u64,
    /// Seconds that any one step of `scale` may take
    #[arg(long, default_value_t = 900)]
    scale_timeout_secs: u64,
    /// The hub's --timeouts in `scale`
    #[arg(long, default_value = "one-site")]
    scale_raft_timeouts: String,
}

pub(crate) fn run(size: &Size) -> Result<()> {
    with_hub(size, |fleet| {
        let runtime = crate::runtime(1)?;
        let operator = Operator::new(&fleet.hub, runtime.handle().clone())?;
        grow(fleet, size, &operator)?;
        operate(fleet, &operator)
    })
}

pub(super) fn with_hub(size: &Size, measure: impl FnOnce(&mut LoadedHub) -> Result<()>) -> Result<()> {
    let args = ["--rebalance-after", "5s", "--timeouts", &size.scale_raft_timeouts, "--web", "127.0.0.1:0"];
    let mut fleet = LoadedHub::start(&args, Duration::from_secs(size.scale_timeout_secs))?;
    let result = measure(&mut fleet);
    for (message, count) in fleet.hub.warnings() {
        show(&[(&format!("warning, {count} times"), message)]);
    }
    result
}

fn grow(fleet: &mut LoadedHub, size: &Size, operator: &Operator) -> Result<()> {
    let idle = Duration::from_secs(size.scale_idle_secs);
    show(&[("no clusters", String::new())]);
    let (empty, mut sizes) = (Usage::measure(fleet, 1, idle / 5)?, Vec::new());
    let mut recoveries = Vec::new();
    for clusters in &size.scale_clusters {
        fleet.grow(*clusters)?;
        sizes.push(Usage::measure(fleet, size.scale_commits, idle)?);
        show(&[("  leader changes so far", fleet.hub.unplanned_elections()?.to_string())]);
        let writer = operator.write_continuously(fleet.hub.timeout);
        recoveries.push((*clusters, kill_leader(fleet, operator)?));
        wait_spread(fleet)?;
        let writes = operator.finish(writer)?;
        show(&[("  operator writes", format!("{writes}, p99 {:.0} ms", writes.percentile(99)))]);
    }
    sizing::compare(&empty, &sizes);
    if let [(fewer, quick), .., (most, slow)] = recoveries[..] {
        let ratio = slow.div_duration_f64(quick) * fewer as f64 / most as f64;
        Figure::new("A leader kill, until its commit is Healthy everywhere", Times::from(slow).brief())
            .against(format!("{} with {fewer} stores", Times::from(quick).brief()), ratio)
            .target(1.5)
            .record();
    }
    Ok(())
}

fn operate(fleet: &mut LoadedHub, operator: &Operator) -> Result<()> {
    open_console(fleet)?;
    check_nothing_lost(fleet, operator)?;
    release_and_roll_back(fleet)?;
    show(&[
        ("acknowledged writes and commits lost", "none, on any replica".to_owned()),
        ("clients by replica", format!("{:?}", fleet.hub.wait_streams(fleet.connected())?)),
        ("memory by replica", format!("{:.0?} MiB", sizing::memory_mib(fleet, |memory| memory.resident)?)),
        ("leader changes other than by the kill", fleet.hub.unplanned_elections()?.to_string()),
    ]);
    let peak = sizing::memory_mib(fleet, |memory| memory.peak)?.into_iter().fold(0.0, f64::max);
    let measurement = format!("A replica's peak memory with {} simulated clusters and 30 bundles", fleet.clusters);
    Figure::new(measurement, format!("{:.1} GiB", peak / 1_024.0)).record();
    ensure!(!fleet.hub.processes.logs().contains("Too many open files"), "a replica ran out of file descriptors");
    fleet.hub.check_no_faults()?;
    restore_backup(fleet)
}

fn record_time(measurement: &str, start: Instant) {
    Figure::new(measurement, Times::from(start.elapsed()).brief()).record();
}

fn release_and_roll_back(fleet: &mut LoadedHub) -> Result<()> {
    let (start, change) = (Instant::now(), fleet.commit("pos")?);
    fleet.wait_holding(&change)?;
    fleet.wait_reported()?;
    record_time("A release, until it is Healthy in all three stages", start);
    let (start, last) = (Instant::now(), format!("pos-{}", STAGES[STAGES.len() - 1].0));
    fleet.hub.processes.fleet.drover(&["rollback", &last])?;
    while fleet.holding(&change.name, "first")? < repository::online_targets(&last, fleet.clusters) {
        ensure!(start.elapsed() < fleet.hub.timeout, "timed out waiting for the rollback");
        std::thread::sleep(Duration::from_millis(500));
    }
    record_time("Its rollback, until every store of the last stage has it", start);
    fleet.wait_quiet()
}

fn open_console(fleet: &LoadedHub) -> Result<()> {
    let link = fleet.hub.processes.fleet.drover(&["ui", "--print"])?;
    let mut millis = None;
    browser::run("benchmark.js", &json!({"links": [link.trim()], "rounds": 1, "onlyLoads": true}), |request| {
        ensure!(request["loaded"]["clusters"] == fleet.clusters, "the heat map is incomplete: {request}");
        millis = request["loaded"]["millis"].as_f64();
        Ok(Json::Null)
    })?;
    let millis = millis.context("the page never loaded")?;
    Figure::new("The console's Fleet page, until it is usable", format!("{millis:.0} ms")).record();
    Ok(())
}

/// The restored hub must know every store and bundle.
fn restore_backup(fleet: &mut LoadedHub) -> Result<()> {
    let (start, file) = (Instant::now(), fleet.hub.processes.fleet.dir().join("backup.tar.zst"));
    fleet.hub.processes.fleet.drover(&["hub", "backup", "--unencrypted", &file.to_string_lossy()])?;
    record_time(&format!("A backup of {} MiB", fs::metadata(&file)?.len() >> 20), start);
    let (address, clusters) = (fleet.hub.address(1).to_owned(), fleet.clusters);
    fleet.stop();
    let (start, site) = (Instant::now(), &mut fleet.hub.processes.fleet);
    fs::remove_dir_all(site.hub_dir())?;
    let mut restore = site.command("drover-hub");
    restore.arg("restore").arg("--dir").arg(site.hub_dir()).args(["--advertise", &address]).arg(&file);
    let summary: Json = serde_json::from_str(&tests_tools::fleet::run(restore)?)?;
    ensure!(summary["clusters"] == clusters, "the backup is incomplete: {summary}");
    site.start_hub()?;
    // It listens on a new port.
    let address = site.endpoint("address")?.replace("http://", "");
    let context = serde_json::from_slice(&fs::read(summary["context"].as_str().context("no context file")?)?)?;
    let bundles = fleet.hub.retry("the restored hub answers", || progress::bundles(&context, &address))?;
    ensure!(bundles.len() == repository::BUNDLES, "the restored hub has {} bundles", bundles.len());
    record_time("Its restore, until the hub answers", start);
    Ok(())
}

/// Kills the leader right after it has published a commit and acknowledged a write. The commit's branch is hidden until
/// every client has it, so a new leader cannot mask its loss by fetching it. The replica restarts after the next write.
fn kill_leader(fleet: &mut LoadedHub, operator: &Operator) -> Result<Duration> {
    let (change, connected) = (fleet.commit("app-09")?, fleet.connected());
    let hub = &mut fleet.hub;
    hub.retry("the commit is published", || {
        let sources = progress::sources(&hub.context, hub.address(hub.leader()?))?;
        ensure!(sources.iter().any(|source| source.commit == change.commit), "{sources:?}");
        Ok(())
    })?;
    let git = hub.processes.fleet.repo.dir().join(".git");
    let (branch, hidden) = (git.join("refs/heads/main"), git.join("hidden"));
    fs::rename(&branch, &hidden)?;
    operator.write_now()?;
    let leader = hub.leader()?;
    show(&[("leader killed during a commit", format!("replica {leader} of {:?}", hub.metric("streams")?))]);
    let killed = Instant::now();
    let reached = |step: &str| show(&[(&format!("  -> {step}"), format!("{:.1?}", killed.elapsed()))]);
    hub.kill(leader);
    operator.write_now()?;
    reached("next write acknowledged");
    let (streams, refused) = (hub.metric("streams")?, hub.total("connections_refused_total")?);
    show(&[("  clients before its restart; refusals", format!("{streams:?}; {refused}"))]);
    hub.restart(leader)?;
    reached("restarted and ready");
    hub.wait_streams(connected)?;
    reached("all clients connected");
    fleet.wait_holding(&change)?;
    fleet.hub.retry("every client has reported", || fleet.check_reported(fleet.hub.leader()?))?;
    let took = killed.elapsed();
    reached("commit Healthy everywhere, without Git");
    fs::rename(&hidden, &branch)?;
    Ok(took)
}

pub(super) fn wait_spread(fleet: &mut LoadedHub) -> Result<()> {
    let (start, least) = (Instant::now(), (fleet.connected() / NUMBERS.len() * 9 / 10).saturating_sub(5));
    let streams = fleet.hub.retry("the clients have spread out", || {
        let streams = fleet.hub.metric("streams")?;
        ensure!(streams.iter().all(|count| *count >= least as u64), "clients by replica: {streams:?}");
        Ok(streams)
    })?;
    let redirects = fleet.count(|counts| counts.redirects)?;
    show(&[("  spread out after another", format!("{:.0?}: {streams:?}, {redirects} redirects", start.elapsed()))]);
    Ok(())
}

/// Checks that every replica has every write, commit and report, and every client the last change.
fn check_nothing_lost(fleet: &mut LoadedHub, operator: &Operator) -> Result<()> {
    for number in NUMBERS {
        // A follower may be a moment behind.
        fleet.hub.retry("every replica has every write and commit", || {
            operator.check_recorded(&fleet.hub, number)?;
            let history = fleet.hub.history(number)?;
            for change in &fleet.changes {
                ensure!(
                    history.contains(&change.commit),
                    "{} is not in the history of replica {number}",
                    change.commit
                );
            }
            fleet.check_reported(number)
        })?;
    }
    let last = fleet.changes.iter().rfind(|change| change.name.starts_with("app-")).cloned();
    fleet.wait_holding(&last.context("no bundle was changed")?)
}
