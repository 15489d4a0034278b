//! Replicas with disks that fail, are full or slow, and with clocks that jump.

use anyhow::{Result, ensure};
use tests_tools::fleet::{self, Where};
use tests_wire::faults::Wrong;
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;

fn hub() -> Result<Replicas> {
    let mut hub =
        Replicas::start_frail(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))])?;
    hub.fleet.join("a", Where::Memory)?;
    Ok(hub)
}

fn goes_on(hub: &Replicas, what: &str) -> Result<()> {
    hub.fleet.repo.write("web/web.yaml", &config_map("web", what))?;
    let head = hub.fleet.repo.commit(what)?;
    hub.fleet.wait_settled(&head).map(drop)
}

/// The leader ends and says why; the others go on; with a good disk it takes part again.
fn leaves_and_comes_back(wrong: Wrong) -> Result<()> {
    let mut hub = hub()?;
    goes_on(&hub, "all is well")?;
    let leader = hub.leader()?;
    hub.frail()?.set(leader, wrong)?;
    goes_on(&hub, "a disk fails")?;
    fleet::wait_for("the replica with the bad disk ends", || Ok(!hub.runs(leader)?))?;
    let logs = hub.logs();
    ensure!(logs.contains("the log has stopped") && logs.contains("os error"), "it does not say why: {logs}");
    hub.frail()?.set(leader, Wrong::default())?;
    hub.kill(leader);
    hub.begin(leader)?;
    hub.wait_level()?;
    goes_on(&hub, "all is well again")
}

#[test]
fn a_disk_that_fails_costs_its_replica_alone() -> Result<()> {
    leaves_and_comes_back(Wrong { sync_errno: libc::EIO, ..Wrong::default() })
}

#[test]
fn a_full_disk_costs_its_replica_alone() -> Result<()> {
    leaves_and_comes_back(Wrong { write_errno: libc::ENOSPC, ..Wrong::default() })
}

#[test]
fn a_slow_disk_costs_time() -> Result<()> {
    let hub = hub()?;
    for number in 1..=3 {
        hub.frail()?.set(number, Wrong { sync_millis: 150, ..Wrong::default() })?;
        goes_on(&hub, &format!("{number} is slow"))?;
    }
    ensure!(!hub.logs().contains("the log has stopped"), "a slow disk is no broken one");
    Ok(())
}

/// One cluster at any time, then another one in its window, which is always open.
const WINDOWS: &str = "apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: a, labels: {wave: first}}
---
apiVersion: drover.dev/v1alpha1
kind: Cluster
metadata: {name: b}
---
apiVersion: drover.dev/v1alpha1
kind: RolloutPolicy
metadata: {name: windows}
spec:
  waves:
  - {name: first, selector: {matchLabels: {wave: first}}, soak: 20s}
  - {name: rest, selector: {}, windows: [{schedule: '0 0 * * *', duration: 24h}]}
---
apiVersion: drover.dev/v1alpha1
kind: Bundle
metadata: {name: web}
spec: {path: web, namespace: shop, rollout: windows, targets: [{selector: {}}]}
";

#[test]
fn while_clocks_differ_no_window_opens() -> Result<()> {
    let files = [("drover.yaml", WINDOWS), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Replicas::start_frail(3, &files)?;
    hub.fleet.join_all(&["a", "b"])?;
    hub.fleet.wait_settled(hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim())?;
    // Behind, so that it leaves no time in the log that is still to come, should it lead for a while.
    let off = hub.leader()? % 3 + 1;
    hub.frail()?.set(off, Wrong { clock_millis: -120_000, ..Wrong::default() })?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let second = hub.fleet.repo.commit("two")?;
    let words = "the clocks of the hub's replicas differ, and until they agree all windows count as closed";
    fleet::wait_for("b to wait for the clocks", || Ok(hub.fleet.drover(&["explain", "b"])?.contains(words)))?;
    ensure!(hub.logs().contains("maintenance windows count as closed until they agree"), "the hub does not say so");
    hub.frail()?.set(off, Wrong::default())?;
    hub.fleet.wait_settled(&second).map(drop)
}

/// Ten minutes ahead, and ten behind, at the leader and at another one: what is agreed on depends on no clock.
#[test]
fn a_clock_that_jumps_stops_nobody() -> Result<()> {
    let hub = hub()?;
    for (round, minutes) in [10, -10].into_iter().enumerate() {
        let jumps = if round == 0 { hub.leader()? } else { hub.leader()? % 3 + 1 };
        let clock = |clock_millis| hub.frail()?.set(jumps, Wrong { clock_millis, ..Wrong::default() });
        clock(minutes * 60_000)?;
        goes_on(&hub, &format!("{jumps} is off by {minutes} minutes"))?;
        clock(0)?;
        goes_on(&hub, &format!("{jumps} is right again"))?;
    }
    Ok(())
}
