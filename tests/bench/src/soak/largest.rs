//! Grows a fleet to the largest that a hub accepts, and then soaks it: commits in waves, operator writes and a leader
//! kill. The killed replica is restarted, as Kubernetes would.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use proto_wire::control::GetSources;
use proto_wire::control::get_request::What;

use super::content;
use super::loaded_hub::LoadedHub;
use super::operator::Operator;
use super::replicas::NUMBERS;
use super::sizing::{self, Usage};
use crate::stats::Times;
use crate::{progress, show};

const WAVES: &str = "apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: default}
spec: {waves: [{name: canary, take: 1%}, {name: rest, maxConcurrent: 25%}]}
";

// Not a doc comment, because clap would show it as the program's description.
#[derive(clap::Args)]
#[group(id = "scale")]
pub(crate) struct Size {
    /// Fleet sizes that `scale` grows through
    #[arg(long, value_delimiter = ',', default_value = "10000,25000,50000")]
    scale_clusters: Vec<usize>,
    /// Number of commits at each size in `scale`, and after its leader kill
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    scale_commits: u32,
    /// Seconds for which the idle hub is measured at each size in `scale`; a connection is pinged every 15 to 25
    #[arg(long, default_value_t = 25)]
    scale_idle_secs: u64,
    /// Seconds until the killed leader is restarted in `scale`
    #[arg(long, default_value_t = 10)]
    scale_down_secs: u64,
    /// Seconds that any one step of `scale` may take
    #[arg(long, default_value_t = 180)]
    scale_timeout_secs: u64,
    /// The hub's --timeouts in `scale`
    #[arg(long, default_value = "one-site")]
    scale_raft_timeouts: String,
}

pub(crate) fn run(size: &Size) -> Result<()> {
    let args = ["--rebalance-after", "5s", "--timeouts", &size.scale_raft_timeouts];
    let mut fleet = LoadedHub::start(&args, Duration::from_secs(size.scale_timeout_secs))?;
    let result = grow(&mut fleet, size).and_then(|()| soak(&mut fleet, size));
    for (message, count) in fleet.hub.warnings() {
        show(&[(&format!("warning, {count} times"), message)]);
    }
    result
}

fn grow(fleet: &mut LoadedHub, size: &Size) -> Result<()> {
    let idle = Duration::from_secs(size.scale_idle_secs);
    show(&[("no clusters", String::new())]);
    let (empty, mut sizes) = (Usage::measure(fleet, 1, idle / 5)?, Vec::new());
    for clusters in &size.scale_clusters {
        fleet.grow(*clusters)?;
        sizes.push(Usage::measure(fleet, size.scale_commits, idle)?);
        show(&[("  leader changes so far", fleet.hub.unplanned_elections()?.to_string())]);
    }
    sizing::compare(&empty, &sizes);
    Ok(())
}

fn soak(fleet: &mut LoadedHub, size: &Size) -> Result<()> {
    let (runtime, start) = (crate::runtime(1)?, Instant::now());
    let operator = Operator::new(&fleet.hub, runtime.handle().clone())?;
    let writer = operator.write_continuously(fleet.hub.timeout);
    kill_leader(fleet, &operator, Duration::from_secs(size.scale_down_secs))?;
    wait_spread(fleet)?;
    fleet.hub.processes.fleet.repo.write("rollout.drover.yaml", WAVES)?;
    let mut rollouts = Times::default();
    for _ in 0..size.scale_commits {
        let (committed, change) = (Instant::now(), fleet.commit()?);
        fleet.wait_holding(&change)?;
        fleet.wait_reported()?;
        rollouts.push(committed.elapsed());
    }
    let writes = operator.finish(writer)?;
    check_nothing_lost(fleet, &operator)?;
    show(&[
        ("commit -> Healthy everywhere, in waves", rollouts.to_string()),
        ("operator writes", format!("{writes}, p99 {:.0} ms, in {:.0?}", writes.percentile(99), start.elapsed())),
        ("acknowledged writes and commits lost", "none, on any replica".to_owned()),
        ("clients by replica", format!("{:?}", fleet.hub.wait_streams(fleet.clusters)?)),
        ("memory by replica", format!("{:.0?} MiB", sizing::memory_mib(fleet, |memory| memory.resident)?)),
        ("  at the peak", format!("{:.0?} MiB", sizing::memory_mib(fleet, |memory| memory.peak)?)),
        ("leader changes other than by the kill", fleet.hub.unplanned_elections()?.to_string()),
    ]);
    ensure!(!fleet.hub.processes.logs().contains("Too many open files"), "a replica ran out of file descriptors");
    fleet.hub.check_no_faults()
}

/// Kills the leader right after it has published a commit and acknowledged a write. The commit's branch is hidden until
/// every client has it, so a new leader cannot mask its loss by fetching it.
fn kill_leader(fleet: &mut LoadedHub, operator: &Operator, down: Duration) -> Result<()> {
    let change = fleet.commit()?;
    let hub = &mut fleet.hub;
    hub.retry("the commit is published", || {
        let sources = progress::get(&hub.context, hub.address(hub.leader()?), What::Sources(GetSources {}))?.sources;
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
    std::thread::sleep(down.saturating_sub(killed.elapsed()));
    let (streams, refused) = (hub.metric("streams")?, hub.total("connections_refused_total")?);
    show(&[("  clients before its restart; refusals", format!("{streams:?}; {refused}"))]);
    hub.restart(leader)?;
    reached("restarted and ready");
    hub.wait_streams(fleet.clusters)?;
    reached("all clients connected");
    fleet.wait_holding(&change)?;
    fleet.wait_reported()?;
    reached("commit Healthy everywhere, without Git");
    Ok(fs::rename(&hidden, &branch)?)
}

fn wait_spread(fleet: &mut LoadedHub) -> Result<()> {
    let (start, least) = (Instant::now(), (fleet.clusters / NUMBERS.len() * 9 / 10).saturating_sub(5));
    let streams = fleet.hub.retry("the clients have spread out", || {
        let streams = fleet.hub.metric("streams")?;
        ensure!(streams.iter().all(|count| *count >= least as u64), "clients by replica: {streams:?}");
        Ok(streams)
    })?;
    let redirects = fleet.count(|counts| counts.redirects)?;
    show(&[("  spread out after another", format!("{:.0?}: {streams:?}, {redirects} redirects", start.elapsed()))]);
    Ok(())
}

/// Checks that every replica has every write, commit and report, and every client each bundle's last change.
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
    fleet.changes.clone().iter().rev().take(content::BUNDLES).try_for_each(|change| fleet.wait_holding(change))
}
