//! Measures how a fleet of stores gets over the loss of its leader, and then of the whole hub.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::content::Change;
use super::largest::{Size, wait_spread, with_hub};
use super::loaded_hub::LoadedHub;
use super::operator::Operator;
use crate::{show, stores};

pub(crate) fn run(size: &Size, kills: usize) -> Result<()> {
    with_hub(size, |fleet| {
        let runtime = crate::runtime(1)?;
        let operator = Operator::new(&fleet.hub, runtime.handle().clone())?;
        // Beyond that, two replicas with 20,000 open files cannot hold the fleet.
        for clusters in size.scale_clusters.iter().map(|clusters| 30_000.min(*clusters)) {
            fleet.grow(clusters)?;
            let change = publish(fleet)?;
            let undisturbed = until_healthy(fleet, &change, Instant::now())?;
            show(&[("  commit Healthy without a kill", format!("{undisturbed:.1?}"))]);
            for _ in 0..kills {
                wait_spread(fleet)?;
                kill_leader(fleet, &operator)?;
            }
        }
        show(&[("leader changes other than by a kill", fleet.hub.unplanned_elections()?.to_string())]);
        restore(fleet)?;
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
fn kill_leader(fleet: &mut LoadedHub, operator: &Operator) -> Result<()> {
    let change = publish(fleet)?;
    let leader = fleet.hub.leader()?;
    let orphans = fleet.hub.metric("streams")?[leader - 1] as usize;
    let sessions = fleet.count(|counts| counts.sessions)?;
    let killed = Instant::now();
    fleet.hub.kill(leader);
    operator.write_now()?;
    let written = killed.elapsed();
    fleet.hub.wait_streams(fleet.connected())?;
    let connected = killed.elapsed();
    let healthy = until_healthy(fleet, &change, killed)?;
    let lost = (fleet.count(|counts| counts.sessions)? - sessions).saturating_sub(orphans);
    show(&[
        ("  leader killed -> write, connected, Healthy", format!("{written:.2?}, {connected:.1?}, {healthy:.1?}")),
        ("    streams that the survivors lost", format!("{lost} of {}", fleet.connected() - orphans)),
    ]);
    fleet.hub.restart(leader)
}

fn restore(fleet: &mut LoadedHub) -> Result<()> {
    let file = fleet.hub.processes.fleet.dir().join("backup.tar.zst");
    fleet.hub.processes.fleet.drover(&["hub", "backup", file.to_str().context("the folder's name is not UTF-8")?])?;
    let acks = fleet.count(|counts| counts.acks)?;
    let start = Instant::now();
    fleet.hub.restore(&file)?;
    show(&[("restored -> three replicas ready", format!("{:.0?}", start.elapsed()))]);
    // Each store gets the new epoch once the hub has recorded what it runs.
    while fleet.count(|counts| counts.acks)? < acks + fleet.connected() {
        ensure!(start.elapsed() < fleet.hub.timeout, "timed out waiting for the stores to report");
        std::thread::sleep(Duration::from_secs(1));
    }
    fleet.hub.wait_streams(fleet.connected())?;
    show(&[("  all stores connected and reported", format!("{:.0?}", start.elapsed()))]);
    Ok(())
}
