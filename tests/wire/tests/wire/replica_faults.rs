//! Tests replicas with failing, full or slow disks, and with clock jumps.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tests_tools::fleet::{self, Backend};
use tests_wire::faults::FaultConfig;
use tests_wire::hub::{DECLARATIONS, config_map};
use tests_wire::replicas::Replicas;

fn hub() -> Result<Replicas> {
    let mut hub = Replicas::start_with_faults(
        3,
        &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))],
    )?;
    hub.fleet.join("a", Backend::Memory)?;
    Ok(hub)
}

fn deploy(hub: &Replicas, value: &str) -> Result<()> {
    hub.fleet.repo.write("web/web.yaml", &config_map("web", value))?;
    let head = hub.fleet.repo.commit(value)?;
    hub.fleet.wait_settled(&head).map(drop)
}

/// The leader exits and logs the cause, the other replicas continue, and it rejoins once its disk works.
fn check_exit_and_rejoin(fault: FaultConfig) -> Result<()> {
    let mut hub = hub()?;
    deploy(&hub, "before the fault")?;
    let leader = hub.leader()?;
    hub.fault_injector()?.set(leader, fault)?;
    deploy(&hub, "a disk fails")?;
    fleet::wait_for("the replica with the faulty disk exits", || Ok(!hub.is_running(leader)?))?;
    let logs = hub.logs();
    ensure!(logs.contains("the Raft log stopped") && logs.contains("os error"), "the cause is not logged: {logs}");
    hub.fault_injector()?.set(leader, FaultConfig::default())?;
    hub.kill(leader);
    hub.start_replica(leader)?;
    hub.wait_converged()?;
    deploy(&hub, "after the fault")
}

#[test]
#[ignore = "slow end-to-end test"]
fn disk_failure_stops_only_its_replica() -> Result<()> {
    check_exit_and_rejoin(FaultConfig { sync_errno: libc::EIO, ..FaultConfig::default() })
}

#[test]
#[ignore = "slow end-to-end test"]
fn full_disk_stops_only_its_replica() -> Result<()> {
    check_exit_and_rejoin(FaultConfig { write_errno: libc::ENOSPC, ..FaultConfig::default() })
}

#[test]
#[ignore = "slow end-to-end test"]
fn slow_disk_does_not_stop_a_replica() -> Result<()> {
    let hub = hub()?;
    for number in 1..=3 {
        hub.fault_injector()?.set(number, FaultConfig { sync_millis: 150, ..FaultConfig::default() })?;
        deploy(&hub, &format!("{number} is slow"))?;
    }
    ensure!(!hub.logs().contains("the Raft log stopped"), "a slow disk was treated as failed");
    Ok(())
}

/// A slow machine only lengthens the time that this measures. `hub-raft` tests shorter stalls in virtual time.
#[test]
#[ignore = "slow end-to-end test"]
fn only_a_long_stall_of_the_leaders_disk_causes_an_election() -> Result<()> {
    // Two seconds from the last heartbeat, which can be 200 ms before the stall.
    const STALL_MIN: Duration = Duration::from_millis(1_800);
    let hub = Replicas::start_with_faults(
        3,
        &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &config_map("web", "first"))],
    )?;
    hub.wait_converged()?;
    let (leader, elections, injector) = (hub.leader()?, hub.elections(), hub.fault_injector()?);
    let write = |reason| hub.fleet.drover(&["cluster", "join-token", "--names", "edge-*", "--reason", reason]);

    let follower = leader % 3 + 1;
    injector.set(follower, FaultConfig { sync_millis: 1_000, ..FaultConfig::default() })?;
    write("a follower stalls")?;
    hub.wait_converged()?;
    injector.set(follower, FaultConfig::default())?;
    ensure!(hub.elections() == elections, "a follower's stall caused an election");

    let stalled_at = Instant::now();
    injector.set(leader, FaultConfig { sync_millis: i64::MAX, ..FaultConfig::default() })?;
    let stall = std::thread::scope(|scope| {
        // It makes the leader wait for its disk. Either outcome is right.
        scope.spawn(|| write("the leader stalls"));
        let elected = fleet::wait_for("an election", || Ok(hub.elections() > elections));
        let stall = stalled_at.elapsed();
        injector.set(leader, FaultConfig::default())?;
        elected.map(|()| stall)
    })?;
    ensure!(stall >= STALL_MIN, "the leader was replaced after {stall:?}");

    hub.wait_converged()?;
    write("after the stall")?;
    hub.check_consistency(&["a follower stalls", "after the stall"].map(String::from), &[], &[])
}

