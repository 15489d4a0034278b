//! Measures how a fleet of stores gets over the loss of its leader, and then of the whole hub.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::content::Change;
use super::largest::{Size, wait_spread, with_hub};
use super::loaded_hub::LoadedHub;
use super::operator::Operator;
use crate::figure::Figure;
use crate::stats::Times;
use crate::{show, stores};

/// Beyond that, two replicas with 20,000 open files cannot hold the fleet.
const CLUSTERS_MAX: usize = 30_000;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Times from the kills.
#[derive(Default)]
struct Recoveries {
    written: Times,
    connected: Times,
    healthy: Times,
}

pub(crate) fn run(size: &Size, kills: usize) -> Result<()> {
    with_hub(size, |fleet| {
        let runtime = crate::runtime(1)?;
        let operator = Operator::new(&fleet.hub, runtime.handle().clone())?;
        let mut last = Recoveries::default();
        for clusters in size.scale_clusters.iter().map(|clusters| CLUSTERS_MAX.min(*clusters)) {
            fleet.grow(clusters)?;
            let change = publish(fleet)?;
            let undisturbed = until_healthy(fleet, &change, Instant::now())?.into();
            last = Recoveries::default();
            for _ in 0..kills {
                wait_spread(fleet)?;
                kill_leader(fleet, &operator, &mut last)?;
            }
            Figure::new(format!("A leader kill with {clusters} stores, until the next write"), last.written.brief())
                .record();
            Figure::new("Until all stores are connected", last.connected.brief()).record();
            Figure::of_times("Until the commit is Healthy everywhere", &last.healthy, &undisturbed, "without a kill")
                .target(3.0)
                .record();
        }
        show(&[("leader changes other than by a kill", fleet.hub.unplanned_elections()?.to_string())]);
        let measurement = format!("A restore, until all {} stores have reported", fleet.clusters);
        Figure::of_times(measurement, &restore(fleet)?.into(), &last.healthy, "for a leader kill").target(3.0).record();
        fleet.hub.check_no_faults()
    })
}

fn publish(fleet: &mut LoadedHub) -> Result<Change> {
    let change = fleet.commit("app-09")?;
    let hub = &fleet.hub;
    hub.retry("the commit is published", || {
        stores::check_published(&hub.context, hub.address(hub.leader()?), &change.commit)
    })?;
    Ok(change)
}

fn until_healthy(fleet: &mut LoadedHub, change: &Change, start: Instant) -> Result<Duration> {
    fleet.wait_holding(change)?;
    fleet.hub.retry("every client has reported", || fleet.check_reported(fleet.hub.leader()?))?;
    Ok(start.elapsed())
}

/// The killed replica stays down until the other two have finished its work.
fn kill_leader(fleet: &mut LoadedHub, operator: &Operator, times: &mut Recoveries) -> Result<()> {
    let change = publish(fleet)?;
    let leader = fleet.hub.leader()?;
    let orphans = fleet.hub.metric("streams")?[leader - 1] as usize;
    let sessions = fleet.count(|counts| counts.sessions)?;
    let killed = Instant::now();
    fleet.hub.kill(leader);
    operator.write_now()?;
    times.written.push(killed.elapsed());
    fleet.hub.wait_streams(fleet.connected())?;
    times.connected.push(killed.elapsed());
    times.healthy.push(until_healthy(fleet, &change, killed)?);
    let lost = (fleet.count(|counts| counts.sessions)? - sessions).saturating_sub(orphans);
    show(&[("  streams that the survivors lost", format!("{lost} of {}", fleet.connected() - orphans))]);
    fleet.hub.restart(leader)
}

/// The stores run one commit more than the backup has. The time starts with the loss of all replicas.
fn restore(fleet: &mut LoadedHub) -> Result<Duration> {
    let file = fleet.hub.processes.fleet.dir().join("backup.tar.zst");
    fleet.hub.processes.fleet.drover(&[
        "hub",
        "backup",
        "--unencrypted",
        file.to_str().context("the folder's name is not UTF-8")?,
    ])?;
    let change = publish(fleet)?;
    until_healthy(fleet, &change, Instant::now())?;
    fleet.wait_quiet()?;
    let (acks, sessions) = (fleet.count(|counts| counts.acks)?, fleet.count(|counts| counts.sessions)?);
    let (start, mut shown) = (Instant::now(), Instant::now());
    fleet.hub.restore(&file)?;
    show(&[("restored -> three replicas ready", format!("{:.0?}", start.elapsed()))]);
    // Each store gets the new epoch once the hub has recorded what it runs.
    loop {
        let reported = fleet.count(|counts| counts.acks)? - acks;
        if reported >= fleet.connected() {
            break;
        }
        ensure!(start.elapsed() < fleet.hub.timeout, "timed out waiting for the stores to report");
        if shown.elapsed() >= PROGRESS_INTERVAL {
            shown = Instant::now();
            show(&[(&format!("  reported after {:.0?}", start.elapsed()), reported.to_string())]);
        }
        std::thread::sleep(Duration::from_millis(250));
    }
    let hub = &fleet.hub;
    hub.wait_streams(fleet.connected())?;
    hub.retry("the commit is published", || {
        stores::check_published(&hub.context, hub.address(hub.leader()?), &change.commit)
    })?;
    let took = start.elapsed();
    let repeated = fleet.count(|counts| counts.sessions)? - sessions - fleet.connected();
    show(&[("  streams that had to connect again", repeated.to_string())]);
    Ok(took)
}