/// The first wave has no maintenance window; the second has one that is always open.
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
#[ignore = "slow end-to-end test"]
fn clock_skew_keeps_windows_closed() -> Result<()> {
    let files = [("drover.yaml", WINDOWS), ("web/web.yaml", &config_map("web", "one"))];
    let mut hub = Replicas::start_with_faults(3, &files)?;
    hub.fleet.join_all(&["a", "b"])?;
    hub.fleet.wait_settled(hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim())?;
    // Set the clock back, so that this replica writes no future timestamps to the log if it becomes leader.
    let skewed = hub.leader()? % 3 + 1;
    hub.fault_injector()?.set(skewed, FaultConfig { clock_millis: -120_000, ..FaultConfig::default() })?;
    hub.fleet.repo.write("web/web.yaml", &config_map("web", "two"))?;
    let second = hub.fleet.repo.commit("two")?;
    let expected = "the clocks of the hub replicas disagree, so all maintenance windows count as closed";
    fleet::wait_for("b to wait for the clocks", || Ok(hub.fleet.drover(&["explain", "b"])?.contains(expected)))?;
    ensure!(
        hub.logs().contains("maintenance windows count as closed until they agree"),
        "the clock skew is not logged"
    );
    hub.fault_injector()?.set(skewed, FaultConfig::default())?;
    hub.fleet.wait_settled(&second).map(drop)
}

/// With one replica down, the other two have no majority for either time.
#[test]
#[ignore = "slow end-to-end test"]
fn fast_clock_does_not_reset_the_deletion_guard() -> Result<()> {
    let maps = |count| Vec::from_iter((0..count).map(|number| config_map(&format!("map-{number}"), "x"))).join("---\n");
    let mut hub = Replicas::start_with_faults(3, &[("drover.yaml", DECLARATIONS), ("web/web.yaml", &maps(10))])?;
    hub.fleet.join("a", Backend::Memory)?;
    hub.fleet.wait_settled(hub.fleet.repo.git(&["rev-parse", "HEAD"])?.trim())?;
    hub.fleet.repo.write("web/web.yaml", &maps(6))?;
    hub.fleet.wait_settled(&hub.fleet.repo.commit("delete four")?)?;

    let leader = hub.leader()?;
    let follower = leader % 3 + 1;
    hub.kill(follower % 3 + 1);
    let set_clocks = |hours: i64| {
        // The follower goes half the way, because TLS fails between clocks that differ by more than a day.
        [(follower, hours / 2), (leader, hours)].into_iter().try_for_each(|(replica, hours)| {
            hub.fault_injector()?
                .set(replica, FaultConfig { clock_millis: hours * 3_600_000, ..FaultConfig::default() })
        })
    };
    set_clocks(24)?;
    hub.fleet.repo.write("web/web.yaml", &maps(2))?;
    hub.fleet.repo.commit("delete four more")?;
    let is_held = || Ok(hub.fleet.drover(&["explain", "a"]).is_ok_and(|text| text.contains("deletion guard")));
    fleet::wait_for("the guard to hold the deletions", is_held)?;

    set_clocks(0)?;
    hub.fleet.repo.write("web/web.yaml", &maps(3))?;
    hub.fleet.repo.commit("delete only three more")?;
    let holds_three = || Ok(hub.fleet.drover(&["explain", "a"])?.contains("3 objects would be deleted"));
    fleet::wait_for("the guard to remember the first four", holds_three)
}

/// Moves the leader's clock ten minutes ahead, then a follower's ten minutes back. Consensus does not depend on clocks.
#[test]
#[ignore = "slow end-to-end test"]
fn clock_jumps_do_not_stop_the_hub() -> Result<()> {
    let hub = hub()?;
    for (round, minutes) in [10, -10].into_iter().enumerate() {
        let skewed = if round == 0 { hub.leader()? } else { hub.leader()? % 3 + 1 };
        let clock =
            |clock_millis| hub.fault_injector()?.set(skewed, FaultConfig { clock_millis, ..FaultConfig::default() });
        clock(minutes * 60_000)?;
        deploy(&hub, &format!("{skewed} is off by {minutes} minutes"))?;
        clock(0)?;
        deploy(&hub, &format!("{skewed} is right again"))?;
    }
    Ok(())
}
